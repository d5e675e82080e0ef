/** Formats keys, values and revision metadata for `history`, `diff` and `undelete`: as aligned columns, or as JSON. */

import { isUtf8 } from "node:buffer";
import type { Stamp } from "@quorate/api/messages";
import { checkMemory } from "@quorate/host/system/memory-check";
import { localTimeText, sizeText } from "@quorate/platform/formats";
import { columnWidths, tableLines } from "@quorate/platform/table";
import { printable } from "@quorate/platform/terminal-text";
import { CommandError, EXIT } from "../command/errors.ts";
import { losslessText, quoted } from "../command/go-formatting.ts";
import type { CommandIo, Session } from "./session.ts";

/**
 * Formats a key or value as a single token: unchanged, or quoted and escaped if it contains spaces, control characters
 * or invalid UTF-8.
 */
export function displayText(bytes: Uint8Array | string): string {
  const text = typeof bytes === "string" ? bytes : losslessText(bytes);
  return /^[\p{L}\p{M}\p{N}\p{P}\p{S}]+$/u.test(text) && !text.startsWith('"') ? text : quoted(text);
}

const PREVIEW_BYTES = 40;

/** Formats a value, truncated if it is long. */
export function valuePreview(value: Uint8Array): string {
  if (value.length <= PREVIEW_BYTES) return displayText(value);
  let end = PREVIEW_BYTES;
  // Do not split a multi-byte UTF-8 character.
  while (end > PREVIEW_BYTES - 3 && (value[end]! & 0xc0) === 0x80) end--;
  return `${displayText(value.subarray(0, end))}... (${sizeText(value.length)})`;
}

/** Formats a count with its noun: "1 key", "10,000 keys". */
export function counted(count: number, noun = "key"): string {
  return `${count.toLocaleString("en-US")} ${noun}${count === 1 ? "" : "s"}`;
}

export const STAMP_HEADINGS: readonly string[] = ["TIME", "USER", "ADDRESS", "REQUEST"];
const UNKNOWN = "unknown";

/**
 * Returns the table cells that show when and by whom a revision was written, one for each of {@link STAMP_HEADINGS}.
 * "-" means not applicable: no user was logged in, or no client made the request.
 */
function stampCells(stamp: Stamp | undefined): string[] {
  if (stamp === undefined) return STAMP_HEADINGS.map(() => UNKNOWN);
  const { timeMs, user, address, request } = stamp;
  const missing = request === "lease-expiry" ? "-" : UNKNOWN;
  return [
    timeMs > 0 ? localTimeText(timeMs) : UNKNOWN,
    user !== "" ? displayText(user) : address !== "" ? "-" : missing,
    address !== "" ? displayText(address) : missing,
    displayText(request),
  ];
}

/** Formats revision metadata for `-w json`. Unknown fields are null. */
export function stampJson(stamp: Stamp | undefined): object {
  const { timeMs = 0, user = "", address = "", request = null } = stamp ?? {};
  return {
    time: timeMs > 0 ? new Date(timeMs).toISOString() : null,
    user: user || (address === "" ? null : ""),
    address: address || null,
    request,
  };
}

/**
 * Returns a JSON field for bytes: text under `name`, or base64 under `name` + "Base64" if the bytes are not valid
 * UTF-8.
 */
export function bytesJson(name: string, bytes: Uint8Array): object {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  return isUtf8(buffer) ? { [name]: buffer.toString() } : { [`${name}Base64`]: buffer.toString("base64") };
}

const PROGRESS_MS = { terminal: 500, log: 10_000 } as const;
const KEYS_PER_PROGRESS = 100;

/** The output of one command. Results go to stdout; notices and progress go to stderr. */
export class Output {
  readonly isJson: boolean;
  readonly memory: CommandIo["memory"];
  readonly #io: CommandIo;
  readonly #explained = new Set<string>();
  #progressAtMs = performance.now();
  #isProgressShown = false;

  constructor(io: CommandIo, isJson: boolean) {
    this.#io = io;
    this.memory = io.memory;
    this.isJson = isJson;
  }

  lines(lines: readonly string[]): void {
    checkMemory();
    this.endProgress();
    if (lines.length > 0) this.#io.out(Buffer.from(`${lines.join("\n")}\n`));
  }

  /** Prints text as it is, and leaves the progress line alone. */
  text(text: string): void {
    checkMemory();
    this.#io.out(Buffer.from(text));
  }

  /** Prints each object as one line of JSON. */
  json(objects: readonly object[]): void {
    this.lines(objects.map((each) => JSON.stringify(each)));
  }

  /** Prints lines for people. With `-w json` they go to stderr. */
  sentences(lines: readonly string[]): void {
    if (this.isJson) this.notice(lines.join("\n"));
    else this.lines(lines);
  }

  notice(text: string): void {
    this.endProgress();
    this.#io.err(`${text}\n`);
  }

  /**
   * Returns the table cells for revision metadata, and records the reason for any "unknown" cell, which {@link explain}
   * prints later.
   */
  cellsOf(stamp: Stamp | undefined): string[] {
    if (stamp === undefined) this.#explained.add("etcd, earlier releases and backups record no times and callers");
    else if (stamp.timeMs === 0)
      this.#explained.add("the request came through a member of etcd or of an earlier release");
    else if (stamp.address === "" && stamp.user === "" && stamp.request !== "lease-expiry") {
      this.#explained.add("only a user who may observe the cluster sees the names and addresses of other users");
    }
    return stampCells(stamp);
  }

  explain(): void {
    for (const reason of this.#explained) this.notice(`unknown: ${reason}`);
    this.#explained.clear();
  }

  /**
   * Reports progress; may be called often, because output is throttled. A terminal gets one updating line, a log file
   * gets an occasional line, and short operations print nothing. It also lets the memory watch see a long loop.
   */
  progress(text: () => string): void {
    checkMemory();

    const { columns, write } = this.#io.progress;
    const nowMs = performance.now();
    if (nowMs - this.#progressAtMs < (columns === null ? PROGRESS_MS.log : PROGRESS_MS.terminal)) return;
    this.#progressAtMs = nowMs;
    this.#isProgressShown = columns !== null;
    write(columns === null ? `${text()}\n` : `\r${text().slice(0, (columns || 80) - 1)}\x1b[K`);
  }

  /** Returns a function to call for each key, which reports the progress of `activity`. */
  counter(activity: string): () => void {
    let count = 0;
    const text = (): string => `${activity}: ${counted(count)}`;
    return () => {
      count++;
      if (count % KEYS_PER_PROGRESS === 0) this.progress(text);
    };
  }

  endProgress(): void {
    if (this.#isProgressShown) this.#io.progress.write("\r\x1b[K");
    this.#isProgressShown = false;
  }
}

/** Returns the output for --write-out. Call only after `connect`. Throws CommandError for etcdctl's other formats. */
export function outputOfSession({ io, printer }: Session): Output {
  if (!["simple", "json", "yaml"].includes(printer.format)) {
    const hint = "--write-out takes simple, json, yaml here";
    throw new CommandError(`${printer.format} not supported as output format`, { code: EXIT.badFeature, hint });
  }
  return new Output(io, printer.format === "json");
}

/** Escapes the cells, and formats them as left-aligned columns of any width. */
export function alignedLines(rows: readonly (readonly string[])[]): string[] {
  return tableLines(rows.map((row) => row.map(printable)));
}

const BATCH_ROWS = 100;

/** Groups rows into batches for printing. None is empty. */
export function* batchesOf<Row>(rows: Iterable<Row>): Generator<Row[]> {
  let batch: Row[] = [];
  for (const row of rows) {
    if (batch.push(row) < BATCH_ROWS) continue;
    yield batch;
    batch = [];
  }
  if (batch.length > 0) yield batch;
}

/** Aligns rows that arrive in batches into columns. A column widens when a later batch needs more space. */
export class Columns {
  #headings: readonly string[] | null;
  readonly #widthMax: number;
  #widths: readonly number[] = [];

  /** A cell that is wider than `widthMax` shifts the rest of its own row, but does not widen the column. */
  constructor(headings: readonly string[] | null, widthMax = 64) {
    this.#widthMax = widthMax;
    this.#headings = headings;
  }

  /** Formats a batch of rows. The headings are emitted with the first non-empty batch. */
  lines(rows: readonly (readonly string[])[]): string[] {
    if (rows.length === 0) return [];
    const all = this.#headings === null ? rows : [this.#headings, ...rows];
    this.#headings = null;
    this.#widths = columnWidths(all, this.#widths).map((width) => Math.min(width, this.#widthMax));
    return tableLines(all, { widths: this.#widths });
  }
}

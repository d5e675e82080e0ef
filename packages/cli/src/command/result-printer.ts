/** Prints command results in the format that --write-out selects. */

import type { KeyValue, MessageType, ResponseHeader } from "@quorate/api/messages";
import { columnWidths, tableLines } from "@quorate/platform/table";
import { CommandError, EXIT } from "./errors.ts";
import { messageJson, quoted } from "./go-formatting.ts";

/** Chunks of output: strings, and raw key or value bytes, which need not be valid text. */
export type OutputChunks = readonly (string | Uint8Array)[];

/** A command's result, with one method per supported output format. `simple` and `fields` return complete lines. */
export interface Result {
  simple(printer: Printer): OutputChunks;
  /**
   * Formats the result for the "fields" format. If this or another optional method is undefined, that method's output
   * format is rejected as unsupported.
   */
  fields?(printer: Printer): string;
  json?(printer: Printer): string;
  protobuf?(): Uint8Array;
  /** Returns the table's headings and rows. */
  table?(): readonly [readonly string[], readonly (readonly string[])[]];
}

const FORMATS = ["simple", "fields", "json", "protobuf", "table"] as const;
type Format = (typeof FORMATS)[number];

export class Printer {
  readonly format: Format | "yaml";
  readonly isHex: boolean;
  /** If true, the "simple" format omits keys (--print-value-only). */
  isValueOnly = false;
  readonly #write: (bytes: Uint8Array) => void;

  /**
   * Creates a printer for the output format `format`. Throws CommandError for an unknown format. "yaml" is known only to
   * a command that `writesYaml` by itself, so that the others reject it before they change anything.
   */
  constructor(format: string, isHex: boolean, write: (bytes: Uint8Array) => void, writesYaml = false) {
    const known: readonly string[] = writesYaml ? [...FORMATS, "yaml"] : FORMATS;
    if (!known.includes(format)) throw formatError("unsupported output format", known);
    this.format = format as Format;
    this.isHex = isHex;
    this.#write = write;
  }

  print(result: Result): void {
    const { format } = this;
    if (format === "simple")
      this.#write(Buffer.concat(result.simple(this).map((piece) => Buffer.from(piece as string))));
    else if (format === "fields" && result.fields !== undefined) this.#write(Buffer.from(result.fields(this)));
    else if (format === "json" && result.json !== undefined) this.#write(Buffer.from(`${result.json(this)}\n`));
    else if (format === "protobuf" && result.protobuf !== undefined) this.#write(result.protobuf());
    else if (format === "table" && result.table !== undefined) this.#write(Buffer.from(tableOf(...result.table())));
    else {
      const offered = FORMATS.filter((each) => result[each] !== undefined);
      throw formatError(`${format} not supported as output format`, offered);
    }
  }

  /** Formats a key and its value for the "simple" format, one line each. */
  keyValue({ key, value }: KeyValue): OutputChunks {
    const lines = [this.isHex ? hexText(value) : value, "\n"];
    return this.isValueOnly ? lines : [this.isHex ? hexText(key) : key, "\n", ...lines];
  }

  /** Formats a key-value pair for the "fields" format. */
  keyValueFields(prefix: string, kv: KeyValue): string {
    const lease = this.isHex ? kv.lease.toString(16).padStart(16, "0") : kv.lease;
    return [
      `"${prefix}Key" : ${quoted(kv.key)}\n`,
      `"${prefix}CreateRevision" : ${kv.createRevision}\n`,
      `"${prefix}ModRevision" : ${kv.modRevision}\n`,
      `"${prefix}Version" : ${kv.version}\n`,
      `"${prefix}Value" : ${quoted(kv.value)}\n`,
      `"${prefix}Lease" : ${lease}\n`,
    ].join("");
  }

  headerFields(header: ResponseHeader | undefined): string {
    const { clusterId = 0n, memberId = 0n, revision = 0, raftTerm = 0 } = header ?? {};
    const at = revision > 0 ? `"Revision" : ${revision}\n` : "";
    return `"ClusterID" : ${this.id(clusterId)}\n"MemberID" : ${this.id(memberId)}\n${at}"RaftTerm" : ${raftTerm}\n`;
  }

  id(id: bigint): string {
    return id.toString(this.isHex ? 16 : 10);
  }
}

/** Builds the result for a single protobuf message, adding the JSON and protobuf formats unless `texts` has them. */
export function messageResult<T extends object>(type: MessageType<T>, message: T, texts: Result): Result {
  return { json: () => messageJson(type, message), protobuf: () => type.encode(message as never), ...texts };
}

/** Formats values for the "fields" format, one line each. */
export function fieldLines(fields: Readonly<Record<string, unknown>>): string {
  return Object.entries(fields)
    .map(([name, value]) => `"${name}" : ${value}\n`)
    .join("");
}

/**
 * Builds a result that consists of one row. The keys of `cells` are the table headings, and those of `fields` label the
 * "fields" format.
 */
export function rowResult(
  cells: Readonly<Record<string, string>>,
  fields: Readonly<Record<string, string | number>>,
  json: object,
): Result {
  const texts = Object.values(cells);
  return {
    simple: () => [`${texts.join(", ")}\n`],
    fields: () => fieldLines(fields),
    json: () => JSON.stringify(json),
    table: () => [Object.keys(cells), [texts]],
  };
}

function formatError(message: string, offered: readonly string[]): CommandError {
  return new CommandError(message, {
    code: EXIT.badFeature,
    cause: new Error(`--write-out takes ${offered.join(", ")} here`),
  });
}

function hexText(bytes: Uint8Array): string {
  return Buffer.from(bytes)
    .toString("hex")
    .replace(/../g, (digits) => `\\x${digits}`);
}

/** Formats a table like etcd 3.7: headings are centered, and cells are right-aligned. */
function tableOf(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  const widths = columnWidths([headings, ...rows]);
  const rule = (left: string, middle: string, right: string): string =>
    left + widths.map((width) => "─".repeat(width + 2)).join(middle) + right;

  const frame = { widths, left: "│ ", gap: " │ ", right: " │" };
  const head = tableLines([headings.map((heading) => heading.toUpperCase())], { ...frame, align: () => "center" });
  const body = tableLines(rows, { ...frame, align: () => "right" });
  return `${[rule("┌", "┬", "┐"), ...head, rule("├", "┼", "┤"), ...body, rule("└", "┴", "┘")].join("\n")}\n`;
}

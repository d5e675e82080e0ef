/**
 * Formats audit lines, and decides which of them are kept while the output lags:
 *
 *   backlog   0 ─────────── 4 MiB ─────────── 8 MiB ─────────── 16 MiB
 *             all lines     reads and         a required log    all lines are dropped,
 *             are kept      rejections are    refuses requests  unless the log is required
 *                           dropped
 *
 * Every dropped line is counted, and a line in the log itself records the gap. The server writes the queue to a file.
 */

import type { Clock, Timers } from "@quorate/platform";
import { isoTimeText } from "@quorate/platform/formats";
import type { AuditKind } from "./audited-methods.ts";
import { type AuditFields, fieldsText, LINE_BYTES_MAX, quoted, textField } from "./json-fields.ts";
import { KeySlots } from "./key-slots.ts";
import type { LineQueue } from "./line-queue.ts";
import type { Verdict } from "./outcomes.ts";
import { PLAIN_REVISION_MIN, PLAIN_SUBJECT_BYTES_MAX, PlainLines } from "./plain-lines.ts";
import { type AuditedReads, ReadSelection } from "./read-selection.ts";
import { RejectionLimiter } from "./rejection-limiter.ts";

const MEBIBYTE = 1024 * 1024;
const MINOR_BACKLOG_BYTES = 4 * MEBIBYTE;
const REFUSING_BACKLOG_BYTES = 8 * MEBIBYTE;
const BACKLOG_BYTES_MAX = 16 * MEBIBYTE;
/** A required log keeps the lines of the requests that it has admitted. This covers the limit on pending proposals. */
const REQUIRED_BACKLOG_BYTES_MAX = 256 * MEBIBYTE;
const SUMMARY_MS = 1000;

/** The remote end of a connection. */
export interface Remote {
  /** The IP address and port, or "@" for a Unix socket. */
  readonly address: string;
  /** The common name and the hexadecimal serial number of the certificate that it presented. */
  readonly certificate: { readonly name: string; readonly serial: string } | null;
}

/** The front end or port at which a request arrived. */
export type Via = "grpc" | "json" | "websocket" | "kv" | "console" | "http" | "peer" | "tls" | "tcp";

/** How the user was identified. */
export type AuthMethod = "token" | "password" | "certificate" | "anonymous-reader";

/** Who asked for what. */
export interface AuditSubject {
  readonly remote: Remote;
  readonly via: Via;
  /** Default: no user was identified. */
  readonly user?: string | null | undefined;
  readonly auth?: AuthMethod | undefined;
  readonly kind: AuditKind;
  readonly method: string;
}

export interface AuditEvent extends AuditSubject, Verdict {
  /** Further fields. They must hold no value, password or token. */
  readonly fields?: AuditFields | undefined;
  /** Further fields that are already formatted, each with a leading comma. */
  readonly fieldsText?: string | undefined;
  readonly revision?: number | undefined;
  /** True if the request would have been refused, had a required log been failing. Default false. */
  readonly needsLine?: boolean | undefined;
  /** True if auth is on and no user was identified. Default false. */
  readonly isStranger?: boolean | undefined;
}

export interface AuditTrailOptions {
  readonly memberName: string;
  readonly reads: AuditedReads;
  /** If true, requests that need a line are refused while the output fails or lags. */
  readonly isRequired: boolean;
  readonly clock: Pick<Clock, "wallMs" | "monotonicMs">;
  readonly timers: Pick<Timers, "nextTurn">;
  readonly queue: LineQueue;
  /** Returns true while the output fails or hangs. */
  readonly isOutputFailing: () => boolean;
}

export class AuditTrail {
  readonly reads: ReadSelection;
  readonly isRequired: boolean;
  /** The keys of the plain requests that are in progress, for {@link recordPlain}. */
  readonly slots: KeySlots = new KeySlots();
  /** The numbers of lines that were dropped for lack of room, and suppressed by the limit on rejections. */
  droppedCount = 0;
  suppressedCount = 0;
  /** The number of requests that a required log has refused. */
  refusedCount = 0;
  /** The wall time of the last dropped line; 0 if there is none. */
  lastDroppedMs = 0;
  readonly #options: AuditTrailOptions;
  readonly #queue: LineQueue;
  readonly #plainLines: PlainLines;
  readonly #clock: AuditTrailOptions["clock"];
  readonly #backlogBytesMax: number;
  readonly #memberText: string;
  readonly #limiter: RejectionLimiter;
  #otherLineCount = 0;
  #summarizedMs: number;
  /** The dropped lines that no line has reported yet. */
  #gap: { readonly fromMs: number; lines: number; changes: number } | null = null;
  /** The start of a line, for the millisecond `#timeMs`. */
  #timeText = "";
  #timeMs = Number.NaN;
  #isFlushScheduled = false;
  readonly #scheduledFlush = (): void => {
    this.#isFlushScheduled = false;
    this.flush();
  };

  constructor(options: AuditTrailOptions) {
    this.#options = options;
    this.#queue = options.queue;
    this.#plainLines = new PlainLines(options.queue, this.slots, (timeMs) => this.#startOf(timeMs));
    this.#clock = options.clock;
    this.reads = new ReadSelection(options.reads);
    this.isRequired = options.isRequired;
    this.#backlogBytesMax = options.isRequired ? REQUIRED_BACKLOG_BYTES_MAX : BACKLOG_BYTES_MAX;
    this.#memberText = fieldsText({ member: options.memberName });
    this.#summarizedMs = options.clock.monotonicMs();
    this.#limiter = new RejectionLimiter(this.#summarizedMs);
  }

  /** The number of lines that were queued. */
  get lineCount(): number {
    return this.#plainLines.lineCount + this.#otherLineCount;
  }

  /** True if requests that need a line must be refused now. */
  get isRefusing(): boolean {
    return this.isRequired && (this.#queue.backlogBytes >= REFUSING_BACKLOG_BYTES || this.#options.isOutputFailing());
  }

  /** Logs an event. The caller has decided that it is to be logged. */
  record(event: AuditEvent): void {
    const { outcome, error, revision, kind } = event;
    this.#updateTime();
    const details = (event.fieldsText ?? "") + (event.fields === undefined ? "" : fieldsText(event.fields));
    const reason = error === undefined ? "" : textField("error", error);
    const result = `,"outcome":"${outcome}"${reason}${revision === undefined ? "" : `,"revision":${revision}`}`;
    const line = lineOf(this.#timeText + subjectText(event), details, result);
    const isLimited = canBeFlooded(event);
    const isChange = !isLimited && kind !== "read";
    const isMajor = isChange || (this.isRequired && !isLimited && event.needsLine === true);
    if (this.#queue.backlogBytes >= (isMajor ? this.#backlogBytesMax : MINOR_BACKLOG_BYTES)) this.#drop(isChange);
    else if (isLimited && !this.#limiter.admits(hostOf(event.remote), line.length, this.#clock.monotonicMs())) {
      this.suppressedCount++;
    } else this.#add(line);
  }

  /**
   * Logs a successful request for the key in `slot`, as {@link record} would. `subject` holds the bytes of
   * {@link subjectText}, followed by `,"key":"`. Takes over the slot. Returns false, and does neither, if the output lags,
   * the revision is below {@link PLAIN_REVISION_MIN} or the subject is very long.
   *
   * Hot path: bench/audit-log.ts. The line reaches the queue in the next event-loop turn at the latest, and before any
   * later line.
   */
  recordPlain(subject: Uint8Array, slot: number, revision: number): boolean {
    const lines = this.#plainLines;
    if (subject !== lines.subject && !this.#beginRun(subject, revision)) return false;
    lines.add(slot, revision);
    return true;
  }

  /** Moves the lines of {@link recordPlain} into the queue now. */
  flush(): void {
    this.#plainLines.flush();
  }

  /** Logs a line about the log itself. `moreText` holds formatted fields. Such a line is never dropped. */
  note(method: string, fields: AuditFields = {}, moreText = ""): void {
    this.#updateTime();
    this.#add(lineOf(this.#timeText + fieldsText({ kind: "log", method }), fieldsText(fields) + moreText, ""));
  }

  /**
   * Logs how many lines were dropped or suppressed, if there is room. Call it about once a second, and with `isFinal`
   * before the log is closed.
   */
  summarize(isFinal = false): void {
    if (!isFinal && this.#queue.backlogBytes >= MINOR_BACKLOG_BYTES) return;
    if (this.#gap !== null) {
      const { fromMs, lines, changes } = this.#gap;
      this.#gap = null;
      this.note("AuditLog/Gap", { lines, changes, from: isoTimeText(fromMs), until: isoTimeText(this.lastDroppedMs) });
    }
    const nowMs = this.#clock.monotonicMs();
    if (!this.#limiter.isLimiting || (!isFinal && nowMs - this.#summarizedMs < SUMMARY_MS)) return;
    this.#summarizedMs = nowMs;
    const counts = this.#limiter.takeSuppressed();
    if (counts.length === 0) return;
    const lines = counts.reduce((sum, [, count]) => sum + count, 0);
    const hosts = counts.map(([host, count]) => `${quoted(host)}:${count}`).join(",");
    this.note("AuditLog/Suppressed", { lines }, `,"hosts":{${hosts}}`);
  }

  #add(line: string): void {
    this.flush();
    this.#queue.add(line);
    this.#otherLineCount++;
  }

  #drop(isChange: boolean): void {
    this.#gap ??= { fromMs: this.#timeMs, lines: 0, changes: 0 };
    this.#gap.lines++;
    if (isChange) this.#gap.changes++;
    this.droppedCount++;
    this.lastDroppedMs = this.#timeMs;
  }

  /** Begins a run of plain lines with one subject. Revisions do not fall within a run, so only the first is checked. */
  #beginRun(subject: Uint8Array, revision: number): boolean {
    if (revision < PLAIN_REVISION_MIN || subject.length > PLAIN_SUBJECT_BYTES_MAX) return false;
    if (this.#plainLines.isEmpty && !this.#beginBatch()) return false;
    this.#plainLines.beginRun(subject);
    return true;
  }

  /** Begins a batch of plain lines. Returns false if the output lags. */
  #beginBatch(): boolean {
    if (this.#queue.backlogBytes >= MINOR_BACKLOG_BYTES) return false;
    this.#plainLines.setTime(Math.floor(this.#clock.wallMs()));
    if (!this.#isFlushScheduled) this.#options.timers.nextTurn(this.#scheduledFlush);
    this.#isFlushScheduled = true;
    return true;
  }

  #updateTime(): void {
    const timeMs = Math.floor(this.#clock.wallMs());
    if (timeMs === this.#timeMs) return;
    this.#timeMs = timeMs;
    this.#timeText = this.#startOf(timeMs);
  }

  #startOf(timeMs: number): string {
    return `{"time":"${isoTimeText(timeMs)}"${this.#memberText}`;
  }
}

/**
 * Joins the parts of a line. `head` and `result` have few enough fields to fit always. The details of every known request
 * fit beside them, and any others are replaced by their size.
 */
function lineOf(head: string, details: string, result: string): string {
  const line = `${head}${details}${result}}\n`;
  return line.length <= LINE_BYTES_MAX ? line : `${head},"bytes_omitted":${details.length}${result}}\n`;
}

/** Returns the JSON members that say who asked for what, each with a leading comma. */
export function subjectText({ remote: { address, certificate }, via, user, auth, kind, method }: AuditSubject): string {
  const who = `${typeof user === "string" ? textField("user", user) : ',"user":null'}${auth === undefined ? "" : `,"auth":"${auth}"`}`;
  const presented = certificate === null ? "" : `,"certificate":{${fieldsText(certificate).slice(1)}}`;
  return `${who}${presented},"address":${quoted(address)},"via":"${via}","kind":"${kind}","method":${quoted(method)}`;
}

/**
 * True for the lines that a caller without any credential can cause: rejections, monitoring, reads that need no login,
 * and an abandoned join.
 */
function canBeFlooded({ outcome, via, kind, isStranger }: AuditEvent): boolean {
  if (outcome === "denied" || outcome === "failed" || via === "http") return true;
  return (kind === "read" && isStranger === true) || (via === "peer" && outcome === "unknown");
}

function hostOf({ address }: Remote): string {
  return address.replace(/:\d+$/, "");
}

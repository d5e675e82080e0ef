/**
 * Turns log lines in etcd's JSON format into text for a person, for `quorate serve` on a terminal and for `quorate cluster
 * up`. Warnings and errors are shown without time and caller, and repeats are counted.
 */
import { nullOnError } from "@quorate/platform";

/** A log message that is repeated within this time is shown only once, and its repeats are counted. */
const REPEAT_MS = 10_000;
/** The number of messages whose repeats are counted. A message may contain a number, so there is no other limit. */
const MESSAGES_MAX = 1000;
const FIELD_LENGTH_MAX = 300;

/** Warnings that need no action. Members log them because etcd does, always or at their first start. */
const ROUTINE =
  /^(Running http and grpc server on single port|simple token is not cryptographically signed|serving client traffic insecurely|Failed to detect schema version|failed to update storage version|it isn't recommended to use default name)/;
const FRAME_FIELDS: ReadonlySet<string> = new Set([
  "level",
  "ts",
  "logger",
  "caller",
  "msg",
  "stacktrace",
  "local-member-id",
]);

export interface LogEntry {
  readonly level: string;
  readonly msg: string;
  readonly [field: string]: unknown;
}

/** Returns null if `line` is not a log line, as with a stack trace. */
export function parseLogLine(line: string): LogEntry | null {
  if (!line.startsWith("{")) return null;
  const entry = nullOnError(() => JSON.parse(line) as LogEntry);
  return typeof entry?.level === "string" && typeof entry.msg === "string" ? entry : null;
}

/** Returns the message and the fields of an entry. A finding or an insecure setting is just its sentences. */
export function entryText(entry: LogEntry): string {
  const { msg, risk, remedy, finding, advice = "", commands } = entry;
  if (msg === "insecure setting") return `${risk} ${remedy}`;
  if (msg === "the diagnosis has a finding") {
    const quoted = Array.isArray(commands) ? commands.map((command) => `"${command}"`) : [];
    return [finding, advice, ...quoted].join(" ").trim();
  }
  const fields = Object.entries(entry).flatMap(([name, value]) => {
    const text = typeof value === "string" ? value : JSON.stringify(value);
    if (FRAME_FIELDS.has(name) || (name === "error" && msg.includes(text))) return [];
    const isCut = name !== "error" && text.length > FIELD_LENGTH_MAX;
    return `${name}: ${isCut ? `${text.slice(0, FIELD_LENGTH_MAX)}...` : text}`;
  });
  return fields.length === 0 ? msg : `${msg} (${fields.join(", ")})`;
}

/** Shows the warnings and errors of one member. */
export class ReadableWarnings {
  /** For each message: when it was last shown, and how many repeats were suppressed since. */
  readonly #shown = new Map<string, { atMs: number; skipped: number }>();

  /** Returns the text for an entry of the level "warn" or above, or null to hide it. `nowMs` must never decrease. */
  textOf(entry: LogEntry, nowMs: number): string | null {
    const { level, msg, id = "", finding = "" } = entry;
    if (ROUTINE.test(msg)) return null;
    // Errors with different causes are each shown. Warnings that differ only in their cause count as repeats.
    const count = this.#count(`${level} ${msg} ${id} ${finding} ${level === "warn" ? "" : entry.error}`, nowMs);
    if (count === 0) return null;
    return `${level === "warn" ? "warning" : level}: ${entryText(entry)}${count > 1 ? ` (${count} times)` : ""}`;
  }

  /** Returns how many occurrences of the message to report now, or 0 if it was shown recently and is suppressed. */
  #count(message: string, nowMs: number): number {
    const before = this.#shown.get(message);
    if (before !== undefined && nowMs - before.atMs < REPEAT_MS) {
      before.skipped++;
      return 0;
    }
    if (this.#shown.size === MESSAGES_MAX) this.#shown.clear();
    this.#shown.set(message, { atMs: nowMs, skipped: 0 });
    return 1 + (before?.skipped ?? 0);
  }
}

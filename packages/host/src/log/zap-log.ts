/**
 * Writes log lines in etcd's format (the production encoder of Go's zap library), because operators' tools parse it:
 *
 *   {"level":"info","ts":"2026-08-20T10:00:00.000000Z","logger":"raft","caller":"member/member.ts","msg":"...",...}
 *
 * The `console` format has the same columns, separated by tabs. Lines are sampled as in zap: the first 100 per second
 * with the same message are written, then every 100th. A logging library would cost 10 MB of a 90 MB memory budget
 * (decision 0003).
 */
import {
  type Clock,
  type FieldsOf,
  type Log,
  type LogFields,
  type LogLevel,
  withoutUrlPasswords,
} from "@quorate/platform";

export type ZapLevel = LogLevel | "panic" | "fatal";

const RANK: Readonly<Record<ZapLevel, number>> = { debug: 0, info: 1, warn: 2, error: 3, panic: 4, fatal: 5 };
const SAMPLE_FIRST = 100;
const SAMPLE_EACH = 100;

interface ZapLogOptions {
  readonly level: ZapLevel;
  readonly format: "json" | "console";
  readonly clock: Clock;
  readonly write: WriteLine;
}

/**
 * Writes a complete log line, including its newline. The level and caller are also passed separately. Must not throw.
 */
export type WriteLine = (line: string, level: ZapLevel, caller: string) => void;

/** The output and the per-second sampling counters, shared by a logger and its children. */
class Sink {
  readonly options: ZapLogOptions;
  readonly #seen = new Map<string, number>();
  #second = -1;

  constructor(options: ZapLogOptions) {
    this.options = options;
  }

  admits(message: string): boolean {
    const second = Math.floor(this.options.clock.monotonicMs() / 1000);
    if (second !== this.#second) {
      this.#second = second;
      this.#seen.clear();
    }
    const count = (this.#seen.get(message) ?? 0) + 1;
    this.#seen.set(message, count);
    return count <= SAMPLE_FIRST || (count - SAMPLE_FIRST) % SAMPLE_EACH === 0;
  }
}

export class ZapLog implements Log {
  readonly #sink: Sink;
  readonly #logger: string;
  readonly #caller: string;
  readonly #minRank: number;

  constructor(options: ZapLogOptions);
  /** @internal */
  constructor(sink: Sink, logger: string, caller: string);
  constructor(from: ZapLogOptions | Sink, logger = "", caller = "server") {
    this.#sink = from instanceof Sink ? from : new Sink(from);
    this.#logger = logger;
    this.#caller = caller;
    this.#minRank = RANK[this.#sink.options.level];
  }

  /**
   * Returns a child logger for one component. `caller` fills zap's caller column, and `logger` is zap's optional logger
   * name.
   */
  for(caller: string, logger = ""): ZapLog {
    return new ZapLog(this.#sink, logger, caller);
  }

  isEnabled(level: LogLevel): boolean {
    return RANK[level] >= this.#minRank;
  }
  debug(message: string, fields?: LogFields | FieldsOf): void {
    this.log("debug", message, fields);
  }
  info(message: string, fields?: LogFields | FieldsOf): void {
    this.log("info", message, fields);
  }
  warn(message: string, fields?: LogFields | FieldsOf): void {
    this.log("warn", message, fields);
  }
  error(message: string, fields?: LogFields | FieldsOf): void {
    this.log("error", message, fields);
  }
  /** Logs at the fatal level. Unlike zap, it does not exit; the caller does. */
  fatal(message: string, fields?: LogFields | FieldsOf): void {
    this.log("fatal", message, fields);
  }

  log(level: ZapLevel, message: string, fields: LogFields | FieldsOf = {}): void {
    if (RANK[level] < this.#minRank || !this.#sink.admits(message)) return;
    const { format, clock, write } = this.#sink.options;
    const ts = timestamp(clock.wallMs());
    const rest = fieldsJson(typeof fields === "function" ? fields() : fields);
    if (format === "console") {
      const name = this.#logger === "" ? "" : `${this.#logger}\t`;
      const end = rest === "" ? "" : `\t{${rest}}`;
      const line = `${ts}\t${level.toUpperCase()}\t${name}${this.#caller}\t${message}${end}\n`;
      write(withoutUrlPasswords(line), level, this.#caller);
      return;
    }
    const name = this.#logger === "" ? "" : `"logger":${JSON.stringify(this.#logger)},`;
    const line =
      `{"level":"${level}","ts":"${ts}",${name}"caller":${JSON.stringify(this.#caller)},` +
      `"msg":${JSON.stringify(message)}${rest === "" ? "" : `,${rest}`}}\n`;
    write(withoutUrlPasswords(line), level, this.#caller);
  }
}

/** Formats a time as zap does: RFC 3339 with microseconds, in the local time zone, with "Z" for UTC. */
function timestamp(wallMs: number): string {
  const date = new Date(wallMs);
  const offsetMinutes = -date.getTimezoneOffset();
  const local = new Date(wallMs + offsetMinutes * 60_000).toISOString();
  const micros = `${local.slice(20, 23)}${String(Math.floor((wallMs * 1000) % 1000)).padStart(3, "0")}`;
  if (offsetMinutes === 0) return `${local.slice(0, 19)}.${micros}Z`;
  const sign = offsetMinutes < 0 ? "-" : "+";
  const hours = String(Math.floor(Math.abs(offsetMinutes) / 60)).padStart(2, "0");
  return `${local.slice(0, 19)}.${micros}${sign}${hours}${String(Math.abs(offsetMinutes) % 60).padStart(2, "0")}`;
}

/**
 * Serializes fields as `"a":1,"b":"x"`. A value that cannot be serialized becomes "(unprintable)", because logging must
 * never crash the process.
 */
function fieldsJson(fields: LogFields): string {
  let text = "";
  for (const name of Object.keys(fields)) {
    let value: string | undefined;
    try {
      value = JSON.stringify(fields[name], plain);
    } catch {
      value = '"(unprintable)"';
    }
    if (value !== undefined) text += `${text === "" ? "" : ","}${JSON.stringify(name)}:${value}`;
  }
  return text;
}

function plain(_name: string, value: unknown): unknown {
  if (typeof value === "bigint") return value.toString();
  if (value instanceof Error) return value.message;
  return value;
}

/**
 * `quorate ctl watch`: prints events until it is interrupted. With -i, it reads watch requests from stdin, one per
 * line.
 */
import { EventType, watchedKeyOf } from "@quorate/api";
import { Event, type Init, ResponseHeader, type WatchCreateRequest, WatchResponse } from "@quorate/api/messages";
import type { StoreError } from "@quorate/client";
import { CommandError, EXIT, UsageError } from "../../command/errors.ts";
import { type FlagValues, flag } from "../../command/flags.ts";
import { messageJson, quoted, RawJson, saturated, valueJson } from "../../command/go-formatting.ts";
import {
  bytesOf,
  latin1Bytes,
  linesOf,
  rangeOfPrefix,
  readable,
  type Word,
  wordsOf,
} from "../../command/input-parsing.ts";
import { readFlags } from "../../command/parser.ts";
import type { Result } from "../../command/result-printer.ts";
import type { Session } from "../../session/session.ts";
import { type CtlCommand, exitCodeOf, textOf } from "../../session/session-command.ts";
import { runToCompletion } from "./child-process.ts";
import { BOUND_FLAGS, boundOf, revisionWithin } from "./staleness-flags.ts";
import { type WatchListener, WatchStream } from "./watch-stream.ts";

/** Environment variables that may supply the key and the range end. */
const WATCH_KEY = "ETCDCTL_WATCH_KEY";
const WATCH_RANGE_END = "ETCDCTL_WATCH_RANGE_END";
/** The maximum number of responses that are queued while the user's command runs for earlier events. */
const WAITING_MAX = 1000;

export const watch: CtlCommand = {
  name: "watch",
  operands: "[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
  summary: "Watches events stream on keys or prefixes",
  flags: [
    flag("interactive", "bool", "Interactive mode", "", "i"),
    flag("prefix", "bool", "Watch on a prefix if prefix is set"),
    flag("rev", "int", "Revision to start watching", "0"),
    flag("prev-kv", "bool", "get the previous key-value pair before the event happens"),
    flag("progress-notify", "bool", "get periodic watch progress notification from server"),
    ...BOUND_FLAGS,
  ],
  variables: [WATCH_KEY, WATCH_RANGE_END],
  async run(session, operands, dashAt) {
    const { io, values } = session;
    const preset = keysOf(io.environment);
    const bound = boundOf(values);
    if (values.isTrue("interactive")) {
      if (bound !== undefined) throw new UsageError("--max-age and --min-revision are not for interactive mode");
      return interactive(session, new WatchStream(await session.connect()), preset);
    }
    const { keys, command } = splitArguments(operands, dashAt, preset);
    const request = watchRequest(values, keys);
    const cluster = await session.connect();
    const key = watchedKeyOf(request.key!);
    const within = bound === undefined ? null : await revisionWithin(session, bound, key);
    const startRevision = request.startRevision || (within === null ? 0 : within + 1);
    const stream = new WatchStream(
      cluster,
      Number.isFinite(bound?.maxAgeMs) ? { maxAgeMs: bound!.maxAgeMs, key } : undefined,
    );
    try {
      const cause = await new Promise<StoreError | null>((resolve, reject) => {
        stream.watch({ ...request, startRevision }, eventPrinter(session, stream, command, resolve, reject));
      });
      throw new CommandError("watch is canceled by the server", {
        code: EXIT.interrupted,
        ...(cause === null ? {} : { cause }),
      });
    } finally {
      stream.close();
    }
  },
};

/** Runs interactive mode until stdin ends or an error occurs. */
async function interactive(session: Session, stream: WatchStream, preset: readonly string[]): Promise<void> {
  const { io } = session;
  const { promise: failed, reject: fail } = Promise.withResolvers<never>();
  const readAll = async (): Promise<never> => {
    for await (const line of linesOf(io.stdin)) {
      const errorMessage = handleLine(line);
      if (errorMessage !== null) io.err(`Invalid command${errorMessage}\n`);
    }
    throw new CommandError("error reading watch request line: EOF", { code: EXIT.badInput });
  };
  /** Executes one input line. Returns an error text if the line is invalid, or else null. */
  const handleLine = (line: string): string | null => {
    const shown = readable(line);
    const [verb, ...words] = wordsOf(line);
    if (verb === undefined) return `: ${shown} (watch and progress supported)`;
    if (verb === "progress") {
      stream.requestProgress();
      return null;
    }
    if (verb !== "watch") return ` ${shown} (only support watch)`;
    if (words.length === 0 && preset.length === 0) return ` ${shown} (command type or key is not provided)`;
    const { values, operands, dashAt } = flagsOf(words);
    const { keys, command } = splitArguments(operands.map(latin1Bytes), dashAt, preset);
    if (keys.length === 0 && command === null) throw new UsageError("bad number of arguments");
    let request: ReturnType<typeof watchRequest>;
    try {
      request = watchRequest(values, keys);
    } catch (error) {
      if (error instanceof CommandError) return ` ${shown} (${error.message})`;
      throw error;
    }
    const texts = command?.map(String) ?? null;
    stream.watch(
      request,
      eventPrinter(session, stream, texts, () => {}, fail),
    );
    return null;
  };
  try {
    await Promise.race([failed, readAll()]);
  } finally {
    io.stdin.destroy();
    stream.close();
  }
}

function flagsOf(words: readonly string[]): ReturnType<typeof readFlags> {
  try {
    return readFlags(
      watch.flags!.filter((each) => !BOUND_FLAGS.includes(each)),
      words,
    );
  } catch (error) {
    throw error instanceof UsageError ? new UsageError(error.message) : error;
  }
}

/**
 * Returns a listener that prints the responses of one watch, and runs the user's command for each event, sequentially.
 * `over` is called when the watch has ended, and `fail` with an error that ends the whole command.
 */
function eventPrinter(
  session: Session,
  stream: WatchStream,
  command: readonly string[] | null,
  over: (error: StoreError | null) => void,
  fail: (error: unknown) => void,
): WatchListener {
  /** Settles when all responses received so far have been printed. */
  let printed = Promise.resolve();
  let waitingCount = 0;
  const enqueue = (next: () => Promise<void> | void): void => {
    printed = printed.then(next);
    printed.catch(fail);
  };
  return {
    received(response) {
      if (++waitingCount === WAITING_MAX) stream.pause();
      enqueue(() => {
        if (waitingCount-- === WAITING_MAX) stream.resume();
        return report(session, response, command);
      });
    },
    ended: () => enqueue(() => over(null)),
    failed: (error) =>
      enqueue(() => {
        if (exitCodeOf(error) !== EXIT.error) throw error;
        session.io.err(`watch was canceled (${textOf(error, true)})\n`);
        over(error);
      }),
  };
}

async function report(session: Session, response: WatchResponse, command: readonly string[] | null): Promise<void> {
  const { header, events, canceled, compactRevision, cancelReason } = response;
  const { err, environment } = session.io;
  const revision = header?.revision ?? 0;
  if (canceled) {
    const reason = compactRevision === 0 ? cancelReason : "etcdserver: mvcc: required revision has been compacted";
    err(`watch was canceled (${reason})\n`);
  } else if (events.length === 0) session.printLine(`progress notify: ${revision}`);
  session.print(watchResult(response));
  if (command === null) return;
  for (const event of events) {
    await runToCompletion(command, { ...environment, ...variablesOf(event, revision) }).catch((error: CommandError) => {
      err(`command [${command.map((word) => quoted(word)).join(" ")}] error (${error.message})\n`);
      throw new CommandError("");
    });
  }
}

/** Returns the key and range end that the environment variables supply. Throws CommandError. */
function keysOf(environment: NodeJS.ProcessEnv): readonly string[] {
  const { [WATCH_KEY]: key = "", [WATCH_RANGE_END]: end = "" } = environment;
  if (key === "" && end !== "") throw new UsageError(`${WATCH_KEY} is empty but got ${WATCH_RANGE_END}=${quoted(end)}`);
  return [key, end].filter((each) => each !== "");
}

interface WatchArguments<Text> {
  readonly keys: readonly (Text | string)[];
  /** The command to run for each event, or null. */
  readonly command: readonly Text[] | null;
}

/**
 * Splits the arguments of `watch` into a key or key range, and a command. `dashAt` is the number of arguments before
 * `--`, or null if there is no `--`. `preset` has the keys from the environment variables. Throws CommandError.
 */
function splitArguments<Text>(
  words: readonly Text[],
  dashAt: number | null,
  preset: readonly string[],
): WatchArguments<Text> {
  if (dashAt === words.length) {
    throw new UsageError("bad number of arguments (found separator --, but no commands)");
  }
  const given = words.slice(0, dashAt ?? words.length);
  if (given.length > 0 && preset.length > 0) {
    throw new UsageError("bad number of arguments (found conflicting environment key)");
  }
  return { keys: preset.length > 0 ? preset : given, command: dashAt === null ? null : words.slice(dashAt) };
}

/** Builds the watch request from the flags and keys. Throws CommandError. */
function watchRequest(values: FlagValues, keys: readonly Word[]): Init<WatchCreateRequest> {
  const [key, end] = keys.map(bytesOf);
  if (key === undefined) throw new UsageError("bad number of arguments");
  const isPrefix = values.isTrue("prefix");
  if (keys.length === 2 && isPrefix) throw new UsageError("`range_end` and `--prefix` are mutually exclusive");
  return {
    ...(isPrefix ? rangeOfPrefix(key) : { key, rangeEnd: keys.length === 2 ? end : undefined }),
    startRevision: saturated(values.integer("rev")),
    prevKv: values.isTrue("prev-kv"),
    progressNotify: values.isTrue("progress-notify"),
  };
}

/** Returns the environment variables that `quorate ctl watch KEY -- COMMAND` passes to the command. */
function variablesOf(event: Event, revision: number): NodeJS.ProcessEnv {
  return {
    ETCD_WATCH_REVISION: String(revision),
    ETCD_WATCH_EVENT_TYPE: quoted(typeOf(event)),
    ETCD_WATCH_KEY: quoted(event.kv?.key ?? ""),
    ETCD_WATCH_VALUE: quoted(event.kv?.value ?? ""),
  };
}

function typeOf({ type }: Event): string {
  return type === EventType.DELETE ? "DELETE" : "PUT";
}

/** Formats one watch response for each output format. */
function watchResult(response: WatchResponse): Result {
  const { header, events, compactRevision, canceled } = response;
  return {
    simple: (printer) =>
      events.flatMap((event) => [
        `${typeOf(event)}\n`,
        ...(event.prevKv === undefined ? [] : printer.keyValue(event.prevKv)),
        ...(event.kv === undefined ? [] : printer.keyValue(event.kv)),
      ]),
    fields: (printer) => {
      const lines = events.map((event) => {
        const before = event.prevKv === undefined ? "" : printer.keyValueFields("Prev", event.prevKv);
        return `"Type" : ${typeOf(event)}\n${before}${event.kv === undefined ? "" : printer.keyValueFields("", event.kv)}`;
      });
      return printer.headerFields(header) + lines.join("");
    },
    // etcd's Go client has its own struct for watch responses, with these field names.
    json: () =>
      valueJson({
        Header: header === undefined ? {} : new RawJson(messageJson(ResponseHeader, header)),
        Events: events.length === 0 ? null : events.map((event) => new RawJson(messageJson(Event, event))),
        CompactRevision: compactRevision,
        Canceled: canceled,
        Created: false,
        CancelReason: header === undefined ? "" : response.cancelReason,
      }),
    protobuf: () => WatchResponse.encode({ header, events, compactRevision, canceled }),
  };
}

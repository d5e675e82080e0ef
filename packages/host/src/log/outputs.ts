/** Opens the outputs that --log-outputs names. */
import { statSync, writeSync } from "node:fs";
import { dirname } from "node:path";
import type { Clock, Log } from "@quorate/platform";
import type { LogConfig } from "../config/logging.ts";
import { ConfigError } from "../config/settings.ts";
import { datagramSender } from "../system/unix-datagrams.ts";
import { RotatingFile } from "./rotating-file.ts";
import { type WriteLine, type ZapLevel, ZapLog } from "./zap-log.ts";

const STDOUT = 1;
const STDERR = 2;

/** Resolves with the logger that `config` describes. Rejects as {@link openOutputs} does. */
export async function openLog(config: LogConfig, clock: Clock): Promise<ZapLog> {
  let write: WriteLine = () => {};
  const log = new ZapLog({ ...config, clock, write: (line, level, caller) => write(line, level, caller) });
  write = await openOutputs(config, clock, log.for("log"));
  return log;
}

/**
 * Resolves with a function that writes a line to every output. It writes synchronously, so that the last lines before
 * an exit are not lost. If a pipe is full or closed, lines are dropped and the server keeps running. Failures to rotate
 * a file go to `log`. Rejects with ConfigError if a file cannot be opened or there is no journal.
 */
export async function openOutputs(
  { outputs, rotation }: Pick<LogConfig, "outputs" | "rotation">,
  clock: Pick<Clock, "wallMs">,
  log: Pick<Log, "error">,
  journalSocket: string = JOURNAL_SOCKET,
): Promise<WriteLine> {
  const writers: WriteLine[] = [];
  for (const output of outputs) writers.push(await open(output, rotation, clock, log, journalSocket));
  return (line, level, caller) => {
    for (const write of writers) {
      try {
        write(line, level, caller);
      } catch {
        // Ignore the write error, because a failure to write the log output cannot itself be logged.
      }
    }
  };
}

async function open(
  output: string,
  rotation: LogConfig["rotation"],
  clock: Pick<Clock, "wallMs">,
  log: Pick<Log, "error">,
  journalSocket: string,
): Promise<WriteLine> {
  switch (output) {
    case "default":
    case "stderr":
      return writingTo(STDERR);
    case "stdout":
      return writingTo(STDOUT);
    case "systemd/journal":
      return openJournal(journalSocket, writingTo(STDERR));
    default:
      try {
        const file = new RotatingFile(output, rotation, clock, log);
        return (line) => file.write(line);
      } catch (error) {
        throw new ConfigError(`cannot open log output ${output}: ${(error as Error).message}`, { cause: error });
      }
  }
}

function writingTo(descriptor: number): (line: string) => void {
  return (line) => {
    writeSync(descriptor, line);
  };
}

const JOURNAL_SOCKET = "/run/systemd/journal/socket";

/** The syslog priority of each log level. */
const PRIORITY: Readonly<Record<ZapLevel, number>> = { debug: 7, info: 6, warn: 4, error: 3, panic: 2, fatal: 2 };

/**
 * Opens the systemd journal. Each log line is sent as one datagram of its native protocol, with the same fields as in
 * etcd:
 *
 *   PRIORITY=6 ⏎ MESSAGE ⏎ length (8 bytes) the line ⏎ PACKAGE=member ⏎ SYSLOG_IDENTIFIER=quorate ⏎
 *
 * Resolves with the function that writes a line. If the journal is down or backlogged, or the line is too long for a
 * datagram, the line goes to `otherwise`. Rejects with ConfigError if there is no journal.
 */
export async function openJournal(socketPath: string, otherwise: (line: string) => void): Promise<WriteLine> {
  try {
    statSync(socketPath);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    const reason = code === "ENOENT" ? "no such file or directory" : message;
    throw new ConfigError(`can't find journal (dial unixgram ${socketPath}: connect: ${reason})`, { cause: error });
  }
  const send = senderTo(socketPath);
  return (line, level, caller) => {
    try {
      send(journalEntry(line, level, caller));
    } catch {
      otherwise(line);
    }
  };
}

function journalEntry(line: string, level: ZapLevel, caller: string): Buffer {
  const message = Buffer.from(line);
  const lengthBytes = Buffer.alloc(8);
  lengthBytes.writeBigUInt64LE(BigInt(message.length));
  return Buffer.concat([
    Buffer.from(`PRIORITY=${PRIORITY[level]}\nMESSAGE\n`),
    lengthBytes,
    message,
    Buffer.from(`\nPACKAGE=${dirname(caller)}\nSYSLOG_IDENTIFIER=quorate\n`),
  ]);
}

function senderTo(socketPath: string): (content: Uint8Array) => void {
  try {
    return datagramSender(socketPath);
  } catch (cause) {
    throw new ConfigError(`log output systemd/journal cannot be used: ${(cause as Error).message}`, { cause });
  }
}

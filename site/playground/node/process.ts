/** Replaces the parts of `process` that the commands and the stream library use. */
import { Buffer } from "./buffer.ts";
import { currentCommand } from "./current-command.ts";
import * as timers from "./timers.ts";

const ENV: Record<string, string> = { PATH: "/" };
const PPID = 0;

const ARGV: readonly string[] = ["node", "/quorate"];

export { ARGV as argv, ENV as env, on as once, PPID as ppid };

export function cwd(): string {
  return "/";
}

export function nextTick(run: (...args: unknown[]) => void, ...args: unknown[]): void {
  queueMicrotask(() => run(...args));
}

export function on(signal: string, listener: () => void): void {
  if (signal === "SIGINT") currentCommand.get().onInterrupt = listener;
}

export function off(signal: string): void {
  if (signal === "SIGINT") currentCommand.get().onInterrupt = null;
}

export function emitWarning(): void {}

export function getBuiltinModule(name: string): object {
  if (name === "node:timers") return timers;
  if (name === "node:util") return { TextDecoder };
  if (name === "node:stream/consumers") return { buffer };
  // The commands publish to a memory watch, which the playground does not start.
  if (name === "node:diagnostics_channel") return { channel: () => ({ publish() {} }) };
  throw new Error(`the playground ${name === "node:child_process" ? "cannot run programs" : `has no ${name}`}`);
}

async function buffer(stream: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of stream) chunks.push(chunk);
  return Buffer.concat(chunks);
}

/**
 * Intercepts every call by which Node makes something durable, and records what the call has persisted: fsync and
 * fdatasync in all their forms, and writes to a descriptor with O_DSYNC. Node implements `flush: true` with those calls.
 * recorded-disk.ts reads the records, and kernel.test.ts checks that each of these calls reaches the kernel.
 *
 * The hooks act while $QUORATE_RECORDED_DISK names a recording. Other threads and processes load them through
 * NODE_OPTIONS, and share the recording:
 *
 *   files/     the directory under test
 *   records/   one file for each completed sync, named after the time at which it began
 *   hold       the path of a file whose syncs with a callback must wait; one that waits creates `held`
 *   fail       while this exists, syncs fail with EIO
 */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { serialize } from "node:v8";
import { threadId } from "node:worker_threads";

/** What one sync has persisted of the inode `id`: a directory's entries, a whole file, or a part of one. */
export type SyncRecord = { readonly id: string } & (
  | { readonly entries: Entries }
  | { readonly bytes: Uint8Array; readonly position?: number }
);

/** The inode of each name in a directory. */
export type Entries = ReadonlyMap<string, string>;

export type Step = "sync" | "rename" | "link" | "unlink";

/** These are called before each step of this thread, with the path that is synced, created or removed. */
export const stepListeners: Set<(step: Step, path: string) => void> = new Set();

const HOLD_POLL_MS = 5;
const { renameSync } = fs;
const dsyncDescriptors = new Set<number>();

export function idOf(status: fs.BigIntStats): string {
  // File systems reuse the inode numbers of deleted files.
  return `${status.isDirectory() ? "directory" : "file"} ${status.dev} ${status.ino} ${status.birthtimeNs}`;
}

export function isDirectory(id: string): boolean {
  return id.startsWith("directory");
}

/** Lists the regular files and directories in a directory that others may be changing. */
export function entriesOf(directory: string): Entries {
  const names = fs.readdirSync(directory).sort();
  const entries = new Map<string, string>();
  for (const name of names) {
    const status = fs.lstatSync(join(directory, name), { bigint: true, throwIfNoEntry: false });
    // The file may have been renamed, and then neither of its names would be listed.
    if (status === undefined) return entriesOf(directory);
    if (status.isFile() || status.isDirectory()) entries.set(name, idOf(status));
  }
  return entries;
}

/** Yields the path and inode of `directory`, and of everything below it. */
export function* walk(directory: string): Generator<readonly [path: string, id: string]> {
  let entries: Entries;
  try {
    entries = entriesOf(directory);
    yield [directory, idOf(fs.statSync(directory, { bigint: true }))];
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return;
    throw error;
  }
  for (const [name, id] of entries) {
    if (isDirectory(id)) yield* walk(join(directory, name));
    else yield [join(directory, name), id];
  }
}

/** Captures an inode as it is now, or only the `part` of it. The returned function declares that state durable. */
export function capture(recording: string, path: string, id: string, part?: Part): (sizeBytes?: number) => void {
  const name = `${String(process.hrtime.bigint()).padStart(20, "0")}-${process.pid}-${threadId}`;
  const whole = part ?? (isDirectory(id) ? { entries: entriesOf(path) } : { bytes: fs.readFileSync(path) });
  return (sizeBytes) => {
    const record: SyncRecord = { id, ...whole, ...(part && { bytes: part.bytes.subarray(0, sizeBytes) }) };
    fs.writeFileSync(join(recording, name), serialize(record));
    renameSync(join(recording, name), join(recording, "records", name));
  };
}

interface Part {
  readonly bytes: Uint8Array;
  readonly position: number;
}

interface Sync {
  isHeld(): boolean;
  /** Throws EIO if syncs are to fail. Otherwise returns the function to call when the sync has succeeded. */
  begin(): (sizeBytes?: number) => void;
}

/** Returns null if nothing is recorded, or if the descriptor's file is elsewhere. */
function syncOf(descriptor: number, part?: Part): Sync | null {
  const recording = process.env.QUORATE_RECORDED_DISK;
  if (recording === undefined) return null;
  const id = idOf(fs.fstatSync(descriptor, { bigint: true }));
  const [path] = [...walk(join(recording, "files"))].find(([, each]) => each === id) ?? [];
  if (path === undefined) return null;
  return {
    isHeld() {
      if (fs.readFileSync(join(recording, "hold"), "utf8") !== path) return false;
      fs.writeFileSync(join(recording, "held"), "");
      return true;
    },
    begin() {
      if (fs.existsSync(join(recording, "fail"))) {
        throw Object.assign(new Error("EIO: i/o error, fsync"), { code: "EIO", syscall: "fsync" });
      }
      for (const listener of stepListeners) listener("sync", path);
      return capture(recording, path, id, part);
    },
  };
}

type Done = (error: Error | null, ...results: number[]) => void;
// biome-ignore lint/suspicious/noExplicitAny: the hooks pass on the arguments of many overloaded functions.
type Call = (this: any, ...args: any[]) => any;

/** Makes the asynchronous call that `start` makes, when it is not held, and records it before `done` learns of it. */
function inBackground(sync: Sync | null, start: (done: Done) => void, done: Done): void {
  if (sync === null) return start(done);
  if (sync.isHeld()) return void setTimeout(inBackground, HOLD_POLL_MS, sync, start, done);
  let succeeded: (sizeBytes?: number) => void;
  try {
    succeeded = sync.begin();
  } catch (error) {
    return process.nextTick(done, error);
  }
  start((error, ...results) => {
    if (error === null) succeeded(results[0]);
    done(error, ...results);
  });
}

function hook(owner: object, names: readonly string[], replacement: (real: Call) => Call): void {
  const calls = owner as Record<string, Call>;
  for (const name of names) {
    // The descriptors include the symbols that `promisify` reads.
    calls[name] = Object.defineProperties(replacement(calls[name]!), Object.getOwnPropertyDescriptors(calls[name]));
  }
}

hook(fs, ["fsyncSync", "fdatasyncSync"], (real) => (descriptor) => {
  const succeeded = syncOf(descriptor)?.begin();
  real(descriptor);
  succeeded?.();
});
hook(fs, ["fsync", "fdatasync"], (real) => (descriptor, done) => {
  inBackground(syncOf(descriptor), (ended) => real(descriptor, ended), done);
});

const handle = await fs.promises.open(process.execPath);
await handle.close();
hook(Object.getPrototypeOf(handle), ["sync", "datasync"], (real) => {
  return async function () {
    const succeeded = syncOf(this.fd)?.begin();
    await real.call(this);
    succeeded?.();
  };
});

// The disk opens and writes with O_DSYNC in these forms only. A write in another form counts as not durable.
hook(fs, ["openSync"], (real) => (path, flags, mode) => {
  const descriptor = real(path, flags, mode);
  if (typeof flags === "number" && (flags & fs.constants.O_DSYNC) !== 0) dsyncDescriptors.add(descriptor);
  return descriptor;
});
hook(fs, ["closeSync"], (real) => (descriptor) => {
  dsyncDescriptors.delete(descriptor);
  real(descriptor);
});
hook(fs, ["write"], (real) => (descriptor, ...rest) => {
  if (!dsyncDescriptors.has(descriptor)) return real(descriptor, ...rest);
  const [from, start, length, position, done] = rest;
  const sync = syncOf(descriptor, { bytes: from.subarray(start, start + length), position });
  inBackground(sync, (ended) => real(descriptor, from, start, length, position, ended), done);
});

for (const [step, at, names] of [
  ["rename", 1, ["rename"]],
  ["link", 1, ["link"]],
  ["unlink", 0, ["unlink", "rm"]],
] as const) {
  const announced = (real: Call): Call => {
    return (...args) => {
      for (const listener of stepListeners) listener(step, String(args[at]));
      return real(...args);
    };
  };
  hook(fs, [...names, ...names.map((name) => `${name}Sync`)], announced);
  hook(fs.promises, names, announced);
}
syncBuiltinESMExports();

/** Streams a member's snapshot into a file, which appears only when it is complete, checked and durable. */
import type { Hash } from "node:crypto";
import { closeSync, fstatSync, fsyncSync, openSync, renameSync, statSync, unlinkSync, writeSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { SnapshotResponse } from "@quorate/api/messages";
import { UnavailableError } from "@quorate/client";
import { type Cluster, methods } from "@quorate/client/cluster";
import { syncDirectory } from "@quorate/host/system/directory-sync";
import { checkMemory } from "@quorate/host/system/memory-check";
import { CommandError, EXIT, UsageError } from "../command/errors.ts";
import { reasonOf } from "../command/go-formatting.ts";
import { DEADLINE_EXCEEDED, streamText } from "./session-command.ts";

/** A member failed to deliver a complete snapshot. Another member may succeed. */
export class MemberFailure extends CommandError {}

/** The interval at which a silent member is probed for liveness. */
export const POLL_MS = 5_000;
/** How long to wait for any member to accept the stream. This is enough for a member to restart. */
const CONNECT_TIMEOUT_MS = 15_000;
/**
 * The longest time for which a live member may send no data. The limit is high because the member writes the whole
 * snapshot to its disk before it sends the first chunk.
 */
const IDLE_TIMEOUT_MS = 600_000;

/**
 * Saves a member's snapshot to a file. Each chunk is written before the next is received, so memory use stays low.
 *
 * An unattended backup job must not hang forever. There is no default timeout while data arrives, but the save fails if
 * no member is reachable, if the member stops responding, or if it sends nothing for {@link IDLE_TIMEOUT_MS}.
 *
 * Resolves with the cluster version, or "" if the member does not report it. Rejects with CommandError, and then leaves
 * no file behind. `timeoutMs` covers the whole snapshot; Infinity means no limit.
 */
export async function saveSnapshot(cluster: Cluster, path: string, timeoutMs: number): Promise<string> {
  const file = new SnapshotFile(path);

  // A shortage of memory exits the process, which skips `finally`.
  const close = (): void => file.close();
  process.once("exit", close);

  try {
    const version = await receive(cluster, file, timeoutMs);
    await file.finish();
    return version;
  } finally {
    process.off("exit", close);
    close();
  }
}

function receive(cluster: Cluster, file: SnapshotFile, timeoutMs: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const checksum = new SnapshotChecksum();
    let version = "";
    let hasBegun = false;
    let isSilent = false;
    const timers: NodeJS.Timeout[] = [];
    const deadline = cluster.platform.timers.after(Math.max(0, timeoutMs), () =>
      giveUp("the snapshot takes longer than --command-timeout"),
    );
    const stopTimers = (): void => {
      deadline.cancel();
      for (const timer of timers) clearTimeout(timer);
    };
    const end = (problem: string | null, cause?: unknown): void => {
      stopTimers();
      if (problem === null) resolve(version);
      else reject(new MemberFailure(problem, { code: EXIT.interrupted, cause }));
    };
    const stream = cluster.stream(methods.snapshot, {
      message(buffer, start, stop) {
        // The chunks become garbage faster than the watch's own timer would collect it.
        checkMemory();

        const chunk = SnapshotResponse.decode(buffer, start, stop);
        version = chunk.version || version;
        hasBegun = true;
        isSilent = false;
        silence.refresh();
        checksum.add(chunk.blob);
        try {
          file.write(chunk.blob);
        } catch (error) {
          stream.cancel();
          stopTimers();
          reject(error);
        }
      },
      ended(error) {
        if (error === null) end(checksum.problem());
        else end(`${hasBegun ? "could not write snapshot: " : ""}${streamText(error)}`, error);
      },
    });
    const giveUp = (reason: string): void => {
      const problem = cluster.problem ?? reason;
      stream.cancel();
      end(DEADLINE_EXCEEDED, new UnavailableError(problem, { code: "UNAVAILABLE" }));
    };
    const silence = setTimeout(giveUp, IDLE_TIMEOUT_MS, "the member has sent nothing for ten minutes: check its disk");
    timers.push(
      silence,
      setTimeout(() => {
        if (stream.endpoint === "") giveUp("no member has answered");
      }, CONNECT_TIMEOUT_MS),
      setInterval(() => {
        // Probe whether the silent member is alive. If it does not respond, the client disconnects from it, and that
        // fails the snapshot stream. The probe's response is ignored.
        if (isSilent && stream.endpoint !== "")
          cluster.call(methods.status, {}, { timeoutMs: POLL_MS }).catch(() => {});
        isSilent = true;
      }, POLL_MS),
    );
    stream.send({});
    stream.halfClose();
  });
}

/**
 * The file to which a snapshot is saved. Data is written to FILE.part, which is renamed to FILE after an fsync. So FILE
 * is never a partial snapshot.
 *
 * Two commands may save to the same name concurrently. The second command unlinks the FILE.part of the first, and
 * creates its own. The first command then writes to an unlinked file, and must neither rename nor remove the new
 * FILE.part.
 */
export class SnapshotFile {
  readonly #path: string;
  readonly #part: string;
  readonly #descriptor: number;

  /**
   * Creates the file FILE.part for `path`. Like all methods, throws CommandError on a disk error or if `path` must not
   * be replaced.
   */
  constructor(path: string) {
    const reason = attempt(`could not look at ${path}`, () => invalidTargetReason(path));
    if (reason !== null) throw new UsageError(reason);
    this.#path = path;
    this.#part = `${path}.part`;
    // Remove any existing FILE.part instead of reusing it, because another process may still be writing to it.
    remove(this.#part);
    this.#descriptor = attempt(`could not open ${this.#part}`, () => openSync(this.#part, "wx", 0o600));
  }

  write(bytes: Uint8Array): void {
    try {
      for (let at = 0; at < bytes.length;) at += writeSync(this.#descriptor, bytes, at);
    } catch (error) {
      const message = `could not write snapshot: write ${this.#part}: ${reasonOf(error as NodeJS.ErrnoException)}`;
      throw new CommandError(message, { code: EXIT.interrupted, cause: error });
    }
  }

  /** Renames the file to its final name, and makes both the data and the rename durable. */
  async finish(): Promise<void> {
    attempt("could not fsync snapshot", () => fsyncSync(this.#descriptor));
    if (!this.#hasName()) {
      const message = `another snapshot was saved to ${this.#path} meanwhile, or is being saved: this one is dropped`;
      throw new CommandError(message, { code: EXIT.interrupted });
    }
    attempt(`could not rename ${this.#part} to ${this.#path}`, () => renameSync(this.#part, this.#path));
    await syncDirectory(dirname(this.#path)).catch((error) => {
      throw failureOf("could not fsync the directory of the snapshot", error);
    });
  }

  /** Closes the file, and deletes it unless `finish` succeeded. Call exactly once. */
  close(): void {
    if (this.#hasName()) remove(this.#part);
    closeSync(this.#descriptor);
  }

  /** True if the path FILE.part still refers to this open file. */
  #hasName(): boolean {
    const own = fstatSync(this.#descriptor, { bigint: true });
    const named = statSync(this.#part, { bigint: true, throwIfNoEntry: false });
    return named?.ino === own.ino && named.dev === own.dev;
  }
}

/** Removes a file and ignores errors: the next step that needs the path reports the problem. */
function remove(path: string): void {
  try {
    unlinkSync(path);
  } catch {}
}

/** Runs a file system operation, and formats its error as etcdctl does. */
function attempt<Result>(what: string, step: () => Result): Result {
  try {
    return step();
  } catch (error) {
    throw failureOf(what, error as Error);
  }
}

function failureOf(what: string, error: NodeJS.ErrnoException & { dest?: string }): CommandError {
  const names = [error.syscall, error.path, error.dest].filter((each) => each !== undefined).join(" ");
  return new CommandError(`${what} (${names}: ${reasonOf(error)})`, { code: EXIT.interrupted, cause: error });
}

/**
 * Returns why the snapshot must not be saved to `path`, or null if it may be. The check is needed because the finished
 * snapshot is renamed to `path`, which replaces whatever is there. If the command runs as root, the rename would even
 * replace a device. A directory needs no check here, because the OS rejects the rename.
 */
export function invalidTargetReason(path: string): string | null {
  const found = statSync(path, { throwIfNoEntry: false });
  const isReplaceable = found === undefined || found.isFile() || found.isDirectory();
  // /dev/stdout is a file if the output goes to one.
  if (isReplaceable && dirname(resolve(path)) !== "/dev") return null;
  return `${path} is not a regular file that a snapshot could replace: name a file in a directory`;
}

/**
 * The size of the SHA-256 checksum at the end of a snapshot, which covers all preceding bytes. The database itself
 * consists of whole pages, so the total size shows whether a checksum follows.
 */
const CHECKSUM_BYTES = 32;
const SECTOR_BYTES = 512;

export class SnapshotChecksum {
  readonly #hash: Hash = process.getBuiltinModule("node:crypto").createHash("sha256");
  /** The last bytes received so far, which may turn out to be the checksum. */
  #last: Uint8Array = new Uint8Array(0);
  #sizeBytes = 0;

  /** Adds the next chunk of the snapshot. The chunk is not referenced after the call returns. */
  add(chunk: Uint8Array): void {
    this.#sizeBytes += chunk.length;
    const all = Buffer.concat([this.#last, chunk]);
    const end = Math.max(0, all.length - CHECKSUM_BYTES);
    this.#hash.update(all.subarray(0, end));
    // Copy the bytes, so that the whole chunk is not retained.
    this.#last = Uint8Array.from(all.subarray(end));
  }

  /** Returns what is wrong with the snapshot, or null if the checksum matches. Call once, after the last chunk. */
  problem(): string | null {
    if (this.#sizeBytes % SECTOR_BYTES !== CHECKSUM_BYTES) {
      return `sha256 checksum not found [bytes: ${this.#sizeBytes}]`;
    }
    if (this.#hash.digest().equals(this.#last)) return null;
    return `the snapshot was corrupted in transit: its sha256 checksum does not match [bytes: ${this.#sizeBytes}]`;
  }
}

/** `quorate ctl snapshot` */

import type { Hash } from "node:crypto";
import { closeSync, fstatSync, fsyncSync, openSync, renameSync, statSync, unlinkSync, writeSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { SnapshotResponse, type StatusResponse } from "@quorate/api/messages";
import { UnavailableError } from "@quorate/client";
import { type Cluster, methods, readEndpoints } from "@quorate/client/cluster";
import { ipsOf } from "@quorate/client/machine";
import { syncDirectory } from "@quorate/host/system/directory-sync";
import { checkMemory } from "@quorate/host/system/memory-check";
import { CommandError, EXIT, UsageError } from "../../command/errors.ts";
import { reasonOf } from "../../command/go-formatting.ts";
import type { Session } from "../../session/session.ts";
import { type CtlGroup, DEADLINE_EXCEEDED, onlyOperand, streamText } from "../../session/session-command.ts";

const EXAMPLES = `# Save snapshot to a given file
quorate ctl snapshot save /backup/etcd-snapshot.db

# Get snapshot from given address and save it to file
quorate ctl snapshot save --endpoints=127.0.0.1:3000 /backup/etcd-snapshot.db

# Get snapshot from given address with certificates
quorate ctl --endpoints=https://127.0.0.1:2379 --cacert=/etc/etcd/ca.crt --cert=/etc/etcd/etcd.crt --key=/etc/etcd/etcd.key snapshot save /backup/etcd-snapshot.db

# Get snapshot with certain user and password
quorate ctl --user=root --password=password123 snapshot save /backup/etcd-snapshot.db

# Get snapshot from given address with timeout
quorate ctl --endpoints=https://127.0.0.1:2379 --dial-timeout=20s snapshot save /backup/etcd-snapshot.db

# Save snapshot with desirable time format
quorate ctl snapshot save /mnt/backup/etcd/backup_$(date +%Y%m%d_%H%M%S).db`;

/**
 * The memory of the thread in which a member writes the snapshot. Exiting would not free it in time. It is set aside
 * for every endpoint, because a Service's name may lead to the member in this container.
 */
const MEMBER_THREAD_BYTES = 16 * 1024 * 1024;

export const snapshot: CtlGroup = {
  name: "snapshot",
  summary: "Manages etcd node snapshots",
  examples: EXAMPLES,
  commands: [
    {
      name: "save",
      operands: "<filename>",
      summary: "Stores an etcd node backend snapshot to a given file",
      examples: EXAMPLES,
      async run(session, operands) {
        const path = onlyOperand(operands, "snapshot save expects one argument <filename>");
        session.io.memory?.require(MEMBER_THREAD_BYTES);

        const version = await saveFromAny(session, path);
        const server = version === "" ? "" : `Server version ${version}\n`;
        session.io.out(Buffer.from(`Snapshot saved at ${path}\n${server}`));
      },
    },
  ],
};

/**
 * Saves a snapshot from the best reachable endpoint, and falls back to the next one on failure. --command-timeout, if
 * given, covers all attempts together. Resolves and rejects like {@link saveSnapshot}, with the last member's error.
 */
async function saveFromAny(session: Session, path: string): Promise<string> {
  const cluster = await session.connect();
  const limitMs = session.values.isSet("command-timeout") ? cluster.timeoutMs : Number.POSITIVE_INFINITY;
  const deadlineMs = performance.now() + limitMs;
  const saveFrom = (source: Cluster): Promise<string> => saveSnapshot(source, path, deadlineMs - performance.now());

  const left = session.values.text("endpoints").split(",");
  if (left.length === 1) {
    // The snapshot's own attempt reports a failure, after a longer wait.
    if (await hasSeveralAddresses(left[0]!)) await statusOfBest(cluster, Math.min(limitMs, POLL_MS)).catch(() => {});
    return saveFrom(cluster);
  }
  let failure: unknown = null;
  while (left.length > 0 && performance.now() < deadlineMs) {
    const chosen = await bestOf(session, left);
    if (chosen === null) break;
    const { endpoint, connection, hasLeader } = chosen;
    left.splice(left.indexOf(endpoint), 1);
    if (!hasLeader) session.io.err(`${endpoint} has no leader or is not a voter, so its data may be stale\n`);
    try {
      return await saveFrom(connection);
    } catch (error) {
      if (!(error instanceof MemberFailure)) throw error;
      failure = error;
      if (left.length > 0) session.io.err(`no snapshot from ${endpoint}: ${error.message}\n`);
    } finally {
      connection.close();
    }
  }
  if (failure !== null) throw failure;
  // No endpoint was reachable, so make one last attempt over all endpoints. A restarting member may be back in time;
  // otherwise the attempt reports each endpoint's error.
  return saveFrom(cluster);
}

async function hasSeveralAddresses(endpoint: string): Promise<boolean> {
  try {
    const { host, path } = readEndpoints(endpoint)[0]!;
    return path === null && (await ipsOf(host)).length > 1;
  } catch {
    // Connecting reports a malformed endpoint or a failed lookup.
    return false;
  }
}

/** Returns the status of the member at one endpoint. If it has no leader, first tries the name's other addresses. */
async function statusOfBest(cluster: Cluster, timeoutMs?: number): Promise<StatusResponse> {
  const status = await cluster.call(methods.status, {}, { timeoutMs });
  if (status.leader !== 0n || cluster.addressCount === 1) return status;
  return cluster.call({ ...methods.status, isLocal: false }, {}, { timeoutMs, mayLackLeader: true });
}

interface Choice {
  readonly endpoint: string;
  /** The connection to the chosen member, which the caller must close. */
  readonly connection: Cluster;
  /**
   * True if the member is a voter and has a leader. Such a member is preferred, because a partitioned member might have
   * stale data.
   */
  readonly hasLeader: boolean;
}

/**
 * Returns the first responding voter that has a leader, or else the member with the highest applied index. Returns null
 * if no member responds.
 */
async function bestOf(session: Session, endpoints: readonly string[]): Promise<Choice | null> {
  const connections = await Promise.all(endpoints.map((endpoint) => session.connectTo(endpoint).catch(() => null)));
  const others: (Choice & { readonly appliedIndex: number })[] = [];
  const asked = connections.map(async (connection, at): Promise<Choice> => {
    if (connection === null) throw new Error("it is no address");
    const { leader, isLearner, raftAppliedIndex } = await statusOfBest(connection);
    const choice = { endpoint: endpoints[at]!, connection, hasLeader: leader !== 0n && !isLearner };
    if (choice.hasLeader) return choice;
    others.push({ ...choice, appliedIndex: raftAppliedIndex });
    throw new Error("it has no leader, or no vote");
  });
  const chosen = await Promise.any(asked).catch(
    () => others.sort((a, b) => b.appliedIndex - a.appliedIndex)[0] ?? null,
  );
  for (const each of connections) if (each !== chosen?.connection) each?.close();
  return chosen;
}

/** A member failed to deliver a complete snapshot. Another member may succeed. */
class MemberFailure extends CommandError {}

/** The interval at which a silent member is probed for liveness. */
const POLL_MS = 5_000;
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

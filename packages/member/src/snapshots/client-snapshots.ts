/**
 * Makes the snapshots that clients download. Each is a file with everything that was applied at one moment. A worker writes it,
 * and clients then read it piece by piece.
 *
 *   open ──▶ wait for the file being made ──▶ flush ──▶ storage writes the file ──▶ clients read it ──▶ the file is gone
 *
 * One file is made at a time. It serves all clients that ask before it is begun, and later ones as long as nothing new is
 * applied. It exists as long as one of them reads it, and has no name on the disk, so nothing is left behind however that ends.
 * The log is not kept for a client's snapshot: a cluster restored from it begins a log of its own.
 *
 * A client may stop reading without ending its call, as backups do that hang. Its file takes as much disk as a database, and is
 * kept until the room is needed for another client. Then the file goes whose clients have read nothing for longest.
 */

import { RequestRefusal } from "@quorate/api";
import type { SnapshotInfo, SnapshotTask } from "@quorate/mvcc";
import { assert, type Clock, throwIfBroken } from "@quorate/platform";
import type { MemberOptions } from "../member-options.ts";
import type { AppliedState } from "../state-machine/applied-state.ts";
import type { Databases, OutgoingFile } from "../state-machine/databases.ts";

/** The most files at a time. Each takes a file descriptor of those that are kept back from connections (server/src/http/connection-limiter.ts). */
export const CLIENT_SNAPSHOT_FILES_MAX = 16;
/** Up to here a file is made if the disk has room for it. For more, twice the size of all files must be free on the disk. */
export const CLIENT_SNAPSHOT_FILES_USUAL = 4;
/** A client that has read nothing for this long may lose its file to others. Storage at its end may well stall for half of it. */
export const CLIENT_SNAPSHOT_IDLE_MS = 60_000;

/** There are as many files as there may be, and all of them are being made or read. */
export class TooManySnapshots extends RequestRefusal {
  readonly kind = "TooManyRequests";
}

/** The client had read nothing for long, and another needed the room. */
export class SnapshotGivenUp extends Error {
  constructor() {
    super("snapshot was evicted: it was not read for too long, and another snapshot needs the space");
    this.name = "SnapshotGivenUp";
  }
}

export interface ClientSnapshotsCallbacks {
  state(): AppliedState;
  appliedIndex(): number;
  /** Calls back when everything applied so far is durable in storage. */
  whenFlushed(done: () => void): void;
}

/** A client that waits for a snapshot and reads it. Nothing is called synchronously, nor after {@link ClientSnapshot.release}. */
export interface SnapshotReader {
  /** The file can be read from here on. */
  made(cut: SnapshotInfo): void;
  /**
   * The file won't be made, or can't be read any further: release it. `error` is storage's own, one with the code "ECANCELED" if
   * the member stops or its database is replaced, or {@link SnapshotGivenUp}.
   */
  failed(error: Error): void;
}

/** One client's hold on a file. */
export interface ClientSnapshot {
  /** Reads like {@link OutgoingFile.read}. Call only after {@link SnapshotReader.made}. */
  read(into: Uint8Array, position: number, done: (error: Error | null, readBytes: number) => void): void;
  /** Ends the hold. The file goes with its last client, also if it is still being made. May be called more than once. */
  release(): void;
}

export type ClientSnapshotsOptions = Pick<MemberOptions, "clock" | "timers">;

export class ClientSnapshots {
  readonly #databases: Databases;
  readonly #callbacks: ClientSnapshotsCallbacks;
  readonly #options: ClientSnapshotsOptions;
  readonly #files = new Set<SnapshotFile>();
  /** The file being made, and the one to be made next. */
  #making: SnapshotFile | null = null;
  #waiting: SnapshotFile | null = null;
  #isStopped = false;

  constructor(databases: Databases, callbacks: ClientSnapshotsCallbacks, options: ClientSnapshotsOptions) {
    this.#databases = databases;
    this.#callbacks = callbacks;
    this.#options = options;
  }

  /** Gets a snapshot of everything applied so far. @throws TooManySnapshots */
  open(reader: SnapshotReader): ClientSnapshot {
    const { clock, timers } = this.#options;
    const shared = this.#shared();
    const snapshot = shared ?? this.#add();
    const download = new Download(snapshot, reader, clock, () => this.#left(snapshot));
    snapshot.downloads.add(download);
    if (shared === null) {
      if (this.#making === null) this.#make(snapshot);
      else this.#waiting = snapshot;
    } else if (shared.cut !== null) timers.nextTurn(() => download.made());
    return download;
  }

  /** Gives up the file being made, and makes no more. Files that are being read stay until their clients release them. */
  stop(): void {
    this.#isStopped = true;
    this.#making?.writing?.cancel();
    const waiting = this.#waiting;
    this.#waiting = null;
    if (waiting !== null) this.#end(waiting, stopped());
  }

  /** A file that has everything applied so far, or will have; null if there is none. */
  #shared(): SnapshotFile | null {
    const appliedIndex = this.#callbacks.appliedIndex();
    for (const snapshot of this.#files) {
      const hasAll = snapshot === this.#waiting || snapshot.appliedIndex === appliedIndex;
      if (hasAll && snapshot.downloads.size > 0) return snapshot;
    }
    return null;
  }

  /** Makes a place for another file, if need be by giving up one that no client reads. */
  #add(): SnapshotFile {
    if (!this.#hasCapacity() && !this.#evictIdle()) {
      throw new TooManySnapshots(`${this.#files.size} snapshots are already being created or read`);
    }
    const snapshot = new SnapshotFile();
    this.#files.add(snapshot);
    return snapshot;
  }

  #hasCapacity(): boolean {
    const count = this.#files.size;
    if (count < CLIENT_SNAPSHOT_FILES_USUAL) return true;
    let heldBytes = 0;
    for (const { cut } of this.#files) heldBytes += cut?.sizeBytes ?? 0;
    return count < CLIENT_SNAPSHOT_FILES_MAX && this.#databases.freeBytes() >= 2 * heldBytes;
  }

  /** Gives up the file whose clients have read nothing for longest. Returns false if all are being read. */
  #evictIdle(): boolean {
    let idle: SnapshotFile | null = null;
    let sinceMs = this.#options.clock.monotonicMs() - CLIENT_SNAPSHOT_IDLE_MS;
    for (const snapshot of this.#files) {
      if (snapshot.file === null || snapshot.lastReadMs > sinceMs) continue;
      idle = snapshot;
      sinceMs = snapshot.lastReadMs;
    }
    if (idle !== null) this.#end(idle, new SnapshotGivenUp());
    return idle !== null;
  }

  #make(snapshot: SnapshotFile): void {
    this.#making = snapshot;
    snapshot.appliedIndex = this.#callbacks.appliedIndex();
    this.#callbacks.whenFlushed(() => {
      if (this.#isStopped || snapshot.downloads.size === 0) return this.#written(snapshot, null, stopped(), null);
      const path = this.#databases.outgoingPath();
      snapshot.writing = this.#callbacks
        .state()
        .backend.storage.writeSnapshot(path, (error, cut) => this.#written(snapshot, path, error, cut), {
          lifetime: "process",
        });
    });
  }

  #written(snapshot: SnapshotFile, path: string | null, error: Error | null, cut: SnapshotInfo | null): void {
    snapshot.writing = null;
    this.#making = null;
    let failure = error;
    try {
      if (cut !== null && snapshot.downloads.size > 0) snapshot.file = this.#databases.openOutgoing(path!);
    } catch (cause) {
      throwIfBroken(cause);
      failure = cause as Error;
    }
    if (snapshot.file !== null) {
      snapshot.cut = cut;
      for (const download of snapshot.downloads) download.made();
    } else {
      if (path !== null) this.#databases.removeFile(path);
      const isFull = (failure as { code?: string } | null)?.code === "ENOSPC";
      if (isFull && snapshot.downloads.size > 0 && this.#evictIdle()) return this.#make(snapshot);
      this.#end(snapshot, failure ?? stopped());
    }
    const next = this.#waiting;
    this.#waiting = null;
    if (next !== null) this.#make(next);
  }

  /** Tells all clients of a file the error, and releases it. */
  #end(snapshot: SnapshotFile, error: Error): void {
    for (const download of [...snapshot.downloads]) download.fail(error);
    this.#forget(snapshot);
  }

  /** A client has released the file. One that is being written takes room, and counts, until the writing has ended. */
  #left(snapshot: SnapshotFile): void {
    if (snapshot.downloads.size > 0) return;
    snapshot.writing?.cancel();
    if (snapshot === this.#waiting) this.#waiting = null;
    if (snapshot !== this.#making) this.#forget(snapshot);
  }

  #forget(snapshot: SnapshotFile): void {
    assert(snapshot.downloads.size === 0, "a file that is read is kept");
    if (this.#files.delete(snapshot)) snapshot.file?.close();
  }
}

function stopped(): Error {
  return Object.assign(new Error("the member stops"), { code: "ECANCELED" });
}

/** A file, from the moment it is asked for. */
class SnapshotFile {
  readonly downloads = new Set<Download>();
  /** The file has all entries up to this one; null before it is begun. */
  appliedIndex: number | null = null;
  writing: SnapshotTask | null = null;
  file: OutgoingFile | null = null;
  cut: SnapshotInfo | null = null;

  /** Monotonic time at which one of its clients has last read. */
  get lastReadMs(): number {
    let lastMs = Number.NEGATIVE_INFINITY;
    for (const download of this.downloads) lastMs = Math.max(lastMs, download.lastReadMs);
    return lastMs;
  }
}

/** One client's hold on a file. */
class Download implements ClientSnapshot {
  lastReadMs: number;
  readonly #copy: SnapshotFile;
  readonly #reader: SnapshotReader;
  readonly #clock: Clock;
  readonly #released: () => void;
  #isReleased = false;

  constructor(snapshot: SnapshotFile, reader: SnapshotReader, clock: Clock, released: () => void) {
    this.#copy = snapshot;
    this.#reader = reader;
    this.#clock = clock;
    this.#released = released;
    this.lastReadMs = clock.monotonicMs();
  }

  made(): void {
    if (this.#isReleased) return;
    this.lastReadMs = this.#clock.monotonicMs();
    this.#reader.made(this.#copy.cut!);
  }

  fail(error: Error): void {
    this.#reader.failed(error);
    this.release();
  }

  read(into: Uint8Array, position: number, done: (error: Error | null, readBytes: number) => void): void {
    assert(!this.#isReleased, "what was released is not read");
    this.lastReadMs = this.#clock.monotonicMs();
    this.#copy.file!.read(into, position, (error, readBytes) => {
      if (!this.#isReleased) done(error, readBytes);
    });
  }

  release(): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    this.#copy.downloads.delete(this);
    this.#released();
  }
}

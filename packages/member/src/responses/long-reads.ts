/**
 * Schedules reads that take too long for one event-loop turn, such as ranges over millions of keys, hashes and long
 * lists. Each turn runs one time slice of one read, round-robin. So heartbeats and small requests never wait for more
 * than one slice, however many reads are running.
 *
 *     turn   sockets │ slice of A │ sockets │ slice of B │ sockets │ slice of A │ ...
 *
 * Scheduling is fair by user and by connection (responses/fair-queue.ts), so a thousand reads of one client do not
 * delay other clients. The number of reads and the memory of all their responses are limited. At a limit, the newest
 * read of the heaviest client is rejected, and the other reads continue.
 */

import { type Clock, itemsOfHeaviestHolder, SlicedTask, type Timers } from "@quorate/platform";
import type { ServerCall } from "@quorate/rpc";
import { clientOf, userOf } from "../interceptors/caller-identity.ts";
import { FairQueue } from "./fair-queue.ts";

/**
 * A read that takes several event-loop turns. The service runs the first step itself, and passes the read to the
 * scheduler only if more steps are needed.
 */
export interface LongRead {
  /** The client's call; null for the member's internal reads. */
  readonly caller: ServerCall | null;
  /** False once the client has cancelled the call or disconnected. */
  readonly isWanted: boolean;
  /** The memory that the response uses so far, in bytes. */
  readonly heldBytes: number;
  /** Runs for about a millisecond. Returns false when the read has finished, with a response or an error. */
  step(): boolean;
  /** Aborts the read: releases its resources, and sends the client an error unless the client is gone. */
  abandon(reason: "gone" | "tooMuch" | "stopped"): void;
}

/**
 * The number of keys that a long read visits before it yields to the event loop. That takes 0.5 ms, or 2 ms if the keys
 * are not in the CPU cache.
 */
export const SLICE_KEYS = 20_000;

/**
 * The work of a large response per time slice, in small records: about 100 kB. A write
 * takes two turns, and so waits for two slices.
 */
export const SLICE_RECORDS = 200;
/** A slice may do SLICE_RECORDS for each such period of other work before it, up to this many times. */
const OTHER_MS_PER_SLICE = 1;
const SLICE_FACTOR_MAX = 16;

/**
 * The maximum number of concurrent long reads. With more reads, each would be so slow that the client is better off
 * retrying later.
 */
const READS_MAX = 1000;

/**
 * The memory limit for all responses in progress. A response needs only a few bytes per record until it is sent, so the
 * limit fits twenty responses of ten million records.
 */
const HELD_BYTES_MAX = 1024 * 1024 * 1024;

export class LongReads {
  /** How much a response may copy in the current slice. A busy member has few turns, so its slices are longer. */
  sliceRecords: number = SLICE_RECORDS;
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** The time since which the next slice has been waiting. */
  #waitingSinceMs = 0;
  /** Sends the client responses that were written during one step of a read. */
  readonly #flush: () => void;
  /** The reads that wait for their next time slice. */
  readonly #reads = new FairQueue<LongRead>({ sourceOf: connectionOf });
  /** The reads that have started to send their response. */
  readonly #responding = new WeakSet<LongRead>();
  #heldBytes = 0;
  readonly #memoryBytes: () => number;
  readonly #slices: SlicedTask;
  #isStopped = false;
  /** The response that holds the memory for a batch of scattered records (scattered-records.ts). */
  #batchHolder: object | null = null;

  /** `memoryBytes` returns what several reads may hold together now. */
  constructor(
    clock: Pick<Clock, "monotonicMs">,
    timers: Timers,
    flush: () => void,
    memoryBytes = (): number => HELD_BYTES_MAX,
  ) {
    this.#memoryBytes = memoryBytes;
    this.#clock = clock;
    this.#slices = new SlicedTask(timers, () => this.#next());
    this.#flush = flush;
  }

  /** The number of reads in progress. */
  get count(): number {
    return this.#reads.size;
  }

  /**
   * Schedules a read, which starts running in the next event-loop turn. If there are then more than READS_MAX reads,
   * even after dropping the cancelled ones, one read is rejected.
   */
  add(read: LongRead): void {
    if (this.#isStopped) return read.abandon("stopped");
    if (this.#reads.size >= READS_MAX) this.#dropUnwanted();
    this.#put(read);
    if (this.#reads.size <= READS_MAX) return;
    const others = [...this.#reads.items()].filter((each) => !this.#responding.has(each));
    if (others.length > READS_MAX) this.#reject(itemsOfHeaviestHolder(others, [holderOf, connectionOf]).at(-1)!);
  }

  /**
   * Schedules a read that has started to send its response. Such a read is exempt from the limit on the number of
   * reads.
   */
  resume(read: LongRead): void {
    if (this.#isStopped) return read.abandon("stopped");
    this.#responding.add(read);
    this.#put(read);
  }

  /** Lets `response` hold a batch of scattered records, and returns true, unless another response holds one. */
  claimBatch(response: object): boolean {
    this.#batchHolder ??= response;
    return this.#batchHolder === response;
  }

  /** Ends the claim of `response`, if it has one. */
  releaseBatch(response: object): void {
    if (this.#batchHolder === response) this.#batchHolder = null;
  }

  /** Abandons all current and future reads. */
  stop(): void {
    this.#isStopped = true;
    for (const read of this.#reads.removeIf(() => true)) read.abandon("stopped");
  }

  /** Runs one time slice of the next read. Returns false if no read is left. */
  #next(): boolean {
    // Skip cancelled reads, so that they do not use up this time slice.
    let read = this.#reads.next();
    for (; read?.isWanted === false; read = this.#reads.next()) this.#abandon(read, "gone");
    if (read === undefined) return false;
    const periods = Math.floor((this.#clock.monotonicMs() - this.#waitingSinceMs) / OTHER_MS_PER_SLICE);
    this.sliceRecords = SLICE_RECORDS * Math.min(Math.max(1, periods), SLICE_FACTOR_MAX);
    const heldBefore = read.heldBytes;
    const hasMore = read.step();
    this.#heldBytes += read.heldBytes - heldBefore;
    if (!hasMore) this.#heldBytes -= read.heldBytes;
    // Abandon the read if the step that it just ran has caused the member to stop.
    else if (this.#isStopped) read.abandon("stopped");
    else {
      this.#reads.put(ownerOf(read), read);
      const limitBytes = Math.min(HELD_BYTES_MAX, Math.max(read.heldBytes, this.#memoryBytes()));
      if (this.#heldBytes > limitBytes) this.#shedLoad(read);
    }
    this.#flush();
    this.#waitingSinceMs = this.#clock.monotonicMs();
    return this.#reads.size > 0;
  }

  #put(read: LongRead): void {
    if (this.#reads.size === 0) this.#waitingSinceMs = this.#clock.monotonicMs();
    this.#reads.put(ownerOf(read), read);
    this.#heldBytes += read.heldBytes;
    this.#slices.begin();
  }

  /**
   * Frees memory by rejecting one read of the client that uses the most memory. `latest` is the read whose growth
   * exceeded the memory limit. If it belongs to that client, it is the read that is rejected.
   */
  #shedLoad(latest: LongRead): void {
    const heldBytesOf = ({ heldBytes }: LongRead): number => heldBytes;
    const heaviest = itemsOfHeaviestHolder(this.#reads.items(), [holderOf, connectionOf], heldBytesOf);
    this.#reject(
      heaviest.includes(latest) ? latest : itemsOfHeaviestHolder(heaviest, [(read) => read], heldBytesOf).at(-1)!,
    );
  }

  #reject(read: LongRead): void {
    this.#reads.removeIf((each) => each === read);
    this.#abandon(read, "tooMuch");
  }

  /** Abandons a read that was already removed from the queue. */
  #abandon(read: LongRead, reason: "gone" | "tooMuch"): void {
    this.#heldBytes -= read.heldBytes;
    read.abandon(reason);
  }

  #dropUnwanted(): void {
    for (const read of this.#reads.removeIf(({ isWanted }) => !isWanted)) this.#abandon(read, "gone");
  }
}

function ownerOf({ caller }: LongRead): string | null {
  return caller === null ? null : userOf(caller);
}

function connectionOf({ caller }: LongRead): unknown {
  return caller?.connection ?? null;
}

function holderOf(read: LongRead): unknown {
  return read.caller === null ? null : clientOf(read.caller);
}

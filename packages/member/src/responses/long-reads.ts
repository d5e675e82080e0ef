/**
 * Runs reads that take too long for one turn of the loop, such as ranges over millions of keys, hashes and lists. Each turn of
 * the loop does one slice of one read, and the reads alternate. So heartbeats and small requests never wait for more than a
 * slice, however many reads there are.
 *
 *     turn   sockets │ slice of A │ sockets │ slice of B │ sockets │ slice of A │ ...
 *
 * Clients take turns, by user and by connection (responses/fair-queue.ts), so that a thousand reads of one do not delay the others'.
 * There are limits for the number of reads and for the memory of all answers under way. When one is reached, the newest read of
 * whoever has the most is refused, and the others continue.
 */

import { itemsOfHeaviestHolder, SlicedTask, type Timers } from "@quorate/platform";
import type { ServerCall } from "@quorate/rpc";
import { clientOf, userOf } from "../interceptors/caller-identity.ts";
import { FairQueue } from "./fair-queue.ts";

/** A read under way. Its owner does the first slice, and adds the read here only if that was not enough. */
export interface LongRead {
  /** The client's call; null if the member reads for itself. */
  readonly caller: ServerCall | null;
  /** False when its client has gone. */
  readonly isWanted: boolean;
  /** Memory that the answer takes so far. */
  readonly heldBytes: number;
  /** Continues for about a millisecond. Returns false when the read is over: it has answered, or failed. */
  step(): boolean;
  /** Gives the read up: releases what it holds, and tells the client why unless it has gone. */
  abandon(reason: "gone" | "tooMuch" | "stopped"): void;
}

/** Keys visited in one slice. That takes half a millisecond, or two if they have to be fetched from main memory. */
export const SLICE_KEYS = 20_000;

/** With more reads than this each would be so slow that its client had better ask again later. */
const READS_MAX = 1000;

/** Memory for all answers under way. A record takes a few bytes, so there is room for twenty answers with ten million each. */
const HELD_BYTES_MAX = 1024 * 1024 * 1024;

export class LongReads {
  /** Sends the answers that were given in a slice. */
  readonly #flush: () => void;
  /** Those that wait for their next slice. */
  readonly #reads = new FairQueue<LongRead>({ sourceOf: connectionOf });
  /** Those that have begun to answer. */
  readonly #responding = new WeakSet<LongRead>();
  #heldBytes = 0;
  readonly #slices: SlicedTask;
  #isStopped = false;

  constructor(timers: Timers, flush: () => void) {
    this.#slices = new SlicedTask(timers, () => this.#next());
    this.#flush = flush;
  }

  /** Reads under way. */
  get count(): number {
    return this.#reads.size;
  }

  /** Continues a read from the next turn on. If too many reads with waiting clients are under way, one is abandoned. */
  add(read: LongRead): void {
    if (this.#isStopped) return read.abandon("stopped");
    if (this.#reads.size >= READS_MAX) this.#dropUnwanted();
    this.#put(read);
    if (this.#reads.size <= READS_MAX) return;
    const others = [...this.#reads.items()].filter((each) => !this.#responding.has(each));
    this.#reject(itemsOfHeaviestHolder(others, [holderOf, connectionOf]).at(-1)!);
  }

  /** Continues a read that has begun to answer, which is never refused for the number of reads. */
  resume(read: LongRead): void {
    if (this.#isStopped) return read.abandon("stopped");
    this.#responding.add(read);
    this.#put(read);
  }

  /** Abandons all reads, and those still to come. */
  stop(): void {
    this.#isStopped = true;
    for (const read of this.#reads.removeIf(() => true)) read.abandon("stopped");
  }

  /** Does a slice of the next read. Returns false if no read is left. */
  #next(): boolean {
    // A read whose client has gone takes no other's turn.
    let read = this.#reads.next();
    for (; read?.isWanted === false; read = this.#reads.next()) this.#abandon(read, "gone");
    if (read === undefined) return false;
    const heldBefore = read.heldBytes;
    const hasMore = read.step();
    this.#heldBytes += read.heldBytes - heldBefore;
    if (!hasMore) this.#heldBytes -= read.heldBytes;
    // Its own slice may have stopped the member.
    else if (this.#isStopped) read.abandon("stopped");
    else {
      this.#reads.put(ownerOf(read), read);
      if (this.#heldBytes > HELD_BYTES_MAX) this.#shedLoad(read);
    }
    this.#flush();
    return this.#reads.size > 0;
  }

  #put(read: LongRead): void {
    this.#reads.put(ownerOf(read), read);
    this.#heldBytes += read.heldBytes;
    this.#slices.begin();
  }

  /** Refuses a read of whoever holds the most memory: `latest`, which needed more, if it is one of them. */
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

  /** The read has left the queue. */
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

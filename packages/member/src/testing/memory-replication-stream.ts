/**
 * An in-memory replication stream between an observer and a member (observer/replication-stream.ts), for tests and the
 * simulator.
 */
import type { Timers } from "@quorate/platform";
import type { ReplicationStream, ReplicationStreamListener } from "../observer/replication-stream.ts";

/**
 * Simulates the network: calls `arrive` later and in order, or never once the connection is broken. `sizeBytes` is the
 * size of the transmitted data.
 */
export type Deliver = (arrive: () => void, sizeBytes: number) => void;

export class MemoryReplicationStream implements ReplicationStream {
  /**
   * The listener of this end of the stream. Null until the member has accepted the stream, and after this end is
   * closed.
   */
  owner: ReplicationStreamListener | null = null;
  waitingBytes = 0;
  readonly #deliver: Deliver;
  #other: MemoryReplicationStream = this;
  #unflushed: Uint8Array[] = [];
  #isClosed = false;

  private constructor(deliver: Deliver) {
    this.#deliver = deliver;
  }

  /** Creates both ends of a stream. `there` delivers what the observer sends, and `back` what the member sends. */
  static pair(
    there: Deliver,
    back: Deliver,
  ): { readonly ofObserver: MemoryReplicationStream; readonly ofMember: MemoryReplicationStream } {
    const ofObserver = new MemoryReplicationStream(there);
    const ofMember = new MemoryReplicationStream(back);
    ofObserver.#other = ofMember;
    ofMember.#other = ofObserver;
    return { ofObserver, ofMember };
  }

  send(frame: Uint8Array): void {
    if (this.#isClosed) return;
    this.#unflushed.push(frame);
    this.waitingBytes += frame.length;
  }

  flush(): void {
    const frames = this.#unflushed;
    if (frames.length === 0) return;
    this.#unflushed = [];
    const arrive = (): void => {
      for (const frame of frames) {
        this.waitingBytes -= frame.length;
        this.#other.owner?.received(frame);
      }
    };
    this.#deliver(
      arrive,
      frames.reduce((sum, { length }) => sum + length, 0),
    );
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.owner = null;
    this.#unflushed = [];
    this.#deliver(() => this.#other.owner?.closed("the other end has closed it"), 0);
  }
}

const STEP_MS = 100;

/** Limits `deliver` to this many bytes per second, and calls `arriving` whenever some bytes have arrived. */
export function throttled(deliver: Deliver, bytesPerSecond: number, timers: Timers, arriving: () => void): Deliver {
  const waiting: { readonly arrive: () => void; leftBytes: number }[] = [];
  const step = (): void => {
    arriving();
    for (let bytes = (bytesPerSecond * STEP_MS) / 1000; bytes > 0 && waiting.length > 0;) {
      const first = waiting[0]!;
      first.leftBytes -= bytes;
      bytes = -first.leftBytes;
      if (bytes >= 0) deliver(waiting.shift()!.arrive, 0);
    }
    if (waiting.length > 0) timers.after(STEP_MS, step);
  };
  return (arrive, sizeBytes) => {
    if (waiting.push({ arrive, leftBytes: sizeBytes }) === 1) timers.after(STEP_MS, step);
  };
}

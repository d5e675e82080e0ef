/** The two ends of a line between an observer and a member (observer/replication-stream.ts), for tests and the simulator. */
import type { Timers } from "@quorate/platform";
import type { ReplicationStream, ReplicationStreamListener } from "../observer/replication-stream.ts";

/** Calls `arrive` later, after those that it was given before, or from some moment on never. `sizeBytes` have to travel. */
export type Carry = (arrive: () => void, sizeBytes: number) => void;

export class MemoryLine implements ReplicationStream {
  /** Null until the member has taken the line, and once this end is closed. */
  owner: ReplicationStreamListener | null = null;
  waitingBytes = 0;
  readonly #carry: Carry;
  #other: MemoryLine = this;
  #unflushed: Uint8Array[] = [];
  #isClosed = false;

  private constructor(carry: Carry) {
    this.#carry = carry;
  }

  /** `there` carries what the observer sends, `back` what the member sends. */
  static pair(there: Carry, back: Carry): { readonly ofObserver: MemoryLine; readonly ofMember: MemoryLine } {
    const ofObserver = new MemoryLine(there);
    const ofMember = new MemoryLine(back);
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
    this.#carry(
      arrive,
      frames.reduce((sum, { length }) => sum + length, 0),
    );
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.owner = null;
    this.#unflushed = [];
    this.#carry(() => this.#other.owner?.closed("the other end has closed it"), 0);
  }
}

const STEP_MS = 100;

/** Passes on to `carry` so many bytes in a second, and calls `arriving` whenever some have come. */
export function slowly(carry: Carry, bytesPerSecond: number, timers: Timers, arriving: () => void): Carry {
  const waiting: { readonly arrive: () => void; leftBytes: number }[] = [];
  const step = (): void => {
    arriving();
    for (let bytes = (bytesPerSecond * STEP_MS) / 1000; bytes > 0 && waiting.length > 0; ) {
      const first = waiting[0]!;
      first.leftBytes -= bytes;
      bytes = -first.leftBytes;
      if (bytes >= 0) carry(waiting.shift()!.arrive, 0);
    }
    if (waiting.length > 0) timers.after(STEP_MS, step);
  };
  return (arrive, sizeBytes) => {
    if (waiting.push({ arrive, leftBytes: sizeBytes }) === 1) timers.after(STEP_MS, step);
  };
}

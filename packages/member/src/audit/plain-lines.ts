/**
 * Writes the lines of successful plain requests (key-slots.ts) without allocating. Consecutive lines differ only in
 * their milliseconds, their key and the last two digits of their revision, so the rest is kept formatted:
 *
 *   {"time":"…","member":"…",…,"key":"   app/k   ","outcome":"ok","revision":123   45}\n
 *   └────────────── head ────────────┘   └ key ┘ └─────────── tail ────────────┘
 *
 * Hot path: bench/audit-log.ts.
 */
import { NO_BYTES } from "@quorate/platform";
import { KEY_OFFSET, type KeySlots } from "./key-slots.ts";
import type { LineQueue } from "./line-queue.ts";

/** The lowest revision that has the two digits with which a plain line ends. */
export const PLAIN_REVISION_MIN = 10;
const TAIL_START = '","outcome":"ok","revision":';
/** Room for the tail with the digits of 2^53, the line's end, and the excess of {@link copyWords}. */
const TAIL_BYTES_MAX = 56;
/** The characters "00}\n" as a little-endian word. */
const LINE_END = 0x0a7d3030;
/** The characters "000Z" as a little-endian word, and their offset in a line. */
const MILLISECONDS = 0x5a303030;
const MILLISECONDS_OFFSET = '{"time":"2000-01-01T00:00:00.'.length;

export class PlainLines {
  readonly #queue: LineQueue;
  readonly #startOf: (timeMs: number) => string;
  /** The start of a line for the whole second `#second`, and the word that replaces its milliseconds. */
  #start: Uint8Array = NO_BYTES;
  #second = Number.NaN;
  #milliseconds = MILLISECONDS;
  /** The last line's subject. `#head` is `#start` and that subject, or null until a second line shares them. */
  #subject: Uint8Array = NO_BYTES;
  #head: Uint8Array | null = null;
  readonly #tail = Buffer.alloc(TAIL_BYTES_MAX, TAIL_START);
  readonly #tailView = new DataView(this.#tail.buffer, this.#tail.byteOffset, TAIL_BYTES_MAX);
  #tailLength = TAIL_START.length;
  /** The revision that `#tail` stands for, with zeros as its last two digits. */
  #tailRevision = 0;

  /** `startOf` returns the text of a line up to its subject, for a wall time. */
  constructor(queue: LineQueue, startOf: (timeMs: number) => string) {
    this.#queue = queue;
    this.#startOf = startOf;
  }

  /** Sets the wall time of the following lines, in whole milliseconds. */
  setTime(timeMs: number): void {
    const second = Math.floor(timeMs / 1000);
    const rest = (timeMs - second * 1000) | 0;
    this.#milliseconds = MILLISECONDS + ((rest / 100) | 0) + ((((rest / 10) | 0) % 10) << 8) + ((rest % 10) << 16);
    if (second === this.#second) return;
    this.#second = second;
    this.#start = Buffer.from(this.#startOf(timeMs), "latin1");
    this.#head = null;
  }

  /** Queues a line. `subject` is kept, and must never change. */
  add(subject: Uint8Array, slots: KeySlots, slot: number, revision: number): void {
    const queue = this.#queue;
    const start = this.#start;
    const keyLength = slots.keyLength(slot);
    const headLength = start.length + subject.length;
    queue.reserve(headLength + keyLength + TAIL_BYTES_MAX);
    const { bytes, view, used } = queue;
    if (subject === this.#subject) {
      this.#head ??= Buffer.concat([start, subject]);
      bytes.set(this.#head, used);
    } else {
      this.#subject = subject;
      this.#head = null;
      bytes.set(start, used);
      bytes.set(subject, used + start.length);
    }
    view.setInt32(used + MILLISECONDS_OFFSET, this.#milliseconds, true);
    if (revision < this.#tailRevision || revision >= this.#tailRevision + 100) this.#formatTail(revision);
    let at = copyWords(slots.view, slot + KEY_OFFSET, keyLength, view, used + headLength);
    at = copyWords(this.#tailView, 0, this.#tailLength, view, at);
    const rest = (revision - this.#tailRevision) | 0;
    const tens = (rest / 10) | 0;
    view.setInt32(at, LINE_END + tens + ((rest - 10 * tens) << 8), true);
    queue.used = at + 4;
  }

  #formatTail(revision: number): void {
    this.#tailRevision = revision - (revision % 100);
    this.#tailLength = TAIL_START.length + this.#tail.write(String(revision).slice(0, -2), TAIL_START.length, "latin1");
  }
}

/**
 * Copies `length` bytes, and up to seven more, which the caller overwrites. Returns the offset after the `length`. The
 * bytes must be below 0x7f, so that no word is a NaN, whose bits may change.
 */
function copyWords(from: DataView, start: number, length: number, to: DataView, at: number): number {
  for (let i = 0; i < length; i += 8) to.setFloat64(at + i, from.getFloat64(start + i, true), true);
  return at + length;
}

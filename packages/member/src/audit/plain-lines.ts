/**
 * Writes the lines of successful plain requests (key-slots.ts) without allocating. Consecutive lines differ only in
 * their key and in the last two digits of their revision, so the rest is kept formatted:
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

export class PlainLines {
  readonly #queue: LineQueue;
  /** The last line's time and subject, and their concatenation. `#head` is null until a second line shares them. */
  #time: Uint8Array = NO_BYTES;
  #subject: Uint8Array = NO_BYTES;
  #head: Uint8Array | null = null;
  readonly #tail = Buffer.alloc(TAIL_BYTES_MAX, TAIL_START);
  readonly #tailView = new DataView(this.#tail.buffer, this.#tail.byteOffset, TAIL_BYTES_MAX);
  #tailLength = TAIL_START.length;
  /** The revision that `#tail` stands for, with zeros as its last two digits. */
  #tailRevision = 0;

  constructor(queue: LineQueue) {
    this.#queue = queue;
  }

  /** Queues a line. `time` and `subject` are kept, and must never change. */
  add(time: Uint8Array, subject: Uint8Array, slots: KeySlots, slot: number, revision: number): void {
    const queue = this.#queue;
    const keyLength = slots.keyLength(slot);
    const headLength = time.length + subject.length;
    queue.reserve(headLength + keyLength + TAIL_BYTES_MAX);
    const { bytes, view, used } = queue;
    if (time === this.#time && subject === this.#subject) {
      this.#head ??= Buffer.concat([time, subject]);
      bytes.set(this.#head, used);
    } else {
      this.#time = time;
      this.#subject = subject;
      this.#head = null;
      bytes.set(time, used);
      bytes.set(subject, used + time.length);
    }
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

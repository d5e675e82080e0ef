/**
 * Writes the lines of successful plain requests (key-slots.ts) without allocating. Consecutive lines differ only in
 * their key and the last two digits of their revision, so the rest is kept formatted:
 *
 *   {"time":"…","member":"…",…,"key":"   app/k   ","outcome":"ok","revision":123   45}\n
 *   └────────────── head ────────────┘   └ key ┘ └─────────── tail ────────────┘
 *
 * The lines of an event-loop turn are formatted together after its responses are sent, into a small reused buffer.
 * Hot path: bench/audit-log.ts.
 */
import { NO_BYTES } from "@quorate/platform";
import { KEY_OFFSET, type KeySlots } from "./key-slots.ts";
import type { LineQueue } from "./line-queue.ts";

/** The lowest revision that has the two digits with which a plain line ends. */
export const PLAIN_REVISION_MIN = 10;
/** The size of the longest subject of a plain line. */
export const PLAIN_SUBJECT_BYTES_MAX = 4096;
/** The most lines in a batch. They share one reading of the clock. */
const BATCH_LINES = 2048;
/** The formatted lines are moved to the queue when they have this size. */
const FORMATTED_BYTES = 16_384;
const TAIL_START = '","outcome":"ok","revision":';
/** Room for the tail with the digits of 2^53. */
const TAIL_BYTES = 48;
/** Room for the end of one line and for the next, without its start: a subject, and two keys, tails and line ends. */
const LINE_REST_BYTES_MAX = PLAIN_SUBJECT_BYTES_MAX + 2 * (128 + TAIL_BYTES + 4);
/** The characters "00}\n" to "99}\n" as little-endian words. */
const LINE_ENDS = Int32Array.from({ length: 100 }, (_, i) => 0x0a7d3030 + Math.floor(i / 10) + ((i % 10) << 8));
/** The characters "000Z" as a little-endian word, and their offset in a line. */
const MILLISECONDS = 0x5a303030;
const MILLISECONDS_OFFSET = '{"time":"2000-01-01T00:00:00.'.length;

export class PlainLines {
  /** The subject of the current run; null if the next line needs {@link beginRun}. */
  subject: Uint8Array | null = null;
  readonly #queue: LineQueue;
  readonly #slots: KeySlots;
  readonly #startOf: (timeMs: number) => string;
  /** The lines that wait to be formatted: their number, and the slot and revision of each. */
  #count = 0;
  readonly #waiting = new Float64Array(2 * BATCH_LINES);
  /** The runs of waiting lines that share a subject: each run's subject and the number of its first line. */
  readonly #runSubjects: Uint8Array[] = [];
  readonly #runStarts: number[] = [];
  #flushedCount = 0;
  /** The start of a line, up to its subject. It is formatted once for each second. */
  #start: Buffer = NO_BYTES;
  #second = Number.NaN;
  /** Whole lines in its first `#formattedBytes` bytes. */
  #formatted: Uint8Array = NO_BYTES;
  #formattedBytes = 0;
  #formattedView: DataView = new DataView(new ArrayBuffer(0));
  /** The tail in its first `#tailLength` bytes. It is copied whole, and what follows overwrites the excess. */
  readonly #tail = new Uint8Array(Buffer.alloc(TAIL_BYTES, TAIL_START));
  #tailLength = TAIL_START.length;
  /** The revision that `#tail` stands for, with zeros as its last two digits. */
  #tailRevision = 0;

  /** `startOf` returns the text of a line up to its subject, for a wall time. */
  constructor(queue: LineQueue, slots: KeySlots, startOf: (timeMs: number) => string) {
    this.#queue = queue;
    this.#slots = slots;
    this.#startOf = startOf;
  }

  /** The number of lines that were added. */
  get lineCount(): number {
    return this.#flushedCount + this.#count;
  }

  /** True if no line waits to be formatted. The time may then be set. */
  get isEmpty(): boolean {
    return this.#count === 0;
  }

  /** Sets the wall time of the next batch, in whole milliseconds. */
  setTime(timeMs: number): void {
    const second = Math.floor(timeMs / 1000);
    if (second !== this.#second) this.#beginSecond(second);
    const rest = (timeMs - second * 1000) | 0;
    const digits = ((rest / 100) | 0) + ((((rest / 10) | 0) % 10) << 8) + ((rest % 10) << 16);
    this.#start.writeInt32LE(MILLISECONDS + digits, MILLISECONDS_OFFSET);
  }

  /** Begins a run of at least one line. `subject` is kept, and must never change. */
  beginRun(subject: Uint8Array): void {
    this.subject = subject;
    this.#runSubjects.push(subject);
    this.#runStarts.push(this.#count);
  }

  /**
   * Adds a line to the current run, and takes over its slot. The line reaches the queue with the next {@link flush}, or
   * when {@link BATCH_LINES} lines are waiting.
   */
  add(slot: number, revision: number): void {
    const i = this.#count++;
    this.#waiting[2 * i] = slot;
    this.#waiting[2 * i + 1] = revision;
    if (i === BATCH_LINES - 1) this.flush();
  }

  /** Formats the waiting lines into the queue, releases their slots, and ends the run. */
  flush(): void {
    if (this.#count === 0) return;
    const starts = this.#runStarts;
    starts.push(this.#count);
    for (let run = 0; run + 1 < starts.length; run++)
      this.#formatRun(this.#runSubjects[run]!, starts[run]!, starts[run + 1]!);
    this.#queueFormatted();
    this.#flushedCount += this.#count;
    this.#count = starts.length = this.#runSubjects.length = 0;
    this.subject = null;
  }

  /** Formats the waiting lines with the numbers `[first, end)`. */
  #formatRun(subject: Uint8Array, first: number, end: number): void {
    const slots = this.#slots;
    const keys = slots.view;
    const waiting = this.#waiting;
    const bytes = this.#formatted;
    const view = this.#formattedView;
    // A tail and the next head, from earlier in `bytes`. Between the keys of one subject, only two digits of it change.
    let tailAndHead: Uint8Array | null = null;
    let at = this.#writeHead(subject, this.#formattedBytes);
    for (let i = first; i < end;) {
      // The key is copied in whole words, and the tail overwrites the excess. No word is a NaN, whose bits could change,
      // because no byte of a plain key is above 0x7e.
      const slot = waiting[2 * i]! | 0;
      const revision = waiting[2 * i + 1]!;
      const keyLength = slots.keyLength(slot);
      for (let k = 0; k < keyLength; k += 8)
        view.setFloat64(at + k, keys.getFloat64(slot + KEY_OFFSET + k, true), true);
      slots.release(slot);
      const tailAt = at + keyLength;
      let rest = revision - this.#tailRevision;
      if (rest < 0 || rest >= 100) {
        rest = this.#formatTail(revision);
        tailAndHead = null;
      }
      const digitsAt = tailAt + this.#tailLength;
      const isFull = at >= FORMATTED_BYTES;
      const isLast = ++i === end || isFull;
      if (!isLast && tailAndHead !== null) {
        bytes.set(tailAndHead, tailAt);
        at = tailAt + tailAndHead.length;
      } else {
        bytes.set(this.#tail, tailAt);
        at = isLast ? digitsAt + 4 : this.#writeHead(subject, digitsAt + 4);
        tailAndHead = isLast || i + 1 === end ? null : new Uint8Array(view.buffer, tailAt, at - tailAt);
      }
      view.setInt32(digitsAt, LINE_ENDS[rest | 0]!, true);
      if (!isLast) continue;
      this.#formattedBytes = at;
      if (isFull) this.#queueFormatted();
      if (i < end) at = this.#writeHead(subject, 0);
    }
  }

  /** Writes a line's head at the offset `at`, and returns the offset after it. */
  #writeHead(subject: Uint8Array, at: number): number {
    this.#formatted.set(this.#start, at);
    this.#formatted.set(subject, at + this.#start.length);
    return at + this.#start.length + subject.length;
  }

  #queueFormatted(): void {
    if (this.#formattedBytes > 0) this.#queue.addBytes(this.#formatted.subarray(0, this.#formattedBytes));
    this.#formattedBytes = 0;
  }

  #beginSecond(second: number): void {
    this.#second = second;
    this.#start = Buffer.from(this.#startOf(second * 1000), "latin1");
    const sizeBytes = FORMATTED_BYTES + this.#start.length + LINE_REST_BYTES_MAX;
    if (this.#formatted.length >= sizeBytes) return;
    this.#formatted = new Uint8Array(sizeBytes);
    this.#formattedView = new DataView(this.#formatted.buffer);
  }

  /** Formats the tail for `revision`, and returns the value of its last two digits. */
  #formatTail(revision: number): number {
    const digits = String(revision);
    this.#tailRevision = Math.floor(revision / 100) * 100;
    this.#tailLength = TAIL_START.length + digits.length - 2;
    for (let i = 0; i < digits.length - 2; i++) this.#tail[TAIL_START.length + i] = digits.charCodeAt(i);
    return revision - this.#tailRevision;
  }
}

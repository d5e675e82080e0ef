/**
 * Reads the records of a large response in the order in which they are stored, rather than in response order. A small
 * record that is read by itself costs a system call and several CPU cache misses. Read in storage order, neighbors share
 * one read of the file (bench/cold-reads.ts, the range that was written in a random order).
 *
 *     lay out: an offset for each record ──▶ sort by revision ──▶ copy each record to its offset ──▶ send
 *
 * The more records a batch has, the closer they are in the files. So a batch is large, and only one response of a member
 * has one at a time. The other responses read their records one by one.
 */
import type { RecordList } from "@quorate/mvcc";
import { NO_BYTES } from "@quorate/platform";
import { varintSize, writeVarint } from "@quorate/protobuf";

const BATCH_BYTES_MAX = 32 * 1024 * 1024;
/** Sorting this many records, which cannot be done in slices, takes about ten milliseconds. */
const BATCH_RECORDS_MAX = 128 * 1024;
/** Laying out this many records costs about as much as copying one. */
const LAID_OUT_PER_COPY = 8;
/** A record larger than this counts as several against the budget of a step. */
const SMALL_RECORD_BYTES = 4096;

/** One batch: consecutive records of a list, each encoded as a protobuf field with a one-byte tag. */
export class ScatteredRecords {
  readonly #records: RecordList;
  readonly #tag: number;
  readonly #from: number;
  /** The offset of each record in `#bytes`, followed by the end of the last record. */
  readonly #offsets: Uint32Array;
  #count = 0;
  /** The list indexes of the batch's records, in storage order. Null until the batch is laid out. */
  #order: Uint32Array | null = null;
  #copiedCount = 0;
  #sentBytes = 0;
  #bytes: Buffer;

  /**
   * Begins a batch at record `from`. The records must stay readable until the batch is complete.
   * @param previous a batch that has been sent, whose memory is reused.
   */
  constructor(records: RecordList, tag: number, from: number, previous: ScatteredRecords | null) {
    this.#records = records;
    this.#tag = tag;
    this.#from = from;
    this.#offsets = new Uint32Array(Math.min(records.length - from, BATCH_RECORDS_MAX) + 1);
    this.#bytes = previous === null ? NO_BYTES : previous.#bytes;
  }

  /** The list index after the batch's last record. Valid once the batch is complete. */
  get end(): number {
    return this.#from + this.#count;
  }

  get isComplete(): boolean {
    return this.#order !== null && this.#copiedCount === this.#count;
  }

  get isSent(): boolean {
    return this.isComplete && this.#sentBytes === this.#offsets[this.#count];
  }

  /** Works for about as long as copying `budget` records takes. After a StorageCorruptError, discard the batch. */
  step(budget: number): void {
    if (this.#order === null) this.#layOut(budget * LAID_OUT_PER_COPY);
    else this.#copy(this.#order, budget);
  }

  /** Returns the next bytes of the complete batch, at most `maxBytes`. They are valid until the next batch's step. */
  take(maxBytes: number): Uint8Array {
    const start = this.#sentBytes;
    this.#sentBytes = Math.min(start + maxBytes, this.#offsets[this.#count]!);
    return this.#bytes.subarray(start, this.#sentBytes);
  }

  #layOut(budget: number): void {
    const offsets = this.#offsets;
    for (let left = budget; this.#count + 1 < offsets.length; left--) {
      if (left === 0) return;
      const sizeBytes = this.#records.sizeBytes(this.end);
      const end = offsets[this.#count]! + 1 + varintSize(sizeBytes) + sizeBytes;
      if (end > BATCH_BYTES_MAX) break;
      offsets[++this.#count] = end;
    }
    const totalBytes = offsets[this.#count]!;
    if (this.#bytes.length < totalBytes) this.#bytes = Buffer.allocUnsafeSlow(totalBytes);
    this.#order = this.#records.storageOrder(this.#from, this.end);
  }

  #copy(order: Uint32Array, budget: number): void {
    const records = this.#records;
    const bytes = this.#bytes;
    const offsets = this.#offsets;
    const first = this.#copiedCount;
    // The tags and lengths are written in a loop of their own. Its cache misses overlap, and the copying then has none.
    for (let left = budget * SMALL_RECORD_BYTES; left > 0 && this.#copiedCount < this.#count;) {
      const record = order[this.#copiedCount++]!;
      const at = offsets[record - this.#from]!;
      const sizeBytes = records.sizeBytes(record);
      bytes[at] = this.#tag;
      writeVarint(bytes, at + 1, sizeBytes);
      left -= Math.max(sizeBytes, SMALL_RECORD_BYTES);
    }
    for (let i = first; i < this.#copiedCount; i++) {
      const record = order[i]!;
      records.copy(record, bytes, offsets[record - this.#from + 1]! - records.sizeBytes(record));
    }
  }
}

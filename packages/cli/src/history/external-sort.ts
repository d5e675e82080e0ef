/**
 * An external merge sort for any number of keys and values, in bounded memory. Rows that do not fit are spilled to a
 * temporary file (spill-file.ts) in sorted runs, which are merged on reading.
 *
 *     row:  key length (4) │ value length (4) │ revision (8) │ create revision (8) │ lease (8) │ tag (1) │ source (2) │
 *           time (8) │ caller (4) │ key │ value
 */
import type { KeyValue, Stamp } from "@quorate/api/messages";
import { CommandError } from "../command/errors.ts";
import { SpillFile } from "./spill-file.ts";

/** A version of a key. Its `createRevision` is 0 for a deletion. */
export interface Row<Tag extends string = string> extends Readonly<Omit<KeyValue, "version">> {
  /** A label that the caller chooses. One sorter supports at most 256 distinct tags. */
  readonly tag: Tag;
  /** Where the row comes from: 0 for the cluster's history, or a backup's number, from 1 to 65,535. */
  readonly source: number;
  /** When and by whom the version was written, if that is known. */
  readonly stamp?: Stamp | undefined;
}

/** What a row shares with a KeyValue. */
export type Version = Omit<Row, "tag" | "source">;

type Order = (a: Row, b: Row) => number;

export function byKeyAndRevision(a: Row, b: Row): number {
  return Buffer.compare(a.key, b.key) || a.modRevision - b.modRevision || a.source - b.source;
}

export interface SortOptions {
  /** How much to hold in memory. Default: 16 MiB. */
  readonly memoryBytes?: number;
  /**
   * If true, a row replaces the row just before it that has the same key and tag. The file then grows with the number of
   * keys, and not with the number of their versions. The rows of each key must be added in their sorted order.
   */
  readonly isThinned?: boolean;
}

interface Run {
  readonly start: number;
  readonly end: number;
}

/** The next row of a run that is being merged. */
interface Head<Tag extends string> {
  readonly row: Row<Tag>;
  readonly runIndex: number;
}

const HEAD_BYTES = 47;
/** The approximate memory overhead of a row's objects, in addition to its key and value bytes. */
const OBJECT_BYTES = 300;
const MEMORY_BYTES = 16 * 1024 * 1024;
/**
 * A short row takes far less memory in a run than as objects. So a run ends after this many rows, or after this share
 * of all rows so far if that is more, which keeps the runs few.
 */
const RUN_ROWS_MIN = 4096;
const RUN_SHARE = 1 / 16;
const BLOCK_BYTES = 64 * 1024;
/**
 * The maximum number of sorted runs that are merged at once. Each run holds one block of the temporary file in memory,
 * or one row if that is larger.
 */
const MERGED_RUNS_MAX = 64;

export class ExternalSorter<Tag extends string> implements Iterable<Row<Tag>> {
  readonly #order: Order;
  readonly #memoryBytes: number;
  readonly #isThinned: boolean;
  readonly #tags: Tag[] = [];
  /** The distinct callers of the spilled rows, and their indexes. Index 0 means that a row has no stamp. */
  readonly #callers: (Stamp | undefined)[] = [undefined];
  readonly #callerIndexes = new Map<string, number>();
  #runs: Run[] = [];
  #held: Row<Tag>[] = [];
  #heldBytes = 0;
  /** True while all rows were added in order, and so form one run. A thinned sorter needs separate runs. */
  #isAscending: boolean;
  #last: Row<Tag> | null = null;
  #addedCount = 0;
  #addedBytes = 0;
  #file: SpillFile;

  /** Creates a sorter. Call `close` after use. */
  constructor(order: Order, { memoryBytes = MEMORY_BYTES, isThinned = false }: SortOptions = {}) {
    this.#order = order;
    this.#isThinned = isThinned;
    this.#isAscending = !isThinned;
    this.#memoryBytes = memoryBytes;
    this.#file = new SpillFile(memoryBytes);
  }

  /** Adds a row, copying its bytes. Throws CommandError if the temporary file cannot be written. */
  add(version: Version, tag: Tag, source = 0, stamp?: Stamp): void {
    const { key, value, modRevision, createRevision, lease } = version;
    if (!this.#tags.includes(tag)) this.#tags.push(tag);
    const copies = { key: Buffer.from(key), value: value.length === 0 ? NOTHING : Buffer.from(value) };
    const row = { key: copies.key, value: copies.value, modRevision, createRevision, lease, tag, source, stamp };
    this.#held.push(row);
    this.#isAscending &&= this.#last === null || this.#order(this.#last, row) <= 0;
    this.#last = row;

    const sizeBytes = OBJECT_BYTES + key.length + value.length;
    this.#heldBytes += sizeBytes;
    this.#addedBytes += sizeBytes;
    this.#addedCount++;
    if (!this.#isRunFull()) return;

    if (this.#addedBytes >= this.#memoryBytes) this.#file.moveToDisk();
    this.#spill();
    if (this.#isThinned && this.#file.sizeBytes > 2 * this.#runs[0]!.end + 16 * this.#memoryBytes) this.#rewrite();
  }

  /** Iterates over the rows in sorted order. May be called more than once. */
  [Symbol.iterator](): Iterator<Row<Tag>> {
    if (this.#runs.length === 0) return this.#thinned(this.#held.sort(this.#order));
    this.#spill();
    if (this.#isAscending) return this.#read(this.#file, this.#runs[0]!);
    return this.#thinned(this.#sorted());
  }

  close(): void {
    this.#file.close();
    this.#held = [];
  }

  #isRunFull(): boolean {
    // Rows that only extend the run are written before V8 promotes them (bench/export-import.ts).
    const extendsRun = this.#isAscending && this.#runs.length > 0;
    if (extendsRun) return this.#heldBytes >= 2 * BLOCK_BYTES;

    const rowsMax = Math.max(RUN_ROWS_MIN, RUN_SHARE * this.#addedCount);
    return this.#held.length >= rowsMax || this.#heldBytes >= this.#memoryBytes;
  }

  #spill(): void {
    if (this.#held.length > 0)
      this.#write(this.#isAscending ? this.#held : this.#thinned(this.#held.sort(this.#order)));
    this.#held = [];
    this.#heldBytes = 0;
  }

  /** Merges all runs into the only run of a new file, so that the replaced rows take no more space. */
  #rewrite(): void {
    const rows = this.#sorted();
    const replaced = this.#file;
    this.#file = new SpillFile(0);
    this.#runs = [];

    try {
      this.#write(this.#thinned(rows));
    } finally {
      replaced.close();
    }
  }

  #sorted(): Generator<Row<Tag>> {
    const merged = (runs: Run[]) => this.#merged(runs.map((run) => this.#read(this.#file, run)));
    while (this.#runs.length > MERGED_RUNS_MAX) this.#write(merged(this.#runs.splice(0, MERGED_RUNS_MAX)));
    return merged(this.#runs);
  }

  *#thinned(rows: Iterable<Row<Tag>>): Generator<Row<Tag>> {
    if (!this.#isThinned) return yield* rows;
    let last: Row<Tag> | undefined;
    for (const row of rows) {
      if (last !== undefined && (last.tag !== row.tag || Buffer.compare(last.key, row.key) !== 0)) yield last;
      last = row;
    }
    if (last !== undefined) yield last;
  }

  #callerIndexOf(stamp: Stamp | undefined): number {
    if (stamp === undefined) return 0;
    const name = `${stamp.request} ${stamp.address} ${stamp.user}`;
    if (!this.#callerIndexes.has(name)) this.#callerIndexes.set(name, this.#callers.push(stamp) - 1);
    return this.#callerIndexes.get(name)!;
  }

  #write(rows: Iterable<Row<Tag>>): void {
    const extended = this.#isAscending ? this.#runs.pop() : undefined;
    const start = extended?.start ?? this.#file.sizeBytes;
    let block = Buffer.allocUnsafe(BLOCK_BYTES);
    let at = 0;
    for (const { key, value, modRevision, createRevision, lease, tag, source, stamp } of rows) {
      const sizeBytes = HEAD_BYTES + key.length + value.length;
      if (at + sizeBytes > block.length) {
        this.#file.append(block.subarray(0, at));
        at = 0;
        if (sizeBytes > block.length) block = Buffer.allocUnsafe(sizeBytes);
      }
      at = block.writeUInt32LE(key.length, at);
      at = block.writeUInt32LE(value.length, at);
      at = block.writeDoubleLE(modRevision, at);
      at = block.writeDoubleLE(createRevision, at);
      at = block.writeBigInt64LE(lease, at);
      at = block.writeUInt8(this.#tags.indexOf(tag), at);
      at = block.writeUInt16LE(source, at);
      at = block.writeDoubleLE(stamp?.timeMs ?? 0, at);
      at = block.writeUInt32LE(this.#callerIndexOf(stamp), at);
      block.set(key, at);
      block.set(value, at + key.length);
      at += key.length + value.length;
    }
    this.#file.append(block.subarray(0, at));
    this.#runs.push({ start, end: this.#file.sizeBytes });
  }

  /** If two rows are equal, the row of the earlier run comes first. */
  *#merged(runs: readonly Iterator<Row<Tag>>[]): Generator<Row<Tag>> {
    /** The next row of each run, sorted so that the smallest row is last. */
    const heads: Head<Tag>[] = [];
    const advance = (runIndex: number): void => {
      const { done, value: row } = runs[runIndex]!.next();
      if (done === true) return;

      const head = { row, runIndex };
      heads.splice(this.#placeAmong(heads, head), 0, head);
    };

    for (const runIndex of runs.keys()) advance(runIndex);
    for (let head = heads.pop(); head !== undefined; head = heads.pop()) {
      yield head.row;
      advance(head.runIndex);
    }
  }

  /** A binary search in descending `heads`. It begins with the last, because runs often do not overlap. */
  #placeAmong(heads: readonly Head<Tag>[], { row, runIndex }: Head<Tag>): number {
    let low = 0;
    let high = heads.length;
    for (let at = high - 1; low < high; at = (low + high) >> 1) {
      const other = heads[at]!;
      const order = this.#order(other.row, row) || other.runIndex - runIndex;
      if (order > 0) low = at + 1;
      else high = at;
    }
    return low;
  }

  /** Reads one run from the file. The rows point into block buffers that are never reused, so callers may keep them. */
  *#read(file: SpillFile, { start, end }: Run): Generator<Row<Tag>> {
    let neededBytes = HEAD_BYTES;
    for (let position = start; position < end;) {
      const block = Buffer.allocUnsafe(Math.min(end - position, Math.max(BLOCK_BYTES, neededBytes)));
      const readBytes = file.read(block, position);
      if (readBytes < neededBytes) throw new CommandError("a temporary file is truncated");
      let at = 0;
      for (neededBytes = HEAD_BYTES; at + HEAD_BYTES <= readBytes; neededBytes = HEAD_BYTES) {
        const valueAt = at + HEAD_BYTES + block.readUInt32LE(at);
        neededBytes = valueAt + block.readUInt32LE(at + 4) - at;
        if (at + neededBytes > readBytes) break;
        const modRevision = block.readDoubleLE(at + 8);
        const caller = this.#callers[block.readUInt32LE(at + 43)];
        yield {
          key: block.subarray(at + HEAD_BYTES, valueAt),
          value: block.subarray(valueAt, at + neededBytes),
          modRevision,
          createRevision: block.readDoubleLE(at + 16),
          lease: block.readBigInt64LE(at + 24),
          tag: this.#tags[block[at + 32]!]!,
          source: block.readUInt16LE(at + 33),
          stamp: caller && { ...caller, revision: modRevision, timeMs: block.readDoubleLE(at + 35) },
        };
        at += neededBytes;
      }
      position += at;
    }
  }
}

const NOTHING: Uint8Array = Buffer.alloc(0);

/**
 * Reduces the rows of each key to one result. `rows` must be sorted by key. `fold` receives undefined with the first
 * row of each key.
 */
export function* foldedByKey<Tag extends string, Result>(
  rows: Iterable<Row<Tag>>,
  fold: (before: Result | undefined, row: Row<Tag>) => Result,
): Generator<Result> {
  let key: Uint8Array | undefined;
  let result: Result | undefined;
  for (const row of rows) {
    if (key !== undefined && Buffer.compare(key, row.key) !== 0) {
      yield result!;
      result = undefined;
    }
    key = row.key;
    result = fold(result, row);
  }
  if (key !== undefined) yield result!;
}

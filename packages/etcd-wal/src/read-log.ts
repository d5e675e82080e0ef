/**
 * Reads the whole WAL of a stopped etcd member, without modifying it.
 *
 * A crash may leave the last record torn: sectors that did not reach the disk read as zeroes. Such a record was never
 * acknowledged, so the WAL ends before it. A bad record counts as torn only if it is in the last segment, has a zeroed
 * sector or is truncated by the end of the file, and is followed by no valid record. Any other bad record is corruption
 * and the WAL is rejected, because acknowledged entries may follow it.
 *
 * etcd itself ends the WAL at any bad record that touches zeroes, even if valid records follow.
 */

import { crc32c } from "@quorate/crc32c";
import type { Disk } from "@quorate/platform";
import { Reader } from "@quorate/protobuf";
import { EMPTY_HARD_STATE, type Entry, type HardState, type Index, type Term } from "@quorate/raft";
import {
  EtcdLogDamagedError,
  EtcdLogMissingError,
  join,
  RecordType,
  readFile,
  SECTOR_BYTES,
  SEGMENT_BYTES_MAX,
  segmentsOf,
  WORD_BYTES,
} from "./format.ts";
import {
  decodeEntryRecord,
  decodeHardStateRecord,
  decodeIdentityRecord,
  decodeMarkRecord,
  isMalformed,
  type LogIdentity,
  MalformedRecord,
  type SnapshotMark,
} from "./records.ts";

/** The contents of a WAL, from the newest committed snapshot marker on. The caller owns all of it. */
export interface EtcdLog extends BuiltLog {
  /** The record that a crash left incomplete at the end, or null. */
  readonly torn: TornTail | null;
}

export interface TornTail {
  readonly file: string;
  readonly offset: number;
  readonly reason: string;
}

/**
 * Reads a WAL. Memory use is one segment plus the entries after the newest snapshot marker.
 * @throws EtcdLogMissingError, EtcdLogDamagedError, or any disk error.
 */
export function readEtcdLog(options: { readonly disk: Disk; readonly directory: string }): EtcdLog {
  const { disk, directory } = options;
  const segments = segmentsOf(disk, directory);
  if (segments.length === 0) throw new EtcdLogMissingError(directory);
  const builder = new LogBuilder();
  let chain = 0;
  let torn: TornTail | null = null;
  let file = "";
  let endOffset = 0;
  for (const [i, { name, sequence }] of segments.entries()) {
    file = join(directory, name);
    if (i > 0 && sequence !== segments[i - 1]!.sequence + 1) {
      throw new EtcdLogDamagedError(file, 0, `the segment before it, ${sequence - 1}, is missing`);
    }
    const isLast = i === segments.length - 1;
    const segment = new Segment(file, readFile(disk, file, "segment", SEGMENT_BYTES_MAX), isLast);
    chain = segment.visit(chain, i === 0, builder);
    torn = segment.torn;
    endOffset = segment.endOffset;
  }
  try {
    return { ...builder.finish(), torn };
  } catch (error) {
    if (!(error instanceof MalformedRecord)) throw error;
    throw new EtcdLogDamagedError(file, endOffset, error.message);
  }
}

/** One segment in memory. */
class Segment {
  readonly #path: string;
  readonly #bytes: Buffer;
  readonly #isLast: boolean;
  readonly #record = new RecordView();
  /** The file offset at which the most recently read record ends. */
  endOffset = 0;
  torn: TornTail | null = null;

  constructor(path: string, bytes: Buffer, isLast: boolean) {
    this.#path = path;
    this.#bytes = bytes;
    this.#isLast = isLast;
  }

  /** Passes the segment's records to the builder, and returns the running checksum at the segment's end. */
  visit(chain: number, isFirst: boolean, builder: LogBuilder): number {
    while (this.#next(chain)) {
      const { type, crc, dataStart, dataEnd } = this.#record;
      if ((this.endOffset === 0) !== (type === RecordType.Crc)) {
        this.#fail("a segment begins with the checksum of the one before it, and has no other such record");
      }
      if (type === RecordType.Crc) {
        if (!isFirst && crc !== chain)
          this.#fail(`it continues checksum ${crc}, the segment before ends with ${chain}`);
        if (dataEnd > dataStart) this.#fail("the checksum of the segment before has contents");
      }
      chain = crc;
      try {
        this.#deliver(builder);
      } catch (error) {
        if (error instanceof MalformedRecord) this.#fail(error.message);
        throw error;
      }
      this.endOffset = this.#record.end;
    }
    return chain;
  }

  #deliver(builder: LogBuilder): void {
    const { type, dataStart, dataEnd } = this.#record;
    const data = this.#bytes.subarray(dataStart, dataEnd);
    switch (type) {
      case RecordType.Crc:
        return;
      case RecordType.Metadata:
        return builder.onMetadata(data);
      case RecordType.Entry:
        return builder.onEntry(data);
      case RecordType.HardState:
        return builder.onHardState(data);
      case RecordType.Snapshot:
        return builder.onMark(data);
      default:
        throw new MalformedRecord(`a record of unknown type ${type}`);
    }
  }

  /** Reads the record at `endOffset`. Returns false if the segment has no more records. */
  #next(chain: number): boolean {
    const at = this.endOffset;
    const bytes = this.#bytes;
    if (at === bytes.length) return false;
    if (bytes.length - at < WORD_BYTES) return this.#tear("the file ends inside a record", bytes.length, chain);
    if (isZero(bytes, at, at + WORD_BYTES)) {
      // A zero length field normally ends the segment, and etcd ignores whatever follows. If valid records follow the
      // zeroes, report corruption instead.
      if (this.#isFollowed(chain)) this.#fail("zeroes where a record begins, and records behind them");
      return false;
    }
    const record = this.#record;
    const problem = record.read(bytes, at);
    if (problem !== null) return this.#tear(problem, record.end, chain);
    if (record.type === RecordType.Crc) return true;
    const crc = crc32c(bytes, chain, record.dataStart, record.dataEnd);
    if (crc !== record.crc) return this.#tear(`checksum ${crc} instead of ${record.crc}`, record.end, chain);
    return true;
  }

  /**
   * Handles a bad record at `endOffset`. If a crash left the record incomplete, sets `torn` and returns false, which
   * means that the segment has no more records. Otherwise throws EtcdLogDamagedError.
   */
  #tear(reason: string, recordEnd: number, chain: number): false {
    const isCut = recordEnd > this.#bytes.length || this.#bytes.length - this.endOffset < WORD_BYTES;
    const isTorn = this.#isLast && (isCut || this.#hasZeroSector(this.endOffset + WORD_BYTES, recordEnd));
    if (!isTorn) this.#fail(reason);
    if (this.#isFollowed(chain)) this.#fail(`${reason}, and whole records after that`);
    this.torn = { file: this.#path, offset: this.endOffset, reason };
    return false;
  }

  /**
   * True if `[start, end)` contains a sector of zeroes. If a sector is only partly inside the range, only that part is
   * examined.
   */
  #hasZeroSector(start: number, end: number): boolean {
    for (let at = start; at < end;) {
      const sectorEnd = Math.min(end, (Math.floor(at / SECTOR_BYTES) + 1) * SECTOR_BYTES);
      if (isZero(this.#bytes, at, sectorEnd)) return true;
      at = sectorEnd;
    }
    return false;
  }

  /**
   * True if the bad record at `endOffset` is corruption rather than a torn write. That is the case if only the record's
   * length is wrong, or if valid data follows it. Valid data is either a record that continues the running checksum, or
   * two consecutive records whose checksums are consistent with each other.
   */
  #isFollowed(chain: number): boolean {
    const bytes = this.#bytes;
    const bad = new RecordView();
    const hasHead = bad.readWithoutLength(bytes, this.endOffset);
    const isUncut = Math.ceil(bad.dataEnd / WORD_BYTES) * WORD_BYTES <= bytes.length;
    if (hasHead && isUncut && crc32c(bytes, chain, bad.dataStart, bad.dataEnd) === bad.crc) return true;
    const first = new RecordView();
    const second = new RecordView();
    for (let at = this.endOffset + WORD_BYTES; at + WORD_BYTES <= bytes.length; at += WORD_BYTES) {
      // Skip offsets whose next four bytes are zero. No record can start there, because a record begins with its
      // length, whose low 32 bits are never all zero.
      if ((bytes[at]! | bytes[at + 1]! | bytes[at + 2]! | bytes[at + 3]!) === 0) continue;
      if (first.read(bytes, at) !== null) continue;
      if (hasHead && crc32c(bytes, bad.crc, first.dataStart, first.dataEnd) === first.crc) return true;
      if (second.read(bytes, first.end) !== null) continue;
      if (crc32c(bytes, first.crc, second.dataStart, second.dataEnd) === second.crc) return true;
    }
    return false;
  }

  #fail(reason: string): never {
    throw new EtcdLogDamagedError(this.#path, this.endOffset, reason);
  }
}

/**
 * A parsed WAL record: its fields, and the offsets of its data in the segment. One instance is reused for all records.
 */
class RecordView {
  type = 0;
  crc = 0;
  dataStart = 0;
  dataEnd = 0;
  /** The record's end offset, including padding. For a bad record it may be beyond the end of the file. */
  end = 0;
  readonly #reader = new Reader();

  /** Reads the record at `at`. Returns null on success, otherwise a description of the problem. */
  read(bytes: Buffer, at: number): string | null {
    this.end = at;
    if (bytes.length - at < WORD_BYTES) return "the file ends inside a record";
    const top = bytes[at + 7]!;
    const high = bytes.readUInt32LE(at + 4) & 0xff_ffff;
    const sizeBytes = high * 0x1_0000_0000 + bytes.readUInt32LE(at);
    const padding = (WORD_BYTES - (sizeBytes % WORD_BYTES)) % WORD_BYTES;
    const start = at + WORD_BYTES;
    this.end = start + sizeBytes + padding;
    if (this.end > bytes.length) return `a record of ${sizeBytes} bytes, and the file ends`;
    if (top !== (padding === 0 ? 0 : 0x80 | padding))
      return `a record of ${sizeBytes} bytes marked with 0x${top.toString(16)}`;
    try {
      return this.#readFields(bytes, start, start + sizeBytes);
    } catch (error) {
      if (isMalformed(error)) return `no record: ${error.message}`;
      throw error;
    }
  }

  /**
   * Reads the record at `at` using the length of its data field instead of the frame's length word. Returns false if no
   * record can be parsed.
   */
  readWithoutLength(bytes: Buffer, at: number): boolean {
    try {
      return this.#readFields(bytes, Math.min(at + WORD_BYTES, bytes.length), bytes.length, true) === null;
    } catch (error) {
      if (isMalformed(error)) return false;
      throw error;
    }
  }

  /**
   * Parses the record's protobuf fields. If `endsWithData` is true, the record is taken to end where its data field
   * ends, instead of at `end`.
   */
  #readFields(bytes: Buffer, start: number, end: number, endsWithData = false): string | null {
    const reader = this.#reader;
    reader.reset(bytes, start, end);
    this.type = 0;
    this.crc = 0;
    this.dataStart = end;
    this.dataEnd = end;
    while (reader.position < reader.end) {
      const tag = reader.tag();
      if (tag === 0x08) {
        this.type = reader.int32();
      } else if (tag === 0x10) {
        this.crc = reader.uint64();
      } else if (tag === 0x1a) {
        const length = reader.length();
        this.dataStart = reader.position;
        this.dataEnd = reader.position + length;
        if (endsWithData) break;
        reader.position = this.dataEnd;
      } else {
        return `no record: a field ${tag >>> 3}`;
      }
    }
    return this.type === 0 ? "a record without a type" : null;
  }
}

function isZero(bytes: Buffer, start: number, end: number): boolean {
  for (let at = start; at < end; at++) if (bytes[at] !== 0) return false;
  return true;
}

interface BuiltLog {
  readonly identity: LogIdentity;
  readonly hardState: HardState;
  readonly start: SnapshotMark;
  readonly entries: readonly Entry[];
}

/**
 * Rebuilds the Raft log from WAL records in write order, and rejects records that etcd could not have written. `finish`
 * returns the log as etcd would see it at startup.
 *
 * - Entries are consecutive. An entry with an existing index replaces that entry and all later ones.
 * - A snapshot marker takes effect once its index is committed, and the log starts at the newest such marker, as in
 *   etcd. A marker beyond the log's end is from a leader's snapshot and replaces the whole log.
 * - The last hard state wins. Its commit index may lag behind the database's applied index, because etcd does not fsync
 *   a commit-only change, but it can never exceed the last index.
 */
export class LogBuilder {
  #metadata: Uint8Array | null = null;
  #hardState: HardState = EMPTY_HARD_STATE;
  /** The snapshot marker that precedes the first entry; null until one is read. */
  #start: SnapshotMark | null = null;
  /** Later snapshot markers that are not yet committed, in record order. */
  #marks: SnapshotMark[] = [];
  #entries: Entry[] = [];

  /** Handles a metadata record. `data` is borrowed until the call returns. */
  onMetadata(data: Uint8Array): void {
    if (this.#metadata === null) this.#metadata = Uint8Array.from(data);
    else if (Buffer.compare(this.#metadata, data) !== 0) throw new MalformedRecord("segments of different members");
  }

  onEntry(data: Uint8Array): void {
    // Copy the record's data, because a view would keep the whole segment in memory.
    const entry = decodeEntryRecord(Uint8Array.from(data));
    const entries = this.#entries;
    const last = this.#lastIndex;
    if (last !== null && entry.index > last + 1) {
      const mark = this.#marks.findLast(({ index }) => index === entry.index - 1);
      if (mark === undefined) throw new MalformedRecord(`entry ${entry.index} follows entry ${last}`);
      this.#begin(mark);
    } else if (last !== null && entry.index <= last) {
      this.#truncate(entry);
    }
    const before = entries.length > 0 ? entries[entries.length - 1]!.term : (this.#start?.term ?? 0);
    if (entry.term < before)
      throw new MalformedRecord(`entry ${entry.index} of term ${entry.term} follows term ${before}`);
    entries.push(entry);
  }

  onHardState(data: Uint8Array): void {
    const state = decodeHardStateRecord(data);
    const { term, commit } = this.#hardState;
    if (state.term < term) throw new MalformedRecord(`the term goes back from ${term} to ${state.term}`);
    if (state.commit < commit) throw new MalformedRecord(`commit goes back from ${commit} to ${state.commit}`);
    this.#hardState = state;
    this.#settle();
  }

  onMark(data: Uint8Array): void {
    const mark = decodeMarkRecord(data);
    if (mark.index === 0) {
      if (this.#start !== null || this.#entries.length > 0) throw new MalformedRecord("the log begins a second time");
      this.#start = mark;
      return;
    }
    if (this.#start !== null && mark.index <= this.#start.index) return;
    const known = this.#termAt(mark.index);
    // The snapshot from the leader has a different term than the local entry at the same index, so the local entries
    // after that index cannot be committed and are discarded.
    if (known !== null && known !== mark.term) this.#cut(mark.index + 1);
    this.#marks.push(mark);
    this.#settle();
  }

  finish(): BuiltLog {
    if (this.#metadata === null) throw new MalformedRecord("no record says whose log it is");
    const start = this.#start;
    if (start === null) {
      const first = this.#entries[0]?.index ?? "none";
      throw new MalformedRecord(`the first entry is ${first}, and no snapshot mark tells what came before it`);
    }
    const { commit } = this.#hardState;
    if (start.index > commit) throw new MalformedRecord(`the log begins at ${start.index}, beyond commit ${commit}`);
    const last = this.#lastIndex!;
    if (commit > last) throw new MalformedRecord(`entries up to ${commit} were committed, the log ends at ${last}`);
    return {
      identity: decodeIdentityRecord(this.#metadata),
      hardState: this.#hardState,
      start,
      entries: this.#entries,
    };
  }

  /**
   * The index of the last entry or, without entries, of the snapshot marker at which the log starts. Null if neither
   * has been read yet.
   */
  get #lastIndex(): number | null {
    return this.#entries[this.#entries.length - 1]?.index ?? this.#start?.index ?? null;
  }

  #termAt(index: Index): Term | null {
    const first = this.#entries[0]?.index ?? 0;
    return this.#entries[index - first]?.term ?? null;
  }

  /** Removes the entries that the given entry overwrites: all entries from its index on. */
  #truncate({ index, term }: Entry): void {
    const first = this.#entries[0]?.index ?? Number.POSITIVE_INFINITY;
    if (index < first) throw new MalformedRecord(`entry ${index} comes again, and the log begins behind it`);
    const isCommitted = index <= this.#hardState.commit;
    if (isCommitted && term !== this.#termAt(index)) {
      throw new MalformedRecord(`entry ${index} of term ${term} overwrites a committed entry`);
    }
    this.#cut(index);
  }

  #cut(fromIndex: number): void {
    const first = this.#entries[0]?.index ?? fromIndex;
    this.#entries.length = Math.min(this.#entries.length, Math.max(0, fromIndex - first));
  }

  /** Moves the start of the log to the newest committed snapshot marker. */
  #settle(): void {
    const mark = this.#marks.findLast(({ index }) => index <= this.#hardState.commit);
    if (mark !== undefined) this.#begin(mark);
  }

  #begin(mark: SnapshotMark): void {
    this.#marks = this.#marks.filter(({ index }) => index > mark.index);
    const entries = this.#entries;
    const first = entries[0]?.index ?? 0;
    // The log cannot start at this snapshot marker, because the entries right after the marker were in a segment that
    // etcd has deleted. A later marker must follow.
    if (first > mark.index + 1) return;
    this.#start = mark;
    if (entries.length > 0) entries.splice(0, mark.index + 1 - first);
  }
}

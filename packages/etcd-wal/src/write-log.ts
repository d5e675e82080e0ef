/**
 * Writes a complete WAL as etcd would: the initial snapshot marker, the marker of the starting snapshot, the entries,
 * and finally the hard state. The WAL is durable on return, except for the directory's entry in its parent.
 */

import { crc32c } from "@quorate/crc32c";
import { assert, type Disk, type DiskFile } from "@quorate/platform";
import { writeVarint } from "@quorate/protobuf";
import {
  type Entry,
  encodeHardState,
  entrySizeBytes,
  type HardState,
  type Index,
  type Term,
  writeEntry,
} from "@quorate/raft";
import { DEFAULT_SEGMENT_BYTES, join, RecordType, segmentName, WORD_BYTES } from "./format.ts";
import { encodeIdentity, encodeMark, type LogIdentity, type SnapshotMark } from "./records.ts";

export interface WriteLogOptions {
  readonly disk: Disk;
  /** An existing, empty directory. */
  readonly directory: string;
  readonly identity: LogIdentity;
  /** The snapshot marker that precedes the entries. Index 0 means that the log is complete from its beginning. */
  readonly start: SnapshotMark;
  /** The entries after the snapshot marker `start`, in order and without gaps. */
  readonly entries: readonly Entry[];
  /** The hard state. Its commit index must be between `start` and the last entry. */
  readonly hardState: HardState;
  /** The size at which a segment ends. Default 64 MB, as in etcd. */
  readonly segmentBytes?: number;
}

const BEGINNING: SnapshotMark = { index: 0 as Index, term: 0 as Term, confState: null };

export function writeEtcdLog(options: WriteLogOptions): void {
  const { disk, directory, identity, start, entries, hardState, segmentBytes = DEFAULT_SEGMENT_BYTES } = options;
  assert(start.index <= hardState.commit, "what a log begins with is committed");
  assert(hardState.commit <= start.index + entries.length, "what is committed is in the log");
  const metadata = encodeIdentity(identity);
  const state = encodeHardState(hardState);
  let sequence = 0;
  const begin = (firstIndex: number, chain: number): SegmentOutput => {
    const output = new SegmentOutput(disk, join(directory, segmentName(sequence, firstIndex)), chain);
    output.put(RecordType.Metadata, metadata);
    sequence++;
    return output;
  };
  let output = begin(0, 0);
  output.put(RecordType.Snapshot, encodeMark(BEGINNING));
  if (start.index > 0) output.put(RecordType.Snapshot, encodeMark(start));
  for (const [i, entry] of entries.entries()) {
    assert(entry.index === start.index + i + 1, "entries follow one another");
    if (output.sizeBytes >= segmentBytes) {
      output.finish();
      output = begin(entry.index, output.chain);
      output.put(RecordType.HardState, state);
    }
    output.putInPlace(RecordType.Entry, entrySizeBytes(entry), (into, at) => void writeEntry(entry, into, at));
  }
  output.put(RecordType.HardState, state);
  output.finish();
  disk.syncDirectory(directory);
}

/** The size of the output buffer, and so the usual size of a write to the segment file. */
const BUFFER_BYTES = 1024 * 1024;
/**
 * The maximum overhead of a record besides its data, in bytes: length word, three protobuf tags, type, CRC, data length
 * and padding.
 */
const RECORD_BYTES = 32;

/** Writes the records of one segment, with buffering. The running checksum (the chain) continues across segments. */
export class SegmentOutput {
  readonly #file: DiskFile;
  #buffer: Buffer = Buffer.allocUnsafeSlow(BUFFER_BYTES);
  #buffered = 0;
  #position = 0;
  #chain: number;

  /**
   * Creates the file and writes its first record. `chain` is the running checksum at the end of the previous segment,
   * or 0.
   */
  constructor(disk: Disk, path: string, chain: number) {
    this.#file = disk.open(path, "create");
    this.#chain = chain;
    this.#begin(0);
    this.#end(RecordType.Crc, 0);
  }

  get sizeBytes(): number {
    return this.#position + this.#buffered;
  }

  /** The running checksum after the last record written. */
  get chain(): number {
    return this.#chain;
  }

  put(type: number, data: Uint8Array): void {
    this.putInPlace(type, data.length, (into, at) => into.set(data, at));
  }

  /** Adds a record. `write` must write exactly `sizeBytes` of data at the given offset. */
  putInPlace(type: number, sizeBytes: number, write: (into: Buffer, at: number) => void): void {
    // Call `#begin` before reading `#buffer`, because `#begin` may replace the buffer.
    const at = this.#begin(sizeBytes);
    write(this.#buffer, at);
    this.#end(type, sizeBytes);
  }

  /** Syncs the file, but not its directory, and closes it. */
  finish(): void {
    this.#flush();
    this.#file.sync();
    this.#file.close();
  }

  /** Reserves buffer space for a record and returns the offset for its data. */
  #begin(sizeBytes: number): number {
    if (this.#buffered + sizeBytes + RECORD_BYTES > this.#buffer.length) {
      this.#flush();
      if (sizeBytes + RECORD_BYTES > this.#buffer.length) {
        this.#buffer = Buffer.allocUnsafeSlow(sizeBytes + RECORD_BYTES);
      }
    }
    // Leave space for the largest possible record header. `#end` moves the data back to follow the actual header.
    return this.#buffered + RECORD_BYTES - WORD_BYTES;
  }

  #end(type: number, sizeBytes: number): void {
    const buffer = this.#buffer;
    const word = this.#buffered;
    const dataAt = word + RECORD_BYTES - WORD_BYTES;
    this.#chain = crc32c(buffer, this.#chain, dataAt, dataAt + sizeBytes);
    let at = word + WORD_BYTES;
    buffer[at++] = 0x08;
    buffer[at++] = type;
    buffer[at++] = 0x10;
    at = writeVarint(buffer, at, this.#chain);
    if (sizeBytes > 0) {
      buffer[at++] = 0x1a;
      at = writeVarint(buffer, at, sizeBytes);
      assert(at <= dataAt, "a head is not longer than the room left for it");
      buffer.copyWithin(at, dataAt, dataAt + sizeBytes);
      at += sizeBytes;
    }
    const recordBytes = at - word - WORD_BYTES;
    const padding = (WORD_BYTES - (recordBytes % WORD_BYTES)) % WORD_BYTES;
    buffer.fill(0, at, at + padding);
    buffer.writeUInt32LE(recordBytes, word);
    buffer.writeUInt32LE(padding === 0 ? 0 : ((0x80 | padding) << 24) >>> 0, word + 4);
    this.#buffered = at + padding;
  }

  #flush(): void {
    this.#file.write(this.#buffer, 0, this.#buffered, this.#position);
    this.#position += this.#buffered;
    this.#buffered = 0;
  }
}

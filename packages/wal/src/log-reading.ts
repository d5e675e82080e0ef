/**
 * A read-only, best-effort reader for a WAL that may be corrupt. Used by `quorate utl verify` and `utl dump`, and by
 * `cluster rescue` (recovery from quorum loss) to recover data from corrupt files. Startup uses open.ts, which rejects
 * a corrupt WAL.
 *
 * A batch (one durable write) is accepted if its checksum matches, after correcting at most one flipped bit. After a
 * corrupt batch, the sector trailers show where the next batch starts (format.ts). Each checksum is seeded with the
 * previous batch's checksum, which is stored in that batch's first sector. If that sector is lost, the following batch
 * cannot be verified and is skipped too.
 */
import { crc32 } from "node:zlib";
import { type Corruption, type Disk, findFlippedBit, flipBit, flippedBitText, readOrZeroes } from "@quorate/platform";
import { Entry, type EntryType, type HardState, type Index, type Term } from "@quorate/raft";
import { WalVersionError } from "./errors.ts";
import {
  BATCH_HEADER_BYTES,
  CORRUPT,
  chainSeed,
  classify,
  FORMAT_VERSION,
  LABEL,
  MAGIC_BYTES,
  mix,
  PAYLOAD_BYTES,
  SECTOR_BYTES,
  saltOfStamp,
  sectorsFor,
  segmentName,
  segmentSequence,
  UNWRITTEN,
} from "./format.ts";
import { type Head, MalformedRecord, type RecordVisitor, type SnapshotMark, visitRecords } from "./records.ts";

export interface LogReading {
  readonly corruptions: readonly Corruption[];
  /** The metadata that the WAL was created with; null if no segment header can be read. */
  readonly metadata: Uint8Array | null;
  /**
   * All readable entries, including those before the newest snapshot marker. Ascending, with gaps where entries are
   * lost.
   */
  readonly entries: readonly Entry[];
  readonly hardState: HardState | null;
  readonly mark: SnapshotMark | null;
  /** The highest index that the log is known to have had. */
  readonly lastIndex: number;
  /**
   * The ranges of entry indexes that were lost in unreadable batches. The last range ends at Infinity if the WAL may
   * have continued past {@link lastIndex}.
   */
  readonly gaps: readonly LogGap[];
}

export interface LogGap {
  readonly firstIndex: number;
  readonly lastIndex: number;
  /** An upper bound on the number of batches lost in this gap. */
  readonly batchCountMax: number;
}

/**
 * The number of sectors sampled in each segment to recover the salt (the per-WAL number that is mixed into the hash in
 * every sector's trailer).
 */
const SAMPLED_SECTORS = 256;

/**
 * Reads all that is readable of a possibly corrupt WAL. Throws WalVersionError for a WAL of another format version, and
 * rethrows disk errors other than data loss.
 */
export function readLog(disk: Disk, directory: string): LogReading {
  const sequences = disk
    .readDirectory(directory)
    .map(segmentSequence)
    .filter((sequence) => sequence > 0);
  const pathOf = (sequence: number): string => `${directory}/${segmentName(sequence)}`;
  const salt = commonSalt(
    sequences.map((sequence) => contentsOf(disk, pathOf(sequence), SAMPLED_SECTORS * SECTOR_BYTES)),
  );
  const log = new LogCollector();
  let previous: Segment | null = null;
  for (const sequence of sequences) {
    const segment: Segment = new Segment(pathOf(sequence), contentsOf(disk, pathOf(sequence)), sequence, salt, log);
    segment.read();
    const { head } = segment;
    if (head !== null && previous !== null && previous.sequence !== sequence - 1) {
      log.report(pathOf(sequence - 1), 0, "the segment is missing", "unreadable");
    } else if (head !== null && previous !== null && !previous.hasLoss && previous.end !== head.previousEndSector) {
      log.report(previous.path, previous.end * SECTOR_BYTES, "the segment's last batches are missing", "unreadable");
    }
    previous = segment;
  }
  if (log.metadata === null && log.corruptions.every(({ severity }) => severity !== "unreadable")) {
    log.report(directory, 0, "no segment of the WAL can be read", "unreadable");
    log.lose(Number.POSITIVE_INFINITY);
  }
  return log.finish();
}

function contentsOf(disk: Disk, path: string, bytesMax: number = Number.POSITIVE_INFINITY): Buffer {
  const file = disk.open(path, "read");
  try {
    return readOrZeroes(file, 0, Math.min(bytesMax, file.sizeBytes()));
  } finally {
    file.close();
  }
}

/**
 * Recovers the salt (the per-WAL number that is mixed into every hash) by majority vote over the sampled sectors'
 * trailers. The salt is normally derived from the WAL's random ID, but the single sector that stores that ID may be
 * corrupt.
 */
function commonSalt(samples: readonly Buffer[]): number {
  const votes = new Map<number, number>();
  for (const bytes of samples) {
    for (let sector = 0; (sector + 1) * SECTOR_BYTES <= bytes.length; sector++) {
      const salt = saltOfStamp(bytes, sector * SECTOR_BYTES, sector);
      if (salt !== null) votes.set(salt, (votes.get(salt) ?? 0) + 1);
    }
  }
  return [...votes].sort((a, b) => b[1] - a[1])[0]?.[0] ?? 0;
}

class Segment {
  readonly path: string;
  readonly sequence: number;
  head: Head | null = null;
  /** The first sector after the last batch that was read. */
  end = 0;
  hasLoss = false;
  readonly #bytes: Buffer;
  readonly #salt: number;
  readonly #log: LogCollector;
  /**
   * For each sector of the segment: the sector at which its batch (one durable write) starts, or UNWRITTEN, or CORRUPT.
   */
  readonly #owners: Int32Array;

  constructor(path: string, bytes: Buffer, sequence: number, salt: number, log: LogCollector) {
    this.path = path;
    this.sequence = sequence;
    this.#bytes = bytes;
    this.#salt = salt;
    this.#log = log;
    this.#owners = new Int32Array(Math.floor(bytes.length / SECTOR_BYTES)).map((_, sector) => this.#ownerOf(sector));
  }

  read(): void {
    const owners = this.#owners;
    let chain = chainSeed(this.#salt, this.sequence);
    for (let start = 0; start < owners.length;) {
      const batch = this.#batchAt(start, chain);
      if (batch !== null) {
        chain = batch.chain;
        start += batch.sectorCount;
        this.end = start;
        continue;
      }
      let later = start + 1;
      while (later < owners.length && owners[later]! <= start) later++;
      if (later === owners.length) {
        this.#readTail(start);
        break;
      }
      this.#lose(start, owners[later]!, "a batch fails its checksum");
      chain = this.#bytes.readUInt32LE(start * SECTOR_BYTES + headerAt(start));
      start = owners[later]!;
    }
    this.#checkSize();
  }

  #ownerOf(sector: number): number {
    const at = sector * SECTOR_BYTES;
    const owner = classify(this.#bytes, at, this.#salt, this.sequence, sector);
    if (owner !== CORRUPT) return owner;
    const copy = Buffer.from(this.#bytes.subarray(at, at + SECTOR_BYTES));
    for (let bit = PAYLOAD_BYTES * 8; bit < SECTOR_BYTES * 8; bit++) {
      flipBit(copy, bit);
      const corrected = classify(copy, 0, this.#salt, this.sequence, sector);
      flipBit(copy, bit);
      if (corrected === CORRUPT) continue;
      this.#report(sector, "one bit of a sector's stamp is flipped", "recoverable");
      return corrected;
    }
    return CORRUPT;
  }

  /**
   * Passes the records of the batch at `start` to the collector. Returns null if no batch with a valid checksum starts
   * there.
   */
  #batchAt(start: number, chain: number): { readonly chain: number; readonly sectorCount: number } | null {
    const header = headerAt(start);
    const length = this.#lengthAt(start);
    const sectorCount = sectorsFor(length);
    const owners = this.#owners.subarray(start, start + sectorCount);
    if (length < header + BATCH_HEADER_BYTES || owners.length < sectorCount || owners.includes(UNWRITTEN)) return null;
    const bytes = Buffer.allocUnsafe(length);
    for (let to = 0, at = start * SECTOR_BYTES; to < length; to += PAYLOAD_BYTES, at += SECTOR_BYTES) {
      this.#bytes.copy(bytes, to, at, at + Math.min(PAYLOAD_BYTES, length - to));
    }
    const covered = bytes.subarray(header + 4);
    const difference = crc32(covered, chain) ^ bytes.readUInt32LE(header);
    if (difference !== 0) {
      const bit = findFlippedBit(difference, covered.length);
      if (bit < 0) return null;
      if (bit < covered.length * 8) flipBit(covered, bit);
      this.#report(start, flippedBitText("a batch", covered.length), "recoverable");
    }
    if (start === 0) this.#checkLabel();
    if (owners.includes(CORRUPT)) this.#report(start, "a sector's stamp is corrupt", "recoverable");
    try {
      visitRecords(bytes, header + BATCH_HEADER_BYTES, length, this.#log);
    } catch (error) {
      if (!(error instanceof MalformedRecord)) throw error;
      this.#lose(start, start + sectorCount, error.message);
    }
    if (start === 0 && this.#log.head?.sequence === this.sequence) this.head = this.#log.head;
    return { chain: crc32(covered, chain), sectorCount };
  }

  /**
   * Returns the length of the batch at sector `start`. For a segment's first batch, the length includes the format
   * label at the start of the file. Corrects a single flipped bit in the length field, using the hash stored after that
   * field.
   */
  #lengthAt(start: number): number {
    const at = start * SECTOR_BYTES + headerAt(start);
    const stored = this.#bytes.readUInt32LE(at + 4);
    const check = this.#bytes.readUInt32LE(at + 8);
    for (let bit = -1; bit < 32; bit++) {
      const length = bit < 0 ? stored : (stored ^ (1 << bit)) >>> 0;
      if (mix(this.#salt, this.sequence, start, length) === check) return headerAt(start) + length;
    }
    return headerAt(start) + stored;
  }

  #checkLabel(): void {
    const label = this.#bytes.subarray(0, LABEL.length);
    if (label.equals(LABEL)) return;
    const version = label.toString("latin1", MAGIC_BYTES, LABEL.length - 1);
    const differences = [...label].map((byte, at) => byte ^ LABEL[at]!).filter((bits) => bits !== 0);
    const isOneBit = differences.length === 1 && (differences[0]! & (differences[0]! - 1)) === 0;
    const isOtherRelease = /^\d+$/.test(version) && version > FORMAT_VERSION && !isOneBit;
    if (isOtherRelease) throw new WalVersionError(this.path, version, FORMAT_VERSION);
    this.#report(0, "the segment's label is corrupt", "recoverable");
  }

  /**
   * Examines the segment's tail, where no batch is readable at or after `start`. A batch with unwritten sectors is a
   * torn write, not corruption.
   */
  #readTail(start: number): void {
    const owners = this.#owners;
    let end = start;
    while (end < owners.length && owners[end] !== UNWRITTEN) end++;
    const isComplete = end - start >= sectorsFor(this.#lengthAt(start));
    const isTorn = !isComplete && !owners.subarray(start, end).includes(CORRUPT) && end < owners.length;
    if (end > start && !isTorn) this.#lose(start, end, "a batch fails its checksum");
    const stray = owners.indexOf(CORRUPT, end);
    if (stray >= 0) this.#report(stray, "a sector that is not in use is corrupt", "recoverable");
  }

  #checkSize(): void {
    const sectorCount = this.#owners.length;
    const isCutInHead = this.head === null && this.#bytes.length % SECTOR_BYTES !== 0;
    if (!isCutInHead && (this.head === null || this.head.sectorCount === sectorCount)) return;
    const hasLostBatches = this.#owners.at(-1) !== UNWRITTEN;
    const detail = `the segment has ${this.#bytes.length} bytes, and was made with another size`;
    this.#report(sectorCount, detail, hasLostBatches ? "unreadable" : "recoverable");
    if (!hasLostBatches) return;
    this.hasLoss = true;
    this.#log.lose(Number.POSITIVE_INFINITY);
  }

  #lose(start: number, end: number, detail: string): void {
    this.hasLoss = true;
    this.#report(start, detail, "unreadable");
    const others = this.#owners.subarray(start + 1, end).filter((owner) => owner !== start);
    this.#log.lose(1 + others.length);
  }

  #report(sector: number, detail: string, severity: Corruption["severity"]): void {
    this.#log.report(this.path, sector * SECTOR_BYTES, detail, severity);
  }
}

function headerAt(start: number): number {
  return start === 0 ? LABEL.length : 0;
}

/** Collects the records of the readable batches. Unlike replay.ts, it continues after a gap. */
class LogCollector implements RecordVisitor {
  readonly corruptions: Corruption[] = [];
  metadata: Uint8Array | null = null;
  head: Head | null = null;
  readonly #entries: Entry[] = [];
  readonly #gaps: LogGap[] = [];
  #hardState: HardState | null = null;
  #mark: SnapshotMark | null = null;
  #lastIndex = 0;
  /**
   * Set after unreadable batches, until a later record shows where the log continues. Holds an upper bound on the
   * number of lost batches, and the log's last index and commit index before the loss.
   */
  #loss: { batchCountMax: number; readonly lastIndex: number; readonly commit: number } | null = null;

  report(path: string, offset: number, detail: string, severity: Corruption["severity"]): void {
    this.corruptions.push({ path, offset, detail, severity });
  }

  lose(batchCountMax: number): void {
    this.#loss ??= { batchCountMax: 0, lastIndex: this.#lastIndex, commit: this.#hardState?.commit ?? 0 };
    this.#loss.batchCountMax += batchCountMax;
  }

  onHead(head: Head): void {
    if (this.head !== null && head.lastIndex !== this.#lastIndex && this.#loss === null)
      this.lose(Number.POSITIVE_INFINITY);
    this.head = head;
    this.metadata ??= head.metadata;
    this.#hardState = head.hardState;
    this.#mark = head.mark;
    this.#continueAfter(head.lastIndex, head.hardState?.term ?? 0);
  }

  onEntry(type: EntryType, term: Term, index: Index, data: Uint8Array): void {
    this.#continueAfter(index - 1, term);
    this.#entries.push(new Entry(type, term, index, data));
    this.#lastIndex = index;
  }

  onHardState(state: HardState): void {
    this.#hardState = state;
  }

  onMark(mark: SnapshotMark, replacesLog: boolean): void {
    this.#mark = mark;
    if (!replacesLog) return;
    this.#entries.length = 0;
    this.#gaps.length = 0;
    this.#loss = null;
    this.#lastIndex = mark.index;
  }

  finish(): LogReading {
    const loss = this.#loss;
    const open = loss && { firstIndex: loss.lastIndex + 1, lastIndex: Infinity, batchCountMax: loss.batchCountMax };
    const { corruptions, metadata } = this;
    const lastIndex = Math.max(this.#lastIndex, this.#hardState?.commit ?? 0, this.#mark?.index ?? 0);
    const gaps = open === null ? this.#gaps : [...this.#gaps, open];
    return {
      corruptions,
      metadata,
      entries: this.#entries,
      hardState: this.#hardState,
      mark: this.#mark,
      lastIndex,
      gaps,
    };
  }

  /**
   * Records that the log ends at `index` in `term`. If batches were lost just before this point, this also ends the gap
   * that they left in the log.
   */
  #continueAfter(index: number, term: number): void {
    const entries = this.#entries;
    const loss = this.#loss;
    // If the term changed across the lost batches, one of those batches may have overwritten the entries that were
    // still uncommitted before the loss.
    const isOverwritable = loss !== null && (entries.at(-1)?.term ?? term) !== term;
    const keptIndex = Math.min(index, isOverwritable ? loss.commit : index, loss?.lastIndex ?? index);
    while (entries.length > 0 && entries.at(-1)!.index > keptIndex) entries.pop();
    if (loss !== null && keptIndex < index) {
      this.#gaps.push({ firstIndex: keptIndex + 1, lastIndex: index, batchCountMax: loss.batchCountMax });
    }
    this.#loss = null;
    this.#lastIndex = index;
  }
}

/**
 * Reclaims the disk space of records that compaction has dropped: selects the files worth rewriting, and copies their
 * live records into one new file.
 *
 * Files are rewritten, emptiest first, as long as dropped records make up more than a seventh of the database. When
 * keys are updated repeatedly, as in Kubernetes, a compaction leaves old files almost empty, so little is copied.
 *
 * Recompressing the records is most of the cost (bench/pods.ts). So the replacement of a single large file inherits
 * that file's dictionary, and the records are copied as they are stored. A dictionary holds samples of records that may
 * have been dropped. An inherited one therefore counts as dropped bytes, which makes a defragmentation replace it.
 */
import { assert, type Disk, NO_BYTES } from "@quorate/platform";
import type { RecordVisitor } from "../backend/storage.ts";
import type { BlockCursor } from "./block.ts";
import type { Catalog } from "./file-catalog.ts";
import { FileWriter } from "./file-writer.ts";
import type { RecordReader } from "./record-reader.ts";
import type { RevisionFile } from "./revision-file.ts";

const DROPPED_SHARE_MAX = 1 / 7;
/** The space of compacted records is not worth reclaiming while it is below this fraction of a full revision file. */
const WORTHWHILE_SHARE = 1 / 32;

/** True if compacted records take up enough of the database that files should be rewritten to reclaim the space. */
export function isWasteful(catalog: Catalog, fileBytes: number): boolean {
  const toleratedBytes = Math.max(catalog.total("sizeBytes") * DROPPED_SHARE_MAX, fileBytes * WORTHWHILE_SHARE);
  return catalog.total("droppedBytes") > toleratedBytes;
}

/**
 * Returns the files that are worth rewriting to reclaim space, emptiest first. For a defragmentation, that is every
 * file with a compacted record, because operators defragment to erase secrets from the disk.
 */
export function emptiestOf(files: readonly RevisionFile[], isDefragmenting: boolean): RevisionFile[] {
  const shareOf = (file: RevisionFile): number => file.droppedBytes / file.sizeBytes;
  const worthwhile = files.filter((file) => shareOf(file) > (isDefragmenting ? 0 : DROPPED_SHARE_MAX));
  return worthwhile.sort((one, other) => shareOf(other) - shareOf(one));
}

/** About this many files are written before a growing database's files reach their full size (`sealedBytesOf`). */
const SMALL_FILES = 16;

/**
 * True if the database has so many more files than its size needs that a rewrite should merge neighbors, even if their
 * records must then be recompressed.
 */
export function isFragmented(catalog: Catalog, fileBytes: number): boolean {
  const fullFiles = Math.floor(catalog.total("liveBytes") / fileBytes);
  return catalog.files.length > SMALL_FILES + 2 * fullFiles;
}

/** A dictionary is inherited only by records that take this many times its size on disk. */
const BYTES_PER_INHERITED_BYTE = 2;

/** True if the file's live records are large enough to justify keeping its dictionary. */
export function isDictionaryWorthKeeping({ dictionaryBytes, diskBytes, liveBytes, sizeBytes }: RevisionFile): boolean {
  const liveDiskBytes = ((diskBytes - dictionaryBytes) * liveBytes) / sizeBytes;
  // The dictionary alone must not make the new file worth rewriting again.
  const isBelowLimit = dictionaryBytes < liveBytes * DROPPED_SHARE_MAX;
  return dictionaryBytes > 0 && isBelowLimit && liveDiskBytes >= dictionaryBytes * BYTES_PER_INHERITED_BYTE;
}

/** Returns an upper bound on the bytes written by rewriting these files. */
export function neededBytesOf(files: readonly RevisionFile[]): number {
  return files.reduce((sum, file) => sum + Math.min(file.diskBytes, file.liveBytes), 0);
}

/**
 * Returns the files to rewrite together into one new file: `file` and its small neighbors. Combining them keeps
 * repeated rewrites from leaving many small files. A neighbor is included only if its live bytes are at most twice
 * those of the files selected so far. Because of this limit, each record is copied only a few times in total.
 */
export function withNeighbors(
  files: readonly RevisionFile[],
  file: RevisionFile,
  sealedBytes: number,
  mayMove: (file: RevisionFile) => boolean,
): RevisionFile[] {
  let start = files.indexOf(file);
  let end = start + 1;
  let { liveBytes } = file;
  const joins = (other: RevisionFile | undefined): boolean => {
    if (other === undefined || !mayMove(other) || liveBytes + other.liveBytes > sealedBytes) return false;
    if (other.liveBytes > 2 * liveBytes + sealedBytes * WORTHWHILE_SHARE) return false;
    liveBytes += other.liveBytes;
    return true;
  };
  for (;;) {
    if (joins(files[start - 1])) start--;
    else if (joins(files[end])) end++;
    else return files.slice(start, end);
  }
}

/**
 * Incrementally copies the live records of adjacent files into a new file. Database commits run between calls to
 * `step`, and such a commit might drop records that were already copied.
 */
export class Rewrite implements RecordVisitor {
  readonly sources: readonly RevisionFile[];
  /** The records dropped from the source files during the rewrite, in the format of StorageBatch.drops. */
  readonly drops: number[] = [];
  readonly #isInheriting: boolean;
  readonly #reader: RecordReader;
  readonly #writer: FileWriter;
  #nextSource = 0;
  #nextMain = 0;
  #nextSub = 0;
  /** The current call to `step` stops copying when the new file reaches this size. */
  #untilBytes = 0;

  /**
   * @param inherited the dictionary of the only source, if the new file inherits it; otherwise null. It is copied.
   */
  constructor(
    disk: Disk,
    directory: string,
    reader: RecordReader,
    sources: readonly RevisionFile[],
    to: RevisionFile,
    inherited: Uint8Array | null,
  ) {
    assert(inherited === null || sources.length === 1, "a dictionary is inherited from the only source");
    this.sources = sources;
    this.#reader = reader;
    this.#writer = new FileWriter(disk, directory, to, inherited ?? NO_BYTES);
    this.#isInheriting = inherited !== null;
    to.sizeBytes = inherited?.length ?? 0;
    to.droppedBytes = to.sizeBytes;
  }

  /** The new file. It has no blocks if all records were dropped before they were copied. */
  get file(): RevisionFile {
    return this.#writer.file;
  }

  /** The source file currently being read. */
  get source(): RevisionFile | undefined {
    return this.sources[this.#nextSource];
  }

  /**
   * Copies about `budgetBytes` of records to the new file. Returns false once all live records are copied and the new
   * file is fsynced. The file's directory entry is not fsynced.
   */
  step(budgetBytes: number): boolean {
    this.#untilBytes = this.file.sizeBytes + budgetBytes;
    for (; this.source !== undefined; this.#nextSource++) {
      const isComplete = this.#isInheriting
        ? this.#reader.scanStored(this.source, this.#nextMain, this.#nextSub, this.#copy)
        : this.#reader.scanFile(this.source, this.#nextMain, this.#nextSub, this);
      if (!isComplete) return true;
    }
    this.#writer.sync();
    return false;
  }

  /** Recompresses one record. Called by the file scan. */
  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    this.#writer.add(main, sub, isTombstone, bytes, start, end);
    return this.#advance(main, sub);
  }

  readonly #copy = (record: BlockCursor): boolean => {
    this.#writer.copy(record);
    return this.#advance(record.main, record.sub);
  };

  #advance(main: number, sub: number): boolean {
    this.#nextMain = main;
    this.#nextSub = sub + 1;
    return this.file.sizeBytes < this.#untilBytes;
  }

  close(): void {
    this.#writer.close();
  }
}

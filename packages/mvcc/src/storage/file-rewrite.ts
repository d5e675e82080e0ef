/**
 * Reclaims the disk space of records that compaction has dropped: selects the files worth rewriting, and copies their
 * live records into one new file.
 *
 * Files are rewritten, emptiest first, as long as dropped records make up more than a seventh of the database. When
 * keys are updated repeatedly, as in Kubernetes, a compaction leaves old files almost empty, so little is copied.
 *
 * Under heavy writes, rewriting is deferred until half of the database is dropped, if the volume has room for that.
 * Most records that an earlier rewrite would copy are dropped by one of the next compactions anyway (bench/pods.ts).
 */
import type { Disk } from "@quorate/platform";
import type { RecordVisitor, StorageBatch } from "../backend/storage.ts";
import type { Catalog } from "./file-catalog.ts";
import { FileWriter } from "./file-writer.ts";
import type { RecordReader } from "./record-reader.ts";
import type { RevisionFile } from "./revision-file.ts";

const DROPPED_SHARE_MAX = 1 / 7;
const DEFERRED_DROPPED_SHARE_MAX = 1 / 2;
/** Rewriting is deferred only while this many full revision files, and twice the database, fit into the free space. */
const DEFERRAL_FREE_FILES = 8;
/** The space of compacted records is not worth reclaiming while it is below this fraction of a full revision file. */
const WORTHWHILE_SHARE = 1 / 32;

/** True if compacted records take up enough of the database that files should be rewritten to reclaim the space. */
export function isWasteful(catalog: Catalog, fileBytes: number, isDeferring: boolean): boolean {
  const share = isDeferring ? DEFERRED_DROPPED_SHARE_MAX : DROPPED_SHARE_MAX;
  return catalog.total("droppedBytes") > Math.max(catalog.total("sizeBytes") * share, fileBytes * WORTHWHILE_SHARE);
}

/** True if the volume has so much free space that rewriting may be deferred under heavy writes. */
export function hasRoomToDefer(catalog: Catalog, fileBytes: number, freeBytes: number): boolean {
  return freeBytes >= 2 * catalog.total("diskBytes") + DEFERRAL_FREE_FILES * fileBytes;
}

/** A commit is triggered at least once a second, so a commit of this many bytes of records indicates heavy writes. */
const HEAVY_COMMIT_BYTES = 2 * 1024 * 1024;
/** Heavy writes have ended after this many smaller commits in a row. One is not enough: a caller may force a flush. */
const LIGHT_COMMITS = 4;

/** Tells from the sizes of recent commits whether the database is under heavy writes. */
export class WriteLoad {
  #lightCommits = LIGHT_COMMITS;

  get isHeavy(): boolean {
    return this.#lightCommits < LIGHT_COMMITS;
  }

  committing({ regions }: StorageBatch): void {
    const sizeBytes = regions.reduce((sum, { start, end }) => sum + end - start, 0);
    this.#lightCommits = sizeBytes >= HEAVY_COMMIT_BYTES ? 0 : this.#lightCommits + 1;
  }

  /** Notes that the writes have stopped. */
  idle(): void {
    this.#lightCommits = LIGHT_COMMITS;
  }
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
  readonly #reader: RecordReader;
  readonly #writer: FileWriter;
  #nextSource = 0;
  #nextMain = 0;
  #nextSub = 0;
  /** The current call to `step` stops copying when the new file reaches this size. */
  #untilBytes = 0;

  constructor(disk: Disk, directory: string, reader: RecordReader, sources: readonly RevisionFile[], to: RevisionFile) {
    this.sources = sources;
    this.#reader = reader;
    this.#writer = new FileWriter(disk, directory, to);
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
      if (!this.#reader.scanFile(this.source, this.#nextMain, this.#nextSub, this)) return true;
    }
    this.#writer.sync();
    return false;
  }

  /** Copies one record. Called by the file scan. */
  visit(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): boolean {
    this.#writer.add(main, sub, isTombstone, bytes, start, end);
    this.#nextMain = main;
    this.#nextSub = sub + 1;
    return this.file.sizeBytes < this.#untilBytes;
  }

  close(): void {
    this.#writer.close();
  }
}

/**
 * Gives back the space of dropped records: decides which files are worth it, and copies what lives in them into one new file.
 *
 * Files are rewritten while more than a seventh of the database is dropped, the emptiest first. Where keys are updated again and
 * again, as in Kubernetes, a compaction leaves old files all but empty, so little is copied.
 */
import type { Disk } from "@quorate/platform";
import type { RecordVisitor } from "../backend/storage.ts";
import type { Catalog } from "./file-catalog.ts";
import { FileWriter } from "./file-writer.ts";
import type { RecordReader } from "./record-reader.ts";
import type { RevisionFile } from "./revision-file.ts";

const DROPPED_SHARE_MAX = 1 / 7;
/** Less than this share of a full file is not worth the work. */
const WORTHWHILE_SHARE = 1 / 32;

/** Whether so much of the database is dropped that files should be rewritten. */
export function isWasteful(catalog: Catalog, fileBytes: number): boolean {
  const toleratedBytes = Math.max(catalog.total("sizeBytes") * DROPPED_SHARE_MAX, fileBytes * WORTHWHILE_SHARE);
  return catalog.total("droppedBytes") > toleratedBytes;
}

/**
 * The files that are worth rewriting, the emptiest first. For a defragmentation that is each with a dropped record: people run one to get
 * a secret off the disk.
 */
export function emptiestOf(files: readonly RevisionFile[], isDefragmenting: boolean): RevisionFile[] {
  const shareOf = (file: RevisionFile): number => file.droppedBytes / file.sizeBytes;
  const worthwhile = files.filter((file) => shareOf(file) > (isDefragmenting ? 0 : DROPPED_SHARE_MAX));
  return worthwhile.sort((one, other) => shareOf(other) - shareOf(one));
}

/** The most that rewriting these files writes. */
export function neededBytesOf(files: readonly RevisionFile[]): number {
  return files.reduce((sum, file) => sum + Math.min(file.diskBytes, file.liveBytes), 0);
}

/**
 * The file with those of its neighbours that are joined to it, so that files do not become ever smaller and more. A neighbour may
 * bring twice as much as there is already: a record is then copied for this reason only a few times in its life.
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

/** Copies the live records of neighbouring files, in steps. Commits go on between the steps, and may drop some that are copied. */
export class Rewrite implements RecordVisitor {
  readonly sources: readonly RevisionFile[];
  /** Records that were dropped from the sources meanwhile, as pairs like those of a batch. */
  readonly drops: number[] = [];
  readonly #reader: RecordReader;
  readonly #writer: FileWriter;
  #nextSource = 0;
  #nextMain = 0;
  #nextSub = 0;
  /** The step ends when the new file has this size. */
  #untilBytes = 0;

  constructor(disk: Disk, directory: string, reader: RecordReader, sources: readonly RevisionFile[], to: RevisionFile) {
    this.sources = sources;
    this.#reader = reader;
    this.#writer = new FileWriter(disk, directory, to);
  }

  /** The new file. It has no blocks if everything was dropped before its turn came. */
  get file(): RevisionFile {
    return this.#writer.file;
  }

  /** The source that is being read. */
  get source(): RevisionFile | undefined {
    return this.sources[this.#nextSource];
  }

  /** Copies about `budgetBytes`; false when all is copied and durable, apart from the new file's name. */
  step(budgetBytes: number): boolean {
    this.#untilBytes = this.file.sizeBytes + budgetBytes;
    for (; this.source !== undefined; this.#nextSource++) {
      if (!this.#reader.scanFile(this.source, this.#nextMain, this.#nextSub, this)) return true;
    }
    this.#writer.sync();
    return false;
  }

  /** Called by the scan. */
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

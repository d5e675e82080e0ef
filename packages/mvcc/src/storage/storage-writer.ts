/**
 * Makes all changes to an open database. It is synchronous, and meant for a thread of its own.
 *
 *     commit   append the records, sync ──▶ mark the dropped ones ──▶ append the edit to the manifest, sync
 *     tidy     delete files that the manifest has given up, and then
 *              the first that applies:  copy some more of the files being rewritten; at the end exchange them in the manifest
 *                                       give up files in which nothing lives
 *                                       begin to rewrite files in which little lives (file-rewrite.ts)
 *                                       replace a manifest that has grown long
 *
 * Invariants:
 *  - what an edit refers to is durable, with its name, before the edit is written;
 *  - a file is deleted only in a later request than the one that gave it up, so the reader has closed it by then. It is the last close
 *    that frees a file's space, and that takes too long for the event loop;
 *  - after an error the catalog here may be ahead of the manifest, so the writer is not asked again. Only a step of tidying may give
 *    up and go on, for want of room or because what it reads is damaged, while it has changed nothing;
 *  - a full volume is no such error if it shows in a write, and not in a sync. The writer then removes what the request has written and
 *    reads its catalog from the manifest again, as after a crash, so a later commit writes every byte of its batch.
 */
import type { DiskFile } from "@quorate/platform";
import { CompactedRevisionList } from "../backend/compacted-revision-list.ts";
import { FRAME_HEADER_BYTES, FrameView } from "../backend/record-frame.ts";
import { isInRange, type StorageBatch, StorageCorruptError, type UnreadableDrop } from "../backend/storage.ts";
import { removeUncommitted } from "./database-directory.ts";
import type { Catalog } from "./file-catalog.ts";
import { emptiestOf, isWasteful, neededBytesOf, Rewrite, withNeighbors } from "./file-rewrite.ts";
import { Appender, sealedBytesOf } from "./file-writer.ts";
import {
  appendEdit,
  MANIFEST,
  NEW_MANIFEST,
  putNewManifestInPlace,
  readManifest,
  writeNewManifest,
} from "./manifest.ts";
import { sectionOf, Tables } from "./metadata-tables.ts";
import { RecordReader } from "./record-reader.ts";
import type { RevisionFile } from "./revision-file.ts";
import {
  checkSpace,
  OutOfSpace,
  type SerializedError,
  type StorageDisk,
  serializeError,
  unlessFull,
  type WriterReport,
  type WriterRequest,
  type WriterResponse,
  type WriterSetup,
} from "./thread-protocol.ts";

/** These three are shares of a full file: 2 MiB, 256 KiB and 4 MiB unless that is made smaller. */
const STEP_SHARE = 1 / 64;
const MANIFEST_GROWTH_SHARE = 1 / 512;
/** Left free for commits and the log meanwhile. It is small, because on a disk that is filling up nothing else gives space back. */
const RESERVE_SHARE = 1 / 32;
/** A commit of more than this, 1 MiB, leaves as much free for the log, and looks at the free space each time it has written half of it. */
const SMALL_COMMIT_SHARE = 1 / 128;
/** A commit that did not fit is tried again when it has shrunk or space was freed, and at every so-manyth request: quotas do not show. */
const BLIND_RETRY_REQUESTS = 30;
/** Errors after which the same may succeed later. */
const RESOURCE_ERROR_CODES: readonly string[] = ["ENOSPC", "EDQUOT", "EFBIG", "EMFILE", "ENFILE"];

/** Answers the requests of one storage. It opens the database at the first. */
export class StorageWriter {
  readonly #platform: StorageDisk;
  readonly #setup: WriterSetup;
  #database: WritableDatabase | null = null;
  /** The last commit, if it did not fit. */
  #rejected: Rejection | null = null;

  constructor(platform: StorageDisk, setup: WriterSetup) {
    this.#platform = platform;
    this.#setup = setup;
  }

  /** Throws only broken invariants. */
  handle(request: WriterRequest): WriterResponse {
    try {
      this.#database ??= new WritableDatabase(this.#platform, this.#setup);
      return this.#handle(this.#database, request);
    } catch (error) {
      return { kind: "failed", problem: serializeError(error) };
    }
  }

  #handle(database: WritableDatabase, request: WriterRequest): WriterReport {
    const rejected = this.#rejected;
    if (request.kind === "commit" && rejected !== null && this.#shouldSkipRetry(request.batch, rejected)) {
      return database.report({ obstacle: rejected.problem });
    }
    try {
      if (request.kind === "commit") this.#rejected = null;
      return database.handle(request);
    } catch (error) {
      if (!(error instanceof OutOfSpace) || (request.kind === "commit" && !this.#setup.retriesCommits)) throw error;
      const problem = serializeError(error);
      this.#database = null;
      this.#database = database.rollBack(request.kind === "commit");
      if (request.kind === "commit") {
        this.#rejected = { problem, sizeBytes: keptBytesOf(request.batch), freeBytes: this.#freeBytes(), count: 0 };
      }
      return this.#database.report({ obstacle: problem });
    }
  }

  /** Trying a large batch writes until the volume is nearly full, which is not worth doing every second. */
  #shouldSkipRetry(batch: StorageBatch, rejected: Rejection): boolean {
    const smallBytes = this.#setup.fileBytes * SMALL_COMMIT_SHARE;
    if (rejected.sizeBytes <= smallBytes || ++rejected.count >= BLIND_RETRY_REQUESTS) return false;
    return this.#freeBytes() <= rejected.freeBytes && keptBytesOf(batch) >= rejected.sizeBytes;
  }

  #freeBytes(): number {
    return this.#platform.disk.spaceOf(this.#setup.directory).writableBytes;
  }

  /** Never throws: everything committed is durable already, and the next start removes what is left over. */
  close(): void {
    try {
      this.#database?.close();
    } catch (error) {
      serializeError(error);
    }
  }
}

interface Rejection {
  readonly problem: SerializedError;
  /** The size of the batch's records, and what the volume had free. */
  readonly sizeBytes: number;
  readonly freeBytes: number;
  /** Commits that were rejected since without being tried. */
  count: number;
}

type Change = Partial<Pick<WriterReport, "edit" | "section" | "obstacle">>;

interface NewManifest {
  readonly section: Uint8Array;
  readonly sizeBytes: number;
}

class WritableDatabase {
  readonly #platform: StorageDisk;
  readonly #directory: string;
  readonly #fileBytes: number;
  readonly #catalog: Catalog;
  readonly #reader: RecordReader;
  readonly #appender: Appender;
  #manifest: DiskFile;
  #manifestBytes: number;
  /** The manifest's size when it had one edit. */
  #baseManifestBytes: number;
  #rewrite: Rewrite | null = null;
  /** Files that the manifest has given up. */
  readonly #obsolete: RevisionFile[] = [];
  /** Files that could not be read. They stay as they are. */
  readonly #corruptFiles = new Set<RevisionFile>();
  /** A defragmentation rewrites the files with lower ids, so that it ends whatever is dropped meanwhile. 0 if there is none. */
  #defragmentedId = 0;
  /** Tidying has met a shortage, and waits for the next commit. */
  #isOutOfResources = false;
  /** Size of the records of the last commit. The step after it copies as much: tidying keeps pace with any load. */
  #committedBytes = 0;

  constructor(platform: StorageDisk, { directory, manifestBytes, fileBytes }: WriterSetup) {
    const { disk } = platform;
    const { catalog, firstEnd } = readManifest(disk, directory, manifestBytes);
    this.#platform = platform;
    this.#directory = directory;
    this.#fileBytes = fileBytes;
    this.#catalog = catalog;
    this.#reader = new RecordReader({ disk, directory, catalog });
    this.#appender = new Appender(disk, directory, catalog, fileBytes);
    this.#manifest = disk.open(`${directory}/${MANIFEST}`, "write");
    this.#manifestBytes = manifestBytes;
    this.#baseManifestBytes = firstEnd;
  }

  handle(request: WriterRequest): WriterReport {
    if (request.kind === "defragment") this.#defragmentedId = this.#catalog.nextFileId;
    this.#isOutOfResources = false;
    const change = request.kind === "commit" ? this.#commit(request.batch) : this.#reclaim();
    return this.report(change);
  }

  /** Closes this after {@link OutOfSpace}, and opens the database as its manifest has it. Tidying goes on unless it was what failed. */
  rollBack(isCommit: boolean): WritableDatabase {
    // The torn edit goes first, and durably: it names files that are removed below.
    this.#manifest.truncate(this.#manifestBytes);
    this.close();
    const setup = { directory: this.#directory, manifestBytes: this.#manifestBytes, fileBytes: this.#fileBytes };
    const database = new WritableDatabase(this.#platform, setup);
    removeUncommitted(this.#platform.disk, this.#directory, database.#catalog);
    if (isCommit) database.#defragmentedId = this.#defragmentedId;
    else database.#isOutOfResources = true;
    return database;
  }

  report(change: Change): WriterReport {
    const isDefragmenting = this.#defragmentedId > 0;
    const isUntidy = this.#obsolete.length > 0 || isDefragmenting || (!this.#isOutOfResources && this.#hasWork());
    const manifestBytes = this.#manifestBytes;
    return {
      kind: "done",
      edit: null,
      section: null,
      obstacle: null,
      ...change,
      manifestBytes,
      isUntidy,
      isDefragmenting,
    };
  }

  close(): void {
    this.#appender.close();
    this.#reader.close();
    try {
      // For the confirmed end of the last commit.
      this.#manifest.sync();
    } finally {
      this.#manifest.close();
      this.#abandonRewrite();
      for (const file of this.#obsolete) this.#delete(file);
    }
  }

  #commit(batch: StorageBatch): Change {
    unlessFull(() => this.#append(batch));
    for (const drop of batch.unreadableDrops ?? []) this.#dropUnreadable(drop);
    this.#drop(batch.drops);
    return this.#persistEdit([], sectionOf(batch.changes));
  }

  #append(batch: StorageBatch): void {
    if (batch.regions.length > 0) this.#resumeLastFile();
    const smallBytes = this.#fileBytes * SMALL_COMMIT_SHARE;
    let checkAtBytes = smallBytes;
    this.#committedBytes = 0;
    forKeptRecords(batch, (frames, at) => {
      const from = at + FRAME_HEADER_BYTES;
      const sizeBytes = frames.sizeBytes(at);
      this.#committedBytes += FRAME_HEADER_BYTES + sizeBytes;
      if (this.#committedBytes > checkAtBytes) {
        const spareBytes = this.#platform.disk.spaceOf(this.#directory).writableBytes - smallBytes - sizeBytes;
        if (spareBytes < 0) throw new OutOfSpace(`no space left in ${this.#directory}`);
        checkAtBytes = this.#committedBytes + Math.max(smallBytes, spareBytes) / 2;
      }
      this.#appender.add(frames.main(at), frames.sub(at), frames.isTombstone(at), frames.bytes, from, from + sizeBytes);
    });
    this.#appender.sync();
  }

  /** Without this, each start and each rest would leave a small file. */
  #resumeLastFile(): void {
    const last = this.#catalog.files.at(-1);
    if (this.#appender.file !== null || last === undefined) return;
    if (last.sizeBytes >= sealedBytesOf(this.#catalog, this.#fileBytes)) return;
    if (this.#rewrite?.sources.includes(last) || this.#corruptFiles.has(last)) return;
    try {
      this.#appender.resume(this.#reader.dictionaryOf(last));
    } catch (error) {
      // New records go into a file of their own. Whoever reads this one reports it.
      if (!(error instanceof StorageCorruptError)) throw error;
    }
  }

  #drop(drops: ArrayLike<number>): void {
    for (let i = 0; i < drops.length; i += 2) {
      const file = this.#reader.drop(drops[i]!, drops[i + 1]! >>> 1, (drops[i + 1]! & 1) === 1);
      if (file !== null && this.#rewrite?.sources.includes(file)) this.#rewrite.drops.push(drops[i]!, drops[i + 1]!);
    }
  }

  #dropUnreadable({ path, records }: UnreadableDrop): void {
    const file = this.#catalog.files.find(({ name }) => path === `${this.#directory}/${name}`);
    if (file === undefined) {
      // A rewrite has copied the records before they were corrupted, into blocks that they share with others.
      const drops: number[] = [];
      this.#reader.scan(records.from.main, records.from.sub, {
        visit: (main, sub, isTombstone) =>
          isInRange({ main, sub }, records) && drops.push(main, sub * 2 + (isTombstone ? 1 : 0)) > 0,
      });
      return this.#drop(drops);
    }
    // A rewrite under way may have copied the records, and the file's dictionary may be what is corrupt.
    if (this.#rewrite?.sources.includes(file)) this.#abandonRewrite();
    if (this.#appender.file === file) this.#appender.close();
    file.dropBlocksIn(records);
    this.#corruptFiles.delete(file);
  }

  /** Makes the changes of the catalog durable. `removed` were taken out of it. */
  #persistEdit(removed: readonly RevisionFile[], section?: Uint8Array): Change {
    const edit = this.#catalog.takeEdit(removed, section);
    this.#manifestBytes = appendEdit(this.#manifest, this.#manifestBytes, edit);
    for (const file of removed) this.#reader.release(file);
    this.#obsolete.push(...removed);
    return { edit };
  }

  #hasWork(): boolean {
    const hasDeadFile = this.#catalog.files.some(isDead);
    return this.#rewrite !== null || hasDeadFile || this.#toRewrite().length > 0 || this.#isManifestLong();
  }

  #reclaim(): Change {
    // Deleting takes time by the size, so a step does it for about one full file.
    for (let leftBytes = this.#fileBytes; this.#obsolete.length > 0; ) {
      if (leftBytes <= 0) return {};
      const file = this.#obsolete.pop()!;
      this.#delete(file);
      leftBytes -= file.diskBytes;
    }
    if (this.#rewrite === null && this.#catalog.files.some(isDead)) return this.#retireDeadFiles();
    let manifest: NewManifest | null = null;
    try {
      this.#rewrite ??= this.#beginRewrite();
      const budgetBytes = Math.max(this.#fileBytes * STEP_SHARE, this.#committedBytes);
      this.#committedBytes = 0;
      if (this.#rewrite === null) manifest = this.#writeNewManifest();
      else if (this.#rewrite.step(budgetBytes)) return {};
    } catch (error) {
      return { obstacle: this.#abortReclaim(error) };
    }
    if (this.#rewrite !== null) return this.#finishRewrite(this.#rewrite);
    return manifest === null ? {} : this.#replaceManifest(manifest);
  }

  #retireDeadFiles(): Change {
    const { files } = this.#catalog;
    const dead = files.filter(isDead);
    if (dead.includes(this.#appender.file!)) this.#appender.close();
    for (const file of dead) files.splice(files.indexOf(file), 1);
    return this.#persistEdit(dead);
  }

  #toRewrite(): RevisionFile[] {
    const files = this.#catalog.files.filter((file) => !this.#corruptFiles.has(file));
    const older = emptiestOf(
      files.filter((file) => file.id < this.#defragmentedId),
      true,
    );
    return older.length > 0 || !isWasteful(this.#catalog, this.#fileBytes) ? older : emptiestOf(files, false);
  }

  /** Takes the emptiest file with its neighbours; where there is no room for that, the file that needs the least. */
  #beginRewrite(): Rewrite | null {
    const files = this.#toRewrite();
    if (files[0] === undefined) return null;
    const sealedBytes = sealedBytesOf(this.#catalog, this.#fileBytes);
    let sources = withNeighbors(this.#catalog.files, files[0], sealedBytes, (other) => !this.#corruptFiles.has(other));
    if (this.#platform.freeBytes(this.#directory) < 2 * neededBytesOf(sources) + this.#fileBytes * RESERVE_SHARE) {
      sources = files.sort((one, other) => neededBytesOf([one]) - neededBytesOf([other])).slice(0, 1);
    }
    this.#checkSpace("rewriting a file", neededBytesOf(sources));
    if (sources.includes(this.#appender.file!)) this.#appender.close();
    return new Rewrite(this.#platform.disk, this.#directory, this.#reader, sources, this.#catalog.newFile());
  }

  #finishRewrite({ sources, file, drops }: Rewrite): Change {
    this.#rewrite!.close();
    this.#rewrite = null;
    const { files } = this.#catalog;
    const hasRecords = file.blockCount > 0;
    if (hasRecords) this.#platform.disk.syncDirectory(this.#directory);
    else this.#obsolete.push(file);
    files.splice(files.indexOf(sources[0]!), sources.length, ...(hasRecords ? [file] : []));
    this.#drop(drops);
    return this.#persistEdit(sources);
  }

  /** Throws the error on unless tidying can do without the step that met it. */
  #abortReclaim(error: unknown): SerializedError {
    const problem = serializeError(error);
    if (problem.damage === undefined && !RESOURCE_ERROR_CODES.includes(problem.code)) throw error;
    if (problem.damage === undefined) this.#isOutOfResources = true;
    else this.#corruptFiles.add(this.#rewrite!.source!);
    this.#abandonRewrite();
    this.#delete({ name: NEW_MANIFEST });
    this.#defragmentedId = 0;
    return problem;
  }

  #abandonRewrite(): void {
    const rewrite = this.#rewrite;
    if (rewrite === null) return;
    this.#rewrite = null;
    rewrite.close();
    this.#delete(rewrite.file);
  }

  #isManifestLong(): boolean {
    const toleratedBytes = Math.max(this.#baseManifestBytes / 4, this.#fileBytes * MANIFEST_GROWTH_SHARE);
    return this.#manifestBytes - this.#baseManifestBytes > toleratedBytes;
  }

  /** The last step of a defragmentation. Null if it is not due. */
  #writeNewManifest(): NewManifest | null {
    const isDue = this.#defragmentedId > 0 || this.#isManifestLong();
    this.#defragmentedId = 0;
    if (!isDue) return null;
    this.#checkSpace("a new manifest", this.#manifestBytes);
    const section = this.#catalog.tables.toSection();
    return {
      section,
      sizeBytes: writeNewManifest(this.#platform.disk, this.#directory, this.#catalog.toEdit(section)),
    };
  }

  #replaceManifest({ section, sizeBytes }: NewManifest): Change {
    const { disk } = this.#platform;
    putNewManifestInPlace(disk, this.#directory);
    this.#manifest.close();
    this.#manifest = disk.open(`${this.#directory}/${MANIFEST}`, "write");
    this.#manifestBytes = sizeBytes;
    this.#baseManifestBytes = sizeBytes;
    this.#catalog.tables = new Tables(section);
    return { section };
  }

  #checkSpace(purpose: string, neededBytes: number): void {
    const reserveBytes = Math.min(neededBytes, this.#fileBytes * RESERVE_SHARE);
    // Root may use what the file system keeps back: this work gives more than it takes.
    const { disk, freeBytes } = this.#platform;
    const space = disk.spaceOf(this.#directory);
    const reservedBlockBytes = space.writableBytes > space.freeBytes ? space.writableBytes - space.freeBytes : 0;
    const platform = { disk, freeBytes: (directory: string) => freeBytes(directory) + reservedBlockBytes };
    checkSpace(platform, this.#directory, { purpose, neededBytes, reserveBytes });
  }

  #delete(file: Pick<RevisionFile, "name">): void {
    const path = `${this.#directory}/${file.name}`;
    if (this.#platform.disk.exists(path)) this.#platform.disk.remove(path);
  }
}

/**
 * Visits the records of a batch, except those that it drops itself. Leaving those out is what lets a compaction shrink a batch that the
 * volume has no space for.
 */
function forKeptRecords({ regions, drops }: StorageBatch, visit: (frames: FrameView, at: number) => void): void {
  let dropped: CompactedRevisionList | null = null;
  for (const { shared, start, end } of regions) {
    const frames = new FrameView(shared);
    dropped ??= dropsFrom(frames.main(start), drops);
    for (let at = start; at < end; at = frames.next(at)) {
      if (!dropped.has(frames.main(at), frames.sub(at), frames.isTombstone(at))) visit(frames, at);
    }
  }
}

function dropsFrom(main: number, drops: ArrayLike<number>): CompactedRevisionList {
  const list = new CompactedRevisionList();
  for (let i = 0; i < drops.length; i += 2) {
    if (drops[i]! >= main) list.add(drops[i]!, drops[i + 1]! >>> 1, (drops[i + 1]! & 1) === 1);
  }
  return list;
}

function keptBytesOf(batch: StorageBatch): number {
  let total = 0;
  forKeptRecords(batch, (frames, at) => {
    total += frames.sizeBytes(at);
  });
  return total;
}

function isDead(file: RevisionFile): boolean {
  return file.liveBytes === 0;
}

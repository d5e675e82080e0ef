/**
 * Performs all writes to an open database. It is synchronous and meant to run on its own thread. The manifest is the
 * database's journal, and each of its entries is an edit to the catalog (the list of files and blocks, plus the
 * metadata tables). There are two main requests:
 *
 *     commit   append the records, fsync ──▶ mark the dropped records ──▶ append the edit to the manifest, fsync
 *     tidy     reclaim space: delete files that were removed from the manifest, and then do
 *              the first that applies:  continue the current rewrite; when done, swap the files in the manifest
 *                                       remove files with no live records from the manifest
 *                                       start rewriting files with few live records (file-rewrite.ts)
 *                                       replace a manifest that has grown long
 *
 * The order of file operations, and the handling of errors:
 * - Files that an edit references are durable, including their directory entries, before the edit is written.
 * - A file is deleted in a later request than the one that removed it from the manifest, so the reading thread has
 *   closed it by then. This matters because the last close frees a file's space, which is too slow for the event loop.
 * - After an error the catalog may be ahead of the manifest, so the writer gets no more requests. The exception is a
 *   reclamation step that meets a resource shortage or corrupt input before it has changed anything. Such a step
 *   aborts, and the writer stays usable.
 */
import { assert, type DiskFile, nullOnError } from "@quorate/platform";
import { type DigestRequest, isInRange, StorageCorruptError, type UnreadableDrop } from "../backend/storage.ts";
import { BatchAppender } from "./batch-appender.ts";
import { CRC_CACHE } from "./crc-cache.ts";
import { removeUncommitted } from "./database-directory.ts";
import type { Catalog } from "./file-catalog.ts";
import {
  emptiestOf,
  isDictionaryWorthKeeping,
  isFragmented,
  isWasteful,
  neededBytesOf,
  Rewrite,
  withNeighbors,
} from "./file-rewrite.ts";
import { Appender, sealedBytesOf } from "./file-writer.ts";
import {
  appendEdit,
  MANIFEST,
  NEW_MANIFEST,
  putNewManifestInPlace,
  readManifest,
  writeNewManifest,
} from "./manifest.ts";
import { Tables } from "./metadata-tables.ts";
import { DIGEST_OVERHEAD_BYTES, RecordDigester } from "./record-digester.ts";
import { RecordReader } from "./record-reader.ts";
import type { RevisionFile } from "./revision-file.ts";
import {
  checkSpace,
  type SerializedError,
  type StorageDisk,
  serializeError,
  unlessFull,
  type WriterBatch,
  type WriterReport,
  type WriterRequest,
  type WriterSetup,
} from "./thread-protocol.ts";

/**
 * The bytes copied per step of space reclamation, as a fraction of a full revision file: 2 MiB by default.
 *
 * `MANIFEST_GROWTH_SHARE` is also a fraction of a full revision file. It sets how much the manifest (the database's
 * journal) may grow before it is rewritten: 256 KiB by default.
 */
const STEP_SHARE = 1 / 64;
const MANIFEST_GROWTH_SHARE = 1 / 512;
/**
 * The bytes digested per request, as a fraction of a full revision file: 8 MiB by default. After a commit, a request
 * digests at least a multiple of what was committed, so that a compaction keeps up with back-to-back commits.
 */
const DIGEST_SHARE = 1 / 16;
const DIGESTS_PER_WRITE = 3;
/**
 * The disk space that space reclamation leaves free for commits and the WAL, as a fraction of a full revision file: 4
 * MiB by default. The reserve is small, because only reclamation can free a disk that is filling up.
 */
const RESERVE_SHARE = 1 / 32;
/**
 * The size limit of a small commit, as a fraction of a full revision file: 1 MiB by default. A larger commit must leave
 * this much disk space free for the WAL. While such a commit is being written, the free space is rechecked each time
 * the commit has used half of the space that was available.
 */
export const SMALL_COMMIT_SHARE: number = 1 / 128;
/** The error codes for resource exhaustion, after which a retry may succeed. */
const RESOURCE_ERROR_CODES: readonly string[] = ["ENOSPC", "EDQUOT", "EFBIG", "EMFILE", "ENFILE"];

type Change = Partial<Pick<WriterReport, "edit" | "section" | "obstacle" | "digests" | "needsTombstones">>;

interface NewManifest {
  readonly section: Uint8Array;
  readonly sizeBytes: number;
}

export class WritableDatabase {
  readonly #platform: StorageDisk;
  readonly #directory: string;
  readonly #fileBytes: number;
  readonly #catalog: Catalog;
  readonly #reader: RecordReader;
  readonly #appender: Appender;
  /** Null after a failure to replace the manifest. */
  #manifest: DiskFile | null;
  #manifestBytes: number;
  /**
   * The size of the manifest (the database's journal) when it was last written from scratch, before any commits were
   * appended.
   */
  #baseManifestBytes: number;
  /** The commit whose records are being appended. Between requests, it is one that needs tombstones. */
  #appending: BatchAppender | null = null;
  #rewrite: Rewrite | null = null;
  /** Files that are no longer part of the database and are waiting to be deleted from the disk. */
  readonly #obsolete: RevisionFile[] = [];
  /** The revision files that could not be read. Space reclamation leaves these files untouched. */
  readonly #corruptFiles = new Set<RevisionFile>();
  /**
   * The running defragmentation rewrites only files with IDs below this one. The bound lets it terminate even while
   * compactions keep dropping records. 0 if no defragmentation is running.
   */
  #defragmentedId = 0;
  /** True if reclamation ran out of disk space or another resource, and is paused until the next commit. */
  #isOutOfResources = false;
  /**
   * The size of the last commit's records, in bytes. The next step of space reclamation copies at least as many bytes,
   * so that reclamation keeps up with any write load.
   */
  #committedBytes = 0;
  /** The work of digesting the last commit's records, in bytes; 0 if records were digested since. */
  #undigestedBytes = 0;
  #digester: RecordDigester | null = null;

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

  /** The batch of a commit that needs tombstones; otherwise null. */
  get unfinishedBatch(): WriterBatch | null {
    return this.#appending?.batch ?? null;
  }

  handle(request: WriterRequest): WriterReport {
    const isContinuation = request.kind === "tombstones";
    assert(isContinuation === (this.#appending !== null), "no request comes between the parts of a commit");
    if (isContinuation) return this.report(this.#continueCommit(request.bytes));
    if (request.kind === "digest") return this.report({ digests: this.#digest(request.range) });

    if (request.kind === "defragment") this.#beginDefragmentation();
    this.#isOutOfResources = false;
    const change = request.kind === "commit" ? this.#beginCommit(request.batch) : this.#reclaim();
    return this.report(change);
  }

  /**
   * Recovers from OutOfSpace: closes this instance and reopens the database at its last durable commit. Space
   * reclamation continues afterwards, unless reclamation itself ran out of space.
   */
  rollBack(isCommit: boolean): WritableDatabase {
    // First durably remove the partly written entry from the end of the manifest (the database's journal). That entry
    // references files that are deleted below.
    this.#manifest?.truncate(this.#manifestBytes);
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
      fileNames: this.#catalog.files.map(({ name }) => name),
      isUntidy,
      isDefragmenting,
    };
  }

  close(): void {
    this.#appender.close();
    this.#reader.close();
    try {
      // Fsync the header of the manifest (the database's journal). The header stores the offset up to which commits are
      // known to be durable.
      this.#manifest?.sync();
    } finally {
      this.#manifest?.close();
      this.#abandonRewrite();
      for (const file of this.#obsolete) this.#delete(file);
    }
  }

  saveCrcCache(): void {
    this.#digester?.saveCache();
  }

  #beginDefragmentation(): void {
    this.#defragmentedId = this.#catalog.nextFileId;

    // Operators defragment to erase secrets, and the cache has checksums of dropped records.
    this.#digester = null;

    // The database does not need this file, so a corrupt inode must not fail the storage.
    nullOnError(() => this.#delete({ name: CRC_CACHE }));
  }

  #beginCommit(batch: WriterBatch): Change {
    if (batch.regions.length > 0) unlessFull(() => this.#resumeLastFile());

    this.#appending = new BatchAppender(batch, {
      platform: this.#platform,
      directory: this.#directory,
      appender: this.#appender,
      smallBytes: this.#fileBytes * SMALL_COMMIT_SHARE,
    });
    return this.#continueCommit();
  }

  #continueCommit(tombstones?: Uint8Array): Change {
    const appending = this.#appending!;
    const isAppended = unlessFull(() => appending.append(tombstones));
    if (!isAppended) return { needsTombstones: true };

    const { batch } = appending;
    this.#appending = null;
    this.#committedBytes = appending.appendedBytes;
    this.#undigestedBytes = this.#committedBytes + batch.recordCount * DIGEST_OVERHEAD_BYTES;
    for (const drop of batch.unreadableDrops ?? []) this.#dropUnreadable(drop);
    this.#drop(batch.drops);

    return this.#persistEdit([], batch.changes);
  }

  #digest(range: DigestRequest): Float64Array {
    const budgetBytes = Math.max(this.#fileBytes * DIGEST_SHARE, this.#undigestedBytes * DIGESTS_PER_WRITE);
    this.#undigestedBytes = 0;

    const setup = { directory: this.#directory, fileBytes: this.#fileBytes };
    this.#digester ??= new RecordDigester(this.#platform, setup, this.#catalog, this.#reader);
    return this.#digester.digest(range, budgetBytes);
  }

  /** Reopens the last file for appending. Otherwise every restart and idle period would leave a small file behind. */
  #resumeLastFile(): void {
    const last = this.#catalog.files.at(-1);
    if (this.#appender.file !== null || last === undefined) return;
    if (last.sizeBytes >= sealedBytesOf(this.#catalog, this.#fileBytes)) return;
    if (this.#rewrite?.sources.includes(last) || this.#corruptFiles.has(last)) return;
    // If the last file is corrupt, new records go to a new file instead.
    const dictionary = this.#intactDictionaryOf(last);
    if (dictionary !== null) this.#appender.resume(dictionary);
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
      // The corrupt file has already been replaced: its records were copied to a new file while they were still intact.
      // In the new file they share blocks with other records, so drop them one by one instead of dropping whole blocks.
      const drops: number[] = [];
      this.#reader.scan(records.from.main, records.from.sub, {
        visit: (main, sub, isTombstone) =>
          isInRange({ main, sub }, records) && drops.push(main, sub * 2 + (isTombstone ? 1 : 0)) > 0,
      });
      return this.#drop(drops);
    }
    // Abandon any running file rewrite that may have copied the corrupt records. Also stop appending to the corrupt
    // file, because its compression dictionary may be corrupt too.
    if (this.#rewrite?.sources.includes(file)) this.#abandonRewrite();
    if (this.#appender.file === file) this.#appender.close();
    file.dropBlocksIn(records);
    this.#corruptFiles.delete(file);
  }

  /**
   * Durably appends the pending changes of the catalog (the list of files and blocks) to the manifest (the database's
   * journal). `removed` are the files that the caller took out of the catalog.
   */
  #persistEdit(removed: readonly RevisionFile[], section?: Uint8Array): Change {
    const edit = this.#catalog.takeEdit(removed, section);
    this.#manifestBytes = appendEdit(this.#manifest!, this.#manifestBytes, edit);
    for (const file of removed) this.#reader.release(file);
    this.#obsolete.push(...removed);
    return { edit };
  }

  #hasWork(): boolean {
    const hasDeadFile = this.#catalog.files.some(isDead);
    return this.#rewrite !== null || hasDeadFile || this.#toRewrite().length > 0 || this.#isManifestLong();
  }

  #reclaim(): Change {
    // Deleting a file takes time proportional to its size, so each call deletes only about as many bytes as one full
    // revision file holds.
    for (let leftBytes = this.#fileBytes; this.#obsolete.length > 0;) {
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

  /**
   * Starts rewriting the file with the smallest share of live data, together with its neighbors. If disk space is
   * short, picks the file whose rewrite needs the least space instead.
   */
  #beginRewrite(): Rewrite | null {
    const files = this.#toRewrite();
    if (files[0] === undefined) return null;
    const all = this.#catalog.files;
    let mayInherit = this.#defragmentedId === 0 && isDictionaryWorthKeeping(files[0]);
    const mayMerge = !mayInherit || isFragmented(this.#catalog, this.#fileBytes);
    const mayMove = (other: RevisionFile): boolean => mayMerge && !this.#corruptFiles.has(other);
    let sources = withNeighbors(all, files[0], sealedBytesOf(this.#catalog, this.#fileBytes), mayMove);
    if (this.#platform.freeBytes(this.#directory) < 2 * neededBytesOf(sources) + this.#fileBytes * RESERVE_SHARE) {
      sources = files.sort((one, other) => neededBytesOf([one]) - neededBytesOf([other])).slice(0, 1);
      mayInherit = false;
    }
    this.#checkSpace("rewriting a file", neededBytesOf(sources));
    if (sources.includes(this.#appender.file!)) this.#appender.close();
    const inherited = mayInherit && sources.length === 1 ? this.#intactDictionaryOf(sources[0]!) : null;
    return new Rewrite(this.#platform.disk, this.#directory, this.#reader, sources, this.#catalog.newFile(), inherited);
  }

  /** Returns the file's dictionary, or null if it is corrupt. That corruption is reported when a record is next read. */
  #intactDictionaryOf(file: RevisionFile): Uint8Array | null {
    try {
      return this.#reader.dictionaryOf(file);
    } catch (error) {
      if (!(error instanceof StorageCorruptError)) throw error;
      return null;
    }
  }

  #finishRewrite({ sources, file, drops }: Rewrite): Change {
    this.#rewrite!.close();
    this.#rewrite = null;
    const { files } = this.#catalog;
    const hasRecords = file.blockCount > 0;
    // Fail if another program has deleted the new file, because the sources then have the only copy.
    if (hasRecords) this.#platform.disk.open(`${this.#directory}/${file.name}`, "read").close();
    if (hasRecords) this.#platform.disk.syncDirectory(this.#directory);
    else this.#obsolete.push(file);
    files.splice(files.indexOf(sources[0]!), sources.length, ...(hasRecords ? [file] : []));
    this.#drop(drops);
    return this.#persistEdit(sources);
  }

  /** Aborts the current reclamation step after corruption or a resource shortage. Rethrows any other error. */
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

  /**
   * Writes a new manifest (the database's journal) if the current one has grown long, or as the last step of a
   * defragmentation. Returns null if no new manifest is needed.
   */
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
    this.#manifest!.close();
    this.#manifest = null;
    putNewManifestInPlace(disk, this.#directory);
    this.#manifest = disk.open(`${this.#directory}/${MANIFEST}`, "write");
    this.#manifestBytes = sizeBytes;
    this.#baseManifestBytes = sizeBytes;
    this.#catalog.tables = new Tables(section);
    return { section };
  }

  #checkSpace(purpose: string, neededBytes: number): void {
    const reserveBytes = Math.min(neededBytes, this.#fileBytes * RESERVE_SHARE);
    // When running as root, count the file system's reserved blocks as free space too, since space reclamation frees
    // more space than it uses.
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

function isDead(file: RevisionFile): boolean {
  return file.liveBytes === 0;
}

/** Appends records to revision files. Nothing of it counts before the manifest says so. */
import { crc32 } from "node:zlib";
import { type Disk, type DiskFile, NO_BYTES } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import { appendChecksum, isFull, writeContents } from "./block.ts";
import { Compressor } from "./compression.ts";
import type { Catalog } from "./file-catalog.ts";
import type { RevisionFile } from "./revision-file.ts";

/**
 * Bytes are written and synced in portions of this size. The log's writes wait behind ours in the disk's queue, and a client waits
 * for the log.
 */
const SYNC_INTERVAL_BYTES = 512 * 1024;

/** Appends to one file, and keeps its {@link RevisionFile} up to date. After an error both are of no more use. */
export class FileWriter {
  readonly file: RevisionFile;
  readonly #handle: DiskFile;
  readonly #compressor: Compressor;
  /** Blocks that are not written yet; the last may be open. */
  #pending = new Writer();
  #pendingOffset: number;
  /** The open block: where it begins in `#pending`, its first revision, and its records so far. */
  #blockStart = 0;
  #firstMain = 0;
  #firstSub = 0;
  #recordCount = 0;
  #isSynced = true;

  /** Creates the file if it has no blocks yet; otherwise goes on behind them, with the dictionary that it has. */
  constructor(disk: Disk, directory: string, file: RevisionFile, dictionary: Uint8Array = NO_BYTES) {
    this.file = file;
    this.#handle = disk.open(`${directory}/${file.name}`, file.blockCount === 0 ? "create" : "write");
    this.#compressor = new Compressor(dictionary);
    this.#pendingOffset = file.endOffset;
  }

  /** Adds a record greater than all before; its bytes are borrowed until return. Hot: bench/put.ts. */
  add(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): void {
    const pending = this.#pending;
    if (this.#recordCount === 0) {
      this.#firstMain = main;
      this.#firstSub = sub;
    }
    pending.varint(this.#recordCount === 0 ? main : main - this.file.lastMain);
    pending.varint(sub * 2 + (isTombstone ? 1 : 0));
    writeContents(pending, this.#compressor, bytes, start, end);
    this.file.addRecord(main, sub, end - start);
    this.#isSynced = false;
    if (!isFull(pending.position - this.#blockStart, ++this.#recordCount)) return;
    this.#endBlock();
    if (pending.position >= SYNC_INTERVAL_BYTES) this.sync();
  }

  /** Makes everything that was added durable, apart from a new file's name. The next record begins another block. */
  sync(): void {
    if (this.#isSynced) return;
    const { file } = this;
    if (this.#recordCount > 0) this.#endBlock();
    const { dictionary } = this.#compressor;
    if (dictionary.length > file.dictionaryBytes) {
      this.#handle.write(dictionary, file.dictionaryBytes, dictionary.length, file.dictionaryBytes);
      file.dictionaryChecksum = crc32(dictionary.subarray(file.dictionaryBytes), file.dictionaryChecksum);
      file.dictionaryBytes = dictionary.length;
    }
    this.#handle.write(this.#pending.buffer, 0, this.#pending.position, this.#pendingOffset);
    this.#handle.sync();
    this.#isSynced = true;
    this.#pendingOffset = file.endOffset;
    this.#blockStart = 0;
    // A large record does not leave its memory behind.
    if (this.#pending.buffer.length > 4 * SYNC_INTERVAL_BYTES) this.#pending = new Writer();
    else this.#pending.reset();
  }

  close(): void {
    this.#handle.close();
  }

  #endBlock(): void {
    const pending = this.#pending;
    appendChecksum(pending, this.#blockStart, this.file.id, this.file.endOffset);
    this.file.addBlock(this.#firstMain, this.#firstSub, pending.position - this.#blockStart, this.#recordCount);
    this.#blockStart = pending.position;
    this.#recordCount = 0;
  }
}

/** The size of a full file in a large database: 128 MiB of records, expanded. */
export const FILE_BYTES: number = 128 * 1024 * 1024;

/**
 * The size at which a file of this database is sealed: a quarter of what lives in it, between a sixteenth of `fileBytes` and all of
 * that. Rewriting a file needs room for it, which a small database on a small disk must have too.
 */
export function sealedBytesOf(catalog: Catalog, fileBytes: number): number {
  const liveBytes = catalog.total("sizeBytes") - catalog.total("droppedBytes");
  return Math.min(Math.max(liveBytes / 4, fileBytes / 16), fileBytes);
}

/** Appends to the end of a catalog, and begins another file when one is full. */
export class Appender {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #catalog: Catalog;
  readonly #fileBytes: number;
  #writer: FileWriter | null = null;
  #sealedBytes = 0;
  #hasNewName = false;

  constructor(disk: Disk, directory: string, catalog: Catalog, fileBytes: number) {
    this.#disk = disk;
    this.#directory = directory;
    this.#catalog = catalog;
    this.#fileBytes = fileBytes;
  }

  /** The file that the next record goes into; null if it begins one. */
  get file(): RevisionFile | null {
    return this.#writer?.file ?? null;
  }

  /** Goes on in the catalog's last file, which has this dictionary. */
  resume(dictionary: Uint8Array): void {
    this.#writer = new FileWriter(this.#disk, this.#directory, this.#catalog.files.at(-1)!, dictionary);
    this.#sealedBytes = sealedBytesOf(this.#catalog, this.#fileBytes);
  }

  /** As {@link FileWriter.add}. Throws an Error if the record is not greater than all before. */
  add(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): void {
    const { files } = this.#catalog;
    if (files.length > 0 && !files[files.length - 1]!.endsBefore(main, sub)) {
      throw new Error(`record ${main}/${sub} is not greater than the last one stored`);
    }
    if (this.#writer === null) {
      this.#writer = new FileWriter(this.#disk, this.#directory, this.#catalog.newFile());
      this.#sealedBytes = sealedBytesOf(this.#catalog, this.#fileBytes);
      this.#hasNewName = true;
      files.push(this.#writer.file);
    }
    this.#writer.add(main, sub, isTombstone, bytes, start, end);
    if (this.#writer.file.sizeBytes < this.#sealedBytes) return;
    this.#writer.sync();
    this.close();
  }

  /** Makes everything that was added durable. */
  sync(): void {
    this.#writer?.sync();
    if (this.#hasNewName) this.#disk.syncDirectory(this.#directory);
    this.#hasNewName = false;
  }

  /** Seals the file at hand as it was last synced. */
  close(): void {
    this.#writer?.close();
    this.#writer = null;
  }
}

/**
 * Appends records to revision files. The data counts as committed only once the manifest (the database's journal)
 * references it.
 */
import { crc32 } from "node:zlib";
import { type Disk, type DiskFile, NO_BYTES } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import { appendChecksum, type BlockCursor, copyContents, isFull, writeContents } from "./block.ts";
import { Compressor } from "./compression.ts";
import type { Catalog } from "./file-catalog.ts";
import type { RevisionFile } from "./revision-file.ts";

/**
 * Data is written and fsynced in portions of this size. Larger portions would delay WAL writes to the same disk, which
 * clients wait for.
 */
const PORTION_BYTES = 512 * 1024;
/**
 * Each fsync of a growing file commits the file system's journal, which costs more than writing a portion. So a large
 * commit fsyncs less often as it goes: whenever it has doubled in size, and at least once per this many bytes. Commits
 * are large only while the WAL's own writes are large too (see the incompressible puts in bench/).
 */
const UNSYNCED_BYTES_MAX = 4 * 1024 * 1024;

/**
 * Appends records to one file and keeps the file's metadata ({@link RevisionFile}) up to date. After an error, both the
 * writer and the metadata must be discarded.
 */
export class FileWriter {
  readonly file: RevisionFile;
  readonly #handle: DiskFile;
  readonly #compressor: Compressor;
  /** The blocks not yet written to the file. The last may be incomplete. */
  #pending = new Writer();
  #pendingOffset: number;
  /** The incomplete block: its offset in `#pending`, its first revision, and its record count. */
  #blockStart = 0;
  #firstMain = 0;
  #firstSub = 0;
  #recordCount = 0;
  #isSynced = true;
  /** The file's end at the last call to {@link sync}, and the offset from which the next portion is also fsynced. */
  #commitOffset: number;
  #syncOffset = 0;

  /**
   * Creates the file if it has no blocks yet, and otherwise appends to it. `dictionary` is the file's dictionary, or the
   * one that a new file starts with.
   */
  constructor(disk: Disk, directory: string, file: RevisionFile, dictionary: Uint8Array = NO_BYTES) {
    this.file = file;
    this.#handle = disk.open(`${directory}/${file.name}`, file.blockCount === 0 ? "create" : "write");
    this.#compressor = new Compressor(dictionary);
    this.#pendingOffset = file.endOffset;
    this.#commitOffset = file.endOffset;
  }

  /**
   * Appends a record, which must be newer than all previous records. `bytes` is not retained after the call returns.
   * Hot path: see bench/put.ts.
   */
  add(main: number, sub: number, isTombstone: boolean, bytes: Uint8Array, start: number, end: number): void {
    this.#beginRecord(main, sub, isTombstone);
    writeContents(this.#pending, this.#compressor, bytes, start, end);
    this.#endRecord(main, sub, end - start);
  }

  /** Like {@link add}, for a stored record of the file with whose dictionary this file has started. */
  copy(record: BlockCursor): void {
    this.#beginRecord(record.main, record.sub, record.isTombstone);
    copyContents(this.#pending, record);
    this.#endRecord(record.main, record.sub, record.sizeBytes);
  }

  #beginRecord(main: number, sub: number, isTombstone: boolean): void {
    const pending = this.#pending;
    if (this.#recordCount === 0) {
      this.#firstMain = main;
      this.#firstSub = sub;
    }
    pending.varint(this.#recordCount === 0 ? main : main - this.file.lastMain);
    pending.varint(sub * 2 + (isTombstone ? 1 : 0));
  }

  #endRecord(main: number, sub: number, sizeBytes: number): void {
    const pending = this.#pending;
    this.file.addRecord(main, sub, sizeBytes);
    this.#isSynced = false;
    if (!isFull(pending.position - this.#blockStart, ++this.#recordCount)) return;
    this.#endBlock();
    if (pending.position < PORTION_BYTES) return;
    this.#write();
    const { endOffset } = this.file;
    if (endOffset < this.#syncOffset) return;
    this.#syncOffset = endOffset + Math.min(endOffset - this.#commitOffset, UNSYNCED_BYTES_MAX);
    this.#handle.sync();
  }

  /** Writes and fsyncs all added records, but not a new file's directory entry. The next record starts a new block. */
  sync(): void {
    if (this.#isSynced) return;
    if (this.#recordCount > 0) this.#endBlock();
    this.#write();
    this.#handle.sync();
    this.#isSynced = true;
    this.#commitOffset = this.file.endOffset;
    this.#syncOffset = 0;
  }

  close(): void {
    this.#handle.close();
  }

  /** Writes the pending blocks, which must be complete, and the part of the dictionary that the file lacks. */
  #write(): void {
    const { file } = this;
    const { dictionary } = this.#compressor;
    if (dictionary.length > file.dictionaryBytes) {
      this.#handle.write(dictionary, file.dictionaryBytes, dictionary.length, file.dictionaryBytes);
      file.dictionaryChecksum = crc32(dictionary.subarray(file.dictionaryBytes), file.dictionaryChecksum);
      file.dictionaryBytes = dictionary.length;
    }
    this.#handle.write(this.#pending.buffer, 0, this.#pending.position, this.#pendingOffset);
    this.#pendingOffset = file.endOffset;
    this.#blockStart = 0;
    // Release the buffer if a large record has inflated it.
    if (this.#pending.buffer.length > 4 * PORTION_BYTES) this.#pending = new Writer();
    else this.#pending.reset();
  }

  #endBlock(): void {
    const pending = this.#pending;
    appendChecksum(pending, this.#blockStart, this.file.id, this.file.endOffset);
    this.file.addBlock(this.#firstMain, this.#firstSub, pending.position - this.#blockStart, this.#recordCount);
    this.#blockStart = pending.position;
    this.#recordCount = 0;
  }
}

/** The size of a full revision file in a large database: 128 MiB of uncompressed records. */
export const FILE_BYTES: number = 128 * 1024 * 1024;

/**
 * Returns the size at which a revision file is full: a quarter of the database's live bytes, clamped to [fileBytes /
 * 16, fileBytes]. Rewriting a file needs as much free space as the file's size, so a small database on a small disk
 * uses small files.
 */
export function sealedBytesOf(catalog: Catalog, fileBytes: number): number {
  const liveBytes = catalog.total("liveBytes");
  return Math.min(Math.max(liveBytes / 4, fileBytes / 16), fileBytes);
}

/** Appends records to the database's last revision file, and starts a new file when that one is full. */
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

  /** The file that receives the next record, or null if the next record starts a new file. */
  get file(): RevisionFile | null {
    return this.#writer?.file ?? null;
  }

  /** Reopens the database's last revision file for appending. `dictionary` is that file's compression dictionary. */
  resume(dictionary: Uint8Array): void {
    this.#writer = new FileWriter(this.#disk, this.#directory, this.#catalog.files.at(-1)!, dictionary);
    this.#sealedBytes = sealedBytesOf(this.#catalog, this.#fileBytes);
  }

  /** Like {@link FileWriter.add}. Throws if the record is not newer than all stored records. */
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

  /** Fsyncs all added records, and the directory if a file was created. */
  sync(): void {
    this.#writer?.sync();
    if (this.#hasNewName) this.#disk.syncDirectory(this.#directory);
    this.#hasNewName = false;
  }

  /** Closes the current file, discarding any records added since the last sync. */
  close(): void {
    this.#writer?.close();
    this.#writer = null;
  }
}

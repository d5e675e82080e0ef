/**
 * Fetches, decrypts and verifies the files of a plan, for the commands that read the past. Downloads and decrypted data
 * exist only in memory and in unlinked files, so nothing stays behind however the process exits.
 *
 * A file is called missing or corrupt only on evidence, because the user is then offered less data. Every other failure
 * makes it unreadable.
 */
import { setMaxListeners } from "node:events";
import { accessSync, closeSync, fstatSync, readSync, writeFileSync } from "node:fs";
import { backupOf, isEncryptedName } from "@quorate/backups/format/backup-names";
import { type BackupFiles, type FileAddress, UnusableFileError } from "@quorate/backups/reading/backup-files";
import type { BboltSource } from "@quorate/bbolt";
import { readTrailerSection, writeTrailerSection } from "@quorate/mvcc";
import { assert, type DiskFile, throwIfBroken } from "@quorate/platform";
import { type BytesDecrypter, bytesDecrypterFor } from "../offline-tools/encrypted-snapshot.ts";
import { CorruptFileError, DigestError, withFile } from "../offline-tools/errors.ts";
import { digestOfFile, SnapshotFile } from "../offline-tools/snapshot-file.ts";
import { NodeDisk } from "../system/disk.ts";
import { openUnlinked, pathOfDescriptor } from "../system/unlinked-file.ts";
import { type BackupDestination, isMissingFile } from "./destinations/destination.ts";
import { openForReading } from "./destinations/open-destination.ts";
import { fetchAhead } from "./fetch-ahead.ts";
import { CorruptIncrementError, decompress, verifiedBody } from "./increment-file.ts";

export interface DestinationFilesOptions {
  readonly environment: NodeJS.ProcessEnv;
  /** The age private keys for encrypted files. */
  readonly identities: readonly string[];
  /** The directory for temporary files. */
  readonly directory: string;
  /**
   * If true, files can be read twice, for which all stay on disk. Otherwise opening a backup closes the previous one,
   * and the function that returns an increment's body can be called only once.
   */
  readonly keepsAll: boolean;
  /** Called for each file, with a clause such as "reading increment 3 of 8". */
  readonly progress?: ((text: string) => void) | undefined;
  /** Called with a sentence if an overloaded server is waited for, at most once for each destination. */
  readonly onWait?: ((text: string) => void) | undefined;
}

/** A store that was built on an opened backup. */
export interface WritableStore {
  readonly backup: FileAddress;
  /** Writes the database, and returns its size in bytes. */
  write(sink: DiskFile): number;
}

export class DestinationFiles implements BackupFiles {
  readonly #options: DestinationFilesOptions;
  readonly #closed = new AbortController();
  /** The destinations by place. Each keeps its credentials and connections from one file to the next. */
  readonly #destinations = new Map<string, Promise<BackupDestination>>();
  /** The verified backups by {@link textOf}. */
  readonly #opened = new Map<string, SnapshotFile>();
  #decrypter: Promise<BytesDecrypter> | null = null;
  /** The descriptor of the unlinked file to which the compressed bodies of increments are appended. */
  #spool: number | null = null;

  /** The caller must {@link close} it. */
  constructor(options: DestinationFilesOptions) {
    this.#options = options;
    setMaxListeners(0, this.#closed.signal);
  }

  async open(backup: FileAddress): Promise<BboltSource> {
    const opened = this.#opened.get(textOf(backup));
    if (opened !== undefined) return opened;

    if (!this.#options.keepsAll) this.#closeBackups();
    this.#options.progress?.(`reading ${backup.name}`);

    try {
      const destination = await this.#destinationAt(backup.place);
      const path = destination.localPath(backup.name);
      const file = await (path === null ? this.#download(backup) : this.#openInPlace(backup, path));
      this.#opened.set(textOf(backup), file);
      return file;
    } catch (error) {
      throw unusable(backup, error);
    }
  }

  async *load(increments: readonly (FileAddress & { readonly sizeBytes: number })[]): AsyncGenerator<() => Buffer> {
    const bodies = fetchAhead(increments, (increment, signal) => this.#fetchBody(increment, signal));

    let index = 0;
    for await (const body of bodies) {
      this.#options.progress?.(`reading increment ${index + 1} of ${increments.length}`);
      yield this.#keep(increments[index]!, body);
      index++;
    }
  }

  /**
   * Writes `store` as a snapshot with its digest, durably into the new file `newPath`, and returns its path. Without
   * `newPath` it goes into an unlinked file, whose path is valid until the process exits. Only that one gets the CA that
   * its backup carries, which stays encrypted. Throws file system errors.
   */
  writeSnapshot(store: WritableStore, newPath?: string): string {
    const { backup } = store;
    const isUnlinked = newPath === undefined;
    const path = newPath ?? pathOfDescriptor(openUnlinked(this.#options.directory));
    const file = new NodeDisk().open(path, isUnlinked ? "write" : "create");
    try {
      const ca = isUnlinked ? readTrailerSection(backup.name, this.#openedFileOf(backup), "ca") : null;
      const databaseBytes = store.write(file);
      const sizeBytes = ca === null ? databaseBytes : writeTrailerSection(file, databaseBytes, "ca", ca);
      file.write(digestOfFile(file), 0, 32, sizeBytes);
      if (!isUnlinked) file.sync();
      return path;
    } finally {
      file.close();
    }
  }

  /** Aborts the requests, and frees the files. The object cannot be used afterwards. */
  close(): void {
    this.#closed.abort();
    this.#closeBackups();

    if (this.#spool !== null) closeSync(this.#spool);
    this.#spool = null;
  }

  #closeBackups(): void {
    for (const file of this.#opened.values()) file.close();
    this.#opened.clear();
  }

  #openedFileOf(backup: FileAddress): SnapshotFile {
    const file = this.#opened.get(textOf(backup));
    assert(file !== undefined, "a store is written while its backup is open");
    return file;
  }

  #destinationAt(place: string): Promise<BackupDestination> {
    const known = this.#destinations.get(place);
    if (known !== undefined) return known;

    const { environment, onWait } = this.#options;
    const destination = openForReading(place, environment, onWait, this.#closed.signal);
    this.#destinations.set(place, destination);
    return destination;
  }

  async *#read(file: FileAddress, signal?: AbortSignal): AsyncGenerator<Buffer> {
    const destination = await this.#destinationAt(file.place);
    try {
      yield* destination.read(file.name, signal);
    } catch (error) {
      throw unavailable(file, error);
    }
  }

  async #download(backup: FileAddress): Promise<SnapshotFile> {
    const descriptor = this.#createTemporaryFile();
    try {
      for await (const chunk of this.#read(backup)) writeFileSync(descriptor, chunk);
      return await this.#openVerified(backup, pathOfDescriptor(descriptor));
    } finally {
      closeSync(descriptor);
    }
  }

  async #openInPlace(backup: FileAddress, path: string): Promise<SnapshotFile> {
    try {
      withFile("open", path, () => accessSync(path));
    } catch (error) {
      throw unavailable(backup, error);
    }

    return this.#openVerified(backup, path);
  }

  async #openVerified(backup: FileAddress, path: string): Promise<SnapshotFile> {
    let file: SnapshotFile | undefined;
    try {
      file = await SnapshotFile.open(path, this.#options.identities, this.#options.directory);

      // A file that is not named like a backup may be a copy of etcd's database, which has no digest.
      const needsDigest = backupOf(backup.name) !== null;
      if (file.hasDigest) file.checkDigest();
      else if (needsDigest) throw new CorruptFileError("it is truncated");
      return file;
    } catch (error) {
      file?.close();
      if (error instanceof DigestError) throw unusable(backup, error, "its digest is wrong");

      // The path of a download means nothing to the user.
      const reason = (error as Error).message.replace(`${path} is `, "it is ").replace(path, () => textOf(backup));
      throw unusable(backup, error, reason);
    }
  }

  /** Resolves with the verified body, which is still compressed. */
  async #fetchBody(increment: FileAddress, signal: AbortSignal): Promise<Buffer> {
    try {
      const stored = await concatenate(this.#read(increment, signal));
      const contents = isEncryptedName(increment.name) ? await this.#decrypt(stored) : stored;
      return verifiedBody(increment.name, contents);
    } catch (error) {
      throw unusable(increment, error);
    }
  }

  async #decrypt(stored: Buffer): Promise<Buffer> {
    this.#decrypter ??= bytesDecrypterFor(this.#options.identities);
    const decrypt = await this.#decrypter;
    return decrypt(stored);
  }

  #keep(increment: FileAddress, body: Buffer): () => Buffer {
    try {
      const readCompressed = this.#options.keepsAll ? this.#appendToSpool(body) : readableOnce(body);
      return decompressing(increment, readCompressed);
    } catch (error) {
      throw unusable(increment, error);
    }
  }

  #appendToSpool(body: Buffer): () => Buffer {
    this.#spool ??= this.#createTemporaryFile();
    const position = fstatSync(this.#spool).size;
    writeFileSync(this.#spool, body);

    // The result must not refer to the body, which would then stay in memory.
    const { length } = body;
    return () => this.#readSpool(position, length);
  }

  #readSpool(position: number, length: number): Buffer {
    assert(this.#spool !== null, "an increment is read before its files are closed");
    const body = Buffer.allocUnsafeSlow(length);
    for (let at = 0; at < length;) at += readSync(this.#spool, body, at, length - at, position + at);
    return body;
  }

  #createTemporaryFile(): number {
    const { directory } = this.#options;
    return withFile("create a file in", directory, () => openUnlinked(directory));
  }
}

function textOf({ place, name }: FileAddress): string {
  return `${place}/${name}`;
}

async function concatenate(source: AsyncIterable<Buffer>): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for await (const chunk of source) chunks.push(chunk);
  return Buffer.concat(chunks);
}

/** The result releases the body when it is called, because the caller may keep the function. */
function readableOnce(body: Buffer): () => Buffer {
  const unread = [body];
  return () => {
    assert(unread.length > 0, "an increment is read twice only with keepsAll");
    return unread.pop()!;
  };
}

function decompressing(increment: FileAddress, readCompressed: () => Buffer): () => Buffer {
  return () => {
    try {
      return decompress(readCompressed());
    } catch (error) {
      throw unusable(increment, error);
    }
  };
}

/** Classifies an error of the destination. Anywhere else, ENOENT is about the directory for temporary files. */
function unavailable(file: FileAddress, cause: unknown): UnusableFileError {
  if (!isMissingFile(cause)) return unusable(file, cause);
  return new UnusableFileError(file, "missing", (cause as Error).message, { cause });
}

function unusable(file: FileAddress, cause: unknown, reason: string = (cause as Error).message): UnusableFileError {
  throwIfBroken(cause);
  if (cause instanceof UnusableFileError) return cause;

  const isCorrupt =
    cause instanceof CorruptFileError || cause instanceof CorruptIncrementError || cause instanceof DigestError;
  return new UnusableFileError(file, isCorrupt ? "corrupt" : "unreadable", reason, { cause });
}

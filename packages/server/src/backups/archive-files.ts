/**
 * Fetches, decrypts and verifies the backups and increments of a destination, for the commands that read the past
 * (backups/src/archive.ts). Downloads and decrypted data exist only as unlinked files once they are complete.
 */
import { randomUUID } from "node:crypto";
import { closeSync, readFileSync, readSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ArchiveFiles, ListedBackup } from "@quorate/backups/archive";
import { isEncryptedName } from "@quorate/backups/format/backup-names";
import type { Increment } from "@quorate/backups/format/increment-names";
import type { PastStore } from "@quorate/backups/reading/past-store";
import { readTrailerSection, writeTrailerSection } from "@quorate/mvcc";
import { throwIfBroken } from "@quorate/platform";
import { bytesDecrypterFor } from "../offline-tools/encrypted-snapshot.ts";
import { digestOfFile, SnapshotFile } from "../offline-tools/snapshot-file.ts";
import { NodeDisk } from "../system/disk.ts";
import { openUnlinked, pathOfDescriptor } from "../system/unlinked-file.ts";
import type { BackupDestination } from "./destinations/destination.ts";
import { decompress, verifiedBody } from "./increment-file.ts";

export interface ArchiveFilesOptions {
  /** The age private keys for encrypted files. */
  readonly identities: readonly string[];
  /** The directory for temporary files. */
  readonly directory: string;
  /** If true, files can be read twice, for which all stay on disk. Otherwise only the newest of each kind is kept. */
  readonly keepsAll: boolean;
  /** Called with the name of each file before it is fetched. */
  readonly progress?: ((text: string) => void) | undefined;
}

export class DestinationFiles implements ArchiveFiles {
  readonly #destination: BackupDestination;
  readonly #options: ArchiveFilesOptions;
  readonly #opened = new Map<ListedBackup, SnapshotFile>();
  /** The unlinked file to which the compressed bodies of increments are appended. */
  #spool: { readonly descriptor: number; sizeBytes: number } | null = null;

  /** The caller must {@link close} it. */
  constructor(destination: BackupDestination, options: ArchiveFilesOptions) {
    this.#destination = destination;
    this.#options = options;
  }

  async open(backup: ListedBackup): Promise<SnapshotFile> {
    const { identities, directory, keepsAll } = this.#options;
    if (!keepsAll) this.close();
    try {
      const file = await this.#fetched(backup.name, (path) => SnapshotFile.open(path, identities, directory));
      this.#opened.set(backup, file);
      // A file that is not named like a backup may be a copy of etcd's database, which has no digest.
      if (file.hasDigest) file.checkDigest();
      else if (backup.revision > 0) throw new Error("it is truncated");
      return file;
    } catch (error) {
      throwIfBroken(error);
      const { kind, message } = error as Error & { kind?: string };
      const reason = kind === "Digest" ? "its digest is wrong" : message.replace(/^\S*\/\S* is /, "it is ");
      throw new Error(`the backup ${backup.name} cannot be read: ${reason}`, { cause: error });
    }
  }

  async load({ name }: Increment): Promise<() => Buffer> {
    const stored = await this.#fetched(name, async (path) => readFileSync(path));
    const body = verifiedBody(
      name,
      isEncryptedName(name) ? await (await bytesDecrypterFor(this.#options.identities))(stored) : stored,
    );
    if (!this.#options.keepsAll) {
      // The caller may keep the function, but calls it only once.
      const unread = [body];
      return () => decompress(unread.pop()!);
    }
    this.#spool ??= { descriptor: openUnlinked(this.#options.directory), sizeBytes: 0 };
    writeFileSync(this.#spool.descriptor, body);
    this.#spool.sizeBytes += body.length;
    return spooled(this.#spool.descriptor, this.#spool.sizeBytes - body.length, body.length);
  }

  /**
   * Writes `store` as a snapshot with its digest, durably into the new file `newPath`, and returns its path. Without
   * `newPath` it goes into an unlinked file, whose path is valid until the process exits. Only that one gets the CA that
   * its backup carries, which stays encrypted. Throws file system errors.
   */
  writeSnapshot(store: PastStore, newPath?: string): string {
    const { backup } = store.base;
    const isUnlinked = newPath === undefined;
    const path = newPath ?? pathOfDescriptor(openUnlinked(this.#options.directory));
    const file = new NodeDisk().open(path, isUnlinked ? "write" : "create");
    try {
      const ca = isUnlinked ? readTrailerSection(backup.name, this.#opened.get(backup)!, "ca") : null;
      const databaseBytes = store.write(file);
      const sizeBytes = ca === null ? databaseBytes : writeTrailerSection(file, databaseBytes, "ca", ca);
      file.write(digestOfFile(file), 0, 32, sizeBytes);
      if (!isUnlinked) file.sync();
      return path;
    } finally {
      file.close();
    }
  }

  close(): void {
    for (const file of this.#opened.values()) file.close();
    this.#opened.clear();
    if (this.#spool !== null) closeSync(this.#spool.descriptor);
    this.#spool = null;
  }

  /** Calls `use` with the path of a file, which is downloaded if necessary and then removed. */
  async #fetched<Result>(name: string, use: (path: string) => Promise<Result>): Promise<Result> {
    const { text } = this.#destination;
    this.#options.progress?.(`reading ${name}`);
    if (!text.startsWith("s3://")) return use(join(text, name));
    const path = join(this.#options.directory, `quorate-${randomUUID()}`);
    const remove = (): void => rmSync(path, { force: true });
    const interrupted = (): never => process.exit(130);
    process.on("exit", remove);
    for (const signal of SIGNALS) process.on(signal, interrupted);
    try {
      await this.#destination.fetch(name, path);
      return await use(path);
    } finally {
      remove();
      process.off("exit", remove);
      for (const signal of SIGNALS) process.off(signal, interrupted);
    }
  }
}

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

/** This is a function of its own, so that the result does not keep the body in memory. */
function spooled(descriptor: number, position: number, length: number): () => Buffer {
  return () => {
    const compressed = Buffer.allocUnsafeSlow(length);
    for (let at = 0; at < length; ) at += readSync(descriptor, compressed, at, length - at, position + at);
    return decompress(compressed);
  };
}

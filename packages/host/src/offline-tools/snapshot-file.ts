/**
 * Reads a snapshot file: a bbolt database, followed by its SHA-256 digest if a client saved it from a member. A
 * database consists of whole pages, so the digest is present if the size is 32 bytes above a multiple of 512. A plain
 * copy of etcd's database file has no digest.
 *
 *     │ database: pages of 4096 bytes and more │ 32 bytes │
 */

import { createHash } from "node:crypto";
import { closeSync, fstatSync, openSync, readSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { BboltDamagedError, type BboltSource } from "@quorate/bbolt";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import {
  Backend,
  BboltStorage,
  noLeases,
  type SnapshotStatus,
  type Storage,
  Store,
  statusOfSnapshot,
} from "@quorate/mvcc";
import { type Log, silentLog } from "@quorate/platform";
import { checkMemory } from "../system/memory-check.ts";
import { pathOfDescriptor } from "../system/unlinked-file.ts";
import { type StoppedMemberOptions, withStoppedMember } from "./defrag-and-migrate.ts";
import { decryptToUnlinked } from "./encrypted-snapshot.ts";
import { DigestError, IntegrityError, withFile } from "./errors.ts";
import { foreignFormatOf, HEAD_BYTES, headOf, isAge, isGzip } from "./file-type-detection.ts";
import { gunzipToUnlinked } from "./gzipped-snapshot.ts";

const DIGEST_BYTES = 32;
const SECTOR_BYTES = 512;
const CHUNK_BYTES = 1024 * 1024;

/** An open, read-only snapshot file. Close it after use. */
export class SnapshotFile implements BboltSource {
  readonly path: string;
  /** A path to the plain snapshot, which is valid until the file is closed. */
  readonly plainPath: string;
  readonly #descriptor: number;

  /**
   * Opens a snapshot that may be gzipped. A gzipped one is decompressed into an unlinked file in `directory`, so that no
   * secrets remain on disk however the process exits. An encrypted one is decrypted in the same way, if the command
   * takes --identity and so passes `identities`. Rejects with FileError or RefusedError.
   */
  static async open(path: string, identities?: readonly string[], directory: string = tmpdir()): Promise<SnapshotFile> {
    const head = headOf(path);
    if (identities && isAge(head)) return new SnapshotFile(path, await decryptToUnlinked(path, identities, directory));
    return new SnapshotFile(path, isGzip(head) ? await gunzipToUnlinked(path, directory) : undefined);
  }

  /**
   * Opens an uncompressed snapshot. If `unpacked` is given, takes ownership of that descriptor instead.
   *
   * @throws FileError if the file cannot be opened or read.
   * @throws RefusedError if the file is an archive or has another known format.
   */
  constructor(path: string, unpacked?: number) {
    this.path = path;
    this.plainPath = unpacked === undefined ? path : pathOfDescriptor(unpacked);
    this.#descriptor = unpacked ?? withFile("open", path, () => openSync(path, "r"));
    try {
      const head = Buffer.alloc(Math.min(HEAD_BYTES, this.sizeBytes()));
      const format = foreignFormatOf(head.subarray(0, this.read(head, head.length, 0)));
      if (format !== null) throw new RefusedError(`${path} ${format}`);
    } catch (error) {
      this.close();
      throw error;
    }
  }

  sizeBytes(): number {
    return withFile("stat", this.path, () => fstatSync(this.#descriptor).size);
  }

  read(into: Uint8Array, length: number, position: number): number {
    checkMemory();

    let at = 0;
    while (at < length) {
      const from = position + at;
      const readBytes = withFile("read", this.path, () => readSync(this.#descriptor, into, at, length - at, from));
      if (readBytes === 0) break;
      at += readBytes;
    }
    return at;
  }

  get hasDigest(): boolean {
    return this.sizeBytes() % SECTOR_BYTES === DIGEST_BYTES;
  }

  /**
   * Reads the whole file, and compares the database's SHA-256 digest with the digest stored at the end of the file.
   *
   * @throws DigestError if the digest is missing or wrong.
   * @throws FileError if the file cannot be read.
   */
  checkDigest(): void {
    if (!this.hasDigest) throw new DigestError("snapshot missing hash but --skip-hash-check=false");
    const databaseBytes = this.sizeBytes() - DIGEST_BYTES;
    const expected = Buffer.alloc(DIGEST_BYTES);
    this.read(expected, DIGEST_BYTES, databaseBytes);
    const actual = digestOfFile(this, databaseBytes);
    if (actual.equals(expected)) return;
    throw new DigestError(`expected sha256 [${[...expected].join(" ")}], got [${[...actual].join(" ")}]`);
  }

  /**
   * Checks the digest, and logs a warning instead of throwing if it is wrong. Used by commands that only inspect the
   * file. Those commands tolerate a wrong digest because `etcdutl hashkv` writes to the files that it hashes, which
   * invalidates their digests.
   */
  warnOfDigest(log: Log): void {
    try {
      if (this.hasDigest) this.checkDigest();
    } catch (error) {
      if (!(error instanceof DigestError)) throw error;
      log.warn("the file is not what was saved; it cannot be restored", { path: this.path, error });
    }
  }

  /** Runs `work`, and then closes the file. */
  use<Result>(work: (source: SnapshotFile) => Result): Result {
    try {
      return work(this);
    } finally {
      this.close();
    }
  }

  close(): void {
    closeSync(this.#descriptor);
  }
}

/** Returns the SHA-256 of the first `sizeBytes` of a file. */
export function digestOfFile(file: BboltSource, sizeBytes: number = file.sizeBytes()): Buffer {
  const hash = createHash("sha256");
  const chunk = Buffer.allocUnsafeSlow(Math.min(CHUNK_BYTES, sizeBytes));
  for (let at = 0; at < sizeBytes; at += chunk.length)
    hash.update(chunk.subarray(0, file.read(chunk, Math.min(chunk.length, sizeBytes - at), at)));
  return hash.digest();
}

/**
 * `quorate utl snapshot status`. The file is opened read-only, because inspecting a backup must not change it.
 *
 * Verifies and summarizes a snapshot, or the database of a stopped etcd. Unlike etcdutl, it also warns about a wrong
 * digest. It holds the names of all keys. Rejects with FileError, RefusedError or IntegrityError.
 */
export async function snapshotStatus(path: string, log: Log): Promise<SnapshotStatus> {
  const source = await SnapshotFile.open(path);
  try {
    source.warnOfDigest(log);
    return statusOfSnapshot(source);
  } catch (error) {
    const { kind } = error as { kind?: string };
    const isCorruption = error instanceof BboltDamagedError || kind === "RecordCorrupt" || kind === "SnapshotKey";
    if (!isCorruption) throw error;
    // The message always reports 1 error, because we stop at the first error, whereas etcdutl counts them all.
    const text = `snapshot file integrity check failed. 1 errors found.\n${(error as Error).message}`;
    throw new IntegrityError(text, { cause: error });
  } finally {
    source.close();
  }
}

/** The result of HashKV, on a running member or on a copy of its data. */
export interface KeysHash {
  readonly hash: number;
  readonly hashRevision: number;
  /** The compaction revision, or -1 if the store was never compacted. */
  readonly compactRevision: number;
}

interface KeysHashOptions extends Omit<StoppedMemberOptions, "directory"> {
  /** A snapshot or database file, or a Quorate data directory. */
  readonly path: string;
  /** The revision to hash, or 0 for the latest. */
  readonly revision: number;
}

/**
 * `quorate utl hashkv`: computes the key-value hash up to a revision, the same one that members compare. It works on a
 * snapshot, the database of a stopped etcd, or a Quorate data directory. The files are only read, whereas etcdutl opens
 * them for writing.
 *
 * For a data directory it hashes the database, which is complete after a clean shutdown; after a crash the WAL may hold
 * newer entries. Rejects with FileError, SnapshotCorruptError, RefusedError, DirectoryLockError, CompactedError or
 * FutureRevisionError.
 */
export async function keysHashOf(options: KeysHashOptions): Promise<KeysHash> {
  const { path, revision, log } = options;
  if (withFile("stat", path, () => statSync(path).isDirectory()))
    return withStoppedMember({ ...options, directory: path }, (storage) => hashOf(storage, revision));
  return (await SnapshotFile.open(path)).use((source) => {
    source.warnOfDigest(log);
    return hashOf(new BboltStorage(path, source), revision);
  });
}

/** Opens the keys of a database for reading. */
export function storeOf(storage: Storage): Store {
  // Load all records in a single scan, because a scan of a bbolt file cannot be resumed.
  const restoreChunkRecords = Number.MAX_SAFE_INTEGER;
  return Store.open({ backend: new Backend({ storage }), leases: noLeases, log: silentLog, restoreChunkRecords });
}

function hashOf(storage: Storage, revision: number): KeysHash {
  const task = storeOf(storage).startHash(revision);
  while (task.step(Number.MAX_SAFE_INTEGER)) {
    // Each call of `step` hashes more keys, and returns false when all keys are hashed.
  }
  return { hash: task.hash, hashRevision: task.revision, compactRevision: task.compactRevision };
}

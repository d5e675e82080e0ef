/**
 * The status of a snapshot file, computed as `etcdutl snapshot status` does:
 *
 *     hash       crc32c( for each bucket by name: its name, then for each pair by key: key, value )
 *     revision   main revision of the last record          keys    keys whose last record is not a tombstone
 */

import { BboltReader, type BboltSource } from "@quorate/bbolt";
import { crc32c } from "@quorate/crc32c";
import { ShardedMap } from "@quorate/platform";
import { RecordView } from "../store/key-value.ts";
import { isRevisionKey, type Revision, readRevisionKey } from "./revision-key.ts";

export interface SnapshotStatus {
  readonly hash: number;
  readonly revision: number;
  readonly totalKeys: number;
  /** The size of the database in bytes, excluding the digest that may follow it in the file. */
  readonly sizeBytes: number;
  /** The storage version, such as "3.7.0". Empty for files from before etcd 3.6. */
  readonly storageVersion: string;
}

/**
 * Validates the whole file, then computes its status. Memory use grows with the number of keys.
 * @throws BboltDamagedError, RecordCorruptError
 */
export function statusOfSnapshot(source: BboltSource): SnapshotStatus {
  const reader = new BboltReader(source);
  reader.check();
  const counting = new KeyCount();
  let hash = 0;
  for (const name of reader.bucketNames()) {
    hash = crc32c(name, hash);
    const holdsRecords = Buffer.from(name).toString("latin1") === "key";
    reader.visit(name, {
      visit: (bytes, keyStart, keyEnd, valueEnd) => {
        // The value directly follows the key, so one call hashes both.
        hash = crc32c(bytes, hash, keyStart, valueEnd);
        if (holdsRecords) counting.take(bytes, keyStart, keyEnd, valueEnd);
        return true;
      },
    });
  }
  const version = reader.get(Buffer.from("meta"), Buffer.from("storageVersion"));
  return {
    hash,
    revision: counting.revision,
    totalKeys: counting.keys.size,
    sizeBytes: reader.sizeBytes,
    storageVersion: version === null ? "" : Buffer.from(version).toString(),
  };
}

class KeyCount {
  /** A Set would grow in one large allocation, which can abort a command beside a member. */
  readonly keys = new ShardedMap<string, true>();
  revision = 0;
  readonly #at: Revision = { main: 0, sub: 0, isTombstone: false };
  readonly #view = new RecordView();

  take(bytes: Uint8Array, keyStart: number, keyEnd: number, valueEnd: number): void {
    if (!isRevisionKey(bytes, keyStart, keyEnd)) {
      const hex = Buffer.from(bytes.subarray(keyStart, Math.min(keyEnd, keyStart + 64))).toString("hex");
      throw new SnapshotKeyError(hex);
    }
    readRevisionKey(bytes, keyStart, keyEnd, this.#at);
    const { main, sub, isTombstone } = this.#at;
    this.revision = main;
    // A snapshot restore writes an empty record to bump the revision. etcd counts that record as a key with an empty
    // name.
    let key = "";
    if (valueEnd > keyEnd) {
      const view = this.#view;
      view.parse(bytes, keyEnd, valueEnd, main, sub);
      key = Buffer.from(bytes.buffer, bytes.byteOffset + view.keyStart, view.keyLength).toString("latin1");
    }
    if (isTombstone) this.keys.delete(key);
    else this.keys.set(key, true);
  }
}

/** Thrown when a key in the bucket "key" is not a valid revision. */
export class SnapshotKeyError extends Error {
  readonly kind = "SnapshotKey";
  constructor(hex: string) {
    super(`cannot parse revision key: 0x${hex}`);
    this.name = "SnapshotKeyError";
  }
}

/**
 * Reads all versions of all keys in a snapshot file, for the commands `quorate get --from` and `quorate cluster merge`.
 * Memory use does not depend on the file size.
 */
import { KeyValue } from "@quorate/api/messages";
import { AuthStore } from "@quorate/auth";
import type { BboltSource } from "@quorate/bbolt";
import type { AuthContents } from "@quorate/lifecycle/disaster-recovery/auth-differences";
import { BboltStorage, storedCompactions } from "@quorate/mvcc";
import { MalformedMessage } from "@quorate/protobuf";
import { IntegrityError } from "./errors.ts";
import { SnapshotFile } from "./snapshot-file.ts";

/**
 * Visits every record in revision order. Returns the last revision and the compaction revision, which is below 1 if the
 * store was never compacted. A deletion has only its key and `modRevision`. Key and value bytes are borrowed until
 * `visit` returns. The file's digest, if any, is verified first. `identities` decrypt an encrypted file. Rejects with
 * FileError, RefusedError, DigestError, IntegrityError or SnapshotCorruptError.
 */
export async function visitSnapshotRecords(
  path: string,
  visit: (record: KeyValue) => void,
  identities?: readonly string[],
): Promise<{ readonly revision: number; readonly compactRevision: number }> {
  const source = await SnapshotFile.open(path, identities);
  let revision = 0;
  try {
    if (source.hasDigest) source.checkDigest();
    const storage = new BboltStorage(path, source);
    storage.scanRecords(0, 0, {
      visit(main, _sub, _isTombstone, bytes, start, end) {
        revision = main;
        // An empty record only bumps the revision after a restore, and is skipped.
        if (end > start) visit({ ...KeyValue.decode(bytes, start, end), modRevision: main });
        return true;
      },
    });
    return { revision, compactRevision: storedCompactions(storage).scheduled };
  } catch (error) {
    if (!(error instanceof MalformedMessage)) throw error;
    throw new IntegrityError(`snapshot ${path} is corrupt at revision ${revision}: ${error.message}`, { cause: error });
  } finally {
    source.close();
  }
}

/** Resolves with the IDs of the members of a snapshot's cluster, in hexadecimal. Rejects like {@link visitSnapshotRecords}. */
export async function memberIdsInSnapshot(path: string, identities?: readonly string[]): Promise<string[]> {
  return (await SnapshotFile.open(path, identities)).use((source) => memberIdsIn(path, source));
}

/** Like {@link memberIdsInSnapshot}, for an open file. `name` is for messages. */
export function memberIdsIn(name: string, source: BboltSource): string[] {
  const ids: string[] = [];
  new BboltStorage(name, source).scan("members", (id) => void ids.push(Buffer.from(id).toString()));
  return ids;
}

export interface SnapshotOutline {
  /** The latest revision. At least 1, which is the revision of an empty store. */
  readonly revision: number;
  /** The compaction revision, or a value below 1 if the store was never compacted. */
  readonly compactRevision: number;
  readonly auth: AuthContents;
}

/**
 * Reads a snapshot's revisions and auth data. Rejects like {@link visitSnapshotRecords}, or with
 * AuthRecordCorruptError.
 */
export async function outlineOfSnapshot(path: string): Promise<SnapshotOutline> {
  return (await SnapshotFile.open(path)).use((source) => {
    const storage = new BboltStorage(path, source);
    const compactRevision = storedCompactions(storage).scheduled;
    // The latest revision is at least the compaction revision, even if the compaction has removed that revision's
    // record.
    let revision = Math.max(1, compactRevision);
    storage.scanRecords(0, 0, {
      visit(main) {
        revision = Math.max(revision, main);
        return true;
      },
    });
    const auth = new AuthStore({ scan: (table, visit) => storage.scan(table, visit), put: () => {} });
    return { revision, compactRevision, auth };
  });
}

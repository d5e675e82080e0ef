/**
 * Verifies a snapshot before it becomes a backup: restores it like `quorate utl snapshot restore`, and hashes the
 * restored data. Or it reads the file in place, with the reader and the checks that a restore uses, and builds no key index.
 */

import { randomInt } from "node:crypto";
import { rm, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { type ChainLink, linkText } from "@quorate/backups/format/increment-names";
import { checkFreeSpace } from "@quorate/host/backups/destinations/directory/directory-destination";
import { DIGEST_BYTES } from "@quorate/host/backups/owner-markers";
import { restoreSnapshot } from "@quorate/host/offline-tools/restore-snapshot";
import { digestOfFile, type KeysHash, keysHashOf } from "@quorate/host/offline-tools/snapshot-file";
import { NodeDisk } from "@quorate/host/system/disk";
import { BboltStorage, CompactedError, readDatabase, scannedHashes, writeTrailerSection } from "@quorate/mvcc";
import { type DiskFile, silentLog } from "@quorate/platform";

/**
 * The result of comparing the restored snapshot's hash with the member's. "overtaken" means that a compaction ran
 * between computing the member's hash and taking the snapshot, so the hashes cannot be compared.
 */
export type Verdict = "same" | "overtaken";

/** A placeholder peer URL for the test restore. The restored member never runs, so nothing listens at this URL. */
const PEER_URL = "http://127.0.0.1:2380";
const SEGMENT_BYTES = 1024 * 1024;

/**
 * Turns the database at `path` into a snapshot file by appending its SHA-256 digest, without which restore tools reject
 * it. `link` names the increments that continue this backup. If given, it is written into the trailer first.
 */
export async function appendDigest(path: string, link?: ChainLink): Promise<void> {
  const file = new NodeDisk().open(path, "write");
  try {
    if (link !== undefined) writeTrailerSection(file, file.sizeBytes(), "chain", Buffer.from(linkText(link)));
    file.write(digestOfFile(file), 0, DIGEST_BYTES, file.sizeBytes());
  } finally {
    file.close();
  }
}

/**
 * Restores the snapshot into a temporary directory next to the snapshot file, and compares the hash of the restored
 * data with `expected`. Rejects if the restore fails or the hashes differ.
 */
export async function verifyByRestore(snapshotPath: string, expected: KeysHash): Promise<Verdict> {
  const dataDirectory = `${snapshotPath}.restored`;
  checkFreeSpace(dirname(snapshotPath), "verifying the backup", (await stat(snapshotPath)).size);
  try {
    await restoreSnapshot(
      {
        snapshotPath,
        name: "trial",
        dataDirectory,
        walDirectory: null,
        initialCluster: `trial=${PEER_URL}`,
        initialClusterToken: "trial",
        initialAdvertisePeerUrls: PEER_URL,
        skipsHashCheck: false,
        bumpRevision: 0,
        segmentBytes: SEGMENT_BYTES,
        isSynced: false,
        // No other process knows this directory, so it needs no lock.
        isPrivate: true,
      },
      silentLog,
    );
    const { hashRevision: revision } = expected;
    const found = await keysHashOf({
      path: dataDirectory,
      revision,
      timeoutMs: 0,
      isPrivate: true,
      log: silentLog,
    });
    return verdictOf(found, expected);
  } catch (error) {
    if (error instanceof CompactedError) return "overtaken";
    throw error;
  } finally {
    await rm(dataDirectory, { recursive: true, force: true });
  }
}

/** Reads the snapshot, and compares its hash with `expected`. Throws if it is corrupt or the hashes differ. */
export function verifyInPlace(file: DiskFile, expected: KeysHash): Verdict {
  readDatabase("the snapshot", file, { addRecord: () => {}, addRow: () => {} });

  const { hashRevision } = expected;
  const hashes = scannedHashes(new BboltStorage("the snapshot", file), hashRevision, randomInt(2 ** 32));
  const { hash, compactRevision } = hashes.find((each) => each.hash === expected.hash) ?? hashes[0];
  return verdictOf({ hash, hashRevision, compactRevision }, expected);
}

/** Compares the hash `found` in a snapshot with the member's. Throws if the hashes differ. */
function verdictOf(found: KeysHash, expected: KeysHash): Verdict {
  if (found.compactRevision > expected.compactRevision) return "overtaken";
  if (found.hash === expected.hash) return "same";
  throw new Error(
    `restored, it has the hash ${found.hash} at revision ${expected.hashRevision}, and the member has ${expected.hash}`,
  );
}

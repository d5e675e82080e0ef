/** Tries a snapshot before it becomes a backup: restores it as `quorate utl snapshot restore` does, and hashes what has come of it. */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { appendFile, rm, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { CompactedError } from "@quorate/mvcc";
import { silentLog } from "@quorate/platform";
import { restoreSnapshot } from "../offline-tools/restore-snapshot.ts";
import { keysHashOf } from "../offline-tools/snapshot-file.ts";
import { checkFreeSpace } from "./directory-destination.ts";

/** The member's own HashKV. */
export interface ExpectedHash {
  readonly hash: number;
  readonly hashRevision: number;
  readonly compactRevision: number;
}

/** "overtaken": a compaction came between the member's hash and its snapshot, so the two cannot be compared. */
export type Verdict = "same" | "overtaken";

/** The restored member never runs, so nobody listens here. */
const PEER_URL = "http://127.0.0.1:2380";
const SEGMENT_BYTES = 1024 * 1024;

/** Appends the SHA-256 that a member sends behind its database, without which no tool restores the file. */
export async function appendDigest(path: string): Promise<void> {
  const hash = createHash("sha256");
  for await (const chunk of createReadStream(path)) hash.update(chunk as Buffer);
  await appendFile(path, hash.digest());
}

/** Restores into a directory beside the file, and removes that again. Rejects if the restore fails or the hashes differ. */
export async function verifyByRestore(snapshotPath: string, expected: ExpectedHash): Promise<Verdict> {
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
        // On Node 20 a lock needs the package koffi, which an upgrade may have removed.
        isPrivate: true,
      },
      silentLog,
    );
    const { hashRevision: revision } = expected;
    const { hash, compactRevision } = await keysHashOf({
      path: dataDirectory,
      revision,
      timeoutMs: 0,
      isPrivate: true,
      log: silentLog,
    });
    if (compactRevision > expected.compactRevision) return "overtaken";
    if (hash === expected.hash) return "same";
    throw new Error(`restored, it has the hash ${hash} at revision ${revision}, and the member has ${expected.hash}`);
  } catch (error) {
    if (error instanceof CompactedError) return "overtaken";
    throw error;
  } finally {
    await rm(dataDirectory, { recursive: true, force: true });
  }
}

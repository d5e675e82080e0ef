/**
 * The step of a backup that runs in the member: it writes a snapshot of the database, and computes the member's own
 * key-value hash for verification.
 *
 * The hash depends on the compaction revision. It is therefore started in the same event-loop turn as the snapshot, and
 * not after the snapshot is complete, which may be several compactions later. The snapshot contains the hashed
 * revision, and possibly a few more that were applied during a flush.
 */
import { ftruncate } from "node:fs";
import { promisify } from "node:util";
import type { BackupSettings } from "@quorate/health";
import type { KeysHash } from "@quorate/host/offline-tools/snapshot-file";
import { pathOfDescriptor } from "@quorate/host/system/unlinked-file";
import { backupSettingsRow } from "@quorate/lifecycle/disaster-recovery/backup-settings";
import { hashKv, type MemberView } from "@quorate/member";
import type { SnapshotTask } from "@quorate/mvcc";

export interface Capture {
  readonly revision: number;
  readonly sizeBytes: number;
  readonly expected: KeysHash;
}

/**
 * Does a linearizable read. Resolves with true once the member has applied all committed entries, or with false if no
 * quorum confirms the read.
 */
export function isUpToDate({ consensus }: Pick<MemberView, "consensus">): Promise<boolean> {
  return new Promise((resolve) => consensus.read({ readReady: () => resolve(true), readFailed: () => resolve(false) }));
}

type CaptureMember = Pick<MemberView, "counters" | "isStopping" | "longReads" | "options" | "state">;

/** An open, unlinked file on the volume of `directory`, for the plaintext of an encrypted backup. */
export interface UnlinkedTarget {
  readonly descriptor: number;
  readonly directory: string;
}

/** Discards the contents of an unlinked file. Rejects with file system errors. */
export function truncate({ descriptor }: Pick<UnlinkedTarget, "descriptor">): Promise<void> {
  return promisify(ftruncate)(descriptor, 0);
}

/**
 * Writes a snapshot of the database, in the storage's own thread. `target` is the path of a new file, or an unlinked
 * file. Encrypted and continuous backups also get the revision metadata. The storage's thread has finished with the
 * file when the result settles. Rejects with the storage's error, such as a full disk.
 */
export async function capture(
  member: CaptureMember,
  target: string | UnlinkedTarget,
  settings: BackupSettings,
  signal: AbortSignal,
): Promise<Capture> {
  if (typeof target !== "string") await truncate(target);
  signal.throwIfAborted();
  const path = typeof target === "string" ? target : pathOfDescriptor(target.descriptor);
  let writing: SnapshotTask | null = null;
  let isWanted = true;
  const cancel = (): void => {
    isWanted = false;
    writing?.cancel();
  };
  signal.addEventListener("abort", cancel);
  const hashed = new Promise<KeysHash>((resolve, reject) => {
    hashKv(
      member,
      0,
      () => isWanted,
      (hash) => (hash === null ? reject(new Error("the member could not hash its keys")) : resolve(hash)),
    );
  });
  const written = new Promise<Omit<Capture, "expected">>((resolve, reject) => {
    member.state.whenFlushed(() => {
      if (!isWanted || member.isStopping) return reject(new Error("the member is stopping"));
      const { storage } = member.state.backend;
      writing = storage.writeSnapshot(path, (error, cut) => (cut === null ? reject(error) : resolve(cut)), {
        lifetime: "process",
        rows: [backupSettingsRow(settings)],
        hasRevisionMetadata: typeof target !== "string" || settings.continuous !== undefined,
        existingFileIn: typeof target === "string" ? undefined : target.directory,
      });
    });
  });
  try {
    const [{ revision, sizeBytes }, expected] = await Promise.all([written, hashed]);
    return { revision, sizeBytes, expected };
  } catch (error) {
    cancel();
    // The caller may close the descriptor next. The thread must not open its path after the number has been reused.
    if (writing !== null) await written.catch(() => {});
    throw error;
  } finally {
    signal.removeEventListener("abort", cancel);
  }
}

/**
 * The member's part of a backup: a copy of its database, and its own hash to compare that with.
 *
 * A hash depends on the revision up to which the store is compacted. It is therefore begun in the turn in which the copy is asked for,
 * and not when the copy is complete, which may be several compactions later. The copy has the hashed revision, and perhaps the few that
 * were applied during a flush.
 */
import type { BackupSettings } from "@quorate/health";
import { backupSettingsRow } from "@quorate/lifecycle/disaster-recovery/backup-settings";
import { hashKv, type MemberView } from "@quorate/member";
import type { SnapshotTask } from "@quorate/mvcc";
import type { ExpectedHash } from "./restore-verification.ts";

export interface Capture {
  readonly revision: number;
  readonly sizeBytes: number;
  readonly expected: ExpectedHash;
}

/** Resolves with true once the member has applied all that the cluster has committed, and with false if no majority confirms that. */
export function isUpToDate({ consensus }: Pick<MemberView, "consensus">): Promise<boolean> {
  return new Promise((resolve) => consensus.read({ readReady: () => resolve(true), readFailed: () => resolve(false) }));
}

/** Writes the database to `path`, by the storage's own thread. Rejects with the storage's error, such as a full disk. */
export async function capture(
  member: MemberView,
  path: string,
  settings: BackupSettings,
  signal: AbortSignal,
): Promise<Capture> {
  signal.throwIfAborted();
  let writing: SnapshotTask | null = null;
  let isWanted = true;
  const cancel = (): void => {
    isWanted = false;
    writing?.cancel();
  };
  signal.addEventListener("abort", cancel);
  const hashed = new Promise<ExpectedHash>((resolve, reject) => {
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
      });
    });
  });
  try {
    const [{ revision, sizeBytes }, expected] = await Promise.all([written, hashed]);
    return { revision, sizeBytes, expected };
  } catch (error) {
    cancel();
    throw error;
  } finally {
    signal.removeEventListener("abort", cancel);
  }
}

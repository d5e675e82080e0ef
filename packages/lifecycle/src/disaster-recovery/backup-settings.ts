/**
 * A backup says with which settings it was made, so that a restore on a new machine can pass them on. They are a row of the table
 * "cluster" that is added to the backup's file only: members may have different settings, and their databases must stay equal.
 */
import { type BackupSettings, backupSettingsIn } from "@quorate/health";
import type { MemberView } from "@quorate/member";
import type { SnapshotRow } from "@quorate/mvcc";

const KEY = Buffer.from("quorateBackupSettings");

export function backupSettingsRow(settings: BackupSettings): SnapshotRow {
  return { table: "cluster", key: KEY, value: Buffer.from(JSON.stringify(settings)) };
}

/** Those of the backup that this data is, or was restored from. Undefined if there are none that can be read. */
export function storedBackupSettings({ backend }: Pick<MemberView["state"], "backend">): BackupSettings | undefined {
  const row = backend.storage.get("cluster", KEY);
  return row === undefined ? undefined : backupSettingsIn(Buffer.from(row).toString());
}

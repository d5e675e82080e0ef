/**
 * Stores in each backup the settings that produced the backup, so that a restore on a new machine can reuse those
 * settings. The settings are a row of the "cluster" table that is added only to the backup file: members may have
 * different settings, and their databases must stay identical.
 */
import { type BackupSettings, backupSettingsIn } from "@quorate/health";
import type { MemberView } from "@quorate/member";
import type { SnapshotRow } from "@quorate/mvcc";

const KEY = Buffer.from("quorateBackupSettings");

export function backupSettingsRow(settings: BackupSettings): SnapshotRow {
  return { table: "cluster", key: KEY, value: Buffer.from(JSON.stringify(settings)) };
}

/**
 * Returns the backup settings stored in this database, which is a backup or was restored from one; undefined if the
 * settings are missing or unreadable.
 */
export function storedBackupSettings({ backend }: Pick<MemberView["state"], "backend">): BackupSettings | undefined {
  const row = backend.storage.get("cluster", KEY);
  return row === undefined ? undefined : backupSettingsIn(Buffer.from(row).toString());
}

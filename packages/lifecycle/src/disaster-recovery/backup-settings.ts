/**
 * A backup records the backup settings that produced it, so that a restore on a new machine can reuse them. They are a
 * row of the "cluster" table that is added only to the backup file: members may have different settings, and their
 * databases must stay identical.
 */
import { type BackupSettings, backupSettingsIn } from "@quorate/health";
import type { MemberView } from "@quorate/member";
import type { SnapshotRow } from "@quorate/mvcc";

const KEY = Buffer.from("quorateBackupSettings");

export function backupSettingsRow(settings: BackupSettings): SnapshotRow {
  return { table: "cluster", key: KEY, value: Buffer.from(JSON.stringify(settings)) };
}

/**
 * Returns the settings of the backup that this database is, or was restored from; undefined if they are missing or
 * unreadable.
 */
export function storedBackupSettings({ backend }: Pick<MemberView["state"], "backend">): BackupSettings | undefined {
  const row = backend.storage.get("cluster", KEY);
  return row === undefined ? undefined : backupSettingsIn(Buffer.from(row).toString());
}

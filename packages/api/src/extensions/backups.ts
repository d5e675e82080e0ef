/** The messages of quorate.Backups, which lists the backups in a member's --backup-to destination. */
import { ResponseHeader, type WithHeader } from "../messages/cluster.ts";
import { bool, embedded, int64, type MessageType, message, repeated, string } from "../messages/message-type.ts";

export type BackupListRequest = Record<never, never>;
export const BackupListRequest: MessageType<BackupListRequest> = message("quorate.BackupListRequest", {});

export interface BackupFile {
  /**
   * The file name, which includes time, revision and cluster ID: quorate-20261224T180000Z-rev4711-cdf818194e3a8c32.db.
   */
  readonly name: string;
  readonly sizeBytes: number;
  /** True if the responding member knows that its own cluster wrote this backup. */
  readonly isOwn: boolean;
  /**
   * A random ID (eight hexadecimal digits) of the cluster that wrote the backup. It distinguishes clusters that have
   * the same cluster ID, such as clones. It is read from the name of a marker file next to the backup. "" if unknown.
   */
  readonly series: string;
}
export const BackupFile: MessageType<BackupFile> = message("quorate.BackupFile", {
  name: string(1),
  sizeBytes: int64(2, "size_bytes"),
  isOwn: bool(3, "is_own"),
  series: string(4),
});

export interface BackupListResponse extends WithHeader {
  /**
   * The backup destination: an absolute path on the member's host, or s3://BUCKET/PREFIX. "" if backups are disabled.
   */
  readonly place: string;
  /** The error from listing the destination; "" on success. */
  readonly problem: string;
  /** The backups of all clusters in the destination, oldest first. */
  readonly backups: readonly BackupFile[];
}
export const BackupListResponse: MessageType<BackupListResponse> = message("quorate.BackupListResponse", {
  header: embedded(1, () => ResponseHeader),
  place: string(2),
  problem: string(3),
  backups: repeated(embedded(4, () => BackupFile)),
});

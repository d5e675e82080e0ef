/** The messages of quorate.Backups, by which a member tells what the place of its --backup-to holds. */
import { ResponseHeader } from "../messages/cluster.ts";
import { bool, embedded, int64, type MessageType, message, repeated, string } from "../messages/message-type.ts";

export type BackupListRequest = Record<never, never>;
export const BackupListRequest: MessageType<BackupListRequest> = message("quorate.BackupListRequest", {});

export interface BackupFile {
  /** It tells time, revision and cluster: quorate-20261224T180000Z-rev4711-cdf818194e3a8c32.db. */
  readonly name: string;
  readonly sizeBytes: number;
  /** The member has a record that its own cluster wrote it. Members of earlier releases say false. */
  readonly isOwn: boolean;
  /** From its owner marker: 8 hexadecimal digits that tell clusters with the same id apart. "" if the member knows none. */
  readonly series: string;
}
export const BackupFile: MessageType<BackupFile> = message("quorate.BackupFile", {
  name: string(1),
  sizeBytes: int64(2, "size_bytes"),
  isOwn: bool(3, "is_own"),
  series: string(4),
});

export interface BackupListResponse {
  readonly header: ResponseHeader | undefined;
  /** An absolute path on the member's machine, or s3://BUCKET/PREFIX; "" if the member makes no backups. */
  readonly place: string;
  /** Why the place could not be listed; "" if it was. */
  readonly problem: string;
  /** Those of all clusters, the oldest first. */
  readonly backups: readonly BackupFile[];
}
export const BackupListResponse: MessageType<BackupListResponse> = message("quorate.BackupListResponse", {
  header: embedded(1, () => ResponseHeader),
  place: string(2),
  problem: string(3),
  backups: repeated(embedded(4, () => BackupFile)),
});

/**
 * Formats and parses the names of backups and backup destinations. Earlier releases and users' scripts match backup
 * names, so the format is fixed:
 *
 *   quorate-20261224T180000Z-rev4711-cdf818194e3a8c32.db
 *           time in UTC      revision cluster id
 *
 * The name of an encrypted backup ends in `.db.age`. Earlier releases do not recognize such a file, and so never delete
 * it.
 */
import { resolve } from "node:path";
import type { ListedBackup } from "@quorate/backups/archive";

export interface Backup extends ListedBackup {
  readonly sizeBytes: number;
}

const NAME = /^quorate-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z-rev(\d{1,16})-([0-9a-f]{1,16})\.db(?:\.age)?$/;

/** True if `name` is that of a file in the age format. */
export function isEncryptedName(name: string): boolean {
  return name.endsWith(".age");
}

export function backupName(
  { timeMs, revision, clusterId }: Pick<Backup, "timeMs" | "revision" | "clusterId">,
  isEncrypted = false,
): string {
  const time = new Date(timeMs).toISOString().replace(/[-:]|\.\d+/g, "");
  return `quorate-${time}-rev${revision}-${clusterId}.db${isEncrypted ? ".age" : ""}`;
}

/**
 * Parses a backup's file name. Returns null unless {@link backupName} could have produced `name`. The result has no
 * `series` (the random ID of the cluster that wrote the backup), because the name does not include it.
 */
export function backupOf(name: string, sizeBytes = 0): Backup | null {
  const [, year, month, day, hour, minute, second, revision, clusterId] = NAME.exec(name) ?? [];
  const timeMs = Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
  if (clusterId === undefined || Number.isNaN(timeMs)) return null;
  const backup = { name, timeMs, revision: Number(revision), series: "", clusterId, sizeBytes };
  return backupName(backup, isEncryptedName(name)) === name ? backup : null;
}

/** Sort comparator that puts the oldest backup first. */
export function byTime(a: Pick<Backup, "timeMs" | "revision">, b: Pick<Backup, "timeMs" | "revision">): number {
  return a.timeMs - b.timeMs || a.revision - b.revision;
}

/** A parsed backup destination. `text` is its canonical form. `prefix` is empty or ends in a slash. */
export type DestinationAddress =
  | { readonly kind: "folder"; readonly text: string }
  | { readonly kind: "bucket"; readonly text: string; readonly bucket: string; readonly prefix: string };

/**
 * Parses a directory path, which may be relative, or s3://BUCKET/PREFIX.
 *
 * @throws Error with a message for the user. The message omits the URL, which may contain a password.
 */
export function parseDestination(text: string): DestinationAddress {
  if (text === "") throw new Error("a backup destination is a directory or s3://BUCKET/PREFIX, and cannot be empty");
  if (!/^(?:s3:|[a-z][a-z\d+.-]*:\/\/)/i.test(text)) return { kind: "folder", text: resolve(text) };
  if (!text.startsWith("s3://")) {
    throw new Error("a backup destination is a directory or s3://BUCKET/PREFIX; the server goes into AWS_ENDPOINT_URL");
  }
  const [bucket = "", ...rest] = text.slice("s3://".length).split("/");
  if (!/^[a-z\d][a-z\d.-]{1,61}[a-z\d]$/.test(bucket)) {
    throw new Error(
      "the name of a bucket has 3 to 63 small letters, digits, dots and hyphens; the server goes into AWS_ENDPOINT_URL, and " +
        "credentials go into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    );
  }
  const segments = rest.filter((each) => each !== "");
  if (segments.some((each) => !/^[\w.=-]+$/.test(each) || /^\.\.?$/.test(each))) {
    throw new Error('a prefix in a bucket is made of letters, digits and . _ = - /, without "." and ".." as folders');
  }
  const prefix = segments.map((each) => `${each}/`).join("");
  return { kind: "bucket", text: ["s3:/", bucket, ...segments].join("/"), bucket, prefix };
}

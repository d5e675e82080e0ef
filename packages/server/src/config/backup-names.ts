/**
 * How backups and their places are named. Earlier releases and users' scripts match a backup's name, so its format is fixed:
 *
 *   quorate-20261224T180000Z-rev4711-cdf818194e3a8c32.db
 *           time in UTC      revision cluster id
 */
import { resolve } from "node:path";

export interface Backup {
  readonly name: string;
  /** Unix time at which it was begun, in whole seconds, by the clock of the member that made it. */
  readonly timeMs: number;
  readonly revision: number;
  /** Tells clusters with the same id apart: 8 hexadecimal digits from its owner marker (owner-markers.ts), or "" if none is known. */
  readonly series: string;
  /** Hexadecimal. */
  readonly clusterId: string;
  readonly sizeBytes: number;
}

const NAME = /^quorate-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z-rev(\d{1,16})-([0-9a-f]{1,16})\.db$/;

export function backupName({ timeMs, revision, clusterId }: Pick<Backup, "timeMs" | "revision" | "clusterId">): string {
  const time = new Date(timeMs).toISOString().replace(/[-:]|\.\d+/g, "");
  return `quorate-${time}-rev${revision}-${clusterId}.db`;
}

/** Null unless {@link backupName} could have made `name`. A name does not tell the series. */
export function backupOf(name: string, sizeBytes = 0): Backup | null {
  const [, year, month, day, hour, minute, second, revision, clusterId] = NAME.exec(name) ?? [];
  const timeMs = Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
  if (clusterId === undefined || Number.isNaN(timeMs)) return null;
  const backup = { name, timeMs, revision: Number(revision), series: "", clusterId, sizeBytes };
  return backupName(backup) === name ? backup : null;
}

/** For sorting: the oldest first. */
export function byTime(a: Pick<Backup, "timeMs" | "revision">, b: Pick<Backup, "timeMs" | "revision">): number {
  return a.timeMs - b.timeMs || a.revision - b.revision;
}

/** `text` is the same for all spellings of one place. `prefix` is empty or ends in a slash. */
export type DestinationAddress =
  | { readonly kind: "folder"; readonly text: string }
  | { readonly kind: "bucket"; readonly text: string; readonly bucket: string; readonly prefix: string };

/**
 * Reads a folder's path, which may be relative, or s3://BUCKET/PREFIX. Throws an Error for people, which does not repeat a URL: somebody
 * may have put a password into it.
 */
export function parseDestination(text: string): DestinationAddress {
  if (text === "") throw new Error("a place for backups is a folder or s3://BUCKET/PREFIX, and cannot be empty");
  if (!/^(?:s3:|[a-z][a-z\d+.-]*:\/\/)/i.test(text)) return { kind: "folder", text: resolve(text) };
  if (!text.startsWith("s3://")) {
    throw new Error("a place for backups is a folder or s3://BUCKET/PREFIX; the server goes into AWS_ENDPOINT_URL");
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

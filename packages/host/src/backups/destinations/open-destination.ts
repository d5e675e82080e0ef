/** Leads from a row of config/destination-kinds.ts to the code of its kind. The code of S3 is loaded on first use. */
import { parseDestination } from "../../config/backup-destination.ts";
import type { ServerSideEncryption } from "../../config/backups.ts";
import type { BackupDestination, WaitOptions } from "./destination.ts";
import { DirectoryDestination } from "./directory/directory-destination.ts";

/**
 * Opens a directory, or s3://BUCKET/PREFIX with the AWS_* variables in `environment`. Nothing is read yet. `text` is
 * used literally, so user input must go through `parseSource` first. Rejects with a user-facing Error if `text` is not a
 * valid destination or a required variable is missing. Uploads to a bucket request `serverSideEncryption`.
 */
export async function openDestination(
  text: string,
  environment: NodeJS.ProcessEnv = process.env,
  serverSideEncryption: ServerSideEncryption | null = null,
  waiting: WaitOptions | null = null,
): Promise<BackupDestination> {
  const address = parseDestination(text);
  switch (address.kind) {
    case "folder":
      return new DirectoryDestination(address.text, waiting?.signal);
    case "bucket": {
      const { openBucket, openBucketForReading } = await import("./s3/s3-destination.ts");
      if (waiting !== null) return openBucketForReading(address, environment, waiting);
      return openBucket({ ...address, serverSideEncryption }, environment);
    }
  }
}

/**
 * Like {@link openDestination}, for a command. Its requests wait a few minutes for an overloaded server, and `onWait`
 * is then called once with a sentence. A refused connection and missing credentials fail within seconds.
 */
export function openForReading(
  place: string,
  environment: NodeJS.ProcessEnv,
  onWait?: (text: string) => void,
  signal?: AbortSignal,
): Promise<BackupDestination> {
  return openDestination(place, environment, null, { onWait, signal });
}

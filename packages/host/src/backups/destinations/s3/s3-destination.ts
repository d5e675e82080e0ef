/**
 * A backup destination under a prefix in an S3 or S3-compatible bucket. Objects appear atomically, even after a
 * multipart upload, so a backup is uploaded directly under its final name. The object is then read back. It is deleted
 * if the bytes are wrong, but not if the read fails, because an unreadable object may still be intact.
 *
 * This file, its imports and the AWS SDK form a separate bundle (build/build.js), which is loaded only when S3 is used.
 */

import { createReadStream } from "node:fs";
import { open, rm, stat } from "node:fs/promises";
import type { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import {
  AbortMultipartUploadCommand,
  DeleteObjectCommand,
  GetObjectCommand,
  ListMultipartUploadsCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  type PutObjectCommandInput,
  paginateListParts,
} from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import { type Backup, backupOf, byTime } from "@quorate/backups/format/backup-names";
import { INCREMENT_PREFIX } from "@quorate/backups/format/increment-names";
import type { ServerSideEncryption } from "../../../config/backups.ts";
import type { DestinationAddress } from "../../../config/destination-kinds.ts";
import { readMemorySync } from "../../../system/memory-gauge.ts";
import { type BackupDestination, digestOf, type ListedFile, type WaitOptions } from "../destination.ts";
import { type BucketClient, openClient, TIMING, type Timing } from "./s3-client.ts";
import { ArchivedError, BucketError, explained, type SdkError, StalledError } from "./s3-errors.ts";
import { backOff, RETRIES_MAX } from "./s3-retries.ts";

export type BucketAddress = Extract<DestinationAddress, { kind: "bucket" }> & {
  /** The encryption that every upload requests. Default: none, so the bucket's default applies. */
  readonly serverSideEncryption?: ServerSideEncryption | null;
};
type Limit = { readonly abortSignal: AbortSignal };

interface ReadOptions {
  /** True if the object has just been uploaded. */
  readonly isNew?: boolean;
  readonly start?: number;
  readonly signal?: AbortSignal | undefined;
}

/** The maximum number of listed objects. One backup per minute takes more than two months to reach it. */
const LISTED_MAX = 100_000;
const PAGES_MAX = 2000;
/**
 * A multipart upload that has received no part for this long is abandoned. Its parts are billed until it is aborted.
 */
const ABANDONED_MS = 6 * 3_600_000;
const PART_BYTES = 8 * 1024 * 1024;
/** S3's limit on the number of parts in one upload. */
const PARTS_MAX = 10_000;
/** The maximum total size of the parts in flight, unless a single part is larger. */
const SENDING_BYTES_MAX = 4 * PART_BYTES;
/** The SDK holds a part twice, and the member beside it needs memory too. */
const SENDING_SHARE_OF_FREE = 1 / 4;

/**
 * Opens the destination and resolves the credentials. Rejects with an Error that names the missing or invalid setting.
 */
export async function openBucket(
  address: BucketAddress,
  environment: NodeJS.ProcessEnv,
  timing: Timing = TIMING,
): Promise<BackupDestination> {
  return new S3Destination(address, await openClient(address.bucket, environment, timing), timing);
}

/** Like {@link openBucket}, for a command, which waits for an overloaded server. */
export function openBucketForReading(
  address: BucketAddress,
  environment: NodeJS.ProcessEnv,
  { onWait, signal }: WaitOptions,
  timing: Timing = TIMING,
): Promise<BackupDestination> {
  const onOutage = (symptom: string): void =>
    onWait?.(`Waiting for ${address.text}: ${symptom}. Retrying for a few minutes.`);
  return openBucket(address, environment, { ...timing, signal, onOutage });
}

/** Returns the part size and the number of concurrent parts for uploading a file of this size. */
export function partsOf(sizeBytes: number, freeBytes: number | null = null): { partSize: number; queueSize: number } {
  const partSize = Math.max(PART_BYTES, Math.ceil(sizeBytes / PARTS_MAX));
  const sendingBytes = Math.min(SENDING_BYTES_MAX, SENDING_SHARE_OF_FREE * (freeBytes ?? Number.POSITIVE_INFINITY));
  return { partSize, queueSize: Math.max(1, Math.floor(sendingBytes / partSize)) };
}

export class S3Destination implements BackupDestination {
  readonly text: string;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #encryption: ServerSideEncryption | null;
  readonly #client: BucketClient;
  readonly #timing: Timing;
  #listsOnlyDirectories = false;

  constructor(
    { text, bucket, prefix, serverSideEncryption = null }: BucketAddress,
    client: BucketClient,
    timing: Timing,
  ) {
    this.text = text;
    this.#bucket = bucket;
    this.#prefix = prefix;
    this.#encryption = serverSideEncryption;
    this.#client = client;
    this.#timing = timing;
  }

  async list(): Promise<Backup[]> {
    const objects = await this.files("quorate-");
    return objects.flatMap(({ name, sizeBytes }) => backupOf(name, sizeBytes) ?? []).sort(byTime);
  }

  async names(prefix: string): Promise<string[]> {
    return (await this.files(prefix)).map(({ name }) => name);
  }

  localPath(): null {
    return null;
  }

  read(name: string, signal?: AbortSignal): AsyncIterable<Buffer> {
    return this.#read(name, { signal });
  }

  async tail({ name, sizeBytes }: Backup, lengthBytes: number): Promise<Buffer | null> {
    let tail = Buffer.alloc(0);
    try {
      for await (const chunk of this.#read(name, { start: Math.max(0, sizeBytes - lengthBytes) })) {
        tail = Buffer.concat([tail, chunk]).subarray(-lengthBytes);
      }
    } catch (error) {
      if (error instanceof ArchivedError) return null;
      throw error;
    }
    return tail;
  }

  async putEmpty(name: string): Promise<void> {
    const request = new PutObjectCommand({ ...this.newObjectOf(name), Body: Buffer.alloc(0) });
    const stored = await this.#client.s3.send(request).catch(this.#explain("s3:PutObject"));
    // An empty owner marker precedes every backup, so no backup is stored without the requested encryption.
    await this.checkEncryption(name, stored.ServerSideEncryption);
  }

  /**
   * Deletes a new object and rejects, unless the server has `confirmed` the requested encryption. A server may ignore
   * headers that it does not know.
   */
  async checkEncryption(name: string, confirmed: string | undefined): Promise<void> {
    if (this.#encryption === null || confirmed === this.#encryption.algorithm) return;
    await this.remove(name).catch(() => {});
    throw new BucketError(
      `the server does not confirm the encryption ${this.#encryption.algorithm} that --backup-s3-sse requests`,
    );
  }

  async fetch(name: string, path: string): Promise<void> {
    const file = await open(path, "wx", 0o600);
    try {
      await pipeline(this.#read(name), file.createWriteStream());
    } catch (error) {
      await rm(path, { force: true });
      throw error;
    }
  }

  async prepare(clusterId: string, nowMs: number, isOwn: (backup: Backup) => boolean = () => true): Promise<void> {
    const isOfCluster = (backup: Backup): boolean => backup.clusterId === clusterId && isOwn(backup);
    // Errors while cleaning up abandoned multipart uploads are ignored: many IAM policies do not permit listing or
    // aborting uploads, and backups work without those permissions.
    const abortSignal = AbortSignal.timeout(Math.ceil(this.#timing.stallMs / 3));
    await this.#abortAbandoned(isOfCluster, nowMs, { abortSignal }).catch(() => {});
  }

  async put(path: string, name: string, onProgress: () => void = () => {}): Promise<void> {
    const digest = await digestOf(createReadStream(path));
    this.#client.requests.onProgress = onProgress;
    await this.#upload(path, name);
    await this.#verify(name, digest);
  }

  async remove(name: string): Promise<void> {
    try {
      await this.#client.s3.send(new DeleteObjectCommand(this.#objectOf(name)));
    } catch (error) {
      // For an object that is already deleted, AWS responds with 204 and Google with 404.
      if ((error as SdkError).Code !== "NoSuchKey") this.#explain("s3:DeleteObject")(error as SdkError);
    }
  }

  async files(prefix: string): Promise<ListedFile[]> {
    const objects: ListedFile[] = [];
    const wanted = { Bucket: this.#bucket, Delimiter: "/" };
    const countMax = prefix.startsWith(INCREMENT_PREFIX) ? 10 * LISTED_MAX : LISTED_MAX;
    let ContinuationToken: string | undefined;
    for (let count = 0; count < PAGES_MAX && objects.length <= countMax; count++) {
      const page = await this.#listing(prefix, (Prefix) =>
        this.#client.s3.send(new ListObjectsV2Command({ ...wanted, Prefix, ContinuationToken })),
      ).catch(this.#explain("s3:ListBucket"));
      // The SDK parses any non-S3 web page as an empty listing, so check that the response has the fields of a real
      // listing.
      if ((page.Name ?? page.IsTruncated ?? page.KeyCount ?? page.Contents) === undefined) {
        throw new BucketError("the server's response is not a bucket listing; check AWS_ENDPOINT_URL");
      }
      for (const { Key, Size = 0 } of page.Contents ?? []) {
        if (Key?.startsWith(this.#prefix + prefix))
          objects.push({ name: Key.slice(this.#prefix.length), sizeBytes: Size });
      }
      if (page.IsTruncated !== true) return objects;
      ContinuationToken = page.NextContinuationToken;
      if (!ContinuationToken) throw new BucketError("the server has cut its listing short, and offers no next page");
    }
    throw new BucketError(`there are more than ${countMax} backups under this prefix`);
  }

  /**
   * Sends a listing request for the names that begin with `prefix`. The response may have other names too, because S3
   * Express accepts only prefixes that end in a slash. Other servers get the whole prefix, since the directory may be large.
   */
  async #listing<Page>(prefix: string, send: (keyPrefix: string) => Promise<Page>): Promise<Page> {
    if (this.#listsOnlyDirectories) return send(this.#prefix);
    try {
      return await send(this.#prefix + prefix);
    } catch (error) {
      if ((error as SdkError).Code !== "InvalidRequest") throw error;
      const page = await send(this.#prefix);
      this.#listsOnlyDirectories = true;
      return page;
    }
  }

  async #upload(path: string, name: string): Promise<void> {
    const { s3 } = this.#client;
    const { size } = await stat(path);
    const Body = createReadStream(path, { highWaterMark: 1024 * 1024 });
    // We abort failed uploads ourselves, because the SDK would hide the original error if its abort failed too.
    const params = { ...this.newObjectOf(name), Body };
    // An increment is sent in one request, because nothing would abort its unfinished multipart upload.
    const parts = name.startsWith(INCREMENT_PREFIX)
      ? { partSize: Math.max(PART_BYTES, size + 1) }
      : partsOf(size, readMemorySync().freeBytes);
    const upload = new Upload({ client: s3, params, ...parts, leavePartsOnError: true });
    try {
      await upload.done();
    } catch (error) {
      const { uploadId: UploadId } = upload;
      if (UploadId !== undefined) {
        // If the abort fails too, a later `prepare` aborts the upload.
        await s3.send(new AbortMultipartUploadCommand({ ...this.#objectOf(name), UploadId })).catch(() => {});
      }
      // NoSuchUpload also results when the completion request succeeded, but was retried because its response was lost.
      if ((error as SdkError).Code === "NoSuchUpload" && (await this.list()).some((each) => each.name === name)) return;
      this.#explain("s3:PutObject")(error as SdkError);
    } finally {
      Body.destroy();
    }
  }

  /**
   * Reads the object back and compares digests. One mismatch may be a download error; two identical mismatches prove
   * that the stored object is wrong.
   */
  async #verify(name: string, digest: string): Promise<void> {
    const readBack = (): Promise<string> =>
      digestOf(this.#read(name, { isNew: true })).catch((error: Error) => {
        throw new BucketError(`the backup was uploaded and is kept, but could not be read back: ${error.message}`);
      });
    const first = await readBack();
    const second = first === digest ? first : await readBack();
    if (second === digest) return;
    if (second !== first)
      throw new BucketError("the backup was uploaded and is kept, but each read returns different bytes");
    const outcome = await this.remove(name).then(
      () => "was deleted",
      (error: Error) => `could not be deleted: ${error.message}`,
    );
    throw new BucketError(`the server returned different bytes than were uploaded; ${name} ${outcome}`);
  }

  /**
   * Yields the object's bytes from offset `start`. A broken download is resumed, as long as the retries make progress.
   */
  async *#read(name: string, { isNew = false, start = 0, signal }: ReadOptions = {}): AsyncGenerator<Buffer> {
    const limit = signal === undefined ? {} : { abortSignal: signal };
    let offset = start;
    let version: string | undefined;
    for (let failures = 0; ; failures++) {
      const rest = offset === 0 ? {} : { Range: `bytes=${offset}-` };
      const object = await this.#client.s3
        .send(new GetObjectCommand({ ...this.#objectOf(name), ...rest }), limit)
        .catch((error: SdkError) => {
          // On eventually consistent servers, a new object becomes visible only after a delay.
          if (isNew && error.Code === "NoSuchKey" && failures < RETRIES_MAX) return null;
          return this.#explain("s3:GetObject")(error);
        });
      if (object !== null) {
        const body = object.Body as Readable;
        try {
          if (object.ContentType?.startsWith("text/html")) throw new BucketError("the server answers with a web page");
          if (offset === start) version = object.ETag;
          if (object.ETag !== version) throw new BucketError("the object was replaced while it was read");
          // A server without range support restarts from the first byte.
          let position = Number(/^bytes (\d+)-/.exec(object.ContentRange ?? "")?.[1] ?? 0);
          if (position > offset) throw new BucketError("the server sends another range than it was asked for");
          for await (const chunk of body as AsyncIterable<Buffer>) {
            position += chunk.length;
            if (position <= offset) continue;
            yield chunk.subarray(chunk.length - (position - offset));
            offset = position;
            failures = 0;
          }
          return;
        } catch (error) {
          signal?.throwIfAborted();
          if (failures >= (error instanceof StalledError ? 1 : RETRIES_MAX)) throw error;
        } finally {
          body.destroy();
        }
      }
      await backOff(this.#timing, failures);
    }
  }

  async #abortAbandoned(isOwn: (backup: Backup) => boolean, nowMs: number, limit: Limit): Promise<void> {
    const { s3 } = this.#client;
    const { Uploads = [] } = await this.#listing("quorate-", (Prefix) =>
      s3.send(new ListMultipartUploadsCommand({ Bucket: this.#bucket, Prefix }), limit),
    );
    for (const { Key, UploadId } of Uploads) {
      const backup = this.#backupOf(Key);
      if (backup === null || !isOwn(backup) || nowMs - backup.timeMs < ABANDONED_MS) continue;
      const upload = { Bucket: this.#bucket, Key, UploadId };
      // If listing the upload's parts is not permitted, the upload counts as abandoned based on its start time alone.
      if (nowMs - (await this.#lastPartMs(upload, limit).catch(() => 0)) < ABANDONED_MS) continue;
      await s3.send(new AbortMultipartUploadCommand(upload), limit);
    }
  }

  async #lastPartMs(upload: Parameters<typeof paginateListParts>[1], limit: Limit): Promise<number> {
    let lastMs = 0;
    const pages = paginateListParts({ client: this.#client.s3, stopOnSameToken: true }, { ...upload }, limit);
    for await (const { Parts = [] } of pages) {
      for (const { LastModified } of Parts) lastMs = Math.max(lastMs, LastModified?.getTime() ?? 0);
    }
    return lastMs;
  }

  #objectOf(name: string): { Bucket: string; Key: string } {
    return { Bucket: this.#bucket, Key: this.#prefix + name };
  }

  /** Returns the parameters of an upload. Bucket policies that require encryption apply to every object, however small. */
  newObjectOf(name: string): PutObjectCommandInput {
    if (this.#encryption === null) return this.#objectOf(name);
    const { algorithm, kmsKeyId } = this.#encryption;
    return { ...this.#objectOf(name), ServerSideEncryption: algorithm, SSEKMSKeyId: kmsKeyId ?? undefined };
  }

  #backupOf(key: string | undefined): Backup | null {
    return key?.startsWith(this.#prefix) ? backupOf(key.slice(this.#prefix.length)) : null;
  }

  #explain(permission: string): (error: SdkError) => never {
    return (error) => {
      throw explained(error, permission, this.#client.secrets);
    };
  }
}

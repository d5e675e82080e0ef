/**
 * Registers under a prefix in an S3 bucket. A register is one object, and a PUT with If-Match is the compare-and-swap.
 * This file is in the same lazily loaded bundle as the AWS SDK (build/build.js).
 *
 * The SDK retries a PUT whose response was lost. The retry cannot take effect a second time, because values never
 * repeat, but it may fail because the first attempt succeeded. So only the rejection of a first attempt counts.
 */
import { GetObjectCommand, PutObjectCommand } from "@aws-sdk/client-s3";
import { type BucketClient, openClient, TIMING, type Timing } from "../backups/s3-client.ts";
import { type BucketAddress, S3Destination } from "../backups/s3-destination.ts";
import { BucketError, explained, type SdkError } from "../backups/s3-errors.ts";
import { decodeRecord } from "./record-codec.ts";
import { KEY_PREFIX, OUTCOME_UNKNOWN, RECORD_EXISTS, type Registers } from "./registers.ts";

/**
 * A stalled request and its one retry fail before the worker is taken for hung (witness-stores.ts). Other operations do
 * not wait for them, but open new connections.
 */
const WITNESS_TIMING: Timing = { ...TIMING, stallMs: 4000, backoffMs: 20 };
const OBJECT_BYTES_MAX = 4096;
const VERSIONS_MAX = 16;
/** S3's error codes for a conditional write that it did not execute: 412, 409, and 404 for a deleted object. */
const CONDITION_FAILURES = ["PreconditionFailed", "ConditionalRequestConflict", "NoSuchKey"];

interface Version {
  readonly value: string;
  readonly etag: string;
}

/** Resolves the credentials. Rejects with an Error that names the missing or invalid setting. */
export async function openS3Registers(
  address: BucketAddress,
  environment: NodeJS.ProcessEnv,
  timing: Timing = WITNESS_TIMING,
): Promise<Registers> {
  return new S3Registers(address, await openClient(address.bucket, environment, timing), timing);
}

class S3Registers implements Registers {
  readonly #address: BucketAddress;
  readonly #client: BucketClient;
  readonly #objects: Pick<S3Destination, "names" | "remove">;
  /** The version that was last read or written, by key. It saves a swap the request for the ETag. */
  readonly #versions = new Map<string, Version>();

  constructor(address: BucketAddress, client: BucketClient, timing: Timing) {
    this.#address = address;
    this.#client = client;
    this.#objects = new S3Destination(address, client, timing);
  }

  list(): Promise<string[]> {
    return this.#objects.names(KEY_PREFIX);
  }

  async create(key: string, value: string): Promise<void> {
    if (!(await this.#put(key, value, { IfNoneMatch: "*" }))) throw new BucketError(RECORD_EXISTS);
  }

  async read(key: string): Promise<string | null> {
    const first = (await this.#get(key))?.value ?? null;
    if (first !== null && decodeRecord(first) !== "corrupt") return first;
    // A missing or corrupt record stops a leader, so one response does not suffice. The listing also fails if the
    // bucket is missing, or if the server is not S3.
    const isListed = (await this.#objects.names(key)).includes(key);
    const second = (await this.#get(key))?.value ?? null;
    if (second !== null && decodeRecord(second) !== "corrupt") return second;
    if (second === first && isListed === (second !== null)) return second;
    throw new BucketError("the server's responses about the witness's object contradict each other");
  }

  async compareAndSwap(key: string, expected: string, next: string): Promise<boolean> {
    const known = this.#versions.get(key);
    const version = known?.value === expected ? known : await this.#get(key);
    return version?.value === expected && this.#put(key, next, { IfMatch: version.etag });
  }

  async delete(key: string): Promise<boolean> {
    if ((await this.read(key)) === null) return false;
    await this.#objects.remove(key);
    return true;
  }

  async #get(key: string): Promise<Version | null> {
    try {
      const { Body, ETag } = await this.#client.s3.send(new GetObjectCommand(this.#objectOf(key)));
      return this.#remember(key, await valueIn(Body as AsyncIterable<Buffer>), ETag);
    } catch (error) {
      // Without s3:ListBucket, AWS responds with 403 instead of 404.
      const permission = "s3:GetObject and s3:ListBucket";
      if ((error as SdkError).Code !== "NoSuchKey")
        throw explained(error as SdkError, permission, this.#client.secrets);
      this.#versions.delete(key);
      return null;
    }
  }

  async #put(key: string, value: string, condition: { IfMatch: string } | { IfNoneMatch: "*" }): Promise<boolean> {
    const object = { ...this.#objectOf(key), ContentType: "text/plain", CacheControl: "no-store" };
    try {
      const request = new PutObjectCommand({ ...object, ...condition, Body: Buffer.from(value) });
      this.#remember(key, value, (await this.#client.s3.send(request)).ETag);
      return true;
    } catch (error) {
      const { Code = "", $metadata } = error as SdkError;
      if (!CONDITION_FAILURES.includes(Code)) throw explained(error as SdkError, "s3:PutObject", this.#client.secrets);
      if ($metadata?.attempts !== 1) throw new BucketError(OUTCOME_UNKNOWN);
      return false;
    }
  }

  #remember(key: string, value: string, etag: string | undefined): Version {
    // Without an ETag, the next write would be unconditional.
    if (!etag) throw new BucketError("the server's response has no ETag; check AWS_ENDPOINT_URL");
    if (this.#versions.size >= VERSIONS_MAX) this.#versions.clear();
    this.#versions.set(key, { value, etag });
    return { value, etag };
  }

  #objectOf(key: string): { Bucket: string; Key: string } {
    return { Bucket: this.#address.bucket, Key: this.#address.prefix + key };
  }
}

async function valueIn(body: AsyncIterable<Buffer>): Promise<string> {
  let value = "";
  for await (const chunk of body) {
    value += chunk.toString("latin1");
    if (value.length > OBJECT_BYTES_MAX) return "";
  }
  return value;
}

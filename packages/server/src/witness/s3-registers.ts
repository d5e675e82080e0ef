/**
 * Registers under a prefix in an S3 bucket. A register is one object, and a PUT with If-Match is the compare-and-swap.
 * This file is in the same lazily loaded bundle as the AWS SDK (build/build.js).
 *
 * The SDK retries a PUT whose response was lost. The retry cannot take effect a second time, because values never
 * repeat, but it may fail because the first attempt succeeded. So only the rejection of a first attempt counts.
 *
 * Some servers, such as MinIO before September 2025, ignore If-Match if the object does not exist, so a swap would
 * bring a deleted record back. `create` tests the server, and every version of the object carries the result. On such
 * a server, `delete` leaves an empty object as a tombstone, and a swap first checks that nobody deleted the object.
 */
import { GetObjectCommand, PutObjectCommand, type PutObjectCommandInput } from "@aws-sdk/client-s3";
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

/** The metadata key that marks an object whose server rejects If-Match for missing objects. */
const STRICT = "strict-if-match";
const UNMATCHED_ETAG = `"${"0".repeat(32)}"`;
/** A write with a false condition to this key shows the permission to write, and changes no record. */
const WRITE_CHECK_KEY = `${KEY_PREFIX}write-check`;
/** Every so many reads include that write, which is once a minute on an idle member with the default timings. */
const READS_PER_WRITE_CHECK = 12;

type Condition = Pick<PutObjectCommandInput, "IfMatch" | "IfNoneMatch">;

interface Contents {
  readonly value: string;
  readonly isStrict: boolean;
}

const EMPTY: Contents = { value: "", isStrict: false };

interface Version extends Contents {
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
  readonly #bucket: Pick<S3Destination, "objects" | "remove">;
  /** The version that was last read or written, by key. It saves a swap the request for the ETag. */
  readonly #versions = new Map<string, Version>();
  #readsUntilWriteCheck = 0;

  constructor(address: BucketAddress, client: BucketClient, timing: Timing) {
    this.#address = address;
    this.#client = client;
    this.#bucket = new S3Destination(address, client, timing);
  }

  list(): Promise<string[]> {
    return this.#keys(KEY_PREFIX);
  }

  async create(key: string, value: string): Promise<void> {
    const putUnmatched = (): Promise<boolean> =>
      this.#put(key, { value, isStrict: false }, { IfMatch: UNMATCHED_ETAG });
    if (!(await putUnmatched())) {
      if (await this.#put(key, { value, isStrict: true }, { IfNoneMatch: "*" })) return;
      throw new BucketError(RECORD_EXISTS);
    }
    // The object exists now. The check before each swap would hide a server that still ignores the condition.
    if (!(await putUnmatched())) return;
    await this.#bucket.remove(key).catch(() => {});
    throw new BucketError("the storage has no atomic compare-and-swap: the server ignores If-Match");
  }

  /** Also rejects if the bucket accepts no writes, so that members report that before they need the witness. */
  async read(key: string): Promise<string | null> {
    const check =
      --this.#readsUntilWriteCheck > 0 ? null : this.#put(WRITE_CHECK_KEY, EMPTY, { IfMatch: UNMATCHED_ETAG });
    const [version] = await Promise.all([this.#getConfirmed(key), check]);
    return version?.value ?? null;
  }

  async compareAndSwap(key: string, expected: string, next: string): Promise<boolean> {
    const known = this.#versions.get(key);
    const version = known?.value === expected && known.isStrict ? known : await this.#get(key);
    if (version?.value !== expected) return false;
    return this.#put(key, { value: next, isStrict: version.isStrict }, { IfMatch: version.etag });
  }

  async delete(key: string): Promise<boolean> {
    const version = await this.#getConfirmed(key);
    if (version === null) return false;
    if (version.isStrict) await this.#bucket.remove(key);
    else await this.#put(key, EMPTY, {});
    if ((await this.#get(key)) !== null) throw new BucketError("the witness's object still exists after its deletion");
    return true;
  }

  async #keys(prefix: string): Promise<string[]> {
    return (await this.#bucket.objects(prefix)).filter(({ sizeBytes }) => sizeBytes > 0).map(({ name }) => name);
  }

  /** A missing or corrupt record stops a leader, so this does not conclude either from one response. */
  async #getConfirmed(key: string): Promise<Version | null> {
    const first = await this.#get(key);
    if (isRecord(first)) return first;
    // The listing also fails if the bucket is missing, or if the server is not S3.
    const isListed = (await this.#keys(key)).includes(key);
    const second = await this.#get(key);
    if (isRecord(second) || (second?.value === first?.value && isListed === (second !== null))) return second;
    throw new BucketError("the server's responses about the witness's object contradict each other");
  }

  /** Resolves with null for a missing object and for a tombstone. */
  async #get(key: string): Promise<Version | null> {
    try {
      const { Body, ETag, Metadata } = await this.#client.s3.send(new GetObjectCommand(this.#objectOf(key)));
      const value = await valueIn(Body as AsyncIterable<Buffer>);
      const version = this.#remember(key, { value, isStrict: Metadata?.[STRICT] === "true" }, ETag);
      return value === "" ? null : version;
    } catch (error) {
      // Without s3:ListBucket, AWS responds with 403 instead of 404.
      const permission = "s3:GetObject and s3:ListBucket";
      if ((error as SdkError).Code !== "NoSuchKey")
        throw explained(error as SdkError, permission, this.#client.secrets);
      this.#versions.delete(key);
      return null;
    }
  }

  async #put(key: string, contents: Contents, condition: Condition): Promise<boolean> {
    const Metadata = { [STRICT]: String(contents.isStrict) };
    const object = { ...this.#objectOf(key), ContentType: "text/plain", CacheControl: "no-store" };
    try {
      const request = new PutObjectCommand({ ...object, ...condition, Metadata, Body: Buffer.from(contents.value) });
      this.#remember(key, contents, (await this.#client.s3.send(request)).ETag);
      this.#readsUntilWriteCheck = READS_PER_WRITE_CHECK;
      return true;
    } catch (error) {
      const { Code = "", $metadata } = error as SdkError;
      const isRejected = CONDITION_FAILURES.includes(Code);
      this.#readsUntilWriteCheck = isRejected ? READS_PER_WRITE_CHECK : 0;
      if (!isRejected) throw explained(error as SdkError, "s3:PutObject", this.#client.secrets);
      if ($metadata?.attempts !== 1 && key !== WRITE_CHECK_KEY) throw new BucketError(OUTCOME_UNKNOWN);
      return false;
    }
  }

  #remember(key: string, contents: Contents, etag: string | undefined): Version {
    // A 200 without an ETag does not prove that S3 executed the request.
    if (!etag) throw new BucketError("the server's response has no ETag; check AWS_ENDPOINT_URL");
    if (this.#versions.size >= VERSIONS_MAX) this.#versions.clear();
    this.#versions.set(key, { ...contents, etag });
    return { ...contents, etag };
  }

  #objectOf(key: string): { Bucket: string; Key: string } {
    return { Bucket: this.#address.bucket, Key: this.#address.prefix + key };
  }
}

function isRecord(version: Version | null): boolean {
  return version !== null && decodeRecord(version.value) !== "corrupt";
}

/** Reads an object, or the beginning of one that is too long for a record. */
async function valueIn(body: AsyncIterable<Buffer>): Promise<string> {
  let value = "";
  for await (const chunk of body) {
    value += chunk.toString("latin1");
    if (value.length > OBJECT_BYTES_MAX) return value.slice(0, OBJECT_BYTES_MAX);
  }
  return value;
}

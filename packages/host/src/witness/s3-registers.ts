/**
 * Registers under a prefix in an S3 bucket. A register is one object, and a PUT with If-Match is the compare-and-swap.
 * This file is in the same lazily loaded bundle as the AWS SDK (build/build.js).
 *
 * The SDK retries a PUT whose response was lost. The retry cannot take effect a second time, because values never
 * repeat, but it may fail because the first attempt succeeded. So after the rejection of a retry, a swap reads
 * the object, and counts as lost only if a competing write has taken its place or the record is gone.
 *
 * `create` tests the server for two deviations, and every version of the object carries the results:
 * - Some servers, such as MinIO before September 2025, ignore If-Match if the object does not exist, so a swap would
 *   bring a deleted record back. There, `delete` leaves an empty object as a tombstone, and a swap first checks that
 *   nobody deleted the object.
 * - Ceph and DigitalOcean Spaces match an ETag only without its quotes. A swap never falls back to that form, because
 *   another server might ignore the malformed condition.
 */
import { GetObjectCommand, PutObjectCommand } from "@aws-sdk/client-s3";
import { type BucketClient, openClient, TIMING, type Timing } from "../backups/destinations/s3/s3-client.ts";
import { type BucketAddress, S3Destination } from "../backups/destinations/s3/s3-destination.ts";
import { BucketError, explained, type SdkError } from "../backups/destinations/s3/s3-errors.ts";
import { areRivals, decodeRecord } from "./record-codec.ts";
import { KEY_PREFIX, OUTCOME_UNKNOWN, RECORD_EXISTS, type Registers } from "./registers.ts";

/**
 * A stalled request and its one retry fail before the worker is taken for hung (witness-stores.ts). Other operations do
 * not wait for them, but open new connections. Throttled requests are retried for over a second, because Cloudflare R2
 * may allow only one write per second to an object.
 */
const WITNESS_TIMING: Timing = { ...TIMING, stallMs: 4000, backoffMs: 20, throttledRetriesMax: 12 };
const OBJECT_BYTES_MAX = 4096;
const VERSIONS_MAX = 16;
/** S3's error codes for a conditional write that it did not execute: 412, 409, and 404 for a deleted object. */
const CONDITION_FAILURES = ["PreconditionFailed", "ConditionalRequestConflict", "NoSuchKey"];

/** The metadata key that marks an object whose server rejects If-Match for missing objects. */
const STRICT = "strict-if-match";
/** The metadata key that marks an object whose server matches only unquoted ETags. */
const UNQUOTED = "unquoted-if-match";
const UNMATCHED_ETAG = `"${"0".repeat(32)}"`;
/** A write with a false condition to this key shows the permission to write, and changes no record. */
const WRITE_CHECK_KEY = `${KEY_PREFIX}write-check`;
/** Every so many reads include that write, which is once a minute on an idle member with the default timings. */
const READS_PER_WRITE_CHECK = 12;

interface Contents {
  readonly value: string;
  readonly isStrict: boolean;
  readonly isUnquoted: boolean;
}

const EMPTY: Contents = { value: "", isStrict: false, isUnquoted: false };

interface Version extends Contents {
  readonly etag: string;
}

interface PutOutcome {
  /** The new version, with the encryption that the server has confirmed. Null if the server rejected the condition. */
  readonly stored: (Version & { readonly encryption: string | undefined }) | null;
  /** True if an attempt preceded the rejected one, and may have taken effect. */
  readonly isRetried: boolean;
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
  readonly #bucket: Pick<S3Destination, "checkEncryption" | "newObjectOf" | "files" | "remove">;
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
    for (const isUnquoted of [false, true]) {
      if (await this.#createWith(key, value, isUnquoted)) return;
      await this.#bucket.remove(key);
    }
    throw new BucketError("the storage rejects a valid conditional write, with a quoted and with an unquoted ETag");
  }

  /** Creates the object, and resolves with false if the server does not match its ETag in this form. */
  async #createWith(key: string, value: string, isUnquoted: boolean): Promise<boolean> {
    const lax = { value, isStrict: false, isUnquoted };
    const unmatched = await this.#put(key, lax, UNMATCHED_ETAG);
    const { stored: created, isRetried } =
      unmatched.stored === null ? await this.#put(key, { ...lax, isStrict: true }, null) : unmatched;
    if (created === null) throw new BucketError(isRetried ? OUTCOME_UNKNOWN : RECORD_EXISTS);
    await this.#bucket.checkEncryption(key, created.encryption);
    if ((await this.#put(key, created, UNMATCHED_ETAG)).stored !== null) {
      await this.#bucket.remove(key).catch(() => {});
      throw new BucketError("the storage has no atomic compare-and-swap: the server ignores If-Match");
    }
    return (await this.#put(key, created, created.etag)).stored !== null;
  }

  /** Also rejects if the bucket accepts no writes, so that members report that before they need the witness. */
  async read(key: string): Promise<string | null> {
    const check = --this.#readsUntilWriteCheck > 0 ? null : this.#put(WRITE_CHECK_KEY, EMPTY, UNMATCHED_ETAG);
    const [version] = await Promise.all([this.#getConfirmed(key), check]);
    return version?.value ?? null;
  }

  async compareAndSwap(key: string, expected: string, next: string): Promise<boolean> {
    const known = this.#versions.get(key);
    const version = known?.value === expected && known.isStrict ? known : await this.#get(key);
    if (version?.value !== expected) return false;
    const { stored, isRetried } = await this.#put(key, { ...version, value: next }, version.etag);
    if (stored !== null || !isRetried) return stored !== null;
    const current = await this.#get(key);
    if (current === null || areRivals(current.value, next)) return false;
    throw new BucketError(OUTCOME_UNKNOWN);
  }

  async delete(key: string): Promise<boolean> {
    const version = await this.#getConfirmed(key);
    if (version === null) return false;
    if (version.isStrict) await this.#bucket.remove(key);
    else await this.#put(key, EMPTY);
    if ((await this.#get(key)) !== null) throw new BucketError("the witness's object still exists after its deletion");
    return true;
  }

  async #keys(prefix: string): Promise<string[]> {
    return (await this.#bucket.files(prefix)).filter(({ sizeBytes }) => sizeBytes > 0).map(({ name }) => name);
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
      const [isStrict, isUnquoted] = [Metadata?.[STRICT] === "true", Metadata?.[UNQUOTED] === "true"];
      const version = this.#remember(key, { value, isStrict, isUnquoted }, ETag);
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

  /** `etag` is the version to replace, null if the object must not exist, or undefined for an unconditional write. */
  async #put(key: string, contents: Contents, etag?: string | null): Promise<PutOutcome> {
    const { value, isStrict, isUnquoted } = contents;
    const Metadata = { [STRICT]: String(isStrict), ...(isUnquoted && { [UNQUOTED]: "true" }) };
    const object = { ...this.#bucket.newObjectOf(key), ContentType: "text/plain", CacheControl: "no-store", Metadata };
    const condition = etag === null ? { IfNoneMatch: "*" } : { IfMatch: isUnquoted ? etag?.replaceAll('"', "") : etag };
    try {
      const response = await this.#client.s3.send(
        new PutObjectCommand({ ...object, ...condition, Body: Buffer.from(value) }),
      );
      const version = this.#remember(key, { value, isStrict, isUnquoted }, response.ETag);
      this.#readsUntilWriteCheck = READS_PER_WRITE_CHECK;
      return { stored: { ...version, encryption: response.ServerSideEncryption }, isRetried: false };
    } catch (error) {
      const { Code = "", $metadata } = error as SdkError;
      const isRejected = CONDITION_FAILURES.includes(Code);
      this.#readsUntilWriteCheck = isRejected ? READS_PER_WRITE_CHECK : 0;
      if (!isRejected) throw explained(error as SdkError, "s3:PutObject", this.#client.secrets);
      return { stored: null, isRetried: $metadata?.attempts !== 1 };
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

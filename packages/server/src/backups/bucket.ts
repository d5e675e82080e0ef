/**
 * Backups under a prefix in a bucket of S3, or of a server that speaks its API. An object appears whole or not at all, also one that
 * is sent in parts, so it gets its name at once; it is removed again if it cannot be read back as it was sent.
 *
 * Only variables say who calls and where. No file of credentials is read, and no metadata service is asked.
 */
import { createReadStream, createWriteStream, openAsBlob, readFileSync } from "node:fs";
import { pipeline } from "node:stream/promises";
import type { S3mini } from "s3mini";
import { fetchWith } from "./bucket-requests.ts";
import { type Backup, backupOf, byTime, type PlaceAddress } from "./names.ts";
import { compare, type Place } from "./place.ts";

type BucketAddress = Extract<PlaceAddress, { kind: "bucket" }>;

/** More objects than a backup each minute makes in two months. */
const LISTED_MAX = 100_000;
/** An upload in parts that began so long ago has no sender any more. Its parts cost money until it is aborted. */
const ABANDONED_MS = 6 * 3_600_000;

/** Rejects with an Error that names the variable which is missing or wrong. */
export async function openBucket(address: BucketAddress, environment: NodeJS.ProcessEnv): Promise<Place> {
  const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = environment;
  if (!accessKeyId || !secretAccessKey) throw new Error("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not both set");
  const region = environment.AWS_REGION || environment.AWS_DEFAULT_REGION || "us-east-1";
  const endpoint = endpointOf(address.bucket, region, environment);
  const fetch = fetchWith(authoritiesIn(environment.AWS_CA_BUNDLE));
  const { S3mini } = await import("s3mini");
  const client = new S3mini({ accessKeyId, secretAccessKey, region, endpoint, fetch });
  if (environment.AWS_SESSION_TOKEN) signWithToken(client, environment.AWS_SESSION_TOKEN);
  return new Bucket(address, client);
}

/** The URL of the bucket. */
export function endpointOf(bucket: string, region: string, environment: NodeJS.ProcessEnv): string {
  if (!/^[\w-]+$/.test(region)) throw new Error("AWS_REGION is not the name of a region");
  const given = environment.AWS_ENDPOINT_URL_S3 || environment.AWS_ENDPOINT_URL;
  if (!given) {
    const host = `s3.${region}.amazonaws.com${region.startsWith("cn-") ? ".cn" : ""}`;
    // Amazon's certificates cover one label before the host.
    return bucket.includes(".") ? `https://${host}/${bucket}` : `https://${bucket}.${host}`;
  }
  const url = URL.canParse(given) ? new URL(given) : null;
  if (url === null || !/^https?:$/.test(url.protocol) || url.username !== "" || url.password !== "") {
    throw new Error("AWS_ENDPOINT_URL has to be http://HOST:PORT or https://HOST:PORT, without a user");
  }
  return `${url.origin}${url.pathname.replace(/\/+$/, "")}/${bucket}`;
}

function authoritiesIn(path: string | undefined): Buffer | undefined {
  try {
    return path ? readFileSync(path) : undefined;
  } catch (error) {
    throw new Error(`AWS_CA_BUNDLE cannot be read: ${(error as Error).message}`, { cause: error });
  }
}

/**
 * Temporary credentials have a token, which must be among the signed headers of every request. s3mini has no option for it, and signs
 * all requests in one method. Its version is pinned, and bucket.test.ts fails if that method changes.
 */
function signWithToken(client: S3mini, token: string): void {
  type Sign = (method: string, key: string, query: object, headers: object) => Promise<unknown>;
  const signer = client as unknown as { _sign: Sign };
  const sign = signer._sign.bind(client);
  signer._sign = (method, key, query, headers) =>
    sign(method, key, query, { ...headers, "x-amz-security-token": token });
}

interface Upload {
  readonly Key: string;
  readonly UploadId: string;
}

class Bucket implements Place {
  readonly text: string;
  readonly #prefix: string;
  readonly #client: S3mini;

  constructor({ text, prefix }: BucketAddress, client: S3mini) {
    this.text = text;
    this.#prefix = prefix;
    this.#client = client;
  }

  async list(): Promise<Backup[]> {
    const objects = await this.#client.listObjects("/", `${this.#prefix}quorate-`, LISTED_MAX).catch(explain);
    if (objects === null) throw new Error("there is no such bucket");
    if (objects.length >= LISTED_MAX) throw new Error(`there are more than ${LISTED_MAX} backups under this prefix`);
    return objects.flatMap(({ Key, Size }) => backupOf(Key.slice(this.#prefix.length), Size) ?? []).sort(byTime);
  }

  async fetch(name: string, path: string): Promise<void> {
    await pipeline(await this.#read(name), createWriteStream(path, { flags: "wx", mode: 0o600 }));
  }

  async prepare(clusterId: string, nowMs: number): Promise<void> {
    // Backups work without the right to see or abort uploads, which many policies do not grant.
    await this.#abortAbandoned(clusterId, nowMs).catch(() => {});
  }

  async put(path: string, name: string): Promise<void> {
    // A file of more than 8 MiB goes in parts of that size, of which four are in memory at a time.
    const answer = await this.#client.putAnyObject(this.#prefix + name, await openAsBlob(path)).catch(explain);
    if ("body" in answer) await answer.body?.cancel();
    try {
      await compare(createReadStream(path), () => this.#read(name));
    } catch (error) {
      await this.remove(name).catch(() => {});
      throw error;
    }
  }

  async remove(name: string): Promise<void> {
    await this.#client.deleteObject(this.#prefix + name).catch(explain);
  }

  async #read(name: string): Promise<AsyncIterable<Uint8Array>> {
    const answer = await this.#client.getObjectResponse(this.#prefix + name).catch(explain);
    if (!answer?.body) throw new Error("there is no such object");
    return answer.body;
  }

  async #abortAbandoned(clusterId: string, nowMs: number): Promise<void> {
    const answer = await this.#client.listMultipartUploads("/", "", "GET", { prefix: `${this.#prefix}quorate-` });
    const { ListMultipartUploadsResult: result } = answer as {
      ListMultipartUploadsResult?: { Upload?: Upload | Upload[] };
    };
    for (const { Key, UploadId } of [result?.Upload ?? []].flat()) {
      const backup = Key.startsWith(this.#prefix) ? backupOf(Key.slice(this.#prefix.length)) : null;
      if (backup?.clusterId !== clusterId || nowMs - backup.timeMs < ABANDONED_MS) continue;
      await this.#client.abortMultipartUpload(Key, UploadId);
    }
  }
}

/** Of a refusal only the status and the code are told: its body may quote the key's id, the signature and the token. */
function explain(error: Error & { status?: number; body?: string }): never {
  if (error.status === undefined) throw error.cause instanceof Error ? error.cause : error;
  const code = /<Code>(\w{1,64})<\/Code>/.exec(error.body ?? "")?.[1];
  const region = /<Region>([\w-]{1,32})<\/Region>/.exec(error.body ?? "")?.[1];
  const advice =
    error.status === 301 || code === "AuthorizationHeaderMalformed"
      ? `; set AWS_REGION to ${region ?? "the bucket's"}`
      : "";
  throw new Error(`the server answers ${error.status}${code === undefined ? "" : ` ${code}`}${advice}`);
}

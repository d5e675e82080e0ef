/**
 * Mocks of S3 services that no test can run, as faults of a FakeS3. They are built from the services' documentation and
 * bug reports, and imitate only the deviations named here.
 */
import { createHash } from "node:crypto";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import type { FakeS3, S3Call } from "./fake-s3.ts";

type Faults = FakeS3["faults"];
type Handler = (call: S3Call) => Promise<void>;

const serve: Handler = (call) => call.serve();

/** Cloudflare R2 responds with 429 to a write of an object that is being written. */
export function r2(): Faults {
  const busyKeys = new Set<string>();
  return {
    async PutObject(call) {
      if (busyKeys.has(call.key)) return call.refuse(429, "TooManyRequests");
      busyKeys.add(call.key);
      await sleep(5);
      await call.serve().finally(() => busyKeys.delete(call.key));
    },
  };
}

/** Ceph and DigitalOcean Spaces send an ETag in quotes, but match it only without them. `put` gets the standard form. */
export function ceph(put: Handler = serve): Faults {
  return {
    PutObject(call) {
      const { headers } = call.request;
      if (headers["if-match"]?.startsWith('"')) return call.refuse(412, "PreconditionFailed");
      if (headers["if-match"] !== undefined) headers["if-match"] = `"${headers["if-match"]}"`;
      return put(call);
    },
  };
}

const OBJECT_OPERATIONS = [
  "GetObject",
  "PutObject",
  "DeleteObject",
  "CreateMultipartUpload",
  "UploadPart",
  "CompleteMultipartUpload",
];

export const EXPRESS_BUCKET = "vault--usw2-az1--x-s3";

/** S3 Express has sessions, lists only prefixes that end in a slash, and takes no Content-MD5. */
export function express(): Faults {
  const list: Handler = (call) =>
    /(?:^|\/)$/.test(call.url.searchParams.get("prefix") ?? "")
      ? inSession(call)
      : call.refuse(400, "InvalidRequest", "This bucket does not support a prefix that does not end in a delimiter.");
  const inSession: Handler = async (call) => {
    const { headers } = call.request;
    if (headers["content-md5"] !== undefined) return call.refuse(501, "NotImplemented");
    if (headers["x-amz-s3session-token"] !== "token") return call.refuse(403, "AccessDenied");
    // Gives the FakeS3 the one checksum that it accepts.
    const body = await buffer(call.request);
    for (const name of Object.keys(headers)) if (name.includes("checksum")) delete headers[name];
    headers["content-md5"] = createHash("md5").update(body).digest("base64");
    return call.serve(body);
  };
  const credentials =
    "<AccessKeyId>id</AccessKeyId><SecretAccessKey>secret</SecretAccessKey><SessionToken>token</SessionToken>" +
    `<Expiration>${new Date(Date.now() + 300_000).toISOString()}</Expiration>`;
  return {
    CreateSession: (call) =>
      call.answer(200, `<CreateSessionResult><Credentials>${credentials}</Credentials></CreateSessionResult>`),
    ListObjectsV2: list,
    ListMultipartUploads: list,
    ...Object.fromEntries(OBJECT_OPERATIONS.map((operation) => [operation, inSession])),
  };
}

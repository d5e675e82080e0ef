/**
 * Tests faults that a real S3 server cannot produce on demand. tests/backups.test.ts and tests/s3.test.ts use real
 * servers.
 */

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import { alternativeNames, buildCertificate } from "@quorate/certificates/testing";
import { ManualTime, turns, until } from "@quorate/platform/testing";
import { etagOf, FakeS3, type S3Call } from "../../../testing/fake-s3.ts";
import { EXPRESS_BUCKET, express } from "../../../testing/s3-dialects.ts";
import type { BackupDestination } from "../destination.ts";
import { TIMING, type Timing } from "./s3-client.ts";
import { openBucket, partsOf } from "./s3-destination.ts";

const KEYS = { AWS_ACCESS_KEY_ID: "the-id", AWS_SECRET_ACCESS_KEY: "the-secret" };
const ADDRESS = { kind: "bucket", text: "s3://vault/a", bucket: "vault", prefix: "a/" } as const;
const NAME = "quorate-20260101T000000Z-rev1-c1.db";
const OF_A_CLONE = "quorate-20260101T000000Z-rev1-0123abcd-c1.db";
const KEY = `a/${NAME}`;
const MIB = 1024 * 1024;
const time = new ManualTime();

const directory = mkdtempSync(join(tmpdir(), "quorate-"));
after(() => rmSync(directory, { recursive: true }));
const SMALL = fileOf("small", 300_000);
const IN_PARTS = fileOf("in-parts", 8 * MIB + 1000);

function fileOf(name: string, sizeBytes: number): { path: string; bytes: Buffer } {
  const file = { path: join(directory, name), bytes: randomBytes(sizeBytes) };
  writeFileSync(file.path, file.bytes);
  return file;
}

function open(s3: FakeS3, timing: Partial<Timing> = {}, more: NodeJS.ProcessEnv = {}): Promise<BackupDestination> {
  const environment = { ...KEYS, AWS_ENDPOINT_URL: s3.endpoint, ...more };
  return openBucket(ADDRESS, environment, { ...TIMING, backoffMs: 1, timers: time, ...timing });
}

async function bucket(t: TestContext, faults: FakeS3["faults"] = {}, timing: Partial<Timing> = {}) {
  const s3 = await FakeS3.start(t);
  Object.assign(s3.faults, faults);
  return { s3, place: await open(s3, timing) };
}

/** The fault happens in the first `count` calls only. */
function atFirst(count: number, fault: (call: S3Call) => unknown): (call: S3Call) => unknown {
  return (call) => (call.count <= count ? fault(call) : call.serve());
}

const unavailable = (call: S3Call): Promise<void> => call.refuse(503, "SlowDown");
const silent = (): void => {};

/** Sends nothing more, and lets time pass until the client gives up. */
async function stall({ request }: S3Call): Promise<void> {
  request.resume();
  await turns();
  await time.passUntil("the client gives up", () => request.socket.destroyed, TIMING.stallMs);
}

/** Starts a response with the contents of SMALL, but sends only its first `sizeBytes`. */
function begin({ response }: S3Call, sizeBytes: number, then: () => void = () => response.destroy()): void {
  response.writeHead(200, { "content-length": SMALL.bytes.length, ...etagOf(SMALL.bytes) });
  response.write(SMALL.bytes.subarray(0, sizeBytes), then);
}

async function fetched(destination: BackupDestination): Promise<Buffer> {
  const path = join(mkdtempSync(join(directory, "fetched-")), NAME);
  await destination.fetch(NAME, path).catch((error) => {
    assert.ok(!existsSync(path), "a part of the backup has stayed");
    throw error;
  });
  return readFileSync(path);
}

test("uploads carry the MD5 that Object Lock requires, and none of the checksums that other servers reject", async (t) => {
  const { s3, place: destination } = await bucket(t);
  for (const { path, bytes } of [SMALL, IN_PARTS]) {
    await destination.put(path, NAME);
    assert.ok((await fetched(destination)).equals(bytes));
    assert.equal((await destination.list())[0]!.sizeBytes, bytes.length);
  }
  assert.equal(s3.operations.filter((each) => each === "UploadPart").length, 2);
});

test("the SDK's checksum replaces the MD5 if an environment variable requests it", async (t) => {
  const { s3 } = await bucket(t);
  const destination = await open(s3, {}, { AWS_REQUEST_CHECKSUM_CALCULATION: "when_supported" });
  await assert.rejects(destination.put(SMALL.path, NAME), /501 NotImplemented: A header you provided/);
  const { headers } = s3.calls[0]!.request;
  assert.deepEqual([headers["content-md5"], headers["x-amz-checksum-crc32"]?.length], [undefined, 8]);
});

test("every size up to S3's limit fits into 10,000 parts, of which 32 MiB or a single one are sent at a time", () => {
  for (const size of [0, 2 ** 31, 2 ** 32, 2 ** 32 + 1, 80_000 * MIB, 80_000 * MIB + 1, 2 ** 40, 5 * 2 ** 40]) {
    const { partSize, queueSize } = partsOf(size);
    assert.ok(partSize >= 5 * MIB && Math.ceil(size / partSize) <= 10_000, `${size}`);
    assert.ok(queueSize === 1 || (queueSize > 1 && queueSize * partSize <= 32 * MIB), `${size}`);
  }
});

test("a listing includes all pages, and supports sizes above 2^32", async (t) => {
  const page = (name: string, rest: string): string =>
    `<ListBucketResult><Contents><Key>a/${name}</Key><Size>${2 ** 32 + 5}</Size></Contents>${rest}</ListBucketResult>`;
  const more = "<IsTruncated>true</IsTruncated><NextContinuationToken>next</NextContinuationToken>";
  const { place: destination } = await bucket(t, {
    ListObjectsV2: ({ url, answer }) =>
      answer(
        200,
        url.searchParams.has("continuation-token") ? page(NAME, "") : page(NAME.replace("rev1", "rev2"), more),
      ),
  });
  assert.deepEqual(
    (await destination.list()).map(({ revision, sizeBytes }) => [revision, sizeBytes]),
    [1, 2].map((revision) => [revision, 2 ** 32 + 5]),
  );
});

test("a response that is not a listing, or is truncated, is not mistaken for the bucket's contents", async (t) => {
  const cut = "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>";
  for (const page of ["Welcome", "", "<html><body>Welcome</body></html>", cut, Buffer.alloc(17 * MIB)]) {
    const { place: destination } = await bucket(t, { ListObjectsV2: (call) => call.answer(200, page) });
    await assert.rejects(destination.list(), /the server/);
  }
});

test("transient errors of every step are retried", async (t) => {
  const steps = ["CreateMultipartUpload", "UploadPart", "CompleteMultipartUpload", "GetObject"];
  for (const fault of [unavailable, ({ response }: S3Call) => response.destroy()]) {
    const { s3, place: destination } = await bucket(
      t,
      Object.fromEntries(steps.map((step) => [step, atFirst(3, fault)])),
    );
    await destination.put(IN_PARTS.path, NAME);
    assert.ok(s3.objects.get(KEY)!.equals(IN_PARTS.bytes));
  }
});

const FAILED_READS: Readonly<Record<string, (call: S3Call) => unknown>> = {
  "503": unavailable,
  "404": (call) => call.refuse(404, "NoSuchKey"),
  "a broken connection": (call) => begin(call, 1000),
  "a proxy's web page": (call) => call.answer(200, "Back soon", { "content-type": "text/html" }),
  "bytes that change on the way": (call) => call.answer(200, `noise ${call.count}`),
};

for (const [what, fault] of Object.entries(FAILED_READS)) {
  test(`${what} during verification: one occurrence is tolerated, and a persistent one does not delete the backup`, async (t) => {
    await (await bucket(t, { GetObject: atFirst(1, fault) })).place.put(SMALL.path, NAME);
    const { s3, place: destination } = await bucket(t, { GetObject: fault });
    await assert.rejects(destination.put(SMALL.path, NAME), /was uploaded and is kept/);
    assert.ok(s3.objects.get(KEY)!.equals(SMALL.bytes));
  });
}

test("an object that reads back wrong twice is deleted, or the error reports that the deletion failed", async (t) => {
  const { s3, place: destination } = await bucket(t, { GetObject: (call) => call.answer(200, "something else") });
  await assert.rejects(
    destination.put(SMALL.path, NAME),
    /different bytes than were uploaded; quorate-\S+ was deleted/,
  );
  assert.deepEqual(s3.operations, ["PutObject", "GetObject", "GetObject", "DeleteObject"]);
  s3.faults.DeleteObject = (call) => call.refuse(403, "AccessDenied");
  await assert.rejects(destination.put(SMALL.path, NAME), /could not be deleted: .* needs s3:DeleteObject/);
});

test("an error inside the 200 response that completes an upload is retried, and fails the backup if it persists", async (t) => {
  const error = '<?xml version="1.0" encoding="UTF-8"?>\n  \n<Error><Code>InternalError</Code></Error>';
  for (const body of [error, ` \n${error}\n`, "  "]) {
    const fault = (call: S3Call): Promise<void> => call.answer(200, body);
    const { s3, place: destination } = await bucket(t, { CompleteMultipartUpload: fault });
    await assert.rejects(
      destination.put(IN_PARTS.path, NAME),
      /the server answers 200 with an error( InternalError)?$/,
    );
    assert.deepEqual([s3.objects.size, s3.uploads.size], [0, 0]);
  }
  const { place: destination } = await bucket(t, {
    CompleteMultipartUpload: atFirst(1, (call) => call.answer(200, `${error}\n`)),
  });
  await destination.put(IN_PARTS.path, NAME);
});

test("an upload whose completion response was lost is verified like any other", async (t) => {
  const lost = (call: S3Call): Promise<void> => {
    t.mock.method(call.response, "end", () => call.response.destroy());
    return call.serve();
  };
  const { s3, place: destination } = await bucket(t, { CompleteMultipartUpload: atFirst(1, lost) });
  await destination.put(IN_PARTS.path, NAME);
  assert.equal(s3.operations.at(-1), "GetObject");
});

test("a failed upload is aborted, and its original error is reported even if the abort fails", async (t) => {
  const { s3, place: destination } = await bucket(t, { UploadPart: (call) => call.refuse(507, "QuotaExceeded") });
  await assert.rejects(destination.put(IN_PARTS.path, NAME), { message: "the server answers 507 QuotaExceeded" });
  assert.equal(s3.uploads.size, 0);
  s3.faults.AbortMultipartUpload = (call) => call.refuse(403, "AccessDenied");
  await assert.rejects(destination.put(IN_PARTS.path, NAME), /507 QuotaExceeded/);
});

test("abandoned uploads are aborted if they belong to this cluster, are old, and have no recent part", async (t) => {
  const names = [NAME, NAME.replace("c1", "c2"), NAME.replace("0101", "0102"), "quorate-mine", NAME, OF_A_CLONE];
  const uploads = names.map((name, i) => `<Upload><Key>a/${name}</Key><UploadId>u${i}</UploadId></Upload>`).join("");
  const moving = "<ListPartsResult><Part><LastModified>2026-01-01T23:00:00Z</LastModified></Part></ListPartsResult>";
  const { s3, place: destination } = await bucket(t, {
    ListMultipartUploads: (call) =>
      call.answer(200, `<ListMultipartUploadsResult>${uploads}</ListMultipartUploadsResult>`),
    ListParts: (call) => (call.count === 2 ? call.answer(200, moving) : call.refuse(403, "AccessDenied")),
  });
  await destination.prepare("c1", Date.UTC(2026, 0, 2), ({ name }) => name !== OF_A_CLONE);
  const aborted = s3.calls.filter(({ operation }) => operation === "AbortMultipartUpload");
  assert.deepEqual(
    aborted.map(({ key, url }) => [key, url.searchParams.get("uploadId")]),
    [[KEY, "u0"]],
  );
});

test("backups work with a server that rejects or hangs on listing uploads", async (t) => {
  await (await bucket(t)).place.prepare("c1", 0);
  await (await bucket(t, { ListMultipartUploads: silent }, { stallMs: 50 })).place.prepare("c1", 0);
});

test("a broken download resumes at the same offset, even with a server without range support", async (t) => {
  const { s3, place: destination } = await bucket(t, {
    GetObject: atFirst(1, (call) => begin(call, 1000, () => call.response.socket!.end())),
  });
  s3.objects.set(KEY, SMALL.bytes);
  assert.ok((await fetched(destination)).equals(SMALL.bytes));
  assert.equal(s3.calls[1]!.request.headers.range, "bytes=1000-");
  s3.faults.GetObject = (call) => begin(call, (call.count - 2) * 30_000, () => call.response.socket!.end());
  assert.ok((await fetched(destination)).equals(SMALL.bytes));
});

test("a download is not pieced together from two versions of an object", async (t) => {
  const { s3, place: destination } = await bucket(t, {
    GetObject: atFirst(1, (call) => begin(call, 1000, () => call.response.socket!.end())),
  });
  s3.objects.set(KEY, randomBytes(SMALL.bytes.length));
  await assert.rejects(fetched(destination), /replaced while it was read/);
});

test("a request that stalls fails with the server's name, wherever it stalls", async (t) => {
  const stalled = /http:\/\/127\.0\.0\.1:\d+: no answer for \d+ s$/;
  const halfway = (call: S3Call): void => begin(call, 1000, () => void stall(call));
  const faults = { ListObjectsV2: stall, PutObject: stall, GetObject: halfway };
  const { s3, place: destination } = await bucket(t, faults);
  await assert.rejects(destination.list(), stalled);
  await assert.rejects(destination.put(SMALL.path, NAME), stalled);
  await assert.rejects(fetched(destination), stalled);
  s3.faults.ListObjectsV2 = halfway;
  await assert.rejects(destination.list(), stalled);
});

test("over HTTPS, transfers that make progress do not time out, and report their progress", async (t) => {
  const { pem, keyPem } = buildCertificate({ name: "s3", extensions: [alternativeNames("IP:7f000001")] });
  const caPath = join(directory, "ca.pem");
  writeFileSync(caPath, `\uFEFF${pem.replaceAll("\n", "\r\n")}`);
  const s3 = await FakeS3.start(t, { cert: pem, key: keyPem });
  let progress = 0;
  // The kernel buffers the entire upload, so the client sees no progress until the response arrives.
  s3.faults.PutObject = async (call) => {
    await until("the upload is written", () => progress === Math.ceil(SMALL.bytes.length / 65_536));
    time.pass(1500);
    await turns();
    await call.serve();
  };
  s3.faults.GetObject = async (call) => {
    begin(call, 0, silent);
    for (let offset = 0; offset < SMALL.bytes.length; offset += 10_000) {
      const before = progress;
      time.pass(400);
      call.response.write(SMALL.bytes.subarray(offset, offset + 10_000));
      await until("the client has read it", () => progress > before);
    }
    call.response.end();
  };
  await assert.rejects((await open(s3)).list(), /AWS_CA_BUNDLE names the CA to trust/);
  await (await open(s3, { stallMs: 1000 }, { AWS_CA_BUNDLE: `${caPath}\n` })).put(SMALL.path, NAME, () => progress++);
  assert.ok(progress >= 30);
  assert.deepEqual(s3.operations, ["PutObject", "GetObject"]);
});

test("errors name their cause, and contain no credentials that the server echoes", async (t) => {
  const token = "FwoGZXIvYXdzEBYaDHqa0AP1/abc+def==";
  const quoted = `the-id the-secret ${token} ${encodeURIComponent(token)} ${token.slice(3, 30)} \u001b[2J`;
  const { s3 } = await bucket(t);
  const destination = await open(s3, {}, { AWS_SESSION_TOKEN: token });
  const rows = [
    [403, "InvalidAccessKeyId", "403 InvalidAccessKeyId: it does not know the access key id"],
    [
      403,
      "SignatureDoesNotMatch",
      "403 SignatureDoesNotMatch: the secret access key is wrong, or a proxy has changed the request",
    ],
    [400, "ExpiredToken", "400 ExpiredToken: the session token has expired"],
    [403, "AccessDenied", "403 AccessDenied: the request needs s3:ListBucket"],
    [404, "NoSuchBucket", "404 NoSuchBucket: there is no such bucket"],
    [
      404,
      "kms:KeyNotFound",
      "404 kms:KeyNotFound: there is no such KMS key; for an upload, check --backup-s3-sse-kms-key-id",
    ],
    [301, "PermanentRedirect", "301 PermanentRedirect: set AWS_REGION to the bucket's region"],
    [
      403,
      "SecondLevelDomainForbidden",
      "403 SecondLevelDomainForbidden: the server wants the bucket in the host name: set AWS_S3_ADDRESSING_STYLE=virtual",
    ],
    [400, "InvalidArgument", "400 InvalidArgument: *** *** *** *** ***  [2J"],
    [400, "the-id", "400"],
  ] as const;
  for (const [status, code, expected] of rows) {
    s3.faults.ListObjectsV2 = (call) => call.refuse(status, code, quoted);
    await assert.rejects(destination.list(), { message: `the server answers ${expected}` });
  }
  s3.faults.ListObjectsV2 = (call) => call.answer(502, `<html>${quoted}`);
  await assert.rejects(destination.list(), { message: "the server answers 502" });
  const elsewhere = "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>";
  s3.faults.ListObjectsV2 = (call) => call.answer(400, elsewhere);
  await assert.rejects(destination.list(), /set AWS_REGION to eu-west-1$/);
});

test("server-side encryption is requested when an object is created, and a server that ignores it is reported", async (t) => {
  const { s3 } = await bucket(t);
  const serverSideEncryption = { algorithm: "aws:kms", kmsKeyId: "alias/backups" } as const;
  const destination = await openBucket(
    { ...ADDRESS, serverSideEncryption },
    { ...KEYS, AWS_ENDPOINT_URL: s3.endpoint },
  );
  await assert.rejects(destination.putEmpty("marker"), /does not confirm the encryption aws:kms/);
  assert.equal(s3.objects.size, 0);
  for (const { path } of [SMALL, IN_PARTS]) await destination.put(path, NAME);
  assert.ok(s3.operations.includes("CreateMultipartUpload"));
  for (const { operation, request } of s3.calls) {
    const sent = ["", "-aws-kms-key-id"].map((suffix) => request.headers[`x-amz-server-side-encryption${suffix}`]);
    const creates = operation === "PutObject" || operation === "CreateMultipartUpload";
    assert.deepEqual(sent, creates ? ["aws:kms", "alias/backups"] : [undefined, undefined], operation);
  }
});

test("a mock of S3 Express stores backups, and lists only the names that were asked for", async (t) => {
  const { s3 } = await bucket(t, express());
  const place = await openBucket({ ...ADDRESS, bucket: EXPRESS_BUCKET }, { ...KEYS, AWS_ENDPOINT_URL: s3.endpoint });
  await place.putEmpty(".owner-1");
  await place.put(IN_PARTS.path, NAME);
  assert.deepEqual([await place.names(".owner-"), await place.names("quorate-")], [[".owner-1"], [NAME]]);
  await place.prepare("c1", 0);
  assert.equal(s3.calls.at(-1)!.url.searchParams.get("prefix"), "a/");
});

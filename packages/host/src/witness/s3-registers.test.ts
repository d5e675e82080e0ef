/** Injects the faults of S3 servers. tests/witness-stores.test.ts has the claims about every store. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { TIMING } from "../backups/destinations/s3/s3-client.ts";
import type { ServerSideEncryption } from "../config/backups.ts";
import { FakeS3, type S3Call } from "../testing/fake-s3.ts";
import { ceph } from "../testing/s3-dialects.ts";
import { FIRST, KEY, NEXT, RIVAL } from "../testing/witness-records.ts";
import { openS3Registers } from "./s3-registers.ts";

/** Returns a bucket that holds FIRST. */
async function bucket(
  t: TestContext,
  faults: FakeS3["faults"] = {},
  serverSideEncryption: ServerSideEncryption | null = null,
) {
  const s3 = await FakeS3.start(t);
  Object.assign(s3.faults, faults);
  const environment = {
    AWS_ACCESS_KEY_ID: "the-id",
    AWS_SECRET_ACCESS_KEY: "the-secret",
    AWS_ENDPOINT_URL: s3.endpoint,
  };
  const address = { kind: "bucket", text: "s3://vault", bucket: "vault", prefix: "", serverSideEncryption } as const;
  const registers = await openS3Registers(address, environment, { ...TIMING, backoffMs: 1 });
  await registers.create(KEY, FIRST);
  s3.calls.length = 0;
  return { s3, registers };
}

test("a read and a swap take one request each, and a deletion leaves nothing", async (t) => {
  const { s3, registers } = await bucket(t);
  await registers.read(KEY);
  assert.equal(await registers.compareAndSwap(KEY, FIRST, NEXT), true);
  assert.deepEqual(s3.operations, ["GetObject", "PutObject"]);
  await registers.delete(KEY);
  assert.equal(s3.objects.size, 0);
});

test("a swap whose response is lost has an unknown outcome, although its retry is rejected", async (t) => {
  const { s3, registers } = await bucket(t);
  s3.faults.PutObject = (call) => {
    s3.objects.set(KEY, Buffer.from(NEXT));
    return call.count === 1 ? call.response.destroy() : call.serve();
  };
  await assert.rejects(registers.compareAndSwap(KEY, FIRST, NEXT), /may have taken effect/);
});

test("a retried swap is false if a competing write or a deletion came first", async (t) => {
  const { s3, registers } = await bucket(t);
  for (const compete of [() => s3.objects.set(KEY, Buffer.from(RIVAL)), () => s3.objects.delete(KEY)]) {
    s3.objects.set(KEY, Buffer.from(FIRST));
    await registers.read(KEY);
    s3.faults.PutObject = (call) => {
      compete();
      s3.faults.PutObject = (retry) => retry.serve();
      return call.refuse(429, "TooManyRequests");
    };
    assert.equal(await registers.compareAndSwap(KEY, FIRST, NEXT), false);
  }
});

test("no record is created on a server that matches no quoted ETag, and ignores an unquoted one", async (t) => {
  const ignoring = ceph((call) => {
    delete call.request.headers["if-match"];
    return call.serve();
  });
  await assert.rejects(bucket(t, ignoring), /ignores If-Match/);
});

test("no record is created on a server that matches no ETag, or does not confirm the encryption", async (t) => {
  const rejecting = (call: S3Call) =>
    call.request.headers["if-match"] ? call.refuse(412, "PreconditionFailed") : call.serve();
  await assert.rejects(bucket(t, { PutObject: rejecting }), /rejects a valid conditional write/);
  await assert.rejects(
    bucket(t, {}, { algorithm: "AES256", kmsKeyId: null }),
    /does not confirm the encryption AES256/,
  );
});

test("a rejected swap is false, and its connection is not reused", async (t) => {
  const { s3, registers } = await bucket(t);
  s3.objects.set(KEY, Buffer.from(RIVAL));
  const sockets = new Set<unknown>();
  s3.faults.PutObject = (call) => {
    sockets.add(call.request.socket);
    return call.count === 1 ? call.serve() : call.refuse(409, "ConditionalRequestConflict");
  };
  for (let count = 0; count < 2; count++) assert.equal(await registers.compareAndSwap(KEY, FIRST, NEXT), false);
  assert.equal(sockets.size, 2);
});

test("no record is created on a server that ignores conditions", async (t) => {
  const { s3, registers } = await bucket(t);
  s3.objects.clear();
  s3.faults.PutObject = (call) => {
    delete call.request.headers["if-match"];
    return call.serve();
  };
  await assert.rejects(registers.create(KEY, FIRST), /ignores If-Match/);
  assert.equal(s3.objects.size, 0);
});

test("an empty 200 confirms neither a swap nor a deletion", async (t) => {
  const { s3, registers } = await bucket(t);
  for (const operation of ["PutObject", "DeleteObject"]) s3.faults[operation] = (call) => call.answer(200, "");
  await assert.rejects(registers.compareAndSwap(KEY, FIRST, NEXT), /no ETag/);
  await assert.rejects(registers.delete(KEY), /still exists/);
});

test("a doubtful response is an error instead of a missing or corrupt record", async (t) => {
  const { s3, registers } = await bucket(t);
  const responses: [(call: S3Call) => unknown, RegExp][] = [
    [(call) => call.refuse(404, "NoSuchKey"), /contradict/],
    [(call) => call.answer(404, "<html>Not found</html>"), /404/],
    [(call) => call.refuse(403, "AccessDenied"), /s3:ListBucket/],
    [(call) => call.answer(200, ""), /no ETag/],
    [(call) => call.answer(200, `garbled ${call.count}`, { etag: '"e"' }), /contradict/],
    [({ response }) => response.writeHead(200, { etag: '"e"' }).write("cut", () => response.destroy()), /aborted/],
  ];
  for (const [respond, cause] of responses) {
    s3.faults.GetObject = respond;
    await assert.rejects(registers.read(KEY), cause);
  }
});

test("a large foreign object is read only in part, and can be deleted", async (t) => {
  const { s3, registers } = await bucket(t);
  s3.objects.set(KEY, Buffer.alloc(1_000_000, "x"));
  assert.equal(await registers.read(KEY), "x".repeat(4096));
  assert.equal(await registers.delete(KEY), true);
});

test("a silent connection does not hold up the next read", async (t) => {
  const { s3, registers } = await bucket(t);
  const arrived = new Promise<S3Call>((resolve) => {
    s3.faults.GetObject = (call) => (call.count === 1 ? resolve(call) : call.serve());
  });
  const stalled = registers.read(KEY);
  const call = await arrived;
  assert.equal(await registers.read(KEY), FIRST);
  await call.serve();
  await stalled;
});

test("reads soon fail while the bucket denies writes, and the check stores nothing", async (t) => {
  const { s3, registers } = await bucket(t);
  s3.faults.PutObject = (call) => call.refuse(403, "AccessDenied");
  for (let count = 0; count < 11; count++) await registers.read(KEY);
  for (let count = 0; count < 2; count++) await assert.rejects(registers.read(KEY), /s3:PutObject/);
  s3.faults.PutObject = (call) => call.serve();
  assert.deepEqual([await registers.read(KEY), [...s3.objects.keys()]], [FIRST, [KEY]]);
});

import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { ManualTime, until } from "@quorate/platform/testing";
import { FakeS3 } from "../testing/fake-s3.ts";
import { listSource } from "./source-listing.ts";

const NAME = "quorate-20260101T000000Z-rev1-c1.db";

const root = mkdtempSync(join(tmpdir(), "quorate-"));
after(() => rmSync(root, { recursive: true }));

test("backups, markers and increments are listed in that order, through symbolic links", async () => {
  for (const name of ["increment-1", ".owner-1", "other"]) writeFileSync(join(root, name), name);
  symlinkSync("other", join(root, NAME));
  mkdirSync(join(root, "quorate-directory"));

  const files = [
    { name: NAME, sizeBytes: 5 },
    { name: ".owner-1", sizeBytes: 8 },
    { name: "increment-1", sizeBytes: 11 },
  ];
  assert.deepEqual(await listSource(root, {}), { place: root, files });
});

test("a missing directory and missing credentials are problems with a remedy", async (t) => {
  const directory = await listSource(join(root, "missing"), {});
  assert.ok("problem" in directory);
  assert.match(directory.problem, /no such directory/);
  assert.match(directory.remedy, /mount it/);

  const s3 = await FakeS3.start(t);
  const bucket = await listSource("s3://vault", { ...process.env, AWS_ENDPOINT_URL: s3.endpoint });
  assert.ok("problem" in bucket);
  assert.match(bucket.problem, /there are no credentials/);
  assert.match(bucket.remedy, /sudo drops/);
});

test("a silent server is announced, and its connection is closed at the timeout", async (t) => {
  const s3 = await FakeS3.start(t);
  s3.faults.ListObjectsV2 = () => {};
  const timers = new ManualTime();
  const onWait = t.mock.fn();
  const pending = listSource("s3://vault", s3.environment, { timeoutMs: 5000, onWait, timers });
  await until("the request arrives", () => s3.calls.length > 0);

  timers.pass(2000);
  assert.equal(onWait.mock.callCount(), 1);

  timers.pass(3000);
  assert.ok("problem" in (await pending));
  await until("the connection is closed", () => s3.calls[0]!.request.socket.destroyed);
  assert.equal(s3.calls.length, 1);
});

test("a listing that is both throttled and slow says so once", async (t) => {
  const s3 = await FakeS3.start(t);
  const timers = new ManualTime();
  s3.faults.ListObjectsV2 = (call) => {
    if (call.count <= 3) return call.refuse(503, "SlowDown");
    timers.pass(2000);
    return call.serve();
  };
  const waits: string[] = [];

  const listing = await listSource("s3://vault", s3.environment, { onWait: (text) => waits.push(text), timers });
  assert.deepEqual(listing, { place: "s3://vault", files: [] });
  assert.equal(waits.length, 1);
  assert.match(waits[0]!, /answers 503/);
});

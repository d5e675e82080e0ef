import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { after, type TestContext, test } from "node:test";
import { gzipSync } from "node:zlib";
import type { FileFault } from "@quorate/backups/reading/backup-files";
import { until } from "@quorate/platform/testing";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { encryptBytes } from "../offline-tools/encrypted-snapshot.ts";
import { FakeS3 } from "../testing/fake-s3.ts";
import { DestinationFiles, type DestinationFilesOptions } from "./destination-files.ts";
import { AHEAD_COUNT_MAX } from "./fetch-ahead.ts";
import { packIncrement } from "./increment-file.ts";

const NAME = "quorate-20260101T000000Z-rev1-c1.db";

const root = mkdtempSync(join(tmpdir(), "quorate-"));
after(() => rmSync(root, { recursive: true }));

const BUCKET = "s3://vault";
const IDENTITY = await generateIdentity();
const OTHER_IDENTITY = await generateIdentity();
const SNAPSHOT = withDigest(Buffer.alloc(4096));

function withDigest(bytes: Buffer): Buffer {
  return Buffer.concat([bytes, createHash("sha256").update(bytes).digest()]);
}

async function encrypted(bytes: Buffer, identity: string = IDENTITY): Promise<Buffer> {
  return Buffer.from(await encryptBytes(bytes, [await identityToRecipient(identity)]));
}

async function packed(name: string): Promise<Buffer> {
  return buffer(packIncrement(name, [Buffer.from(name)]));
}

/** Returns a reader, and a function that stores a file both in a bucket and in a directory. */
async function setUp(t: TestContext, options: Partial<DestinationFilesOptions> = {}) {
  const s3 = await FakeS3.start(t);
  const directory = mkdtempSync(join(root, "temporary-"));
  const files = new DestinationFiles({
    environment: s3.environment,
    identities: [IDENTITY],
    directory,
    keepsAll: true,
    ...options,
  });
  t.after(() => files.close());
  t.after(() => assert.deepEqual(readdirSync(directory), []));

  const local = mkdtempSync(join(root, "backups-"));
  const store = (name: string, bytes: Buffer): void => {
    s3.objects.set(name, bytes);
    writeFileSync(join(local, name), bytes);
  };
  const load = (place: string, names: string[]) => files.load(names.map((name) => ({ place, name, sizeBytes: 100 })));
  return { s3, files, store, load, places: [BUCKET, local] };
}

test("plain, gzipped and encrypted backups are opened", async (t) => {
  const { files, store, places } = await setUp(t);
  const backups = { [NAME]: SNAPSHOT, "a.db.gz": gzipSync(SNAPSHOT), "a.db.age": await encrypted(SNAPSHOT) };
  for (const [name, bytes] of Object.entries(backups)) {
    store(name, bytes);
    for (const place of places) assert.equal((await files.open({ place, name })).sizeBytes(), SNAPSHOT.length);
  }
});

test("an unusable backup has the right fault", async (t) => {
  const { files, store, places } = await setUp(t);
  const cases: [Buffer | null, FileFault, RegExp][] = [
    [null, "missing", /no such/],
    [SNAPSHOT.subarray(0, 1000), "corrupt", /^it is truncated$/],
    [Buffer.alloc(SNAPSHOT.length), "corrupt", /^its digest is wrong$/],
    [gzipSync(SNAPSHOT).subarray(0, -10), "corrupt", /^it is a truncated gzip file/],
    [(await encrypted(SNAPSHOT)).subarray(0, -10), "corrupt", /^it is truncated or corrupt/],
    [await encrypted(SNAPSHOT, OTHER_IDENTITY), "unreadable", /^it is not encrypted to any key/],
  ];
  for (const [bytes, fault, reason] of cases) {
    if (bytes !== null) store(NAME, bytes);
    for (const place of places) await assert.rejects(files.open({ place, name: NAME }), { fault, reason });
  }
});

test("an unusable increment fails in its turn, with the right fault", async (t) => {
  const { load, store, places } = await setUp(t, { keepsAll: false });
  store("sound.age", await encrypted(await packed("sound.age")));
  const cases: [string, Buffer | null, FileFault][] = [
    ["absent", null, "missing"],
    ["short", (await packed("short")).subarray(0, -1), "corrupt"],
    ["foreign", await packed("other"), "corrupt"],
    ["short.age", (await encrypted(await packed("short.age"))).subarray(0, -1), "corrupt"],
    ["later", withDigest(Buffer.from("quorate increment 2\n")), "unreadable"],
    ["other.age", await encrypted(await packed("other.age"), OTHER_IDENTITY), "unreadable"],
  ];
  for (const [name, bytes, fault] of cases) {
    if (bytes !== null) store(name, bytes);
    for (const place of places) {
      const bodies = load(place, ["sound.age", name]);
      assert.equal((await bodies.next()).value().toString(), "sound.age");
      await assert.rejects(bodies.next(), { fault }, name);
    }
  }
});

test("a refusal of the server says nothing about the file", async (t) => {
  const { s3, files, load } = await setUp(t);
  for (const [code, status] of Object.entries({ AccessDenied: 403, InvalidObjectState: 403, NoSuchBucket: 404 })) {
    s3.faults.GetObject = (call) => call.refuse(status, code);
    await assert.rejects(files.open({ place: BUCKET, name: NAME }), { fault: "unreadable" });
    await assert.rejects(load(BUCKET, ["a"]).next(), { fault: "unreadable" });
  }
});

test("a missing directory for temporary files does not make a file missing", async (t) => {
  const { files, load, store, places } = await setUp(t, { directory: join(root, "missing") });
  store(NAME, gzipSync(SNAPSHOT));
  store("a", await packed("a"));
  for (const place of places) {
    await assert.rejects(files.open({ place, name: NAME }), { fault: "unreadable" });
    await assert.rejects(load(place, ["a"]).next(), { fault: "unreadable" });
  }
});

test("increments arrive in order over reused connections, although the first is throttled", async (t) => {
  const progress = t.mock.fn<(text: string) => void>();
  const onWait = t.mock.fn();
  const { s3, load, store } = await setUp(t, { progress, onWait });
  const names = Array.from({ length: 200 }, (_, index) => `${index}`);
  for (const name of names) store(name, await packed(name));
  s3.faults.GetObject = (call) => {
    const isThrottled = call.key === "0" && onWait.mock.callCount() === 0;
    return isThrottled ? call.refuse(503, "SlowDown") : call.serve();
  };

  const bodies: (() => Buffer)[] = [];
  for await (const body of load(BUCKET, names)) bodies.push(body);

  assert.deepEqual(
    bodies.map((body) => body().toString()),
    names,
  );
  assert.deepEqual(progress.mock.calls.at(-1)?.arguments, ["reading increment 200 of 200"]);
  assert.equal(onWait.mock.callCount(), 1);
  assert.ok(new Set(s3.calls.map(({ request }) => request.socket)).size <= 2 * AHEAD_COUNT_MAX);
});

test("a consumer that stops aborts the requests ahead", async (t) => {
  const { s3, load, store } = await setUp(t);
  store("a", await packed("a"));
  s3.faults.GetObject = (call) => (call.key === "a" ? call.serve() : undefined);
  const bodies = load(BUCKET, ["a", "b"]);
  await bodies.next();
  await until("both requests arrive", () => s3.calls.length === 2);

  await bodies.return(undefined);
  const { request } = s3.calls.find(({ key }) => key === "b")!;
  await until("the connection is closed", () => request.socket.destroyed);
});

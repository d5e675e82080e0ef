/** Tests clusters with the same ID that share a directory or a bucket. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { type Backup, backupOf } from "@quorate/backups/format/backup-names";
import { incrementName } from "@quorate/backups/format/increment-names";
import { FakeS3 } from "../testing/fake-s3.ts";
import type { BackupDestination } from "./destinations/destination.ts";
import { openDestination } from "./index.ts";
import { claim, expire, listWithMarkers, prepareAndList, release } from "./owner-markers.ts";

const [OURS, CLONE] = ["aaaaaaaa", "bbbbbbbb"];
const DAY_MS = 24 * 3_600_000;

const at = (hour: number, series: string): Backup => ({
  ...backupOf(`quorate-20260101T0${hour}0000Z-rev7-c1.db`)!,
  series,
});
const digestOf = (text: string): Buffer => createHash("sha256").update(text).digest();
const seriesIn = async (destination: BackupDestination): Promise<string[]> =>
  (await listWithMarkers(destination)).map(({ series }) => series);

function scratch(t: TestContext): string {
  const path = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(path, { recursive: true }));
  return path;
}

function bucketAt({ endpoint }: FakeS3): Promise<BackupDestination> {
  const keys = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "key" };
  return openDestination("s3://vault/a", { ...keys, AWS_ENDPOINT_URL_S3: endpoint });
}

/** Stores a file that ends with its digest, as a snapshot does. A backup without a series is stored as by an earlier release. */
async function store(t: TestContext, destination: BackupDestination, backup: Backup): Promise<void> {
  const text = `written by "${backup.series}"`;
  const path = join(scratch(t), "snapshot.db");
  writeFileSync(path, Buffer.concat([Buffer.from(text), digestOf(text)]));
  if (backup.series !== "") assert.ok(await claim(destination, backup, digestOf(text)));
  await destination.put(path, backup.name);
}

const DESTINATIONS: Readonly<Record<string, (t: TestContext) => Promise<BackupDestination>>> = {
  folder: (t) => openDestination(scratch(t)),
  bucket: async (t) => bucketAt(await FakeS3.start(t)),
};

for (const [kind, open] of Object.entries(DESTINATIONS)) {
  test(`in a ${kind}, a listing shows the series of each backup, and an expired backup is deleted with its marker`, async (t) => {
    const destination = await open(t);
    for (const [hour, series] of [OURS, CLONE, ""].entries()) await store(t, destination, at(hour, series));
    assert.deepEqual(await seriesIn(destination), [OURS, CLONE, ""]);
    const [ours] = await listWithMarkers(destination);
    assert.equal(await expire(destination, ours!), true);
    assert.equal(await expire(destination, ours!), true, "another member has deleted it first");
    assert.deepEqual([await seriesIn(destination), (await destination.names("")).length], [[CLONE, ""], 3]);
  });

  test(`in a ${kind}, a stored or claimed name cannot be claimed, and two writers never get the same name`, async (t) => {
    const destination = await open(t);
    await store(t, destination, at(0, ""));
    assert.equal(await claim(destination, at(0, CLONE), digestOf("")), false);
    assert.equal(await claim(destination, at(1, OURS), digestOf("")), true);
    assert.equal(await claim(destination, at(1, CLONE), digestOf("")), false);
    for (let hour = 2; hour < 6; hour++) {
      const results = await Promise.all(
        [OURS, CLONE].map((series) => claim(destination, at(hour, series), digestOf(""))),
      );
      const markers = await destination.names(`.owner-20260101T0${hour}`);
      assert.ok(markers.length <= 1);
      assert.equal(results.filter((hasWon) => hasWon).length, markers.length);
    }
  });

  test(`in a ${kind}, a file that another program has stored under our name is not deleted`, async (t) => {
    const destination = await open(t);
    assert.ok(await claim(destination, at(0, OURS), digestOf("ours")));
    await store(t, destination, at(0, ""));
    assert.equal(await expire(destination, (await listWithMarkers(destination))[0]!), false);
    assert.deepEqual(await seriesIn(destination), [""]);
  });

  test(`in a ${kind}, a cluster deletes its own markers that have had no backup for a day`, async (t) => {
    const destination = await open(t);
    await store(t, destination, at(0, OURS));
    for (const backup of [at(1, OURS), at(2, CLONE), at(4, OURS)]) await claim(destination, backup, digestOf(""));
    await prepareAndList(destination, "c1", at(3, "").timeMs + DAY_MS, ({ series }) => series === OURS);
    const hours = (await destination.names(".owner-")).map((name) => /T0(\d)/.exec(name)![1]);
    assert.deepEqual(hours.sort(), ["0", "2", "4"]);
  });
}

test("a backup with markers of two series belongs to neither", async (t) => {
  const destination = await openDestination(scratch(t));
  await store(t, destination, at(0, OURS));
  await destination.putEmpty((await destination.names(".owner-"))[0]!.replace(OURS, CLONE));
  assert.deepEqual(await seriesIn(destination), [""]);
});

test("a file in a directory destination is never overwritten", async (t) => {
  const destination = await openDestination(scratch(t));
  await store(t, destination, at(0, OURS));
  await assert.rejects(store(t, destination, at(0, "")), /has just been written by another/);
  assert.match(readFileSync(join(destination.text, at(0, "").name), "latin1"), /^written by "aaaaaaaa"/);
  assert.equal((await destination.names("")).length, 2);
});

test("an unreadable object is not deleted, unless it is in archive storage", async (t) => {
  const s3 = await FakeS3.start(t);
  const destination = await bucketAt(s3);
  await store(t, destination, at(0, OURS));
  const [backup] = await listWithMarkers(destination);
  s3.faults.GetObject = (call) => call.refuse(403, "AccessDenied");
  await assert.rejects(expire(destination, backup!), /needs s3:GetObject/);
  assert.equal(s3.objects.size, 2);
  s3.faults.GetObject = (call) => call.refuse(403, "InvalidObjectState");
  assert.equal(await expire(destination, backup!), true);
  assert.equal(s3.objects.size, 0);
});

test("encrypted and unencrypted backups in one destination have their own markers, and expire separately", async (t) => {
  const [directory, source] = [scratch(t), join(scratch(t), "file")];
  const destination = await openDestination(directory);
  const plain = { ...at(1, OURS), sizeBytes: 32 };
  const encrypted = { ...plain, name: `${plain.name}.age`, series: CLONE };
  for (const backup of [plain, encrypted]) {
    writeFileSync(source, digestOf(backup.name));
    assert.ok(await claim(destination, backup, digestOf(backup.name)));
    await destination.put(source, backup.name);
  }
  assert.deepEqual((await seriesIn(destination)).sort(), [OURS, CLONE]);
  assert.ok(await expire(destination, encrypted));
  assert.deepEqual(await listWithMarkers(destination), [plain]);
  assert.equal((await destination.names(".owner-")).length, 1);
});

test("increments are deleted when no backup with a hold marker needs them, also those of a backup that was never stored", async (t) => {
  const destination = await DESTINATIONS.folder!(t);
  const held = (hour: number, chain: string, sequence: number): Backup => ({
    ...at(hour, OURS),
    link: { chain, sequence },
  });
  const bases = [held(1, OURS, 0), held(2, OURS, 2)];
  for (const backup of bases) await store(t, destination, backup);
  await claim(destination, held(3, CLONE, 0), digestOf(""));
  for (const chain of [OURS, CLONE])
    for (const sequence of [0, 1, 2])
      await destination.putEmpty(
        incrementName({ clusterId: "c1", chain, sequence, timeMs: 0, afterRevision: 7, revision: 7 }, false),
      );
  const left = async (): Promise<string> =>
    (await destination.names("increment-"))
      .map((name) => name[13]! + name[29])
      .sort()
      .join();
  assert.deepEqual(
    (await listWithMarkers(destination)).map(({ series, link }) => [series, link]),
    bases.map(({ link }) => [OURS, link]),
  );
  await release(destination, bases[0]!);
  assert.equal(await left(), "a2,b0,b1,b2");
  await prepareAndList(destination, "c1", at(3, OURS).timeMs + DAY_MS + 1, ({ series }) => series === OURS);
  assert.equal(await left(), "a2");
  await release(destination, bases[1]!);
  assert.equal(await left(), "");
  assert.deepEqual(
    (await listWithMarkers(destination)).map(({ link }) => link),
    [undefined, undefined],
  );
});

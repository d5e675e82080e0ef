/** Every kind of witness store is a linearizable register, also for processes that race. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { CreateBucketCommand, DeleteObjectCommand } from "@aws-sdk/client-s3";
import { WitnessStores } from "@quorate/host/witness/witness-stores";
import type { WitnessStore } from "@quorate/lifecycle/witness/store";
import { silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { FakeS3 } from "../packages/host/src/testing/fake-s3.ts";
import { ceph, EXPRESS_BUCKET, express, r2 } from "../packages/host/src/testing/s3-dialects.ts";
import { firstRecord, KEY, successorOf, witnessDirectory } from "../packages/host/src/testing/witness-records.ts";
import { MINIO_KEYS, startMinio } from "./harness/minio.ts";
import { without } from "./harness/programs.ts";

/** Returns a store with a worker process of its own. */
function open(t: TestContext, location: string): WitnessStore {
  const stores = new WitnessStores({ timers: new ManualPlatform(), log: silentLog });
  t.after(() => stores.close());
  return stores.at(location);
}

async function testRegister(t: TestContext, location: string): Promise<WitnessStore> {
  const [a, b] = [open(t, location), open(t, location)];

  await t.test("a record is created once, swapped only from its current value, and deleted alone", async () => {
    const [first, neighbor] = [firstRecord(0x1n), firstRecord(0x10n)];
    const next = successorOf(first);
    assert.deepEqual(await Promise.all([a.read(first), b.compareAndSwap(first, next), a.list()]), [null, false, []]);
    await Promise.all([a.create(first), a.create(neighbor)]);
    assert.equal(await b.compareAndSwap({ ...first, lastIndex: null }, next), false);
    assert.equal(await b.compareAndSwap(first, next), true);
    assert.equal(await a.compareAndSwap(first, next), false);
    await assert.rejects(a.create(first), /already has a record/);
    assert.deepEqual(await a.read(first), next);
    assert.deepEqual([await a.delete(first), await a.delete(first)], [true, false]);
    assert.equal(await b.compareAndSwap(next, successorOf(next)), false);
    assert.equal(await b.read(first), null);
    assert.deepEqual(await b.list(), [{ clusterId: neighbor.clusterId, witnessId: neighbor.witnessId }]);
  });

  await t.test("one of four racing swaps wins, and a racing read finds the old record or the new one", async () => {
    let record = firstRecord(2n);
    await a.create(record);
    for (let round = 0; round < 15; round++) {
      const swaps = [a, b, a, b].map((store, index) =>
        store.compareAndSwap(record, successorOf(record, BigInt(index))),
      );
      const [read, ...outcomes] = await Promise.all([b.read(record), ...swaps]);
      assert.equal(outcomes.filter(Boolean).length, 1);
      const next = successorOf(record, BigInt(outcomes.indexOf(true)));
      assert.ok(read !== null && read !== "corrupt");
      assert.deepEqual(read, read.sequence === record.sequence ? record : next);
      assert.deepEqual(await Promise.all([a.read(record), b.read(record)]), [next, next]);
      record = next;
    }
  });

  await t.test("a swap that races with a deletion does not bring the record back", async () => {
    for (let id = 100n; id < 110n; id++) {
      const record = firstRecord(id);
      await a.create(record);
      const swap = a
        .compareAndSwap(record, successorOf(record))
        .catch((error) => assert.match(error.message, /did not confirm/));
      assert.equal(await b.delete(record), true);
      await swap;
      assert.equal(await a.read(record), null);
    }
  });
  return a;
}

test("a directory", async (t) => {
  await testRegister(t, witnessDirectory(t));
});

test("an S3 server that responds as AWS documents", async (t) => {
  Object.assign(process.env, MINIO_KEYS, { AWS_ENDPOINT_URL: (await FakeS3.start(t)).endpoint });
  await testRegister(t, "s3://vault");
});

for (const [name, faults, location] of [
  ["Cloudflare R2", r2(), "s3://vault"],
  ["Ceph and DigitalOcean Spaces", ceph(), "s3://vault"],
  ["S3 Express", express(), `s3://${EXPRESS_BUCKET}/site`],
] as const) {
  test(`a mock of ${name}`, async (t) => {
    const s3 = await FakeS3.start(t);
    Object.assign(s3.faults, faults);
    Object.assign(process.env, MINIO_KEYS, { AWS_ENDPOINT_URL: s3.endpoint });
    await testRegister(t, location);
  });
}

test("MinIO", { skip: without("minio") }, async (t) => {
  const minio = await startMinio(witnessDirectory(t));
  try {
    Object.assign(process.env, minio.environment);
    await minio.client.send(new CreateBucketCommand({ Bucket: "sites" }));
    const store = await testRegister(t, "s3://sites/a");
    await t.test("a swap does not bring back an object that an operator has deleted", async () => {
      await store.create(firstRecord());
      await minio.client.send(new DeleteObjectCommand({ Bucket: "sites", Key: `a/${KEY}` }));
      assert.equal(await store.compareAndSwap(firstRecord(), successorOf(firstRecord())), false);
      assert.equal(await store.read(firstRecord()), null);
    });
    await t.test("a missing bucket is an error", () =>
      assert.rejects(open(t, "s3://absent").read(firstRecord()), /no such bucket/),
    );
  } finally {
    await minio.process.stop();
  }
});

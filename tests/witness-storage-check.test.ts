/** The witness's storage test against mocks of S3 services, with the real S3 client in this process. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type ProbedMember, runProbe } from "@quorate/lifecycle/witness/probe-responder";
import type { WitnessStore } from "@quorate/lifecycle/witness/store";
import { TIMING } from "../packages/host/src/backups/destinations/s3/s3-client.ts";
import { etagOf, FakeS3, type S3Call } from "../packages/host/src/testing/fake-s3.ts";
import { ceph, EXPRESS_BUCKET, express, r2 } from "../packages/host/src/testing/s3-dialects.ts";
import { decodeRecord, encodeKey, encodeRecord } from "../packages/host/src/witness/record-codec.ts";
import { openS3Registers } from "../packages/host/src/witness/s3-registers.ts";
import { checkStorage, type Prober } from "../packages/lifecycle/src/witness/storage-check.ts";
import { MINIO_KEYS } from "./harness/minio.ts";

/** Its clock stands still, so no outcome depends on the machine's speed. */
const MEMBER = {
  state: { membership: { clusterId: 1n, witness: null } },
  options: { clock: { monotonicMs: () => 0 } },
} as unknown as ProbedMember;

/** Runs the storage test with two voters. Calls `onRace` before a voter sends competing writes. */
async function check(s3: FakeS3, bucket = "vault", onRace = (): void => {}): Promise<void> {
  const location = `s3://${bucket}`;
  const open = async (): Promise<WitnessStore> => {
    const registers = await openS3Registers(
      { kind: "bucket", text: location, bucket, prefix: "", serverSideEncryption: null },
      { ...MINIO_KEYS, AWS_ENDPOINT_URL: s3.endpoint },
      { ...TIMING, backoffMs: 2, throttledRetriesMax: 1000 },
    );
    return {
      list: () => assert.fail(),
      create: (record) => registers.create(encodeKey(record), encodeRecord(record)),
      read: (identity) => registers.read(encodeKey(identity)).then((text) => (text ? decodeRecord(text) : null)),
      compareAndSwap: (old, next) => registers.compareAndSwap(encodeKey(old), encodeRecord(old), encodeRecord(next)),
      delete: (identity) => registers.delete(encodeKey(identity)),
    };
  };
  const stores = [await open(), await open()];
  const voters = stores.map((store, index): Prober => {
    const probe = async (sent: Parameters<Prober["probe"]>[0]) => {
      if (sent.kind === "swap" && sent.writers.length > 1) onRace();
      const result = await runProbe(MEMBER, () => store, sent);
      return result.kind === "failed" ? assert.fail(result.message) : result;
    };
    return { name: `m${index}`, probe: probe as Prober["probe"] };
  });
  const identity = { clusterId: 1n, witnessId: 1n };
  await checkStorage({ location, store: stores[0]!, identity, voters, ownName: "m0", electionMs: 1000 });
}

async function mock(t: TestContext, faults: FakeS3["faults"]): Promise<FakeS3> {
  const s3 = await FakeS3.start(t);
  Object.assign(s3.faults, faults);
  return s3;
}

for (const [name, faults, bucket] of [
  ["Cloudflare R2", r2(), "vault"],
  ["Ceph and DigitalOcean Spaces", ceph(), "vault"],
  ["S3 Express", express(), EXPRESS_BUCKET],
] as const) {
  test(`a mock of ${name} is accepted, and keeps no object`, async (t) => {
    const s3 = await mock(t, faults);
    await check(s3, bucket);
    assert.equal(s3.objects.size, 0);
  });
}

type Handler = (call: S3Call) => Promise<void>;
const throttling = (put: Handler): FakeS3["faults"] => ({
  PutObject: (call) => (call.count % 3 === 0 ? call.refuse(429, "TooManyRequests") : put(call)),
});

for (const [how, dialect] of [
  ["throttles", throttling],
  ["matches only unquoted ETags", ceph],
] as const) {
  test(`a server that compares and writes in two steps is rejected, also if it ${how}`, async (t) => {
    let isRacing = false;
    let release: (() => void) | null = null;
    // In a race, the first write that passes the comparison waits for a second one.
    const inTwoSteps: Handler = async (call) => {
      const [{ headers }, object] = [call.request, s3.objects.get(call.key)];
      if (isRacing && object !== undefined && headers["if-match"] === etagOf(object).etag) {
        delete headers["if-match"];
        if (release !== null) release();
        else
          await new Promise<void>((resolve) => {
            release = resolve;
          });
      }
      return call.serve();
    };
    const s3: FakeS3 = await mock(t, dialect(inTwoSteps));
    const checked = check(s3, "vault", () => {
      isRacing = true;
    });
    await assert.rejects(checked, /competing writes all succeeded/);
  });
}

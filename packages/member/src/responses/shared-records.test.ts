import assert from "node:assert/strict";
import { test } from "node:test";
import { PutRequest, RangeRequest, RangeResponse, RangeStreamResponse } from "@quorate/api/messages";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { RecordRing } from "./shared-records.ts";

const ALL = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
const KEYS = 1000;

test("a ring returns a record's own bytes or nothing, however often it wraps around", () => {
  const random = new SeededRandom(1);
  const ring = new RecordRing(20_001);
  const into = Buffer.alloc(13_000);
  let foundCount = 0;
  const steps = sweep({ quick: 4000, thorough: 20_000 });
  for (let i = 0; i < steps; i++) {
    const [main, sub] = [1 + random.below(5) + 2 ** 32 * random.below(2), random.below(2)];
    const record = Buffer.alloc(500 + ((main * 7919 + sub * 3001) % 12_000), `${main}/${sub} `);
    if (ring.copy(main, sub, record.length, into, 3)) {
      assert.ok(record.equals(into.subarray(3, 3 + record.length)));
      foundCount++;
    } else ring.add(main, sub, record, 0, record.length);
  }
  assert.ok(foundCount > steps / 20);
});

test("concurrent lists at different revisions read a record about once, and then release the memory", async (t) => {
  const simulated = await SimulatedMember.serving({ recordMemory: { chunkBytes: 65_536, cacheBytes: 2 ** 21 } });
  const { state, sharedRecords } = simulated.member;
  const valueAt = (i: number, version: number): Buffer => Buffer.alloc(8000, `${i}/${version} `);
  const put = (i: number, version: number): void => {
    simulated.send("/etcdserverpb.KV/Put", PutRequest, {
      key: Buffer.from(`k${1000 + i}`),
      value: valueAt(i, version),
    });
  };
  for (let i = 0; i < KEYS; i++) put(i, 1);
  put(7, 2);
  simulated.advance(2000);

  const { mock } = t.mock.method(state.backend.storage, "readRecord");
  const older = simulated.send("/etcdserverpb.KV/Range", RangeRequest, { ...ALL, revision: 1 + KEYS });
  const newer = simulated.send("/etcdserverpb.KV/Range", RangeRequest, ALL);
  const streamed = simulated.send("/etcdserverpb.KV/RangeStream", RangeRequest, ALL);
  simulated.settle();
  assert.ok(mock.callCount() > KEYS / 2 && mock.callCount() < KEYS, String(mock.callCount()));
  for (const [version, kvs] of [
    [1, RangeResponse.decode(older.messages[0]!).kvs],
    [2, RangeResponse.decode(newer.messages[0]!).kvs],
    [2, streamed.messages.flatMap((each) => RangeStreamResponse.decode(each).rangeResponse!.kvs)],
  ] as const) {
    assert.equal(kvs.length, KEYS);
    for (const [i, { value }] of kvs.entries()) assert.ok(valueAt(i, i === 7 ? version : 1).equals(value));
  }
  assert.notEqual(sharedRecords.of(state.store), null);
  simulated.advance(5000);
  assert.equal(sharedRecords.of(state.store), null);
});

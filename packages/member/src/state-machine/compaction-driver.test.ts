import assert from "node:assert/strict";
import { test } from "node:test";
import { CompactionRequest, PutRequest } from "@quorate/api/messages";
import { SimulatedMember } from "../testing/simulated-member.ts";

const COMPACT = "/etcdserverpb.KV/Compact";

test("a flood of compactions is answered, and a physical one among them waits for at most two passes over the store", async () => {
  const simulated = await SimulatedMember.serving();
  for (let i = 0; i < 600; i++) simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from(`k${i % 300}`) });
  simulated.settle();
  const calls = Array.from({ length: 500 }, (_, i) =>
    simulated.send(COMPACT, CompactionRequest, { revision: 2 + i, physical: i % 100 === 99 }),
  );
  simulated.settle();
  simulated.advance(1000);
  const { store } = simulated.member.state;
  assert.deepEqual(new Set(calls.map((call) => call.status?.code)), new Set([0]));
  assert.deepEqual([store.compactRevision, store.pendingCompactions, store.counts.compactedRecords], [501, 0, 200]);
  assert.ok(store.counts.recordSlices <= 4, `${store.counts.recordSlices} steps`);
});

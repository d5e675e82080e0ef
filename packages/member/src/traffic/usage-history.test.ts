import assert from "node:assert/strict";
import { test } from "node:test";
import { Usage } from "@quorate/api/messages";
import { BUCKET_MS, KEPT_MS, UsageHistory } from "./usage-history.ts";

const HOUR_MS = 3_600_000;
const callBy = (program: string): Usage => ({ ...Usage.zero(), program, method: "Put", calls: 1 });

test("the usage history is exact for minutes, accurate to the hour for two days, and then stops growing", () => {
  const record = new UsageHistory(0);
  let nowMs = 0;
  let bucketsMost = 0;
  while (nowMs < 60 * HOUR_MS) {
    const stepMs = nowMs < 59 * HOUR_MS ? 12 * BUCKET_MS : BUCKET_MS;
    record.add([{ ...callBy("steady"), calls: stepMs / BUCKET_MS }]);
    nowMs += stepMs;
    record.closeBucket(nowMs);
    bucketsMost = Math.max(bucketsMost, record.bucketCount);
  }
  assert.ok(bucketsMost <= 115, `${bucketsMost} buckets`);
  for (const [lastMs, blurMs] of [
    [62_000, BUCKET_MS],
    [630_000, 60_000],
    [48.5 * HOUR_MS, HOUR_MS],
  ] as const) {
    const { fromMs, tables } = record.last(lastMs, nowMs);
    assert.ok(fromMs <= nowMs - lastMs && fromMs > nowMs - lastMs - blurMs, `the last ${lastMs} ms`);
    assert.equal(tables.clients[0]!.calls, (nowMs - fromMs) / BUCKET_MS);
  }
  const knownMs = nowMs - record.knownFromMs(nowMs);
  assert.ok(knownMs >= KEPT_MS && knownMs <= KEPT_MS + HOUR_MS);
  assert.equal(record.last(1000 * HOUR_MS, nowMs).fromMs, nowMs - knownMs);
});

test("the usage history starts at the member's start, and covers idle periods", () => {
  const record = new UsageHistory(1000);
  record.closeBucket(9000);
  record.add([callBy("late")]);
  assert.deepEqual([record.last(HOUR_MS, 10_000).fromMs, record.knownFromMs(10_000)], [1000, 1000]);
  assert.equal(record.bucketCount, 1);
});

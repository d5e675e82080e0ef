import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import type { Timer } from "@quorate/platform";
import { ManualTime } from "@quorate/platform/testing";
import { FakeS3, type S3Call } from "../../../testing/fake-s3.ts";
import { TIMING } from "./s3-client.ts";
import { openBucketForReading } from "./s3-destination.ts";
import { RETRIES_MAX, RetryStrategy } from "./s3-retries.ts";

const ADDRESS = { kind: "bucket", text: "s3://vault", bucket: "vault", prefix: "" } as const;

/** Skips the delays between retries, and adds them up. No request ever stalls. */
class SkippedDelays extends ManualTime {
  waitedMs = 0;

  override after(delayMs: number, fire: () => void): Timer {
    const isBackoff = delayMs <= TIMING.backoffMs * 2 ** RETRIES_MAX;
    if (!isBackoff) return super.after(delayMs, fire);

    this.waitedMs += delayMs;
    return super.after(0, fire);
  }
}

async function outage(t: TestContext, durationMs: number, fault: (call: S3Call) => unknown) {
  const s3 = await FakeS3.start(t);
  const timers = new SkippedDelays();
  s3.objects.set("a", Buffer.from("contents"));
  s3.faults.GetObject = (call) => (timers.waitedMs < durationMs ? fault(call) : call.serve());

  const onWait = t.mock.fn();
  const bucket = await openBucketForReading(ADDRESS, s3.environment, { onWait }, { ...TIMING, timers });
  await bucket.files("");
  return { bucket, timers, onWait };
}

const FAULTS = {
  SlowDown: (call: S3Call) => call.refuse(503, "SlowDown"),
  InternalError: (call: S3Call) => call.refuse(500, "InternalError"),
  "a proxy's error page": (call: S3Call) => call.answer(502, "<html><body><hr>Bad Gateway</body></html>"),
  "reset connections": (call: S3Call) => call.response.destroy(),
};

for (const [name, fault] of Object.entries(FAULTS)) {
  test(`a command waits out ${name} for 8 s and for a minute, and says so once`, async (t) => {
    for (const durationMs of [8000, 60_000]) {
      const { bucket, onWait } = await outage(t, durationMs, fault);
      assert.equal(await text(bucket.read("a")), "contents");
      assert.equal(onWait.mock.callCount(), 1);
    }
  });
}

test("a command gives up after a few minutes", async (t) => {
  const { bucket, timers } = await outage(t, Number.POSITIVE_INFINITY, FAULTS.SlowDown);
  await assert.rejects(text(bucket.read("a")), /503 SlowDown/);
  assert.ok(timers.waitedMs > 120_000 && timers.waitedMs < 250_000);
});

test("a refused connection is no outage", async () => {
  const strategy = new RetryStrategy({ backoffMs: 1, timers: new SkippedDelays(), onOutage: assert.fail });
  const failure = { error: { code: "ECONNREFUSED" }, errorType: "TRANSIENT" };
  const token = await strategy.acquireInitialRetryToken();

  for (let count = 0; count < RETRIES_MAX; count++) await strategy.refreshRetryTokenForRetry(token, failure);
  await assert.rejects(strategy.refreshRetryTokenForRetry(token, failure), failure.error);
});

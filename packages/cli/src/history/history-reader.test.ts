import assert from "node:assert/strict";
import { test } from "node:test";
import { TimeoutError } from "@quorate/client";
import { ManualPlatform } from "@quorate/platform/simulated";
import { HistoryReader } from "./history-reader.ts";

/** Reads from a member whose streams time out, and so do its ranges of more than `keysMax`. Returns their limits. */
async function limitsAskedWith(keysMax: number): Promise<number[]> {
  const timeout = new TimeoutError("too slow", { code: "DEADLINE_EXCEEDED" });
  const time = new ManualPlatform();
  const limits: number[] = [];
  const cluster = {
    timeoutMs: 5000,
    platform: { clock: time, timers: time },
    stream() {
      throw timeout;
    },
    async call(_method: unknown, { limit }: { limit: number }) {
      limits.push(limit);
      if (limit > keysMax) throw timeout;
      return { header: {}, kvs: [], more: false };
    },
  };

  const reader = new HistoryReader(cluster as never, { key: Buffer.from("a"), rangeEnd: Buffer.from("b") });
  for await (const page of reader.keysAt(5)) assert.deepEqual(page, []);
  return limits;
}

test("after a timeout, the keys are read in smaller pages, down to one key", async () => {
  assert.deepEqual(await limitsAskedWith(1), [7, 1]);
  await assert.rejects(limitsAskedWith(0), TimeoutError);
});

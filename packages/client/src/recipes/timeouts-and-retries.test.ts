import assert from "node:assert/strict";
import { test } from "node:test";
import { UnavailableError } from "../errors.ts";
import { FakeStore } from "../testing/fake-store.ts";
import { doubleBarrier } from "./barrier.ts";
import { counter } from "./counter.ts";
import { election } from "./election.ts";
import { lock } from "./lock.ts";

test("an explicit timeout also applies to the wait for a first member", async () => {
  const { cluster, store } = new FakeStore();
  const timeouts: number[] = [];
  const call = async (_method: object, _request: object, { timeoutMs = 0 }: { timeoutMs?: number }): Promise<never> => {
    timeouts.push(timeoutMs);
    throw new UnavailableError("nobody is there", { code: "UNAVAILABLE", retryable: true });
  };
  Object.assign(cluster, { call });
  const options = { timeout: "1m" };
  const calls = [
    lock(store, "a", options),
    election(store, "a").campaign("b", options),
    doubleBarrier(store, "a", { count: 2 }).enter(options),
    counter(store, "a").add(1, options),
  ];
  for (const each of calls) await assert.rejects(each, UnavailableError);
  assert.equal(timeouts.length, calls.length);
  assert.ok(Math.min(...timeouts) >= 60_000, `${timeouts}`);
});

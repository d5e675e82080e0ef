import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import type { KeepAliveOutcome } from "@quorate/member";
import { ManualPlatform } from "@quorate/platform/simulated";
import { LeaseRenewals } from "./lease-renewals.ts";

const LIMIT_MS = 7000;

/**
 * A fake leader that renews at most `countMax` leases per request. A lease's TTL equals its ID, and IDs that end in 00
 * are not found.
 */
function leader(countMax: number): (ids: readonly bigint[]) => KeepAliveOutcome {
  return (ids) => {
    const unknownAt = ids.findIndex((id) => id % 100n === 0n);
    if (unknownAt === 0) return { kind: "not found" };
    const ttls = ids.slice(0, Math.min(countMax, unknownAt < 0 ? ids.length : unknownAt)).map(Number);
    return { kind: "renewed", ttlSeconds: ttls[0]!, furtherTtlsSeconds: ttls.slice(1) };
  };
}

/** Renews one lease for each of 1000 clients, checks each result, and returns the number of round trips. */
async function tripsWith(answer: (ids: readonly bigint[]) => KeepAliveOutcome): Promise<number> {
  const inFlight: (() => void)[] = [];
  const renewals = new LeaseRenewals(
    (_urls, ids) => new Promise((resolve) => inFlight.push(() => resolve(answer(ids)))),
    new ManualPlatform(),
    LIMIT_MS,
  );
  const ids = Array.from({ length: 1000 }, (_, i) => i + 1);
  const told: number[] = [];
  for (const id of ids) {
    renewals.renew(["a"], [BigInt(id)], (outcome) => {
      told[id - 1] = outcome.kind === "renewed" ? outcome.ttlSeconds : 0;
    });
  }
  let trips = 0;
  for (; inFlight.length > 0; trips++) {
    for (const arrive of inFlight.splice(0)) arrive();
    await setImmediate();
  }
  assert.deepEqual(
    told,
    ids.map((id) => (id % 100 === 0 ? 0 : id)),
  );
  return trips;
}

test("the renewals of many clients are batched, and each client gets its own result", async () => {
  assert.ok((await tripsWith(leader(Number.POSITIVE_INFINITY))) <= 10);
});

test("a leader that renews one lease per request, as etcd does, still gets 16 concurrent requests", async () => {
  assert.ok((await tripsWith(leader(1))) <= 70);
});

test("renewals queued for a dead leader time out, and do not delay renewals at the new leader", async () => {
  const platform = new ManualPlatform();
  const renewals = new LeaseRenewals(
    async ([url], ids) => (url === "gone" ? new Promise(() => {}) : leader(1)(ids)),
    platform,
    LIMIT_MS,
  );
  const kinds: string[] = [];
  for (const url of [...Array(20).fill("gone"), "next"]) renewals.renew([url], [1n], ({ kind }) => kinds.push(kind));
  await setImmediate();
  while (platform.fireNext(platform.nowMs + LIMIT_MS)) {
    // Let all renewals time out.
  }
  assert.deepEqual(kinds, ["renewed", ...Array(20).fill("failed")]);
});

test("the first request carries a whole batch, and a leader counts as busy from eight requests in flight", () => {
  const sizes: number[] = [];
  const hang = (_urls: readonly string[], ids: readonly bigint[]): Promise<KeepAliveOutcome> => {
    sizes.push(ids.length);
    return new Promise(() => {});
  };
  const renewals = new LeaseRenewals(hang, new ManualPlatform(), LIMIT_MS);

  while (!renewals.isBusy(["a"])) renewals.renew(["a"], Array(100).fill(1n), () => {});
  assert.deepEqual(sizes, Array(8).fill(100));
  assert.equal(renewals.isBusy(["b"]), false);
});

test("after a batch has stopped at a missing lease, the next request still carries all of a client's 16 leases", async () => {
  const sizes: number[] = [];
  const send = async (_urls: readonly string[], ids: readonly bigint[]): Promise<KeepAliveOutcome> => {
    sizes.push(ids.length);
    return leader(Number.POSITIVE_INFINITY)(ids);
  };
  const renewals = new LeaseRenewals(send, new ManualPlatform(), LIMIT_MS);

  renewals.renew(["a"], [1n, 100n, 2n], () => {});
  await setImmediate();
  renewals.renew(["a"], Array(16).fill(1n), () => {});
  assert.deepEqual(sizes, [3, 16]);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import type { KeepAliveOutcome } from "@quorate/member";
import { ManualPlatform } from "@quorate/platform/simulated";
import { LeaseRenewals } from "./lease-renewals.ts";

const LIMIT_MS = 7000;

/** A leader that answers for `countMax` leases of a request. A lease's TTL is its id, and it knows none that ends in 00. */
function leader(countMax: number): (ids: readonly bigint[]) => KeepAliveOutcome {
  return (ids) => {
    const unknownAt = ids.findIndex((id) => id % 100n === 0n);
    if (unknownAt === 0) return { kind: "not found" };
    const ttls = ids.slice(0, Math.min(countMax, unknownAt < 0 ? ids.length : unknownAt)).map(Number);
    return { kind: "renewed", ttlSeconds: ttls[0]!, furtherTtlsSeconds: ttls.slice(1) };
  };
}

/** Renews a lease for each of 1000 clients, checks what each is told, and counts the round trips. */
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

test("the renewals of many clients share requests, and each client gets its own answer", async () => {
  assert.ok((await tripsWith(leader(Number.POSITIVE_INFINITY))) <= 10);
});

test("a leader that renews one lease for each request, as etcd does, still gets 16 requests at once", async () => {
  assert.ok((await tripsWith(leader(1))) <= 70);
});

test("renewals that wait for a leader which is gone fail in time, and hold up none at its successor", async () => {
  const world = new ManualPlatform();
  const renewals = new LeaseRenewals(
    async ([url], ids) => (url === "gone" ? new Promise(() => {}) : leader(1)(ids)),
    world,
    LIMIT_MS,
  );
  const kinds: string[] = [];
  for (const url of [...Array(20).fill("gone"), "next"]) renewals.renew([url], [1n], ({ kind }) => kinds.push(kind));
  await setImmediate();
  while (world.fireNext(world.nowMs + LIMIT_MS)) {
    // The limits of all renewals pass.
  }
  assert.deepEqual(kinds, ["renewed", ...Array(20).fill("failed")]);
});

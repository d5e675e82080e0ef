/**
 * Benchmarks lease renewal with 100,000 leases. Prints the time per renewal and the heap per lease.
 *
 *   node --expose-gc packages/lease/bench/renew.ts
 *
 * The target is 300,000 renewals a second, or 3.3 µs for a whole keep-alive. Measured on a 2-core machine with Node
 * 24.21: 0.5 µs per renewal, and 330 bytes of heap per lease with one key.
 */
import { measure } from "../../../bench/timing.ts";
import { Lessor } from "../src/index.ts";

const LEASE_COUNT = 100_000;
const RENEWAL_COUNT = 2_000_000;

const heapBefore = process.memoryUsage().heapUsed;
const clock = { monotonicMs: () => performance.now(), wallMs: () => 0 };
const lessor = new Lessor({ clock, table: { put: () => {} }, minTtlSeconds: 2 });
lessor.promote(0);
const ids: bigint[] = [];
for (let i = 1; i <= LEASE_COUNT; i++) {
  const id = BigInt.asIntN(64, BigInt(i) * 0x9e3779b97f4a7c15n);
  ids.push(id);
  lessor.grant(id, 10 + (i % 50));
  lessor.attach(id, Buffer.from(`/services/instance-${i}`));
}
measure("renewal", RENEWAL_COUNT, (i) => lessor.renew(ids[(i * 7919) % LEASE_COUNT]!));
globalThis.gc?.();
const heapBytes = process.memoryUsage().heapUsed - heapBefore;
console.log(`heap a lease ${(heapBytes / lessor.count).toFixed(0)} bytes, ids included`);

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  CompactionRequest,
  DeleteRangeRequest,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  PutRequest,
  TxnRequest,
} from "@quorate/api/messages";
import { DELETE_TOO_LARGE, SMALL_DELETE_BYTES, SMALLEST_DELETE_LIMIT_KEYS } from "@quorate/health";
import { DELETED_KEY_BYTES } from "@quorate/mvcc";
import { SimulatedMember } from "../testing/simulated-member.ts";
import type { StateLimits } from "./memory-budget.ts";
import { StateMemory } from "./state-memory.ts";

const MIB = 1024 * 1024;
const NO_SPACE = "etcdserver: mvcc: database space exceeded";

const LIMITS = { totalBytes: 19.9 * MIB, leaseBytes: Number.POSITIVE_INFINITY };
const SMALL_DELETE_KEYS = Math.floor(SMALL_DELETE_BYTES / DELETED_KEY_BYTES);

const shortKeyOf = (number: number): Buffer => Buffer.from(`s${100_000 + number}`);
const firstShortKeys = (count: number) => ({ key: shortKeyOf(0), rangeEnd: shortKeyOf(count) });
const keyOf = (number: number): Buffer => Buffer.from(`k${100 + number}`.padEnd(MIB - 1024, "."));
const firstKeys = (count: number) => ({ key: keyOf(0).subarray(0, 4), rangeEnd: keyOf(count).subarray(0, 4) });

/** Starts a member with memory for twenty keys of almost 1 MiB, and puts `keyCount` of them. */
async function memberWith(keyCount: number, stateLimits: StateLimits = LIMITS) {
  const simulated = new SimulatedMember({ settings: { compactionSleepMs: 1 } });
  await simulated.boot({ stateLimits });
  /** Returns "" on success, or the error message. */
  const send = <Request>(method: string, type: { encode(request: Request): Uint8Array }, request: Request): string => {
    const call = simulated.send(`/etcdserverpb.${method}`, type as never, request as never);
    simulated.advance(1000);
    return call.status!.message;
  };
  const put = (number: number, lease = 0n): string => send("KV/Put", PutRequest, { key: keyOf(number), lease });
  for (let i = 0; i < keyCount; i++) assert.equal(put(i), "");
  const { store, lessor } = simulated.member.state;

  /** Writes to the store directly, which is much faster than so many requests. */
  const putShortKeys = (count: number, lease = 0n): void => {
    const write = store.begin();
    for (let i = 0; i < count; i++) {
      const key = shortKeyOf(i);
      write.put(key, 0, key.length, key, 0, 0, lease);
    }
    write.commit();
  };
  return {
    send,
    put,
    putShortKeys,
    store,
    lessor,
    compact: () => send("KV/Compact", CompactionRequest, { revision: store.revision }),
  };
}

test("a delete whose tombstones do not fit in the free memory is refused, also in a txn, but a small one never", async () => {
  const { send, put, putShortKeys, store } = await memberWith(20);
  assert.equal(put(20), NO_SPACE);
  putShortKeys(SMALL_DELETE_KEYS + 1);

  const requestDeleteRange = firstShortKeys(SMALL_DELETE_KEYS + 1);
  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, requestDeleteRange), DELETE_TOO_LARGE);
  const nested = { failure: [{ requestTxn: { success: [{ requestDeleteRange }] } }] };
  assert.equal(send("KV/Txn", TxnRequest, nested), DELETE_TOO_LARGE);
  assert.equal(store.keyCount, 20 + SMALL_DELETE_KEYS + 1);

  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, firstShortKeys(SMALL_DELETE_KEYS)), "");
  assert.equal(store.keyCount, 21);
});

test("a delete needs no memory for the names of its keys", async () => {
  const { send, put, store } = await memberWith(20);
  assert.equal(put(20), NO_SPACE);
  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, firstKeys(20)), "");
  assert.equal(store.keyCount, 0);
});

test("the keys of a large delete count until a later compaction, and then nothing of it does", async () => {
  const { send, put, compact } = await memberWith(9);
  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, firstKeys(9)), "");
  assert.equal(compact(), "");
  let count = 0;
  while (put(50 + count) === "") count++;
  assert.equal(count, 20 - 9);
  assert.equal(compact(), "");
  while (put(50 + count) === "") count++;
  assert.equal(count, 20);
});

test("in a container, the memory for the expiry of all leases is set aside, less a small delete", async () => {
  const { send, putShortKeys, store, lessor } = await memberWith(0);
  const measure: StateLimits["measure"] = (done) => done({ expectedBytes: LIMITS.totalBytes, freeBytes: 0 });
  const memory = new StateMemory({ store, lessor }, { ...LIMITS, totalBytes: Infinity, measure });
  for (let i = 0; i < 10; i++) memory.check();
  const reservedBytes = (): number =>
    Math.round(memory.share * LIMITS.totalBytes) - store.index.usedBytes - lessor.usedBytes;

  for (const ID of [1n, 2n]) assert.equal(send("Lease/LeaseGrant", LeaseGrantRequest, { ID, TTL: 1000 }), "");
  const leaseBytes = reservedBytes() / 2;

  const keyCount = SMALL_DELETE_KEYS + 5000;
  putShortKeys(keyCount, 1n);
  putShortKeys(2000, 2n);
  assert.equal(reservedBytes(), 2 * leaseBytes + keyCount * DELETED_KEY_BYTES - SMALL_DELETE_BYTES);

  assert.equal(send("Lease/LeaseRevoke", LeaseRevokeRequest, { ID: 2n }), "");
  assert.equal(reservedBytes(), leaseBytes + (keyCount - 2000) * DELETED_KEY_BYTES - SMALL_DELETE_BYTES);
});

test("under a limit of the address space, only the expiry of the largest lease is", async () => {
  const { send, putShortKeys, store, lessor } = await memberWith(0);
  for (const ID of [1n, 2n]) assert.equal(send("Lease/LeaseGrant", LeaseGrantRequest, { ID, TTL: 1000 }), "");
  const keyCount = SMALL_DELETE_KEYS + 5000;
  putShortKeys(keyCount, 1n);
  assert.equal(send("KV/Put", PutRequest, { key: Buffer.from("other"), lease: 2n }), "");

  const { share } = new StateMemory({ store, lessor }, LIMITS);
  const reservedBytes = Math.round(share * LIMITS.totalBytes) - store.index.usedBytes - lessor.usedBytes;
  assert.equal(reservedBytes, keyCount * DELETED_KEY_BYTES - SMALL_DELETE_BYTES);
});

test("a full container raises NOSPACE, and a larger one clears it without a restart", async () => {
  const container = { expectedBytes: 17.5 * MIB, freeBytes: 0 };
  const { send, put } = await memberWith(18, { ...LIMITS, totalBytes: Infinity, measure: (done) => done(container) });
  assert.equal(put(18), NO_SPACE);

  container.freeBytes = 100 * MIB;
  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, { key: Buffer.from("absent") }), "");
  assert.equal(put(18), "");
});

/** The keys of one small delete take 1,800 MiB, which is more than was expected to fit. */
function inContainerWith(freeMiB: number): StateMemory {
  const store = { index: { usedBytes: 1800 * MIB, liveKeyCount: SMALL_DELETE_KEYS } };
  const lessor = { usedBytes: 0, count: 0, attachedKeyCount: 0, largestKeyCount: 0 };
  const measure: StateLimits["measure"] = (done) => done({ expectedBytes: 1700 * MIB, freeBytes: freeMiB * MIB });
  const memory = new StateMemory({ store, lessor } as never, { ...LIMITS, totalBytes: Infinity, measure });
  memory.check();
  return memory;
}

test("a nearly full container is reported, but keeps its history and clears its alarm while 32 MiB are free", () => {
  assert.ok(inContainerWith(32).share > 0.99);
  assert.equal(inContainerWith(32).pressure, 0);
  assert.ok(inContainerWith(31).pressure > 0.99);
  assert.equal(inContainerWith(24).pressure, 1);
});

test("in a container, the memory for copying the rows of all leases is set aside", () => {
  const pressureWith = (count: number, freeMiB: number): number => {
    const store = { index: { usedBytes: 0 } };
    const lessor = { usedBytes: 150 * MIB, count, attachedKeyCount: 0, largestKeyCount: 0 };
    const measure: StateLimits["measure"] = (done) => done({ expectedBytes: 158 * MIB, freeBytes: freeMiB * MIB });
    const memory = new StateMemory({ store, lessor } as never, { ...LIMITS, totalBytes: Infinity, measure });
    memory.check();
    return memory.pressure;
  };

  // Copying their rows takes 24.4 MiB.
  assert.ok(pressureWith(200_000, 24 + 24) > 1);
  assert.equal(pressureWith(200_000, 32 + 25), 0);
  assert.equal(pressureWith(100, 24 + 24), 0);
});

test("small deletes are limited too once they have used a third of a container's margin", () => {
  assert.equal(inContainerWith(16).limitsDeletes, false);
  assert.equal(inContainerWith(15).limitsDeletes, true);
});

test("small deletes that would use up a container's margin are refused until a compaction has finished", async () => {
  const container = { expectedBytes: MIB, freeBytes: 0 };
  const limits: StateLimits = { ...LIMITS, totalBytes: Infinity, measure: (done) => done(container) };
  const { send, putShortKeys, store, compact } = await memberWith(0, limits);
  putShortKeys(200_000);

  const deletePage = (): string => {
    const request = firstShortKeys(200_000 - store.keyCount + SMALLEST_DELETE_LIMIT_KEYS);
    return send("KV/DeleteRange", DeleteRangeRequest, request);
  };
  for (let i = 0; i < 10; i++) send("KV/DeleteRange", DeleteRangeRequest, { key: Buffer.from("absent") });

  const results = Array.from({ length: 18 }, deletePage);
  assert.deepEqual(results, [...Array(17).fill(""), DELETE_TOO_LARGE]);

  // A reader holds the compaction up.
  const readRevision = store.revision - 1;
  store.pin(readRevision);
  assert.equal(compact(), "");
  assert.equal(deletePage(), DELETE_TOO_LARGE);

  store.unpin(readRevision);
  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, { key: shortKeyOf(200_000 - store.keyCount) }), "");
  assert.equal(send("KV/Compact", CompactionRequest, { revision: store.revision, physical: true }), "");
  assert.equal(deletePage(), "");
});

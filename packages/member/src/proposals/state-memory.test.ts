import assert from "node:assert/strict";
import { test } from "node:test";
import {
  CompactionRequest,
  DeleteRangeRequest,
  LeaseGrantRequest,
  PutRequest,
  TxnRequest,
} from "@quorate/api/messages";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { DELETE_TOO_LARGE } from "./state-memory.ts";

const MIB = 1024 * 1024;
const NO_SPACE = "etcdserver: mvcc: database space exceeded";

const keyOf = (number: number): Buffer => Buffer.from(`k${100 + number}`.padEnd(MIB - 1024, "."));
const firstKeys = (count: number) => ({ key: keyOf(0).subarray(0, 4), rangeEnd: keyOf(count).subarray(0, 4) });

/** Starts a member with memory for twenty keys of almost 1 MiB, and puts `keyCount` of them. */
async function memberWith(keyCount: number) {
  const simulated = new SimulatedMember({ settings: { compactionSleepMs: 1 } });
  await simulated.boot({ stateLimits: { totalBytes: 19.9 * MIB, leaseBytes: Number.POSITIVE_INFINITY } });
  /** Returns "" on success, or the error message. */
  const send = <Request>(method: string, type: { encode(request: Request): Uint8Array }, request: Request): string => {
    const call = simulated.send(`/etcdserverpb.${method}`, type as never, request as never);
    simulated.advance(1000);
    return call.status!.message;
  };
  const put = (number: number, lease = 0n): string => send("KV/Put", PutRequest, { key: keyOf(number), lease });
  for (let i = 0; i < keyCount; i++) assert.equal(put(i), "");
  const { store } = simulated.member.state;
  return { send, put, store, compact: () => send("KV/Compact", CompactionRequest, { revision: store.revision }) };
}

test("a delete whose tombstones do not fit in the free memory is refused, also in a txn, and deletes nothing", async () => {
  const { send, store } = await memberWith(12);
  const requestDeleteRange = firstKeys(8);
  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, requestDeleteRange), DELETE_TOO_LARGE);
  const nested = { failure: [{ requestTxn: { success: [{ requestDeleteRange }] } }] };
  assert.equal(send("KV/Txn", TxnRequest, nested), DELETE_TOO_LARGE);
  assert.equal(store.keyCount, 12);
  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, firstKeys(7)), "");
  assert.equal(store.keyCount, 5);
});

test("a small delete is admitted when the memory is full", async () => {
  const { send, put, store } = await memberWith(20);
  assert.equal(put(20), NO_SPACE);
  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, firstKeys(5)), DELETE_TOO_LARGE);
  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, firstKeys(4)), "");
  assert.equal(store.keyCount, 16);
});

test("what a large delete leaves in memory counts: its buffer for good, and its keys until a later compaction", async () => {
  const { send, put, compact } = await memberWith(9);
  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, firstKeys(9)), "");
  assert.equal(compact(), "");
  let count = 0;
  while (put(50 + count) === "") count++;
  assert.equal(count, 20 - 9 - 5, "the buffer is 5 MiB larger than for a small delete");
  assert.equal(compact(), "");
  while (put(50 + count) === "") count++;
  assert.equal(count, 20 - 5);
});

test("the memory for revoking the largest lease is set aside", async () => {
  const { send, put } = await memberWith(0);
  assert.equal(send("Lease/LeaseGrant", LeaseGrantRequest, { ID: 1n, TTL: 1000 }), "");
  let count = 0;
  while (put(count, 1n) === "") count++;
  assert.equal(count, 8, "each name counts in the index, in the lease and as a tombstone, less a small delete");
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { AlarmType, TOO_MANY_WATCHERS } from "@quorate/api";
import {
  AuthEnableRequest,
  AuthRoleAddRequest,
  AuthRoleDeleteRequest,
  AuthRoleGrantPermissionRequest,
  AuthUserAddRequest,
  AuthUserChangePasswordRequest,
  AuthUserDeleteRequest,
  AuthUserGrantRoleRequest,
  CompactionRequest,
  DeleteRangeRequest,
  type Init,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  type MessageType,
  PutRequest,
  TxnRequest,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { DELETE_TOO_LARGE, SMALL_DELETE_BYTES } from "@quorate/health";
import { DELETED_KEY_BYTES } from "@quorate/mvcc";
import { FakeCall } from "../testing/fake-call.ts";
import { type ClusterMachine, SimulatedCluster } from "../testing/simulated-cluster.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { MemoryAccount } from "./memory-account.ts";
import type { MemoryLimits, MemoryReading } from "./memory-capacity.ts";

const MIB = 1024 * 1024;
const NO_SPACE = "etcdserver: mvcc: database space exceeded";
const SMALL_DELETE_KEYS = Math.floor(SMALL_DELETE_BYTES / DELETED_KEY_BYTES);
/** Its budget is 20 MiB, which nineteen long keys fit into. */
const LIMIT_BYTES = 89 * MIB;

const shortKeyOf = (number: number): Buffer => Buffer.from(`s${100_000 + number}`);
const firstShortKeys = (count: number) => ({ key: shortKeyOf(0), rangeEnd: shortKeyOf(count) });
const keyOf = (number: number): Buffer => Buffer.from(`k${100 + number}`.padEnd(MIB, "."));
const firstKeys = (count: number) => ({ key: keyOf(0).subarray(0, 4), rangeEnd: keyOf(count).subarray(0, 4) });

function limitsOf(reading: MemoryReading): MemoryLimits {
  return { limitBytes: reading.limitBytes, heapBytes: Infinity, measure: (done) => done(reading) };
}

/** Starts a member, and puts `keyCount` long keys. Its gauge shows `reading`, which the test may change. */
async function memberWith(keyCount: number) {
  const reading: { limitBytes: number; freeBytes: number | null } = { limitBytes: LIMIT_BYTES, freeBytes: 1000 * MIB };
  const simulated = new SimulatedMember({ settings: { compactionSleepMs: 1 } });
  await simulated.boot({ memoryLimits: limitsOf(reading) });

  /** Returns "" on success, or the error message. */
  const send = <Request extends object>(method: string, type: MessageType<Request>, request: Init<Request>): string => {
    const call = simulated.send(`/etcdserverpb.${method}`, type, request);
    simulated.advance(1000);
    return call.status!.message;
  };
  let putCount = 0;
  const put = (): string => send("KV/Put", PutRequest, { key: keyOf(putCount++) });
  for (let i = 0; i < keyCount; i++) assert.equal(put(), "");
  const { store } = simulated.member.state;

  const watchStream = simulated.openStream("/etcdserverpb.Watch/Watch");
  return {
    simulated,
    reading,
    store,
    send,
    put,
    watchStream,
    compact: () => send("KV/Compact", CompactionRequest, { revision: store.revision }),

    /** Returns the number of long keys that still fit. */
    fill(): number {
      let count = 0;
      while (put() === "") count++;
      return count;
    },

    /** Returns the number of watchers with long keys that still fit. Each is charged 250 kB. */
    fillWithWatchers(): number {
      for (let count = 0; ; count++) {
        watchStream.send(WatchRequest, { createRequest: { key: Buffer.alloc(100_000, "w") } });
        const { canceled, cancelReason } = watchStream.received(WatchResponse).at(-1)!;
        if (!canceled) continue;

        assert.equal(cancelReason, TOO_MANY_WATCHERS);
        return count;
      }
    },

    /** Writes to the store directly, which is much faster than so many requests. */
    putShortKeys(count: number): void {
      const write = store.begin();
      for (let i = 0; i < count; i++) {
        const key = shortKeyOf(i);
        write.put(key, 0, key.length, key, 0, 0, 0n);
      }
      write.commit();
      simulated.advance(1000);
    },
  };
}

test("writes are charged before they are applied, and a rejected one costs nothing", async () => {
  const { simulated } = await memberWith(0);
  const { proposals } = simulated.member;
  const put = (key: Buffer) => simulated.send("/etcdserverpb.KV/Put", PutRequest, { key });

  assert.match(put(Buffer.alloc(2 * MIB, 1)).status!.message, /too large/);
  assert.equal(proposals.chargedBytes, 0);

  const calls = Array.from({ length: 30 }, (_, i) => put(keyOf(i)));
  simulated.settle();
  const outcomes = calls.map(({ status }) => status!.message);
  assert.deepEqual(outcomes, [...Array(20).fill(""), ...Array(10).fill(NO_SPACE)]);
  assert.equal(proposals.chargedBytes, 0);
});

test("each key is charged with its tombstone, so deleting all keys adds nothing to the account", async () => {
  const { simulated, send, putShortKeys } = await memberWith(0);
  putShortKeys(100_000);
  const { share } = simulated.member.memory;

  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, firstShortKeys(100_000)), "");
  assert.ok(simulated.member.memory.share <= share);
});

test("the keys of a large delete count until a later compaction, and then nothing of it does", async () => {
  const { send, fill, compact } = await memberWith(9);
  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, firstKeys(9)), "");
  assert.equal(compact(), "");
  assert.equal(fill(), 20 - 9);
  assert.equal(compact(), "");
  assert.equal(fill(), 9);
});

test("without free memory, a large delete is refused, also in a txn, and small ones are until a compaction", async () => {
  const { simulated, reading, send, putShortKeys, store, compact } = await memberWith(0);
  reading.freeBytes = 0;
  putShortKeys(2 * SMALL_DELETE_KEYS);
  const deleteFirst = (count: number) => send("KV/DeleteRange", DeleteRangeRequest, firstShortKeys(count));

  assert.equal(deleteFirst(SMALL_DELETE_KEYS + 1), DELETE_TOO_LARGE);
  const nested = { requestTxn: { success: [{ requestDeleteRange: firstShortKeys(SMALL_DELETE_KEYS + 1) }] } };
  assert.equal(send("KV/Txn", TxnRequest, { failure: [nested] }), DELETE_TOO_LARGE);

  assert.equal(deleteFirst(SMALL_DELETE_KEYS), "");
  assert.equal(deleteFirst(SMALL_DELETE_KEYS + 1000), DELETE_TOO_LARGE);
  assert.equal(send("KV/DeleteRange", DeleteRangeRequest, { key: shortKeyOf(SMALL_DELETE_KEYS) }), "");

  assert.equal(compact(), "");
  simulated.advance(2000);
  assert.equal(deleteFirst(2 * SMALL_DELETE_KEYS), "");
  assert.equal(store.keyCount, 0);
});

test("a member that starts beyond its budget leaves as much to connections as a full one", () => {
  const bufferMiBWith = (usedMiB: number): number => {
    const nothing = { usedBytes: 0 };
    const store = { index: { usedBytes: usedMiB * MIB, liveKeyCount: 0, spareRevisionBytes: 0 } };
    const deps = { state: { auth: nothing, hub: nothing, lessor: nothing, store }, proposals: { chargedBytes: 0 } };
    return Math.round(
      new MemoryAccount(deps as never, limitsOf({ limitBytes: 1024 * MIB, freeBytes: null })).bufferBytes / MIB,
    );
  };
  assert.deepEqual([0, 768, 940].map(bufferMiBWith), [320, 64, 64]);
});

test("a larger container clears the alarm without a restart", async () => {
  const { simulated, reading, put } = await memberWith(20);
  assert.equal(put(), NO_SPACE);

  reading.limitBytes *= 2;
  simulated.advance(2000);
  assert.equal(put(), "");
});

test("watchers get half of what the keys leave, raise no alarm, and give it back when their stream ends", async () => {
  const { simulated, watchStream, fillWithWatchers, fill } = await memberWith(4);
  assert.equal(fillWithWatchers(), 33);
  assert.equal(simulated.member.state.alarms.isRaised(AlarmType.NOSPACE), false);
  assert.equal(fill(), 9);

  watchStream.call.cancel();
  simulated.advance(2000);
  assert.equal(fill(), 7);
});

test("a full member admits a few watchers and users, and new passwords for them", async () => {
  const { send, put, fillWithWatchers } = await memberWith(20);
  assert.equal(put(), NO_SPACE);
  assert.equal(fillWithWatchers(), 16);

  const grant = (number: number) =>
    send("Auth/RoleGrantPermission", AuthRoleGrantPermissionRequest, { name: "role", perm: { key: keyOf(number) } });
  const setHash = (hash: Buffer) =>
    send("Auth/UserChangePassword", AuthUserChangePasswordRequest, {
      name: "ann",
      hashedPassword: hash.toString("base64"),
    });
  assert.equal(send("Auth/UserAdd", AuthUserAddRequest, { name: "ann" }), "");
  assert.equal(send("Auth/RoleAdd", AuthRoleAddRequest, { name: "role" }), "");
  assert.equal(grant(0), "");

  assert.equal(grant(1), NO_SPACE);
  assert.equal(send("Auth/UserAdd", AuthUserAddRequest, { name: "bob" }), NO_SPACE);
  assert.equal(send("Auth/RoleAdd", AuthRoleAddRequest, { name: "other" }), NO_SPACE);
  assert.equal(send("Auth/UserGrantRole", AuthUserGrantRoleRequest, { user: "ann", role: "role" }), NO_SPACE);
  assert.equal(setHash(Buffer.alloc(1000)), NO_SPACE);
  assert.equal(setHash(Buffer.alloc(60)), "");
});

test("users and roles count after a restart, and not after their deletion", async () => {
  const { simulated, send } = await memberWith(0);
  const usedBytes = () => simulated.member.state.auth.usedBytes;
  send("Auth/UserAdd", AuthUserAddRequest, { name: "ann" });
  send("Auth/RoleAdd", AuthRoleAddRequest, { name: "role" });
  send("Auth/RoleGrantPermission", AuthRoleGrantPermissionRequest, { name: "role", perm: { key: shortKeyOf(0) } });
  send("Auth/UserGrantRole", AuthUserGrantRoleRequest, { user: "ann", role: "role" });
  const beforeBytes = usedBytes();
  assert.ok(beforeBytes > 0);

  simulated.crash();
  await simulated.boot();
  assert.equal(usedBytes(), beforeBytes);

  send("Auth/RoleDelete", AuthRoleDeleteRequest, { role: "role" });
  send("Auth/UserDelete", AuthUserDeleteRequest, { name: "ann" });
  assert.equal(usedBytes(), 0);
});

test("a follower with less memory raises the alarm in the turn in which it fills up", async () => {
  // The settings of a simulated machine become its member's options.
  const little = { memoryLimits: limitsOf({ limitBytes: LIMIT_BYTES, freeBytes: null }), compactionSleepMs: 1 };
  const cluster = await SimulatedCluster.serving([{}, {}, little]);
  const [roomy] = cluster.machines as [ClusterMachine];

  for (let i = 0; i < 25; i++) {
    roomy.send("/etcdserverpb.KV/Put", PutRequest, { key: keyOf(i) });
    cluster.advance(0);
  }
  assert.equal(roomy.member.state.store.keyCount, 20);
});

test("every member knows who holds a lease: its user, or else its address", async () => {
  const cluster = await SimulatedCluster.serving(3, {}, { trustsCertificateNames: true });
  const [follower] = cluster.followers as [ClusterMachine];
  const send = <Request extends object>(method: string, type: MessageType<Request>, request: Init<Request>): void => {
    const call = new FakeCall(`/etcdserverpb.${method}`);
    call.connection.peerCommonName = "root";
    follower.send(`/etcdserverpb.${method}`, type, request, call);
    cluster.advance(100);
    assert.equal(call.status!.message, "");
  };
  const countsOf = (holder: string) =>
    cluster.machines.map(({ member }) => member.state.lessor.holders.countOf(holder));

  send("Lease/LeaseGrant", LeaseGrantRequest, { ID: 1n, TTL: 1000 });
  send("Auth/UserAdd", AuthUserAddRequest, { name: "root" });
  send("Auth/UserGrantRole", AuthUserGrantRoleRequest, { user: "root", role: "root" });
  send("Auth/AuthEnable", AuthEnableRequest, {});
  for (const ID of [2n, 3n, 4n]) send("Lease/LeaseGrant", LeaseGrantRequest, { ID, TTL: 1000 });
  send("Lease/LeaseRevoke", LeaseRevokeRequest, { ID: 2n });

  assert.deepEqual(countsOf("address local"), [1, 1, 1]);
  assert.deepEqual(countsOf("user root"), [2, 2, 2]);
});

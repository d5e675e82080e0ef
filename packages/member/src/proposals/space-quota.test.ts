/** Tests the storage quota, and how its alarm is raised and cleared. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { AlarmAction, AlarmType, RaftOp } from "@quorate/api";
import {
  AlarmRequest,
  AlarmResponse,
  CompactionRequest,
  CompactionResponse,
  DefragmentRequest,
  DefragmentResponse,
  DeleteRangeRequest,
  DeleteRangeResponse,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
  MemberRemoveRequest,
  MemberRemoveResponse,
  PutRequest,
  StatusRequest,
  StatusResponse,
} from "@quorate/api/messages";
import { silentLog } from "@quorate/platform";
import type { ServerCall } from "@quorate/rpc";
import type { ApplyResult } from "../state-machine/apply-result.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { type ClusterMachine, SimulatedCluster } from "../testing/simulated-cluster.ts";
import type { SimulatedMachine } from "../testing/simulated-machine.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";
import type { PendingProposal } from "./pending-proposals.ts";
import type { Proposals } from "./proposals.ts";
import { SpaceQuota } from "./space-quota.ts";

/** An empty database counts as about half of this. */
const QUOTA = 40_000;
const SETTINGS = { quotaBytes: QUOTA, compactionSleepMs: 1 };
const NO_SPACE = "etcdserver: mvcc: database space exceeded";
const ALL = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
const ALARM = "/etcdserverpb.Maintenance/Alarm";

/** Advances the simulation: either a single member or a whole cluster. */
interface Driver {
  settle(): void;
  advance(ms: number): void;
}

/** Puts a key. Returns "" on success, or the error message. */
function put(machine: SimulatedMachine, driver: Driver, key: string, valueBytes: number): string {
  const call = machine.send("/etcdserverpb.KV/Put", PutRequest, {
    key: Buffer.from(key),
    value: Buffer.alloc(valueBytes, 1),
  });
  driver.settle();
  return call.status!.message;
}

/** Puts keys until a write does not fit. */
function fill(machine: SimulatedMachine, driver: Driver, valueBytes: number): void {
  for (let i = 0; i < 1000; i++) {
    const rejection = put(machine, driver, `k${i}`, valueBytes);
    if (rejection === "") continue;
    assert.equal(rejection, NO_SPACE);
    return;
  }
  assert.fail("the quota is never reached");
}

/** Permanently removes this many of the first keys. */
function free(simulated: SimulatedMember, count: number): void {
  for (let i = 0; i < count; i++) {
    const request = { key: Buffer.from(`k${i}`) };
    simulated.call("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, request, DeleteRangeResponse);
  }
  compact(simulated);
}

function compact(simulated: SimulatedMember): void {
  const request = { revision: simulated.member.state.store.revision };
  simulated.call("/etcdserverpb.KV/Compact", CompactionRequest, request, CompactionResponse);
}

function alarmsOf(machine: SimulatedMachine): string[] {
  const names = { [AlarmType.NOSPACE]: "NOSPACE", [AlarmType.CORRUPT]: "CORRUPT" } as Record<number, string>;
  return machine.member.state.alarms
    .list(AlarmType.NONE)
    .map(({ memberId, alarm }) => `${memberId === machine.member.id ? "own" : memberId} ${names[alarm]}`);
}

test("the alarm is cleared automatically when space is freed, and writes resume", async () => {
  const simulated = await SimulatedMember.serving({ settings: SETTINGS });
  fill(simulated, simulated, 900);
  assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"]);
  simulated.advance(60_000);
  assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"], "nothing was freed");
  const { appliedIndex } = simulated.member.consensus;
  simulated.advance(60_000);
  assert.equal(simulated.member.consensus.appliedIndex, appliedIndex, "and nothing proposed meanwhile");
  free(simulated, 8);
  simulated.advance(2000);
  assert.deepEqual(alarmsOf(simulated), []);
  assert.equal(put(simulated, simulated, "again", 900), "");
});

/** Overwrites one key until the write is rejected. */
function overwrite(simulated: SimulatedMember): void {
  for (let i = 0; i < 1000; i++) if (put(simulated, simulated, "k0", 900) === NO_SPACE) return;
  assert.fail("the history's limit is never reached");
}

test("overwriting one key raises the alarm when the history reaches the quota, or its own limit if set", async () => {
  for (const [settings, limitBytes] of [
    [{}, QUOTA],
    [{ historyLimitBytes: 100_000 }, 100_000],
    [{ quotaBytes: -1, historyLimitBytes: 5000 }, 5000],
  ] as const) {
    const simulated = await SimulatedMember.serving({ settings: { ...SETTINGS, ...settings } });
    overwrite(simulated);
    const { historyBytes } = simulated.member.spaceQuota.usage;
    assert.ok(historyBytes >= limitBytes && historyBytes < limitBytes + 1000, `${historyBytes} bytes`);
    simulated.advance(5000);
    assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"]);
    compact(simulated);
    simulated.advance(2000);
    assert.equal(put(simulated, simulated, "k0", 900), "");
  }
});

test("history does not count against the quota: a delete frees space without a compaction", async () => {
  const simulated = await SimulatedMember.serving({ settings: SETTINGS });
  fill(simulated, simulated, 900);
  simulated.call("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, ALL, DeleteRangeResponse);
  simulated.advance(2000);
  assert.deepEqual(alarmsOf(simulated), []);
  fill(simulated, simulated, 900);
  const { dbSizeInUse } = simulated.call("/etcdserverpb.Maintenance/Status", StatusRequest, {}, StatusResponse);
  assert.ok(dbSizeInUse > 1.3 * QUOTA, "and Status counts both");
});

test("a delete may push the history far beyond its limit, and the tombstones left by its compaction do not keep the alarm active", async () => {
  const simulated = await SimulatedMember.serving({ settings: { ...SETTINGS, historyLimitBytes: 1000 } });
  fill(simulated, simulated, 10);
  simulated.call("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, ALL, DeleteRangeResponse);
  simulated.advance(2000);
  assert.equal(put(simulated, simulated, "again", 10), NO_SPACE);
  compact(simulated);
  simulated.advance(2000);
  for (let i = 0; i < 3; i++) assert.equal(put(simulated, simulated, "again", 10), "");
});

test("an alarm that is still pending during one check is cleared if space is freed before the next", () => {
  let usedBytes = QUOTA;
  let isRaised = false;
  let disarmed = 0;
  let raise: () => void = () => assert.fail("no alarm was proposed");
  const backend = { sizeInUseBytes: () => usedBytes, sizeBytes: () => QUOTA, storage: { tableBytes: () => usedBytes } };
  const store = { index: { liveBytes: 0, historyBytes: 0 } };
  const alarms = { isRaised: () => isRaised, originOf: () => (isRaised ? "member" : null) };
  const propose: Proposals["propose"] = (_op, _bytes, _start, _end, handler) => {
    raise = () => {
      isRaised = true;
      handler.applied({ call: null } as PendingProposal, {} as ApplyResult);
    };
  };
  const proposeOwn: Proposals["proposeOwn"] = () => void disarmed++;
  const space = new SpaceQuota(
    {
      memberId: 1n,
      state: { backend, alarms, store } as unknown as StateMachine,
      memory: { isFull: false, share: 0, hasFewUsers: true, logFields: {} },
      proposals: { propose, proposeOwn, pendingBytes: 0 },
      volumes: { hasEnoughSpace: true, reports: [], headroomBytes: Number.POSITIVE_INFINITY },
      guard: { leastHeadroomBytes: Number.POSITIVE_INFINITY },
    },
    { quotaBytes: QUOTA, historyLimitBytes: 0, autoCompaction: null, autoDisarmNoSpace: true, log: silentLog },
  );
  space.started();
  assert.equal(space.admitsWrite({} as ServerCall, 100), false);
  space.check();
  raise();
  usedBytes = 0;
  space.check();
  assert.equal(disarmed, 1);
});

test("freeing a little space does not clear the alarm: a tenth of the quota must be free", async () => {
  const simulated = await SimulatedMember.serving({ settings: SETTINGS });
  fill(simulated, simulated, 400);
  free(simulated, 1);
  simulated.advance(60_000);
  assert.ok(simulated.member.state.backend.sizeInUseBytes() > 0.9 * QUOTA);
  assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"]);
});

test("the alarm is not cleared until the rejected write would fit", async () => {
  const simulated = await SimulatedMember.serving({ settings: SETTINGS });
  for (let i = 0; i < 6; i++) assert.equal(put(simulated, simulated, `k${i}`, 1500), "");
  assert.equal(put(simulated, simulated, "large", 12_000), NO_SPACE);
  assert.ok(simulated.member.state.backend.sizeInUseBytes() < 0.8 * QUOTA);
  simulated.advance(60_000);
  assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"]);
  free(simulated, 5);
  simulated.advance(2000);
  assert.deepEqual(alarmsOf(simulated), []);
  assert.equal(put(simulated, simulated, "large", 12_000), "");
});

test("with --auto-disarm-nospace=false the alarm stays until an operator disarms it, as in etcd", async () => {
  const simulated = await SimulatedMember.serving({ settings: { ...SETTINGS, autoDisarmNoSpace: false } });
  fill(simulated, simulated, 900);
  free(simulated, 8);
  simulated.advance(60_000);
  assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"]);
  assert.equal(put(simulated, simulated, "again", 900), NO_SPACE);
  const disarm = { action: AlarmAction.DEACTIVATE, memberID: simulated.member.id, alarm: AlarmType.NOSPACE };
  simulated.call(ALARM, AlarmRequest, disarm, AlarmResponse);
  assert.equal(put(simulated, simulated, "again", 900), "");
});

test("an operator's alarm, or another member's, is not cleared automatically", async () => {
  const simulated = await SimulatedMember.serving({ settings: SETTINGS });
  for (const memberID of [simulated.member.id, 5n]) {
    const raise = { action: AlarmAction.ACTIVATE, memberID, alarm: AlarmType.NOSPACE };
    simulated.call(ALARM, AlarmRequest, raise, AlarmResponse);
  }
  simulated.advance(60_000);
  assert.deepEqual(alarmsOf(simulated), ["own NOSPACE", "5 NOSPACE"]);
});

const RAISE = { action: AlarmAction.ACTIVATE, alarm: AlarmType.NOSPACE };

test("an operator's alarm survives restarts, whether it is in the database or only in the WAL", async () => {
  for (const end of ["stop", "crash"] as const) {
    const simulated = await SimulatedMember.serving({ settings: SETTINGS });
    simulated.call(ALARM, AlarmRequest, { ...RAISE, memberID: simulated.member.id }, AlarmResponse);
    for (let starts = 0; starts < 2; starts++) {
      simulated[end]();
      await simulated.boot();
      simulated.advance(5000);
      assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"], end);
    }
  }
});

test("an operator's alarm stays even if the database fills up and is freed meanwhile", async () => {
  const simulated = await SimulatedMember.serving({ settings: SETTINGS });
  fill(simulated, simulated, 900);
  simulated.call(ALARM, AlarmRequest, { ...RAISE, memberID: simulated.member.id }, AlarmResponse);
  free(simulated, 12);
  simulated.advance(5000);
  assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"]);
});

test("an alarm left by an earlier release is cleared when there is space, as that release would have done", async () => {
  const simulated = await SimulatedMember.serving({ settings: SETTINGS });
  simulated.member.state.labelAlarm(simulated.member.id, "unknown");
  simulated.stop();
  await simulated.boot();
  assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"]);
  simulated.advance(2000);
  assert.deepEqual(alarmsOf(simulated), []);
});

/** Proposes the entry with which etcd and earlier releases raise NOSPACE, which has no origin. */
function raiseUnmarked({ member }: SimulatedMachine, memberID: bigint): void {
  const ignore = (): void => {};
  member.proposals.proposeOwn(RaftOp.Alarm, AlarmRequest.encode({ ...RAISE, memberID }), {
    applied: ignore,
    failed: ignore,
  });
}

test("an alarm that is only in an earlier release's WAL is also cleared when there is space", async () => {
  const simulated = await SimulatedMember.serving({ settings: SETTINGS });
  raiseUnmarked(simulated, simulated.member.id);
  simulated.saveLog();
  simulated.crash();
  await simulated.boot();
  assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"]);
  simulated.advance(2000);
  assert.deepEqual(alarmsOf(simulated), []);
});

test("an operator's alarm raised through etcd or an earlier release stays on a running member, and across its restart", async () => {
  const simulated = await SimulatedMember.serving({ settings: SETTINGS });
  raiseUnmarked(simulated, simulated.member.id);
  simulated.advance(2000);
  simulated.crash();
  await simulated.boot();
  simulated.advance(2000);
  assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"]);
});

test("an entry without an origin leaves the origin of an active alarm the same on all members", async () => {
  const cluster = await SimulatedCluster.serving(3, SETTINGS);
  const { leader } = cluster;
  fill(leader, cluster, 900);
  raiseUnmarked(leader, leader.id);
  cluster.advance(1000);
  for (const { member } of cluster.machines) assert.equal(member.state.alarms.originOf(leader.id), "member");
});

for (const [origin, stays] of [
  ["operator", true],
  ["unknown", true],
  ["member", false],
] as const) {
  test(`an alarm of origin "${origin}" from a snapshot ${stays ? "stays" : "is cleared"}`, async () => {
    const cluster = await SimulatedCluster.serving(3, { snapshotCount: 5, snapshotCatchupEntries: 2 });
    const { leader } = cluster;
    const [away, other] = cluster.followers as [ClusterMachine, ClusterMachine];
    cluster.partition(away);
    for (let i = 0; i < 30; i++) {
      put(leader, cluster, "k", 10);
      cluster.advance(200);
    }
    // "unknown" is the row that etcd and earlier releases write.
    for (const { member } of [leader, other]) member.state.labelAlarm(away.id, origin);
    cluster.advance(1000);
    const before = away.storage;
    cluster.reconnect(away);
    cluster.advance(10_000);
    assert.notEqual(away.storage, before, "it has got a snapshot");
    assert.equal(away.member.state.alarms.originOf(away.id), stays ? "operator" : null);
  });
}

// covers: QU-02
test("the alarm survives a restart, keeps rejecting writes, and is cleared when space is freed afterwards", async () => {
  const simulated = await SimulatedMember.serving({ settings: SETTINGS });
  fill(simulated, simulated, 900);
  simulated.advance(1000);
  simulated.crash();
  await simulated.boot();
  assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"]);
  assert.equal(put(simulated, simulated, "again", 10), NO_SPACE);
  simulated.call("/etcdserverpb.Maintenance/Defragment", DefragmentRequest, {}, DefragmentResponse);
  simulated.advance(1000);
  assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"]);
  free(simulated, 8);
  simulated.advance(2000);
  assert.deepEqual(alarmsOf(simulated), []);
});

test("an alarm from before a restart is cleared even if the member has not been full since", async () => {
  const simulated = await SimulatedMember.serving({ settings: SETTINGS });
  fill(simulated, simulated, 900);
  free(simulated, 12);
  // Crash before the next check can clear the alarm.
  simulated.crash();
  await simulated.boot();
  simulated.advance(3000);
  assert.deepEqual(alarmsOf(simulated), []);
  assert.equal(put(simulated, simulated, "again", 10), "");
});

test("a follower that was full clears its own alarm", async () => {
  const cluster = await SimulatedCluster.serving(3, SETTINGS);
  const [follower] = cluster.followers as [ClusterMachine];
  fill(follower, cluster, 900);
  cluster.advance(1000);
  assert.deepEqual(alarmsOf(follower), ["own NOSPACE"]);
  assert.deepEqual(alarmsOf(cluster.leader), [`${follower.id} NOSPACE`]);
  assert.equal(put(cluster.leader, cluster, "again", 10), NO_SPACE, "the others have room, and obey the alarm");
  follower.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, ALL);
  cluster.advance(500);
  const revision = cluster.leader.member.state.store.revision;
  follower.send("/etcdserverpb.KV/Compact", CompactionRequest, { revision });
  cluster.advance(3000);
  for (const machine of cluster.machines) assert.deepEqual(alarmsOf(machine), []);
});

// covers: QU-07
test("a member's alarms are cleared when it is removed", async () => {
  const cluster = await SimulatedCluster.serving(3);
  cluster.advance(6000);
  const [follower] = cluster.followers as [ClusterMachine];
  for (const alarm of [AlarmType.NOSPACE, AlarmType.CORRUPT]) {
    for (const memberID of [follower.id, 5n]) {
      const raise = { action: AlarmAction.ACTIVATE, memberID, alarm };
      cluster.call(cluster.leader, ALARM, AlarmRequest, raise, AlarmResponse);
    }
  }
  cluster.advance(9000);
  assert.equal(alarmsOf(cluster.leader).length, 4);
  const path = "/etcdserverpb.Cluster/MemberRemove";
  cluster.call(cluster.leader, path, MemberRemoveRequest, { ID: follower.id }, MemberRemoveResponse);
  cluster.advance(5000);
  assert.deepEqual(alarmsOf(cluster.leader), ["5 NOSPACE", "5 CORRUPT"]);
});

// covers: QU-05 (etcd#20790)
test("Status reports the effective quota, which may be unlimited", async () => {
  for (const quotaBytes of [123456789, -1]) {
    const simulated = await SimulatedMember.serving({ settings: { quotaBytes } });
    const status = simulated.call("/etcdserverpb.Maintenance/Status", StatusRequest, {}, StatusResponse);
    assert.equal(status.dbSizeQuota, quotaBytes);
  }
});

// covers: QU-04
test("pending proposals count against the quota", async () => {
  const simulated = await SimulatedMember.serving({ settings: SETTINGS });
  const calls = Array.from({ length: 30 }, (_, i) =>
    simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from(`k${i}`), value: Buffer.alloc(900, 1) }),
  );
  simulated.settle();
  const done = calls.filter((each) => each.status!.message === "").length;
  assert.ok(done > 10 && done < 22, `${done} of 30 were done`);
  assert.ok(simulated.member.state.backend.sizeInUseBytes() < QUOTA);
});

/** The options of a member whose account has these budgets. */
function withBudget(totalBytes: number, heapBytes = totalBytes) {
  return {
    memoryLimits: { limitBytes: 1.25 * totalBytes, heapBytes: 1.25 * heapBytes, marginBytes: 0, measure: () => {} },
  };
}

const LITTLE_MEMORY = withBudget(21_000, 12_000);

test("keys that fill their memory are rejected until some are compacted away, also after a restart", async () => {
  const simulated = new SimulatedMember({ settings: { compactionSleepMs: 1 } });
  await simulated.boot(LITTLE_MEMORY);
  const outcomes = Array.from({ length: 12 }, (_, i) => put(simulated, simulated, `k${i}`.padEnd(2000, "."), 0));
  assert.deepEqual(outcomes, [...Array(10).fill(""), NO_SPACE, NO_SPACE]);
  simulated.crash();
  await simulated.boot(LITTLE_MEMORY);
  simulated.call("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, ALL, DeleteRangeResponse);
  simulated.advance(2000);
  assert.deepEqual(alarmsOf(simulated), ["own NOSPACE"], "the history still has their names");
  compact(simulated);
  simulated.advance(2000);
  assert.deepEqual(alarmsOf(simulated), []);
  simulated.crash();
  await simulated.boot(LITTLE_MEMORY);
  assert.equal(put(simulated, simulated, "k", 0), "");
  compact(simulated);
  simulated.advance(2000);
  assert.equal(simulated.member.state.store.index.usedBytes, 16 + 24 + 48, "one key is left");
});

test("leases that fill their part of the heap are rejected until some are revoked", async () => {
  const simulated = new SimulatedMember();
  await simulated.boot(LITTLE_MEMORY);
  const grant = (ID: bigint): string => {
    const call = simulated.send("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID, TTL: 1000 });
    simulated.settle();
    return call.status!.message;
  };
  for (let id = 1n; id <= 20n; id++) assert.equal(grant(id), "");
  assert.equal(grant(21n), NO_SPACE);
  for (const ID of [1n, 2n, 3n])
    simulated.call("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, { ID }, LeaseRevokeResponse);
  simulated.advance(2000);
  assert.equal(grant(21n), "");
});

test("a voter with less memory stops the writes that others accept, and an observer does not", async () => {
  // The settings of a simulated machine become its member's options.
  const little = { ...LITTLE_MEMORY, compactionSleepMs: 1 };
  const cluster = await SimulatedCluster.serving([{}, {}, little]);
  const [roomy, , small] = cluster.machines as [ClusterMachine, ClusterMachine, ClusterMachine];
  await cluster.observe("o", little);
  for (let i = 0; i < 10; i++) assert.equal(put(roomy, cluster, `k${i}`.padEnd(2000, "."), 0), "");
  cluster.advance(3000);
  assert.deepEqual(alarmsOf(roomy), [`${small.id} NOSPACE`]);
  assert.equal(put(roomy, cluster, "more", 0), NO_SPACE);
});

test("with automatic compaction, history that fills the memory is compacted instead of raising the alarm", async () => {
  const autoCompaction = { mode: "recent", retentionMs: 86_400_000 } as const;
  const simulated = new SimulatedMember({ settings: { autoCompaction, compactionSleepMs: 1 } });
  await simulated.boot(withBudget(6 * 1024 ** 2));
  for (let i = 0; i < 14; i++) {
    assert.equal(put(simulated, simulated, `k${i}`.padEnd(512 * 1024, "."), 0), "");
    simulated.call("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, ALL, DeleteRangeResponse);
    simulated.advance(1000);
  }
  assert.ok(simulated.member.state.store.compactRevision > 0);
});

test("a follower with less memory than its leader has the history compacted too", async () => {
  const roomy = { autoCompaction: { mode: "recent", retentionMs: 86_400_000 }, compactionSleepMs: 1 } as const;
  const little = { ...roomy, ...withBudget(6 * 1024 ** 2) };
  const cluster = await SimulatedCluster.serving([little, roomy, roomy]);
  const [small, first] = [cluster.machines[0]!, cluster.leader];
  for (let i = 0; i < 14; i++) {
    assert.equal(small.member.consensus.isLeader, false);
    assert.equal(put(first, cluster, `k${i}`.padEnd(512 * 1024, "."), 0), "");
    first.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, ALL);
    cluster.advance(1000);
  }
  assert.ok(first.member.state.store.compactRevision > 0);
});

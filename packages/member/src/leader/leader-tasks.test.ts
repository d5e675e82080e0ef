/** Tests how a leader handles leases during a long-running entry, while clients keep sending requests. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { RaftOp } from "@quorate/api";
import {
  ClusterVersionSetRequest,
  DeleteRangeRequest,
  DowngradeInfoSetRequest,
  LeaseGrantRequest,
  PutRequest,
  RangeRequest,
  RangeResponse,
  TxnRequest,
} from "@quorate/api/messages";
import { Membership } from "@quorate/membership";
import { silentLog } from "@quorate/platform";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { VersionMonitor } from "./leader-tasks.ts";

const FIRST = Buffer.from("k");
const END = Buffer.from("l");
const LEASE = 8n;
const TURN_MS = 300;

async function boot(leaseCheckpointMs: number | null = null): Promise<SimulatedMember> {
  const settings = { maxTxnOps: 1000, leaseCheckpointMs };
  const simulated = new SimulatedMember({ seed: 1, settings });
  await simulated.boot({ applyBudget: 8 });
  return simulated;
}

function grant(simulated: SimulatedMember, TTL: number) {
  return simulated.send("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID: LEASE, TTL });
}

/** Writes keys, of which each turn can remove eight. */
function fill(simulated: SimulatedMember, lease: bigint): void {
  const success = Array.from({ length: 300 }, (_, i) => ({
    requestPut: { key: Buffer.from(`k${i}`), value: FIRST, lease },
  }));
  simulated.send("/etcdserverpb.KV/Txn", TxnRequest, { success });
  simulated.settle();
}

/** Runs slow turns while an entry is partially applied. `act` is called with the elapsed time. */
function applySlowly(simulated: SimulatedMember, act: (passedMs: number) => void): void {
  const { platform, member } = simulated;
  for (let event = 0; !member.state.store.isWriting; event++) turn(simulated, event);
  const beganMs = platform.nowMs;
  for (let event = 0; member.state.store.isWriting; event++) {
    turn(simulated, event);
    act(platform.nowMs - beganMs);
  }
  assert.ok(platform.nowMs - beganMs > 10_000);
}

function turn(simulated: SimulatedMember, event: number): void {
  simulated.runOneEvent(event % 3);
  if (event % 3 !== 0) return;
  const untilMs = simulated.platform.nowMs + TURN_MS;
  while (simulated.platform.fireNext(untilMs));
}

test("a lease that is granted again while the old lease with its ID is being revoked keeps its keys", async () => {
  const simulated = await boot();
  grant(simulated, 2);
  simulated.settle();
  fill(simulated, LEASE);
  const answers: ReturnType<typeof grant>[] = [];
  applySlowly(simulated, (passedMs) => {
    if (passedMs < 2000 || answers.length > 0) return;
    const put = { key: Buffer.from("mine"), value: FIRST, lease: LEASE };
    answers.push(grant(simulated, 600), simulated.send("/etcdserverpb.KV/Put", PutRequest, put));
  });
  simulated.settle();
  assert.deepEqual(
    answers.map(({ status }) => status?.code),
    [0, 0],
  );
  const { messages } = simulated.send("/etcdserverpb.KV/Range", RangeRequest, { key: Buffer.from("mine") });
  simulated.settle();
  assert.equal(RangeResponse.decode(messages[0]!, 0, messages[0]!.length).count, 1);
});

test("a renewal is not undone by a checkpoint that was due before it", async () => {
  const simulated = await boot(300_000);
  fill(simulated, 0n);
  grant(simulated, 600);
  simulated.settle();
  // The first checkpoint is due after 300 s.
  simulated.advance(298_000);
  simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, { key: FIRST, rangeEnd: END });
  let isRenewed = false;
  applySlowly(simulated, (passedMs) => {
    if (passedMs < 8000 || isRenewed) return;
    isRenewed = true;
    assert.equal(simulated.member.state.lessor.renew(LEASE), 600);
  });
  simulated.settle();
  simulated.kill();
  await simulated.boot();
  assert.ok(simulated.member.state.lessor.timeToLive(LEASE)!.remainingSeconds! > 580);
});

test("no lease checkpoint is proposed at a cluster version that does not persist it", async () => {
  for (const [version, isRecorded] of [
    ["3.0.0", false],
    ["3.7.0", true],
  ] as const) {
    const simulated = await boot(1000);
    grant(simulated, 600);
    simulated.settle();
    const { membership, lessor } = simulated.member.state;
    membership.setClusterVersion(version);
    simulated.advance(2000);
    simulated.settle();
    assert.equal(lessor.renew(LEASE) !== 600, isRecorded, version);
  }
});

/** Returns a leader of this version, with one peer, in a cluster at 3.6.0 that is being downgraded. */
function monitorOf(
  serverVersion: string,
  other: string | null,
  meanwhile: (membership: Membership) => void = () => {},
): { monitor: VersionMonitor; proposed: string[] } {
  const membership = new Membership(7n, { put: () => {}, scan: () => {} });
  for (const id of [1n, 2n]) {
    membership.add({ id, name: "", peerUrls: [`http://m${id}:1`], clientUrls: [], isLearner: false });
  }
  membership.setClusterVersion("3.6.0");
  membership.setDowngradeTarget("3.6.0");
  const proposed: string[] = [];
  const monitor = new VersionMonitor(
    {
      memberId: 1n,
      serverVersion,
      fetchVersions: (_members, done) => {
        meanwhile(membership);
        done([other]);
      },
      log: silentLog,
    },
    {
      membership: () => membership,
      isLeader: () => true,
      propose: (op, bytes) => {
        if (op === RaftOp.DowngradeInfoSet) {
          const { enabled } = DowngradeInfoSetRequest.decode(bytes);
          proposed.push(`downgrade ${enabled}`);
          membership.setDowngradeTarget(null);
        } else proposed.push(ClusterVersionSetRequest.decode(bytes).ver);
      },
    },
  );
  return { monitor, proposed };
}

test("a downgrade finishes automatically when every member runs the target version, and the cluster version stays there", () => {
  const { monitor, proposed } = monitorOf("3.6.14", "3.6.2");
  for (let i = 0; i < 2; i++) {
    monitor.checkDowngrade();
    monitor.check();
  }
  assert.deepEqual(proposed, ["downgrade false"]);
});

test("a new leader fetches the members' versions only if the cluster version could change", () => {
  const fetchesOf = (serverVersion: string, endsDowngrade: boolean): number => {
    let count = 0;
    const { monitor } = monitorOf(serverVersion, "3.6.2", () => count++);
    if (endsDowngrade) monitor.checkDowngrade();
    count = 0;
    monitor.termBegan();
    return count;
  };
  assert.deepEqual([fetchesOf("3.6.14", true), fetchesOf("3.6.14", false), fetchesOf("3.7.1", false)], [0, 1, 1]);
});

test("no version is decided if a member joined while the versions were being fetched", () => {
  const { monitor, proposed } = monitorOf("3.6.14", "3.6.2", (membership) => {
    if (membership.member(3n) !== undefined) return;
    membership.add({ id: 3n, name: "", peerUrls: ["http://m3:1"], clientUrls: [], isLearner: false });
  });
  monitor.checkDowngrade();
  assert.deepEqual(proposed, []);
});

test("a downgrade continues while a member runs another version or does not report one", () => {
  for (const other of ["3.7.1", "3.5.9", "newest", null]) {
    const { monitor, proposed } = monitorOf("3.6.14", other);
    monitor.checkDowngrade();
    monitor.check();
    assert.deepEqual(proposed, [], String(other));
  }
});

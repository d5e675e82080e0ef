/**
 * Tests when proposals are rejected before they reach Raft, and what happens to a write in transit when its leader
 * fails.
 */

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { type ErrorKind, RaftOp } from "@quorate/api";
import {
  LeaseRevokeRequest,
  MemberAddRequest,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
} from "@quorate/api/messages";
import { ManualPlatform } from "@quorate/platform/simulated";
import { MessageType } from "@quorate/raft";
import { RequestIds } from "../consensus/request-ids.ts";
import { MemberCounters } from "../counters/member-counters.ts";
import { FULL_QUEUE_LIMITS } from "../queue-limits.ts";
import { ApplyResult } from "../state-machine/apply-result.ts";
import { FakeCall } from "../testing/fake-call.ts";
import { type ClusterMachine, peerUrlOf, SimulatedCluster } from "../testing/simulated-cluster.ts";
import type { PendingProposal, ProposalHandler } from "./pending-proposals.ts";
import { Proposals } from "./proposals.ts";

/** etcd's limit on the apply backlog. */
const LAG = 5000;

class Fixture {
  /** The number of proposals passed to Consensus. */
  count = 0;
  readonly proposed: PendingProposal[] = [];
  /** The errors of synchronously rejected proposals. */
  readonly refused: ErrorKind[] = [];
  readonly proposals: Proposals;
  readonly ids = new RequestIds(1n, 1_700_000_000_000);
  readonly calls: FakeCall[] = [];
  readonly consensus = {
    commitIndex: 0,
    appliedIndex: 0,
    propose: (proposal: PendingProposal) => {
      this.count++;
      this.proposed.push(proposal);
    },
    proposeConfChange: () => this.count++,
  };

  constructor(prioritisesRevocations = false) {
    this.proposals = new Proposals(
      {
        ids: this.ids,
        state: { auth: { isEnabled: false } } as never,
        consensus: this.consensus as never,
        timeoutOf: () => "Timeout",
        requestTimeoutMs: 7000,
        limits: FULL_QUEUE_LIMITS,
        counters: new MemberCounters(new ManualPlatform()),
      },
      {
        prioritisesRevocations,
        maxRequestBytes: 1000,
        electionTicks: 10,
        heartbeatMs: 100,
        clock: new ManualPlatform(),
      },
    );
  }

  put(valueBytes = 1): void {
    this.#propose(RaftOp.Put, PutRequest.encode({ key: Buffer.from("k"), value: Buffer.alloc(valueBytes) }));
  }

  revoke(): void {
    this.#propose(RaftOp.LeaseRevoke, LeaseRevokeRequest.encode({ ID: 7n }));
  }

  revokeOfOurOwn(): void {
    this.proposals.proposeOwn(RaftOp.LeaseRevoke, LeaseRevokeRequest.encode({ ID: 7n }), this.#handler);
  }

  readonly #handler: ProposalHandler = {
    applied: () => {},
    failed: (_pending, error) => this.refused.push(error),
  };

  #propose(op: RaftOp, bytes: Uint8Array): void {
    const call = new FakeCall("/put");
    this.calls.push(call);
    this.proposals.propose(op, bytes, 0, bytes.length, this.#handler, call, null);
  }
}

// covers: QU-10, LE-12
test("client requests are rejected while the apply backlog is too long, but internal proposals never are", () => {
  const fixture = new Fixture();
  fixture.consensus.commitIndex = 10 + LAG;
  fixture.consensus.appliedIndex = 10;
  fixture.put();
  assert.deepEqual([fixture.count, fixture.refused], [1, []]);
  fixture.consensus.commitIndex++;
  fixture.put();
  fixture.revoke();
  assert.deepEqual([fixture.count, fixture.refused], [1, ["TooManyRequests", "TooManyRequests"]]);
  fixture.revokeOfOurOwn();
  assert.deepEqual([fixture.count, fixture.refused.length], [2, 2]);
  fixture.consensus.appliedIndex++;
  fixture.put();
  assert.equal(fixture.count, 3);
});

test("lease revocations are accepted up to twice the backlog limit, if so configured", () => {
  const fixture = new Fixture(true);
  fixture.consensus.commitIndex = 2 * LAG;
  fixture.put();
  fixture.revoke();
  assert.deepEqual([fixture.count, fixture.refused], [1, ["TooManyRequests"]]);
  fixture.consensus.commitIndex++;
  fixture.revoke();
  assert.equal(fixture.refused.length, 2);
});

test("membership changes are not rejected for load", () => {
  const fixture = new Fixture();
  fixture.consensus.commitIndex = 2 * LAG;
  const handler: ProposalHandler = { applied: () => {}, failed: () => assert.fail("it was refused") };
  fixture.proposals.proposeChange({ kind: "remove", id: 7n }, handler, null);
  assert.equal(fixture.count, 1);
});

test("an oversized request is rejected, and so is every request after the member has stopped", () => {
  const fixture = new Fixture();
  fixture.put(1000);
  assert.deepEqual(fixture.refused, ["RequestTooLarge"]);
  fixture.proposals.stop();
  fixture.put();
  fixture.revokeOfOurOwn();
  assert.deepEqual([fixture.count, fixture.refused.slice(1)], [0, ["Stopped", "Stopped"]]);
});

/**
 * Returns what is proposed again when the first entry of term 5 is applied, after two puts that Raft got in terms 4 and
 * 5.
 */
function againInTerm5(meanwhile: (fixture: Fixture) => void): readonly PendingProposal[] {
  const fixture = new Fixture();
  fixture.put();
  fixture.put();
  for (const [i, pending] of fixture.proposed.splice(0).entries()) pending.proposedTerm = 4 + i;
  fixture.put();
  fixture.proposed.length = 0;
  meanwhile(fixture);
  fixture.proposals.termBegan(5);
  return fixture.proposed;
}

// covers: RA-21
test("only proposals that the Raft log proves lost with their leader are proposed again", () => {
  const again = againInTerm5(() => {});
  assert.equal(again.length, 1);
  assert.equal(again[0]!.proposedTerm, 0);
  // The first put is applied, the second is still in flight, and the third has not reached Raft.
  const applied = againInTerm5((fixture) => {
    const { ids } = fixture;
    fixture.proposals.entryApplied(ids.high, ids.next() - 3, new ApplyResult());
  });
  assert.deepEqual(applied, []);
});

test("a proposal is not repeated if a snapshot may cover it or its client has disconnected", () => {
  assert.deepEqual(
    againInTerm5((fixture) => fixture.proposals.stateReplaced()),
    [],
  );
  assert.deepEqual(
    againInTerm5((fixture) => {
      for (const call of fixture.calls) call.cancel();
    }),
    [],
  );
});

const PUT = "/etcdserverpb.KV/Put";
const RANGE = "/etcdserverpb.KV/Range";

/** Returns a call's status code, or null while it is pending. */
function codeOf({ status }: { readonly status: { readonly code: number } | null }): number | null {
  return status === null ? null : status.code;
}

function versionOf(cluster: SimulatedCluster, machine: ClusterMachine, key: string): number {
  const { kvs } = cluster.call(machine, RANGE, RangeRequest, { key: Buffer.from(key) }, RangeResponse);
  return Number(kvs[0]?.version ?? 0);
}

// covers: RA-21
test("a write that was lost with its leader takes effect once, as soon as there is a new leader", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const old = cluster.leader;
  const [follower] = cluster.followers as [ClusterMachine];
  cluster.partition(old);
  const lost = follower.send(PUT, PutRequest, { key: Buffer.from("k"), value: Buffer.from("v") });
  cluster.settle();
  assert.equal(codeOf(lost), null);
  // About an election timeout, well below the request timeout.
  cluster.advance(2500);
  assert.equal(codeOf(lost), 0);
  assert.equal(PutResponse.decode(lost.messages[0]!, 0, lost.messages[0]!.length).header?.revision, 2);
  assert.equal(versionOf(cluster, follower, "k"), 1);
  cluster.reconnect(old);
  cluster.advance(1000);
  assert.equal(versionOf(cluster, old, "k"), 1);
});

test("a joining member becomes ready promptly although its first proposals were lost with a connection", async () => {
  const cluster = await SimulatedCluster.serving(1);
  const { term } = cluster.leader.member.consensus;
  cluster.leader.send("/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, { peerURLs: [peerUrlOf("m2")] });
  cluster.settle();
  let lost = 0;
  cluster.isLost = ({ type }) => type === MessageType.Prop && lost++ < 2;
  const joined = await cluster.join("m2");
  // A heartbeat and a few sweeps, well below the request timeout.
  cluster.advance(2000);
  assert.deepEqual([joined.isReady, lost, cluster.leader.member.consensus.term], [true, 3, term]);
});

test("a client's write that may have reached the leader fails soon after a broken connection, and is not repeated", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  let proposals = 0;
  cluster.isLost = ({ type }) => type === MessageType.Prop && ++proposals > 0;
  const put = follower.send(PUT, PutRequest, { key: Buffer.from("k"), value: Buffer.from("v") });
  cluster.advance(900);
  assert.deepEqual([codeOf(put), proposals], [null, 1]);
  cluster.advance(1500);
  assert.equal(put.status?.message, "etcdserver: request timed out, possibly due to connection lost");
  cluster.advance(9000);
  assert.equal(proposals, 1);
});

test("a write succeeds if the connection to the leader breaks after it has arrived", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower] = cluster.followers as [ClusterMachine];
  cluster.isLost = ({ type, to, from }) => type !== MessageType.Prop && (to === follower.id || from === follower.id);
  const put = follower.send(PUT, PutRequest, { key: Buffer.from("k"), value: Buffer.from("v") });
  cluster.settle();
  follower.networkCallbacks!.reportUnreachable(cluster.leader.id);
  cluster.advance(3000);
  cluster.isLost = () => false;
  cluster.advance(1000);
  assert.equal(codeOf(put), 0);
  assert.equal(versionOf(cluster, follower, "k"), 1);
});

test("a write that a leader could not commit before it was deposed is applied once, under the next leader", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const old = cluster.leader;
  cluster.partition(old);
  const lost = old.send(PUT, PutRequest, { key: Buffer.from("k"), value: Buffer.from("v") });
  cluster.advance(2500);
  assert.equal(codeOf(lost), null);
  cluster.reconnect(old);
  cluster.advance(1000);
  assert.equal(codeOf(lost), 0);
  for (const machine of cluster.machines) assert.equal(versionOf(cluster, machine, "k"), 1);
});

test("a write canceled while there was no leader does not overwrite the client's later write through another member", async () => {
  const cluster = await SimulatedCluster.serving(3);
  const [follower, other] = cluster.followers as [ClusterMachine, ClusterMachine];
  const put = (machine: ClusterMachine, value: string): ReturnType<ClusterMachine["send"]> =>
    machine.send(PUT, PutRequest, { key: Buffer.from("k"), value: Buffer.from(value) });
  cluster.partition(follower);
  cluster.advance(3000);
  const given = put(follower, "old");
  cluster.advance(500);
  assert.equal(codeOf(given), null);
  given.cancel();
  const next = put(other, "new");
  cluster.advance(100);
  assert.equal(codeOf(next), 0);
  cluster.reconnect(follower);
  cluster.advance(3000);
  const { kvs } = cluster.call(other, RANGE, RangeRequest, { key: Buffer.from("k") }, RangeResponse);
  assert.equal(Buffer.from(kvs[0]!.value).toString(), "new");
});

test("a stop immediately fails the writes, membership changes and reads that wait for a quorum", async () => {
  const cluster = await SimulatedCluster.serving(3, { strictReconfigCheck: false });
  const { leader } = cluster;
  cluster.partition(leader);
  const calls = [
    leader.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("k") }),
    leader.send("/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, { peerURLs: [peerUrlOf("new")] }),
    leader.send("/etcdserverpb.KV/Range", RangeRequest, { key: Buffer.from("k") }),
  ];
  cluster.settle();
  assert.ok(calls.every(({ isOpen }) => isOpen));
  leader.member.stop(() => {});
  cluster.settle();
  assert.deepEqual(
    calls.map(({ status }) => status?.message),
    calls.map(() => "etcdserver: server stopped"),
  );
});

/**
 * Compares our peer transport with a real etcd: both give the same responses to invalid requests, and as a learner in
 * etcd's cluster our transport connects in both directions and exchanges messages.
 */

import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { PeerClient } from "../packages/host/src/peers/peer-client.ts";
import { MachineClock, MachineTimers } from "../packages/host/src/system/clock.ts";
import { noCredentials } from "../packages/host/src/testing/certificates.ts";
import { Message, MessageType } from "../packages/raft/src/index.ts";
import { LeaderClient } from "../packages/server/src/peers/leader-client.ts";
import { CLUSTER_ID, ESTABLISHED, PeerNode } from "../packages/server/src/testing/peer-node.ts";
import { type PortRequest, peerHeaders, requestPeerPort } from "../packages/server/src/testing/peer-requests.ts";
import { ServerProcess } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

/** Headers that a proxy might change, or that identify the program. */
const OWN_HEADERS = ["date", "connection", "keep-alive", "transfer-encoding", "content-length", "x-server-version"];

/** etcd 3.4 responds differently to some of these requests. */
const skip = without("etcd 3.6");

describe("the peer port compared with etcd's", { skip: without("etcd") }, () => {
  let server: ServerProcess;
  let clusterId = 0n;
  let node: PeerNode;
  const machine = { clock: new MachineClock(), timers: new MachineTimers() };
  const client = new PeerClient({ tls: noCredentials(), electionTimeoutMs: 1000, timers: new MachineTimers() });
  const leader = new LeaderClient(client.http, 5000);
  const peerUrl = (): string => `http://127.0.0.1:${server.ports.peer}`;

  before(async () => {
    server = await ServerProcess.etcd();
    const members = await client.members([peerUrl()], 5000);
    assert.ok(members.kind === "answered", "etcd says who is in its cluster");
    clusterId = members.clusterId;
    node = await PeerNode.start({
      machine,
      id: members.members[0]!.id,
      port: await freePort(),
      clusterId,
      requests: {
        members: () => members.members,
        promote: (_id, _token, done) => done({ kind: "not found" }),
        hashKv: (revision, done) => {
          const hashed = { revision: 1, hash: 1084519789, compactRevision: -1, hashRevision: 1 };
          if (revision > 1) done({ kind: "future revision" });
          else done({ kind: "hashed", hashed });
        },
        leaseKeepAlive: (_id, done) => done({ kind: "not found" }),
        leaseTimeToLive: (_id, _withKeys, done) => done({ kind: "not found" }),
      },
    });
  });
  after(async () => {
    node?.dispose();
    await server?.dispose();
  });

  const known = (): PortRequest["headers"] & object => peerHeaders(clusterId);
  const lease = Buffer.from("0801", "hex");
  const leaseInternal = Buffer.from("0a020801", "hex");
  const cases: Readonly<Record<string, () => PortRequest>> = {
    "GET /members": () => ({ path: "/members" }),
    "POST /members": () => ({ method: "POST", path: "/members" }),
    "an unknown path": () => ({ path: "/nothing" }),
    "an unknown raft path": () => ({ path: "/raft/nothing" }),
    "GET /members/promote/5": () => ({ path: "/members/promote/5" }),
    "POST /members/promote/5": () => ({ method: "POST", path: "/members/promote/5" }),
    "POST /members/promote/x": () => ({ method: "POST", path: "/members/promote/x" }),
    "POST /members/hashkv": () => ({ method: "POST", path: "/members/hashkv" }),
    "hash without a question": () => ({ path: "/members/hashkv" }),
    "hash at nonsense": () => ({ path: "/members/hashkv", body: '{"revision":"x"}' }),
    "hash in the future": () => ({ path: "/members/hashkv", body: '{"revision":77}' }),
    "GET /leases": () => ({ path: "/leases" }),
    "an unknown lease": () => ({ method: "POST", path: "/leases", body: lease }),
    "a lease request that is none": () => ({ method: "POST", path: "/leases", body: Buffer.from("ff", "hex") }),
    "the time of an unknown lease": () => ({ method: "POST", path: "/leases/internal", body: leaseInternal }),
    "GET /raft": () => ({ path: "/raft" }),
    "GET /raft/snapshot": () => ({ path: "/raft/snapshot" }),
    "POST /raft/stream": () => ({ method: "POST", path: "/raft/stream/message/1" }),
    "a message without headers": () => ({ method: "POST", path: "/raft" }),
    "a message of an old version": () => ({
      method: "POST",
      path: "/raft",
      headers: peerHeaders(clusterId, { "x-server-version": "2.3.0" }),
    }),
    "a message for a newer version": () => ({
      method: "POST",
      path: "/raft",
      headers: peerHeaders(clusterId, { "x-min-cluster-version": "9.0.0" }),
    }),
    "a message of another cluster": () => ({ method: "POST", path: "/raft", headers: peerHeaders(5n) }),
    "a message that is none": () => ({ method: "POST", path: "/raft", headers: known(), body: "zzz" }),
    "a message to another": () => ({
      method: "POST",
      path: "/raft",
      headers: known(),
      body: Buffer.from("0808100118052001", "hex"),
    }),
    "a snapshot without headers": () => ({ method: "POST", path: "/raft/snapshot" }),
    "a snapshot of another cluster": () => ({ method: "POST", path: "/raft/snapshot", headers: peerHeaders(5n) }),
    "an empty snapshot": () => ({ method: "POST", path: "/raft/snapshot", headers: known() }),
    "a snapshot cut short": () => ({ method: "POST", path: "/raft/snapshot", headers: known(), body: "abc" }),
    "an absurd snapshot": () => ({ method: "POST", path: "/raft/snapshot", headers: known(), body: "zzzzzzzzz" }),
    "a snapshot that is a heartbeat": () => ({
      method: "POST",
      path: "/raft/snapshot",
      headers: known(),
      body: Buffer.from("00000000000000020808", "hex"),
    }),
    "a stream of an unknown kind": () => ({ path: "/raft/stream/foo/1", headers: known() }),
    "a stream without an id": () => ({ path: "/raft/stream/message/", headers: known() }),
    "a stream for no id": () => ({ path: "/raft/stream/msgapp/zz", headers: known() }),
    "a stream of a stranger": () => ({ path: "/raft/stream/message/1", headers: known() }),
    "a stream of another cluster": () => ({ path: "/raft/stream/message/1", headers: peerHeaders(5n) }),
    "a hash for another cluster": () => ({ path: "/members/hashkv", headers: { "x-etcd-cluster-id": "5" } }),
    "a lease request that is too large": () => ({ method: "POST", path: "/leases", body: Buffer.alloc(65537, 0x78) }),
  };
  for (const [what, request] of Object.entries(cases)) {
    it(`${what}: the same response`, { skip }, async () => {
      const theirs = await requestPeerPort(server.ports.peer, request());
      const ours = await requestPeerPort(Number(new URL(node.url).port), request());
      const told = (answer: typeof ours): unknown => ({
        ...answer,
        headers: Object.fromEntries(Object.entries(answer.headers).filter(([name]) => !OWN_HEADERS.includes(name))),
      });
      assert.deepEqual(told(ours), told(theirs));
    });
  }

  it("our peer requests can parse etcd's responses", { skip }, async () => {
    const urls = [peerUrl()];
    const version = await client.version(urls, 5000);
    assert.ok(version.kind === "answered" && /^3\.\d+\.\d+$/.test(version.server));
    const hash = await client.hashKv(urls, clusterId, 0, 5000);
    assert.ok(hash.kind === "hashed" && hash.hashed.hash === 1084519789, "the hash of an empty store");
    assert.deepEqual(await client.hashKv(urls, clusterId, 77, 5000), { kind: "future revision" });
    assert.deepEqual(await new Promise((done) => leader.leaseKeepAlive(urls, [5n], done)), { kind: "not found" });
    assert.deepEqual(await new Promise((done) => leader.leaseTimeToLive(urls, 5n, true, done)), { kind: "not found" });
    assert.deepEqual(await new Promise((done) => leader.promote(urls, 5n, null, done)), { kind: "not found" });
  });

  it("as a learner it receives etcd's messages, and etcd receives its responses", async () => {
    const port = await freePort();
    const added = await fetch(`http://${server.endpoint}/v3/cluster/member/add`, {
      method: "POST",
      body: JSON.stringify({ peerURLs: [`http://127.0.0.1:${port}`], isLearner: true }),
    });
    const { member } = (await added.json()) as { member: { ID: string } };
    const id = BigInt(member.ID);
    const learner = await PeerNode.start({ id, port, clusterId, machine });
    try {
      learner.meet({ id: node.id, url: peerUrl() });
      await learner.until("all four streams", () => learner.logged(ESTABLISHED).length >= 4);
      const first = (type: MessageType): Message | undefined => learner.stepped.find((each) => each.type === type);
      await learner.until("a heartbeat", () => first(MessageType.Heartbeat) !== undefined);
      const heartbeat = first(MessageType.Heartbeat)!;
      assert.deepEqual([heartbeat.from, heartbeat.to], [node.id, id]);
      const answer = new Message(MessageType.HeartbeatResp, node.id, id);
      answer.term = heartbeat.term;
      learner.send(answer);
      // The leader sends entries only to a follower that responds.
      await learner.until("an append", () => first(MessageType.App) !== undefined);
      const refusal = new Message(MessageType.AppResp, node.id, id);
      refusal.term = heartbeat.term;
      refusal.reject = true;
      refusal.index = first(MessageType.App)!.index;
      learner.send(refusal);
      const fromTheStart = (): Message | undefined =>
        learner.stepped.find((each) => each.type === MessageType.App && each.index === 0 && each.entries.length > 0);
      await learner.until("the log from its beginning", () => fromTheStart() !== undefined);
      const [entry] = fromTheStart()!.entries;
      assert.deepEqual([entry!.index, entry!.term], [1, 1]);
      assert.notEqual(learner.transport.activeSinceMs(node.id), null);
      assert.deepEqual(learner.logged("lost TCP streaming connection with remote peer"), []);
    } finally {
      learner.dispose();
    }
  });

  it("etcd rejects a member of another cluster", async () => {
    const stranger = await PeerNode.start({ id: 3n, port: await freePort(), clusterId: CLUSTER_ID + 1n, machine });
    stranger.meet({ id: node.id, url: peerUrl() });
    const line = "request sent was ignored by remote peer due to cluster ID mismatch";
    await stranger.until("a refusal", () => stranger.logged(line).length > 0);
    stranger.dispose();
  });
});

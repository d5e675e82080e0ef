/** One of two voters is removed. The remaining voter needs its vote until the commit of the removal is durable. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemberRemoveRequest, PutRequest, PutResponse } from "@quorate/api/messages";
import { index, Message, MessageType, term } from "@quorate/raft";
import { SimulatedCluster } from "./testing/simulated-cluster.ts";

const PUT = "/etcdserverpb.KV/Put";
const REMOVE = "/etcdserverpb.Cluster/MemberRemove";
const WRITE = { key: Buffer.from("key"), value: Buffer.from("value") };

// covers: MB-05
test("a leader that has removed itself stays until the remaining voter knows, and votes for it despite having the longer log", async () => {
  const cluster = await SimulatedCluster.serving(2, { strictReconfigCheck: false });
  const [leaving, staying] = [cluster.leader, cluster.followers[0]!];
  const removalIndex = leaving.member.consensus.lastEntry.index + 1;
  // The removal and its acknowledgement arrive. The next write and the new commit index do not.
  cluster.isLost = ({ type, from, index, entries }) =>
    from === leaving.id && (type !== MessageType.App || index >= removalIndex || entries.length !== 1);
  const call = leaving.send(REMOVE, MemberRemoveRequest, { ID: leaving.id });
  leaving.send(PUT, PutRequest, WRITE);
  cluster.advance(5000);
  assert.equal(call.status?.code, 0);
  assert.equal(staying.member.state.membership.voters().length, 2);
  assert.ok(leaving.member.consensus.lastEntry.index > staying.member.consensus.lastEntry.index);
  assert.equal(leaving.isRemoved, false);

  cluster.isLost = () => false;
  cluster.advance(5000);
  cluster.call(staying, PUT, PutRequest, WRITE, PutResponse);
  assert.equal(staying.networkCallbacks!.isRemoved(leaving.id), true);
  leaving.networkCallbacks!.removedFromCluster(staying.id);
  cluster.advance(1100);
  assert.equal(leaving.isRemoved, true);
});

test("the last voter reports the removal to the removed member only once it is flushed", async () => {
  const cluster = await SimulatedCluster.serving(2, { strictReconfigCheck: false });
  const [staying, leaving] = [cluster.leader, cluster.followers[0]!];
  const { databases } = staying;
  const step = databases.step;
  databases.step = () => false;
  staying.send(REMOVE, MemberRemoveRequest, { ID: leaving.id });
  cluster.advance(2000);
  assert.equal(staying.member.state.membership.isRemoved(leaving.id), true);
  assert.deepEqual([staying.networkCallbacks!.isRemoved(leaving.id), leaving.isRemoved], [false, false]);

  databases.step = step;
  cluster.settle();
  assert.equal(staying.networkCallbacks!.isRemoved(leaving.id), true);
});

test("a snapshot from the member that is leaving does not depose the last voter", async () => {
  const cluster = await SimulatedCluster.serving(2, { strictReconfigCheck: false });
  const [staying, leaving] = [cluster.leader, cluster.followers[0]!];
  const { consensus, state } = staying.member;
  staying.databases.step = () => false;
  staying.send(REMOVE, MemberRemoveRequest, { ID: leaving.id });
  cluster.advance(2000);
  const metadata = { index: index(1), term: term(1), confState: state.confState };
  const message = Object.assign(new Message(MessageType.Snap, staying.id, leaving.id), {
    term: term(consensus.term + 1),
    snapshot: { metadata, data: new Uint8Array() },
  });
  const heard: unknown[] = [];
  staying.databases.removeFile = (path) => void heard.push(path);
  staying.networkCallbacks!.receiveSnapshot(message, "file", (error) => heard.push(error?.message));
  assert.deepEqual(heard, ["file", "its sender was removed from the cluster"]);
  assert.equal(consensus.term, message.term - 1);
});

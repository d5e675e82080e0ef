/**
 * A simulated cluster with a follower that needs a snapshot. The follower was partitioned for so long that the entries
 * it lacks were trimmed from the leader's Raft log.
 */
import assert from "node:assert/strict";
import { PutRequest, PutResponse } from "@quorate/api/messages";
import type { Message } from "@quorate/raft";
import type { MemberOptions } from "../../member-options.ts";
import { type ClusterMachine, SimulatedCluster } from "../../testing/simulated-cluster.ts";

export function put(cluster: SimulatedCluster, key: string): void {
  const request = { key: Buffer.from(key), value: Buffer.from(key) };
  cluster.call(cluster.leader, "/etcdserverpb.KV/Put", PutRequest, request, PutResponse);
}

export interface Received {
  readonly message: Message;
  readonly file: Uint8Array;
}

/**
 * Returns a cluster with a follower that needs a snapshot, because the follower was partitioned for too long. Each
 * snapshot that the follower receives is appended to the returned list `received`.
 */
export async function withLaggingFollower(options: Partial<MemberOptions> = {}): Promise<{
  cluster: SimulatedCluster;
  follower: ClusterMachine;
  received: Received[];
}> {
  const cluster = await SimulatedCluster.serving(3, { snapshotCount: 10, snapshotCatchupEntries: 1 }, options);
  const [follower] = cluster.followers as [ClusterMachine];
  cluster.partition(follower);
  for (let i = 0; i < 100; i++) {
    put(cluster, `k${i % 10}`);
    if (i % 10 === 0) cluster.advance(500);
  }
  cluster.advance(1000);
  const received: Received[] = [];
  const { receiveSnapshot } = follower.networkCallbacks!;
  follower.networkCallbacks!.receiveSnapshot = (message, path, done) => {
    received.push({ message, file: Uint8Array.from(follower.disk.contents(path)) });
    receiveSnapshot(message, path, done);
  };
  return { cluster, follower, received };
}

export function install(cluster: SimulatedCluster, follower: ClusterMachine): void {
  const old = follower.member.state.store;
  cluster.reconnect(follower);
  for (let i = 0; i < 200 && follower.member.state.store === old; i++) cluster.advance(100);
  assert.notEqual(follower.member.state.store, old, "a snapshot was installed");
}

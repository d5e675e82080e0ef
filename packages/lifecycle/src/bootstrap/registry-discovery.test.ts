import assert from "node:assert/strict";
import { test } from "node:test";
import { DiscoveryError } from "../../../member/src/startup/bootstrap.ts";
import type { ClusterMember } from "./initial-cluster.ts";
import { joinRegistry } from "./registry-discovery.ts";
import { FakeDiscoveryDeps } from "./testing/fake-discovery-deps.ts";

const SIZE = "/_etcd/registry/t/_config/size";
const MEMBERS = "/_etcd/registry/t/members";

async function withSize(size: string | null): Promise<FakeDiscoveryDeps> {
  const deps = new FakeDiscoveryDeps();
  if (size !== null) await deps.registry.put(SIZE, size);
  return deps;
}

function join(deps: FakeDiscoveryDeps, memberId = 0xabn): Promise<ClusterMember[]> {
  const { registry, timers, log } = deps;
  return deps.run(joinRegistry({ registry, token: "t", memberId, ownNodes: "a=http://a:1", timers, log }));
}

const names = (members: readonly ClusterMember[]): string[] => members.map((each) => each.name);

test("a member waits until all expected have registered", async () => {
  const deps = await withSize("3");
  await deps.registry.put(`${MEMBERS}/1`, "b=http://b:1");
  let waits = 0;
  deps.registry.onWait = () => {
    waits++;
    if (waits === 1) void deps.registry.put(`${MEMBERS}/2`, "nonsense");
    if (waits === 2) void deps.registry.put(`${MEMBERS}/1`, "b=http://moved:1");
    if (waits === 3) void deps.registry.put(`${MEMBERS}/3`, "c=http://c:1,c=http://c:2");
  };
  assert.deepEqual(await join(deps), [
    { name: "b", peerUrls: ["http://b:1"] },
    { name: "a", peerUrls: ["http://a:1"] },
    { name: "c", peerUrls: ["http://c:1", "http://c:2"] },
  ]);
  assert.equal(deps.registry.rows.get(`${MEMBERS}/ab`)?.value, "a=http://a:1");
  assert.equal(deps.registry.watchCount, 0);
  assert.deepEqual(deps.warnings, [
    "invalid peer info returned from discovery service",
    "found duplicate peer from discovery service",
  ]);
});

test("log output redacts the discovery token, with which others could join", async () => {
  const deps = await withSize("2");
  await deps.registry.put(`${MEMBERS}/1`, "b=http://b:1");
  await join(deps);
  const keys = deps.logged.map(({ memberKey }) => memberKey).filter((key) => key !== undefined);
  assert.deepEqual([...new Set(keys)].sort(), [
    "/_etcd/registry/(hidden)/members/1",
    "/_etcd/registry/(hidden)/members/ab",
  ]);
});

test("an unusable discovery token is rejected with etcd's message", async () => {
  const table: [size: string | null, others: string[], message: string][] = [
    [null, [], "discovery: size key not found"],
    ["many", [], "discovery: size key is bad"],
    ["0", [], "discovery: size key is bad"],
    ["-1", [], "discovery: size key is bad"],
    ["1", ["b=http://b:1"], "discovery: cluster is full"],
    ["2", ["b=http://b:1", "c=http://c:1", "d=http://d:1"], "discovery: cluster is full"],
    ["2", ["b=gopher://b"], "discovery: invalid peer URL"],
  ];
  for (const [size, others, message] of table) {
    const deps = await withSize(size);
    for (const [at, value] of others.entries()) await deps.registry.put(`${MEMBERS}/${at}`, value);
    await assert.rejects(join(deps), new DiscoveryError(`failed to join discovery cluster (${message})`));
  }
});

test("a member that has registered before keeps its slot", async () => {
  const deps = await withSize("2");
  await deps.registry.put(`${MEMBERS}/ab`, "a=http://old:1");
  await deps.registry.put(`${MEMBERS}/1`, "b=http://b:1");
  assert.deepEqual(names(await join(deps)), ["a", "b"]);
});

test("if too many members register concurrently, the earliest form the cluster", async () => {
  const deps = await withSize("2");
  await deps.registry.put(`${MEMBERS}/1`, "b=http://b:1");
  const late = deps.registry.put.bind(deps.registry);
  // Another member registers just before this member does.
  deps.registry.put = async (key, value) => {
    deps.registry.put = late;
    await late(`${MEMBERS}/2`, "c=http://c:1");
    await late(key, value);
  };
  await assert.rejects(join(deps), { message: "failed to join discovery cluster (discovery: cluster is full)" });
});

test("an unreachable registry is retried with growing backoff", async () => {
  const deps = await withSize("1");
  deps.registry.failures = 10;
  const began = deps.clock.nowMs;
  assert.deepEqual(names(await join(deps)), ["a"]);
  assert.equal((deps.clock.nowMs - began) / 1000, 2 + 4 + 8 + 16 + 32 + 64 + 128 + 256 + 256 + 256);
});

test("no member is missed when a watch breaks", async () => {
  const deps = await withSize("2");
  deps.registry.onWait = () => {
    deps.registry.onWait = () => {};
    deps.registry.breakWatches();
    void deps.registry.put(`${MEMBERS}/1`, "b=http://b:1");
  };
  assert.deepEqual(names(await join(deps)), ["a", "b"]);
  assert.equal(deps.registry.watchCount, 0);
});

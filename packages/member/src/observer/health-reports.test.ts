import assert from "node:assert/strict";
import { test } from "node:test";
import { ObserverHello, ObserverProgress } from "@quorate/api/messages";
import { type ClusterMachine, SimulatedCluster } from "../testing/simulated-cluster.ts";
import { DisconnectedObservers } from "./disconnected-observers.ts";
import { observerReportOf } from "./health-reports.ts";

async function observed() {
  const cluster = await SimulatedCluster.serving(3);
  const observer = await cluster.observe("o1");
  cluster.advance(1000);
  return { cluster, observer };
}

function listedAt({ member }: ClusterMachine) {
  return observerReportOf(member).observers!.listed;
}

test("a member reports an observer's source, and which members the observer cannot reach", async () => {
  const { cluster, observer } = await observed();
  const [lost, other] = cluster.followers as [ClusterMachine, ClusterMachine];
  observer.unreached.add(lost);
  cluster.advance(3000);
  const [{ name, line, source, behindMs, unreached }] = listedAt(cluster.leader) as [ReturnType<typeof listedAt>[0]];
  assert.deepEqual(
    { name, line, source, behindMs, unreached },
    { name: "o1", line: "open", source: other.id.toString(16), behindMs: 0, unreached: [lost.id.toString(16)] },
  );
});

test("a partitioned observer reports its lag, and members remember it until it reconnects", async () => {
  const { cluster, observer } = await observed();
  cluster.partition(observer);
  cluster.advance(15_000);
  const { source, behindMs, lines } = observerReportOf(observer.member).upstream!;
  assert.equal(source, null);
  assert.ok(behindMs > 13_000 && lines.every(({ problem }) => problem !== null));
  assert.equal(listedAt(cluster.leader)[0]!.line, "broken");
  assert.ok(listedAt(cluster.leader)[0]!.silentMs >= 15_000);
  cluster.reconnect(observer);
  cluster.advance(15_000);
  assert.deepEqual(
    listedAt(cluster.leader).map(({ line, behindMs }) => [line, behindMs]),
    [["open", 0]],
  );
});

test("an observer announces a clean shutdown to every member", async () => {
  const { cluster, observer } = await observed();
  observer.member.prepareStop(0, () => observer.member.stop(() => {}));
  cluster.advance(100);
  assert.deepEqual(
    [cluster.leader, ...cluster.followers].map((each) => listedAt(each)[0]!.line),
    ["closed", "closed", "closed"],
  );
});

test("disconnected observers are remembered for an hour, up to a limit, or until the same name and address reconnects", () => {
  const departures = new DisconnectedObservers(2);
  const helloOf = (id: bigint, name: string) => ObserverHello.decode(ObserverHello.encode({ id, name }));
  for (const id of [1n, 2n, 3n]) {
    departures.add({ hello: helloOf(id, `o${id}`), progress: ObserverProgress.zero(), silentMs: 0 }, 0);
  }
  const idsAt = (nowMs: number): bigint[] => departures.list(nowMs).map(({ hello }) => hello.id);
  assert.deepEqual(idsAt(0), [2n, 3n]);
  departures.reconnected(helloOf(9n, "o2"));
  assert.deepEqual(idsAt(3_599_000), [3n]);
  assert.deepEqual(idsAt(3_600_000), []);
});

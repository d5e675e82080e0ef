/**
 * The network between members drops, delays and loses packets, while clients reach all of them. Each member has its own Linux
 * network namespace (harness/network.ts); skipped, with a warning, where these cannot be made. verify.ts says what must hold
 * after each test.
 */
import assert from "node:assert/strict";
import { after, describe, it } from "node:test";
import type { WatchEvent } from "@quorate/sim";
import { type Cluster, type ClusterMember, SharedCluster, STABLE_LEADER, withCluster } from "../harness/cluster.ts";
import { NamespacedNetwork, RelayedNetwork, withoutNamespaces, withoutNetem } from "../harness/network.ts";
import { sleep, until } from "../harness/processes.ts";
import { checkWithPorcupine, withoutPorcupine } from "../porcupine/porcupine.ts";
import { Load, serializableRead } from "./load.ts";
import { verify, withoutElection } from "./verify.ts";

/** Several of the election timeouts the harness sets. */
const LONGER_THAN_AN_ELECTION_MS = 3000;

interface Scene {
  readonly cluster: Cluster;
  readonly network: NamespacedNetwork;
  readonly load: Load;
  readonly leader: ClusterMember;
  readonly followers: readonly ClusterMember[];
  /** Adds a check that gets the workload's events once the cluster has been verified. */
  afterVerification(check: (events: readonly WatchEvent[]) => void): void;
}

/** Runs a scenario on three namespaced members under load, then heals all partitions and verifies the cluster. */
function scenes(flags: readonly string[] = []): (test: (scene: Scene) => Promise<void>) => Promise<void> {
  const shared = new SharedCluster(() => ({ size: 3, network: new NamespacedNetwork(), flags }));
  after(() => shared.dispose());
  return (test) =>
    shared.with(async (cluster) => {
      const network = cluster.network as NamespacedNetwork;
      const load = new Load(cluster);
      await load.untilAnswered(50);
      const leader = await cluster.leader();
      const followers = cluster.members.filter((member) => member !== leader);
      const checks: ((events: readonly WatchEvent[]) => void)[] = [];
      await test({ cluster, network, load, leader, followers, afterVerification: (check) => checks.push(check) });
      network.heal();
      load.speedUp();
      const events = await verify(cluster, load);
      for (const check of checks) check(events);
    });
}

describe("partitions", { timeout: 600_000, skip: withoutNamespaces() }, () => {
  const withScene = scenes();
  const withStableLeader = scenes([STABLE_LEADER]);

  // covers: RA-12
  it("an isolated leader is replaced, and its stale messages are ignored", () =>
    withScene(async ({ cluster, network, load, leader, followers }) => {
      for (const follower of followers) network.cutBothWays(leader.host, follower.host);
      const next = await cluster.leader(leader);
      assert.ok(followers.includes(next));
      await load.untilAnswered(100);
      await sleep(LONGER_THAN_AN_ELECTION_MS);
    }));

  it("Porcupine rejects a history with a serializable read at an isolated member", { skip: withoutPorcupine() }, () =>
    withScene(async ({ cluster, network, load, followers, afterVerification }) => {
      const isolated = followers[0]!;
      for (const other of cluster.members) if (other !== isolated) network.cutBothWays(isolated.host, other.host);
      const cutMs = performance.now();
      const { input } = await until("a put that the isolated member cannot have is acknowledged", () =>
        load.history.find(({ call, output }) => call > cutMs && output?.kind === "put"),
      );
      const staleRead = await serializableRead(isolated, input.key);
      afterVerification((events) => {
        const verdict = checkWithPorcupine([...load.history, staleRead], events);
        assert.deepEqual(verdict, { result: "Illegal", key: input.key });
      });
    }),
  );

  // covers: RA-11, RA-12
  it("a leader that can send but not receive steps down", () =>
    withScene(async ({ cluster, network, load, leader, followers }) => {
      for (const follower of followers) network.cut(follower.host, leader.host);
      await until("another leads", async () => (await cluster.leader(leader)) !== leader);
      await load.untilAnswered(100);
      await sleep(LONGER_THAN_AN_ELECTION_MS);
    }));

  // covers: RA-11
  it("a leader that can receive but not send is replaced", () =>
    withScene(async ({ cluster, network, load, leader, followers }) => {
      for (const follower of followers) network.cut(leader.host, follower.host);
      await until("another leads", async () => (await cluster.leader(leader)) !== leader);
      await load.untilAnswered(100);
      await sleep(LONGER_THAN_AN_ELECTION_MS);
    }));

  it("the cluster stays available when the leader and a follower reach the third member but not each other", () =>
    withScene(async ({ network, load, leader, followers }) => {
      network.cutBothWays(leader.host, followers[0]!.host);
      await sleep(LONGER_THAN_AN_ELECTION_MS);
      await load.untilAnswered(100);
    }));

  it("a cluster partitioned three ways serves no requests, and recovers when healed", () =>
    withScene(async ({ cluster, network, load }) => {
      for (const a of cluster.members) {
        for (const b of cluster.members) if (a !== b) network.cut(a.host, b.host);
      }
      // Requests in flight may still complete.
      await sleep(1000);
      const before = load.acknowledged;
      await sleep(LONGER_THAN_AN_ELECTION_MS);
      assert.equal(load.acknowledged, before, "nothing is answered without a majority");
    }));

  // covers: MB-06
  it("a member removed while partitioned stops once it learns of the removal", () =>
    withScene(async ({ cluster, network, load, leader, followers }) => {
      const [removed, other] = followers as [ClusterMember, ClusterMember];
      for (const member of [leader, other]) network.cutBothWays(removed.host, member.host);
      await cluster.remove(removed);
      await load.untilAnswered(100);
      assert.ok(!removed.hasExited, "it cannot know");
      network.heal();
      await until(`${removed.name} stops by itself`, () => removed.hasExited);
      await cluster.add();
    }));

  it("partitions that change every half second lose no data", () =>
    withScene(async ({ cluster, network, load }) => {
      for (let round = 0; round < 12; round++) {
        const a = cluster.members[round % 3]!;
        const b = cluster.members[(round + 1 + (round % 2)) % 3]!;
        if (round % 4 < 2) network.cut(a.host, b.host);
        else network.cutBothWays(a.host, b.host);
        load.speedUp();
        await sleep(500);
        network.heal();
        if (round % 3 === 2) await load.untilAnswered(20);
      }
    }));

  // covers: RA-09 (etcd#9333)
  it("an isolated follower causes no election, even when it reconnects", () =>
    // Pre-vote keeps the follower from raising its term.
    withStableLeader(({ cluster, network, load }) =>
      withoutElection(cluster, async (leader) => {
        const follower = cluster.members.find((member) => member !== leader)!;
        const logStart = follower.log.length;
        for (const other of cluster.members) if (other !== follower) network.cutBothWays(follower.host, other.host);
        await until("the follower campaigns", () => /became (pre-)?candidate/.test(follower.log.slice(logStart)));
        await load.untilAnswered(100);
        network.heal();
        await cluster.untilHealthy();
        await load.untilAnswered(50);
      }),
    ));
});

describe("slow and unreliable connections between peers", { timeout: 600_000 }, () => {
  it("delays, stalls and broken connections only add latency", () => {
    const network = new RelayedNetwork();
    return withCluster({ size: 3, network }, async (cluster) => {
      const load = new Load(cluster);
      await load.untilAnswered(50);
      network.conditions = { delayMs: 10, jitterMs: 20, stallShare: 0, stallMs: 0 };
      await load.untilAnswered(100);
      network.conditions = { delayMs: 1, jitterMs: 5, stallShare: 0.05, stallMs: 200 };
      await load.untilAnswered(100);
      for (let round = 0; round < 6; round++) {
        await load.untilAnswered(10);
        network.breakConnections();
      }
      // Delays as long as the election timeout cause repeated leader changes.
      network.conditions = { delayMs: 250, jitterMs: 300, stallShare: 0.05, stallMs: 500 };
      await sleep(LONGER_THAN_AN_ELECTION_MS);
      network.heal();
      await verify(cluster, load);
    });
  });
});

describe("slow and lossy networks", { timeout: 600_000, skip: await withoutNetem() }, () => {
  const withScene = scenes();

  it("delays and packet loss only add latency", () =>
    withScene(async ({ network, load }) => {
      network.disturb({ delayMs: 20, jitterMs: 15, lossPercent: 0 });
      await load.untilAnswered(100);
      network.disturb({ delayMs: 5, jitterMs: 3, lossPercent: 10 });
      await load.untilAnswered(100);
      network.disturb({ delayMs: 1, jitterMs: 0, lossPercent: 40 });
      await sleep(LONGER_THAN_AN_ELECTION_MS);
    }));
});

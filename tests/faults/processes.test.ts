/** Kills, pauses and stops members under client load. verify.ts checks the invariants after each test. */
import assert from "node:assert/strict";
import { after, describe, it } from "node:test";
import {
  type Cluster,
  ELECTION_TIMEOUT_MS,
  SharedCluster,
  STABLE_ELECTION_TIMEOUT_MS,
  STABLE_LEADER,
  withCluster,
} from "../harness/cluster.ts";
import { sleep, until } from "../harness/processes.ts";
import { throughElections } from "../harness/rpc.ts";
import { Load } from "./load.ts";
import { verify, withoutElection } from "./verify.ts";

/** Several of the election timeouts the harness sets. */
const LONGER_THAN_AN_ELECTION_MS = 2500;

/** More than --raft-read-timeout, after which a member closes a silent stream. */
const LONGER_THAN_THE_READ_TIMEOUT_MS = 6000;

const shared = new SharedCluster(() => ({ size: 3 }));
after(() => shared.dispose());

describe("members that fail", { timeout: 600_000 }, () => {
  it("a member that stopped one write before the others needs no snapshot when all have restarted", () =>
    withCluster({ size: 3 }, async (cluster) => {
      const first = await cluster.follower();
      const others = cluster.members.filter((member) => member !== first);
      await first.stop();
      await throughElections("a write", (options) => others[0]!.calls.put("last", "acknowledged", options));
      for (const member of others) await member.stop();

      await Promise.all(cluster.members.map((member) => member.start()));
      await cluster.untilHealthy();
      assert.equal(await throughElections("a read", (options) => first.calls.get("last", options)), "acknowledged");
      assert.doesNotMatch(first.log, /applied snapshot/);
    }));

  it("a leader killed under load is replaced and comes back", () =>
    shared.with(async (cluster) => {
      const load = new Load(cluster);
      for (const needsSnapshot of [false, true]) {
        await load.untilAnswered(50);
        const leader = await cluster.leader();
        await leader.end("SIGKILL");
        await (needsSnapshot ? load.untilLogTrimmed(ELECTION_TIMEOUT_MS) : load.untilAnswered(20));
        const logStart = leader.log.length;
        await leader.start();
        await cluster.untilHealthy();
        if (needsSnapshot) await until("it logs the snapshot", () => leader.log.includes("applied snapshot", logStart));
      }
      await verify(cluster, load);
    }));

  it("a follower killed under load barely affects clients, and catches up", () =>
    withCluster({ size: 3, flags: [STABLE_LEADER] }, async (cluster) => {
      const load = new Load(cluster);
      await load.untilAnswered(50);
      await withoutElection(cluster, async (leader) => {
        const follower = cluster.members.find((member) => member !== leader)!;
        await follower.end("SIGKILL");
        await load.untilLogTrimmed(STABLE_ELECTION_TIMEOUT_MS);
        await follower.start();
        await follower.untilHealthy();
        await until("the follower logs the snapshot", () => follower.log.includes('"applied snapshot"'));
      });
      await verify(cluster, load);
    }));

  // covers: RA-05, LI-05 (etcd#21417)
  it("a leader paused for longer than an election timeout serves no stale reads", () =>
    shared.with(async (cluster) => {
      const load = new Load(cluster, { readsEverywhere: true });
      for (let round = 0; round < 2; round++) {
        await load.untilAnswered(50);
        const leader = await cluster.leader();
        leader.pause();
        await cluster.leader(leader);
        // Reads wait at the paused leader while the new one changes the keys.
        await load.untilAnswered(100);
        leader.resume();
        await load.untilAnswered(50);
      }
      await verify(cluster, load);
    }));

  it("a follower paused for longer than an election timeout catches up", () =>
    shared.with(async (cluster) => {
      const load = new Load(cluster);
      await load.untilAnswered(50);
      const follower = await cluster.follower();
      follower.pause();
      await Promise.all([load.untilAnswered(100), sleep(LONGER_THAN_AN_ELECTION_MS)]);
      follower.resume();
      load.speedUp();
      await verify(cluster, load);
    }));

  it("writes that wait at a member while its peers close their streams to it take effect, once each", () =>
    withCluster({ size: 3, flags: ["--election-timeout=2000"] }, async (cluster) => {
      for (const role of ["follower", "leader"] as const) {
        const member = await cluster[role]();
        const revision = await throughElections("a write succeeds", (options) => member.calls.put("k", "", options));
        member.pause();
        const writes = Promise.all(["a", "b", "c"].map((key) => member.calls.put(key)));
        await sleep(LONGER_THAN_THE_READ_TIMEOUT_MS);
        member.resume();
        assert.equal(Math.max(...(await writes)), revision + 3, role);
      }
    }));

  it("all members killed at once come back with everything they had acknowledged", () =>
    shared.with(async (cluster) => {
      const load = new Load(cluster);
      for (let round = 0; round < 2; round++) {
        await load.untilAnswered(100);
        await Promise.all(cluster.members.map((member) => member.end("SIGKILL")));
        await Promise.all(cluster.members.map((member) => member.start()));
        await cluster.untilHealthy();
      }
      await verify(cluster, load);
    }));
});

describe("graceful shutdown", { timeout: 600_000 }, () => {
  it("a leader transfers leadership first: the term rises by one and it exits within 1.5 s", () =>
    // With this election timeout, only a leadership transfer can finish in time.
    withCluster({ size: 3, flags: ["--election-timeout=5000"] }, async (cluster) => {
      let soonestMs = Number.POSITIVE_INFINITY;
      let soonestNextMs = Number.POSITIVE_INFINITY;
      for (let round = 0; round < 3; round++) {
        const leader = await cluster.leader();
        const { raftTerm } = await leader.status();
        const started = performance.now();
        assert.equal((await leader.end("SIGTERM")).code, TERMINATED);
        soonestMs = Math.min(soonestMs, performance.now() - started);
        const next = await cluster.leader();
        await put(cluster, `after stop ${round}`);
        soonestNextMs = Math.min(soonestNextMs, performance.now() - started);
        assert.equal((await next.status()).raftTerm, raftTerm + 1);
        await leader.start();
        await cluster.untilHealthy();
      }
      // Check the fastest shutdown, because a busy machine may delay the others.
      assert.ok(soonestMs < 1500, `gone after ${soonestMs} ms`);
      assert.ok(soonestNextMs < 5000, "the next leader did not wait for an election timeout");
    }));

  it("under load, stopping one after the other loses nothing", () =>
    shared.with(async (cluster) => {
      const load = new Load(cluster);
      for (const member of cluster.members) {
        await load.untilAnswered(50);
        await member.end("SIGTERM");
        await load.untilAnswered(50);
        await member.start();
        await cluster.untilHealthy();
      }
      await verify(cluster, load);
    }));

  it("the last members of a cluster stop even without a quorum", () =>
    shared.with(async (cluster) => {
      await put(cluster, "before");
      const [a, b, c] = [await cluster.leader(), ...cluster.members].filter((m, i, all) => all.indexOf(m) === i);
      await b!.end("SIGKILL");
      await c!.end("SIGKILL");
      const started = performance.now();
      assert.equal((await a!.end("SIGTERM")).code, TERMINATED);
      assert.ok(performance.now() - started < 10_000, "a leader that has lost its quorum");
      await Promise.all(cluster.members.map((member) => member.start()));
      await cluster.untilHealthy();
      const again = performance.now();
      await Promise.all(cluster.members.map((member) => member.end("SIGTERM")));
      assert.ok(performance.now() - again < 10_000, "all at once");
    }));
});

/** After SIGTERM, a member cleans up and then terminates with that signal, as etcd does. */
const TERMINATED = "SIGTERM";

async function put(cluster: Cluster, value: string): Promise<void> {
  await (await cluster.leader()).calls.put("a", value);
}

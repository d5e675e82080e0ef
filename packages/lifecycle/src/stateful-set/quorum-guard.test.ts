/**
 * Tests the quorum guards of several members, which query each other directly with seeded delays. tests/kubernetes runs
 * them in real pods.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { silentLog } from "@quorate/platform";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import { QuorumGuard } from "./quorum-guard.ts";
import type { VoterState } from "./stop-decision.ts";

class Cluster {
  /** The replica count that Kubernetes reports; null if it does not respond. */
  replicas: number | null;
  /** The ordinals of the members that run, and of those without --keep-quorum. */
  readonly running: Set<number>;
  readonly unguarded: Set<number> = new Set();
  hasLeader = true;
  isBeingDeleted = false;
  readonly guards: readonly QuorumGuard[];
  readonly #platform: ManualPlatform = new ManualPlatform();

  constructor(size: number, seed = 1, witnessStatus: { problem: string | null } | null = null) {
    this.replicas = size;
    const set = {
      name: "db",
      isDenied: false,
      replicas: async () => this.replicas,
      isBeingDeleted: async () => this.isBeingDeleted,
    };
    const voters = Array.from({ length: size }, (_, at) => ({ id: BigInt(at), name: `db-${at}`, peerUrls: [] }));
    this.running = new Set(voters.keys());
    const platform = { clock: this.#platform, timers: this.#platform, random: new SeededRandom(seed), log: silentLog };
    const delay = (): Promise<void> =>
      new Promise((resolve) => this.#platform.after(platform.random.below(20), resolve));
    const stopState = async ({ id }: { id: bigint }): Promise<VoterState> => {
      await delay();
      const state = this.#stateOf(Number(id));
      await delay();
      return state;
    };
    const read = (waiter: { readReady(): void; readFailed(): void }): void =>
      this.hasLeader && this.running.size + (witnessStatus?.problem === null ? 0.5 : 0) > size / 2
        ? waiter.readReady()
        : waiter.readFailed();
    const network = { activeSinceMs: (id: bigint) => (this.running.has(Number(id)) ? 0 : null) };
    this.guards = voters.map(({ id }, ordinal) => {
      const member = {
        id,
        state: { membership: { voters: () => voters } },
        consensus: { read, witnessStatus },
        network,
      } as never;
      return new QuorumGuard({
        member,
        client: { stopState },
        set,
        pod: { set: "db", ordinal },
        electionTimeoutMs: 1000,
        platform,
      });
    });
  }

  #stateOf(ordinal: number): VoterState {
    if (!this.running.has(ordinal)) return "down";
    if (this.unguarded.has(ordinal)) return "unguarded";
    let reported: VoterState = "down";
    this.guards[ordinal]!.report((state) => {
      reported = state;
    });
    return reported;
  }

  terminate(...ordinals: readonly number[]): void {
    for (const ordinal of ordinals) void this.#stop(ordinal);
  }

  async #stop(ordinal: number): Promise<void> {
    while (!(await this.guards[ordinal]!.tryToStop()));
    this.#platform.after(200, () => this.running.delete(ordinal));
  }

  /** Lets half a minute pass, and resolves with the ordinals that still run. */
  async settled(): Promise<number[]> {
    const untilMs = this.#platform.nowMs + 30_000;
    do await nextTurn();
    while (this.#platform.fireNext(untilMs));
    return [...this.running].sort();
  }

  async rolloutProblem(ordinal: number): Promise<string | null> {
    const problem = this.guards[ordinal]!.rolloutProblem();
    await this.settled();
    return problem;
  }
}

test("a member waits while the quorum needs it, also without Kubernetes, and stops when the other is back", async () => {
  const cluster = new Cluster(3);
  cluster.running.delete(0);
  cluster.terminate(2);
  for (const replicas of [3, null, 0]) {
    cluster.replicas = replicas;
    assert.deepEqual(await cluster.settled(), [1, 2]);
  }
  cluster.running.add(0);
  assert.deepEqual(await cluster.settled(), [0, 1]);
});

test("of members that are told to stop together, as many stop as the quorum can spare", async () => {
  for (let seed = 1; seed <= 10; seed++) {
    for (const [size, quorum] of [
      [3, 2],
      [4, 3],
      [5, 3],
    ] as const) {
      const cluster = new Cluster(size, seed);
      cluster.terminate(...cluster.running);
      assert.equal((await cluster.settled()).length, quorum, `seed ${seed}, ${size} members`);
    }
  }
});

test("all stop when the StatefulSet is scaled to 0 while they wait", async () => {
  const cluster = new Cluster(3);
  cluster.running.delete(0);
  cluster.terminate(1, 2);
  assert.deepEqual(await cluster.settled(), [1, 2]);
  cluster.replicas = 0;
  assert.deepEqual(await cluster.settled(), []);
});

test("all stop when their StatefulSet or namespace is being deleted, although the StatefulSet keeps its replicas", async () => {
  for (const size of [3, 5]) {
    const cluster = new Cluster(size);
    cluster.isBeingDeleted = true;
    cluster.terminate(...cluster.running);
    assert.deepEqual(await cluster.settled(), []);
  }
});

test("a member stops if there is no quorum to lose, but not if the quorum is lost while it waits", async () => {
  for (const isLostBefore of [true, false]) {
    const cluster = new Cluster(3);
    cluster.running.delete(0);
    if (isLostBefore) cluster.running.delete(1);
    cluster.terminate(2);
    await cluster.settled();
    cluster.running.delete(1);
    assert.deepEqual(await cluster.settled(), isLostBefore ? [] : [2]);
  }
});

test("a member waits for a slow election among the voters that are left, but not for ever", async () => {
  const cluster = new Cluster(3);
  cluster.running.delete(0);
  cluster.hasLeader = false;
  cluster.terminate(2);
  assert.deepEqual(await cluster.settled(), [1, 2]);
  await cluster.settled();
  assert.deepEqual(await cluster.settled(), [1]);
});

test("one or two voters do not wait, unless the StatefulSet has another size", async () => {
  for (const size of [1, 2]) {
    const cluster = new Cluster(size);
    cluster.replicas = 3;
    cluster.terminate(size - 1);
    assert.equal((await cluster.settled()).length, size);
    cluster.replicas = size;
    assert.equal((await cluster.settled()).length, size - 1);
  }
});

test("while Kubernetes does not answer a lone voter stops, and one of two waits", async () => {
  for (const size of [1, 2]) {
    const cluster = new Cluster(size);
    cluster.replicas = null;
    cluster.terminate(size - 1);
    assert.deepEqual(await cluster.settled(), size === 1 ? [] : [0, 1]);
  }
});

test("a pod pauses the rollout only to protect a lower ordinal that would not wait", async () => {
  const cluster = new Cluster(3);
  cluster.unguarded.add(1);
  assert.equal(await cluster.rolloutProblem(2), null);
  cluster.running.delete(0);
  assert.match((await cluster.rolloutProblem(2))!, /waits for db-0, because a restart of db-1/);
  cluster.unguarded.clear();
  cluster.unguarded.add(2);
  assert.equal(await cluster.rolloutProblem(1), null);
  assert.equal(await cluster.rolloutProblem(2), null);
});

test("of members with a witness that are told to stop together, half keep running, or a majority if the witness is down", async () => {
  for (let seed = 1; seed <= 10; seed++) {
    for (const [size, problem, quorum] of [
      [2, null, 1],
      [4, null, 2],
      [4, "unreachable", 3],
    ] as const) {
      const cluster = new Cluster(size, seed, { problem });
      cluster.terminate(...cluster.running);
      assert.equal((await cluster.settled()).length, quorum, `seed ${seed}, ${size} members`);
    }
  }
});

/**
 * Two members and a witness are killed, paused and partitioned under client load. verify.ts and lease-load.ts say what
 * must hold after each test. The tests read the record from the storage, to see who has engaged the witness.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { type Cluster, type ClusterMember, SharedCluster } from "../harness/cluster.ts";
import { NamespacedNetwork, withoutNamespaces } from "../harness/network.ts";
import { runQuorate, sleep, until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { throughElections } from "../harness/rpc.ts";
import { LeaseLoad } from "./lease-load.ts";
import { Load } from "./load.ts";
import { verify } from "./verify.ts";
import { directoryStorage, minioStorage, type TestStorage } from "./witness-storage.ts";

/** Longer than an election, and than the timeout of an operation on the witness. */
const LONGER_THAN_A_FAILOVER_MS = 1500;
/** On a busy machine, a member may engage the witness just before it fails. The fault is then repeated. */
const TRIES = 4;

type Role = "leader" | "follower";
type Roles = Readonly<Record<Role, ClusterMember>> & { readonly term: number };
type Fault = (victim: ClusterMember, other: ClusterMember) => unknown;

const kill: Fault = (victim) => victim.end("SIGKILL");
const pause: Fault = (victim) => victim.pause();

/** A cluster with a witness, under load. */
class Scene {
  readonly cluster: Cluster;
  readonly storage: TestStorage;
  readonly load: Load;
  readonly leases: LeaseLoad;

  constructor(cluster: Cluster, storage: TestStorage) {
    this.cluster = cluster;
    this.storage = storage;
    this.load = new Load(cluster, { readsEverywhere: true });
    this.leases = new LeaseLoad(cluster);
  }

  get network(): NamespacedNetwork {
    return this.cluster.network as NamespacedNetwork;
  }

  /** Ends all faults, and waits until either member could take over. */
  async recover(): Promise<Roles> {
    const { cluster, storage } = this;
    storage.heal();
    if (cluster.network instanceof NamespacedNetwork) cluster.network.heal();
    for (const member of cluster.members) {
      assert.notEqual(member.state, "crashed", `${member.name} has exited by itself`);
      await (member.hasExited ? member.start() : member.resume());
    }
    return until("the witness is released", async () => {
      await cluster.untilHealthy();
      const leader = await cluster.leader();
      const follower = this.#otherThan(leader);
      const { raftTerm: term } = await leader.status();
      if ((await this.#engagerSince(term)) !== undefined) return null;
      // The next fault must find the clients at full speed.
      await this.load.untilAnswered(20);
      await throughElections("the follower has caught up", (options) => follower.calls.get("x", options));
      return { leader, follower, term };
    });
  }

  /** Makes a member fail, and waits until the other serves alone. Resolves with the failed member and the other. */
  async fail(which: Role | ClusterMember, fault: Fault): Promise<[ClusterMember, ClusterMember]> {
    for (let i = 0; i < TRIES; i++) {
      const roles = await this.recover();
      const victim = typeof which === "string" ? roles[which] : which;
      const other = this.#otherThan(victim);
      await fault(victim, other);
      if ((await this.untilEngaged(roles)) === victim) continue;
      await this.untilServing();
      return [victim, other];
    }
    assert.fail("the member had engaged the witness before each of its failures");
  }

  /** Makes the leader fail, and then its successor, so that each member engages the witness. */
  async failBothInTurn(fault: Fault): Promise<void> {
    const [, successor] = await this.fail("leader", fault);
    await this.fail(successor, fault);
  }

  /** Resolves with the member that engages the witness in this term or a later one. */
  untilEngaged({ term }: Roles): Promise<ClusterMember> {
    return until("the witness is engaged", () => this.#engagerSince(term));
  }

  async untilServing(): Promise<void> {
    await Promise.all([this.load.untilAnswered(50), this.leases.untilLocked()]);
  }

  async #engagerSince(term: number): Promise<ClusterMember | undefined> {
    const { members } = this.cluster;
    const ids = await Promise.all(members.map((member) => member.id()));
    const { leader, leaderTerm, lastIndex } = await this.storage.record();
    return lastIndex === null && leaderTerm >= term ? members[ids.indexOf(leader)] : undefined;
  }

  #otherThan(member: ClusterMember): ClusterMember {
    return this.cluster.members.find((each) => each !== member)!;
  }
}

const NO_PARTITIONS = withoutNamespaces();

type OpenStorage = (directory: string, network: NamespacedNetwork | undefined) => TestStorage | Promise<TestStorage>;

/** Runs scenarios on one cluster, and verifies it after each. A failure replaces the cluster and the storage. */
function scenes(open: OpenStorage): (test: (scene: Scene) => Promise<void>) => Promise<void> {
  let site: { directory: string; storage: TestStorage; shared: SharedCluster } | undefined;
  const start = async (): Promise<void> => {
    const directory = mkdtempSync(join(tmpdir(), "quorate-witness-"));
    const network = NO_PARTITIONS ? undefined : new NamespacedNetwork();
    const storage = await open(directory, network);
    const shared = new SharedCluster(() => ({
      size: 2,
      environment: storage.environment,
      ...(network && { network }),
    }));
    site = { directory, storage, shared };
    await shared.with((cluster) => addWitness(cluster, storage));
  };
  const dispose = async (): Promise<void> => {
    if (site === undefined) return;
    await site.storage.stop();
    await site.shared.dispose();
    rmSync(site.directory, { recursive: true });
    site = undefined;
  };
  after(dispose);
  return async (test) => {
    try {
      if (site === undefined) await start();
      const { shared, storage } = site!;
      await shared.with(async (cluster) => {
        const scene = new Scene(cluster, storage);
        await scene.leases.untilLocked();
        await test(scene).finally(storage.heal);
        await scene.recover();
        await scene.leases.verify();
        await verify(cluster, scene.load);
      });
    } catch (error) {
      await dispose();
      throw error;
    }
  };
}

async function addWitness({ members }: Cluster, { location }: TestStorage): Promise<void> {
  const { code, stderr } = await runQuorate(["cluster", "witness", location, `--endpoints=${members[0]!.clientUrl}`]);
  assert.equal(code, 0, stderr);
}

function scenarios(open: OpenStorage): void {
  const withScene = scenes(open);

  it("each member takes over from the other when that is killed", () =>
    withScene((scene) => scene.failBothInTurn(kill)));

  it("each member takes over from the other when that is paused, and a leader outlasts a paused follower", () =>
    withScene(async (scene) => {
      await scene.failBothInTurn(pause);
      await scene.fail("follower", pause);
    }));

  it("a member that has missed writes refuses to lead, and the member that has them leads alone", () =>
    withScene(async (scene) => {
      const [behind, ahead] = await scene.fail("follower", kill);
      await ahead.end("SIGKILL");
      const [sinceMs, lastLines] = [performance.now(), behind.log.slice(-1000)];
      await behind.start();
      await until(`${behind.name} says why it does not lead`, () =>
        behind.log.split(lastLines).at(-1)!.includes("the witness does not vote for this member"),
      );
      await behind.end("SIGKILL");
      assert.deepEqual(
        scene.load.history.filter(({ call, output }) => call > sinceMs && output !== null),
        [],
      );
      await ahead.start();
      await scene.untilServing();
    }));

  it("one member continues when the link between them fails in either direction", { skip: NO_PARTITIONS }, () =>
    withScene(async (scene) => {
      for (const [from, to] of [
        ["leader", "follower"],
        ["follower", "leader"],
      ] as const) {
        const roles = await scene.recover();
        scene.network.cut(roles[from].host, roles[to].host);
        await scene.untilEngaged(roles);
        // Meanwhile, the other member asks for the witness's vote.
        await Promise.all([scene.untilServing(), sleep(LONGER_THAN_A_FAILOVER_MS)]);
      }
    }),
  );

  it("a leader that reaches neither its peer nor the storage is replaced", { skip: NO_PARTITIONS }, () =>
    withScene(async (scene) => {
      await scene.fail("leader", (victim, other) => {
        scene.storage.cut(victim, "requests");
        scene.network.cutBothWays(victim.host, other.host);
      });
    }),
  );

  it(
    "the members serve without the storage, and compete for it when it returns during a partition",
    { skip: NO_PARTITIONS },
    () =>
      withScene(async (scene) => {
        const { storage, network } = scene;
        const roles = await scene.recover();
        const { leader, follower } = roles;
        // The leader's engagement may be stored although the leader gets no confirmation.
        storage.cut(leader, "responses");
        storage.cut(follower, "requests");
        await scene.untilServing();
        network.cutBothWays(leader.host, follower.host);
        await sleep(LONGER_THAN_A_FAILOVER_MS);
        storage.heal();
        await scene.untilEngaged(roles);
        await scene.untilServing();
      }),
  );
}

// The two clusters run at the same time, because they mostly wait.
describe("two members and a witness", { timeout: 600_000, concurrency: true }, () => {
  describe("in a directory", { concurrency: false }, () => scenarios(directoryStorage));
  describe("on MinIO", { concurrency: false, skip: without("minio") || NO_PARTITIONS }, () =>
    scenarios((directory, network) => minioStorage(directory, network!)),
  );
});

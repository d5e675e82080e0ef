/**
 * Ten thousand watchers fail over between voters and observers that are killed, paused, partitioned and replaced.
 * watcher-load.ts checks the invariants. Each round injects a fault into one voter and one observer, and four rounds
 * cover every kind of fault for both.
 *
 * QUORATE_WATCHERS_SECONDS runs more rounds for that long. `--seed` replays the faults and keys, but not
 * the timing or the clients' choice of members, which decides the victims until watchers have failed over in each role.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { type Cluster, type ClusterMember, withCluster } from "../harness/cluster.ts";
import { NamespacedNetwork, withoutNamespaces } from "../harness/network.ts";
import { RUN_SEED, sleep, until } from "../harness/processes.ts";
import { ROLES, type Role, WATCHERS, WatcherLoad } from "./watcher-load.ts";

const LEAST_MS = Number(process.env.QUORATE_WATCHERS_SECONDS ?? 0) * 1000;
/** The Raft log keeps less than a second of writes, and a member may be added right after a fault. */
const FLAGS = ["--snapshot-count=20", "--snapshot-catchup-entries=10", "--strict-reconfig-check=false"];
const FAULTS = ["killed", "paused", "cut off", "replaced"] as const;
type Fault = (typeof FAULTS)[number];
const FETCHED = /^.*fetching a member's database.*$/gm;
const SNAPSHOTS = "etcd_debugging_snap_save_total_duration_seconds_count";

test(`${WATCHERS} watchers get every event once and in order through faults, seed ${RUN_SEED}`, {
  skip: withoutNamespaces(),
  timeout: LEAST_MS + 240_000,
}, (t) => {
  assert.ok(LEAST_MS >= 0, "the seconds are a number");
  const network = new NamespacedNetwork();
  return withCluster({ size: 3, network, flags: FLAGS }, async (cluster) => {
    for (let i = 0; i < 2; i++) await cluster.observe();
    for (const observer of cluster.observers) await observer.untilHealthy();
    const watcherLoad = new WatcherLoad(cluster, new SeededRandom(RUN_SEED + 1));
    const rounds = new Rounds(cluster, network, watcherLoad);
    await rounds.untilAllWatch();
    for (const member of rounds.everybody) assert.ok((await watchersAt(member)) > 0, `${member.name} has watchers`);

    watcherLoad.beginWrites();
    const endMs = performance.now() + LEAST_MS;
    await rounds.everyFault({ mayBeLong: false });
    while (performance.now() < endMs) await rounds.everyFault({ mayBeLong: true });
    t.diagnostic(await watcherLoad.verify());

    const { counts, fetches } = rounds;
    t.diagnostic(
      Array.from(counts, ([what, count]) => `${what}: ${count}`)
        .sort()
        .join("; "),
    );
    t.diagnostic(`observers fetched ${fetches.size} databases`);
    assert.deepEqual(rounds.missing, [], "all of this has to happen");
  });
});

interface Round {
  readonly faults: ReadonlyMap<ClusterMember, Fault>;
  /** Each member's watcher count before the faults. */
  readonly before: ReadonlyMap<ClusterMember, number>;
  readonly isLong: boolean;
  /** True if the faults last until all watchers that can leave the victims have left. */
  readonly failsOver: boolean;
}

class Rounds {
  /** The number of occurrences of each kind of event. */
  readonly counts = new Map<string, number>();
  /** The observers' log lines about fetching a database. */
  readonly fetches = new Set<string>();
  readonly #cluster: Cluster;
  readonly #network: NamespacedNetwork;
  readonly #audience: WatcherLoad;
  readonly #random = new SeededRandom(RUN_SEED);
  /** The cluster's own list changes its order when a member is replaced. */
  readonly #voters: readonly ClusterMember[];

  constructor(cluster: Cluster, network: NamespacedNetwork, watcherLoad: WatcherLoad) {
    this.#cluster = cluster;
    this.#network = network;
    this.#audience = watcherLoad;
    this.#voters = [...cluster.members];
  }

  get everybody(): ClusterMember[] {
    return [...this.#voters, ...this.#cluster.observers];
  }

  /** The kinds of events that have not occurred yet. */
  get missing(): string[] {
    const wanted = ROLES.flatMap((role) => [...FAULTS.map((fault) => `${role} ${fault}`), ...movesOf(role)]);
    const missing = wanted.filter((what) => (this.counts.get(what) ?? 0) === 0);
    return this.fetches.size > 0 ? missing : [...missing, "an observer fetched a database"];
  }

  /**
   * Runs four rounds. With `mayBeLong`, some faults last until clients abandon a paused member, and members drop an
   * unresponsive observer.
   */
  async everyFault({ mayBeLong }: { readonly mayBeLong: boolean }): Promise<void> {
    const random = this.#random;
    const [ofVoters, ofObservers] = [[...FAULTS], [...FAULTS]];
    while (ofVoters.length > 0) {
      const [ofVoter, ofObserver] = [ofVoters, ofObservers].map(
        (left) => left.splice(random.below(left.length), 1)[0]!,
      );
      const someVoter = random.pick(this.#voters);
      const voter = random.oneIn(3) ? await this.#cluster.leader() : someVoter;
      const victims = { voters: voter, observers: random.pick(this.#cluster.observers) };
      const isLong = mayBeLong && random.oneIn(4);
      // Clients take many seconds to abandon an unresponsive member, so after a short pause their watchers stay on it.
      // At least two of the four rounds have no pause.
      const failsOver = isLong || (ofVoter !== "paused" && ofObserver !== "paused");
      if (ofObserver === "replaced" && this.fetches.size === 0) await this.#untilLogsAreTruncated();
      const before = await this.untilAllWatch();
      for (const role of ROLES) {
        // A random victim may have lost all its watchers in an earlier round.
        if (failsOver && movesOf(role).some((move) => this.missing.includes(move))) {
          victims[role] = await this.#audience.hostOfConfinedWatchers(role);
        }
      }
      const faults = new Map([
        [victims.voters, ofVoter!],
        [victims.observers, ofObserver!],
      ]);
      await this.#round({ faults, before, isLong, failsOver });
    }
  }

  /**
   * Waits until all watchers that can fail over are on members outside `victims`. Returns each member's watcher count.
   */
  async untilAllWatch(victims: readonly ClusterMember[] = []): Promise<Map<ClusterMember, number>> {
    const others = this.everybody.filter((member) => !victims.includes(member));
    const due = WATCHERS - sum(victims.map((victim) => this.#audience.stayingAt(victim)));
    return until(`${others.map(({ name }) => name)} have ${due} watchers`, async () => {
      const counts = await Promise.all(others.map(watchersAt));
      return sum(counts) === due && new Map(others.map((member, i) => [member, counts[i]!]));
    });
  }

  /** Waits until no voter has the start of the Raft log, so that an empty observer has to fetch a database. */
  async #untilLogsAreTruncated(): Promise<void> {
    for (const voter of this.#voters) {
      await until(`${voter.name} has truncated its Raft log`, async () => (await metricOf(voter, SNAPSHOTS)) > 0);
    }
  }

  async #round({ faults, before, isLong, failsOver }: Round): Promise<void> {
    const random = this.#random;
    const leader = await this.#cluster.leader();
    for (const [victim, fault] of faults) {
      await this.#begin(victim, fault);
      this.#count(`${this.#roleOf(victim)} ${fault}`);
      if (victim === leader) this.#count("leaders among the voters");
      await sleep(random.below(500));
    }
    await sleep(isLong ? 6000 : 1000 + random.below(1000));
    if (failsOver) {
      const during = await this.untilAllWatch([...faults.keys()]);
      for (const [member, count] of before) {
        const gained = (during.get(member) ?? this.#audience.stayingAt(member)) - count;
        this.#count(`watchers that ${gained < 0 ? "left" : "came to"} ${this.#roleOf(member)}`, Math.abs(gained));
      }
    }
    this.#network.heal();
    for (const [victim, fault] of faults) await this.#end(victim, fault);
    await this.#cluster.untilHealthy();
    for (const observer of this.#cluster.observers) {
      await observer.untilHealthy();
      for (const [line] of observer.log.matchAll(FETCHED)) this.fetches.add(line);
    }
    for (const { name, hasExited: hasEnded } of this.everybody) assert.ok(!hasEnded, `${name} has ended by itself`);
  }

  async #begin(victim: ClusterMember, fault: Fault): Promise<void> {
    // Fetch the ID first: the removal needs it, and a dead member cannot report it.
    if (fault === "replaced") await victim.id();
    if (fault === "paused") victim.pause();
    else if (fault !== "cut off") await victim.end("SIGKILL");
    else for (const other of this.everybody) if (other !== victim) this.#network.cutBothWays(victim.host, other.host);
  }

  async #end(victim: ClusterMember, fault: Fault): Promise<void> {
    if (fault === "cut off") return;
    if (fault === "paused") return victim.resume();
    if (fault === "killed") return victim.start();
    if (this.#voters.includes(victim)) {
      await this.#cluster.remove(victim);
      await this.#cluster.addAgain(victim);
    } else {
      victim.wipe();
      await victim.start();
    }
  }

  #roleOf(member: ClusterMember): Role {
    return this.#voters.includes(member) ? "voters" : "observers";
  }

  #count(what: string, more = 1): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + more);
  }
}

function movesOf(role: Role): string[] {
  return [`watchers that left ${role}`, `watchers that came to ${role}`];
}

function watchersAt(member: ClusterMember): Promise<number> {
  return metricOf(member, "etcd_debugging_mvcc_watcher_total");
}

async function metricOf({ clientUrl }: ClusterMember, name: string): Promise<number> {
  const metrics = await (await fetch(`${clientUrl}/metrics`)).text();
  return Number(new RegExp(`^${name} (\\S+)$`, "m").exec(metrics)![1]);
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}

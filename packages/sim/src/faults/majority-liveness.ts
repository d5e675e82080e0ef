/**
 * Injects a fault and checks a guarantee under it: a connected majority must elect a leader, serve, and keep that
 * leader, whatever the minority does.
 *
 * The check begins in whatever state the other faults have left, and undoes all of those faults. It then either hangs
 * the leader's disk, or partitions a minority, fully or in a random pattern. This fault lasts until the majority has
 * accepted a write. Half of the checks then continue:
 *
 *   1. A partitioned leader must have stepped down.
 *   2. The partition heals, and all members follow one leader.
 *   3. A minority of followers is partitioned, and reconnects.
 *   4. The leader must not have changed.
 *
 * If a process exits, the membership changes or leadership is transferred in the meantime, the check is abandoned.
 */
import { type Message, MessageType, Role } from "@quorate/raft";
import { probe } from "../clients/liveness-probe.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import { LONGEST_WRITE_MS } from "../cluster/process.ts";
import type { Prng } from "../engine/prng.ts";
import type { Oracle } from "../oracles/verdict.ts";
import type { Fault, FaultContext } from "./fault.ts";

/**
 * A majority must accept a write within this many election timeouts, plus the time that earlier disk writes may still
 * take.
 */
const SERVES_WITHIN_TIMEOUTS = 40;
/**
 * The leader is monitored for this many election timeouts before the minority reconnects, and for as many afterwards.
 */
const HOLDS_TIMEOUTS = 3;

export const MAJORITY_LIVENESS: Fault = {
  name: "siege",
  profiles: ["elections"],
  isAlwaysEnabled: true,
  inject(context) {
    const { cluster, victim, rng } = context;
    const voters = votersOf(cluster);
    if (voters === null) return false;
    const running = voters.filter((node) => node.state === "up");
    const majority = new Set<SimNode>();
    // Shuffle the members, with a bias: the fault's target member and the leader are the least likely to end up in the
    // connected majority.
    const ranks = new Map(
      running.map((node) => [node, rng.below(100) + (node === victim ? 100 : node === cluster.leader() ? 40 : 0)]),
    );
    for (const node of running.sort((a, b) => ranks.get(a)! - ranks.get(b)!))
      if (majority.size <= voters.length / 2) majority.add(node);
    if (majority.size <= voters.length / 2 || voters.length < 2) return false;
    new MajorityLivenessCheck(context, [...majority]).begin();
    return true;
  },
};

class MajorityLivenessCheck {
  readonly #cluster: Cluster;
  readonly #rng: Prng;
  readonly #majority: readonly SimNode[];
  readonly #minority: readonly SimNode[];
  readonly #config: string;
  readonly #sinceMs: number;
  readonly #undos: (() => void)[] = [];
  readonly #ends: (() => void)[];
  readonly #probing = new Set<SimNode>();
  #hasServed = false;
  #isDisturbed = false;
  /** The leader whose disk hangs, or null if this check uses a partition. */
  #hung: SimNode | null = null;
  /** True if the minority can neither send nor receive. */
  #isFullyPartitioned = false;

  constructor({ cluster, rng, suspendFaults }: FaultContext, majority: readonly SimNode[]) {
    this.#cluster = cluster;
    this.#rng = rng;
    this.#majority = majority;
    this.#minority = cluster.live().filter((node) => !majority.includes(node));
    this.#config = configOf(majority[0]!);
    this.#sinceMs = cluster.sim.time.nowMs;
    this.#ends = [suspendFaults(), cluster.listen(this)];
    // Usually pause all actors: client writes would even out the Raft logs that earlier faults left uneven, and the
    // operator would interfere with the check.
    if (!rng.oneIn(4)) this.#ends.push(cluster.sim.pauseActors());
  }

  begin(): void {
    const { sim } = this.#cluster;
    const rng = this.#rng;
    const leader = this.#cluster.leader();
    const names = (nodes: readonly SimNode[]): string => nodes.map((node) => node.name).join(" ");
    sim.trace.line(
      "",
      () => `MAJORITY LIVENESS CHECK: all other faults heal, and ${names(this.#majority)} stay connected`,
    );
    if (leader !== null && this.#minority.includes(leader) && rng.oneIn(4)) {
      sim.trace.line(leader.name, () => "DISK HANGS");
      this.#hung = leader;
      this.#undos.push(leader.process.hangDisk());
    } else {
      // Without pre-vote, a partially partitioned member can depose one leader after another, so the partition must be
      // complete.
      this.#isFullyPartitioned = sim.config.settings.preVote === false || rng.oneIn(2);
      this.#partition(this.#minority, this.#isFullyPartitioned);
    }
    this.#everyHeartbeat(() => this.#serve());
  }

  opening(): void {
    // A newly added machine is not covered by the partition, which invalidates the check.
    this.#isDisturbed ||= this.#cluster.live().length !== this.#majority.length + this.#minority.length;
  }

  ended(): void {
    this.#isDisturbed = true;
  }

  sent(_node: SimNode, { type }: Message): void {
    if (type === MessageType.TimeoutNow) this.#isDisturbed = true;
  }

  /** Calls `poll` once per heartbeat until it returns true. Abandons the check if the cluster is disturbed first. */
  #everyHeartbeat(poll: () => boolean): void {
    const { time, config } = this.#cluster.sim;
    time.after(config.heartbeatMs, () => {
      const isIntact = (node: SimNode): boolean =>
        node.state === "up" && configOf(node) === this.#config && node.member.state.corruption.text === null;
      if (this.#isDisturbed || !this.#majority.every(isIntact)) this.#end();
      else if (!poll()) this.#everyHeartbeat(poll);
    });
  }

  #serve(): boolean {
    const { sim } = this.#cluster;
    const isReplaced = this.#hung === null || this.#majority.every((node) => node.raft.lead !== this.#hung?.id);
    if (this.#hasServed && isReplaced) {
      sim.count("siegesServed");
      if (this.#hung === null && this.#rng.oneIn(2)) this.#everyHeartbeat(() => this.#settle());
      else this.#end();
      return true;
    }
    if (this.#passed(SERVES_WITHIN_TIMEOUTS)) {
      throw this.#violation(
        "liveness",
        this.#hasServed
          ? "a leader whose disk hangs is replaced"
          : "a connected majority elects a leader and accepts writes",
      );
    }
    for (const node of this.#majority) {
      if (this.#probing.has(node)) continue;
      this.#probing.add(node);
      probe(this.#cluster, node, (isAccepted) => {
        this.#probing.delete(node);
        this.#hasServed ||= isAccepted;
      });
    }
    return false;
  }

  #partition(minority: readonly SimNode[], isFullyPartitioned: boolean): void {
    const { network, sim } = this.#cluster;
    for (const outside of minority) {
      for (const other of this.#cluster.live().filter((node) => node !== outside)) {
        const ways = isFullyPartitioned
          ? "both"
          : this.#rng.pick(["both", "both", "out", "in", "none", "none"] as const);
        if (ways === "both" || ways === "out") this.#undos.push(network.cut(outside.id, other.id));
        if (ways === "both" || ways === "in") this.#undos.push(network.cut(other.id, outside.id));
        if (ways !== "none") sim.trace.line("", () => `PARTITION: ${outside.name} ${CUTS[ways]} ${other.name}`);
      }
    }
  }

  #settle(): boolean {
    const { network, sim } = this.#cluster;
    if (!this.#passed(3) || network.lastLateArrivalMs + 3 * sim.config.electionMs > sim.time.nowMs) return false;
    // Ignore a leader with a different Raft configuration: such a member may believe that it is the only voter.
    const leads = (node: SimNode): boolean =>
      node.state === "up" && node.raft.role === Role.Leader && configOf(node) === this.#config;
    if (this.#isFullyPartitioned && this.#minority.some(leads))
      throw this.#violation("stable-leader", "a leader without a majority steps down");
    this.#heal();
    if (sim.config.settings.preVote === false || this.#minority.some((node) => node.state !== "up")) this.#end();
    else this.#awaitStableLeader();
    return true;
  }

  /**
   * Waits until all voters have followed one leader for an election timeout. None may suspect it from an earlier fault,
   * because that voter and the minority together could depose it.
   */
  #awaitStableLeader(): void {
    const { time, config } = this.#cluster.sim;
    let steady = { term: 0, sinceMs: 0 };
    this.#everyHeartbeat(() => {
      const leader = this.#cluster.leader();
      const term = leader?.raft.term ?? 0;
      const voters = votersOf(this.#cluster) ?? [];
      const isFollowed =
        voters.length > 0 && voters.every(({ raft }) => raft.lead === leader?.id && raft.term === term);
      if (!isFollowed || term !== steady.term) steady = { term, sinceMs: time.nowMs };

      const isSuspected = voters.some(({ state, member }) => state === "up" && member.fitness.report.suspectsLeader);
      if (leader !== null && !isSuspected && time.nowMs > steady.sinceMs + config.electionMs) {
        const followers = voters.filter((node) => node !== leader);
        const size = Math.floor((voters.length - 1) / 2);
        const first = this.#rng.below(followers.length - size + 1);
        this.#partition(followers.slice(first, first + size), false);
        this.#hold(leader, term);
      } else if (this.#passed(SERVES_WITHIN_TIMEOUTS)) this.#end();
      else return false;
      return true;
    });
  }

  #hold(leader: SimNode, term: number): void {
    const { sim } = this.#cluster;
    const healMs = sim.time.nowMs + HOLDS_TIMEOUTS * sim.config.electionMs;
    this.#everyHeartbeat(() => {
      if (leader.raft.term !== term || leader.raft.role !== Role.Leader) {
        throw this.#violation("stable-leader", "a minority does not depose a leader that has a majority");
      }
      if (sim.time.nowMs > healMs) this.#heal();
      if (sim.time.nowMs < healMs + HOLDS_TIMEOUTS * sim.config.electionMs) return false;
      sim.count("siegesHeld");
      this.#end();
      return true;
    });
  }

  /**
   * True if `timeouts` election timeouts have passed. The timeouts start only after a grace period (LONGEST_WRITE_MS),
   * within which every disk write that began before this liveness check completes.
   */
  #passed(timeouts: number): boolean {
    const { time, config } = this.#cluster.sim;
    return time.nowMs > this.#sinceMs + LONGEST_WRITE_MS + timeouts * config.electionMs;
  }

  #violation(oracle: Oracle, rule: string): Error {
    return this.#cluster.sim.verdict.violate(oracle, rule, this.#cluster.describe());
  }

  #heal(): void {
    if (this.#undos.length > 0) this.#cluster.sim.trace.line("", () => "THE MINORITY IS HEALED");
    for (const undo of this.#undos.splice(0)) undo();
  }

  #end(): void {
    this.#heal();
    for (const end of this.#ends) end();
  }
}

const CUTS = { both: "from", out: "cannot reach", in: "receives nothing from" };

/** Returns the voters' machines, or null unless all running members agree on the set of voters. */
function votersOf(cluster: Cluster): SimNode[] | null {
  const [first, ...others] = cluster.runningMembers();
  if (first === undefined || others.some((node) => configOf(node) !== configOf(first))) return null;
  const { voters } = first.raft.status().config;
  const nodes = cluster.live().filter((node) => voters.includes(node.id));
  return nodes.length === voters.length ? nodes : null;
}

function configOf(node: SimNode): string {
  return String(node.raft.status().config.voters);
}

/**
 * A fault that is an oracle too: a majority that can talk elects a leader, serves, and keeps that leader, whatever the rest does.
 *
 * A siege begins in whatever state the other faults have left. They all end, and a minority is cut off instead, wholly or in any
 * pattern, or the leader's disk hangs. That lasts until the majority has taken a write. Half of the sieges go on from there:
 *
 *   a write is taken ─▶ a leader that is cut off has stepped down ─▶ the cuts end, and all follow one leader ─▶ a minority of its
 *   followers is cut off, and comes back ─▶ it has led all the time
 *
 * If meanwhile a process ends, the members change or the leadership is handed over, the siege ends without a judgement.
 */
import { type Message, MessageType, Role } from "@quorate/raft";
import { probe } from "../clients/liveness-probe.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import { LONGEST_WRITE_MS } from "../cluster/process.ts";
import type { Prng } from "../engine/prng.ts";
import type { Oracle } from "../oracles/verdict.ts";
import type { Fault, FaultContext } from "./fault.ts";

/** A majority takes a write within so many election timeouts and the time that an earlier write to its disks may still take. */
const SERVES_WITHIN_TIMEOUTS = 40;
/** The leader is watched for so many election timeouts before the minority comes back, and for as many after it. */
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
    // The victim and the leader are the last to be chosen.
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
  /** The leader whose disk hangs, if that is the kind of this siege. */
  #hung: SimNode | null = null;
  /** Whether the minority can neither send nor receive. */
  #isFullyPartitioned = false;

  constructor({ cluster, rng, suspendFaults }: FaultContext, majority: readonly SimNode[]) {
    this.#cluster = cluster;
    this.#rng = rng;
    this.#majority = majority;
    this.#minority = cluster.live().filter((node) => !majority.includes(node));
    this.#config = configOf(majority[0]!);
    this.#sinceMs = cluster.sim.time.nowMs;
    this.#ends = [suspendFaults(), cluster.listen(this)];
    // New entries would bring logs level that the faults have left uneven, and the operator would disturb.
    if (!rng.oneIn(4)) this.#ends.push(cluster.sim.pauseActors());
  }

  begin(): void {
    const { sim } = this.#cluster;
    const rng = this.#rng;
    const leader = this.#cluster.leader();
    const names = (nodes: readonly SimNode[]): string => nodes.map((node) => node.name).join(" ");
    sim.trace.line("", () => `SIEGE: all other faults end, and ${names(this.#majority)} can talk`);
    if (leader !== null && this.#minority.includes(leader) && rng.oneIn(4)) {
      sim.trace.line(leader.name, () => "DISK HANGS");
      this.#hung = leader;
      this.#undos.push(leader.process.hangDisk());
    } else {
      // Without pre-votes a member that is half cut off may depose one leader after the other.
      this.#isFullyPartitioned = sim.config.settings.preVote === false || rng.oneIn(2);
      this.#partition(this.#minority, this.#isFullyPartitioned);
    }
    this.#everyHeartbeat(() => this.#serve());
  }

  opening(): void {
    // No link of a new machine is cut.
    this.#isDisturbed ||= this.#cluster.live().length !== this.#majority.length + this.#minority.length;
  }

  ended(): void {
    this.#isDisturbed = true;
  }

  sent(_node: SimNode, { type }: Message): void {
    if (type === MessageType.TimeoutNow) this.#isDisturbed = true;
  }

  /** Calls `poll` once a heartbeat until it returns true, unless the siege is disturbed first. */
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
          : "a majority that can talk elects a leader and takes writes",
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
        if (ways !== "none") sim.trace.line("", () => `CUT: ${outside.name} ${CUTS[ways]} ${other.name}`);
      }
    }
  }

  #settle(): boolean {
    const { network, sim } = this.#cluster;
    if (!this.#passed(3) || network.lastLateArrivalMs + 3 * sim.config.electionMs > sim.time.nowMs) return false;
    // A member that has another configuration may be the only voter that it knows of.
    const leads = (node: SimNode): boolean =>
      node.state === "up" && node.raft.role === Role.Leader && configOf(node) === this.#config;
    if (this.#isFullyPartitioned && this.#minority.some(leads))
      throw this.#violation("stable-leader", "a leader without a majority steps down");
    this.#heal();
    if (sim.config.settings.preVote === false || this.#minority.some((node) => node.state !== "up")) this.#end();
    else this.#awaitStableLeader();
    return true;
  }

  /** Waits until all voters have followed one leader for an election timeout. */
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
      if (leader !== null && time.nowMs > steady.sinceMs + config.electionMs) {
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

  /** Whether writes from before the siege must be over, and so many election timeouts have passed since. */
  #passed(timeouts: number): boolean {
    const { time, config } = this.#cluster.sim;
    return time.nowMs > this.#sinceMs + LONGEST_WRITE_MS + timeouts * config.electionMs;
  }

  #violation(oracle: Oracle, rule: string): Error {
    return this.#cluster.sim.verdict.violate(oracle, rule, this.#cluster.describe());
  }

  #heal(): void {
    if (this.#undos.length > 0) this.#cluster.sim.trace.line("", () => "THE SIEGE IS LIFTED");
    for (const undo of this.#undos.splice(0)) undo();
  }

  #end(): void {
    this.#heal();
    for (const end of this.#ends) end();
  }
}

const CUTS = { both: "from", out: "cannot reach", in: "does not hear" };

/** The machines of the voters; null unless all running members agree on who votes. */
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

/**
 * Injects one failure into a healthy cluster with a released witness, and checks that writes resume in time. The
 * failure hits the witness, half of the voters, or the link between the halves.
 *
 *   all other faults heal ──▶ healthy for an election timeout ──▶ the failure ──▶ a write is accepted
 *
 * The check is abandoned if the cluster does not become healthy, for example because its membership is changing.
 */
import { NO_NODE } from "@quorate/raft";
import { probe } from "../clients/liveness-probe.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import { LONGEST_WRITE_MS } from "../cluster/process.ts";
import { votersOf } from "../oracles/member-history.ts";
import { isReleased } from "../oracles/witness-rules.ts";
import type { Fault, FaultContext } from "./fault.ts";
import { cut } from "./network-faults.ts";

const RESUMES_WITHIN_TIMEOUTS = 3;
/** With four voters, the two that remain can split their votes any number of times. */
const SPLIT_VOTES_TIMEOUTS = 40;
const HEALTHY_WITHIN_TIMEOUTS = 12;
const FAILURES = ["crash", "pause", "isolation", "partition", "witness outage"] as const;

export const FAILOVER_CHECK: Fault = {
  name: "failover",
  profiles: [],
  inject(context) {
    if (complementedVoters(context.cluster) === null) return false;
    new FailoverCheck(context).begin();
    return true;
  },
};

class FailoverCheck {
  readonly #context: FaultContext;
  readonly #undos: (() => void)[];

  constructor(context: FaultContext) {
    this.#context = context;
    // The clients are paused, because their backlog would delay the write under the tiny limits of a simulation.
    this.#undos = [context.suspendFaults(), context.cluster.sim.pauseActors()];
  }

  begin(): void {
    const { cluster, rng, later } = this.#context;
    const { time, trace, config } = cluster.sim;
    trace.line("", () => "FAILOVER CHECK: all other faults heal");
    cluster.serviceManager.heal();
    // Disk writes and messages that earlier faults have delayed are complete by this time.
    const settledMs = Math.max(time.nowMs + LONGEST_WRITE_MS, cluster.network.lastLateArrivalMs + config.electionMs);
    let unhealthyMs = time.nowMs;
    const poll = (): void => {
      const voters = complementedVoters(cluster);
      if (voters === null || time.nowMs > settledMs + HEALTHY_WITHIN_TIMEOUTS * config.electionMs) return this.#end();
      if (!isHealthy(cluster, voters)) unhealthyMs = time.nowMs;
      if (time.nowMs > Math.max(settledMs, unhealthyMs + config.electionMs)) this.#fail(voters);
      else later(config.heartbeatMs * rng.between(0.5, 1.5), poll);
    };
    poll();
  }

  #fail(voters: readonly SimNode[]): void {
    const { cluster, rng, later } = this.#context;
    const { sim, witnesses, serviceManager } = cluster;
    const limitMs = limitMsOf(cluster, voters.length);
    const others = [...voters];
    const half: SimNode[] = [];
    while (half.length < others.length) half.push(...others.splice(rng.below(others.length), 1));
    const failure = rng.pick(FAILURES);
    const what = failure === "witness outage" ? failure : `${failure} of ${half.map(({ name }) => name).join(" ")}`;
    sim.trace.line("", () => `FAILOVER CHECK: ${what}`);
    if (failure === "witness outage") {
      this.#undos.push(witnesses.intercept(() => true));
      // The members need a while to notice the outage, and must accept writes afterwards too.
      return later(rng.between(0, 8 * sim.config.electionMs), () => this.#awaitWrite(voters, limitMs, what));
    }
    if (failure === "crash") {
      for (const node of half) serviceManager.end(node, "crash", limitMs);
      this.#undos.push(() => serviceManager.heal());
    } else if (failure === "pause") {
      for (const { process } of half) {
        process.suspend(false);
        this.#undos.push(() => process.resume());
      }
    } else {
      cut({ ...this.#context, undoLater: (undo) => void this.#undos.push(undo) }, half, others, "both ways");
      if (failure === "isolation") this.#undos.push(witnesses.intercept(({ node }) => half.includes(node)));
    }
    this.#awaitWrite(failure === "partition" ? voters : others, limitMs, what);
  }

  #awaitWrite(nodes: readonly SimNode[], limitMs: number, what: string): void {
    const { cluster, later } = this.#context;
    const { sim } = cluster;
    let hasServed = false;
    const responded = (isAccepted: boolean): void => {
      if (hasServed || !isAccepted) return;
      hasServed = true;
      sim.count("failoversServed");
      this.#end();
    };
    const write = (): void => {
      if (hasServed) return;
      for (const node of nodes) probe(cluster, node, responded);
      later(sim.config.heartbeatMs, write);
    };
    write();
    later(limitMs, () => {
      if (hasServed) return;
      const detail = `${limitMs.toFixed(0)} ms after the ${what}: ${cluster.describe()}`;
      throw sim.verdict.violate(
        "liveness",
        "writes resume in time when half of the voters or the witness fails",
        detail,
      );
    });
  }

  #end(): void {
    for (const undo of this.#undos.splice(0)) undo();
  }
}

/**
 * Returns the time within which a write must be accepted. The election timeouts are those of the slowest clock. A
 * failover also takes the leader's last message, three operations on the witness (read, vote, engage), and three WAL
 * writes (term, first entry, the client's entry), each of up to three times the disk's typical latency.
 */
function limitMsOf({ sim, witnesses }: Cluster, voterCount: number): number {
  const { electionMs, clockDrift, network, machine } = sim.config;
  const timeouts = voterCount === 2 ? RESUMES_WITHIN_TIMEOUTS : SPLIT_VOTES_TIMEOUTS;
  const latencyMs = (1 + network.jitter) * network.delayMs + 3 * 2 * witnesses.delayMsMax + 3 * 3 * machine.diskMs;
  return (timeouts * electionMs) / (1 - clockDrift) + latencyMs;
}

/** Returns the voters' machines, or null unless the cluster has a witness and as many voters as the witness is for. */
function complementedVoters(cluster: Cluster): SimNode[] | null {
  const list = cluster.operator.history.latest;
  const ids = votersOf(list);
  return ids.length === list.witness?.voterCount ? cluster.live().filter(({ id }) => ids.includes(id)) : null;
}

function isHealthy(cluster: Cluster, voters: readonly SimNode[]): boolean {
  const { operator, witnesses } = cluster;
  const { witness, index } = operator.history.latest;
  const { record } = witnesses.get(witness!.id)!;
  const leader = cluster.leader()?.raft;
  if (leader === undefined || leader.leadTransferee !== NO_NODE || leader.hasPendingConfChange) return false;
  if (!operator.allowsChanges || operator.requests.waitingCount > 0 || witnesses.commandCount > 0) return false;
  const follows = (node: SimNode): boolean =>
    node.state === "up" &&
    node.machine.isReady &&
    node.raft.lead === leader.id &&
    node.member.state.appliedTerm === leader.term &&
    node.member.consensus.appliedIndex >= index;
  return voters.every(follows) && record.term <= leader.term && isReleased(cluster, record);
}

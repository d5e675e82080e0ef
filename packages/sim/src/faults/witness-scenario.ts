/**
 * Runs a scripted sequence of faults on a healthy cluster with a released witness, while nothing else fails.
 *
 *   all other faults heal ──▶ healthy for an election timeout ──▶ the script ──▶ its faults are undone
 *
 * A scenario is abandoned if the cluster does not become healthy, for example because its membership is changing.
 */
import { NO_NODE } from "@quorate/raft";
import { probe } from "../clients/liveness-probe.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import { LONGEST_WRITE_MS } from "../cluster/process.ts";
import type { SimWitness, WitnessInterceptor, WitnessOperation } from "../cluster/witness-storage.ts";
import type { Prng } from "../engine/prng.ts";
import { votersOf } from "../oracles/member-history.ts";
import { isReleased } from "../oracles/witness-rules.ts";
import type { Fault, FaultContext } from "./fault.ts";
import { cut } from "./network-faults.ts";

const HEALTHY_WITHIN_TIMEOUTS = 12;
/** A scenario is abandoned if one of its preparations takes this many election timeouts. */
const PREPARES_WITHIN_TIMEOUTS = 10;
/** Without a promised time, writes must resume within this many election timeouts. Elections can fail repeatedly. */
const RESUMES_EVENTUALLY_TIMEOUTS = 100;

/** A generator that yields each time to wait, in milliseconds, or "abandon" to end the scenario. */
export type Script<Result = void> = Generator<number | "abandon", Result, void>;

/** Returns a fault that runs the script, and has its name. `NAMECompleted` counts the scripts that reach their end. */
export function scenarioFault(script: (scenario: Scenario) => Script): Fault {
  return {
    name: script.name,
    profiles: [],
    inject(context) {
      if (complementedVoters(context.cluster) === null) return false;
      const steps = run(context, script);
      const advance = (): void => {
        const { done, value } = steps.next();
        if (value === "abandon") steps.return();
        else if (!done) context.later(value, advance);
      };
      advance();
      return true;
    },
  };
}

/** An interceptor that fails the operation without applying it. */
export function failOperation({ fail }: WitnessOperation): true {
  fail();
  return true;
}

export class Scenario {
  readonly cluster: Cluster;
  readonly rng: Prng;
  readonly witness: SimWitness;
  readonly voters: readonly SimNode[];
  /** The roles at the start of the script. */
  readonly leader: SimNode;
  readonly follower: SimNode;
  /** Registers a function to call when the scenario ends. */
  readonly atEnd: (undo: () => void) => void;
  readonly #context: FaultContext;

  constructor(context: FaultContext, voters: readonly SimNode[], atEnd: (undo: () => void) => void) {
    const { cluster, rng } = context;
    this.#context = context;
    this.cluster = cluster;
    this.rng = rng;
    this.witness = cluster.witnesses.get(cluster.operator.history.latest.witness!.id)!;
    this.voters = voters;
    this.leader = cluster.leader()!;
    this.follower = voters.find((node) => node !== this.leader)!;
    this.atEnd = atEnd;
  }

  /** Fails the power of these machines, until {@link start} or the end of the scenario. */
  crash(...nodes: readonly SimNode[]): void {
    const { serviceManager } = this.cluster;
    for (const node of nodes) serviceManager.end(node, "crash", Number.MAX_SAFE_INTEGER);
    this.atEnd(() => serviceManager.heal());
  }

  start(node: SimNode): void {
    this.cluster.serviceManager.startLater(node, 0);
  }

  /** Like the next two faults, a partition lasts until the returned function is called or the scenario ends. */
  partition(some: readonly SimNode[], others: readonly SimNode[]): () => void {
    let heal = (): void => {};
    const undoLater = (undo: () => void): void => {
      heal = this.undoOnce(undo);
    };
    cut({ ...this.#context, undoLater }, some, others, "both ways");
    return heal;
  }

  /** Drops the messages that carry entries. Heartbeats and votes still arrive. */
  dropEntries(from: SimNode, to: SimNode): () => void {
    this.cluster.sim.trace.line(from.name, () => `ITS ENTRIES DO NOT REACH ${to.name}`);
    return this.undoOnce(this.cluster.network.blackHole(from.id, to.id, "dropsEntries"));
  }

  /** Offers this member's operations on the witness to `interceptor`. Earlier interceptors come first. */
  intercept(node: SimNode, interceptor: WitnessInterceptor): () => void {
    return this.undoOnce(
      this.cluster.witnesses.intercept(
        (operation) => operation.node === node && operation.witness === this.witness && interceptor(operation),
      ),
    );
  }

  /** Applies this member's operations on the witness at once, and responds after `delayMs`. */
  delayResponses(node: SimNode, delayMs: number): void {
    this.intercept(node, ({ execute }) => {
      this.cluster.sim.time.after(delayMs, execute());
      return true;
    });
  }

  /** Calls `undo` when the returned function is called or the scenario ends, whichever is first. */
  undoOnce(undo: () => void): () => void {
    let isUndone = false;
    const once = (): void => {
      if (!isUndone) undo();
      isUndone = true;
    };
    this.atEnd(once);
    return once;
  }

  /** Waits for this many election timeouts. Abandons the scenario if the members or the witness have changed. */
  *wait(timeouts: number): Script {
    const { sim, operator } = this.cluster;
    yield timeouts * sim.config.electionMs;
    const { members, witness } = operator.history.latest;
    if (members.length !== this.voters.length || witness?.id !== this.witness.record.witnessId) yield "abandon";
  }

  /** Waits for a condition, and abandons the scenario if that takes too long. */
  *until(condition: () => boolean): Script {
    const pollTimeouts = 0.05;
    for (let timeouts = 0; !condition(); timeouts += pollTimeouts) {
      if (timeouts > PREPARES_WITHIN_TIMEOUTS) yield "abandon";
      yield* this.wait(pollTimeouts);
    }
  }

  /** Commits a write through this member, and abandons the scenario if that takes too long. */
  *write(node: SimNode): Script {
    const limitMs = PREPARES_WITHIN_TIMEOUTS * this.cluster.sim.config.electionMs;
    if (!(yield* this.acceptsWrite([node], limitMs))) yield "abandon";
  }

  /** Reports a violation unless one of these members accepts a write in time. `what` names the failure. */
  *expectWrite(
    nodes: readonly SimNode[],
    what: string,
    limitMs: number = RESUMES_EVENTUALLY_TIMEOUTS * this.cluster.sim.config.electionMs,
  ): Script {
    if (yield* this.acceptsWrite(nodes, limitMs)) return;
    const rule = "writes resume in time after a failure that the cluster tolerates";
    const detail = `${limitMs.toFixed(0)} ms after the ${what}: ${this.cluster.describe()}`;
    throw this.cluster.sim.verdict.violate("liveness", rule, detail);
  }

  /** Crashes the leader before it can write to the witness again, and expects the follower to take over. */
  *expectFailover(limitMs?: number): Script {
    this.intercept(this.leader, failOperation);
    this.crash(this.leader);
    yield* this.expectWrite([this.follower], `crash of ${this.leader.name}`, limitMs);
  }

  /** Sends these members writes repeatedly, and returns whether one is accepted within the limit. */
  *acceptsWrite(nodes: readonly SimNode[], limitMs: number): Script<boolean> {
    const { heartbeatMs, electionMs } = this.cluster.sim.config;
    let hasServed = false;
    const responded = (isAccepted: boolean): void => {
      hasServed ||= isAccepted;
    };
    for (let leftMs = limitMs; leftMs > 0 && !hasServed;) {
      for (const node of nodes) probe(this.cluster, node, responded);
      // Frequent writes can overload a cluster with tiny limits, so a long wait lets their backlog drain.
      const intervalMs = limitMs - leftMs < PREPARES_WITHIN_TIMEOUTS * electionMs ? heartbeatMs : 2 * electionMs;
      yield Math.min(intervalMs, leftMs);
      leftMs -= intervalMs;
    }
    return hasServed;
  }
}

function* run(context: FaultContext, script: (scenario: Scenario) => Script): Script {
  const { sim, serviceManager } = context.cluster;
  // The clients are paused, because their backlog would delay a write under the tiny limits of a simulation.
  const undos = [context.suspendFaults(), sim.pauseActors()];
  sim.trace.line("", () => `SCENARIO ${script.name}: all other faults heal`);
  serviceManager.heal();
  try {
    const voters = yield* healthyVoters(context);
    if (voters === null) return;
    yield* script(new Scenario(context, voters, (undo) => void undos.push(undo)));
    sim.count(`${script.name}Completed`);
  } finally {
    for (const undo of undos) undo();
  }
}

/** Returns the voters once they have been healthy for an election timeout, or null if that does not happen. */
function* healthyVoters({ cluster, rng }: FaultContext): Script<SimNode[] | null> {
  const { time, config } = cluster.sim;
  // Disk writes and messages that earlier faults have delayed are complete by this time.
  const settledMs = Math.max(time.nowMs + LONGEST_WRITE_MS, cluster.network.lastLateArrivalMs + config.electionMs);
  let unhealthyMs = time.nowMs;
  for (;;) {
    const voters = complementedVoters(cluster);
    if (voters === null || time.nowMs > settledMs + HEALTHY_WITHIN_TIMEOUTS * config.electionMs) return null;
    if (!isHealthy(cluster, voters)) unhealthyMs = time.nowMs;
    if (time.nowMs > Math.max(settledMs, unhealthyMs + config.electionMs)) return voters;
    yield config.heartbeatMs * rng.between(0.5, 1.5);
  }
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

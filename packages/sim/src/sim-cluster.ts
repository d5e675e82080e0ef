/**
 * Simulates a whole cluster in one thread: real members on simulated machines and a simulated network, clients that use
 * them, and faults. One event happens at a time (sim-time.ts), in an order that the seed decides, and the invariants
 * are checked after each. So a seed replays exactly, and a failure has a step.
 *
 *   seed ──▶ scenario ──▶ members, clients, faults ──▶ `steps` events ──▶ all heals ──▶ rest ──▶ do all agree? was every
 *                                                                                              answer true?
 *
 * Only the opening of a member is asynchronous; it continues in the microtasks between two events.
 */

import {
  type Bootstrap,
  identityOf,
  type LeaderLink,
  type Member,
  type MemberParts,
  type PeerNetwork,
  type PeerNetworkOwner,
  type PeerRequests,
} from "@quorate/member/testing";
import type { Membership } from "@quorate/membership";
import { type NodeId, Role, roleName } from "@quorate/raft";
import { SeededRandom } from "@quorate/world/simulated";
import type { ClientWorld } from "./clients.ts";
import { Faults, ProcessEnded } from "./faults.ts";
import { Invariants } from "./invariants.ts";
import { Operator, type OperatorWorld } from "./operator.ts";
import { describeScenario, type Scenario, type ScenarioOverrides, scenarioOf } from "./scenario.ts";
import { simLeaderLink } from "./sim-leader-link.ts";
import { type Host, SimNetwork } from "./sim-network.ts";
import { peerUrlOf, SimNode, type SimNodeOwner } from "./sim-node.ts";
import type { SimProcess } from "./sim-process.ts";
import { SimTime } from "./sim-time.ts";
import { Trace, Verdict, type Violation } from "./trace.ts";
import { Workload } from "./workload.ts";

export interface SimOptions extends ScenarioOverrides {
  readonly seed: number;
  /** Events before everything heals. */
  readonly steps: number;
  /** Receives the trace, line by line. */
  readonly write?: (line: string) => void;
}

export interface SimResult {
  readonly seed: number;
  /** Null: every promise was kept. */
  readonly violation: Violation | null;
  /** Events until the end or the violation. */
  readonly steps: number;
  /** Whether everything had healed when the run ended or the violation came. */
  readonly isAtRest: boolean;
  readonly simulatedMs: number;
  readonly counts: Readonly<Record<string, number>>;
}

/** After everything has healed, the cluster has this long to come to rest. */
const REST_WITHIN_MS = 60_000;
/**
 * Microtasks between two events while a member is being opened: more than an opening needs before it waits for an
 * event.
 */
const OPENING_MICROTASKS = 50;
/** The version that every member reports. */
const VERSION = "3.7.1";
const TOKEN = "etcd-cluster";

/** Runs one seed. */
export async function simulate(options: SimOptions): Promise<SimResult> {
  const cluster = new SimCluster(options);
  await cluster.run(options.steps);
  return cluster.result();
}

class SimCluster implements SimNodeOwner {
  readonly #seed: number;
  readonly #time: SimTime = new SimTime();
  readonly #random: SeededRandom;
  readonly #scenario: Scenario;
  readonly #trace: Trace;
  readonly #verdict: Verdict = new Verdict();
  readonly #invariants: Invariants;
  readonly #network: SimNetwork;
  readonly #nodes: SimNode[] = [];
  readonly #workload: Workload;
  readonly #faults: Faults;
  readonly #operator: Operator | null;
  readonly #roles: Map<NodeId, string> = new Map();
  #steps = 0;
  #isAtRest = false;

  constructor(options: SimOptions) {
    this.#seed = options.seed;
    this.#random = new SeededRandom(options.seed);
    this.#scenario = scenarioOf(this.#fork(), options);
    this.#trace = new Trace(this.#time, options.write ?? null, (id) => this.#name(id));
    options.write?.(`seed ${options.seed}: ${describeScenario(this.#scenario)}`);
    this.#invariants = new Invariants(this.#verdict, (id) => this.#name(id));
    this.#network = new SimNetwork(
      this.#time,
      this.#fork(),
      { ...this.#scenario.network },
      this.#invariants,
      this.#trace,
    );
    this.#makeNodes();
    const clients: ClientWorld = {
      time: this.#time,
      random: this.#fork(),
      trace: this.#trace,
      served: () => this.#nodes.filter((node) => node.state === "up"),
    };
    this.#workload = new Workload(clients, this.#verdict, this.#scenario);
    const faultsRandom = this.#fork();
    this.#faults = new Faults(
      {
        time: this.#time,
        random: faultsRandom,
        network: this.#network,
        trace: this.#trace,
        nodes: () => this.#live(),
        leader: () => this.#leader(),
      },
      this.#scenario,
    );
    const { changeMembersEveryMs } = this.#scenario;
    const operatorWorld: OperatorWorld = {
      ...clients,
      random: this.#fork(),
      nodes: () => this.#nodes,
      addNode: (name, id, membership) => this.#join(name, id, membership),
    };
    this.#operator =
      changeMembersEveryMs === null ? null : new Operator(operatorWorld, this.#workload.calls, changeMembersEveryMs);
  }

  async run(steps: number): Promise<void> {
    try {
      for (const node of this.#nodes) node.start();
      while (this.#steps < steps) await this.#step();
      this.#isAtRest = true;
      await this.#comeToRest();
      this.#invariants.checkAgreement();
      this.#workload.verify();
    } catch (error) {
      if (this.#verdict.violation === null) this.#verdict.broken("nothing is thrown", String(error), { cause: error });
      this.#trace.line("", () => `VIOLATION after ${this.#steps} steps: ${this.#verdict.violation!.message}`);
    }
  }

  result(): SimResult {
    return {
      seed: this.#seed,
      violation: this.#verdict.violation,
      steps: this.#steps,
      isAtRest: this.#isAtRest,
      simulatedMs: this.#time.nowMs,
      counts: {
        ...this.#invariants.counts,
        ...this.#network.counts,
        ...this.#workload.counts(),
        ...this.#faults.counts,
        ...this.#faults.cutCounts,
        ...sumOf(this.#nodes.map((node) => node.calls.counts)),
        ...(this.#operator?.counts ?? {}),
      },
    };
  }

  opened(_node: SimNode, parts: MemberParts): void {
    this.#invariants.opened(parts);
  }

  starting(node: SimNode, member: Member, parts: MemberParts): void {
    this.#trace.line(node.name, () => `is up at term ${parts.raft.term}, applied ${member.state.backend.appliedIndex}`);
    this.#invariants.started(member, parts);
  }

  openFailed(node: SimNode, error: unknown): void {
    if (error === this.#verdict.violation || this.#faults.memberFailed(node)) return;
    this.#verdict.broken("members start over what they stored", `${node.name}: ${error}`, { cause: error });
  }

  askVersions(from: SimNode, ids: readonly NodeId[], done: (versions: readonly (string | null)[]) => void): void {
    this.#time.after(
      2 * this.#network.pace.delayMs,
      () => done(ids.map((id) => (this.#network.isConnected(from.id, id) ? VERSION : null))),
      from.process,
    );
  }

  leaderLink(from: SimNode, process: SimProcess): LeaderLink {
    const reach = (urls: readonly string[]): (SimNode & { readonly requests: PeerRequests }) | null => {
      const asked = this.#nodes.find((node) => urls.includes(peerUrlOf(node.name)));
      if (asked === undefined || asked.state !== "up" || asked.requests === null) return null;
      const isReached = asked === from || this.#network.isConnected(from.id, asked.id);
      return isReached ? (asked as SimNode & { readonly requests: PeerRequests }) : null;
    };
    return simLeaderLink({ process }, { time: this.#time, delayMs: this.#scenario.network.delayMs, reach });
  }

  network(id: NodeId, host: Host, owner: PeerNetworkOwner): PeerNetwork {
    return this.#network.endpoint(id, host, owner);
  }

  ended(node: SimNode, process: SimProcess): void {
    this.#invariants.ended(node.id);
    this.#network.ended(node.id);
    this.#workload.processEnded(process);
    this.#roles.delete(node.id);
  }

  async #step(): Promise<void> {
    this.#steps++;
    try {
      if (!this.#time.step()) throw this.#verdict.broken("something always happens", "no event is left");
    } catch (error) {
      if (!(error instanceof ProcessEnded)) throw error;
    }
    if (this.#nodes.some((node) => node.state === "opening")) {
      for (let i = 0; i < OPENING_MICROTASKS; i++) await null;
    }
    for (const node of this.#nodes) {
      if (node.machine.isRemoved && !node.process.isEnded) {
        this.#trace.line(node.name, () => "ENDS, having been removed");
        node.kill();
      }
      const { failure } = node.machine;
      if (failure === null || node.process.isEnded) continue;
      if (!this.#faults.memberFailed(node)) {
        throw this.#verdict.broken("members do not fail", `${node.name}: ${failure.message}`, { cause: failure });
      }
    }
    this.#invariants.check();
    if (this.#verdict.violation !== null) throw this.#verdict.violation;
    if (this.#trace.isOn) this.#traceRoles();
  }

  async #comeToRest(): Promise<void> {
    this.#trace.line("", () => `ALL HEALS after ${this.#steps} steps`);
    this.#faults.stop();
    this.#workload.slowDown();
    const untilMs = this.#time.nowMs + REST_WITHIN_MS;
    await this.#until(untilMs, "a leader is elected once all is well", () => this.#leader() !== null);
    this.#operator?.stop();
    await this.#until(
      untilMs,
      "machines follow the membership once all is well",
      () => this.#operator?.isAtRest !== false,
    );
    this.#faults.stop();
    this.#workload.probe();
    await this.#until(untilMs, "every voter takes writes once all is well", () =>
      this.#live().every(
        (node) => node.state === "up" && (node.machine.member.isLearner || this.#workload.isProbed(node.name)),
      ),
    );
    this.#workload.stop();
    await this.#until(untilMs, "members and watchers catch up once all is well", () => this.#isAtOne());
  }

  async #until(untilMs: number, promise: string, isSo: () => boolean): Promise<void> {
    while (!isSo()) {
      if (this.#time.nowMs > untilMs) {
        throw this.#verdict.broken(
          promise,
          this.#live()
            .map((node) => this.#describe(node))
            .join("; "),
        );
      }
      await this.#step();
    }
  }

  /** Whether no client waits and all members have applied and compacted everything. */
  #isAtOne(): boolean {
    if (!this.#workload.isAtRest) return false;
    const up = this.#live();
    if (up.some((node) => node.state !== "up")) return false;
    // As in etcd, the hash of a store without keys covers what a compaction has not removed yet.
    if (up.some(({ machine }) => machine.member.state.store.pendingCompactions > 0)) return false;
    const index = up[0]!.machine.member.consensus.appliedIndex;
    return up.every(
      ({ machine }) =>
        machine.member.consensus.appliedIndex === index && machine.member.consensus.commitIndex === index,
    );
  }

  #leader(): SimNode | null {
    let found: SimNode | null = null;
    let foundTerm = -1;
    for (const node of this.#nodes) {
      const status = this.#invariants.status(node.id);
      if (status === null || status.role !== Role.Leader || status.term <= foundTerm) continue;
      found = node;
      foundTerm = status.term;
    }
    return found;
  }

  /** All nodes whose machines are not scrapped. */
  #live(): SimNode[] {
    return this.#nodes.filter((node) => node.state !== "retired");
  }

  #makeNodes(): void {
    const { memberCount } = this.#scenario;
    const names = Array.from({ length: memberCount }, (_each, at) => `m${at + 1}`);
    const urls = Object.fromEntries(names.map((name) => [name, peerUrlOf(name)]));
    for (const name of names) this.#addNode(name, identityOf(name, urls));
  }

  #join(name: string, id: NodeId, membership: Membership): void {
    const identity: Bootstrap = {
      kind: "join",
      memberId: id,
      clusterId: membership.clusterId,
      members: membership.members(),
      token: TOKEN,
    };
    this.#addNode(name, identity).start();
  }

  #addNode(name: string, identity: Bootstrap): SimNode {
    const { settings, segmentBytes, fileBytes, applyPace, clockDrift, machine } = this.#scenario;
    const random = this.#fork();
    const node = new SimNode(
      {
        name,
        settings: { ...settings, name },
        segmentBytes,
        fileBytes,
        applyPace,
        identity,
        pace: { ...machine },
        rate: 1 + clockDrift * (random.below(2001) / 1000 - 1),
      },
      this.#time,
      random,
      this,
    );
    this.#nodes.push(node);
    return node;
  }

  /** A random generator for one part, so that the numbers it draws do not change what the others draw. */
  #fork(): SeededRandom {
    return new SeededRandom(this.#random.below(2 ** 32));
  }

  #name(id: NodeId): string {
    return this.#nodes.find((node) => node.id === id)?.name ?? id.toString(16);
  }

  #describe(node: SimNode): string {
    const status = this.#invariants.status(node.id);
    if (status === null) return `${node.name} ${node.state}`;
    const { member } = node.machine;
    return `${node.name} ${roleName(status.role)} term ${status.term} commit ${member.consensus.commitIndex} applied ${member.consensus.appliedIndex} flushed ${member.state.backend.flushedIndex}`;
  }

  #traceRoles(): void {
    for (const node of this.#nodes) {
      const status = this.#invariants.status(node.id);
      if (status === null) continue;
      const text = `is ${roleName(status.role)} in term ${status.term}`;
      if (this.#roles.get(node.id) === text) continue;
      this.#roles.set(node.id, text);
      this.#trace.line(node.name, () => text);
    }
  }
}

function sumOf(all: readonly Readonly<Record<string, number>>[]): Record<string, number> {
  const total: Record<string, number> = {};
  for (const counts of all)
    for (const [name, count] of Object.entries(counts)) total[name] = (total[name] ?? 0) + count;
  return total;
}

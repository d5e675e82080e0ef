/**
 * A gray run: one gray failure on a calm cluster with default settings. Other runs check that such faults do no damage.
 * This one checks that clients hardly notice them, and that the members do not overreact.
 *
 *   the cluster forms ──▶ the client starts ──▶ the fault, for the seconds of the run spec ──▶ it heals
 */
import { Role } from "@quorate/raft";
import { type Actor, Checker } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import { isSettled } from "../faults/membership-scenarios.ts";
import { Nemesis } from "../faults/nemesis.ts";
import { MachineProvisioning } from "../operator/machine-provisioning.ts";
import { WitnessCommands } from "../operator/witness-commands.ts";
import { EqualState } from "../oracles/equal-state.ts";
import { LeaderRules } from "../oracles/leader-rules.ts";
import { Liveness } from "../oracles/liveness.ts";
import { WitnessRules } from "../oracles/witness-rules.ts";
import { badShareOf, RoundRobinClient, type Sample, samplesBetween } from "./round-robin-client.ts";
import { SCENARIOS, type Scenario } from "./scenarios.ts";
import { StatusOracle } from "./status-oracle.ts";

const FORMS_WITHIN_MS = 60_000;
/** The client runs for at least this long before the fault. */
const WARM_UP_MS = 3000;
/** Every period of this length has calls and watch events. */
const SAMPLED_WITHIN_MS = 1000;
const BAD_SHARE_MAX = 0.01;
const LEADER_CHANGES_MAX = 2;
const LEADER_CHANGES_WINDOW_MS = 600_000;

export function createGrayActors(cluster: Cluster): Actor[] {
  const nemesis = new Nemesis(cluster);
  const client = new RoundRobinClient(cluster);
  const status = new StatusOracle(cluster, client.attempts);
  return [
    new EqualState(cluster, cluster.ledger),
    new Liveness(cluster),
    new LeaderRules(cluster),
    new WitnessRules(cluster),
    new MachineProvisioning(cluster),
    nemesis,
    client,
    new GrayRun(cluster, nemesis, client, status),
    status,
  ];
}

class GrayRun extends Checker<Cluster> implements Actor {
  protected readonly oracle = "no-harm";
  readonly #scenario: Scenario = SCENARIOS[this.sim.spec.seed % SCENARIOS.length]!;
  readonly #witnessCommands: WitnessCommands = new WitnessCommands(this.cluster);
  readonly #nemesis: Nemesis;
  readonly #client: RoundRobinClient;
  readonly #status: StatusOracle;
  #victim: SimNode | null = null;
  #fromMs = Number.POSITIVE_INFINITY;
  #untilMs = Number.POSITIVE_INFINITY;
  #leader: SimNode | null = null;
  /** The simulated times at which the leader has changed since the fault began. */
  readonly #leaderChangesMs: number[] = [];

  constructor(cluster: Cluster, nemesis: Nemesis, client: RoundRobinClient, status: StatusOracle) {
    super(cluster);
    this.#nemesis = nemesis;
    this.#client = client;
    this.#status = status;
    client.onRefusal = (at) => this.#refused(at);
    this.#form();
  }

  delaysHealing(): boolean {
    return this.sim.time.nowMs < this.#untilMs;
  }

  afterEvent(node: SimNode): void {
    const isNewLeader = node !== this.#leader && node.raft.role === Role.Leader && node === this.cluster.leader();
    if (!isNewLeader) return;

    this.#leader = node;
    if (this.#victim === null) return;

    const { nowMs } = this.sim.time;
    this.#leaderChangesMs.push(nowMs);
    const recent = this.#leaderChangesMs.filter((atMs) => atMs > nowMs - LEADER_CHANGES_WINDOW_MS);
    if (recent.length <= LEADER_CHANGES_MAX) return;
    this.fail(
      "no fault causes more than two changes of leader in ten minutes",
      this.#describe(`at ${recent.map(Math.round)} ms`),
    );
  }

  verify(): void {
    this.#checkMasked(this.#client.calls, "under 1 % of the calls fail or take more than a second");
    this.#checkMasked(this.#client.watchEvents, "under 1 % of the watch events are more than a second late");

    const deposer = this.cluster.nodes.find(({ requests }) => requests!.selfReport().fitness?.deposed !== undefined);
    if (deposer === undefined) return;

    this.sim.count("slowLeadersDeposed");
    if (this.#scenario.isHarmless)
      this.fail("a harmless fault deposes no leader", this.#describe(`${deposer.name} does`));
  }

  /** Adds the witness or the learner, and waits until the preferred member leads. */
  #form(): void {
    const { cluster } = this;
    const { time, config, prngs } = this.sim;
    if (time.nowMs > FORMS_WITHIN_MS) this.fail("a cluster forms", cluster.describe(), "liveness");

    if (isSettled(cluster)) {
      const leader = cluster.leader()!;
      const { members, witness } = cluster.operator.history.latest;
      const voters = cluster.nodes.slice(0, config.memberCount);
      const lacksWitness = config.features.has("witness") && witness === null;
      const lacksLearner = config.features.has("learner") && members.length === voters.length;
      const isPreferred = voters.every((voter) => priorityOf(voter) <= priorityOf(leader));

      if (lacksWitness) this.#witnessCommands.run(leader, "/share");
      else if (lacksLearner) cluster.operator.requests.add(leader, "learner", true);
      else if (isPreferred) {
        this.#client.start(voters);
        this.#status.poll();
        time.after(WARM_UP_MS * prngs.get("gray failure").between(1, 2), () => this.#inject(voters));
        return;
      }
    }
    time.after(config.electionMs, () => this.#form());
  }

  #inject(voters: readonly SimNode[]): void {
    const { time, prngs, spec } = this.sim;
    const { fault, victim, lastsMs = spec.seconds * 1000 } = this.#scenario;
    const rng = prngs.get("gray failure");

    const suspicious = voters.find(({ member }) => member.fitness.report.suspectsLeader);
    if (suspicious !== undefined) this.fail("nobody suspects a healthy leader", `${suspicious.name} does`);

    this.#victim = victim === "leader" ? this.#leader : rng.pick(voters.filter((node) => node !== this.#leader));
    this.#fromMs = time.nowMs;
    this.#untilMs = time.nowMs + spec.seconds * 1000;
    this.#nemesis.injectFor(fault, this.#victim, rng, lastsMs);
  }

  #refused(at: SimNode): void {
    if (this.#scenario.isHarmless)
      this.fail("no member refuses calls under a harmless fault", this.#describe(`${at.name} does`));
  }

  #checkMasked(samples: readonly Sample[], rule: string): void {
    const { maskedAfterMs } = this.#scenario;
    if (maskedAfterMs === undefined) return;

    const judged = samplesBetween(samples, this.#fromMs + maskedAfterMs, this.#untilMs);
    const isLongEnough = this.#untilMs >= this.#fromMs + maskedAfterMs + SAMPLED_WITHIN_MS;
    if (isLongEnough && judged.length === 0) this.fail(rule, this.#describe("there are none"), "failover");
    if (badShareOf(judged) < BAD_SHARE_MAX) return;

    const bad = judged.filter(({ isBad }) => isBad);
    const names = new Set(bad.map(({ at }) => at.name));
    const seconds = new Set(
      bad.map(({ startMs }) => Math.floor((startMs - this.#fromMs) / 1000)).sort((a, b) => a - b),
    );
    const detail = `${bad.length} of ${judged.length} are bad, at ${[...names]}, in the fault's seconds ${[...seconds]}`;
    this.fail(rule, this.#describe(detail), "failover");
  }

  #describe(detail: string): string {
    const { fault, victim } = this.#scenario;
    return `${fault.name} of the ${victim} ${this.#victim?.name} from ${this.#fromMs.toFixed(0)} ms: ${detail}`;
  }
}

function priorityOf({ member }: SimNode): number {
  return member.options.leaderPriority ?? 0;
}

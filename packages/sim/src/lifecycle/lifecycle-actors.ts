/**
 * Creates the clients, operators, faults and oracles of a life-cycle run, from the features that its seed has drawn
 * (engine/features.ts). With the feature "workloads", a first stage gives the machines the clients, faults and oracles of
 * cluster-actors.ts, which need a cluster whose members keep their IDs.
 *
 * In the second stage, machines may become any member of any cluster. Random faults, changes of the cluster and the commands of the built-in CA overlap with each
 * other. Incidents happen one after another, and the operator resolves each before the next begins:
 *
 *   1. The changes pause. So do the random faults, until the cluster has settled.
 *   2. An incident happens.
 *   3. The operator follows the advice of `cluster status`, and the data is checked. All machines rejoin the cluster.
 *   4. The changes resume.
 *
 * The first incident always runs to completion, so a simulation may last longer than requested.
 */
import type { Actor, PendingCondition } from "../actor.ts";
import type { Prng } from "../engine/prng.ts";
import { ObserverProvisioning } from "../operator/observer-provisioning.ts";
import { WitnessCommands } from "../operator/witness-commands.ts";
import { BuiltInCa } from "../pki/pki-actors.ts";
import { PkiCluster } from "../pki/pki-cluster.ts";
import { AdviceOracle } from "./advice-oracle.ts";
import { ClusterChanges, MEMBERS_MAX } from "./cluster-changes.ts";
import type { Deployment } from "./deployment.ts";
import { chooseIncident, faultyBootstrap, type Incident } from "./incidents.ts";
import { Operator } from "./operator.ts";
import { RaftOracles } from "./raft-oracles.ts";
import { RandomFaults } from "./random-faults.ts";
import { SilentLossOracle } from "./silent-loss-oracle.ts";
import { SplitBrainOracle } from "./split-brain-oracle.ts";
import { Writers } from "./write-clients.ts";

const INCIDENTS_MAX = 3;
/** The longest time before an incident in which the random faults, changes and commands run alone. */
const GAP_MS_MAX = 6000;

/** Returns the functions that create the actors of each stage. `workloads` creates those of a run without servers. */
export function stagesOf(deployment: Deployment, workloads: () => Actor[]): (() => Actor[])[] {
  const { sim, network, streams, serviceManager, calls, witnesses } = deployment;
  const { features, electionMs } = sim.config;
  const cluster = new PkiCluster(deployment);
  const first = (): Actor[] => {
    const commands = new WitnessCommands(deployment);
    const addWitness = (): boolean => {
      const leader = deployment.leader();
      if (leader?.machine.isReady) commands.run(leader, "/share");
      return deployment.operator.history.latest.witness === null && sim.phase === "faults";
    };
    if (features.has("witness")) sim.every("witness", electionMs / 4, addWitness);
    return workloads();
  };
  const second = (): Actor[] => {
    if (deployment.operator.history.latest.witness !== null) sim.count("witnessesAdded");
    for (const node of deployment.runningNodes()) node.kill();
    deployment.keepOnly(network, streams, serviceManager, calls, cluster);
    witnesses.onWrite = witnesses.onDelete = () => {};
    sim.beginStage();
    return createLifecycleActors(cluster);
  };
  return features.has("workloads") ? [first, second] : [second];
}

function createLifecycleActors(cluster: PkiCluster): Actor[] {
  const { sim, deployment } = cluster;
  const { all } = deployment;
  const { features } = sim.config;
  const raft = new RaftOracles(deployment);
  if (sim.hasObservers) new ObserverProvisioning(deployment);
  deployment.every("observerCrashes", sim.hasObservers ? [0, 4000] : [0], (rng) => {
    const machine = rng.pickIfAny(deployment.observerMachines);
    if (machine === null) return;
    machine.crashesLeft = rng.below(2);
    deployment.serviceManager.end(machine.node, "crash", rng.between(0, sim.config.electionMs));
  });
  const faults = new RandomFaults(cluster);
  const ca = features.has("ca") ? new BuiltInCa(cluster, faults) : null;
  const writers = new Writers(deployment);
  new SplitBrainOracle(deployment, writers);
  const loss = new SilentLossOracle(deployment, writers);
  const operator = new Operator(deployment, writers, loss);
  const changes = new ClusterChanges(cluster, ca, faults, operator);
  const advice = new AdviceOracle(deployment, operator, changes, loss);
  const completeQuorum = (mayUseWitness: boolean, rng: Prng): Promise<void> =>
    changes.completeQuorum(mayUseWitness && features.has("witness"), rng, () => advice.settle());
  for (const feature of features) sim.count(feature);
  if (features.has("changes")) {
    deployment.every("members", [0, 1000, 1000], (rng) => changes.change(rng.pick(["add", "remove"] as const), rng));
    deployment.every("recoveries", [0, 0, 6000], (rng) =>
      changes.change(rng.pick(["restore", "rescue"] as const), rng),
    );
  }
  const beganMs = sim.time.nowMs;
  let hasIncidents = features.has("incidents");

  let resumeFaults = (): void => {};

  /** Runs `work` without changes. Random faults and commands of the CA happen only within its incident. */
  const undisturbed = async (work: () => Promise<void>): Promise<void> => {
    resumeFaults = faults.pause("all");
    if (changes.isBusy) await deployment.until("a change of the cluster ends", () => !changes.isBusy);
    changes.isBusy = writers.isBusy = true;
    cluster.takesCommands = () => false;
    // A join token would expire by a wrong clock.
    for (const { node } of all) node.clock.wallAheadMs = 0;
    await work();
    cluster.takesCommands = () => true;
    writers.isBusy = features.has("steadyWrites");
    changes.isBusy = false;
    resumeFaults();
  };

  const says = (): string => `; ${JSON.stringify(ca?.pending())}`;
  const caConverges = () => deployment.until("the hosts of the CA converge", () => !ca?.pending(), says);

  const settle = async (): Promise<void> => {
    await deployment.until("the commands of the CA end", () => cluster.commandCount === 0);
    await advice.settle();
    await caConverges();
  };

  const runIncident = async ({ run, commands }: Pick<Incident, "run" | "commands">, rng: Prng): Promise<void> => {
    const ranks = new Map(all.map((machine) => [machine, rng.below(1000)]));
    const machines = all.toSorted((a, b) => ranks.get(a)! - ranks.get(b)!);
    const pause = (timeouts: number): Promise<void> =>
      deployment.sleep(rng.between(0, timeouts * sim.config.electionMs));
    for (const machine of all) machine.crashesLeft = rng.pick([0, 0, 1, 3]);
    const oldId = all[0]!.server?.clusterId ?? "";
    cluster.takesCommands = ({ machine: { serving } }) => {
      if (commands !== "afterRecovery") return commands === "always";
      if (serving?.replaces.includes(oldId)) return true;
      return features.has("caChangesBeforeRecovery") && !cluster.replacedMs.has(oldId);
    };
    faults.isIncident = true;
    resumeFaults();
    const [victim, ...others] = machines;
    await run({ deployment, operator, writers, faults, loss, rng, machines, victim: victim!, others, pause });
    cluster.takesCommands = () => false;
    await settle();
    resumeFaults = faults.pause("all");
    faults.isIncident = false;
    for (const machine of all) machine.isFailureAllowed = () => false;
    for (const machine of all) machine.crashesLeft = 0;
  };

  const runIncidents = async (): Promise<void> => {
    await undisturbed(async () => {
      await deployment.sleep(0);
      const bootstrap = features.has("secret") && !features.has("workloads") ? sim.step("bootstrap") : null;
      await (bootstrap === null ? settle() : runIncident({ run: faultyBootstrap }, bootstrap));
      await completeQuorum(true, sim.prngs.get("quorums"));
    });
    const hasGaps = ca !== null || features.has("randomFaults") || features.has("changes");
    const untilMs = beganMs + sim.spec.seconds * 1000;
    for (let count = 0; count < INCIDENTS_MAX && (count === 0 || sim.time.nowMs < untilMs); count++) {
      const rng = sim.step("incidents");
      if (rng === null || all.length > MEMBERS_MAX) continue;
      const incident = chooseIncident(rng);
      if (hasGaps) await deployment.sleep(sim.prngs.get("gaps").between(0, GAP_MS_MAX));
      await undisturbed(async () => {
        // The end of the faults starts all stopped machines in the next event.
        await (hasGaps ? settle() : deployment.sleep(0));
        await completeQuorum(incident.needsOddCount !== true, rng);
        await caConverges();
        sim.trace.line("", () => `INCIDENT ${incident.name}`);
        sim.count(incident.name);
        if (incident.keepsDisks !== true) raft.endChecks();
        if (sim.config.network.delayMs >= 250) sim.count("incidentsOnSlowLinks");
        await runIncident(incident, rng);
      });
    }
    hasIncidents = false;
  };
  if (hasIncidents) deployment.watch(runIncidents());

  // The writes since the last incident are checked after the faults have healed. Each wait of that check has its own limit.
  let lastCheck: PendingCondition | null = null;
  const heal = (): void => {
    if (!features.has("steadyWrites")) return;
    lastCheck = { oracle: "liveness", rule: "the last check ends", detail: "", extensionMs: Number.POSITIVE_INFINITY };
    const done = (): void => {
      lastCheck = null;
    };
    deployment.watch(advice.settle().then(done));
  };
  const pendingForService = (): PendingCondition | null => {
    const late = all
      .flatMap(({ running }) => running?.member.state.lessor.leases() ?? [])
      .find((id) => writers.shortLeases.has(id));
    return lastCheck ?? (late ? { oracle: "no-lease-late", rule: "leases expire", detail: `not ${late}` } : null);
  };
  const own = { delaysHealing: () => hasIncidents || changes.isBusy, heal, pendingForService };
  return [faults, own, ...(ca === null ? [] : [ca])];
}

/**
 * Creates the clients, operator and checkers of a life-cycle run (a simulation of restores, cloned VMs and similar
 * incidents). Incidents happen one after another, and the operator resolves each before the next begins:
 *
 *   1. The cluster bootstraps and settles.
 *   2. An incident happens. Once only one cluster remains, its data is checked.
 *   3. The operator copies missing writes into that cluster (`cluster merge`), and all machines rejoin it.
 *   4. The data is checked again, and the next incident begins.
 *
 * The first incident always runs to completion, so a simulation may last longer than requested.
 */
import type { Actor } from "../actor.ts";
import type { Prng } from "../engine/prng.ts";
import type { Deployment } from "./deployment.ts";
import { chooseIncident, faultyBootstrap, type IncidentContext } from "./incidents.ts";
import { Operator } from "./operator.ts";
import { SilentLossOracle } from "./silent-loss-oracle.ts";
import { SplitBrainOracle } from "./split-brain-oracle.ts";
import { Writers } from "./write-clients.ts";

const INCIDENTS_MAX = 3;

export function createLifecycleActors(deployment: Deployment): Actor[] {
  const { sim, all } = deployment;
  const writers = new Writers(deployment);
  new SplitBrainOracle(deployment, writers);
  const operator = new Operator(deployment, writers, new SilentLossOracle(deployment, writers));
  let isBusy = true;

  const runIncident = async (run: (context: IncidentContext) => Promise<void>, rng: Prng): Promise<void> => {
    const ranks = new Map(all.map((machine) => [machine, rng.below(1000)]));
    const machines = all.toSorted((a, b) => ranks.get(a)! - ranks.get(b)!);
    const pause = (timeouts: number): Promise<void> =>
      deployment.sleep(rng.between(0, timeouts * sim.config.electionMs));
    for (const machine of all) machine.crashesLeft = rng.pick([0, 0, 1, 3]);
    await run({ deployment, operator, writers, rng, machines, pause });
    await operator.settle();
    for (const machine of all) machine.isFailureAllowed = () => false;
  };

  const runIncidents = async (): Promise<void> => {
    await deployment.sleep(0);
    writers.isBusy = true;
    const bootstrap = deployment.admission === "secret" ? sim.step("bootstrap") : null;
    await (bootstrap === null ? operator.settle() : runIncident(faultyBootstrap, bootstrap));
    for (let count = 0; count < INCIDENTS_MAX && sim.phase === "faults"; count++) {
      // Stop if a clone has joined as an additional member: the incidents need an odd number of machines.
      if (all.length % 2 === 0) break;
      const rng = sim.step("incidents");
      if (rng === null) continue;
      const { name, run } = chooseIncident(rng);
      isBusy = writers.isBusy = true;
      sim.trace.line("", () => `INCIDENT ${name}`);
      sim.count(name);
      if (sim.config.network.delayMs >= 250) sim.count("incidentsOnSlowLinks");
      await runIncident(run, rng);
      // Pause between incidents, so that the simulation loop can end the fault phase if the phase's time is over.
      isBusy = writers.isBusy = false;
      await deployment.sleep(sim.config.heartbeatMs);
    }
    isBusy = writers.isBusy = false;
  };
  deployment.watch(runIncidents());
  return [{ delaysHealing: () => isBusy }];
}

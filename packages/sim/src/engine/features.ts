/**
 * The features of a life-cycle run. Each seed draws each of them independently (swarm testing), so that runs combine
 * features for which nobody has written a scenario. Actors draw their own rates, which may be zero.
 */
import type { PrngRegistry } from "./prng.ts";

/** For each feature, one in how many seeds has it. */
const ONE_IN = {
  ca: 2,
  secret: 3,
  witness: 3,
  priorities: 2,
  unequalTimeouts: 2,
  steadyWrites: 2,
  randomFaults: 2,
  changes: 2,
  observers: 2,
  workloads: 2,
  backups: 2,
  caChangesBeforeRecovery: 2,
};

export type Feature = keyof typeof ONE_IN | "incidents" | "learner";

/** The draw of `--theme pki`, which spends all its work on revocation and CA rotation. */
export const PKI_FEATURES: ReadonlySet<Feature> = new Set(["ca", "randomFaults", "changes"]);

export function drawFeatures(prngs: PrngRegistry): ReadonlySet<Feature> {
  const drawn = Object.entries(ONE_IN).filter(([name, times]) => prngs.forStep(`has ${name}`, 0).oneIn(times));
  return new Set([...drawn.map(([name]) => name as Feature), "incidents"]);
}

/** Returns the name of the event counter for one kind of an event, such as "revokedToken". */
export function counterOf(event: string, kind: string): string {
  return event + kind[0]!.toUpperCase() + kind.slice(1);
}

/** The event counters that show that a feature has occurred in a run. */
const COUNTERS =
  `ca secret witnessesAdded observersAdded backupsSaved priorities unequalTimeouts workloads faultsInjected
  membersAdded rescuesOnMachines restoresOnMachines forcedStart revocations rotationsBegun`.split(/\s+/);

/** Returns a table of how many of these life-cycle runs had each pair of features. */
export function describePairs(runs: readonly Readonly<Record<string, number>>[]): string {
  const cell = (a: string, b: string): string => `${runs.filter((run) => a in run && b in run).length}`.padStart(5);
  const row = (name: string, at: number): string =>
    `${name.padEnd(20)}${COUNTERS.slice(0, at + 1).reduce((text, other) => text + cell(name, other), "")}`;
  return ["life-cycle runs with both features; the columns are in the order of the rows:", ...COUNTERS.map(row)].join(
    "\n",
  );
}

/** Creates the simulator's cluster with a member's default timeouts, and without any random fault. */
import { Cluster } from "../../../packages/sim/src/cluster/cluster.ts";
import type { RunConfig } from "../../../packages/sim/src/engine/run-config.ts";
import { runSpecOf } from "../../../packages/sim/src/engine/run-spec.ts";
import { SimRun } from "../../../packages/sim/src/engine/simulation-run.ts";
import { EqualState } from "../../../packages/sim/src/oracles/equal-state.ts";
import { WitnessRules } from "../../../packages/sim/src/oracles/witness-rules.ts";
import { REQUEST_BYTES_MAX } from "../limits.ts";
import type { Topology } from "../protocol.ts";

const SEED = 1;
/** Slow enough to be seen, and within the ten round trips per election timeout that the diagnosis advises. */
export const LINK_MS = 45;
export const CLIENT_PORT = 2379;

const CONFIG: Omit<RunConfig, "memberCount"> = {
  profile: "everything",
  isExtreme: false,
  features: new Set(),
  hasServers: false,
  heartbeatMs: 100,
  electionMs: 1000,
  settings: {
    flushIntervalMs: 1000,
    snapshotCount: 100,
    snapshotCatchupEntries: 50,
    maxRequestBytes: REQUEST_BYTES_MAX,
  },
  raftLimits: {},
  segmentBytes: 256 * 1024,
  fileBytes: 64 * 1024,
  applyBudget: 4096,
  snapshotHoldMs: 30_000,
  watchLimits: {},
  streamLimits: undefined,
  network: {
    delayMs: LINK_MS,
    jitter: 0,
    lostOneIn: 0,
    duplicatedOneIn: 0,
    reorderedOneIn: 0,
    lateOneIn: 0,
    lateMs: 0,
    snapshotBrokenOneIn: 0,
  },
  machine: { turnMs: 0.05, diskMs: 2, storageMs: 5, stallOneIn: 0 },
  clockDrift: 0,
};

/** The cluster brings the oracles of Raft and of durability. Its members are not started yet. */
export function createCluster(topology: Topology): Cluster {
  const sim = new SimRun(runSpecOf(SEED), null, null, { ...CONFIG, memberCount: topology === "witness" ? 2 : 3 });
  sim.phase = "healing";
  const cluster = new Cluster(sim);
  new EqualState(cluster, cluster.ledger);
  new WitnessRules(cluster);
  for (const { machine, name } of cluster.nodes) {
    machine.settings = { ...machine.settings, advertiseClientUrls: [`http://${endpointOf(name)}`] };
  }
  return cluster;
}

export function endpointOf(name: string): string {
  return `${name}:${CLIENT_PORT}`;
}

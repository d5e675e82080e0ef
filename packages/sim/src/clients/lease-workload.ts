/**
 * Creates the simulated lease, lock and election clients, and the checkers for them. Simulation runs that focus on
 * leases get many such clients, and some other runs get a few.
 */
import type { Actor, PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { writeIntervalMsOf } from "../engine/run-config.ts";
import { LeaseScenarios } from "../faults/lease-scenarios.ts";
import type { Nemesis } from "../faults/nemesis.ts";
import { AppliedRequests } from "../oracles/applied-requests.ts";
import { LeaderAvailability } from "../oracles/leader-availability.ts";
import { AWAITED_TTL_SECONDS, LeaseDeadlines } from "../oracles/lease-deadlines.ts";
import { LeaseLifetimes } from "../oracles/lease-lifetimes.ts";
import { ELECTION, LOCK, LockQueues } from "../oracles/lock-queues.ts";
import { History, LEASED_PREFIX } from "../oracles/strict-serializability.ts";
import { LeaseCalls, type LeaseOracles } from "./lease-calls.ts";
import { LeaseClient } from "./lease-client.ts";
import { LockClient } from "./lock-client.ts";

export function leaseActorsOf(cluster: Cluster, nemesis: Nemesis): Actor[] {
  const { prngs, config } = cluster.sim;
  const isAboutLeases = config.profile === "leases";
  const hasLeases =
    config.profile === "everything" ||
    prngs.parameter("leases", [true, config.profile === "witness", false, false, false]);
  // The lease oracles assume one election timeout, on which the minimum TTL depends.
  if ((!isAboutLeases && !hasLeases) || config.features.has("unequalTimeouts")) return [];
  const requests = new AppliedRequests(cluster);
  const leader = new LeaderAvailability(cluster);
  const lifetimes = new LeaseLifetimes(cluster, requests, leader);
  const deadlines = new LeaseDeadlines(cluster, requests, lifetimes, leader);
  const queues = new LockQueues(cluster, lifetimes, leader);
  const history = new History(cluster.ledger, cluster.sim.verdict, LEASED_PREFIX);
  const oracles = { lifetimes, deadlines, leader, history };
  const everyMs = writeIntervalMsOf(config) * (isAboutLeases ? 1 : 2);
  for (let number = isAboutLeases ? 3 : 1; number > 0; number--) new LeaseClient(number, cluster, oracles, everyMs);
  addLeaseBurst(cluster, oracles);
  const queue = prngs.parameter("queue", [LOCK, ELECTION] as const);
  const lockClients = (isAboutLeases ? ["s1", "s2", "s3"] : ["s1", "s2"]).map(
    (name) => new LockClient(cluster, oracles, queues, { name, queue, everyMs: 2 * everyMs }),
  );
  // If the other clients contend for the lock, add one client that is the only candidate in the election.
  if (isAboutLeases && queue === LOCK) {
    const options = { name: "s4", queue: ELECTION, everyMs: 2 * everyMs, resignsEarly: true } as const;
    lockClients.push(new LockClient(cluster, oracles, queues, options));
  }
  return [
    history,
    lifetimes,
    deadlines,
    queues,
    ...lockClients,
    longLeaseRevokerOf(cluster, oracles),
    new LeaseScenarios(cluster, nemesis, oracles),
  ];
}

/**
 * Revokes the leases with long TTLs after the clients have stopped. Otherwise their periodic lease checkpoints would
 * keep the cluster from becoming idle.
 */
function longLeaseRevokerOf(cluster: Cluster, oracles: LeaseOracles): Actor {
  const calls = new LeaseCalls("tidy", cluster, oracles);
  let nextMs = 0;
  const pendingForQuiescence = (): PendingCondition | null => {
    const { time, config } = cluster.sim;
    const at = cluster.leader();
    if (at === null) return null;
    const { lessor } = at.member.state;
    const long = lessor.leases().filter((id) => lessor.timeToLive(id)!.grantedTtlSeconds > AWAITED_TTL_SECONDS);
    if (long.length === 0) return null;
    if (time.nowMs >= nextMs) {
      nextMs = time.nowMs + 2 * config.electionMs;
      for (const id of long) calls.revoke(at, id);
    }
    return { oracle: "liveness", rule: "leases can be revoked after the faults heal", detail: `lease ${long[0]}` };
  };
  return { pendingForQuiescence };
}

/** In some runs, grants a single burst of many leases, which are never renewed. */
function addLeaseBurst(cluster: Cluster, oracles: LeaseOracles): void {
  const { sim } = cluster;
  const { prngs, config } = sim;
  // Use a large burst only if the members work in large batches. Members that replicate or apply one entry at a time
  // would need the rest of the run to process a thousand leases.
  const hasLargeBatches = config.applyBudget > 100 && Object.keys(config.raftLimits).length === 0;
  const size = prngs.parameter("crowd", hasLargeBatches ? [520, 520, 520, 520, 1010] : [0, 0, 20]);
  const calls = new LeaseCalls("crowd", cluster, oracles);
  if (size === 0 || config.profile === "witness") return;
  sim.every("crowd", 2 * config.electionMs, () => {
    const at = cluster.leader();
    if (at === null) return true;
    for (let i = 0; i < size; i++) calls.grant(at, 0n, 1, () => {});
    sim.count("leaseCrowds");
    return false;
  });
}

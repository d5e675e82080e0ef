/** Scenarios that inject a failure which a cluster with a witness must survive, and check that writes resume in time. */
import { probe } from "../clients/liveness-probe.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Fault } from "./fault.ts";
import { type Scenario, type Script, scenarioFault } from "./witness-scenario.ts";

const RESUMES_WITHIN_TIMEOUTS = 3;
/** With four voters, the two that remain can split their votes any number of times. */
const SPLIT_VOTES_TIMEOUTS = 40;
const FAILURES = ["crash", "pause", "isolation", "partition", "witness outage"] as const;

/** One failure hits the witness, half of the voters, or the link between the halves. */
export const FAILOVER_CHECK: Fault = scenarioFault("failover", function* (scenario) {
  const { cluster, rng, voters, atEnd } = scenario;
  const { sim, witnesses } = cluster;
  const others = [...voters];
  const half: SimNode[] = [];
  while (half.length < others.length) half.push(...others.splice(rng.below(others.length), 1));
  const failure = rng.pick(FAILURES);
  const what = failure === "witness outage" ? failure : `${failure} of ${half.map(({ name }) => name).join(" ")}`;
  sim.trace.line("", () => `FAILOVER CHECK: ${what}`);
  if (failure === "witness outage") {
    atEnd(witnesses.intercept(() => true));
    // The members need a while to notice the outage, and must accept writes afterwards too.
    yield rng.between(0, 8 * sim.config.electionMs);
    return yield* expectWrite(scenario, voters, what);
  }
  if (failure === "crash") scenario.crash(...half);
  else if (failure === "pause") {
    for (const { process } of half) {
      process.suspend(false);
      atEnd(() => process.resume());
    }
  } else {
    scenario.partition(half, others);
    if (failure === "isolation") atEnd(witnesses.intercept(({ node }) => half.includes(node)));
  }
  yield* expectWrite(scenario, failure === "partition" ? voters : others, what);
});

/** Two of four voters fail. The leader engages the witness, and restarts without an entry that its follower has. */
export const FOLLOWER_AHEAD: Fault = scenarioFault("followerAhead", function* (scenario) {
  const { cluster, voters, leader, follower } = scenario;
  const lastIndexOf = ({ id }: SimNode): number => cluster.durability.logOf(id)!.lastIndex;
  scenario.crash(...voters.filter((node) => node !== leader && node !== follower));
  yield* scenario.write(leader);
  const restoreDisk = (): void => {
    leader.timing.diskMs = cluster.sim.config.machine.diskMs;
  };
  scenario.atEnd(restoreDisk);
  leader.timing.diskMs = cluster.sim.config.electionMs;
  probe(cluster, leader, () => {});
  yield* scenario.until(() => lastIndexOf(follower) > lastIndexOf(leader));
  scenario.crash(leader);
  restoreDisk();
  scenario.start(leader);
  yield* expectWrite(scenario, [follower], `restart of ${leader.name}`);
});

function* expectWrite(scenario: Scenario, nodes: readonly SimNode[], what: string): Script {
  const { cluster, voters } = scenario;
  const limitMs = limitMsOf(cluster, voters.length);
  if (yield* scenario.acceptsWrite(nodes, limitMs)) return cluster.sim.count("failoversServed");
  const rule = "writes resume in time when half of the voters or the witness fails";
  throw cluster.sim.verdict.violate(
    "liveness",
    rule,
    `${limitMs.toFixed(0)} ms after the ${what}: ${cluster.describe()}`,
  );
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

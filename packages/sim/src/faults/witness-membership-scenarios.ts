/** Scenarios in which two voters with a witness are asked for a membership change at a bad time. */
import { probe } from "../clients/liveness-probe.ts";
import { peerUrlOf, type SimNode } from "../cluster/node.ts";
import { votersOf } from "../oracles/member-history.ts";
import type { Fault } from "./fault.ts";
import { type Scenario, type Script, scenarioFault } from "./witness-scenario.ts";

/** A probe's entry has at least this size. */
const PROBE_BYTES = 16;
/** After this additional time, the members have been connected long enough for the strict reconfiguration check. */
const CONNECTED_MS = 2500;
const JOIN_TIMEOUTS = 5;
const CHANGE_ATTEMPTS = 10;

export const RESIZE_SCENARIOS: readonly Fault[] = [leaderLeaves, leaderLeavesUnheard, newVoterDecides].map(
  scenarioFault,
);
/** Only for runs that limit the size of uncommitted entries. */
export const CHANGE_DROPPED: Fault = scenarioFault(changeDropped);

/** The leader is removed before it can release the witness. */
function* leaderLeaves(scenario: Scenario): Script {
  const { cluster, leader, follower } = scenario;
  const { operator, sim } = cluster;
  const heal = scenario.dropEntries(leader, follower);
  yield* scenario.write(leader);
  scenario.intercept(leader, ({ isWrite }) => isWrite);
  heal();
  yield* scenario.write(follower);
  operator.requests.remove(leader, leader.id);
  yield sim.config.electionMs;
  if (!follower.member.state.membership.isRemoved(leader.id)) yield "abandon";
  yield* continueAlone(scenario);
}

/** The leader applies its own removal, and is partitioned before the follower learns of the commit. */
function* leaderLeavesUnheard(scenario: Scenario): Script {
  const { cluster, witness, leader, follower, atEnd } = scenario;
  const { operator, network, sim } = cluster;
  // A removed leader steps down at its next quorum check. A check has just happened if no peer counts as active.
  const isPeerActive = (): boolean =>
    leader.state === "up" &&
    leader.member.consensus.progress.some(({ id, recentActive }) => id === follower.id && recentActive);
  const pollMs = Math.max(1, sim.config.network.delayMs);
  for (let leftMs = sim.config.electionMs; leftMs > 0 && isPeerActive(); leftMs -= pollMs) yield pollMs;
  if (cluster.leader() !== leader) yield "abandon";
  const { record } = witness;
  let isCut = false;
  const applying = (): void => {
    if (isCut || operator.history.latest.members.length > 1 || witness.record !== record) return;
    isCut = true;
    atEnd(network.stall(leader.id, follower.id));
  };
  atEnd(cluster.listen({ applying }));
  operator.requests.remove(leader, leader.id);
  yield sim.config.electionMs / 2;
  if (!isCut) yield "abandon";
  yield* continueAlone(scenario);
}

/**
 * The follower must serve without the removed leader. If it is the last voter, it is then asked to remove itself,
 * after which the liveness oracle still expects service.
 */
function* continueAlone(scenario: Scenario): Script {
  const { cluster, leader, follower } = scenario;
  const { history, requests } = cluster.operator;
  yield* scenario.expectWrite([follower], `removal of ${leader.name}`);
  if (votersOf(history.latest).length === 1) requests.remove(follower, follower.id);
}

/** A third voter joins. Before it has an entry, the follower fails and the leader restarts, and so needs its vote. */
function* newVoterDecides(scenario: Scenario): Script {
  const { cluster, leader, follower } = scenario;
  const { operator, network, sim } = cluster;
  const { term } = leader.raft;
  const name = operator.newName();
  const heals: (() => void)[] = [];
  const started = (node: SimNode): void => {
    if (node.name === name) heals.push(scenario.undoOnce(network.blackHole(leader.id, node.id, "dropsAll")));
  };
  const stopListening = scenario.undoOnce(cluster.listen({ started }));
  yield CONNECTED_MS;
  operator.requests.add(leader, name, false);
  for (let left = JOIN_TIMEOUTS; left > 0 && heals.length === 0; left--) yield sim.config.electionMs;
  yield* scenario.write(leader);
  if (heals.length === 0 || follower.raft.term !== term) yield "abandon";
  scenario.crash(leader, follower);
  stopListening();
  for (const heal of heals) heal();
  scenario.start(leader);
  yield* scenario.expectWrite([leader], `crash of ${follower.name}`);
}

/** A burst of writes makes the leader drop a change. The operator repeats the change when the cluster is idle. */
function* changeDropped(scenario: Scenario): Script {
  const { cluster, leader, follower } = scenario;
  const { history, requests } = cluster.operator;
  const { config, verdict } = cluster.sim;
  const request = (): void => requests.update(leader, leader.id, [peerUrlOf(leader.name)]);
  const { index } = history.latest;
  const resume = scenario.undoOnce(cluster.network.stall(follower.id, leader.id));
  for (let left = config.raftLimits.maxUncommittedSizeBytes!; left > 0; left -= PROBE_BYTES) probe(cluster, leader);
  yield config.heartbeatMs / 2;
  request();
  yield config.heartbeatMs / 2;
  resume();
  for (let left = CHANGE_ATTEMPTS; left > 0; left--) {
    yield* scenario.wait(2);
    if (history.latest.index > index) return;
    request();
  }
  throw verdict.violate("liveness", "an idle, healthy cluster accepts a change of members", cluster.describe());
}

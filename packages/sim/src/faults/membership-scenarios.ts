/**
 * Scripted membership scenarios. They run at the start of some simulations that focus on membership, before any other
 * fault or client call. They need states that random faults seldom produce: a cluster of only one or two voters, or
 * connections that are old enough for etcd's strict reconfiguration check to count them.
 *
 * If the cluster gets stuck, the scenario is abandoned, and the simulator's checkers report the problem after all faults
 * heal.
 */
import { EntryType } from "@quorate/raft";
import { probe } from "../clients/liveness-probe.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import { LINK_HEARTBEAT_MS } from "../cluster/peer-endpoint.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import type { Fault, FaultContext } from "./fault.ts";

/** A scenario is a generator that yields each condition that it waits for. */
type MembershipScenario = Generator<() => boolean, void>;

/** A scenario is abandoned after waiting this long for one condition. */
const TIMEOUT_MS = 15_000;
/**
 * How long to wait until etcd's strict reconfiguration check treats a peer as connected. The check requires a
 * connection to be 5 s old. This wait is longer, because a member's clock might run slow.
 */
const STEADY_AFTER_MS = 6200;
/**
 * A fault in these scenarios lasts MISHAP_TIMEOUTS election timeouts, but at least MISHAP_MS_MIN. It must last that
 * long because a leader takes up to two election timeouts to notice a lost quorum, and a removed member exits one
 * second after it learns of its removal.
 */
const MISHAP_TIMEOUTS = 3;
const MISHAP_MS_MIN = 1500;
/**
 * The number of rounds in which the cluster grows to two voters and shrinks back to one. This many rounds cover every
 * variant of adding and removing a voter.
 */
const ROUNDS = 13;

/** The ways to grow to two voters: promote the learner, or add a voter while the learner lags or has an empty log. */
const GROWTHS = ["promoted", "lagging", "empty"] as const;
/**
 * The ways to remove one of two voters. "unsent": the follower does not receive the entry. "untold": the follower does
 * not learn of the commit. "forgotten": the remaining voter loses the commit in a power failure.
 */
const REMOVALS = [
  { of: "leader", mishap: "unsent" },
  { of: "leader", mishap: "forgotten" },
  { of: "follower", mishap: "unsent" },
  { of: "leader", mishap: "untold" },
  { of: "follower", mishap: "forgotten" },
] as const;

/** Returns the scenario that runs at the start of this run, or null if there is none. */
export function initialScenarioOf({ prngs, config }: SimRun): Fault | null {
  if (config.profile !== "members") return null;

  const truncatesSoon = config.settings.snapshotCount! <= 20 && config.settings.snapshotCatchupEntries! <= 10;
  if (truncatesSoon && prngs.parameter("opens with failed snapshots", [true, false, false]))
    return faultOf(failedSnapshots);

  if (config.settings.strictReconfigCheck !== true) {
    return prngs.parameter("opens with the smallest cluster", [true, false, false, false]) ? faultOf(smallest) : null;
  }
  const isSteady = config.memberCount === 3 && prngs.parameter("opens steadily", [true, true, false]);
  return isSteady ? faultOf(steady) : null;
}

function faultOf(scenarioOf: (context: FaultContext) => MembershipScenario): Fault {
  const context = (context: FaultContext): void => {
    const { time, config } = context.cluster.sim;
    const ends = [context.suspendFaults(), context.cluster.sim.pauseActors()];
    const scenario = scenarioOf(context);
    const wait = (isDue: () => boolean, untilMs: number): void => {
      if (isDue()) {
        const next = scenario.next();
        if (!next.done) return wait(next.value, time.nowMs + TIMEOUT_MS);
      } else if (time.nowMs < untilMs) {
        time.after(config.heartbeatMs, () => wait(isDue, untilMs));
        return;
      }
      scenario.return();
      for (const end of ends) end();
    };
    wait(() => true, 0);
  };
  return { name: `${scenarioOf.name}Opening`, profiles: [], inject: context };
}

/**
 * Crashes one of three voters after a quiet period, and then asks to add a fourth voter. etcd's strict reconfiguration
 * check must reject that request, but must allow the crashed voter to be replaced.
 */
function* steady({ cluster, rng, lastsMs }: FaultContext): MembershipScenario {
  const { operator, serviceManager, sim } = cluster;
  yield () => isSettled(cluster);
  yield elapsed(sim, STEADY_AFTER_MS);
  const victim = rng.pick(cluster.nodes);
  const at = rng.pickIfAny(operator.requests.reachable().filter((node) => node !== victim));
  if (at === null) return;
  serviceManager.end(victim, "crash", lastsMs + sim.config.electionMs);
  operator.requests.add(at, operator.newName(), false);
  yield () => operator.requests.waitingCount === 0;
  if (rng.oneIn(2) && operator.writeOff(victim)) operator.replace(victim);
}

/**
 * Lets every snapshot for a follower fail while its streams stay open, and checks when the sender counts it as connected,
 * as the strict reconfiguration check does. The follower then catches up from another leader, so that no successful
 * transfer or dial reactivates the first leader's link.
 */
function* failedSnapshots({ cluster }: FaultContext): MembershipScenario {
  const { network, operator, sim } = cluster;
  yield () => isSettled(cluster);
  const leader = cluster.leader()!;
  const { member, process } = leader;
  const [straggler, successor] = cluster.nodes.filter((node) => node !== leader) as [SimNode, SimNode];
  const isCounted = (): boolean => member.network.activeSinceMs(straggler.id) !== null;
  const detail = `${straggler.name}, as seen by ${leader.name}`;

  // Any exit would close the streams.
  const processes = [process, straggler.process];
  const isUndisturbed = (): boolean => processes.every(({ isEnded }) => !isEnded);

  // The leader keeps its log for a follower that responds. Without a pre-vote, one that hears nothing would depose it.
  const undos = [
    network.blackHole(leader.id, straggler.id, "dropsEntries"),
    network.blackHole(straggler.id, leader.id, "dropsAll"),
  ];
  const reconnect = (): void => {
    for (const undo of undos.splice(0)) undo();
  };
  network.conditions.snapshotBrokenOneIn = 1;
  try {
    yield () => {
      probe(cluster, leader);
      return member.consensus.needsSnapshot(straggler.id);
    };
    reconnect();
    yield () => !isCounted();

    // Only a response makes the leader try again. The pause stands for a transfer that takes long to fail.
    undos.push(network.blackHole(straggler.id, leader.id, "dropsAll"));
    const isOver = elapsed(sim, 2 * LINK_HEARTBEAT_MS);
    yield () => isOver() || isCounted();
    if (!isUndisturbed() || !member.consensus.needsSnapshot(straggler.id)) return;
    if (isCounted())
      throw sim.verdict.violate("membership", "a peer whose snapshots fail does not count as connected", detail);

    operator.requests.moveLeader(leader, successor.id);
    yield () => cluster.leader() === successor;
  } finally {
    reconnect();
    network.heal();
  }

  yield () => isSettled(cluster);
  const isOverdue = elapsed(sim, 2 * LINK_HEARTBEAT_MS);
  yield () => isOverdue() || isCounted();
  if (!isUndisturbed()) return;
  if (!isCounted()) throw sim.verdict.violate("membership", "a peer that has caught up counts as connected", detail);
  sim.count("linksRechecked");
}

/**
 * Shrinks the cluster to one voter, and then alternates between one and two voters, with a fault during each change.
 */
function* smallest(context: FaultContext): MembershipScenario {
  const { cluster, rng } = context;
  const { history, requests } = cluster.operator;
  let growth = rng.below(GROWTHS.length);
  let removal = rng.below(REMOVALS.length);
  for (let round = 0; round < ROUNDS; round++) {
    yield () => isSettled(cluster);
    const leader = cluster.leader()!;
    const before = history.latest;
    const learner = before.members.find((each) => each.isLearner);
    if (before.members.length === 1) yield* grow(context, leader, GROWTHS[growth++ % GROWTHS.length]!);
    else if (before.members.length === 2 && learner === undefined)
      yield* shrink(context, leader, REMOVALS[removal++ % REMOVALS.length]!);
    else {
      requests.remove(leader, (learner ?? rng.pick(before.members.filter(({ id }) => id !== leader.id))).id);
      yield () => history.latest !== before;
    }
  }
}

/**
 * Grows a single-voter cluster to two voters. First adds a learner. Then either promotes that learner or adds another
 * member as a voter, while the leader's outgoing messages are dropped.
 */
function* grow({ cluster }: FaultContext, leader: SimNode, growth: (typeof GROWTHS)[number]): MembershipScenario {
  const { operator } = cluster;
  const { history, requests } = operator;
  // Give newer machines names that sort earlier. A joining member queries its peers in URL order, so it then first asks
  // the newest member, whose state is the most stale.
  const newName = (): string => `l${100 - ++operator.nameCount}`;
  const isLeftEmpty = growth === "empty";
  const undos: (() => void)[] = [];
  const stopListening = cluster.listen({
    trigger(_node, name) {
      if (isLeftEmpty && undos.length === 0 && name === "add is committed") undos.push(dropOutbound(cluster, leader));
    },
  });
  try {
    const name = newName();
    requests.add(leader, name, true);
    yield () => cluster.runningMembers().some((node) => node.name === name) && (isLeftEmpty || isSettled(cluster));
    if (leader.state !== "up") return;
    if (!isLeftEmpty) undos.push(dropOutbound(cluster, leader));
    if (growth === "promoted") requests.promote(leader, history.latest.members.at(-1)!.id);
    else requests.add(leader, newName(), false);
    yield elapsed(cluster.sim, mishapMsOf(cluster.sim));
  } finally {
    stopListening();
    for (const undo of undos) undo();
  }
}

/** Removes one of two voters. */
function* shrink(
  { cluster, rng, later, undoLater }: FaultContext,
  leader: SimNode,
  { of, mishap }: (typeof REMOVALS)[number],
): MembershipScenario {
  const { network, operator, serviceManager, sim } = cluster;
  const follower = cluster
    .runningMembers()
    .find((node) => node !== leader && operator.history.member(node.id) !== undefined)!;
  const [removed, remaining] = of === "follower" ? [follower, leader] : [leader, follower];
  const undos = mishap === "unsent" ? [dropOutbound(cluster, leader)] : [];
  let isOver = false;
  const stopListening = cluster.listen({
    sent(node, { entries }) {
      if (mishap !== "untold" || node !== leader || entries.every(({ type }) => type === EntryType.Normal)) return;
      later(0, () => {
        if (isOver || undos.length > 0) return;
        undos.push(dropOutbound(cluster, leader));
        // A write that arrives before the follower's acknowledgment makes the leader's log longer than the follower's.
        undoLater(network.stall(follower.id, leader.id), sim.config.heartbeatMs);
        if (leader.state === "up") probe(cluster, leader);
      });
    },
    applying(node, { type }) {
      if (mishap !== "forgotten" || node !== remaining || type === EntryType.Normal) return;
      sim.trace.line(node.name, () => "DISK HANGS");
      undos.push(node.process.hangDisk(), node.process.hangStorage());
      later(rng.between(0, sim.config.electionMs), () => serviceManager.end(node, "crash", mishapMsOf(sim)));
    },
  });
  try {
    operator.requests.remove(leader, removed.id);
    yield elapsed(sim, mishapMsOf(sim));
  } finally {
    stopListening();
    isOver = true;
    for (const undo of undos) undo();
  }
}

/** Drops all messages from the node to the current members, until the returned function is called. */
function dropOutbound({ network, operator, sim }: Cluster, node: SimNode): () => void {
  sim.trace.line("", () => `LOST: all that ${node.name} sends`);
  const undos = operator.history.latest.members.map(({ id }) => network.blackHole(node.id, id, "dropsAll"));
  return () => {
    sim.trace.line("", () => `HEALED: what ${node.name} sends`);
    for (const undo of undos) undo();
  };
}

/** True if all members are serving, follow the same leader, and have applied its whole log. */
export function isSettled(cluster: Cluster): boolean {
  const { history, requests } = cluster.operator;
  const leader = cluster.leader();
  if (leader === null || history.member(leader.id) === undefined) return false;
  const caughtUp = requests
    .reachable()
    .filter(({ raft, member }) => raft.lead === leader.id && member.consensus.appliedIndex === leader.raft.lastIndex);
  return history.latest.members.every(({ id }) => caughtUp.some((node) => node.id === id));
}

function elapsed({ time }: SimRun, forMs: number): () => boolean {
  const untilMs = time.nowMs + forMs;
  return () => time.nowMs >= untilMs;
}

function mishapMsOf({ config }: SimRun): number {
  return Math.max(MISHAP_MS_MIN, MISHAP_TIMEOUTS * config.electionMs);
}

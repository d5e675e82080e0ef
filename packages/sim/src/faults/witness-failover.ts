/** Scenarios that inject a failure which a cluster with a witness must survive, and check that writes resume in time. */
import { MessageType, NO_NODE } from "@quorate/raft";
import { probe } from "../clients/liveness-probe.ts";
import type { SimNode } from "../cluster/node.ts";
import { isReleased } from "../oracles/witness-rules.ts";
import type { Fault } from "./fault.ts";
import { failOperation, type Scenario, type Script, scenarioFault } from "./witness-scenario.ts";

const RESUMES_WITHIN_TIMEOUTS = 3;
/** With four voters, the two that remain can split their votes any number of times. */
const SPLIT_VOTES_TIMEOUTS = 40;
/** A follower that stores this many entries per election timeout needs longer for the backlog than a write may take. */
const CATCH_UP_RATE = 3;
const BACKLOG_ENTRIES = 24;
const FAILURES = ["crash", "pause", "isolation", "partition", "witness outage"] as const;

/** One failure hits the witness, half of the voters, or the link between the halves. */
export const FAILOVER_CHECK: Fault = scenarioFault(function* failover(scenario) {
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
    return yield* scenario.expectWrite(voters, what, limitMsOf(scenario));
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
  yield* scenario.expectWrite(failure === "partition" ? voters : others, what, limitMsOf(scenario));
});

export const FAILOVER_SCENARIOS: readonly Fault[] = [
  slowFailover,
  survivorRestarts,
  failoverAfterRelease,
  readOvertaken,
  restartInOutage,
  slowCatchUp,
  followerCampaigns,
].map(scenarioFault);

export const FOUR_VOTER_SCENARIOS: readonly Fault[] = [followerAhead, entryReplaced].map(scenarioFault);

/** Two of four voters fail. The leader engages the witness, and restarts without an entry that its follower has. */
function* followerAhead(scenario: Scenario): Script {
  const { cluster, rng, voters, leader, follower } = scenario;
  const lastIndexOf = ({ id }: SimNode): number => cluster.durability.logOf(id)!.lastIndex;
  scenario.crash(...voters.filter((node) => node !== leader && node !== follower));
  yield* scenario.write(leader);
  // The leader may first step down with a last entry that is on no disk. A leader whose disk has hung for long stops its
  // ticks, so it has to lose its quorum earlier.
  const stepsDown = !rng.oneIn(4);
  yield* scenario.wait(1.5);
  const restoreResponses = scenario.undoOnce(cluster.network.blackHole(follower.id, leader.id, "dropsAll"));
  if (stepsDown) yield* scenario.wait(0.8);
  scenario.atEnd(leader.process.hangDisk());
  probe(cluster, leader);
  yield* scenario.until(() => lastIndexOf(follower) > lastIndexOf(leader));
  const heal = scenario.partition([leader], [follower]);
  if (stepsDown) {
    probe(cluster, leader);
    yield* scenario.wait(2);
  }
  scenario.crash(leader);
  heal();
  restoreResponses();
  scenario.start(leader);
  yield* scenario.expectWrite([follower], `restart of ${leader.name}`, limitMsOf(scenario));
}

/**
 * A second leader engages the witness, and replicates nothing. The first one returns, and replaces that leader's entry
 * with an older one. The member then lacks an entry that the record shows, but its disk is no old copy.
 */
function* entryReplaced(scenario: Scenario): Script {
  const { cluster, witness, voters, leader } = scenario;
  const { term } = leader.raft;
  const others = voters.filter((node) => node !== leader);
  const heals = others.flatMap((from) => others.flatMap((to) => (to === from ? [] : scenario.dropEntries(from, to))));
  heals.push(scenario.partition([leader], others));
  scenario.intercept(leader, failOperation);
  probe(cluster, leader);
  yield* scenario.until(() => witness.record.leaderTerm > term);
  const second = others.find(({ id }) => id === witness.record.leader)!;
  const [survivor, other] = others.filter((node) => node !== second) as [SimNode, SimNode];
  scenario.crash(second);
  yield* scenario.wait(0.5);
  for (const heal of heals) heal();
  yield* scenario.write(survivor);
  const stopTrimming = trimAppends(scenario, second, term);
  scenario.start(second);
  yield* scenario.until(() => {
    const log = cluster.durability.logOf(second.id)!;
    return log.termAt(log.lastIndex) === term;
  });
  scenario.crash(leader, other, second);
  stopTrimming();
  yield* scenario.wait(0.5);
  if (witness.record.leader !== second.id) yield "abandon";
  scenario.start(second);
  yield* scenario.expectWrite([survivor], `restart of ${second.name}`);
}

/**
 * From its next start, the member's log stops growing once it ends with an entry of `term`, as if the later entries had
 * been in messages that were lost. Returns the undo.
 */
function trimAppends(scenario: Scenario, node: SimNode, term: number): () => void {
  let isActive = true;
  const started = (each: SimNode): void => {
    if (each !== node) return;
    const { raft } = node;
    const step = raft.step.bind(raft);
    raft.step = (message) => {
      if (isActive && message.type === MessageType.App) {
        if (raft.lastEntryId.term === term) return;
        if (message.entries[0]?.term === term) message.entries = message.entries.filter((entry) => entry.term === term);
      }
      step(message);
    };
  };
  scenario.atEnd(scenario.cluster.listen({ started }));
  return scenario.undoOnce(() => {
    isActive = false;
  });
}

/** The leader fails while each write to the witness takes an election timeout. */
function* slowFailover(scenario: Scenario): Script {
  const { cluster, leader, follower } = scenario;
  const { time, config } = cluster.sim;
  scenario.intercept(follower, ({ isWrite, execute }) => {
    if (isWrite) time.after(config.electionMs / follower.clock.rate, execute());
    return isWrite;
  });
  scenario.crash(leader);
  yield* scenario.expectWrite([follower], `crash of ${leader.name}, with slow storage`);
}

/** The survivor crashes before its first entry as leader is durable, and again after it. Then the storage fails too. */
function* survivorRestarts(scenario: Scenario): Script {
  const { cluster, leader, follower, atEnd } = scenario;
  const { process } = follower;
  atEnd(cluster.listen({ trigger: (_node, name) => name === "elected" && atEnd(process.hangDisk()) }));
  scenario.crash(leader);
  yield* scenario.until(() => cluster.leader() === follower);
  yield* scenario.wait(1);
  for (const which of ["first", "second"]) {
    scenario.crash(follower);
    scenario.start(follower);
    yield* scenario.expectWrite([follower], `${which} restart of ${follower.name}`);
  }
  scenario.intercept(follower, failOperation);
  yield* scenario.until(() => follower.member.consensus.witnessStatus?.problem === "unreachable");
  yield* scenario.expectWrite([follower], "outage of an engaged witness");
}

/** The follower gets no entries for a while. It last reads an engaged record, and the leader fails after the release. */
function* failoverAfterRelease(scenario: Scenario): Script {
  const { cluster, witness, voters, leader, follower } = scenario;
  const { term } = leader.raft;
  const heal = scenario.dropEntries(leader, follower);
  yield* scenario.expectWrite(voters, `loss of the entries for ${follower.name}`);
  yield* scenario.until(() => follower.member.consensus.witnessStatus?.sequence === witness.record.sequence);
  heal();
  yield* scenario.write(follower);
  yield* scenario.until(() => isReleased(cluster, witness.record));
  const isCaughtUp = follower.member.consensus.appliedIndex === leader.raft.lastIndex;
  if (follower.raft.term !== term || !isCaughtUp) yield "abandon";
  yield* scenario.expectFailover(limitMsOf(scenario));
}

/** The Raft log tells the follower of a newer record while its read is in flight. Later, the leader fails. */
function* readOvertaken(scenario: Scenario): Script {
  const { cluster, witness, leader, follower } = scenario;
  const responses: (() => void)[] = [];
  const stop = scenario.intercept(follower, ({ execute }) => {
    responses.push(execute());
    return true;
  });
  yield* scenario.until(() => responses.length > 0);
  stop();
  const { sequence } = witness.record;
  const heal = scenario.partition([leader], [follower]);
  yield* scenario.until(() => witness.record.sequence > sequence);
  heal();
  yield* scenario.until(() => follower.member.state.membership.witness!.sequence > sequence);
  for (const respond of responses) respond();
  yield* scenario.until(() => isReleased(cluster, witness.record));
  yield* scenario.expectFailover();
}

/** Both voters restart while the storage does not respond. */
function* restartInOutage(scenario: Scenario): Script {
  const { voters } = scenario;
  scenario.crash(...voters);
  for (const node of voters) {
    scenario.intercept(node, () => true);
    scenario.start(node);
  }
  yield* scenario.expectWrite(voters, "restart without the witness");
}

/** The follower falls far behind, and catches up slowly. Writes must not wait for it. */
function* slowCatchUp(scenario: Scenario): Script {
  const { cluster, voters, leader, follower, atEnd } = scenario;
  const { time, config } = cluster.sim;
  const { raft } = follower;
  const heal = scenario.dropEntries(leader, follower);
  for (let left = BACKLOG_ENTRIES; left > 0; left--) yield* scenario.write(leader);
  const [startMs, startIndex, endIndex] = [time.nowMs, raft.lastIndex, leader.raft.lastIndex];
  const step = raft.step.bind(raft);
  raft.step = (message) => {
    if (message.type === MessageType.App && raft.lastIndex < endIndex) {
      const indexMax = startIndex + (CATCH_UP_RATE * (time.nowMs - startMs)) / config.electionMs;
      if (raft.lastIndex + 1 > indexMax) return;
      message.entries = message.entries.filter(({ index }) => index <= indexMax);
    }
    step(message);
  };
  atEnd(() => {
    raft.step = step;
  });
  heal();
  yield* scenario.wait(2.5);
  yield* scenario.expectWrite(voters, `slow return of ${follower.name}`, limitMsOf(scenario));
}

/** The follower receives nothing, and campaigns as often as a member with a much shorter election timeout would. */
function* followerCampaigns(scenario: Scenario): Script {
  const { cluster, leader, follower, atEnd } = scenario;
  const { config, verdict } = cluster.sim;
  const { term } = leader.raft;
  const stillLeads = (): boolean => cluster.leader() === leader && leader.raft.term === term;
  // Without pre-vote, any campaign deposes the leader. With slow storage, the leader may step down before it engages.
  if (!config.settings.preVote) yield "abandon";
  scenario.intercept(follower, failOperation);
  scenario.delayResponses(leader, 0);
  yield* scenario.wait(2);
  if (!stillLeads() || leader.raft.leadTransferee !== NO_NODE) yield "abandon";
  atEnd(cluster.network.blackHole(leader.id, follower.id, "dropsAll"));
  for (let timeouts = 0; timeouts < RESUMES_WITHIN_TIMEOUTS; timeouts += 0.2) {
    yield* scenario.wait(0.2);
    follower.process.deliver(() => follower.member.consensus.campaign());
  }
  if (stillLeads()) return yield* scenario.expectWrite([leader], `campaigns of ${follower.name}`, limitMsOf(scenario));
  throw verdict.violate("liveness", "a leader with a fast witness outlasts its follower", cluster.describe());
}

/**
 * Returns the time within which a write must be accepted. The election timeouts are those of the slowest clock. A
 * failover also takes the leader's last message, three operations on the witness (read, vote, engage), and three WAL
 * writes (term, first entry, the client's entry), each of up to three times the disk's typical latency.
 */
function limitMsOf({ cluster: { sim, witnesses }, voters }: Scenario): number {
  const { electionMs, clockDrift, network, machine } = sim.config;
  const timeouts = voters.length === 2 ? RESUMES_WITHIN_TIMEOUTS : SPLIT_VOTES_TIMEOUTS;
  const latencyMs = (1 + network.jitter) * network.delayMs + 3 * 2 * witnesses.delayMsMax + 3 * 3 * machine.diskMs;
  return (timeouts * electionMs) / (1 - clockDrift) + latencyMs;
}

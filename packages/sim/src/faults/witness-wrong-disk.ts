/**
 * Scenarios in which one of two voters runs for a while on an empty disk or an old copy, and then gets its real disk back.
 * The wrong disk is on a separate machine, the impostor, so the oracles keep all that they know of the real one.
 *
 *   the disk is copied ──▶ writes are committed ──▶ both voters crash ──▶ the impostor runs ──▶ the real member returns
 *
 * The impostor lacks an acknowledged write, so its election violates leader completeness. Only `copyCatchesUp` reverts
 * the real disk, because its member continues on the copy.
 */

import { isVoteRequest, MessageType, Role } from "@quorate/raft";
import { createDetachedNode, initialMembersOf } from "../cluster/cluster.ts";
import { type DiskImage, imageOf, restoreImage } from "../cluster/disk-image.ts";
import type { SimNode } from "../cluster/node.ts";
import { isReleased } from "../oracles/witness-rules.ts";
import type { Fault } from "./fault.ts";
import { failOperation, type Scenario, type Script, scenarioFault } from "./witness-scenario.ts";
import { revertDisk } from "./wrong-data-faults.ts";

/** An impostor runs for this many election timeouts, which is less than a rejected member defers the witness's vote. */
const IMPOSTOR_TIMEOUTS = 3;

export const WRONG_DISK_SCENARIOS: readonly Fault[] = [
  emptyDisk,
  copyBeforeElection,
  copyBeforeRelease,
  copyRejected,
  copyMeetsDeposed,
  copyCatchesUp,
].map(scenarioFault);

/** An initial member commits alone, and bootstraps again while the other voter is down and cannot object. */
function* emptyDisk(scenario: Scenario): Script {
  const { rng, voters } = scenario;
  const node = rng.pickIfAny(voters.filter(({ name }) => initialMembersOf(voters.length).has(name)));
  if (node === null) return yield "abandon";
  const other = voters.find((each) => each !== node)!;
  scenario.crash(other);
  yield* scenario.write(node);
  yield* crashVoters(scenario);
  startImpostor(scenario, node, new Map());
  scenario.start(other);
  yield* scenario.wait(IMPOSTOR_TIMEOUTS);
}

/** The record's term exposes the copy. The other voter lacks the same writes, and may campaign before the first read. */
function* copyBeforeElection(scenario: Scenario): Script {
  const { cluster, rng, leader, follower } = scenario;
  const image = imageOf(follower.disk);
  if (rng.oneIn(2)) yield* scenario.write(follower);
  scenario.crash(leader);
  yield* scenario.write(follower);
  yield* crashVoters(scenario);
  const impostor = startImpostor(scenario, follower, image);
  // The read must not time out, because a member that cannot read the record votes.
  scenario.delayResponses(impostor, rng.oneIn(8) ? 0 : (1.8 * cluster.sim.config.electionMs) / impostor.clock.rate);
  scenario.start(leader);
  yield* scenario.wait(IMPOSTOR_TIMEOUTS);
  // A campaign may have raised the stored term by now, which must not hide the copy at its next start.
  cluster.sim.trace.line(impostor.name, () => `RESTARTS ON THE OLD COPY, in term ${impostor.raft.term}`);
  impostor.kill();
  impostor.start();
  yield* scenario.wait(IMPOSTOR_TIMEOUTS);
}

/** The record's index exposes the copy. The other voter stays down. */
function* copyBeforeRelease(scenario: Scenario): Script {
  const { witness, leader, follower } = scenario;
  const hasReleased = (): boolean => witness.record.leader === leader.id && witness.record.lastIndex !== null;
  const image = imageOf(leader.disk);
  scenario.crash(follower);
  yield* scenario.write(leader);
  scenario.start(follower);
  yield* scenario.until(hasReleased);
  yield* crashVoters(scenario);
  if (!hasReleased()) yield "abandon";
  startImpostor(scenario, leader, image);
  yield* scenario.wait(IMPOSTOR_TIMEOUTS);
}

/**
 * The record does not expose the copy, but the other voter rejects it before it reaches the storage. That voter's own
 * requests are lost, because the real disk would lack the impostor's vote and the entries that follow.
 */
function* copyRejected(scenario: Scenario): Script {
  const { cluster, leader, follower, atEnd } = scenario;
  const image = imageOf(leader.disk);
  yield* scenario.write(follower);
  yield* crashVoters(scenario);
  let isRejected = false;
  const impostor = startImpostor(scenario, leader, image, ({ raft }) => {
    const step = raft.step.bind(raft);
    raft.step = (message) => {
      const { type, reject } = message;
      isRejected ||= reject && (type === MessageType.PreVoteResp || type === MessageType.VoteResp);
      if (!isVoteRequest(message)) step(message);
    };
  });
  atEnd(
    cluster.witnesses.intercept(({ node, fail }) => {
      if (node === impostor && isRejected) return false;
      fail();
      return true;
    }),
  );
  scenario.start(follower);
  yield* scenario.wait(IMPOSTOR_TIMEOUTS);
}

/** The leader is paused while the follower commits alone. It resumes without the storage, and finds the follower's copy. */
function* copyMeetsDeposed(scenario: Scenario): Script {
  const { cluster, rng, leader, follower } = scenario;
  const { time, config, verdict } = cluster.sim;
  yield* scenario.write(follower);
  const { process } = leader;
  const { term } = leader.raft;
  const heal = scenario.partition([leader], [follower]);
  scenario.intercept(leader, failOperation);
  process.suspend(false);
  const resume = scenario.undoOnce(() => process.resume());
  const image = imageOf(follower.disk);
  if (cluster.leader() !== leader || follower.raft.term !== term) yield "abandon";
  yield* scenario.until(() => cluster.leader() === follower);
  yield* scenario.write(follower);
  scenario.crash(follower);
  yield* scenario.wait(0.5);
  const impostor = startImpostor(scenario, follower, image);
  let isReading = false;
  scenario.intercept(impostor, ({ execute }) => {
    isReading = true;
    time.after(rng.pick([0, 0.6]) * config.electionMs, execute());
    return true;
  });
  yield* scenario.until(() => isReading);
  heal();
  resume();
  for (let left = 4; left > 0; left--) {
    // An observer serves a linearizable read from this leader's commit index if the copy responds with the same term.
    if (impostor.member.consensus.isParticipating && impostor.raft.term === term) {
      throw verdict.violate("strict-serializability", "no quorum confirms a deposed leader", cluster.describe());
    }
    if (yield* scenario.acceptsWrite([leader], config.electionMs / 2)) {
      throw verdict.violate("one-cluster", "a deposed leader accepts no write", cluster.describe());
    }
  }
}

/** Only the recorded vote exposes the copy. The other voter has all writes, so the copy catches up and can take over. */
function* copyCatchesUp(scenario: Scenario): Script {
  const { cluster, rng, witness, leader, follower } = scenario;
  const { sim, operator } = cluster;
  yield* scenario.write(follower);
  const image = imageOf(follower.disk);
  const { term } = follower.raft;
  const hasVote = (): boolean => witness.record.vote === follower.id && witness.record.term > term;
  operator.requests.moveLeader(leader, follower.id);
  yield* scenario.until(hasVote);
  yield* scenario.write(follower);
  yield* crashVoters(scenario);
  if (!hasVote() || witness.record.leaderTerm > term) yield "abandon";
  revertDisk(cluster, follower, image);
  follower.wasReverted = true;
  scenario.start(follower);
  yield* scenario.wait(IMPOSTOR_TIMEOUTS);
  if (!rng.oneIn(3)) {
    // The other voter is elected, and fails before it has sent an entry or engaged the witness.
    const heal = scenario.dropEntries(leader, follower);
    const stop = scenario.intercept(leader, () => leader.raft.role === Role.Leader);
    scenario.start(leader);
    yield* scenario.until(() => follower.raft.lead === leader.id);
    yield sim.config.heartbeatMs;
    scenario.crash(leader);
    yield* scenario.wait(IMPOSTOR_TIMEOUTS);
    heal();
    stop();
  }
  scenario.start(leader);
  yield* scenario.expectWrite([follower], `restart of ${leader.name}`);
  yield* scenario.wait(1);
  yield* scenario.until(() => isReleased(cluster, witness.record));
  yield* scenario.expectFailover();
}

/** Crashes both voters, and waits until their last messages and writes have arrived. */
function* crashVoters(scenario: Scenario): Script {
  scenario.crash(...scenario.voters);
  yield* scenario.wait(0.5);
}

/** Starts a machine with the member's address and flags, on this disk. The machine runs until the scenario ends. */
function startImpostor(
  { cluster, voters, atEnd }: Scenario,
  { id, name, serverVersion }: SimNode,
  image: DiskImage,
  started: (impostor: SimNode) => void = () => {},
): SimNode {
  const { trace, verdict } = cluster.sim;
  const joiner = { kind: "join", memberId: id, clusterId: 0n, members: [], token: "" } as const;
  const impostor = createDetachedNode(cluster, name, initialMembersOf(voters.length).get(name) ?? joiner, {
    started,
    failed: (node, rule, error) => cluster.failed(node, rule, error),
    afterEvent({ host, raft }) {
      host.poll();
      if (raft.role !== Role.Leader) return;
      const detail = `${name} leads term ${raft.term} on a disk that lacks an acknowledged write`;
      throw verdict.violate("leader-completeness", "leaders are complete", detail);
    },
  });
  trace.line(name, () => `STARTS ON ${image.size === 0 ? "AN EMPTY DISK" : "AN OLD COPY OF ITS DISK"}`);
  impostor.isImpostor = true;
  impostor.serverVersion = serverVersion;
  restoreImage(impostor.disk, image);
  impostor.start();
  atEnd(() => impostor.retire());
  return impostor;
}

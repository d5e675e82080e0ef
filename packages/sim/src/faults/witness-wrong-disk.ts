/**
 * Scenarios in which one of two voters runs for a while on an empty disk or an old copy, and then gets its real disk back.
 * The wrong disk is on a separate machine, the impostor, so the oracles keep all that they know of the real one.
 *
 *   the disk is copied ──▶ writes are committed ──▶ both voters crash ──▶ the impostor runs ──▶ the real member returns
 *
 * The impostor lacks an acknowledged write, so its election violates leader completeness.
 */
import { isVoteRequest, MessageType, Role } from "@quorate/raft";
import { createDetachedNode, initialMembersOf } from "../cluster/cluster.ts";
import { type DiskImage, imageOf, restoreImage } from "../cluster/disk-image.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Fault } from "./fault.ts";
import { type Scenario, type Script, scenarioFault } from "./witness-scenario.ts";

/** An impostor runs for this many election timeouts, which is less than a rejected member defers the witness's vote. */
const IMPOSTOR_TIMEOUTS = 3;

export const WRONG_DISK_SCENARIOS: readonly Fault[] = [
  scenarioFault("emptyDisk", emptyDisk),
  scenarioFault("copyBeforeElection", copyBeforeElection),
  scenarioFault("copyBeforeRelease", copyBeforeRelease),
  scenarioFault("copyRejected", copyRejected),
];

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
  const { cluster, rng, leader, follower, atEnd } = scenario;
  const { time, config } = cluster.sim;
  const image = imageOf(follower.disk);
  if (!rng.oneIn(8)) yield* scenario.write(follower);
  scenario.crash(leader);
  yield* scenario.write(follower);
  yield* crashVoters(scenario);
  const impostor = startImpostor(scenario, follower, image);
  // The read must not time out, because a member that cannot read the record votes.
  const delayMs = rng.oneIn(8) ? 0 : 1.4 * config.electionMs;
  atEnd(
    cluster.witnesses.intercept((operation) => {
      if (operation.node === impostor) time.after(delayMs, operation.execute());
      return operation.node === impostor;
    }),
  );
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
  const isReleased = (): boolean => witness.record.leader === leader.id && witness.record.lastIndex !== null;
  const image = imageOf(leader.disk);
  scenario.crash(follower);
  yield* scenario.write(leader);
  scenario.start(follower);
  yield* scenario.until(isReleased);
  yield* crashVoters(scenario);
  if (!isReleased()) yield "abandon";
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

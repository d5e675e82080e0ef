/**
 * Scenarios in which two voters find a missing, corrupt, outdated or copied record. A member that has detected a rollback
 * does not use the witness again, so that member is restarted when the real record returns.
 */
import type { Index, WitnessRecord } from "@quorate/raft";
import type { SimNode } from "../cluster/node.ts";
import type { Fault } from "./fault.ts";
import { failOperation, type Scenario, type Script, scenarioFault } from "./witness-scenario.ts";

/** The intervals of docs/reference/witness.md, in election timeouts, with a margin for slow clocks and latency. */
const READ_TIMEOUTS = 7;
const REFRESH_TIMEOUTS = 350;
/** An idle leader replicates a new sequence number within this many election timeouts. */
const REPLICATION_TIMEOUTS = 3;

export const RECORD_SCENARIOS: readonly Fault[] = [
  recordDeleted,
  recordRestored,
  recordCopied,
  recordCorrupted,
  recordCached,
  lateConfirmation,
].map(scenarioFault);

/** The record is deleted while the leader commits alone, as `cluster rescue` on the other member does. */
function* recordDeleted(scenario: Scenario): Script {
  const { cluster, leader, follower } = scenario;
  const { config, verdict } = cluster.sim;
  scenario.crash(follower);
  yield* scenario.write(leader);
  substitute(scenario, leader, null);
  yield* scenario.wait(READ_TIMEOUTS);
  if (yield* scenario.acceptsWrite([leader], config.electionMs)) {
    throw verdict.violate("one-cluster", "a member alone accepts no write without the record", cluster.describe());
  }
}

/** A member restarts alone and finds an old record, which only the sequence number in its database exposes. */
function* recordRestored(scenario: Scenario): Script {
  const { rng, witness, voters } = scenario;
  const old = witness.oldRecords.at(-1);
  if (old === undefined) return yield "abandon";
  const node = rng.pick(voters);
  yield* scenario.wait(REPLICATION_TIMEOUTS);
  const { appliedIndex } = node.member.state.backend;
  yield* scenario.until(() => node.member.state.backend.flushedIndex >= appliedIndex);
  scenario.crash(...voters);
  const stop = substitute(scenario, node, old);
  scenario.start(node);
  yield* scenario.wait(3);
  if (node.state !== "up" || node.member.consensus.witnessStatus?.problem !== "rolled back") yield "abandon";
  // A member that has not noticed the rollback would raise the sequence number like this.
  stop();
  substitute(scenario, node, { ...old, sequence: witness.record.sequence + 1 });
  yield* scenario.wait(3);
}

/** The leader fails, and the follower finds a record whose index would admit any candidate. */
function* recordCorrupted(scenario: Scenario): Script {
  const { witness, leader, follower } = scenario;
  substitute(scenario, follower, { ...witness.record, lastIndex: -1 as Index });
  scenario.crash(leader);
  yield* scenario.wait(3);
}

/** The follower reads an old record, learns of a newer one from the Raft log, and campaigns before its next read. */
function* recordCached(scenario: Scenario): Script {
  const { cluster, witness, leader, follower } = scenario;
  const { term } = leader.raft;
  const old = witness.record;
  const knowsNewer = ({ state, member }: SimNode): boolean =>
    state === "up" && (member.state.membership.witness?.sequence ?? 0) > old.sequence;
  scenario.crash(follower);
  yield* scenario.until(() => knowsNewer(leader));
  // The follower cannot detect the rollback until it has caught up.
  const allowWrites = scenario.intercept(follower, (operation) => operation.isWrite && failOperation(operation));
  substitute(scenario, follower, old);
  scenario.start(follower);
  yield* scenario.until(() => knowsNewer(follower));
  if (follower.raft.term !== term) yield "abandon";
  allowWrites();
  cluster.operator.requests.moveLeader(leader, follower.id);
  yield* scenario.wait(1);
}

/** The confirmation of an engagement arrives after the release, when the leader needs the witness again. */
function* lateConfirmation(scenario: Scenario): Script {
  const { cluster, witness, leader, follower } = scenario;
  let confirm: (() => void) | null = null;
  scenario.intercept(leader, ({ isWrite, execute }) => {
    if (!isWrite || confirm !== null) return false;
    confirm = execute();
    return true;
  });
  const heal = scenario.partition([leader], [follower]);
  yield* scenario.until(() => confirm !== null);
  heal();
  yield* scenario.until(() => witness.record.lastIndex !== null);
  scenario.intercept(leader, ({ isWrite }) => {
    if (isWrite) confirm?.();
    return isWrite;
  });
  scenario.crash(follower);
  // The oracle in witness-rules.ts reports an acknowledgement that rests on the late confirmation.
  yield* scenario.acceptsWrite([leader], 2 * cluster.sim.config.electionMs);
}

/** The follower of an idle cluster uses a copy of the current record, such as one on a second server. */
function* recordCopied(scenario: Scenario): Script {
  const { cluster, witness, leader, follower } = scenario;
  substitute(scenario, follower, witness.record);
  for (let left = REFRESH_TIMEOUTS; left > 0; left--) {
    yield* scenario.wait(1);
    if (cluster.leader() !== leader) yield "abandon";
    if (follower.member.consensus.witnessStatus?.problem === "rolled back") return;
  }
  throw cluster.sim.verdict.violate("one-cluster", "a member reports that it uses a copy of the record", follower.name);
}

/** Makes the member find this record, and returns the undo. The storage reports a write to it as a violation. */
function substitute(scenario: Scenario, node: SimNode, record: WitnessRecord | null): () => void {
  const { sim, witnesses, serviceManager } = scenario.cluster;
  sim.trace.line(node.name, () => `FINDS ${record === null ? "NO RECORD" : witnesses.describe(record)}`);
  const stop = scenario.intercept(node, (operation) => {
    operation.execute(record)();
    return true;
  });
  if (record !== null) scenario.atEnd(() => serviceManager.end(node, "kill", 0));
  return stop;
}

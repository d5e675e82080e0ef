/**
 * Faults that start a machine with the wrong data: an empty disk, an old copy of its own disk, or another cluster's
 * data. Each fault is injected only if the cluster can keep its guarantees without the affected member.
 */
import type { Bootstrap } from "@quorate/member/testing";
import { LogRollbackDetected, NO_NODE } from "@quorate/raft";
import { type Cluster, createDetachedNode } from "../cluster/cluster.ts";
import { type DiskImage, imageOf, restoreImage } from "../cluster/disk-image.ts";
import { peerUrlOf, type SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { discover, isRejectedStart, StartAborted } from "../operator/cluster-discovery.ts";
import { votersOf } from "../oracles/member-history.ts";
import type { Fault, FaultContext } from "./fault.ts";

/** The minimum time for which a machine without its disk tries to start, before the operator replaces it. */
const LOST_DISK_MS = 1500;
/**
 * A time limit, in election timeouts, for the fault that replaces a member's disk with an old copy. It limits the wait
 * before the copy is put in place. It also limits how long the member may then take to detect the rollback or catch up.
 */
const OLD_COPY_TIMEOUTS = 10;

export const WRONG_DATA_FAULTS: readonly Fault[] = [
  {
    name: "lostDisk",
    profiles: ["members", "storage"],
    inject({ cluster, victim, rng, lastsMs, undoLater }) {
      const { sim, operator, serviceManager } = cluster;
      if (!operator.allowsChanges || !operator.writeOff(victim)) return false;
      serviceManager.end(victim, "crash", rng.between(0, lastsMs));
      sim.trace.line(victim.name, () => "LOSES ITS DISK");
      restoreImage(victim.disk, new Map());
      victim.discover = withOldFlags(cluster, victim, rng);
      undoLater(() => operator.replace(victim), lastsMs + LOST_DISK_MS);
      return true;
    },
  },
  {
    // Starts the member's machine once with an empty disk. The member's own disk is mounted again for the start after
    // that, so the cluster does not lose the member.
    name: "unmountedDisk",
    profiles: ["members", "storage", "elections"],
    inject({ cluster, victim, rng, lastsMs, undoLater }) {
      const { sim, serviceManager } = cluster;
      serviceManager.end(victim, "crash", lastsMs + 1);
      sim.trace.line(victim.name, () => "STARTS WITHOUT ITS DISK");
      const identity: Bootstrap = { kind: "join", memberId: victim.id, clusterId: 0n, members: [], token: "" };
      const blank = createDetachedNode(cluster, victim.name, identity, {
        failed: (_node, _rule, error) => {
          if (!isRejectedStart(error)) throw error;
          sim.trace.line(victim.name, () => `EXITS: ${error}`);
        },
      });
      blank.discover = withOldFlags(cluster, blank, rng);
      blank.start();
      undoLater(() => blank.retire());
    },
  },
  {
    name: "oldCopy",
    profiles: ["members"],
    inject(context) {
      const { cluster, victim, lastsMs, later } = context;
      const list = cluster.operator.history.latest;
      // Copy a member's disk only if it has the latest member list. A member restarted with an older list might find a
      // majority among that list's voters.
      if (victim.state !== "up" || victim.member.state.backend.flushedIndex < list.index) return false;
      if (victim.disk.paths("damaged").length > 0) return false;
      cluster.sim.trace.line(victim.name, () => "HAS ITS DISK COPIED");
      const image = imageOf(victim.disk);
      later(lastsMs, () => {
        const { operator } = cluster;
        if (victim.state !== "up" || operator.history.latest !== list || !operator.allowsChanges) return;
        if (operator.writeOff(victim)) runOnOldCopy(cluster, victim, image);
      });
      return true;
    },
  },
  { name: "otherCluster", profiles: ["members", "elections"], inject: startForeignMember },
];

/**
 * Replaces a member's disk with an old copy. Nothing in the copy shows that it is old, so the member takes part in Raft
 * without its newer entries and votes. It notices the rollback only when it gets a heartbeat from a leader that knows
 * of those entries. This is safe only if all other voters have the lost entries and are past the lost terms. The fault
 * waits for that condition.
 *
 *   down ── the others have caught up ──▶ runs with the copy ──┬─ detects the rollback, and exits ──▶ replaced
 *                                                              └─ a new leader updates the member ──▶ healthy again
 */
function runOnOldCopy(cluster: Cluster, node: SimNode, image: DiskImage): void {
  const { sim, operator, serviceManager, nodes } = cluster;
  const { lastIndex, term } = node.raft;
  const list = operator.history.latest;
  const others = nodes.filter((each) => each !== node && votersOf(list).includes(each.id));
  /** True if the member has applied every entry that the rollback loses, and an entry of the last lost term or later. */
  const isPast = (each: SimNode): boolean => {
    if (each.state !== "up") return false;
    const { appliedIndex, appliedTerm } = each.member.state.backend;
    return appliedIndex >= lastIndex && appliedTerm >= term;
  };
  let isDetected = false;
  const isExpected = (error: unknown): boolean => {
    isDetected ||= error instanceof LogRollbackDetected;
    if (isDetected) sim.time.after(0, () => operator.replace(node));
    // After the rollback is detected, the member's supervisor (which restarts and repairs the member) might exit with
    // an error too. That exit is allowed: the member cannot rejoin, because the cluster expects no new member at this
    // address.
    return error instanceof LogRollbackDetected || (isDetected && `${error}`.includes("as an old copy does"));
  };
  const rollBack = (): void => {
    revertDisk(cluster, node, image);
    const stopListening = cluster.listen({
      opening: (each) => each === node && serviceManager.allowFailure(node, isExpected),
    });
    serviceManager.startLater(node, 0);
    const decide = (): void => {
      stopListening();
      const isIntact = isPast(node);
      sim.count(isIntact ? "oldCopiesCaughtUp" : isDetected ? "oldCopiesFoundOut" : "oldCopiesGivenUp");
      if (isIntact) operator.keep(node);
      else operator.replace(node);
    };
    when(cluster, () => node.state === "retired" || isPast(node), decide);
  };
  serviceManager.end(node, "kill", (OLD_COPY_TIMEOUTS + 1) * sim.config.electionMs);
  const { process } = node;
  const isMissed = (): boolean => node.process !== process || node.state !== "down" || operator.history.latest !== list;
  const proceed = (isSo: boolean): void => (isSo && !isMissed() ? rollBack() : operator.keep(node));
  when(cluster, () => isMissed() || others.every(isPast), proceed);
}

/** Puts an old copy in place of a stopped member's disk. The oracles forget what the member has promised. */
export function revertDisk({ sim, durability, invariants }: Cluster, node: SimNode, image: DiskImage): void {
  sim.trace.line(node.name, () => "GETS THE OLD COPY OF ITS DISK");
  restoreImage(node.disk, image);
  durability.forget(node.id);
  invariants.forgetVotesOf(node.id);
}

/** Calls `done` with true as soon as the condition holds, or with false on timeout. */
function when({ sim: { time, config } }: Cluster, condition: () => boolean, done: (isSo: boolean) => void): void {
  const untilMs = time.nowMs + OLD_COPY_TIMEOUTS * config.electionMs;
  const poll = (): void => {
    const isSo = condition();
    if (isSo || time.nowMs >= untilMs) done(isSo);
    else time.after(config.heartbeatMs, poll);
  };
  time.after(config.heartbeatMs, poll);
}

/**
 * Temporarily gives the victim's address and ID to a member of another cluster, as when the machine starts with an
 * empty disk and an --initial-cluster that lists only itself. The foreign member is not one of the cluster's nodes, and
 * must accept no message from them.
 */
function startForeignMember({ cluster, victim, lastsMs, undoLater }: FaultContext): void {
  const { sim, serviceManager } = cluster;
  serviceManager.end(victim, "crash", lastsMs + 1);
  sim.trace.line(victim.name, () => "RUNS WITH THE DATA OF ANOTHER CLUSTER");
  const own = { id: victim.id, peerUrls: [peerUrlOf(victim.name)], isLearner: false, name: "", clientUrls: [] };
  const identity: Bootstrap = { kind: "new", memberId: victim.id, clusterId: 1n, members: [own], token: "" };
  const validate = (problem: unknown): void => {
    if (problem === null) return;
    const rule = "a member of another cluster accepts no message from this one";
    throw sim.verdict.violate("one-cluster", rule, `the foreign member at ${victim.name}: ${problem}`);
  };
  const foreign = createDetachedNode(cluster, `${victim.name}x`, identity, {
    failed: (_node, _rule, error) => validate(error),
    afterEvent: ({ machine, raft }) =>
      validate(machine.failure ?? ([NO_NODE, victim.id].includes(raft.lead) ? null : "it follows")),
  });
  foreign.start();
  const stopListening = cluster.listen({ opening: (node) => node === victim && foreign.retire() });
  undoLater(() => {
    stopListening();
    foreign.retire();
  });
}

/**
 * Returns the discovery function for a member that has run before but starts with an empty disk, with the flags of an
 * initial or a joining member. The start never succeeds.
 */
function withOldFlags(cluster: Cluster, node: SimNode, rng: Prng): NonNullable<SimNode["discover"]> {
  const { sim, operator } = cluster;
  const initialMembers = operator.history.lists[0]!.members;
  // Use an initial member's flags only if no disaster recovery has happened (`era` is 0). After a recovery, the member
  // IDs may no longer derive from those flags.
  const isInitialMember = cluster.ledger.era === 0 && initialMembers.some(({ id }) => id === node.id) && rng.oneIn(2);
  return async (stored) => {
    const members = isInitialMember ? initialMembers : operator.history.latest.members;
    sim.count("startsWithoutDisk");
    await discover(cluster, node, { state: isInitialMember ? "new" : "existing", members }, stored);
    sim.count("startsWithoutDiskUnnoticed");
    throw new StartAborted("nobody answered who knows that this member has run");
  };
}

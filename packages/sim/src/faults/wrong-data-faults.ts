/**
 * Machines that start with the wrong data: with none, with an old copy of their own, or with that of another cluster. Each strikes
 * only where the cluster's promises hold without the member.
 */
import type { Bootstrap } from "@quorate/member/testing";
import { EntriesForgotten, NO_NODE } from "@quorate/raft";
import { type Cluster, createDetachedNode } from "../cluster/cluster.ts";
import { type DiskImage, imageOf, restoreImage } from "../cluster/disk-image.ts";
import { peerUrlOf, type SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { discover, isRejectedStart, StartAborted } from "../operator/cluster-discovery.ts";
import { votersOf } from "../oracles/member-history.ts";
import type { Fault, FaultContext } from "./fault.ts";

/** The operator lets a machine without its disk try to start for at least this long. */
const LOST_DISK_MS = 1500;
/** An old copy is put back, and is found out or catches up, each within so many election timeouts, or the fault gives up. */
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
    // The member's own disk is back for the start after this one, so no cluster loses a member by it.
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
          sim.trace.line(victim.name, () => `ENDS: ${error}`);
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
      // A copy with an earlier list of members might find a majority of that list.
      if (victim.state !== "up" || victim.member.state.backend.flushedIndex < list.index) return false;
      if (victim.disk.paths("damaged").length > 0) return false;
      cluster.sim.trace.line(victim.name, () => "HAS ITS DISK COPIED");
      const image = imageOf(victim.disk);
      later(lastsMs, () => {
        const { operator } = cluster;
        if (victim.state !== "up" || operator.history.latest !== list || !operator.allowsChanges) return;
        if (operator.writeOff(victim)) new OldCopy(cluster, victim, image).begin();
      });
      return true;
    },
  },
  { name: "otherCluster", profiles: ["members", "elections"], inject: startForeignMember },
];

/**
 * Puts an old copy in the place of a member's disk. Nothing in the copy says that it is old, so the member takes part with forgotten
 * entries and votes until a leader that remembers them sends it a heartbeat. That is harmless only if all other voters have those
 * entries and are past those terms, and the fault waits for that.
 *
 *   down ── the others are past it ──▶ runs with the copy ──┬─ finds out, and ends ──▶ replaced
 *                                                           └─ a new leader brings it up to date ──▶ sound again
 */
class OldCopy {
  readonly #cluster: Cluster;
  readonly #node: SimNode;
  readonly #image: DiskImage;
  /** What the member had when it ended. */
  readonly #lastIndex: number;
  readonly #term: number;
  #isDetected = false;

  constructor(cluster: Cluster, node: SimNode, image: DiskImage) {
    this.#cluster = cluster;
    this.#node = node;
    this.#image = image;
    this.#lastIndex = node.raft.lastIndex;
    this.#term = node.raft.term;
  }

  begin(): void {
    const { sim, operator, serviceManager, nodes } = this.#cluster;
    const node = this.#node;
    const list = operator.history.latest;
    const others = nodes.filter((each) => each !== node && votersOf(list).includes(each.id));
    serviceManager.end(node, "kill", (OLD_COPY_TIMEOUTS + 1) * sim.config.electionMs);
    const { process } = node;
    const isMissed = (): boolean =>
      node.process !== process || node.state !== "down" || operator.history.latest !== list;
    this.#when(
      () => isMissed() || others.every((each) => this.#isPast(each)),
      (isSo) => (isSo && !isMissed() ? this.#rollBack() : operator.keep(node)),
    );
  }

  opening(node: SimNode): void {
    if (node !== this.#node) return;
    this.#cluster.serviceManager.allowFailure(node, (error) => {
      this.#isDetected ||= error instanceof EntriesForgotten;
      if (this.#isDetected) this.#cluster.sim.time.after(0, () => this.#cluster.operator.replace(node));
      // No cluster expects a new member at its address, so its supervisor exits.
      return error instanceof EntriesForgotten || (this.#isDetected && `${error}`.includes("as an old copy does"));
    });
  }

  #rollBack(): void {
    const { sim, operator, serviceManager, durability, invariants } = this.#cluster;
    const node = this.#node;
    sim.trace.line(node.name, () => "GETS THE OLD COPY OF ITS DISK");
    restoreImage(node.disk, this.#image);
    durability.forget(node.id);
    invariants.forgetVotesOf(node.id);
    const stopListening = this.#cluster.listen(this);
    serviceManager.startLater(node, 0);
    this.#when(
      () => node.state === "retired" || this.#isPast(node),
      () => {
        stopListening();
        const isIntact = this.#isPast(node);
        sim.count(isIntact ? "oldCopiesCaughtUp" : this.#isDetected ? "oldCopiesFoundOut" : "oldCopiesGivenUp");
        if (isIntact) operator.keep(node);
        else operator.replace(node);
      },
    );
  }

  /** Whether this member has applied the log as far as the victim had it, and an entry of its term or a later one. */
  #isPast(node: SimNode): boolean {
    if (node.state !== "up") return false;
    const { appliedIndex, appliedTerm } = node.member.state.backend;
    return appliedIndex >= this.#lastIndex && appliedTerm >= this.#term;
  }

  /** Calls back with true as soon as the condition holds, or with false when the time is up. */
  #when(condition: () => boolean, done: (isSo: boolean) => void): void {
    const { time, config } = this.#cluster.sim;
    const untilMs = time.nowMs + OLD_COPY_TIMEOUTS * config.electionMs;
    const poll = (): void => {
      const isSo = condition();
      if (isSo || time.nowMs >= untilMs) done(isSo);
      else time.after(config.heartbeatMs, poll);
    };
    time.after(config.heartbeatMs, poll);
  }
}

/**
 * For a while the victim's address and id belong to a member of another cluster, as when its machine is started with an empty disk
 * and an --initial-cluster that names it alone. The stranger is none of the cluster's nodes, and must hear nothing from them.
 */
function startForeignMember({ cluster, victim, lastsMs, undoLater }: FaultContext): void {
  const { sim, serviceManager } = cluster;
  serviceManager.end(victim, "crash", lastsMs + 1);
  sim.trace.line(victim.name, () => "RUNS WITH THE DATA OF ANOTHER CLUSTER");
  const own = { id: victim.id, peerUrls: [peerUrlOf(victim.name)], isLearner: false, name: "", clientUrls: [] };
  const identity: Bootstrap = { kind: "new", memberId: victim.id, clusterId: 1n, members: [own], token: "" };
  const validate = (problem: unknown): void => {
    if (problem === null) return;
    const rule = "a member of another cluster takes no message from this one";
    throw sim.verdict.violate("one-cluster", rule, `the stranger at ${victim.name}: ${problem}`);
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

/** The first start of a member that has run before, with the flags of a founder or of one that joins. It never succeeds. */
function withOldFlags(cluster: Cluster, node: SimNode, rng: Prng): NonNullable<SimNode["discover"]> {
  const { sim, operator } = cluster;
  const initialMembers = operator.history.lists[0]!.members;
  // The ids of a rescued or restored cluster need not follow from the flags of a first start.
  const isInitialMember = cluster.ledger.era === 0 && initialMembers.some(({ id }) => id === node.id) && rng.oneIn(2);
  return async (stored) => {
    const members = isInitialMember ? initialMembers : operator.history.latest.members;
    sim.count("startsWithoutDisk");
    await discover(cluster, node, { state: isInitialMember ? "new" : "existing", members }, stored);
    sim.count("startsWithoutDiskUnnoticed");
    throw new StartAborted("nobody answered who knows that this member has run");
  };
}

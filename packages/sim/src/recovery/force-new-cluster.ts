/**
 * Simulates two uses of --force-new-cluster:
 *
 * - Correct use. All members but one are lost. The survivor starts with the flag, and runs alone with its whole Raft
 *   log. The operator may then forget to remove the flag from the unit file.
 * - Mistaken use. One member starts with the flag while other members are running. That start must be rejected.
 */
import { BootstrapError } from "@quorate/member";
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import type { Actor } from "../actor.ts";
import { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { copyDirectory } from "./file-operations.ts";
import { lose, type Recovered, type Recovery } from "./recovery.ts";

/** The marker file that records that --force-new-cluster has already taken effect. */
const MARKER = `${MEMBER_DIRECTORY}/forced`;

export async function forceNewCluster(recovery: Recovery, survivor: SimNode): Promise<Recovered> {
  const { old, sim } = recovery;
  const { clusterId } = survivor.member.state.membership;
  for (const node of old.live()) lose(old, node);
  const identity = { kind: "join", memberId: survivor.id, clusterId, members: [], token: "" } as const;
  const next = new Cluster(sim, new Map([[survivor.name, identity]]));
  const node = next.nodes[0]!;
  copyDirectory(survivor.disk, MEMBER_DIRECTORY, node.disk, MEMBER_DIRECTORY);
  // The marker file shows that this member has used --force-new-cluster before. The flag works again only after one
  // start without it. All that such a start does is remove the marker file, so simulate it by removing the file.
  if (node.disk.exists(MARKER)) node.disk.remove(MARKER);
  node.disk.syncDirectory(MEMBER_DIRECTORY);
  setFlag(node, true);
  sim.trace.line(node.name, () => "IS FOUND AGAIN, and gets --force-new-cluster");
  sim.count("forcedClusters");
  sim.coverage.reach("a new cluster is forced");
  return { next, actors: [new ForcedCluster(recovery, next, recovery.revisionHeldBy(survivor))] };
}

/**
 * Operates a cluster created by --force-new-cluster, injects power failures during its first start, and checks its
 * initial state.
 */
class ForcedCluster implements Actor {
  readonly #recovery: Recovery;
  readonly #next: Cluster;
  readonly #node: SimNode;
  readonly #heldRevision: number;
  readonly #isFlagForgotten: boolean;
  /** The survivor's last log index at its forced start, or null before that start. */
  #lastIndex: number | null = null;
  #isChecked = false;

  constructor(recovery: Recovery, next: Cluster, heldRevision: number) {
    const { old, rng } = recovery;
    this.#next = next;
    this.#recovery = recovery;
    this.#node = next.nodes[0]!;
    this.#heldRevision = heldRevision;
    this.#isFlagForgotten = !rng.oneIn(4);
    next.ledger.continueFrom(old.ledger, { revision: heldRevision, compactRevision: old.ledger.compactRevision });
    next.listen(this);
    next.sim.every("regrow", next.sim.config.electionMs / 4, (each) => this.#regrow(each));
  }

  opening(node: SimNode): void {
    const { sim, rng } = this.#recovery;
    const { serviceManager } = this.#next;
    if (node !== this.#node) return;
    if (this.#lastIndex !== null) {
      // This is a restart after --force-new-cluster has taken effect. The operator may forget to remove the flag, which
      // is harmless if the member has written its marker file. If the member could not write that file, it has asked
      // for the flag to be removed, and the operator does so.
      setFlag(node, this.#isFlagForgotten && node.disk.exists(MARKER));
      if (node.machine.settings.forceNewCluster) sim.count("startsWithForgottenFlag");
    } else if (sim.phase === "faults" && rng.oneIn(2)) {
      const crash = (): void => {
        sim.count("crashesWhileForcing");
        serviceManager.end(node, "crash", sim.config.heartbeatMs);
      };
      sim.time.after(rng.between(0, sim.config.machine.diskMs), crash, node.process);
    }
  }

  started(node: SimNode): void {
    const { old } = this.#recovery;
    const next = this.#next;
    if (node !== this.#node || this.#lastIndex !== null) return;
    this.#lastIndex = node.raft.lastIndex;
    next.ledger.inheritedIndex = this.#lastIndex;
    // Use the store's actual revision: restarting after the crash may have completed a snapshot installation.
    const { revision, compactRevision } = node.member.state.store;
    next.ledger.continueFrom(old.ledger, { revision: Math.max(revision, this.#heldRevision), compactRevision });
    const { history } = next.operator;
    history.lists[0] = { ...history.latest, index: this.#lastIndex };
    this.afterEvent(node);
  }

  afterEvent(node: SimNode): void {
    if (this.#isChecked || node !== this.#node || node.member.state.backend.appliedIndex < this.#lastIndex!) return;
    this.#isChecked = true;
    const { old } = this.#recovery;
    const next = this.#next;
    const { verdict } = next.sim;
    const { store, membership } = node.member.state;
    const left = old.nodes.filter(({ id }) => id !== node.id && membership.member(id) !== undefined);
    if (left.length > 0) {
      const detail = `${node.name} lists ${left.map(({ name }) => name)}`;
      throw verdict.violate("one-cluster", "no old member is in a new cluster", detail);
    }
    if (store.revision < this.#heldRevision) {
      const detail = `${node.name} has revision ${store.revision} of ${this.#heldRevision}`;
      throw verdict.violate(
        "nothing-lost",
        "a new cluster has every committed write that its survivor had stored",
        detail,
      );
    }
    // Update the member list that the simulator expects. Take the peer URLs and the removed member IDs from the
    // survivor's own state: --force-new-cluster applies the survivor's whole log, including entries that the old
    // cluster may never have committed.
    const { history } = next.operator;
    const members = [{ id: node.id, peerUrls: membership.member(node.id)?.peerUrls ?? [], isLearner: false }];
    history.lists[0] = { ...history.latest, members, removed: membership.removedIds() };
  }

  /**
   * Adds a second member to the cluster, and later restarts the survivor (the member that was started with
   * --force-new-cluster). Call repeatedly. Returns false once both steps are done.
   */
  #regrow(rng: Prng): boolean {
    const { sim, operator, serviceManager } = this.#next;
    const node = this.#node;
    if (sim.phase !== "faults" || node.state !== "up" || !node.machine.isReady || !operator.allowsChanges) return true;
    if (node.member.state.membership.members().length === 1) {
      operator.requests.add(node, operator.newName(), true);
      return true;
    }
    operator.promoteLearners();
    serviceManager.stop(node, rng.between(0, sim.config.electionMs));
    return false;
  }
}

/**
 * A simulated operator that mistakenly starts a member with --force-new-cluster while other members are running. Checks
 * that this start is rejected.
 */
export class MistakenForce implements Actor {
  readonly #cluster: Cluster;
  /** The member that was started with --force-new-cluster, or will be at its next start. */
  #node: SimNode | null = null;

  constructor(cluster: Cluster) {
    const { sim } = cluster;
    const { profile, electionMs } = sim.config;
    this.#cluster = cluster;
    const isAboutIt = profile === "recovery" || profile === "members" || profile === "everything";
    if (!isAboutIt || !sim.prngs.parameter("mistaken force", [true, profile === "recovery", false])) return;
    cluster.listen(this);
    sim.every("force", 4 * electionMs, (rng) => this.#step(rng));
  }

  opening(node: SimNode): void {
    if (node !== this.#node) return;
    const { sim, serviceManager } = this.#cluster;
    // Set --force-new-cluster only if another member is reachable. Otherwise the flag would legitimately take effect.
    const hasFlag = this.#cluster.reachedBy(node).length > 0 && !node.disk.exists(MARKER);
    setFlag(node, hasFlag);
    if (!hasFlag) {
      this.#node = null;
      return;
    }
    sim.trace.line(node.name, () => "has --force-new-cluster BY MISTAKE");
    serviceManager.allowFailure(node, (error) => {
      if (error instanceof BootstrapError) sim.count("forcedStartsRefused");
      return error instanceof BootstrapError;
    });
  }

  started(node: SimNode): void {
    // A member with an empty WAL has no other members to remove, so it may start despite --force-new-cluster.
    if (node !== this.#node || !node.machine.resources.isInitialized) return;
    const rule = "--force-new-cluster is rejected while another member runs";
    throw this.#cluster.sim.verdict.violate("one-cluster", rule, `${node.name} has started`);
  }

  ended(node: SimNode): void {
    if (node !== this.#node || !node.machine.settings.forceNewCluster) return;
    setFlag(node, false);
    this.#node = null;
  }

  #step(rng: Prng): void {
    const { sim, serviceManager } = this.#cluster;
    // Choose a member that has applied its whole log. Otherwise the log might hold unapplied removals of all other
    // members, and --force-new-cluster would then be legitimate.
    const hasOthers = ({ member, raft, disk }: SimNode): boolean =>
      member.state.membership.members().length > 1 &&
      member.consensus.appliedIndex === raft.lastIndex &&
      !disk.exists(MARKER);
    const node = rng.pickIfAny(this.#cluster.runningMembers().filter(hasOthers));
    if (node === null || sim.phase !== "faults" || this.#node !== null) return;
    serviceManager.end(node, "kill", rng.between(0, sim.config.electionMs));
    setFlag(node, false);
    this.#node = node;
  }
}

function setFlag({ machine }: SimNode, forceNewCluster: boolean): void {
  machine.settings = { ...machine.settings, forceNewCluster };
}

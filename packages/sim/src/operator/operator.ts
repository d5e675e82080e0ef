/**
 * The simulated operator, as seen by the fault injectors and other parts of the simulation. It decides which members
 * the cluster can afford to lose, counts them as lost ("written off"), and replaces them. Each step of a replacement
 * comes from the planner of `quorate cluster replace` (health/src/membership-plan.ts), using the members' own reports.
 *
 *   healthy ── writeOff ──▶ written off ── replace ──▶ machine retired ──▶ learner added, old member removed, learner promoted
 *     ▲                         │
 *     └───────── keep ──────────┘
 *
 * While a member is written off, replacements are the only membership changes, so that the healthy voters remain a
 * majority.
 */
import { type MemberState, memberStatesOf, nextStep, type ReportedMember } from "@quorate/health";
import { idText } from "@quorate/membership";
import type { NodeId } from "@quorate/raft";
import type { Actor, PendingCondition } from "../actor.ts";
import { peerUrlOf, type SimNode } from "../cluster/node.ts";
import { MemberHistory, votersOf } from "../oracles/member-history.ts";
import { MembershipRequests, type OperatedCluster } from "./membership-requests.ts";

export class Operator implements Actor {
  readonly history: MemberHistory;
  readonly requests: MembershipRequests;
  /** The highest number used in a machine name so far. */
  nameCount: number;
  readonly #cluster: OperatedCluster;
  readonly #writtenOff = new Set<NodeId>();
  /** The peer URLs of the members that should become voters. `#toRemove` has the IDs of the members to remove. */
  readonly #toAdd = new Set<string>();
  readonly #toRemove = new Set<NodeId>();
  #isPlanning = false;

  constructor(cluster: OperatedCluster) {
    this.#cluster = cluster;
    this.history = new MemberHistory(cluster);
    this.requests = new MembershipRequests(cluster, this.history);
    this.nameCount = cluster.nodes.length;
    this.history.onChange.push((change) => {
      if (change.kind === "remove" && this.#toRemove.delete(change.id)) cluster.sim.count("replaced");
      if (change.kind === "remove") this.#writtenOff.delete(change.id);
      if (change.kind === "promote")
        for (const url of this.history.member(change.id)!.peerUrls) this.#toAdd.delete(url);
    });
  }

  /**
   * True if other actors may add and remove members: no member is counted as lost, and no replacement is in progress.
   * A cluster with servers changes only by join tokens (lifecycle/cluster-changes.ts).
   */
  get allowsChanges(): boolean {
    return this.#writtenOff.size === 0 && !this.#isPlanning && !this.#cluster.sim.config.hasServers;
  }

  /** Returns an unused machine name. */
  newName(): string {
    return `m${++this.nameCount}`;
  }

  isWrittenOff(id: NodeId): boolean {
    return this.#writtenOff.has(id);
  }

  /**
   * Counts a member as lost. A fault calls this before it destroys a member's data. Returns false if the cluster's
   * guarantees would not hold without the member, and the fault must then not be injected. Otherwise {@link replace} or
   * {@link keep} must follow, at the latest when all faults heal.
   */
  writeOff(node: SimNode): boolean {
    if (this.history.member(node.id) === undefined || this.#writtenOff.has(node.id)) return false;
    const { index } = this.history.latest;
    // Count only voters that have persisted the latest member list. A voter that restarts with an older list may need
    // votes from the members of that older list.
    const sound = this.#cluster.nodes.filter(
      (each) =>
        each !== node &&
        votersOf(this.history.latest).includes(each.id) &&
        !this.#writtenOff.has(each.id) &&
        !this.#toRemove.has(each.id) &&
        !this.requests.mayBeRemoved(each.id) &&
        each.state === "up" &&
        each.member.state.backend.flushedIndex >= index,
    );
    if (sound.length <= this.#writtenOff.size + 1) return false;
    this.#writtenOff.add(node.id);
    return true;
  }

  /** Undoes {@link writeOff} for a member that turned out to be healthy. */
  keep(node: SimNode): void {
    if (node.state !== "retired") this.#writtenOff.delete(node.id);
  }

  /**
   * Decommissions the machine of a member that is counted as lost, and replaces the member. Must not be called from a
   * `ClusterHooks` callback, because those callbacks must not terminate a process.
   */
  replace(node: SimNode): void {
    if (node.state === "retired") return;
    this.#cluster.sim.trace.line(node.name, () => "IS DECOMMISSIONED");
    node.retire();
    if (this.history.member(node.id) === undefined) return;
    this.#writtenOff.add(node.id);
    this.exchange(node.id);
  }

  /** Replaces this member, which may be healthy, with a new member. */
  exchange(id: NodeId): void {
    if (this.#toRemove.has(id)) return;
    const name = this.newName();
    this.#cluster.sim.trace.line("op", () => `begins to replace ${this.#cluster.nameOf(id)} by ${name}`);
    this.#toRemove.add(id);
    this.#toAdd.add(peerUrlOf(name));
    this.promoteLearners();
  }

  /**
   * Promotes each learner once it has caught up. A cluster allows only one learner, so a replacement needs that slot to
   * be free.
   */
  promoteLearners(): void {
    if (this.#isPlanning) return;
    this.#isPlanning = true;
    this.#cluster.sim.time.after(0, () => this.#plan());
  }

  pendingForService(): PendingCondition | null {
    if (!this.#isPlanning && this.requests.waitingCount === 0) return null;
    const goes = [...this.#toRemove].map((id) => this.#cluster.nameOf(id));
    const detail = `[${[...this.#toAdd]}] should be added and [${goes}] should be removed`;
    return { oracle: "liveness", rule: "members are replaced and promoted after the faults heal", detail };
  }

  pendingForQuiescence(): PendingCondition | null {
    return this.pendingForService();
  }

  #plan(): void {
    const { time, config } = this.#cluster.sim;
    for (const { id, isLearner, peerUrls } of this.history.latest.members) {
      if (isLearner && !this.#toRemove.has(id)) this.#toAdd.add(peerUrls[0]!);
    }
    // Forget a learner that was removed in the meantime, because such a learner must not be added again. The exception
    // is a learner that was meant to replace another member.
    const owed = [...this.#toAdd].filter((url) => this.#nodeAt(url) === undefined || this.#isMemberAt(url));
    for (const url of this.#toAdd) if (!owed.includes(url)) this.#toAdd.delete(url);
    this.#isPlanning = this.#toAdd.size + this.#toRemove.size > 0;
    if (!this.#isPlanning) return;
    if (this.requests.waitingCount === 0) this.#takeStep();
    time.after(config.electionMs / 2, () => this.#plan());
  }

  #takeStep(): void {
    const { requests } = this;
    const leader = this.#cluster.leader();
    const voters = requests.reachable().filter((node) => this.history.member(node.id)?.isLearner === false);
    // Prefer a follower, which must forward the request to the leader.
    const at = this.#cluster.sim.prngs.get("replacing").pickIfAny(voters.filter((node) => node !== leader));
    const asked = at ?? voters[0];
    if (asked === undefined) return;
    const step = nextStep(this.#seatsAt(asked), { toAdd: [...this.#toAdd], toRemove: [...this.#toRemove].map(idText) });
    const idOf = (seat: MemberState): NodeId => BigInt(`0x${seat.id}`);
    if (step.kind === "add") requests.add(asked, new URL(step.peerUrl).hostname, true);
    else if (step.kind === "promote") requests.promote(asked, idOf(step.member));
    else if (step.kind === "remove") requests.remove(asked, idOf(step.member));
    else if (step.kind === "hand-over" && leader !== null) requests.moveLeader(leader, idOf(step.to));
  }

  /**
   * Returns the members' states as input for the planner of `cluster replace`. They are based on the member list of
   * `asked` and on the members' status reports.
   */
  #seatsAt(asked: SimNode): MemberState[] {
    const running = this.#cluster.runningMembers().filter((node) => !node.process.isSuspended);
    const members = asked.member.state.membership.members().map((member): ReportedMember => {
      const report = running.find((node) => node.id === member.id)?.requests?.selfReport() ?? null;
      const kind = report === null ? "silent" : "reported";
      return { ...member, id: idText(member.id), kind, report, etcdVersion: null, roundTripMs: null, problem: null };
    });
    return memberStatesOf({
      askedId: idText(asked.id),
      revision: asked.member.state.store.revision,
      members,
      alarms: [],
    });
  }

  #nodeAt(url: string): SimNode | undefined {
    return this.#cluster.nodes.find((node) => peerUrlOf(node.name) === url);
  }

  #isMemberAt(url: string): boolean {
    return this.history.latest.members.some(({ peerUrls }) => peerUrls.includes(url));
  }
}

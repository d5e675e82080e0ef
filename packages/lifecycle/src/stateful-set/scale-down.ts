/**
 * With --follow-stateful-set the cluster shrinks with its StatefulSet. A member is called surplus if a scale-down has
 * eliminated its pod, that is, if the pod's ordinal is at least the replica count. With 0 replicas no member is
 * surplus, because the cluster is only being shut down.
 *
 * A surplus member is removed in one of two ways:
 *
 * - On SIGTERM, the member transfers leadership if it is the leader, and then asks the leader to remove it. It keeps
 *   voting until it is removed.
 * - If the member has already stopped, the leader removes it without a request.
 *
 * The leader makes one membership change at a time, following a plan that never loses the quorum
 * (health/src/membership-plan.ts). Kubernetes is queried only at startup, at shutdown, and by a leader that has lost
 * its connection to a member.
 *
 * Invariant: the leader never removes itself without a request, and removes no member while the StatefulSet has 0
 * replicas.
 */

import { advanceMembershipChange, type Member } from "@quorate/member";
import { type Member as ClusterMember, idText, parseUrl } from "@quorate/membership";
import type { Clock, Intervals, Log, Timers } from "@quorate/platform";
import { assert, sleep } from "@quorate/platform";
import { podOf, type StatefulSetView } from "./pod.ts";

interface ScaleDownDeps {
  readonly member: Member;
  readonly client: LeaveClient;
  readonly set: Pick<StatefulSetView, "name" | "replicas">;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
}

export interface LeaveClient {
  /** Calls {@link ScaleDown.removeLeaving} on the member at `peerUrls`. Never rejects. */
  leave(
    peerUrls: readonly string[],
    id: bigint,
    replicas: number,
    limitMs: number,
  ): Promise<{ readonly kind: "left" } | { readonly kind: "failed" | "unreachable"; readonly message: string }>;
}

const CHECK_EVERY_MS = 2000;
/** The time limit for leaving the cluster. By default Kubernetes kills a pod 30 seconds after SIGTERM. */
const LEAVE_MS = 20_000;
const RETRY_MS = 200;
const ASK_ATTEMPTS = 3;
const REQUEST_TIMEOUT_MS = 2000;
/** The timeout for a membership change. It is needed because a proposal that is lost in an election never completes. */
const CHANGE_MS = 5000;
const STOPS = "the member that was asked stops";

export class ScaleDown {
  readonly #deps: ScaleDownDeps;
  #isChanging = false;
  #isChecking = false;

  constructor(deps: ScaleDownDeps) {
    this.#deps = deps;
  }

  start(intervals: Intervals): void {
    // Query Kubernetes at startup, so that a missing permission is logged long before it matters.
    void this.#deps.set.replicas();
    intervals.every(CHECK_EVERY_MS, () => void this.#removeGone());
  }

  /**
   * Removes this member from the cluster if the StatefulSet has scaled its pod away. Call before the member stops.
   * Resolves with true if the member has left the cluster.
   */
  async leave(): Promise<boolean> {
    const { member, clock, timers, log } = this.#deps;
    const untilMs = clock.monotonicMs() + LEAVE_MS;
    let replicas: number | null = null;
    // Retry the Kubernetes query, because a voter that stops without leaving the cluster may cost the cluster its
    // quorum.
    for (let attempt = 0; replicas === null && attempt < ASK_ATTEMPTS; attempt++) {
      if (attempt > 0) await sleep(timers, RETRY_MS);
      replicas = await this.#deps.set.replicas();
    }
    const own = member.state.membership.members().find(({ id }) => id === member.id);
    if (replicas === null || own === undefined || !this.#isSurplus(own, replicas)) return false;
    log.info("this member leaves the cluster, because its StatefulSet has shrunk", { replicas });
    let why = "";
    for (; clock.monotonicMs() < untilMs; await sleep(timers, RETRY_MS)) {
      const { membership } = member.state;
      // Decide whether this member may stop now. Normally it may as soon as it has applied its own removal. The
      // exception is a cluster that shrinks from two voters to one. Until the remaining voter has persisted the removal
      // too, that voter still needs this member's vote for a quorum. So in that case, keep sending the request to leave
      // until the remaining voter confirms it.
      const isFree = membership.isRemoved(member.id) && membership.voters().length > 1;
      const refusal = isFree ? null : await this.#askToLeave(replicas);
      if (refusal === null) return true;
      why = refusal;
    }
    log.warn("this member stops without having left; the leader removes it as soon as that is safe", { why });
    return false;
  }

  /**
   * Removes the member `id` (hexadecimal), which has asked to leave, and any disconnected members whose pods were
   * scaled away. Resolves with null once the removal is durable on this member, or with the reason why it is not.
   */
  removeLeaving(id: string, replicas: number): Promise<string | null> {
    return this.#remove([id, ...this.#gone(replicas)]);
  }

  /** Requests this member's removal. Resolves with null once it is removed, or with the reason why it is not yet. */
  async #askToLeave(replicas: number): Promise<string | null> {
    const { member } = this.#deps;
    const { membership } = member.state;
    const others = membership.voters().filter(({ id }) => id !== member.id);
    if (member.consensus.isLeader) {
      const staying = others.filter((each) => this.#isConnected(each) && !this.#isSurplus(each, replicas));
      const transferee = staying.find(({ id }) => !member.fitness.isImpaired(id)) ?? staying[0];
      if (transferee === undefined) return "no voter that stays answers";
      await new Promise((resolve) => {
        member.leadership.transfer(transferee.id, REQUEST_TIMEOUT_MS, resolve);
        member.flush();
      });
      return "this member leads";
    }
    // Send the request to the leader or, if no leader is known, to the voters that stay after the scale-down. This
    // member may have been removed already and have missed the response. It then has no leader, but any of those voters
    // can confirm the removal.
    const leader = others.find(({ id }) => id === member.consensus.leader);
    let why = "no member leads";
    for (const { peerUrls } of leader === undefined
      ? others.filter((each) => !this.#isSurplus(each, replicas))
      : [leader]) {
      const answer = await this.#deps.client.leave(peerUrls, member.id, replicas, REQUEST_TIMEOUT_MS);
      if (answer.kind === "left") return null;
      why = answer.message;
    }
    return why;
  }

  async #removeGone(): Promise<void> {
    const { member } = this.#deps;
    // Only the leader removes members, and it queries Kubernetes for the replica count only if the answer can matter.
    // `#gone(1)` lists the disconnected members that the most drastic scale-down, to one replica, would remove. If that
    // list is empty, no replica count would remove anyone.
    if (this.#isChecking || !member.consensus.isLeader || this.#gone(1).length === 0) return;
    this.#isChecking = true;
    const replicas = await this.#deps.set.replicas();
    const gone = replicas === null || member.isStopping ? [] : this.#gone(replicas);
    assert(
      gone.length === 0 || (replicas !== 0 && !gone.includes(idText(member.id))),
      "only members that a scale-down has stopped are removed unasked",
    );
    if (gone.length > 0 && (await this.#remove(gone)) === null) {
      this.#deps.log.info("removed members that are gone, because the StatefulSet has shrunk", {
        ids: gone,
        replicas,
      });
    }
    this.#isChecking = false;
  }

  /**
   * Removes the given members. Resolves with null once the removal is durable on this member, or with the reason why it
   * is not.
   */
  async #remove(toRemove: readonly string[]): Promise<string | null> {
    const { member } = this.#deps;
    if (toRemove.every((id) => /^[\da-f]+$/.test(id) && member.state.membership.isRemoved(BigInt(`0x${id}`))))
      return this.#untilFlushed();
    if (member.isStopping) return STOPS;
    // Allow only one removal at a time, because two removals that each preserve the quorum may lose the quorum
    // together.
    if (this.#isChanging) return "another member is being removed";
    this.#isChanging = true;
    const why = await new Promise<string | null>((resolve) => {
      const limit = this.#deps.timers.after(CHANGE_MS, () => resolve("the removal is not committed yet"));
      advanceMembershipChange(member, { toAdd: [], toRemove }, (outcome) => {
        limit.cancel();
        resolve(outcome.kind === "done" ? null : outcome.kind === "not yet" ? outcome.why : "no member leads");
      });
    });
    this.#isChanging = false;
    return why ?? this.#untilFlushed();
  }

  /**
   * Resolves with null once all applied entries are flushed to the database, or with the reason why waiting is
   * impossible.
   */
  #untilFlushed(): Promise<string | null> {
    const { member } = this.#deps;
    if (member.isStopping) return Promise.resolve(STOPS);
    return new Promise((resolve) => member.state.whenFlushed(() => resolve(null)));
  }

  /** Returns the IDs of the disconnected members whose pod ordinal is at least `replicas`. */
  #gone(replicas: number): string[] {
    const members = this.#deps.member.state.membership.members();
    return members
      .filter((each) => !this.#isConnected(each) && this.#isSurplus(each, replicas))
      .map(({ id }) => idText(id));
  }

  #isConnected({ id }: ClusterMember): boolean {
    return id === this.#deps.member.id || this.#deps.member.network.activeSinceMs(id) !== null;
  }

  #isSurplus({ name, peerUrls }: ClusterMember, replicas: number): boolean {
    // A member has no name until it has started, but a pod's hostname begins with the pod's name.
    const pod = podOf(name || parseUrl(peerUrls[0]!).host.split(".")[0]!);
    return replicas > 0 && pod?.set === this.#deps.set.name && pod.ordinal >= replicas;
  }
}

/**
 * Keeps this member in touch with the others. As the membership changes it tells the network whom to talk to; it passes what
 * arrives from other members on to consensus; and it knows which entries of the log they still need. It also finds out when
 * this member itself has been removed: from its own removal in the log, from a snapshot, or because most of the others say so. What they
 * and clients have to know of this member is told by {@link Publisher}.
 *
 *   applied changes, snapshots ─▶ changed, replaced ─▶ PeerNetwork ~~~ other members
 *   Consensus, SnapshotInstallation, OutgoingSnapshots ◀── step, receive, open ──┘
 *
 * Invariants:
 *  - no message from a removed member reaches raft: it could depose a leader it was never told of;
 *  - the network knows every member of the applied membership. Until the log has named the members, it knows those that this
 *    one was told of when it started;
 *  - of two voters, the one that stays needs the other's vote until it knows for good that the removal is committed. So the removed
 *    one ends only when it is told of its removal, and a member tells another that only when its database has the removal.
 */

import { ERRORS, RaftOp } from "@quorate/api";
import { ClusterMemberAttrSetRequest } from "@quorate/api/messages";
import { type Member as ClusterMember, idText, type Membership, type MembershipChange } from "@quorate/membership";
import { EntriesForgotten, type HistoryDiverged, type NodeId, Role } from "@quorate/raft";
import type { Consensus } from "./consensus/consensus.ts";
import type { PeerNetwork, PeerNetworkCallbacks } from "./consensus/peer-network.ts";
import type { Connectivity } from "./leader/leadership-transfer.ts";
import type { MemberOptions } from "./member-options.ts";
import { checkForwarded } from "./proposals/forwarded-proposals.ts";
import type { ProposalHandler } from "./proposals/pending-proposals.ts";
import type { OutgoingSnapshots } from "./snapshots/outgoing-snapshots.ts";
import type { SnapshotInstallation } from "./snapshots/snapshot-installation.ts";
import type { StateMachine } from "./state-machine/state-machine.ts";

interface PeerManagerDeps {
  readonly memberId: bigint;
  readonly state: Pick<StateMachine, "membership" | "whenFlushed">;
  readonly consensus: Pick<
    Consensus,
    | "role"
    | "divergenceIn"
    | "sendHeartbeats"
    | "progress"
    | "step"
    | "reportUnreachable"
    | "reportSnapshot"
    | "trustLogOf"
  >;
  readonly outgoing: Pick<OutgoingSnapshots, "open" | "heldIndex">;
  readonly installation: Pick<SnapshotInstallation, "receive">;
  /** Makes the network that connects this member with the others. */
  readonly network: (callbacks: PeerNetworkCallbacks) => PeerNetwork;
}

type PeerManagerOptions = Pick<MemberOptions, "log" | "timers">;

interface PeerManagerCallbacks {
  /** Another member's process has ended, or it was removed from the cluster. */
  gone(id: NodeId, why: "has exited" | "was removed"): void;
  /** A message to this member did not arrive. */
  unreachable(id: NodeId): void;
  /** The snapshot that a follower needs could not be written. */
  snapshotFailed(): void;
  /** A leader's message has shown that this member's log is not the cluster's. The member must take no further part. */
  logDiverged(error: EntriesForgotten | HistoryDiverged): void;
  /** This member was removed from the cluster, a second ago: its process should end. */
  removed(): void;
}

/** etcd's wait between learning of its own removal and ending. */
const REMOVED_STOP_MS = 1000;

export class PeerManager {
  readonly network: PeerNetwork;
  readonly #deps: PeerManagerDeps;
  readonly #options: PeerManagerOptions;
  readonly #callbacks: PeerManagerCallbacks;
  /** Those that say this member was removed. */
  readonly #removers: Set<NodeId> = new Set();
  /** Removed members whose removal a crash could still make this one forget. */
  readonly #leaving: Set<NodeId> = new Set();
  /** This member was a learner before the change that is being applied. */
  #wasLearner = false;
  #isRemoved = false;
  #isExiting = false;
  #isStopped = false;

  constructor(deps: PeerManagerDeps, options: PeerManagerOptions, callbacks: PeerManagerCallbacks) {
    this.#deps = deps;
    this.#options = options;
    this.#callbacks = callbacks;
    this.network = deps.network(this.#networkCallbacks());
  }

  /** This member was removed from the cluster, and takes no more part in it than the others need. */
  get isRemoved(): boolean {
    return this.#isRemoved;
  }

  /** Which members are connected, so that a timed-out request can say whether the connection was the cause. */
  get connectivity(): Connectivity {
    const { memberId, state } = this.#deps;
    return {
      memberId,
      memberIds: state.membership.members().map(({ id }) => id),
      activeSinceMs: (id) => this.network.activeSinceMs(id),
    };
  }

  /** A connected follower still needs the entries after this index; Infinity if none needs any. */
  get neededIndex(): number {
    const { memberId, consensus, outgoing } = this.#deps;
    let needed = outgoing.heldIndex;
    if (consensus.role !== Role.Leader) return needed;
    for (const { id, match, pendingSnapshot, recentActive } of consensus.progress) {
      if (id === memberId || !recentActive) continue;
      needed = Math.min(needed, Math.max(match, pendingSnapshot));
    }
    return needed;
  }

  /** This member leads, and has not heard from some other since raft last checked its quorum. */
  get isFollowerInactive(): boolean {
    const { memberId, consensus } = this.#deps;
    return consensus.progress.some(({ id, recentActive }) => id !== memberId && !recentActive);
  }

  /** Connects to the members of the applied state and to `first`, those that the configuration names. */
  begin(first: readonly ClusterMember[]): void {
    for (const peer of first) this.#addPeer(peer);
    const { memberId, state } = this.#deps;
    for (const peer of state.membership.members()) this.#addPeer(peer);
    if (state.membership.isRemoved(memberId)) this.#removalApplied();
    this.#noteRole();
  }

  /** Call when a change of the membership was applied. */
  changed(change: MembershipChange): void {
    const { memberId, state } = this.#deps;
    switch (change.kind) {
      case "add": {
        const { id, peerUrls, isLearner } = change.member;
        this.#logChange("added member", { "added-peer-id": idText(id), "added-peer-peer-urls": peerUrls, isLearner });
        this.#addPeer(change.member);
        this.#noteRole();
        return;
      }
      case "promote":
        this.#logChange("promote member", { "promoted-member-id": idText(change.id) });
        this.#noteRole();
        return;
      case "updatePeerUrls":
        this.#logChange("updated member", {
          "updated-remote-peer-id": idText(change.id),
          "updated-remote-peer-urls": change.peerUrls,
        });
        this.#addPeer(state.membership.member(change.id)!);
        return;
      case "remove":
        this.#logChange("removed member", { "removed-remote-peer-id": idText(change.id) });
        // Nobody needs a learner's vote. Only the log shows that for sure: a snapshot may hide a promotion.
        if (change.id === memberId) return this.#wasLearner ? this.#removed() : this.#removalApplied();
        this.#disconnectRemoved(change.id);
        this.#callbacks.gone(change.id, "was removed");
        return;
      default:
        change satisfies never;
    }
  }

  /** Call when an installed snapshot has brought another membership; `old` is the one before. */
  replaced(old: Membership): void {
    const { memberId, state } = this.#deps;
    for (const { id } of old.members()) {
      if (id !== memberId && state.membership.member(id) === undefined) this.network.removePeer(id);
    }
    for (const peer of state.membership.members()) this.#addPeer(peer);
    if (state.membership.isRemoved(memberId)) this.#removalApplied();
    this.#noteRole();
  }

  stop(): void {
    this.#isStopped = true;
    this.network.stop();
  }

  #networkCallbacks(): PeerNetworkCallbacks {
    const { state, consensus, outgoing, installation } = this.#deps;
    return {
      step: (message) => {
        if (state.membership.isRemoved(message.from)) return;
        checkForwarded(message);
        const divergence = consensus.divergenceIn(message);
        if (divergence !== null) return this.#callbacks.logDiverged(divergence);
        try {
          consensus.step(message);
        } catch (error) {
          if (!(error instanceof EntriesForgotten)) throw error;
          this.#callbacks.logDiverged(error);
        }
      },
      receiveSnapshot: (message, path, done, checkpoint) => installation.receive(message, path, done, checkpoint),
      peerGone: (id) => this.#callbacks.gone(id, "has exited"),
      peerConnected: () => consensus.sendHeartbeats(),
      reportUnreachable: (id) => {
        consensus.reportUnreachable(id);
        this.#callbacks.unreachable(id);
      },
      reportSnapshot: (id, status) => consensus.reportSnapshot(id, status),
      openSnapshot: (message, done, form) => {
        const opened: typeof done = (error, snapshot) => {
          done(error, snapshot);
          if (error !== null) this.#callbacks.snapshotFailed();
        };
        outgoing.open(message, opened, form);
      },
      isRemoved: (id) => state.membership.isRemoved(id) && !this.#leaving.has(id),
      removedFromCluster: (by) => this.#removalReported(by),
    };
  }

  #noteRole(): void {
    const { memberId, state } = this.#deps;
    this.#wasLearner = state.membership.member(memberId)?.isLearner === true;
  }

  #addPeer({ id, peerUrls }: ClusterMember): void {
    if (id !== this.#deps.memberId && peerUrls.length > 0) this.network.addPeer(id, peerUrls);
  }

  /** Cuts a removed member off: at once if a majority is left without it, otherwise when the database has its removal. */
  #disconnectRemoved(id: NodeId): void {
    const { state } = this.#deps;
    if (state.membership.voters().length > 1) return this.network.removePeer(id);
    this.#leaving.add(id);
    // Not now: the entry is still being applied.
    this.#options.timers.nextTurn(() => {
      if (this.#isStopped) return;
      state.whenFlushed(() => {
        this.#leaving.delete(id);
        if (!this.#isStopped) this.network.removePeer(id);
      });
    });
  }

  /** The applied state has this member's own removal. */
  #removalApplied(): void {
    const { state, consensus } = this.#deps;
    const [last, ...more] = state.membership.voters();
    if (last === undefined || more.length > 0) return this.#removed();
    this.#isRemoved = true;
    consensus.trustLogOf(last.id);
    this.#options.log.info("this member was removed, and keeps running until the last voter confirms the removal", {
      "remote-peer-id": idText(last.id),
    });
  }

  /**
   * One that --force-new-cluster has made a cluster of its own says so too, to members that may have the newest data. It is believed when
   * most of the other voters agree.
   */
  #removalReported(by: NodeId): void {
    if (this.#isExiting) return;
    const { memberId, state } = this.#deps;
    this.#removers.add(by);
    const members = state.membership.members();
    const voters = members.filter(({ id, isLearner }) => id !== memberId && !isLearner);
    const agreeing = voters.filter(({ id }) => this.#removers.has(id));
    // Without members the log has not told anything yet, so that there is nothing to lose. The only voter is never outvoted: a learner
    // that was forced into a cluster of its own may lack what was acknowledged here.
    if (members.length === 0 || agreeing.length > voters.length / 2) return this.#removed();
    this.#options.log.warn(
      "a peer reports that this member was removed from the cluster; this member keeps running until most other voters agree. A peer that " +
        "was started with --force-new-cluster reports the same",
      {
        "local-member-id": idText(memberId),
        "remote-peer-id": idText(by),
        "others-that-agree": agreeing.length,
        "other-voters": voters.length,
      },
    );
  }

  /** The process ends a second later, so that the others get our acknowledgement and waiting clients their answers. */
  #removed(): void {
    if (this.#isExiting || this.#isStopped) return;
    this.#isExiting = true;
    this.#isRemoved = true;
    this.#options.timers.after(REMOVED_STOP_MS, () => {
      if (!this.#isStopped) this.#callbacks.removed();
    });
  }

  #logChange(text: string, fields: Record<string, unknown>): void {
    const { memberId, state } = this.#deps;
    this.#options.log.info(text, {
      "cluster-id": idText(state.membership.clusterId),
      "local-member-id": idText(memberId),
      ...fields,
    });
  }
}

type PublisherOptions = Pick<MemberOptions, "advertiseClientUrls" | "log" | "name"> & {
  readonly memberId: bigint;
};

interface PublisherCallbacks {
  propose(op: RaftOp, bytes: Uint8Array, handler: ProposalHandler): void;
  /** A lost proposal is made again as long as this holds. */
  mayPropose(): boolean;
  published(): void;
}

/**
 * What a started member tells the cluster: its name and client URLs, again until it is applied. Until then others count it
 * as not started, and clients may not come.
 */
export class Publisher {
  readonly #options: PublisherOptions;
  readonly #callbacks: PublisherCallbacks;
  #isPublished = false;

  constructor(options: PublisherOptions, callbacks: PublisherCallbacks) {
    this.#options = options;
    this.#callbacks = callbacks;
  }

  /** Once. Without a leader the proposal waits for one. */
  begin(): void {
    const { memberId, name, advertiseClientUrls: clientUrls } = this.#options;
    const bytes = ClusterMemberAttrSetRequest.encode({ memberID: memberId, memberAttributes: { name, clientUrls } });
    this.#callbacks.propose(RaftOp.ClusterMemberAttrSet, bytes, this.#handler);
  }

  /**
   * A snapshot has taken the place of entries that were never applied here, ours perhaps among them, of which nothing more
   * would be heard. `own`: what the cluster now knows of this member.
   */
  replaced(own: ClusterMember | undefined): void {
    const { name, advertiseClientUrls: clientUrls } = this.#options;
    const isKnown = own?.name === name && own.clientUrls.join() === clientUrls.join();
    if (isKnown) this.#published();
  }

  #published(): void {
    if (this.#isPublished) return;
    this.#isPublished = true;
    const { log, memberId } = this.#options;
    log.info("published local member to cluster through raft", { "local-member-id": idText(memberId) });
    this.#callbacks.published();
  }

  readonly #handler: ProposalHandler = {
    applied: () => this.#published(),
    failed: (_pending, error) => {
      if (this.#isPublished || !this.#callbacks.mayPropose()) return;
      this.#options.log.warn("failed to publish local member to cluster through raft; trying again", {
        error: ERRORS[error].message,
      });
      this.begin();
    },
  };
}

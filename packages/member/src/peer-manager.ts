/**
 * Manages this member's peers. It updates the network's peers as the membership changes, passes incoming messages to
 * Consensus, and tracks which entries the followers still need. It also detects this member's own removal: from the
 * Raft log, from a snapshot, or because most other voters report it. {@link Publisher} publishes this member's name and
 * client URLs.
 *
 *   applied changes, snapshots ─▶ changed, replaced ─▶ PeerNetwork ~~~ peers
 *   Consensus, SnapshotInstallation, OutgoingSnapshots ◀── step, receive, open ──┘
 *
 * Invariants:
 * - no message from a removed member reaches Raft, because it could depose a leader that it never learned of;
 * - the network knows every member of the applied membership. Until the Raft log lists the members, it uses the initial
 *   peers;
 * - when one of two voters is removed, the remaining voter needs its vote until the commit of the removal is durable.
 *   So the removed voter exits only when a peer reports its removal, and a member reports that only once the removal is
 *   flushed to its database.
 */

import { ERRORS, RaftOp } from "@quorate/api";
import { ClusterMemberAttrSetRequest } from "@quorate/api/messages";
import { type Member as ClusterMember, idText, type Membership, type MembershipChange } from "@quorate/membership";
import { assert } from "@quorate/platform";
import {
  HistoryDiverged,
  isVoteRequest,
  LogRollbackDetected,
  type Message,
  MessageType,
  type NodeId,
  Role,
  showsLostLog,
} from "@quorate/raft";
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
  readonly consensus: Consensus;
  readonly outgoing: Pick<OutgoingSnapshots, "open" | "heldIndex">;
  readonly installation: Pick<SnapshotInstallation, "receive">;
  /** Creates the network that connects this member with its peers. */
  readonly network: (callbacks: PeerNetworkCallbacks) => PeerNetwork;
}

type PeerManagerOptions = Pick<MemberOptions, "log" | "timers">;

export interface PeerManagerCallbacks extends Pick<PeerNetworkCallbacks, "exchangeVitals"> {
  /** Called with each message. Returns false if the message must be dropped. */
  admits(message: Message): boolean;
  /** Called when a peer's process has exited, or the peer was removed from the cluster. */
  gone(id: NodeId, why: "has exited" | "was removed"): void;
  /** Called with each heartbeat response, before Raft gets it. */
  heartbeatResponse(message: Message): void;
  /** Called when a message to this peer was not delivered. */
  unreachable(id: NodeId): void;
  /** Called when a snapshot for a follower could not be written. */
  snapshotFailed(): void;
  /**
   * Called when a leader's message proves that this member's Raft log differs from the cluster's. The member must stop
   * participating.
   */
  logDiverged(error: LogRollbackDetected | HistoryDiverged): void;
  /** Called one second after this member learned of its removal. The process should exit. */
  removed(): void;
}

/** The delay between learning of the removal and exiting, as in etcd. */
const REMOVED_STOP_MS = 1000;

export class PeerManager {
  readonly network: PeerNetwork;
  readonly #deps: PeerManagerDeps;
  readonly #options: PeerManagerOptions;
  readonly #callbacks: PeerManagerCallbacks;
  /** The peers that have reported that this member was removed. */
  readonly #removers: Set<NodeId> = new Set();
  /**
   * The removed members whose removal is not yet flushed to the database, so that a crash could still make this member
   * forget it.
   */
  readonly #leaving: Set<NodeId> = new Set();
  /** True if this member was a learner before the change that is being applied. */
  #wasLearner = false;
  /** The ID of the witness before the change that is being applied. */
  #witnessId: NodeId | undefined;
  #isRemoved = false;
  #isExiting = false;
  #hasWithheldVote = false;
  #isStopped = false;

  constructor(deps: PeerManagerDeps, options: PeerManagerOptions, callbacks: PeerManagerCallbacks) {
    this.#deps = deps;
    this.#options = options;
    this.#callbacks = callbacks;
    this.network = deps.network(this.#networkCallbacks());
  }

  /**
   * True once this member was removed from the cluster. The member then takes part in Raft only as long as its peers
   * still need it.
   */
  get isRemoved(): boolean {
    return this.#isRemoved;
  }

  /** Describes which peers are connected, so that a timed-out request can report a lost connection as the cause. */
  get connectivity(): Connectivity {
    const { memberId, state } = this.#deps;
    return {
      memberId,
      memberIds: state.membership.members().map(({ id }) => id),
      activeSinceMs: (id) => this.network.activeSinceMs(id),
    };
  }

  /** The log index after which some connected follower still needs entries. It is Infinity if no follower needs any. */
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

  /** True if this member is the leader and some follower has not responded since Raft's last quorum check. */
  get isFollowerInactive(): boolean {
    const { memberId, consensus } = this.#deps;
    return consensus.progress.some(({ id, recentActive }) => id !== memberId && !recentActive);
  }

  /** Connects to the members in the applied state, and to `first`, the initial peers from the configuration. */
  begin(first: readonly ClusterMember[]): void {
    for (const peer of first) this.#addPeer(peer);
    const { memberId, state } = this.#deps;
    for (const peer of state.membership.members()) this.#addPeer(peer);
    if (state.membership.isRemoved(memberId)) this.#removalApplied();
    this.#noteRoles();
  }

  /** Call when a membership change was applied. */
  changed(change: MembershipChange): void {
    const { memberId, state } = this.#deps;
    switch (change.kind) {
      case "add": {
        const { id, peerUrls, isLearner } = change.member;
        this.#logChange("added member", { "added-peer-id": idText(id), "added-peer-peer-urls": peerUrls, isLearner });
        this.#addPeer(change.member);
        this.#noteRoles();
        return;
      }
      case "promote":
        this.#logChange("promote member", { "promoted-member-id": idText(change.id) });
        this.#noteRoles();
        return;
      case "updatePeerUrls":
        this.#logChange("updated member", {
          "updated-remote-peer-id": idText(change.id),
          "updated-remote-peer-urls": change.peerUrls,
        });
        this.#addPeer(state.membership.member(change.id)!);
        return;
      case "remove":
        if (change.id === this.#witnessId)
          return this.#logChange("removed witness", { "witness-id": idText(change.id) });
        this.#logChange("removed member", { "removed-remote-peer-id": idText(change.id) });
        // This member was removed. If it was a learner, it exits right away, because its vote is never needed. That is
        // safe only for a removal read from the Raft log: a snapshot could hide that the learner was promoted before
        // its removal.
        if (change.id === memberId) return this.#wasLearner ? this.#removed() : this.#removalApplied();
        this.#disconnectRemoved(change.id);
        this.#callbacks.gone(change.id, "was removed");
        return;
      case "addWitness":
        this.#logChange("added witness", { "witness-id": idText(change.witness.id) });
        this.#noteRoles();
        return;
      case "updateWitness":
        return;
      default:
        change satisfies never;
    }
  }

  /** Call when an installed snapshot has replaced the membership. `old` is the previous one. */
  replaced(old: Membership): void {
    const { memberId, state } = this.#deps;
    for (const { id } of old.members()) {
      if (id !== memberId && state.membership.member(id) === undefined) this.network.removePeer(id);
    }
    for (const peer of state.membership.members()) this.#addPeer(peer);
    if (state.membership.isRemoved(memberId)) this.#removalApplied();
    this.#noteRoles();
  }

  stop(): void {
    this.#isStopped = true;
    this.network.stop();
  }

  #networkCallbacks(): PeerNetworkCallbacks {
    const { state, consensus, outgoing, installation } = this.#deps;
    return {
      step: (message) => {
        if (state.membership.isRemoved(message.from) || !this.#callbacks.admits(message)) return;
        if (isVoteRequest(message) && showsLostLog(message, consensus.lastEntry.term))
          return this.#withholdVote(message.from);
        checkForwarded(message);
        const divergence = this.#unknownLeaderIn(message) ?? consensus.divergenceIn(message);
        if (divergence !== null) return this.#callbacks.logDiverged(divergence);
        if (message.type === MessageType.HeartbeatResp) this.#callbacks.heartbeatResponse(message);
        try {
          consensus.step(message);
        } catch (error) {
          if (!(error instanceof LogRollbackDetected)) throw error;
          this.#callbacks.logDiverged(error);
        }
      },
      receiveSnapshot: (message, path, done, checkpoint) => installation.receive(message, path, done, checkpoint),
      peerGone: (id) => this.#callbacks.gone(id, "has exited"),
      peerConnected: () => consensus.sendHeartbeats(),
      exchangeVitals: (id, vitals) => this.#callbacks.exchangeVitals(id, vitals),
      reportUnreachable: (id) => {
        consensus.reportUnreachable(id);
        this.#callbacks.unreachable(id);
      },
      needsSnapshot: (id) => consensus.needsSnapshot(id),
      reportSnapshot: (id, status) => consensus.reportSnapshot(id, status),
      openSnapshot: (message, done, form) => {
        const opened: typeof done = (error, snapshot) => {
          done(error, snapshot);
          if (error !== null) this.#callbacks.snapshotFailed();
        };
        outgoing.open(message, opened, form);
      },
      isRemoved: (id) => state.membership.isRemoved(id) && !this.#leaving.has(id),
      removedFromCluster: (by, mayBeForced) => this.#removalReported(by, mayBeForced),
    };
  }

  /**
   * A sole member is in every quorum, so nobody else can lead without its knowledge. If somebody does, this machine has
   * lost its disk and begun the cluster again, and Raft would take two different logs for one. Leaders that name their
   * history never get this far, but etcd and 1.3.0 do.
   */
  #unknownLeaderIn({ type, from, term }: Message): HistoryDiverged | null {
    const { consensus, state } = this.#deps;
    if (!consensus.isLeader || (type !== MessageType.Heartbeat && type !== MessageType.App)) return null;

    const isUnknown = state.membership.members().length === 1 && state.membership.member(from) === undefined;
    return isUnknown ? new HistoryDiverged(from, term, consensus.commitIndex) : null;
  }

  #withholdVote(candidate: NodeId): void {
    if (this.#hasWithheldVote) return;
    this.#hasWithheldVote = true;
    this.#options.log.warn(
      "this member does not vote, because it has started before and its data directory is new. In a cluster with a witness, " +
        "the old directory may hold the only copy of acknowledged writes: check that the right volume is mounted",
      { "remote-peer-id": idText(candidate) },
    );
  }

  #noteRoles(): void {
    const { memberId, state } = this.#deps;
    this.#wasLearner = state.membership.member(memberId)?.isLearner === true;
    this.#witnessId = state.membership.witness?.id;
  }

  #addPeer({ id, peerUrls }: ClusterMember): void {
    if (id !== this.#deps.memberId && peerUrls.length > 0) this.network.addPeer(id, peerUrls);
  }

  /**
   * Disconnects a removed member. This happens immediately if at least two voters remain, and otherwise once the
   * removal is flushed to the database.
   */
  #disconnectRemoved(id: NodeId): void {
    const { state } = this.#deps;
    assert(state.membership.isRemoved(id), "the network keeps every member of the applied membership");
    if (state.membership.voters().length > 1) return this.network.removePeer(id);
    this.#leaving.add(id);
    // Continue in the next event-loop turn, because the removal entry is still being applied.
    this.#options.timers.nextTurn(() => {
      if (this.#isStopped) return;
      state.whenFlushed(() => {
        this.#leaving.delete(id);
        if (!this.#isStopped) this.network.removePeer(id);
      });
    });
  }

  /** Called when the applied state contains this member's own removal. */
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
   * Handles a peer's report that this member was removed. The member exits only when most other voters report the same.
   * One report is not enough, because a peer started with --force-new-cluster sends such a report to all its former
   * members. Those members might have the newest data.
   */
  #removalReported(by: NodeId, mayBeForced = false): void {
    const { memberId, state } = this.#deps;
    // With a witness, one of two members can lead and hold writes alone, and the forced one may be about to yield to it.
    // The comparison of their histories decides instead (decision 0014).
    if (this.#isExiting || (mayBeForced && state.membership.witness !== null)) return;
    this.#removers.add(by);
    const members = state.membership.members();
    const voters = members.filter(({ id, isLearner }) => id !== memberId && !isLearner);
    const agreeing = voters.filter(({ id }) => this.#removers.has(id));
    // Accept the removal if most other voters report it. Also accept it if no members are known, because the Raft log
    // is then empty and nothing is lost. A sole voter never accepts the removal, because the report might come from a
    // learner started with --force-new-cluster. That learner might lack writes that this voter acknowledged.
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

  /**
   * Makes the process exit after a second, so that peers get the last acknowledgements and waiting clients get their
   * responses.
   */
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
  /** A lost proposal is retried as long as this returns true. */
  mayPropose(): boolean;
  published(): void;
}

/**
 * Publishes a started member's name and client URLs through Raft, retrying until the entry is applied. Until then, the
 * member does not serve clients, and its peers list it as unstarted.
 */
export class Publisher {
  readonly #options: PublisherOptions;
  readonly #callbacks: PublisherCallbacks;
  #isPublished = false;

  constructor(options: PublisherOptions, callbacks: PublisherCallbacks) {
    this.#options = options;
    this.#callbacks = callbacks;
  }

  /**
   * Proposes the entry that publishes this member's name and client URLs. Call once. If there is no leader, the
   * proposal waits until one is elected.
   */
  begin(): void {
    const { memberId, name, advertiseClientUrls: clientUrls } = this.#options;
    const bytes = ClusterMemberAttrSetRequest.encode({ memberID: memberId, memberAttributes: { name, clientUrls } });
    this.#callbacks.propose(RaftOp.ClusterMemberAttrSet, bytes, this.#handler);
  }

  /**
   * Call when a snapshot was installed. `own` is this member's record in the snapshot's membership. If that record
   * already has this member's name and URLs, they count as published. Otherwise the member could wait forever to apply
   * an entry that the snapshot already includes.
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

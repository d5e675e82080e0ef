import { idText, type Membership, tooOldMessage } from "@quorate/membership";
import { StorageCorruptError } from "@quorate/mvcc";
import { type Entry, NO_NODE, type NodeId, Role } from "@quorate/raft";
import type { ConsensusCallbacks } from "./consensus/consensus-callbacks.ts";
import type { FitnessCallbacks } from "./fitness/fitness.ts";
import type { MemberParts } from "./member-parts.ts";
import type { PeerManagerCallbacks } from "./peer-manager.ts";
import { MemberHalted } from "./state-machine/corruption-tracker.ts";
import type { StateMachineCallbacks } from "./state-machine/state-machine.ts";

export class EventRouting {
  readonly #member: MemberParts;
  #lastLeader: NodeId = NO_NODE;

  /** `member` may still be under construction. The callbacks use its components only when they are called. */
  constructor(member: MemberParts) {
    this.#member = member;
  }

  fitnessCallbacks(): FitnessCallbacks {
    const member = this.#member;
    return {
      oldestRequestMs: () => {
        const [forwarded] = member.leaderRequests;
        return Math.min(member.proposals.oldestStartMs, forwarded?.startedMs ?? Number.POSITIVE_INFINITY);
      },
      replaceLeader: (id) => member.failover.memberGone(id, "is too slow for a quorum of its followers"),
    };
  }

  peerCallbacks(): PeerManagerCallbacks {
    const member = this.#member;
    const { electionTicks, heartbeatMs } = member.options;
    return {
      admits: (message) => member.fitness.admits(message),
      exchangeVitals: (id, vitals) => member.fitness.exchangeVitals(id, vitals),
      gone: (id, why) => member.failover.memberGone(id, why),
      heartbeatResponse: (message) => member.preferred.onHeartbeatResponse(message),
      unreachable: (id) => {
        if (id === member.consensus.leader) member.proposals.leaderUnreachable();
      },
      snapshotFailed: () => {
        if (member.state.corruption.text !== null) member.failover.transferAfterCorruption(electionTicks * heartbeatMs);
      },
      logDiverged: (error) => member.withdraw(error),
      removed: () => member.callbacks.removed(),
    };
  }

  consensusCallbacks(): ConsensusCallbacks {
    const member = this.#member;
    const { state, counters } = member;
    return {
      apply: (entries, first) => this.#apply(entries, first),
      leaderChanged: (leader, role) => this.#leaderChanged(leader, role),
      proposalsDropped: (dropped) => member.proposals.dropped(dropped),
      changeDropped: (change) => member.proposals.changeDropped(change),
      send: (message) => {
        member.preferred.sending(message);
        member.network.send(message);
      },
      isTransferAutomatic: () => member.preferred.isTransferring,
      flushPeers: () => member.network.flush(),
      installSnapshot: (snapshot, hardState, done) => member.installation.install(snapshot, hardState, done),
      get isStorageLagging(): boolean {
        return state.isStorageLagging;
      },
      windowBytes: () => member.volumes.windowBytes,
      walFreeBytes: () => member.volumes.walFreeBytes,
      guard: () => member.spaceGuard,
      walFailed: (error) => member.callbacks.failed(error),
      saved: (tookMs) => {
        counters.logWriteSeconds.observe(tookMs / 1000);
        counters.logWrites.observe(tookMs);
      },
      turnEnded: () => {
        member.appliedIndexWaiters.release();
        member.staleness.release();
        member.leaderWaits.release();
        member.options.tokens.applied(member.consensus.appliedIndex);
        // If this event-loop turn had no time to deliver all watch events of the applied entries, deliver the rest in
        // later turns.
        if (state.hub.turnEnded()) member.watchReplay.begin();
        member.volumes.turnEnded();
        member.userLimits.turnEnded();
        member.memory.changed();
        member.spaceQuota.turnEnded();
        member.compactor?.checkSpace?.();
        member.readiness.turnEnded();
        member.callbacks.flush();
        member.replicationSender.sendEntries();
      },
    };
  }

  stateMachineCallbacks(): StateMachineCallbacks {
    const member = this.#member;
    return {
      isOwn: (idHigh) => idHigh === member.ids.high,
      entryApplied: (idHigh, idLow, outcome) => member.proposals.entryApplied(idHigh, idLow, outcome),
      applyConfChange: (change) => member.consensus.applyConfChange(change),
      membershipChanged: (change) => {
        member.peers.changed(change);
        member.witness.membershipChanged();
      },
      clusterVersionSet: (version) => this.#clusterVersionSet(version),
      termBegan: (term) => {
        member.proposals.termBegan(term);
        member.leaderTasks.termBegan(term);
        member.options.termBegan?.();
      },
      historyNonceCommitted: (nonce) => member.options.historyNonceCommitted?.(nonce),
      loggedIn: (login) => member.options.tokens.loggedIn(login),
      credentialsDropped: (user) => this.#dropCredentials(user),
      permissionsChanged: () => this.#permissionsChanged(),
      hardStateForMarker: () => member.consensus.hardStateForMarker,
      neededIndex: () => Math.min(member.peers.neededIndex, member.replicationSender.neededIndex),
      isFollowerInactive: () => member.peers.isFollowerInactive,
      flushed: () => {
        member.consensus.resume();
        member.callbacks.flush();
      },
      windowBytes: () => member.volumes.windowBytes,
      hasSpaceForCaches: () => member.volumes.hasEnoughSpace,
      flushRejected: (error) => {
        const isFreed = member.volumes.commitRejected(error);
        member.consensus.resume();
        return isFreed;
      },
      failed: (error) => member.callbacks.failed(error),
      corruptionFound: (error) => member.callbacks.corruptionFound?.(error),
      corruptionCleared: () => member.callbacks.corruptionCleared?.(),
    };
  }

  #leaderChanged(leader: NodeId, role: Role): void {
    const member = this.#member;
    if (leader !== NO_NODE && leader !== this.#lastLeader) {
      const { term } = member.consensus;
      this.#lastLeader = leader;
      member.counters.leaderChanges++;
      member.options.log.info(`raft.node: ${idText(member.id)} elected leader ${idText(leader)} at term ${term}`);
    }
    member.leadership.changed(leader, role === Role.Leader);
    member.leaderWaits.leaderChanged();
    member.spaceGuard.leaderChanged();
    member.fitness.leaderChanged(leader);
    member.preferred.leaderChanged(leader);
    member.replicationSender.broadcastStatus();
    if (role === Role.Leader) return;
    member.leaderLease.deposed();
    member.leaderTasks.deposed();
  }

  /** Notifies the components that hold parts of the old state, after an installed snapshot has replaced it. */
  stateReplaced(old: Membership): void {
    const member = this.#member;
    const { membership } = member.state;
    member.proposals.stateReplaced();
    member.peers.replaced(old);
    member.witnessBarrier.stateReplaced();
    member.witness.membershipChanged();
    // The entries that the snapshot covers may have invalidated any user's credentials.
    this.#dropCredentials(null);
    this.#permissionsChanged();
    if (membership.clusterVersion !== null) this.#clusterVersionSet(membership.clusterVersion);
    member.readiness.stateReplaced();
    member.watchReplay.begin();
  }

  #dropCredentials(user: string | null): void {
    const member = this.#member;
    const { tokens, passwords } = member.options;
    if (user === null) tokens.dropAll();
    else {
      tokens.dropUser(user);
      passwords.dropUser(user);
    }
  }

  /** Re-authorizes open streams. With authentication disabled, no change can revoke access. */
  #permissionsChanged(): void {
    const member = this.#member;
    if (member.state.auth.isEnabled) member.permissionRecheck.changed();
  }

  #clusterVersionSet(version: string): void {
    const member = this.#member;
    const tooOld = tooOldMessage(member.options.serverVersion, version);
    if (tooOld !== null) {
      member.callbacks.failed(new Error(tooOld));
      return;
    }
    // Update the storage version in the next event-loop turn, because an entry is being applied right now.
    member.options.timers.nextTurn(() => member.state.followClusterVersion());
    member.readiness.clusterVersionSet();
  }

  /**
   * Calls `StateMachine.apply`, and halts the member if an entry needs a corrupt record: such an entry can be
   * neither completed nor rolled back.
   */
  #apply(entries: readonly Entry[], first: number): number {
    const member = this.#member;
    try {
      return member.state.apply(entries, first);
    } catch (error) {
      if (!(error instanceof StorageCorruptError)) throw error;
      member.halt(new MemberHalted(error));
      return first;
    }
  }

  measured(): void {
    const member = this.#member;
    member.spaceGuard.measured();
    member.spaceQuota.measured();
  }
}

/**
 * Queues this member's own proposals and configuration changes, and passes them to Raft in one batch per event-loop
 * turn.
 */

import type { Log } from "@quorate/platform";
import { type ConfChange, NO_NODE, ProposalDropped, type RawNode, Role } from "@quorate/raft";
import type { ConsensusCallbacks, Proposal } from "./consensus-callbacks.ts";
import { withGuardEntries } from "./entry-guard.ts";
import type { ProposalThrottle } from "./proposal-throttle.ts";

export interface LocalProposalsDeps {
  readonly raft: RawNode;
  readonly log: Log;
  readonly callbacks: Pick<ConsensusCallbacks, "changeDropped" | "guard" | "proposalsDropped" | "windowBytes">;
  readonly throttle: ProposalThrottle;
}

export class LocalProposals {
  readonly #raft: RawNode;
  readonly #log: Log;
  readonly #callbacks: LocalProposalsDeps["callbacks"];
  readonly #throttle: ProposalThrottle;
  /**
   * Proposals that wait for the next event-loop turn, for a leader or for a database flush. Callers limit the number of
   * proposals (proposals/pending-proposals.ts).
   */
  #proposals: Proposal[] = [];
  /** Configuration changes that wait for a leader to be elected. There is one per pending membership RPC. */
  #confChanges: { readonly change: ConfChange; readonly isWanted: () => boolean }[] = [];
  /**
   * True if proposals were still queued at the end of the last event-loop turn, for instance because there was no
   * leader.
   */
  #haveWaited = false;

  constructor({ raft, log, callbacks, throttle }: LocalProposalsDeps) {
    this.#raft = raft;
    this.#log = log;
    this.#callbacks = callbacks;
    this.#throttle = throttle;
  }

  /** True if {@link proposeAll} has something to pass to Raft. */
  get hasWork(): boolean {
    return (this.#proposals.length > 0 && !this.#throttle.mustWait) || this.#confChanges.length > 0;
  }

  add(proposal: Proposal): void {
    this.#proposals.push(proposal);
  }

  addConfChange(change: ConfChange, isWanted: () => boolean): void {
    this.#confChanges = this.#confChanges.filter((each) => each.isWanted());
    this.#confChanges.push({ change, isWanted });
  }

  /**
   * Call at the end of each event-loop turn. Proposals that are still queued at that point count as delayed, and a
   * delayed proposal is dropped if its client disconnects.
   */
  endTurn(): void {
    this.#haveWaited = this.#proposals.length > 0;
  }

  clear(): void {
    this.#proposals = [];
    this.#confChanges = [];
  }

  /** Passes the queued configuration changes to Raft, and as many proposals as the throttle allows. */
  proposeAll(): void {
    for (const { change, isWanted } of this.#confChanges.splice(0)) {
      if (!isWanted()) continue;
      // Raft silently ignores a change while another is pending, so its caller would wait for a timeout.
      if (this.#raft.hasPendingConfChange || !isAccepted(() => this.#raft.proposeConfChange(change)))
        this.#callbacks.changeDropped(change);
    }
    if (this.#proposals.length === 0 || this.#throttle.mustWait) return;
    const proposals = this.#takeProposals();
    const { term } = this.#raft;
    const datas: Uint8Array[] = [];
    let unapplied: Uint8Array[] | null = null;
    for (let i = 0; i < proposals.length; i++) {
      const proposal = proposals[i]!;
      if (proposal.isAbandoned || (this.#haveWaited && !proposal.isWanted) || !this.#mayPropose(proposal)) continue;

      if (proposal.precondition === null) {
        unapplied = null;
      } else {
        unapplied ??= this.#unappliedData()?.concat(datas) ?? null;
        if (!proposal.precondition(unapplied)) continue;
      }

      proposal.proposedTerm = term;
      datas.push(proposal.data);
    }
    if (datas.length === 0 || this.#proposeBatch(datas)) return;
    if (this.#raft.lead === NO_NODE) {
      // The leader was lost during this event-loop turn. The proposals wait for the next leader.
      for (const proposal of proposals) proposal.proposedTerm = 0;
      this.#proposals = proposals.concat(this.#proposals);
      return;
    }
    this.#log.warn(`raft dropped ${datas.length} proposals`);
    this.#callbacks.proposalsDropped(proposals.filter(({ proposedTerm }) => proposedTerm === term));
  }

  #unappliedData(): Uint8Array[] | undefined {
    return this.#raft.unappliedEntries()?.map(({ data }) => data);
  }

  /**
   * Dequeues all waiting proposals. A leader that is low on disk space dequeues only as many bytes as it may append in
   * one batch (its append window).
   */
  #takeProposals(): Proposal[] {
    const proposals = this.#proposals;
    let leftBytes = this.#throttle.windowLeftBytes;
    if (leftBytes === Number.POSITIVE_INFINITY || this.#raft.role !== Role.Leader) {
      this.#proposals = [];
      return proposals;
    }
    let count = 0;
    do leftBytes -= proposals[count++]!.data.length;
    while (leftBytes > 0 && count < proposals.length);
    return proposals.splice(0, count);
  }

  /** Passes the proposals to Raft as one batch. Returns false if Raft dropped them. */
  #proposeBatch(datas: Uint8Array[]): boolean {
    const isLeader = this.#raft.role === Role.Leader;
    const batch =
      isLeader && this.#callbacks.guard().isActive
        ? withGuardEntries(
            this.#callbacks.guard(),
            this.#raft.lastIndex + 1,
            datas,
            (data) => data.length,
            (data) => data,
          )
        : datas;
    if (!isAccepted(() => this.#raft.proposeBatch(batch))) return false;
    if (isLeader && Number.isFinite(this.#callbacks.windowBytes())) {
      this.#throttle.fillWindow(batch.reduce((sum, { length }) => sum + length, 0));
    }
    return true;
  }

  /**
   * True if the proposal may be passed to Raft: a proposal with a `leaderTerm` requires this member to be the leader of
   * that term. The role is read directly from Raft, which may have stepped down in this event-loop turn without having
   * reported that yet.
   */
  #mayPropose({ leaderTerm }: Proposal): boolean {
    return leaderTerm === null || (this.#raft.role === Role.Leader && this.#raft.term === leaderTerm);
  }
}

/** Returns false if Raft dropped the proposal, which then has no effect. */
function isAccepted(propose: () => void): boolean {
  try {
    propose();
    return true;
  } catch (error) {
    if (error instanceof ProposalDropped) return false;
    throw error;
  }
}

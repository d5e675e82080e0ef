/**
 * Puts operations and changes of the membership into the log and tells their callers what became of them.
 *
 *   propose ── refused: load, size, stop ──▶ failed
 *      │
 *      └─▶ waits, Consensus has it ─┬─ entryApplied ──▶ applied
 *                    ▲              ├─ termBegan: lost with its leader ─┐
 *                    └──────────────┼──────────────────────────────────┘
 *                                   ├─ dropped, expire, stop ──▶ failed (its entry may be applied nevertheless)
 *
 * Invariants:
 *  - an operation takes effect once or never: it is proposed again only when the log shows that the first attempt was lost;
 *  - a handler is called once for its proposal. The exception is a change of the membership whose call has ended: it is given up
 *    without a word;
 *  - the member's own proposals are never refused for load, so that expired leases go away however busy the clients are. While
 *    auth is on they are made in root's name, and a client's proposals in the name of its user;
 *  - after a stop nothing is accepted and nothing waits.
 */

import { type ErrorKind, encodeRaftRequest, RaftOp, raftRequestSize, STAMP_BYTES_MAX } from "@quorate/api";
import { type Identity, ROOT } from "@quorate/auth";
import { encodeChange, type MembershipChange } from "@quorate/membership";
import { NO_BYTES } from "@quorate/platform";
import type { ConfChange } from "@quorate/raft";
import type { ServerCall } from "@quorate/rpc";
import type { Consensus, Proposal } from "../consensus/consensus.ts";
import { ENTRY_BYTES } from "../consensus/peer-network.ts";
import type { RequestIds } from "../consensus/request-ids.ts";
import type { MemberCounters } from "../counters/member-counters.ts";
import { addressOf, callerOf } from "../interceptors/caller-identity.ts";
import type { MemberOptions } from "../member-options.ts";
import type { ApplyResult } from "../state-machine/apply-result.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { PendingProposal, PendingProposals, type ProposalHandler, ProposalLimiter } from "./pending-proposals.ts";

export interface ProposalsDeps {
  readonly ids: RequestIds;
  readonly state: Pick<StateMachine, "auth">;
  readonly consensus: Pick<Consensus, "propose" | "proposeConfChange" | "commitIndex" | "appliedIndex">;
  /** Why a proposal that raft got at `startedMs` was not applied in time. */
  readonly timeoutOf: (startedMs: number) => ErrorKind;
  readonly requestTimeoutMs: number;
  readonly counters: MemberCounters;
}

export type ProposalsOptions = Pick<MemberOptions, "clock" | "maxRequestBytes" | "prioritisesRevocations">;

/** Writes are refused while more committed entries than this wait to be applied, as in etcd. */
const APPLY_LAG_MAX = 5000;
/** The member acts as root, at whatever auth revision is current. */
const MEMBER_ITSELF: Identity = { user: ROOT, revision: null };
const LOW_48_BITS = 0xffff_ffff_ffffn;

export class Proposals {
  readonly #deps: ProposalsDeps;
  readonly #options: ProposalsOptions;
  /** An entry that is too large for a message between members would stop them all, so the configured limit may not exceed that. */
  readonly #limitBytes: number;
  readonly #pending = new PendingProposals();
  readonly #limiter = new ProposalLimiter(this.#pending);
  /** Changes of the membership, by request id. They wait for as long as their callers do. */
  readonly #changes = new Map<number, PendingProposal>();
  #mayHaveLost = false;
  #isStopped = false;

  constructor(deps: ProposalsDeps, options: ProposalsOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#limitBytes = Math.min(options.maxRequestBytes, ENTRY_BYTES);
  }

  /** How many operations wait for their entries to be applied. */
  get count(): number {
    return this.#pending.count;
  }

  /** Bytes of the entries that operations wait for. */
  get pendingBytes(): number {
    return this.#pending.sizeBytes;
  }

  /**
   * Puts an operation into the log. Its canonical encoding is copied from `bytes[start, end)`. The handler is called once with
   * the outcome, at once if the operation is refused. With a `leaderTerm` the operation is dropped if this member does not lead
   * in that term when it comes to propose it. `call` is the client's call, null for the member's own operations.
   */
  propose(
    op: RaftOp,
    bytes: Uint8Array,
    start: number,
    end: number,
    handler: ProposalHandler,
    call: ServerCall | null,
    detail: unknown,
    leaderTerm: number | null = null,
  ): void {
    const { ids, consensus, state } = this.#deps;
    const idLow = ids.next();
    const pending = new PendingProposal(idLow, handler, call, this.#options.clock.monotonicMs(), detail);
    pending.leaderTerm = leaderTerm;
    let username: Uint8Array = NO_BYTES;
    let authRevision = 0;
    const { auth } = state;
    if (auth.isEnabled) {
      const caller = call === null ? MEMBER_ITSELF : callerOf(call);
      if (caller !== null) {
        username = auth.nameBytes(caller.user);
        authRevision = caller.revision ?? auth.revision;
      }
    }
    const entryBytes = raftRequestSize(ids.high, idLow, username.length, authRevision, op, end - start);
    const rejection = this.#rejection(op, entryBytes, call);
    if (rejection !== null) {
      handler.failed(pending, rejection);
      return;
    }
    // The limit of a request is etcd's, which has no stamps. So the very largest entries have no room for one.
    const isStamped = mayMakeRevision(op) && entryBytes + STAMP_BYTES_MAX <= ENTRY_BYTES;
    const timeMs = isStamped ? Math.floor(this.#options.clock.wallMs()) : 0;
    const address = isStamped && call !== null ? addressOf(call).bytes : NO_BYTES;
    pending.data = encodeRaftRequest(ids.high, idLow, username, authRevision, op, bytes, start, end, timeMs, address);
    this.#pending.add(pending);
    consensus.propose(pending);
  }

  /** Puts an operation of the member itself into the log. */
  proposeOwn(op: RaftOp, bytes: Uint8Array, handler: ProposalHandler, leaderTerm: number | null = null): void {
    this.propose(op, bytes, 0, bytes.length, handler, null, null, leaderTerm);
  }

  /** The data of an entry with an operation of the member itself, for a leader that appends it at a certain place. Nobody waits for it. */
  ownEntry(op: RaftOp, bytes: Uint8Array): Uint8Array {
    const { ids, state } = this.#deps;
    const { auth } = state;
    const username = auth.isEnabled ? auth.nameBytes(ROOT) : NO_BYTES;
    const authRevision = auth.isEnabled ? auth.revision : 0;
    return encodeRaftRequest(ids.high, ids.next(), username, authRevision, op, bytes, 0, bytes.length);
  }

  /** Puts a change of the membership into the log. */
  proposeChange(change: MembershipChange, handler: ProposalHandler, call: ServerCall | null): void {
    const { ids, consensus } = this.#deps;
    const idLow = ids.next();
    const pending = new PendingProposal(idLow, handler, call, this.#options.clock.monotonicMs(), null);
    if (this.#isStopped) {
      handler.failed(pending, "Stopped");
      return;
    }
    this.#changes.set(idLow, pending);
    const id = (BigInt(ids.high) << 48n) | BigInt(idLow);
    const isWanted = (): boolean => this.#changes.has(idLow) && call?.isOpen !== false;
    consensus.proposeConfChange({ id, ...encodeChange(change) }, isWanted);
  }

  /** Call for every applied entry, those of other members included. `outcome` is borrowed until return. */
  entryApplied(idHigh: number, idLow: number, outcome: ApplyResult): void {
    if (idHigh !== this.#deps.ids.high) return;
    const pending = this.#pending.take(idLow) ?? this.#takeChange(idLow);
    if (pending === undefined) return;
    pending.handler.applied(pending, outcome);
  }

  /**
   * Call with proposals that raft has refused. Clients are told at once. The member's own proposals stay until the next leader's
   * term begins or their time is up: their makers would propose them again at once, over and over.
   */
  dropped(proposals: readonly Proposal[]): void {
    for (const proposal of proposals) {
      const pending = proposal as PendingProposal;
      if (pending.call !== null) this.#pending.take(pending.idLow)?.handler.failed(pending, "ProposalDropped");
    }
  }

  changeDropped(change: ConfChange): void {
    const pending = this.#takeChange(Number(change.id & LOW_48_BITS));
    pending?.handler.failed(pending, "ProposalDropped");
  }

  /**
   * Call when the first entry of a leader's term is applied. A proposal of an earlier term that has not been applied by now was
   * lost with its leader, or on the way to it, and can't enter the log any more (see `forwardInTerm` in raft's configuration).
   * It is proposed again, unchanged, and its caller goes on waiting.
   */
  termBegan(term: number): void {
    for (const pending of this.#pending.proposedBefore(term)) {
      // The next leader decides for itself about the leases, and a client that has hung up may have asked another member since.
      if (pending.leaderTerm !== null || !pending.isWanted) continue;
      pending.proposedTerm = 0;
      this.#deps.consensus.propose(pending);
    }
  }

  /**
   * Call when a message to the leader was lost, perhaps with a proposal. That happens to a member's first proposals, because the
   * others dial it anew while it starts. The next {@link expire} fails the member's own proposals, whose makers then propose
   * them again: its name, its addresses, that it has space. Those may take effect twice without harm. Clients' proposals wait on,
   * because they may have arrived after all.
   */
  leaderUnreachable(): void {
    this.#mayHaveLost = true;
  }

  /** Call when a snapshot has replaced the state: proposals that still wait may have been among the entries it stands for. */
  stateReplaced(): void {
    for (const pending of this.#pending.proposedBefore(Number.POSITIVE_INFINITY)) {
      pending.proposedTerm = Number.POSITIVE_INFINITY;
    }
  }

  /** Fails proposals that have waited too long, and own proposals that may have been lost. Call about twice a second. */
  expire(nowMs: number): void {
    const { requestTimeoutMs, counters } = this.#deps;
    if (this.#mayHaveLost) this.#failOwn();
    const beforeMs = nowMs - requestTimeoutMs;
    this.#limiter.forget();
    counters.proposalsFailed += this.#pending.expire(beforeMs, this.#timeoutOf);
    this.#expireChanges(beforeMs);
  }

  /** Fails everything that waits, and from here on every new proposal at once. */
  stop(): void {
    this.#isStopped = true;
    this.#pending.failAll("Stopped");
    for (const pending of this.#changes.values()) pending.handler.failed(pending, "Stopped");
    this.#changes.clear();
  }

  /**
   * Why an operation is refused; null if it is accepted. The member's own operations are never refused for load: expired leases
   * must go, and a starting member must get ready, however much clients ask for.
   */
  #rejection(op: RaftOp, entryBytes: number, call: ServerCall | null): ErrorKind | null {
    if (this.#isStopped) return "Stopped";
    if (call === null) return null;
    const { consensus } = this.#deps;
    const lag = consensus.commitIndex - consensus.appliedIndex;
    if (lag > APPLY_LAG_MAX && !(this.#hasPriority(op) && lag <= 2 * APPLY_LAG_MAX)) return "TooManyRequests";
    if (entryBytes > this.#limitBytes) return "RequestTooLarge";
    return this.#limiter.admits(call, entryBytes) ? null : "TooManyRequests";
  }

  #takeChange(idLow: number): PendingProposal | undefined {
    const pending = this.#changes.get(idLow);
    this.#changes.delete(idLow);
    return pending;
  }

  #hasPriority(op: RaftOp): boolean {
    return op === RaftOp.LeaseRevoke && this.#options.prioritisesRevocations;
  }

  #failOwn(): void {
    this.#mayHaveLost = false;
    for (const pending of this.#pending.proposedBefore(Number.POSITIVE_INFINITY)) {
      if (pending.call !== null || pending.leaderTerm !== null) continue;
      this.#pending.take(pending.idLow);
      pending.isAbandoned = true;
      pending.handler.failed(pending, "TimeoutConnectionLost");
    }
  }

  /** Ends changes of the membership whose callers have gone. One that another member asked for ends when that member's time is up. */
  #expireChanges(beforeMs: number): void {
    for (const pending of this.#changes.values()) {
      const { idLow, call, handler, startedMs } = pending;
      if (call === null ? startedMs >= beforeMs : call.isOpen) continue;
      this.#changes.delete(idLow);
      if (call === null) handler.failed(pending, "Timeout");
    }
  }

  readonly #timeoutOf = (pending: PendingProposal): ErrorKind => {
    // Without a leader raft never got the proposal. etcd reports that as the caller's own deadline.
    return pending.proposedTerm > 0 ? this.#deps.timeoutOf(pending.startedMs) : "ContextDeadlineExceeded";
  };
}

function mayMakeRevision(op: RaftOp): boolean {
  return op === RaftOp.Put || op === RaftOp.Txn || op === RaftOp.DeleteRange || op === RaftOp.LeaseRevoke;
}

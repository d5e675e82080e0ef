/**
 * Proposes operations and membership changes to Raft, and reports the results to their callers.
 *
 *   propose ── rejected: load, size, shutdown ──▶ failed
 *      │
 *      └─▶ pending in Consensus ────┬─ entryApplied ──▶ applied
 *                    ▲              ├─ termBegan: lost with its leader ─┐
 *                    └──────────────┼──────────────────────────────────┘
 *                                   ├─ dropped, expire, stop ──▶ failed (its entry may still be applied)
 *
 * Invariants:
 * - an operation takes effect at most once: it is proposed again only when the Raft log proves that the first attempt
 *   was lost;
 * - a handler is called once per proposal, except for a membership change whose call was canceled, which is dropped
 *   silently;
 * - the member's internal proposals are never rejected for load, so that leases expire however busy the clients are.
 *   With auth enabled they run as root, and a client's proposals run as its user;
 * - after `stop`, nothing is accepted and nothing is pending.
 */

import {
  type ErrorKind,
  encodeRaftRequest,
  RaftOp,
  raftRequestSize,
  STAMP_BYTES_MAX,
  v2AttributesRequest,
  withV2Request,
} from "@quorate/api";
import { type Identity, ROOT } from "@quorate/auth";
import { encodeChange, isBefore, type MembershipChange } from "@quorate/membership";
import { assert, NO_BYTES } from "@quorate/platform";
import type { ConfChange } from "@quorate/raft";
import type { ServerCall } from "@quorate/rpc";
import type { Consensus } from "../consensus/consensus.ts";
import type { Precondition, Proposal } from "../consensus/consensus-callbacks.ts";
import { ENTRY_BYTES } from "../consensus/peer-network.ts";
import type { RequestIds } from "../consensus/request-ids.ts";
import type { MemberCounters } from "../counters/member-counters.ts";
import { addressOf, callerOf } from "../interceptors/caller-identity.ts";
import { waitLimitMs } from "../interceptors/overload.ts";
import type { MemberOptions } from "../member-options.ts";
import type { QueueLimits } from "../queue-limits.ts";
import type { ApplyResult } from "../state-machine/apply-result.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { EntrySlabs } from "./entry-slabs.ts";
import {
  type Claim,
  IGNORED,
  NO_CLAIMS,
  PendingProposal,
  PendingProposals,
  type ProposalHandler,
  ProposalLimiter,
} from "./pending-proposals.ts";
import { StandingQueue } from "./standing-queue.ts";

export interface ProposalsDeps {
  readonly ids: RequestIds;
  readonly state: Pick<StateMachine, "auth" | "membership">;
  readonly consensus: Pick<
    Consensus,
    "propose" | "proposeConfChange" | "commitIndex" | "appliedIndex" | "read" | "term"
  >;
  /** Returns the error for a proposal that was passed to Raft at `startedMs` and timed out. */
  readonly timeoutOf: (startedMs: number) => ErrorKind;
  readonly requestTimeoutMs: number;
  readonly limits: Pick<QueueLimits, "pendingBytes">;
  readonly counters: MemberCounters;
}

export type ProposalsOptions = Pick<
  MemberOptions,
  "clock" | "electionTicks" | "heartbeatMs" | "maxRequestBytes" | "prioritisesRevocations"
>;

/** Writes are rejected while more committed entries than this are waiting to be applied, as in etcd. */
const APPLY_LAG_MAX = 5000;
/** Internal proposals run as root, at the current auth revision. */
const MEMBER_ITSELF: Identity = { user: ROOT, revision: null };
/**
 * How long a client's write is still awaited once the leader responds again after a lost message. If the write has
 * arrived, that is time to commit it.
 */
const LOSS_GRACE_MS = 1000;
/** A shorter election timeout counts as this long when writes are shed. */
const WAIT_MS_MIN = 1000;
const LOW_48_BITS = 0xffff_ffff_ffffn;

export class Proposals {
  readonly #deps: ProposalsDeps;
  readonly #options: ProposalsOptions;
  /**
   * The configured request limit, capped at what fits into a peer message: a larger entry would stall the whole
   * cluster.
   */
  readonly #limitBytes: number;
  readonly #pending = new PendingProposals();
  readonly #slabs = new EntrySlabs();
  readonly #limiter: ProposalLimiter;
  /** A write may always wait this long, for on a slow link or disk it does so without any load. */
  readonly #waitMsMin: number;
  readonly #queue: StandingQueue;
  /** Pending membership changes by request ID. They stay pending for as long as their callers wait. */
  readonly #changes = new Map<number, PendingProposal>();
  #mayHaveLost = false;
  /**
   * When and in which term a message to the leader was last lost, and when the leader first confirmed a read after that.
   * Null once the clients' writes have been checked.
   */
  #loss: { readonly atMs: number; readonly term: number; reachedMs: number | null } | null = null;
  #isCheckingLoss = false;
  #isStopped = false;

  constructor(deps: ProposalsDeps, options: ProposalsOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#limiter = new ProposalLimiter(this.#pending, deps.limits.pendingBytes);
    this.#waitMsMin = Math.max(options.electionTicks * options.heartbeatMs, WAIT_MS_MIN);
    this.#queue = new StandingQueue(this.#waitMsMin / 2);
    this.#limitBytes = Math.min(options.maxRequestBytes, ENTRY_BYTES);
  }

  /** The number of operations whose entries are not yet applied. */
  get count(): number {
    return this.#pending.count;
  }

  /** The monotonic start time of the oldest operation whose entry is not yet applied, or Infinity. */
  get oldestStartMs(): number {
    if (this.#pending.count === 0) return Number.POSITIVE_INFINITY;

    const [oldest] = this.#pending.all();
    return oldest!.startedMs;
  }

  /** The total size of the proposed entries that are not yet applied, in bytes. */
  get pendingBytes(): number {
    return this.#pending.sizeBytes;
  }

  /** What those entries may add to the account of memory. */
  get chargedBytes(): number {
    return this.#pending.chargedBytes;
  }

  /**
   * Charges the operation that was just proposed for `call` until it ends: `bytes` to the account of memory, and `claims`
   * to the limits of its user. One that was rejected costs nothing.
   */
  charge(call: ServerCall, bytes: number, claims: readonly Claim[] = NO_CLAIMS): void {
    this.#pending.chargeNewest(call, bytes, claims);
  }

  /**
   * Proposes an operation, whose canonical encoding is copied from `bytes[start, end)`. The handler is called once with
   * the result, synchronously if the operation is rejected. With `leaderTerm`, the operation is dropped unless this
   * member is the leader in that term when it is passed to Raft. `call` is the client's call, or null for internal
   * operations.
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
    precondition: Precondition | null = null,
  ): void {
    const { ids, consensus, state } = this.#deps;
    const idLow = ids.next();
    const pending = new PendingProposal(idLow, handler, call, this.#options.clock.monotonicMs(), detail);
    pending.leaderTerm = leaderTerm;
    if (precondition !== null) this.#dropUnless(precondition, pending);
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
    const rejection = this.#rejection(op, entryBytes, pending);
    if (rejection !== null) {
      handler.failed(pending, rejection);
      return;
    }
    // Leave out the revision metadata (such as the write's time and client address) if it would make the entry too
    // large. That can happen for the very largest requests, because the request size limit is etcd's and leaves no
    // space for the metadata.
    const isStamped = recordsCaller(op) && entryBytes + STAMP_BYTES_MAX <= ENTRY_BYTES;
    const timeMs = isStamped ? Math.floor(this.#options.clock.wallMs()) : 0;
    const address = isStamped && call !== null ? addressOf(call).bytes : NO_BYTES;
    pending.data = encodeRaftRequest(
      ids.high,
      idLow,
      username,
      authRevision,
      op,
      bytes,
      start,
      end,
      timeMs,
      address,
      this.#slabs,
    );
    if (op > RaftOp.Authenticate) pending.data = this.#readableByEtcd34(pending.data, op, bytes.subarray(start, end));
    this.#pending.add(pending);
    consensus.propose(pending);
  }

  /**
   * etcd 3.4 crashes on the operations that 3.5 introduced, again at every start. While it may be in the cluster, their
   * entries also carry a v2 request, which it applies instead. A member that joins does not know the version yet.
   */
  #readableByEtcd34(data: Uint8Array, op: RaftOp, bytes: Uint8Array): Uint8Array {
    const { clusterVersion } = this.#deps.state.membership;
    if (op === RaftOp.ClusterMemberAttrSet && isBefore(clusterVersion, "3.5.0")) {
      return withV2Request(data, v2AttributesRequest(bytes, 0, bytes.length));
    }
    // etcd 3.6 in turn crashes on this v2 request.
    const isRead = op === RaftOp.AuthStatus && clusterVersion === "3.4.0";
    return isRead ? withV2Request(data, { method: "QGET", path: "/1", value: "" }) : data;
  }

  /** Proposes an internal operation of this member. */
  proposeOwn(op: RaftOp, bytes: Uint8Array, handler: ProposalHandler, leaderTerm: number | null = null): void {
    this.propose(op, bytes, 0, bytes.length, handler, null, null, leaderTerm);
  }

  /** Proposes an internal operation of this leader, which enters the log only at a place where `precondition` holds. */
  proposeOwnIf(precondition: Precondition, op: RaftOp, bytes: Uint8Array): void {
    this.propose(op, bytes, 0, bytes.length, IGNORED, null, null, this.#deps.consensus.term, precondition);
  }

  /** A proposal whose precondition fails is not left pending, where it would look like a slow write. */
  #dropUnless(precondition: Precondition, pending: PendingProposal): void {
    pending.precondition = (unapplied) => {
      if (precondition(unapplied)) return true;
      this.#pending.take(pending.idLow);
      return false;
    };
  }

  /**
   * Encodes an internal operation as entry data, which a leader inserts at a specific position in the Raft log. No
   * caller waits for the entry's result.
   */
  ownEntry(op: RaftOp, bytes: Uint8Array): Uint8Array {
    const { ids, state } = this.#deps;
    const { auth } = state;
    const username = auth.isEnabled ? auth.nameBytes(ROOT) : NO_BYTES;
    const authRevision = auth.isEnabled ? auth.revision : 0;
    return encodeRaftRequest(ids.high, ids.next(), username, authRevision, op, bytes, 0, bytes.length);
  }

  /** Proposes a membership change. */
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

  /**
   * Call for every applied entry, including entries that other members proposed. `outcome` is valid only during this
   * call.
   */
  entryApplied(idHigh: number, idLow: number, outcome: ApplyResult): void {
    if (idHigh !== this.#deps.ids.high) return;
    const pending = this.#pending.take(idLow) ?? this.#takeChange(idLow);
    if (pending === undefined) return;
    if (pending.call !== null) {
      const nowMs = this.#options.clock.monotonicMs();
      this.#queue.applied(nowMs - pending.startedMs + (pending.call.connection.backlogMs ?? 0), nowMs);
    }
    pending.handler.applied(pending, outcome);
  }

  /**
   * Call with proposals that Raft dropped. Client calls fail immediately. Internal proposals stay pending until the
   * next term begins or they time out, because their callers would otherwise retry in a tight loop.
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
   * Call when the first entry of a leader's term is applied. A proposal from an earlier term that is not applied by
   * then was lost with its leader or in transit, and can no longer enter the Raft log (see `forwardInTerm` in Raft's
   * configuration). It is proposed again unchanged, and its caller keeps waiting.
   */
  termBegan(term: number): void {
    for (const pending of this.#pending.proposedBefore(term)) {
      // Skip two kinds of proposals. A lease expiry is tied to one leader's term, and the next leader makes its own
      // decisions about expiry. A client that has disconnected might have retried its proposal on another member.
      if (pending.leaderTerm !== null || !pending.isWanted) continue;
      pending.proposedTerm = 0;
      this.#deps.consensus.propose(pending);
    }
  }

  /**
   * Call when a message to the leader was lost, because the message may have contained a proposal. This happens to a
   * member's first proposals, while its peers are reconnecting.
   *
   * The next {@link expire} then fails the member's internal proposals, and their callers retry. Retrying is safe,
   * because those proposals are idempotent: they publish the member's name and URLs, or clear its NOSPACE alarm. Client
   * proposals may have reached the leader after all, so they are never sent again; see {@link #checkLoss}.
   */
  leaderUnreachable(): void {
    this.#mayHaveLost = true;
    this.#loss = { atMs: this.#options.clock.monotonicMs(), term: this.#deps.consensus.term, reachedMs: null };
  }

  /**
   * Call when a snapshot has replaced the state. Pending proposals may be included in the snapshot, so they must not be
   * proposed again.
   */
  stateReplaced(): void {
    for (const pending of this.#pending.proposedBefore(Number.POSITIVE_INFINITY)) {
      pending.proposedTerm = Number.POSITIVE_INFINITY;
    }
  }

  /** Fails proposals that have timed out, and internal proposals that may have been lost. Call about twice a second. */
  expire(nowMs: number): void {
    const { requestTimeoutMs, counters } = this.#deps;
    if (this.#mayHaveLost) this.#failOwn();
    this.#checkLoss(nowMs);
    const beforeMs = nowMs - requestTimeoutMs;
    this.#limiter.forget();
    counters.proposalsFailed += this.#pending.expire(beforeMs, this.#timeoutOf);
    this.#expireChanges(beforeMs);
  }

  /** Fails all pending and future proposals. */
  stop(): void {
    this.#isStopped = true;
    this.#pending.failAll("Stopped");
    for (const pending of this.#changes.values()) pending.handler.failed(pending, "Stopped");
    this.#changes.clear();
    assert(this.#pending.count === 0, "nothing is pending after a stop");
  }

  /**
   * Returns the error that rejects an operation, or null. Internal operations are never rejected for load: leases must
   * expire, and a starting member must become ready, however busy the clients are.
   */
  #rejection(op: RaftOp, entryBytes: number, { call, startedMs }: PendingProposal): ErrorKind | null {
    if (this.#isStopped) return "Stopped";
    if (call === null || call.isCleanup === true) return null;
    const { consensus } = this.#deps;
    const lag = consensus.commitIndex - consensus.appliedIndex;
    if (lag > APPLY_LAG_MAX && !(this.#hasPriority(op) && lag <= 2 * APPLY_LAG_MAX)) return "TooManyRequests";
    if (entryBytes > this.#limitBytes) return "RequestTooLarge";
    if (this.#wouldWaitTooLong(call, startedMs)) {
      this.#queue.refused(startedMs);
      this.#deps.counters.requestsShed++;
      return "TooManyRequests";
    }
    return this.#limiter.admits(call, entryBytes) ? null : "TooManyRequests";
  }

  #wouldWaitTooLong(call: ServerCall, nowMs: number): boolean {
    if (this.#pending.count === 0) this.#queue.emptied(nowMs);
    if (!this.#queue.isStanding) return false;

    const { backlogMs = 0 } = call.connection;
    const leftMs = Math.max(waitLimitMs(call, nowMs), this.#waitMsMin) - backlogMs;
    return !this.#limiter.admitsInTime(call, this.#queue.writesWithin(leftMs));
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

  /**
   * Fails the writes that were in transit when the connection to the leader broke, and are still missing after this
   * member has caught up with the same leader. Their outcome is unknown, as after any timeout, but their clients need
   * not wait for the request timeout to hear that. If the leader has failed instead, {@link termBegan} proposes them
   * again.
   */
  #checkLoss(nowMs: number): void {
    const loss = this.#loss;
    if (loss === null || this.#isCheckingLoss) return;
    if (loss.reachedMs !== null && nowMs < loss.reachedMs + LOSS_GRACE_MS) return;
    const { consensus, counters } = this.#deps;
    const inTransit = (): PendingProposal[] =>
      consensus.term !== loss.term
        ? []
        : [...this.#pending.all()].filter((each) => each.startedMs <= loss.atMs && each.proposedTerm === loss.term);
    if (inTransit().length === 0) {
      this.#loss = null;
      return;
    }
    this.#isCheckingLoss = true;
    consensus.read({
      readReady: () => {
        this.#isCheckingLoss = false;
        if (loss.reachedMs === null) {
          loss.reachedMs = this.#options.clock.monotonicMs();
          return;
        }
        for (const pending of inTransit()) {
          counters.proposalsFailed++;
          this.#pending.take(pending.idLow)?.handler.failed(pending, "TimeoutConnectionLost");
        }
      },
      readFailed: () => {
        this.#isCheckingLoss = false;
      },
    });
  }

  /**
   * Drops the pending membership changes whose calls were canceled. A change that a peer forwarded has no call. Such a
   * change fails with a timeout if it started before `beforeMs`.
   */
  #expireChanges(beforeMs: number): void {
    for (const pending of this.#changes.values()) {
      const { idLow, call, handler, startedMs } = pending;
      if (call === null ? startedMs >= beforeMs : call.isOpen) continue;
      this.#changes.delete(idLow);
      if (call === null) handler.failed(pending, "Timeout");
    }
  }

  readonly #timeoutOf = (pending: PendingProposal): ErrorKind => {
    // A proposal that found no leader never reached Raft. etcd reports that case as "context deadline exceeded".
    return pending.proposedTerm > 0 ? this.#deps.timeoutOf(pending.startedMs) : "ContextDeadlineExceeded";
  };
}

/** True for the operations that may make a revision, and for a grant, whose client holds the lease. */
function recordsCaller(op: RaftOp): boolean {
  if (op === RaftOp.LeaseGrant) return true;
  return op === RaftOp.Put || op === RaftOp.Txn || op === RaftOp.DeleteRange || op === RaftOp.LeaseRevoke;
}

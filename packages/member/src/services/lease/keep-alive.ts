/**
 * Lease.LeaseKeepAlive: a stream of requests, each of which renews a lease. Nearly all renewals wait for nothing: {@link renewNow} is
 * the hot path (bench/lease.ts) and allocates nothing. The others, and those that another member passes on, are each a
 * {@link LeaseRenewal}.
 *
 *   message ─▶ KeepAliveStream ─┬─ renewNow ──────────────────────────────────────────┬─▶ answer
 *                               ├─ this member leads, and has to wait ─▶ LeaseRenewal ─┤
 *                               └─ another one leads ─▶ LeaderInquiry ─────────────────┘
 */
import { type ErrorKind, LeaseKeepAliveView, RaftOp, writeLeaseKeepAliveResponse } from "@quorate/api";
import { LeaseCheckpointRequest } from "@quorate/api/messages";
import { Access } from "@quorate/auth";
import { type Lessor, Renewal, type RevokeWaiter } from "@quorate/lease";
import { assert } from "@quorate/platform";
import { Reader, Writer } from "@quorate/protobuf";
import type { CallOwner, ServerCall, StreamHandler } from "@quorate/rpc";
import { callerOf, hasInvalidToken } from "../../interceptors/caller-identity.ts";
import type { MemberView } from "../../member-view.ts";
import {
  type KeepAliveOutcome,
  type LeaderLink,
  LeaderRequest,
  RENEWALS_PER_REQUEST_MAX,
} from "../../peers/peer-requests.ts";
import type { PendingProposal, ProposalHandler } from "../../proposals/pending-proposals.ts";
import { failStreamThrown, failWith, responseWriter, sendWith } from "../../responses/respond.ts";
import { checkLease } from "../../state-machine/key-permissions.ts";

/** The stream is paused while this many requests wait on it. They fill the next two requests to the leader. */
const WAITING_RENEWALS_MAX: number = 2 * RENEWALS_PER_REQUEST_MAX;

/**
 * One stream of Lease.LeaseKeepAlive. It handles its requests strictly in order. While one waits, for the revoke of a lease past
 * its time or for the leader, those behind it on the stream wait too, and the next request to the leader takes them along. They also
 * wait while the client does not read its answers. When many wait, the stream is paused, so flow control slows the client down.
 *
 * Hot: bench/lease.ts.
 */
export class KeepAliveStream implements StreamHandler, CallOwner, RenewalListener {
  readonly #member: MemberView;
  readonly #leaderLink: LeaderLink;
  readonly #call: ServerCall;
  readonly #view = new LeaseKeepAliveView();
  /** A request waits for the outcome of `#work`. Those behind it wait in the queue. */
  #isBusy = false;
  #work: { abandon(): void } | null = null;
  /** The lease of the request that waits. */
  #id = 0n;
  /** The store's revision before the renewal was tried. The answer's header shows it. */
  #revision = 0;
  /** The client has to read before more requests are answered. */
  #isBackpressured = false;
  readonly #waiting = new WaitingRenewals();
  #isPaused = false;
  #isDraining = false;
  #isHalfClosed = false;

  constructor(member: MemberView, leaderLink: LeaderLink, call: ServerCall) {
    this.#member = member;
    this.#leaderLink = leaderLink;
    this.#call = call;
    call.owner = this;
  }

  message(call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    try {
      this.#view.decode(buffer, start, end);
    } catch (error) {
      this.cancelled();
      failStreamThrown(call, error);
      return;
    }
    if (!this.#isBusy && !this.#isBackpressured) return this.#renew(this.#view.id);
    this.#waiting.add(this.#view.id);
    if (this.#waiting.count < WAITING_RENEWALS_MAX) return;
    this.#isPaused = true;
    call.pauseMessages();
  }

  halfClosed(): void {
    this.#isHalfClosed = true;
    this.#endIfDone();
  }

  drained(): void {
    this.#isBackpressured = false;
    this.#drainQueue();
  }

  /** Drops everything that waits, because the client has gone or the stream has failed. */
  cancelled(): void {
    this.#work?.abandon();
    this.#work = null;
    this.#waiting.clear();
  }

  renewed(ttlSeconds: number, furtherTtlsSeconds: readonly number[] = []): void {
    this.#isBusy = false;
    this.#work = null;
    this.#respond(this.#id, ttlSeconds, this.#revision);
    for (const further of furtherTtlsSeconds) {
      if (this.#waiting.count > 0) this.#respond(this.#waiting.take(), further, this.#revision);
    }
    this.#drainQueue();
  }

  refusal(): ErrorKind | null {
    return this.#refusalOf(this.#id);
  }

  /** Asks the leader. If this member has become the leader, the renewal begins anew. */
  notPrimary(): void {
    const rejection = this.refusal();
    if (rejection !== null) return this.failed(rejection);
    const inquiry = new LeaderRequest<KeepAliveOutcome>(this.#member, {
      isWaiting: true,
      ask: (peerUrls, done) => this.#leaderLink.leaseKeepAlive(peerUrls, this.#idsToForward(), done),
      isAnswer: ({ kind }) => kind === "renewed" || kind === "not found",
      answered: (outcome) =>
        outcome.kind === "renewed" ? this.renewed(outcome.ttlSeconds, outcome.furtherTtlsSeconds) : this.renewed(0),
      leads: () => this.#beginRenewal(),
      gaveUp: (reason) => this.failed(reason),
    });
    this.#work = inquiry;
    inquiry.begin();
  }

  failed(error: ErrorKind): void {
    this.#work = null;
    this.#waiting.clear();
    failWith(this.#call, error);
  }

  /** The lease of the request that waits, and those behind it as far as the caller may renew them. */
  #idsToForward(): bigint[] {
    const further = this.#waiting.first(RENEWALS_PER_REQUEST_MAX - 1);
    const rejectedAt = further.findIndex((id) => this.#refusalOf(id) !== null);
    return [this.#id, ...(rejectedAt < 0 ? further : further.slice(0, rejectedAt))];
  }

  /** Renews a lease at once if nothing has to be waited for. */
  #renew(id: bigint): void {
    const { revision } = this.#member.state.store;
    // A caller that is refused now may be allowed by entries that are committed and not applied, so it is checked again later.
    const isRejected = this.#refusalOf(id) !== null;
    const ttlSeconds = isRejected ? null : renewNow(this.#member, id, !this.#member.options.fastLeaseKeepAlive);
    if (ttlSeconds !== null) {
      this.#respond(id, ttlSeconds, revision);
      return;
    }
    this.#isBusy = true;
    this.#id = id;
    this.#revision = revision;
    this.#beginRenewal();
  }

  /** Why the caller may not renew this lease; null if it may. */
  #refusalOf(id: bigint): ErrorKind | null {
    if (!this.#member.state.auth.isEnabled) return null;
    if (hasInvalidToken(this.#call)) return "InvalidAuthToken";
    const caller = callerOf(this.#call);
    return caller === null ? "UserEmpty" : checkLease(this.#member.state, caller, id, Access.Write);
  }

  #beginRenewal(): void {
    const renewal = new LeaseRenewal(this.#member, this.#id, !this.#member.options.fastLeaseKeepAlive, this);
    this.#work = renewal;
    renewal.begin();
  }

  /** Handles the requests that waited. A renewal that ends at once calls this method again, hence `#isDraining`. */
  #drainQueue(): void {
    if (this.#isDraining) return;
    this.#isDraining = true;
    while (this.#waiting.count > 0 && !this.#isBusy && !this.#isBackpressured) this.#renew(this.#waiting.take());
    this.#isDraining = false;
    if (this.#isPaused && this.#waiting.count < WAITING_RENEWALS_MAX) {
      this.#isPaused = false;
      this.#call.resumeMessages();
    }
    this.#endIfDone();
  }

  #endIfDone(): void {
    if (this.#isHalfClosed && !this.#isBusy && this.#waiting.count === 0) this.#call.end();
  }

  #respond(id: bigint, ttlSeconds: number, revision: number): void {
    if (!this.#call.isOpen) return;
    const writer = responseWriter;
    writer.reset();
    writeLeaseKeepAliveResponse(
      writer,
      this.#member.responseHeader,
      revision,
      this.#member.state.appliedTerm,
      id,
      ttlSeconds,
    );
    this.#isBackpressured = !sendWith(this.#call, writer);
  }
}

const FIRST_BYTES = 64;
/** Bytes that have been taken are dropped when they are half of all, and at least this many. */
const TAKEN_BYTES_MIN = 1024;

/** Shared by all queues: each use ends within one call. */
const reader: Reader = new Reader();

/**
 * Queues the leases whose renewal waits on one keep-alive stream. A client may send thousands of requests before it reads an
 * answer, on thousands of streams, so the ids are kept encoded, in a few bytes each.
 */
export class WaitingRenewals {
  count = 0;
  #ids: Writer | null = null;
  #takenBytes = 0;

  add(id: bigint): void {
    this.#ids ??= new Writer(FIRST_BYTES);
    this.#ids.varintBig(id);
    this.count++;
  }

  /** The first ids, which stay in the queue. */
  first(countMax: number): bigint[] {
    if (this.#ids === null) return [];
    reader.reset(this.#ids.buffer, this.#takenBytes, this.#ids.position);
    return Array.from({ length: Math.min(this.count, countMax) }, () => reader.int64Big());
  }

  /** Takes the first id. Call only if `count` is above 0. */
  take(): bigint {
    const ids = this.#ids!;
    reader.reset(ids.buffer, this.#takenBytes, ids.position);
    const id = reader.int64Big();
    this.#takenBytes = reader.position;
    if (--this.count === 0) this.clear();
    else if (this.#takenBytes >= TAKEN_BYTES_MIN && this.#takenBytes * 2 >= ids.position) {
      ids.buffer.copyWithin(0, this.#takenBytes, ids.position);
      ids.position -= this.#takenBytes;
      this.#takenBytes = 0;
    }
    return id;
  }

  clear(): void {
    this.count = 0;
    this.#ids = null;
    this.#takenBytes = 0;
  }
}

/** The parts of a member that this file uses. */
type ServedMember = Pick<
  MemberView,
  "appliedIndexWaiters" | "leaderLease" | "consensus" | "counters" | "isStopping" | "proposals" | "state"
>;

/**
 * Renews a lease if that needs no wait. Returns its TTL in seconds, 0 for an unknown lease, or null if it has to wait: then begin
 * a {@link LeaseRenewal}. See there for `waitsForApplied`.
 */
function renewNow(member: ServedMember, id: bigint, waitsForApplied: boolean): number | null {
  if (!member.leaderLease.mayRenew()) return null;
  const isApplied = member.consensus.appliedIndex >= member.consensus.commitIndex;
  if (waitsForApplied && !isApplied) return null;
  const ttlSeconds = member.state.lessor.renew(id);
  if (ttlSeconds > 0) {
    member.counters.leasesRenewed++;
    return ttlSeconds;
  }
  return ttlSeconds === Renewal.NotFound && member.consensus.mayReadNow ? 0 : null;
}

/** Decides who may renew, and is told once how the renewal ended. */
interface RenewalListener {
  /** Why the caller may not renew the lease in its current state; null if it may. */
  refusal(): ErrorKind | null;
  /** The lease was renewed. 0 if there is no such lease. */
  renewed(ttlSeconds: number): void;
  /** This member does not lead, or not any more. */
  notPrimary(): void;
  failed(error: ErrorKind): void;
}

/**
 * Renews a lease on the leader, for a keep-alive of a client or of another member.
 *
 *   confirmed just now? ─▶ lease known, or everything committed applied ─▶ renew ─┬─ granted TTL, or 0: not there
 *        │ no: a round                                                ▲           ├─ past its time: wait for its revoke
 *        └─▶ "not a primary lessor"                                   └ checkpoint ┘
 *
 * Invariants:
 *  - a leader that may have been replaced tells no client that its lease lives: the new leader may have ended it;
 *  - after every wait the lease is looked up again, because it may have been revoked meanwhile;
 *  - a lease is called unknown only after a round, and when everything committed is applied: its grant may be among that, or a
 *    successor may have made it;
 *  - a known lease never waits for an entry that takes many turns to apply, which may take longer than the lease lasts;
 *  - the caller's permission is checked again after every wait.
 *
 * Nearly all renewals wait for nothing: {@link renewNow} is the hot path (bench/lease.ts) and allocates nothing.
 */
export class LeaseRenewal implements RevokeWaiter, ProposalHandler {
  readonly #member: ServedMember;
  readonly #id: bigint;
  /** Waits until everything committed is applied also if the lease is known, but never for an entry that takes many turns. */
  readonly #waitsForApplied: boolean;
  readonly #owner: RenewalListener;
  /** The lessor that tells this renewal when the lease is revoked; null while it does not wait for that. */
  #awaiting: Lessor | null = null;
  /** Tells the lessor that this renewal's entry, which clears a checkpoint, is applied; null until it has proposed one. */
  #cleared: (() => void) | null = null;
  #isOver = false;

  constructor(member: ServedMember, id: bigint, waitsForApplied: boolean, owner: RenewalListener) {
    this.#member = member;
    this.#id = id;
    this.#waitsForApplied = waitsForApplied;
    this.#owner = owner;
  }

  /** Begins the renewal. The owner may be told of its end before this returns. */
  begin(): void {
    const member = this.#member;
    if (!member.consensus.isLeader) return this.#end(() => this.#owner.notPrimary());
    if (member.state.lessor.exists(this.#id) && member.leaderLease.mayRenew()) this.#confirmed(true);
    else member.leaderLease.confirmWithQuorum((isLeader) => this.#confirmed(isLeader));
  }

  #confirmed(isLeader: boolean): void {
    if (this.#isOver) return;
    const member = this.#member;
    if (!isLeader && member.isStopping) return this.#fail("Stopped");
    if (!isLeader) return member.consensus.isLeader ? this.#fail("NotPrimaryLessor") : this.demoted();
    if (this.#waitsForApplied) member.appliedIndexWaiters.whenAppliedOrBlocked((error) => this.#lookUp(error));
    else this.#lookUp(null);
  }

  #lookUp(error: ErrorKind | null): void {
    if (this.#isOver) return;
    if (error !== null) return this.#fail(error);
    const member = this.#member;
    if (member.state.lessor.exists(this.#id)) return this.#renew();
    member.appliedIndexWaiters.whenApplied((timedOut) => {
      if (this.#isOver) return;
      if (timedOut === null) this.#renew();
      else this.#fail(timedOut);
    });
  }

  /** Ends the renewal. The owner is told nothing. */
  abandon(): void {
    this.#isOver = true;
    this.#awaiting?.forgetWaiter(this.#id, this);
  }

  revoked(): void {
    this.#end(() => this.#owner.renewed(0));
  }

  demoted(): void {
    this.#end(() => this.#owner.notPrimary());
  }

  applied(): void {
    this.#cleared!();
    if (!this.#isOver) this.#renew();
  }

  /** Without the checkpoint a next leader would end the lease early, so the renewal fails. etcd answers that it was renewed. */
  failed(_pending: PendingProposal, error: ErrorKind): void {
    this.#fail(error);
  }

  #renew(): void {
    const rejection = this.#owner.refusal();
    if (rejection !== null) return this.#fail(rejection);
    const { lessor } = this.#member.state;
    const ttlSeconds = lessor.renew(this.#id);
    switch (ttlSeconds) {
      case Renewal.NotPrimary:
        return this.demoted();
      case Renewal.Overdue:
        this.#awaiting = lessor;
        assert(lessor.awaitRevoke(this.#id, this), "an expired lease is waiting to be revoked");
        return;
      case Renewal.CheckpointFirst: {
        this.#cleared = lessor.beginClearing(this.#id);
        const bytes = LeaseCheckpointRequest.encode({ checkpoints: [{ ID: this.#id, remainingTTL: 0 }] });
        this.#member.proposals.propose(RaftOp.LeaseCheckpoint, bytes, 0, bytes.length, this, null, null);
        return;
      }
      default:
        if (ttlSeconds > 0) this.#member.counters.leasesRenewed++;
        this.#end(() => this.#owner.renewed(ttlSeconds));
    }
  }

  #fail(error: ErrorKind): void {
    this.#end(() => this.#owner.failed(error));
  }

  #end(tell: () => void): void {
    if (this.#isOver) return;
    this.#isOver = true;
    tell();
  }
}

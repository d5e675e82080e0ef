/**
 * Implements Lease.LeaseKeepAlive, a stream of lease renewal requests. Almost all renewals complete synchronously:
 * {@link renewNow} is the hot path (bench/lease.ts) and allocates nothing. A renewal that has to wait, or that a
 * follower forwarded, is a {@link LeaseRenewal}.
 *
 *   message ─▶ KeepAliveStream ─┬─ renewNow ──────────────────────────────────┬─▶ response
 *                               ├─ leader, but has to wait ─▶ LeaseRenewal ───┤
 *                               └─ follower ─▶ forward to the leader ─────────┘
 *
 * Under a slow leader, a round that confirms the leadership takes seconds. Two rules then keep leases alive:
 * - The leader holds a lease from the arrival of its renewal until the next round ends (`Lessor.hold`). It does so only
 *   for a caller that may renew the lease and reads its responses, and who could therefore keep it alive anyway.
 * - One round answers all renewals that arrived before it began (leader/leader-lease.ts).
 *
 * A response has the granted TTL, which is guaranteed from when the request was sent. Deducting the wait would harm
 * clients that count from the request, and they would keep the shorter TTL.
 */
import { type ErrorKind, LeaseKeepAliveView, RaftOp, writeLeaseKeepAliveResponse } from "@quorate/api";
import { LeaseCheckpointRequest } from "@quorate/api/messages";
import { Access } from "@quorate/auth";
import { type Lessor, Renewal, type RevokeWaiter } from "@quorate/lease";
import { assert } from "@quorate/platform";
import { Reader, Writer } from "@quorate/protobuf";
import type { CallOwner, ServerCall, StreamHandler } from "@quorate/rpc";
import { auditOf } from "../../audit/request-audit.ts";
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

/** The stream is paused while this many renewals are queued: enough to fill the next two requests to the leader. */
const WAITING_RENEWALS_MAX: number = 2 * RENEWALS_PER_REQUEST_MAX;

/**
 * One LeaseKeepAlive stream. It handles requests strictly in order. While one request waits (for the leader, or for an
 * expired lease to be revoked), later requests are queued, and the next request to the leader includes them as a batch.
 * Requests are also queued while the client is not reading responses. When the queue is long, the stream is paused, so
 * that flow control slows the client down.
 *
 * Hot path: bench/lease.ts.
 */
export class KeepAliveStream implements StreamHandler, CallOwner, RenewalListener {
  readonly #member: MemberView;
  readonly #leaderLink: LeaderLink;
  readonly #call: ServerCall;
  readonly #view = new LeaseKeepAliveView();
  /** True while a request waits for the outcome of `#work`. Later requests are queued. */
  #isBusy = false;
  #work: { abandon(): void } | null = null;
  /** The lease ID of the request in progress. */
  #id = 0n;
  /** The revision for the response header: the store's revision before the renewal was attempted. */
  #revision = 0;
  /** True if the client must read its responses before more requests are handled. */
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

    const { id } = this.#view;
    const { nextRound } = this.#member.leaderLease;
    if (!this.#isBusy && !this.#isBackpressured) return this.#renew(id, nextRound);

    this.#hold(id);
    this.#waiting.add(id, nextRound);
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

  /** Drops all pending renewals, because the client disconnected or the stream failed. */
  cancelled(): void {
    this.#work?.abandon();
    this.#work = null;
    this.#waiting.clear();
  }

  /** Responds to the request in progress, and to the queued requests that were forwarded with it. */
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

  /** Forwards the renewal to the leader. If this member becomes the leader meanwhile, the renewal restarts locally. */
  notPrimary(): void {
    const rejection = this.refusal();
    if (rejection !== null) return this.failed(rejection);
    const inquiry = new LeaderRequest<KeepAliveOutcome>(this.#member, {
      isWaiting: true,
      // A client renews its leases together, so those that this turn still reads share the round trip.
      ask: (peerUrls, done) =>
        this.#member.options.timers.nextTurn(() => {
          if (this.#work === inquiry) this.#forward(peerUrls, done);
        }),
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
    auditOf(this.#call)?.renewalDecided(this.#id, "failed");
    failWith(this.#call, error);
  }

  /**
   * Makes one attempt to forward the waiting renewals. After an election timeout without a response, it reports a
   * timeout, so that the next attempt begins, but still delivers its response later (a hedged request). The next
   * attempt bypasses a connection that hangs in TCP's backoff, and lets the leader hold the leases queued meanwhile.
   */
  #forward(peerUrls: readonly string[], done: (outcome: KeepAliveOutcome) => void): void {
    const { options } = this.#member;
    const hedge = options.timers.after(options.electionTicks * options.heartbeatMs, () => {
      if (!this.#leaderLink.isBusy?.(peerUrls)) done({ kind: "timed out" });
    });

    this.#leaderLink.leaseKeepAlive(peerUrls, this.#idsToForward(), (outcome) => {
      hedge.cancel();
      done(outcome);
    });
  }

  /**
   * Returns the lease IDs to forward to the leader in one batch: the ID in progress, then the queued IDs up to the
   * first lease that the caller may not renew.
   */
  #idsToForward(): bigint[] {
    const further = this.#waiting.first(RENEWALS_PER_REQUEST_MAX - 1);
    const rejectedAt = further.findIndex((id) => this.#refusalOf(id) !== null);
    return [this.#id, ...(rejectedAt < 0 ? further : further.slice(0, rejectedAt))];
  }

  /**
   * Renews a lease synchronously if possible, and otherwise starts an asynchronous renewal. `round` began, or will
   * begin, after the request arrived.
   */
  #renew(id: bigint, round: number): void {
    const { revision } = this.#member.state.store;
    // Check the caller's permission, but do not treat a rejection as final. A committed entry that is not applied yet
    // may grant the permission, so the check is repeated later.
    const isRejected = this.#refusalOf(id) !== null;
    const ttlSeconds = isRejected ? null : renewNow(this.#member, id, !this.#member.options.fastLeaseKeepAlive);
    if (ttlSeconds !== null) {
      this.#respond(id, ttlSeconds, revision);
      return;
    }
    this.#isBusy = true;
    this.#id = id;
    this.#revision = revision;
    this.#beginRenewal(round);
  }

  /** Keeps the lease from expiring on this member while its renewal waits. */
  #hold(id: bigint): void {
    const { state, leaderLease } = this.#member;
    if (!state.lessor.isPrimary || this.#isBackpressured) return;
    if (this.#refusalOf(id) === null) state.lessor.hold(id, leaderLease.nextRound);
  }

  /** Returns the auth error that prevents the caller from renewing this lease, or null. */
  #refusalOf(id: bigint): ErrorKind | null {
    if (!this.#member.state.auth.isEnabled) return null;
    if (hasInvalidToken(this.#call)) return "InvalidAuthToken";
    if (this.#member.userLimits.isBarred(this.#call)) return "PermissionDenied";
    const caller = callerOf(this.#call);
    return caller === null ? "UserEmpty" : checkLease(this.#member.state, caller, id, Access.Write);
  }

  #beginRenewal(round: number = this.#member.leaderLease.nextRound): void {
    const isConfirmed = this.#member.leaderLease.confirmed.number >= round;
    if (!isConfirmed) this.#hold(this.#id);

    const renewal = new LeaseRenewal(this.#member, this.#id, !this.#member.options.fastLeaseKeepAlive, this);
    this.#work = renewal;
    renewal.begin(round);
  }

  /**
   * Handles the queued requests. A renewal that completes synchronously re-enters this method, and `#isDraining` guards
   * against that recursion.
   */
  #drainQueue(): void {
    if (this.#isDraining) return;
    this.#isDraining = true;
    while (this.#waiting.count > 0 && !this.#isBusy && !this.#isBackpressured) {
      const round = this.#waiting.firstRound;
      this.#renew(this.#waiting.take(), round);
    }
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
    auditOf(this.#call)?.renewalDecided(id, ttlSeconds > 0 ? "renewed" : "not found");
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
/** Consumed bytes are discarded once they make up half of the buffer and number at least this many. */
const TAKEN_BYTES_MIN = 1024;

/** A decoder shared by all renewal queues. Sharing is safe because every use is synchronous. */
const reader: Reader = new Reader();

/**
 * The queue of lease IDs whose renewal is pending on one keep-alive stream. A client may send thousands of requests
 * before it reads a response, on thousands of streams, so the IDs are stored as varints to save memory.
 */
export class WaitingRenewals {
  count = 0;
  #ids: Writer | null = null;
  #takenBytes = 0;
  /** The round of the newest renewal, and how many renewals were added with it. All others have earlier rounds. */
  #lastRound = 0;
  #lastRoundCount = 0;

  /** A round that began, or will begin, after the first renewal in the queue arrived. */
  get firstRound(): number {
    return this.count > this.#lastRoundCount ? this.#lastRound - 1 : this.#lastRound;
  }

  /** Appends a renewal. `round` is the number of the next round that will confirm the leadership. */
  add(id: bigint, round: number): void {
    if (round !== this.#lastRound) this.#lastRoundCount = 0;
    this.#lastRound = round;
    this.#lastRoundCount++;

    this.#ids ??= new Writer(FIRST_BYTES);
    this.#ids.varintBig(id);
    this.count++;
  }

  /** Returns up to `countMax` IDs from the front of the queue without removing them. */
  first(countMax: number): bigint[] {
    if (this.#ids === null) return [];
    reader.reset(this.#ids.buffer, this.#takenBytes, this.#ids.position);
    return Array.from({ length: Math.min(this.count, countMax) }, () => reader.int64Big());
  }

  /** Removes and returns the first ID. The queue must not be empty. */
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

/**
 * Renews a lease if that is possible without waiting. Returns the lease's TTL in seconds, 0 for an unknown lease, or
 * null if the caller must start an asynchronous {@link LeaseRenewal}. With `waitsForApplied`, even a known lease is
 * renewed only after all committed entries are applied.
 */
function renewNow(member: MemberView, id: bigint, waitsForApplied: boolean): number | null {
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

/** Authorizes a renewal and receives its outcome, exactly once. */
interface RenewalListener {
  /** Returns the auth error that prevents the caller from renewing the lease in its current state, or null. */
  refusal(): ErrorKind | null;
  /** Called with the lease's new TTL, or with 0 if the lease does not exist. */
  renewed(ttlSeconds: number): void;
  /** Called if this member is not, or is no longer, the leader. */
  notPrimary(): void;
  failed(error: ErrorKind): void;
}

/**
 * Renews a lease on the leader, for a client's keep-alive or one forwarded by a follower.
 *
 *   leadership confirmed? ─▶ lease known, or all committed entries applied ─▶ renew ─┬─ granted TTL, or 0: not found
 *        │ no: ask a quorum                                               ▲           ├─ expired: wait for its revoke
 *        └─▶ "not a primary lessor"                                       └ checkpoint ┘
 *
 * Invariants:
 * - a leader that may have been deposed never reports a lease as alive: the new leader may have revoked it;
 * - the lease is looked up again after every wait, because it may have been revoked meanwhile;
 * - a lease is reported missing only after a quorum has confirmed leadership and all committed entries are applied: its
 *   grant may be among those entries, or a newer leader may have granted it;
 * - renewing a known lease never waits for an entry that takes many event-loop turns to apply, which could outlast the
 *   lease;
 * - the caller's permission is checked again after every wait.
 *
 * Almost all renewals complete synchronously: {@link renewNow} is the hot path (bench/lease.ts) and allocates nothing.
 */
export class LeaseRenewal implements RevokeWaiter, ProposalHandler {
  readonly #member: MemberView;
  readonly #id: bigint;
  /**
   * If true, even the renewal of a known lease waits until all committed entries are applied. It never waits for an
   * entry that takes many event-loop turns to apply.
   */
  readonly #waitsForApplied: boolean;
  readonly #owner: RenewalListener;
  /**
   * The lessor that will notify this renewal when the expired lease is revoked; null unless the renewal is waiting for
   * that revocation.
   */
  #awaiting: Lessor | null = null;
  /**
   * The callback to call once the entry that clears the lease's checkpoint (its saved remaining TTL) is applied. It
   * notifies the lessor. Null unless this renewal has proposed such an entry.
   */
  #cleared: (() => void) | null = null;
  #isOver = false;

  constructor(member: MemberView, id: bigint, waitsForApplied: boolean, owner: RenewalListener) {
    this.#member = member;
    this.#id = id;
    this.#waitsForApplied = waitsForApplied;
    this.#owner = owner;
  }

  /**
   * Starts the renewal. `round` began, or will begin, after the request arrived. The listener may be called before this
   * method returns.
   */
  begin(round: number): void {
    const member = this.#member;
    if (!member.consensus.isLeader) return this.#end(() => this.#owner.notPrimary());

    const needsNoRound = member.state.lessor.exists(this.#id) && member.leaderLease.mayRenew();
    if (needsNoRound || member.leaderLease.confirmed.number >= round) this.#confirmed(true);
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

  /** Cancels the renewal without notifying the listener. */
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

  /**
   * Fails the renewal if the lease's TTL checkpoint could not be cleared, because the next leader would use that
   * checkpoint and expire the lease early. etcd reports success in this case.
   */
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

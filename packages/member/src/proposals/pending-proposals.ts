/** Tracks the proposals whose callers are waiting for a result, and limits their number. */

import type { ErrorKind } from "@quorate/api";
import { assert, NO_BYTES, UsageTally } from "@quorate/platform";
import type { ServerCall } from "@quorate/rpc";
import type { Precondition, Proposal } from "../consensus/consensus-callbacks.ts";
import { clientOf } from "../interceptors/caller-identity.ts";
import { FULL_QUEUE_LIMITS } from "../queue-limits.ts";
import type { ApplyResult } from "../state-machine/apply-result.ts";

/** Responds to the caller of a proposal. One handler per RPC method serves all its proposals. */
export interface ProposalHandler {
  /** Called when the entry is applied. The `outcome` object is reused, so it is valid only during this call. */
  applied(pending: PendingProposal, outcome: ApplyResult): void;
  /** Called when the proposal was rejected, or timed out or was canceled before its entry was applied. */
  failed(pending: PendingProposal, error: ErrorKind): void;
}

/** Returns a handler that calls `ended` with the entry's error or the proposal's, or with null on success. */
export function whenEnded(ended: (error: ErrorKind | null) => void): ProposalHandler {
  return { applied: (_pending, { error }) => ended(error), failed: (_pending, error) => ended(error) };
}

/** A handler that ignores the result. It is for proposals that a periodic task repeats if they are lost. */
export const IGNORED: ProposalHandler = { applied: () => {}, failed: () => {} };

/** What a write will add to something that a limit counts. It is part of `of.pending` while its proposal is pending. */
export interface Claim {
  readonly of: { pending: number };
  readonly amount: number;
}

export const NO_CLAIMS: readonly Claim[] = [];

export class PendingProposal implements Proposal {
  readonly idLow: number;
  readonly handler: ProposalHandler;
  /** The client's call; null for the member's internal proposals. */
  readonly call: ServerCall | null;
  readonly startedMs: number;
  /** Arbitrary data for the handler. */
  readonly detail: unknown;
  /** The entry's data; empty until it is encoded. */
  data: Uint8Array = NO_BYTES;
  /** What applying the entry may add to the account of memory. */
  chargedBytes = 0;
  claims: readonly Claim[] = NO_CLAIMS;
  isAbandoned = false;
  proposedTerm = 0;
  leaderTerm: number | null = null;
  precondition: Precondition | null = null;

  constructor(idLow: number, handler: ProposalHandler, call: ServerCall | null, startedMs: number, detail: unknown) {
    this.idLow = idLow;
    this.handler = handler;
    this.call = call;
    this.startedMs = startedMs;
    this.detail = detail;
  }

  get isWanted(): boolean {
    return this.call === null || this.call.isOpen;
  }
}

/**
 * Holds the proposals whose callers are waiting, keyed by the low part of their request IDs. A proposal is removed when
 * its entry is applied, or fails on timeout. A client that gets a timeout does not know whether its write took effect,
 * because the entry may still be applied.
 *
 * This is a ring buffer indexed by the low bits of the request ID. IDs are sequential, so those in use are close
 * together. A Map would grow and shrink with every request: it would rehash constantly, and its old tables would keep
 * finished proposals alive until a full garbage collection.
 */
export class PendingProposals {
  #slots: (PendingProposal | null)[] = new Array<PendingProposal | null>(FIRST_SLOTS).fill(null);
  #count = 0;
  /** A lower bound on the request IDs in the ring buffer. The search for timed-out proposals starts at this ID. */
  #oldest = 0;
  #newest = 0;
  #sizeBytes = 0;
  #chargedBytes = 0;

  /** The total size of the entries of all pending proposals. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  get chargedBytes(): number {
    return this.#chargedBytes;
  }

  /** Charges the newest proposal, if it is pending and of this call. */
  chargeNewest(call: ServerCall, bytes: number, claims: readonly Claim[]): void {
    const pending = this.#slots[slotOf(this.#newest, this.#slots)];
    if (pending?.call !== call) return;
    pending.chargedBytes += bytes;
    this.#chargedBytes += bytes;
    pending.claims = claims;
    addToPending(claims, 1);
  }

  get count(): number {
    return this.#count;
  }

  /** Adds a proposal whose entry is encoded. Its ID must be larger than all previous ones. */
  add(pending: PendingProposal): void {
    assert(pending.idLow > this.#newest, "request ids ascend");
    if (this.#count === 0) this.#oldest = pending.idLow;
    this.#newest = pending.idLow;
    while (this.#newest - this.#oldest >= this.#slots.length) {
      if (this.#slots[slotOf(this.#oldest, this.#slots)] === null) this.#oldest++;
      else this.#grow();
    }
    this.#slots[slotOf(pending.idLow, this.#slots)] = pending;
    this.#count++;
    this.#sizeBytes += pending.data.length;
  }

  /** Removes and returns a proposal; undefined if none with this ID is pending. */
  take(idLow: number): PendingProposal | undefined {
    const slot = slotOf(idLow, this.#slots);
    const pending = this.#slots[slot];
    if (pending === null || pending === undefined || pending.idLow !== idLow) return undefined;
    this.#slots[slot] = null;
    this.#count--;
    this.#sizeBytes -= pending.data.length;
    this.#chargedBytes -= pending.chargedBytes;
    addToPending(pending.claims, -1);
    return pending;
  }

  /** Fails every proposal started before `beforeMs`, with the error from `reasonOf`. Returns their number. */
  expire(beforeMs: number, reasonOf: (pending: PendingProposal) => ErrorKind): number {
    let expired = 0;
    for (const pending of this.all()) {
      if (pending.startedMs >= beforeMs) break;
      this.take(pending.idLow);
      expired++;
      pending.isAbandoned = true;
      pending.handler.failed(pending, reasonOf(pending));
    }
    return expired;
  }

  /** Yields all pending proposals, oldest first. */
  *all(): Generator<PendingProposal, void> {
    for (let id = this.#oldest; id <= this.#newest && this.#count > 0; id++) {
      const pending = this.#slots[slotOf(id, this.#slots)];
      if (pending?.idLow === id) yield pending;
    }
  }

  /**
   * Returns the proposals passed to Raft in a term before `term`, oldest first. Once an entry of `term` is applied,
   * they are known to be lost.
   */
  proposedBefore(term: number): PendingProposal[] {
    return [...this.all()].filter(({ proposedTerm }) => proposedTerm > 0 && proposedTerm < term);
  }

  failAll(error: ErrorKind): void {
    this.expire(Number.POSITIVE_INFINITY, () => error);
  }

  #grow(): void {
    const old = this.#slots;
    const slots = new Array<PendingProposal | null>(old.length * 2).fill(null);
    for (const pending of old) if (pending !== null) slots[slotOf(pending.idLow, slots)] = pending;
    this.#slots = slots;
  }
}

function addToPending(claims: readonly Claim[], sign: 1 | -1): void {
  for (let i = 0; i < claims.length; i++) claims[i]!.of.pending += sign * claims[i]!.amount;
}

/** The initial length of the ring buffer, which must be a power of two. */
const FIRST_SLOTS = 1024;

/**
 * Returns the ring buffer slot of a request ID. Hot path: an ID has 48 bits, so `%` would be a slow floating-point
 * remainder.
 */
function slotOf(idLow: number, slots: readonly unknown[]): number {
  return idLow & (slots.length - 1);
}

/** The limit on the number of pending writes, at the largest limit in bytes. */
const WRITES_MAX = 200_000;
/**
 * Every pending write counts as at least this many bytes, so that a limit in bytes also enforces the limit on the
 * number of writes.
 */
const SLOT_BYTES = FULL_QUEUE_LIMITS.pendingBytes / WRITES_MAX;
/** Below this part of the limits, new writes are admitted without checking each client's share. */
const UNRESERVED = 7 / 8;
/**
 * When the queue is nearly full, one client's pending writes may use at most the free capacity divided by this number.
 */
const SHARE = 8;
/** Fewer pending writes are no overload, however slow they are. Refusing some would not speed up the others. */
const OVERLOAD_WRITES_MIN = 256;

/**
 * Limits pending writes, and shares the last eighth of the capacity (the reserve) fairly among clients. A single client
 * may fill the first seven eighths:
 *
 *     ├───────────── first come, first served ────────────┼── reserve ────┤
 *                                                  7/8 used             all used
 *
 * Within the reserve, all of a client's pending writes together may take an eighth of the free capacity, as with watch
 * events (services/watch/watch-backlog.ts). So the client that filled the queue is rejected, and other clients
 * continue. A pending write cannot be evicted, because it may already be in the Raft log.
 *
 * Per-client usage is computed only when the reserve is reached, so other writes pay nothing for it.
 */
export class ProposalLimiter {
  readonly #pending: PendingProposals;
  readonly #bytesMax: number;
  readonly #writesMax: number;
  /** The bytes of pending writes per client. Null until the queue is nearly full and the totals are needed. */
  #held: UsageTally | null = null;

  /** `bytesMax` is the limit on the total size of all pending proposals. */
  constructor(pending: PendingProposals, bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#writesMax = Math.round(bytesMax / SLOT_BYTES);
    this.#pending = pending;
  }

  /** True if a client's write may be queued. A write into an empty queue may have any size. Hot path. */
  admits(call: ServerCall, entryBytes: number): boolean {
    const { count, sizeBytes } = this.#pending;
    const fits = sizeBytes === 0 || sizeBytes + entryBytes <= UNRESERVED * this.#bytesMax;
    if (fits && count < UNRESERVED * this.#writesMax) return true;
    return this.#admitsToReserve(call, entryBytes);
  }

  /**
   * True if a client's write may be queued, when only `writesMax` pending writes can be applied in time. Beyond that, a
   * client gets an equal share.
   */
  admitsInTime(call: ServerCall, writesMax: number): boolean {
    const { count, sizeBytes } = this.#pending;
    if (count < Math.max(writesMax, OVERLOAD_WRITES_MIN)) return true;

    this.#held ??= this.#counted();
    const client = clientOf(call);
    const writeBytes = Math.max(sizeBytes / count, SLOT_BYTES);
    const shareBytes = (writesMax * writeBytes) / this.#held.holderCount;
    if (this.#held.of(client) >= shareBytes) return false;

    this.#held.change(client, writeBytes);
    return true;
  }

  /** Call about twice a second. Discards the per-client totals, which go stale as writes complete. */
  forget(): void {
    this.#held = null;
  }

  #admitsToReserve(call: ServerCall, entryBytes: number): boolean {
    const { count, sizeBytes } = this.#pending;
    const client = clientOf(call);
    const roomBytes = Math.max(entryBytes, SLOT_BYTES);
    const freeBytes = Math.min((this.#writesMax - count) * SLOT_BYTES, this.#bytesMax - sizeBytes);
    this.#held ??= this.#counted();
    if (this.#held.of(client) + roomBytes > freeBytes / SHARE) return false;
    this.#held.change(client, roomBytes);
    return true;
  }

  #counted(): UsageTally {
    const held = new UsageTally();
    for (const { call, data } of this.#pending.all()) {
      if (call !== null) held.change(clientOf(call), Math.max(data.length, SLOT_BYTES));
    }
    return held;
  }
}

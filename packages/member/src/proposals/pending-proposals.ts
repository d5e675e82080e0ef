/** The proposals whose callers wait for the outcome, and how many may wait. */
import type { ErrorKind } from "@quorate/api";
import { assert, NO_BYTES, UsageTally } from "@quorate/platform";
import type { ServerCall } from "@quorate/rpc";
import type { Proposal } from "../consensus/consensus.ts";
import { clientOf } from "../interceptors/caller-identity.ts";
import type { ApplyResult } from "../state-machine/apply-result.ts";

/** Answers the caller of a proposal. One handler per method serves all its proposals. */
export interface ProposalHandler {
  /** The entry was applied. `outcome` is reused: borrowed until return. */
  applied(pending: PendingProposal, outcome: ApplyResult): void;
  /** The proposal was refused, or its wait has ended without its entry being applied. */
  failed(pending: PendingProposal, error: ErrorKind): void;
}

export class PendingProposal implements Proposal {
  readonly idLow: number;
  readonly handler: ProposalHandler;
  /** The client's call; null for a proposal of the member itself. */
  readonly call: ServerCall | null;
  readonly startedMs: number;
  /** For the handler's own use. */
  readonly detail: unknown;
  /** The encoded entry; empty until then. */
  data: Uint8Array = NO_BYTES;
  isAbandoned = false;
  proposedTerm = 0;
  leaderTerm: number | null = null;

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
 * Keeps the proposals whose callers wait for the outcome, by the low half of their request ids. A proposal is taken out when its
 * entry is applied, or fails when it has waited too long. A client that is told of such a failure does not know whether its write
 * took effect: the entry may still be applied.
 *
 * A ring of slots, indexed by the low bits of the request id. Ids are handed out one after the other, so those in use lie
 * close together. A Map would grow and shrink with every request: it rebuilds itself over and over, and its old tables keep
 * finished proposals alive until a full garbage collection.
 */
export class PendingProposals {
  #slots: (PendingProposal | null)[] = new Array<PendingProposal | null>(FIRST_SLOTS).fill(null);
  #count = 0;
  /** No proposal in the ring is older than this id; the sweep begins here. */
  #oldest = 0;
  #newest = 0;
  #sizeBytes = 0;

  /** Bytes of the entries of all waiting proposals. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  get count(): number {
    return this.#count;
  }

  /** Adds a proposal whose entry is encoded. Its id must be larger than all before. */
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

  /** Takes a proposal out; undefined if no caller waits for it, or none does any more. */
  take(idLow: number): PendingProposal | undefined {
    const slot = slotOf(idLow, this.#slots);
    const pending = this.#slots[slot];
    if (pending === null || pending === undefined || pending.idLow !== idLow) return undefined;
    this.#slots[slot] = null;
    this.#count--;
    this.#sizeBytes -= pending.data.length;
    return pending;
  }

  /** Fails every proposal begun before `beforeMs`, for the reason that `reasonOf` gives. Returns how many there were. */
  expire(beforeMs: number, reasonOf: (pending: PendingProposal) => ErrorKind): number {
    let expired = 0;
    for (let id = this.#oldest; id <= this.#newest && this.#count > 0; id++) {
      const pending = this.#slots[slotOf(id, this.#slots)];
      if (pending === null || pending === undefined || pending.idLow !== id) continue;
      if (pending.startedMs >= beforeMs) break;
      this.take(id);
      expired++;
      pending.isAbandoned = true;
      pending.handler.failed(pending, reasonOf(pending));
    }
    return expired;
  }

  /** Oldest first. */
  *all(): Generator<PendingProposal, void> {
    for (let id = this.#oldest; id <= this.#newest; id++) {
      const pending = this.#slots[slotOf(id, this.#slots)];
      if (pending?.idLow === id) yield pending;
    }
  }

  /** The proposals that raft got in a term before `term`, oldest first. Once an entry of `term` is applied, they are lost. */
  proposedBefore(term: number): PendingProposal[] {
    const found: PendingProposal[] = [];
    for (let id = this.#oldest; id <= this.#newest && found.length < this.#count; id++) {
      const pending = this.#slots[slotOf(id, this.#slots)];
      if (pending === null || pending === undefined || pending.idLow !== id) continue;
      if (pending.proposedTerm > 0 && pending.proposedTerm < term) found.push(pending);
    }
    return found;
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

/** The ring's length is a power of two. */
const FIRST_SLOTS = 1024;

/** Hot. An id has 48 bits, so `%` would be the slow remainder of floating-point numbers. */
function slotOf(idLow: number, slots: readonly unknown[]): number {
  return idLow & (slots.length - 1);
}

const WRITES_MAX = 200_000;
/**
 * Bytes of all waiting entries. It is less than raft allows for uncommitted entries (startup/open-member.ts), so that a refused
 * client hears of it instead of waiting. It also bounds what a follower keeps for its connection to the leader.
 */
const BYTES_MAX = 192 * 1024 * 1024;
/** A small write takes as much of the room as if it had this size, so that number and size are shared by one measure. */
const SLOT_BYTES = BYTES_MAX / WRITES_MAX;
/** Nobody is counted before so many writes wait, or so many bytes. */
const UNRESERVED_WRITES = (WRITES_MAX / 8) * 7;
const UNRESERVED_BYTES = (BYTES_MAX / 8) * 7;
/** A client may hold what is free divided by this. */
const SHARE = 8;

/**
 * Shares the last places for waiting writes among clients. One client may fill all others:
 *
 *     ├───────────── for whoever comes first ─────────────┼─ last places ─┤
 *                                                  7/8 taken          all taken
 *
 * From then on a client's writes, wherever they wait, may take an eighth of what is free, as events for watches do
 * (services/watch/watch-backlog.ts). So the client that has filled the places is refused, and the others go on. A write can't
 * make room for another's, since it may be in the log already.
 *
 * Who holds how much is counted only when the last places are asked for: all other writes cost no more for it.
 */
export class ProposalLimiter {
  readonly #pending: PendingProposals;
  /** What the clients hold, in bytes. Null until it is asked for. */
  #held: UsageTally | null = null;

  constructor(pending: PendingProposals) {
    this.#pending = pending;
  }

  /** Whether a client's write may wait with the others. One that waits alone may have any size. Hot. */
  admits(call: ServerCall, entryBytes: number): boolean {
    const { count, sizeBytes } = this.#pending;
    if (count < UNRESERVED_WRITES && (sizeBytes === 0 || sizeBytes + entryBytes <= UNRESERVED_BYTES)) return true;
    return this.#admitsToReserve(call, entryBytes);
  }

  /** Call about twice a second: writes have ended since they were counted. */
  forget(): void {
    this.#held = null;
  }

  #admitsToReserve(call: ServerCall, entryBytes: number): boolean {
    const { count, sizeBytes } = this.#pending;
    const client = clientOf(call);
    const roomBytes = Math.max(entryBytes, SLOT_BYTES);
    const freeBytes = Math.min((WRITES_MAX - count) * SLOT_BYTES, BYTES_MAX - sizeBytes);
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

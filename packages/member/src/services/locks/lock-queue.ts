/**
 * Adds a client's key to the queue of keys under a name, and waits until it is the oldest. Lock and Campaign both use
 * this, and differ only in their response.
 *
 *   session ─▶ enter ─┬─ first ───────────────────────────────────▶ acquired
 *              (txn)  └─ not first ─▶ check ── no older key ──────▶ acquired
 *                                      │  ▲ └─ own key is gone ───▶ expired
 *                                      ▼  │
 *                                     watch
 *   cancelled or failed while queued ─▶ leave: the client's key is deleted
 *
 * A session's key is `<name>/<its lease in hex>`, as in etcd. The key with the smallest create revision under a name
 * belongs to the holder. Each waiter watches only the key just before its own, so a release wakes one waiter and causes
 * no thundering herd. A waiter also watches its own key, to learn immediately that its session has expired.
 *
 * Invariants:
 * - a client that has waited acquires the lock only in `#checkPosition`, which reads its own key and the preceding key
 *   linearizably at one revision. Otherwise it could acquire a lock although its lease expired while it waited;
 * - a key is deleted only by a transaction that compares its create revision. Otherwise a client that leaves late could
 *   delete a newer key of the same session;
 * - the client's call holds its concurrency slot until the lock is acquired or the key is deleted, even after the
 *   client has disconnected. So no orphaned key stays in the queue, and a client that keeps cancelling cannot start
 *   more work than its connection's limit on concurrent calls.
 */

import {
  CompareResult,
  CompareTarget,
  ERRORS,
  type ErrorKind,
  EventType,
  FilterType,
  SortOrder,
  SortTarget,
} from "@quorate/api";
import {
  type Compare,
  type Init,
  type KeyValue,
  LeaseGrantRequest,
  LeaseGrantResponse,
  RangeRequest,
  RangeResponse,
  type ResponseHeader,
  TxnRequest,
  TxnResponse,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { assert } from "@quorate/platform";
import type { CallFailure, CallOwner, ServerCall } from "@quorate/rpc";
import { failOuter, type LocalCall, type LocalMethod, type LocalMethods } from "./in-process-calls.ts";

/** A session's key in the lock queue. */
interface QueuePosition {
  readonly key: Buffer;
  readonly createRevision: number;
  readonly lease: bigint;
  /** The response header of the transaction that created the session's key, or found that it already existed. */
  readonly header: ResponseHeader;
}

interface QueueEntry {
  readonly name: Uint8Array;
  /** The session's lease ID; 0 to grant a new lease. */
  readonly lease: bigint;
  readonly value: Uint8Array;
  /** The error to return if the session's key is deleted before it reaches the front of the lock queue. */
  readonly expired: ErrorKind;
}

interface LockQueueListener {
  /**
   * Called once, when the session's key has become the oldest key in the queue. `header` is from the transaction that
   * found the key to be the oldest.
   */
  acquired(position: QueuePosition, header: ResponseHeader): void;
  /**
   * Called if the session's key was already in the queue. The listener must call `resume` exactly once. The wait in the
   * queue is paused until then.
   */
  alreadyQueued?(position: QueuePosition, kv: KeyValue, resume: (failure: CallFailure | null) => void): void;
}

export class LockQueueWait implements CallOwner {
  readonly #methods: LocalMethods;
  readonly #call: ServerCall;
  readonly #entry: QueueEntry;
  readonly #owner: LockQueueListener;
  /** Null until the key is in the queue. */
  #position: QueuePosition | null = null;
  /**
   * True if this call is responsible for the session's key, because it created the key or is waiting in the lock queue
   * with it. If the call then gives up, it must delete the key.
   */
  #isOurs = false;
  #isEntering = false;
  #isOver = false;
  /** The in-process call in progress, if that call is safe to abandon at any time. */
  #inner: LocalCall | null = null;

  constructor(methods: LocalMethods, call: ServerCall, entry: QueueEntry, owner: LockQueueListener) {
    this.#methods = methods;
    this.#call = call;
    this.#entry = entry;
    this.#owner = owner;
  }

  begin(): void {
    this.#call.owner = this;
    this.#call.holdSlot();
    this.#inner = openSession(this.#methods, this.#call, this.#entry.lease, (failure, lease) => {
      this.#inner = null;
      if (failure !== null) this.#fail(failure);
      else this.#enter(lease);
    });
  }

  /**
   * Leaves the lock queue because the client has cancelled. A transaction that may have created the session's key is
   * allowed to finish first, so that the key can be deleted.
   */
  cancelled(): void {
    this.#endInner();
    if (!this.#isEntering) this.#leaveQueue();
  }

  #enter(lease: bigint): void {
    const { name, value } = this.#entry;
    const key = keyOf(name, lease);
    this.#isEntering = true;
    const owner = { requestRange: { ...firstUnder(name), keysOnly: true } };
    const request = {
      compare: [isCreatedAt(key, 0)],
      success: [{ requestPut: { key, value, lease } }, owner],
      failure: [{ requestRange: { key } }, owner],
    };
    this.#methods.unary(this.#call, TXN, request, (failure, response) => {
      this.#isEntering = false;
      if (failure !== null) this.#fail(failure);
      else this.#entered(key, lease, response!);
    });
  }

  #entered(key: Buffer, lease: bigint, response: TxnResponse): void {
    const header = response.header!;
    const existing = response.succeeded ? null : response.responses[0]!.responseRange!.kvs[0]!;
    const createRevision = existing?.createRevision ?? header.revision;
    const position: QueuePosition = { key, createRevision, lease, header };
    this.#position = position;
    this.#isOurs = existing === null;
    if (!this.#call.isOpen) {
      this.#leaveQueue();
      return;
    }
    // The transaction reads the oldest key under the name after it has put the session's key, so the result is never
    // empty.
    const isFirst = response.responses[1]!.responseRange!.kvs[0]?.createRevision === createRevision;
    const resume = (failure: CallFailure | null): void => {
      if (this.#isOver) return;
      if (failure !== null) this.#fail(failure);
      else if (isFirst) this.#acquired(header);
      else this.#wait();
    };
    if (existing !== null && this.#owner.alreadyQueued !== undefined)
      this.#owner.alreadyQueued(position, existing, resume);
    else resume(null);
  }

  #wait(): void {
    this.#isOurs = true;
    this.#checkPosition();
  }

  #checkPosition(): void {
    const { key, createRevision } = this.#position!;
    const before = { requestRange: lastUnderBefore(this.#entry.name, createRevision) };
    const own = { requestRange: { key, keysOnly: true } };
    this.#inner = this.#methods.unary(this.#call, TXN, { success: [before, own] }, (failure, response) => {
      this.#inner = null;
      if (failure !== null) this.#fail(failure);
      else this.#positionChecked(response!);
    });
  }

  #positionChecked({ header, responses }: TxnResponse): void {
    const before = responses[0]!.responseRange!.kvs[0];
    const own = responses[1]!.responseRange!.kvs[0];
    if (own?.createRevision !== this.#position!.createRevision) {
      this.#isOurs = false;
      this.#fail(ERRORS[this.#entry.expired]);
    } else if (before === undefined) this.#acquired(header!);
    else this.#watch([before.key, own.key], header!.revision + 1);
  }

  /**
   * Watches until one of the keys is deleted. The watch also ends if the revisions that it needs are compacted, because
   * it may then have missed a deletion.
   */
  #watch(keys: readonly Uint8Array[], startRevision: number): void {
    const requests: Init<WatchRequest>[] = keys.map((key) => ({
      createRequest: { key, startRevision, filters: [FilterType.NOPUT] },
    }));
    this.#inner = this.#methods.open(this.#call, "/etcdserverpb.Watch/Watch", WatchRequest, requests, {
      requiresPermissions: false,
      received: (message) => this.#watched(WatchResponse.decode(message, 0, message.length)),
      ended: (failure) => this.#fail(failure ?? ERRORS.WatchCanceled),
    });
  }

  #watched(response: WatchResponse): void {
    const isDeleted = response.events.some(({ type }) => type === EventType.DELETE);
    if (isDeleted || response.compactRevision > 0) {
      this.#endInner();
      this.#checkPosition();
    } else if (response.canceled) {
      this.#fail({ code: ERRORS.WatchCanceled.code, message: response.cancelReason });
    }
  }

  #endInner(): void {
    this.#inner?.abandon();
    this.#inner = null;
  }

  #acquired(header: ResponseHeader): void {
    assert(!this.#isOver, "a client that has left the queue acquires nothing");
    this.#isOver = true;
    this.#call.owner = null;
    this.#call.releaseSlot();
    this.#owner.acquired(this.#position!, header);
  }

  #fail(failure: CallFailure): void {
    this.#endInner();
    failOuter(this.#call, failure);
    this.#leaveQueue();
  }

  /** Deletes the client's key from the queue. If the deletion fails, the key disappears when its lease expires. */
  #leaveQueue(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    const call = this.#call;
    if (this.#position === null || !this.#isOurs) {
      call.releaseSlot();
      return;
    }
    const { key, createRevision } = this.#position;
    const request = { compare: [isCreatedAt(key, createRevision)], success: [{ requestDeleteRange: { key } }] };

    // It must be proposed now. A later attempt could delete the key after the client has queued again and got the lock.
    this.#methods.unary(call, { ...TXN, isCleanup: true }, request, () => call.releaseSlot());
  }
}

/** The TTL of a session lease that the server grants, as in etcd. */
const SESSION_TTL_SECONDS = 60;

const LEASE_GRANT: LocalMethod<LeaseGrantRequest, LeaseGrantResponse> = {
  path: "/etcdserverpb.Lease/LeaseGrant",
  request: LeaseGrantRequest,
  response: LeaseGrantResponse,
};

/**
 * Provides the lease for a lock or campaign: the lease in the request, or a new 60-second lease. The client must keep
 * the lease alive; the member does not. (etcd starts a keep-alive loop, but stops the loop before the first renewal is
 * due.)
 *
 * Calls `done` synchronously with `lease` unless that is 0, and otherwise with the new lease once it is granted.
 * Returns the LeaseGrant call, or null if none was needed.
 */
export function openSession(
  methods: LocalMethods,
  call: ServerCall,
  lease: bigint,
  done: (failure: CallFailure | null, lease: bigint) => void,
): LocalCall | null {
  if (lease !== 0n) {
    done(null, lease);
    return null;
  }
  return methods.unary(call, LEASE_GRANT, { TTL: SESSION_TTL_SECONDS }, (failure, granted) => {
    done(failure, granted?.ID ?? 0n);
  });
}

export const TXN: LocalMethod<TxnRequest, TxnResponse> = {
  path: "/etcdserverpb.KV/Txn",
  request: TxnRequest,
  response: TxnResponse,
};

export const RANGE: LocalMethod<RangeRequest, RangeResponse> = {
  path: "/etcdserverpb.KV/Range",
  request: RangeRequest,
  response: RangeResponse,
};

/**
 * Returns a session's key. A negative lease ID is formatted as Go does: a minus sign and the digits of the absolute
 * value.
 */
function keyOf(name: Uint8Array, lease: bigint): Buffer {
  return Buffer.concat([name, Buffer.from(`/${lease.toString(16)}`)]);
}

/** Returns the range of all keys with the prefix `<name>/`. */
export function rangeUnder(name: Uint8Array): { readonly key: Buffer; readonly rangeEnd: Buffer } {
  return { key: Buffer.concat([name, SLASH]), rangeEnd: Buffer.concat([name, AFTER_SLASH]) };
}

/** Returns a Range request for the holder's key, which is the oldest key under the name. */
export function firstUnder(name: Uint8Array): Init<RangeRequest> {
  return { ...rangeUnder(name), sortOrder: SortOrder.ASCEND, sortTarget: SortTarget.CREATE, limit: 1 };
}

/** Returns a Range request for the newest key under the name that was created before `createRevision`. */
function lastUnderBefore(name: Uint8Array, createRevision: number): Init<RangeRequest> {
  return {
    ...rangeUnder(name),
    sortOrder: SortOrder.DESCEND,
    sortTarget: SortTarget.CREATE,
    limit: 1,
    maxCreateRevision: createRevision - 1,
    keysOnly: true,
  };
}

/** Returns a comparison that succeeds if the key was created at this revision; 0 means that the key must not exist. */
export function isCreatedAt(key: Uint8Array, createRevision: number): Init<Compare> {
  return { result: CompareResult.EQUAL, target: CompareTarget.CREATE, key, createRevision };
}

const SLASH = Buffer.from("/");
const AFTER_SLASH = Buffer.from([SLASH[0]! + 1]);

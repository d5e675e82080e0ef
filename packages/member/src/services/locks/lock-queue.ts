/**
 * Puts a client's key into the queue of keys under a name, and waits until it is the oldest. Locks and campaigns both wait like
 * this, and differ only in their answer.
 *
 *   session ─▶ enter ─┬─ first ──────────────────────────────────▶ reached
 *              (txn)  └─ not first ─▶ look ── nobody before ─────▶ reached
 *                                      │  ▲ └─ own key is gone ──▶ expired
 *                                      ▼  │
 *                                     watch
 *   cancelled or failed in the queue ─▶ leave: the own key is deleted
 *
 * A session's key is `<name>/<its lease in hex>`, as in etcd. Among the keys under a name the one with the smallest create revision
 * belongs to the owner. A waiter watches the key just before its own, so that the end of one owner wakes one waiter and not all. It
 * also watches its own key, so that it learns at once that its session has expired.
 *
 * Invariants:
 *  - a client that has waited becomes the owner only by `look`, which reads its own key and the one before it at one revision,
 *    linearizably. Otherwise it could own a lock although its lease has expired while it waited;
 *  - a key is deleted only by a transaction that compares its create revision. Otherwise a client that leaves late could delete a
 *    newer place of the same session;
 *  - the client's call holds its slot until its place is kept or given up, also when the client has long gone. So no key that
 *    nobody waits with stays in the queue, and clients that come and go can't start more work than their connection may have
 *    calls.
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
import type { CallOwner, ServerCall } from "@quorate/rpc";
import {
  failOuter,
  type LocalCall,
  type LocalFailure,
  type LocalMethod,
  type LocalMethods,
} from "./in-process-calls.ts";

/** A session's place in the queue. */
interface QueuePosition {
  readonly key: Buffer;
  readonly createRevision: number;
  readonly lease: bigint;
  /** Header of the transaction that entered the key or found it. */
  readonly header: ResponseHeader;
}

interface QueueEntry {
  readonly name: Uint8Array;
  /** 0 for a new one. */
  readonly lease: bigint;
  readonly value: Uint8Array;
  /** The error if the key is gone before it is the oldest. */
  readonly expired: ErrorKind;
}

interface LockQueueListener {
  /** Called once, at the end, when the key is the oldest. `header` belongs to the read or the transaction that showed it. */
  acquired(position: QueuePosition, header: ResponseHeader): void;
  /** Called if the session was in the queue already, with this key. The wait continues when the owner calls `resume`, once. */
  alreadyQueued?(position: QueuePosition, kv: KeyValue, resume: (failure: LocalFailure | null) => void): void;
}

export class LockQueueWait implements CallOwner {
  readonly #methods: LocalMethods;
  readonly #call: ServerCall;
  readonly #entry: QueueEntry;
  readonly #owner: LockQueueListener;
  /** null until the key is in the queue. */
  #position: QueuePosition | null = null;
  /** Giving up deletes the key, because this call has made it or waits with it. */
  #isOurs = false;
  #isEntering = false;
  #isOver = false;
  /** The call under way, if it may be abandoned at any time. */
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

  /** Lets a transaction end that may have put the key already, because the key must then be deleted. */
  cancelled(): void {
    this.#inner?.abandon();
    this.#inner = null;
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
    // The range comes after the put in the transaction, so it finds at least this key.
    const isFirst = response.responses[1]!.responseRange!.kvs[0]?.createRevision === createRevision;
    const resume = (failure: LocalFailure | null): void => {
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

  /** Watches until one of the keys is deleted, or until a compaction overtakes the watch, which may have missed a deletion. */
  #watch(keys: readonly Uint8Array[], startRevision: number): void {
    const requests: Init<WatchRequest>[] = keys.map((key) => ({
      createRequest: { key, startRevision, filters: [FilterType.NOPUT] },
    }));
    this.#inner = this.#methods.open(this.#call, "/etcdserverpb.Watch/Watch", WatchRequest, requests, {
      received: (message) => this.#watched(WatchResponse.decode(message, 0, message.length)),
      ended: (failure) => this.#fail(failure ?? ERRORS.WatchCanceled),
    });
  }

  #watched(response: WatchResponse): void {
    const isDeleted = response.events.some(({ type }) => type === EventType.DELETE);
    if (isDeleted || response.compactRevision > 0) {
      this.#endWatch();
      this.#checkPosition();
    } else if (response.canceled) {
      this.#endWatch();
      this.#fail({ code: ERRORS.WatchCanceled.code, message: response.cancelReason });
    }
  }

  #endWatch(): void {
    this.#inner?.abandon();
    this.#inner = null;
  }

  #acquired(header: ResponseHeader): void {
    this.#isOver = true;
    this.#call.owner = null;
    this.#call.releaseSlot();
    this.#owner.acquired(this.#position!, header);
  }

  #fail(failure: LocalFailure): void {
    this.#inner?.abandon();
    this.#inner = null;
    failOuter(this.#call, failure);
    this.#leaveQueue();
  }

  /** Leaves the queue. If the deletion fails, the key goes with its lease. */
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
    this.#methods.unary(call, TXN, request, () => call.releaseSlot());
  }
}

/** As in etcd. */
const SESSION_TTL_SECONDS = 60;

const LEASE_GRANT: LocalMethod<LeaseGrantRequest, LeaseGrantResponse> = {
  path: "/etcdserverpb.Lease/LeaseGrant",
  request: LeaseGrantRequest,
  response: LeaseGrantResponse,
};

/**
 * Finds the lease that a lock or a campaign depends on: the one in the request, or a new one of a minute. The member does not
 * keep it alive, the client has to. (etcd begins to keep it alive and stops before the first request is due.)
 *
 * Calls back with the lease: at once with `lease`, unless that is 0; then with a new one as soon as it is granted. Returns the
 * call that grants it; null if there is none.
 */
export function openSession(
  methods: LocalMethods,
  call: ServerCall,
  lease: bigint,
  done: (failure: LocalFailure | null, lease: bigint) => void,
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

/** A session's key. A negative lease is written as Go prints it: a sign and the digits of the absolute value. */
function keyOf(name: Uint8Array, lease: bigint): Buffer {
  return Buffer.concat([name, Buffer.from(`/${lease.toString(16)}`)]);
}

/** The range of all keys that begin with the name and a slash. */
export function rangeUnder(name: Uint8Array): { readonly key: Buffer; readonly rangeEnd: Buffer } {
  return { key: Buffer.concat([name, SLASH]), rangeEnd: Buffer.concat([name, AFTER_SLASH]) };
}

/** Finds the owner's key. */
export function firstUnder(name: Uint8Array): Init<RangeRequest> {
  return { ...rangeUnder(name), sortOrder: SortOrder.ASCEND, sortTarget: SortTarget.CREATE, limit: 1 };
}

/** Finds the last key that was created before a revision. */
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

/** A comparison that holds if the key was created at this revision; 0 if the key must not exist. */
export function isCreatedAt(key: Uint8Array, createRevision: number): Init<Compare> {
  return { result: CompareResult.EQUAL, target: CompareTarget.CREATE, key, createRevision };
}

const SLASH = Buffer.from("/");
const AFTER_SLASH = Buffer.from([SLASH[0]! + 1]);

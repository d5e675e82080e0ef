/**
 * Implements the v3electionpb.Election service. The session with the oldest key under the election's name is the
 * leader, and that key's value is the proclaimed value.
 *
 * An elected client may keep acting before it notices that it has lost the election: see the note on fencing in
 * lock.ts.
 */

import { ERRORS, EventType, FilterType } from "@quorate/api";
import {
  CampaignRequest,
  CampaignResponse,
  type Init,
  type KeyValue,
  LeaderRequest,
  LeaderResponse,
  ProclaimRequest,
  ProclaimResponse,
  ResignRequest,
  ResignResponse,
  type ResponseHeader,
  type WatchCreateRequest,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import type { CallFailure, CallOwner, Method, ServerCall } from "@quorate/rpc";
import { respond, serverStream, unary } from "../../interceptors/unary-method.ts";
import { failWith, responseWriter, sendWith } from "../../responses/respond.ts";
import { failOuter, type LocalCall, type LocalMethods } from "./in-process-calls.ts";
import { firstUnder, isCreatedAt, LockQueueWait, openSession, RANGE, rangeUnder, TXN } from "./lock-queue.ts";

export function electionMethods(methods: LocalMethods): [string, Method][] {
  return [
    unary("/v3electionpb.Election/Campaign", CampaignRequest, (call, request) => campaign(methods, call, request)),
    unary("/v3electionpb.Election/Proclaim", ProclaimRequest, (call, { leader, value }) => {
      if (leader === undefined) return failWith(call, "LeaderFieldMissing");
      openSession(methods, call, leader.lease, (failure, lease) => {
        if (failure !== null) return failOuter(call, failure);
        proclaim(methods, call, leader.key, leader.rev, lease, value, (rejection, header) => {
          if (rejection !== null) failOuter(call, rejection);
          else respond(call, ProclaimResponse, { header: header! });
        });
      });
    }),
    unary("/v3electionpb.Election/Leader", LeaderRequest, (call, { name }) => {
      methods.unary(call, RANGE, firstUnder(name), (failure, found) => {
        const kv = found?.kvs[0];
        if (failure !== null) failOuter(call, failure);
        else if (kv === undefined) failWith(call, "ElectionNoLeader");
        else respond(call, LeaderResponse, { header: found!.header, kv });
      });
    }),
    serverStream("/v3electionpb.Election/Observe", LeaderRequest, (call, { name }) =>
      new ElectionObserver(methods, call, name).begin(),
    ),
    // Unlike etcd, do not grant a lease when a Resign request has no lease. etcd never uses the lease that it
    // grants.
    unary("/v3electionpb.Election/Resign", ResignRequest, (call, { leader }) => {
      if (leader === undefined) return failWith(call, "LeaderFieldMissing");
      const { key, rev } = leader;
      const request = { compare: [isCreatedAt(key, rev)], success: [{ requestDeleteRange: { key } }] };
      methods.unary(call, TXN, request, (failure, response) => {
        if (failure !== null) failOuter(call, failure);
        else respond(call, ResignResponse, { header: response!.header });
      });
    }),
  ];
}

/**
 * Implements Election.Campaign. If the session is already a candidate with another value, its key is updated to the new
 * value before the wait continues.
 */
function campaign(methods: LocalMethods, call: ServerCall, { name, lease, value }: CampaignRequest): void {
  new LockQueueWait(
    methods,
    call,
    { name, lease, value, expired: "ElectionNotLeader" },
    {
      alreadyQueued: (position, kv, resume) => {
        if (Buffer.compare(kv.value, value) === 0) resume(null);
        else proclaim(methods, call, position.key, position.createRevision, position.lease, value, resume);
      },
      acquired: ({ key, createRevision: rev, lease, header }) =>
        respond(call, CampaignResponse, { header, leader: { name, key, rev, lease } }),
    },
  ).begin();
}

/** Updates the value of a leader's key, provided that the key's create revision is still `createRevision`. */
function proclaim(
  methods: LocalMethods,
  call: ServerCall,
  key: Uint8Array,
  createRevision: number,
  lease: bigint,
  value: Uint8Array,
  done: (failure: CallFailure | null, header?: ResponseHeader) => void,
): void {
  const request = { compare: [isCreatedAt(key, createRevision)], success: [{ requestPut: { key, value, lease } }] };
  methods.unary(call, TXN, request, (failure, response) => {
    if (failure !== null) done(failure);
    else if (!response!.succeeded) done(ERRORS.ElectionNotLeader);
    else done(null, response!.header);
  });
}

/**
 * Implements Election.Observe. Streams the current leader and each value that this leader proclaims. When the leader's
 * key is deleted, continues with the next leader.
 *
 *   find leader ─┬─ a leader ─────────────────────▶ send ─▶ watch its key ── deleted ─▶ find leader
 *                └─ none ─▶ wait for the first put ─▶ send ─┘
 *
 * While the client is not reading, the watch is paused and the watch hub keeps its position in the history, so nothing
 * is buffered here. If that position is compacted, the stream restarts with the current leader.
 */
class ElectionObserver implements CallOwner {
  readonly #methods: LocalMethods;
  readonly #call: ServerCall;
  readonly #name: Uint8Array;
  /** The in-process Range or Watch call in progress. */
  #inner: LocalCall | null = null;
  #isBackpressured = false;

  constructor(methods: LocalMethods, call: ServerCall, name: Uint8Array) {
    this.#methods = methods;
    this.#call = call;
    this.#name = name;
  }

  begin(): void {
    this.#call.owner = this;
    this.#findLeader();
  }

  cancelled(): void {
    this.#endInner();
  }

  drained(): void {
    this.#isBackpressured = false;
    this.#inner?.unpause();
  }

  #findLeader(): void {
    this.#inner = this.#methods.unary(this.#call, RANGE, firstUnder(this.#name), (failure, found) => {
      this.#inner = null;
      if (failure !== null) return failOuter(this.#call, failure);
      const header = found!.header!;
      const leader = found!.kvs[0];
      if (leader === undefined) this.#awaitLeader(header.revision + 1);
      else this.#follow(header, leader);
    });
  }

  #awaitLeader(startRevision: number): void {
    const range = { ...rangeUnder(this.#name), startRevision, filters: [FilterType.NODELETE] };
    this.#watch(range, ({ header, events }) => {
      const kv = events[0]?.kv;
      if (kv === undefined) return;
      this.#endInner();
      this.#follow({ ...header!, revision: kv.modRevision }, kv);
    });
  }

  #follow(header: ResponseHeader, leader: KeyValue): void {
    this.#send(header, leader);
    this.#watch({ key: leader.key, startRevision: header.revision + 1 }, (response) => {
      for (const { type, kv } of response.events) {
        if (type === EventType.DELETE) {
          this.#endInner();
          this.#findLeader();
          return;
        }
        this.#send(response.header!, kv!);
      }
    });
  }

  #watch(createRequest: Init<WatchCreateRequest>, changed: (response: WatchResponse) => void): void {
    const inner = this.#methods.open(this.#call, "/etcdserverpb.Watch/Watch", WatchRequest, [{ createRequest }], {
      requiresPermissions: false,
      received: (message) => {
        const response = WatchResponse.decode(message, 0, message.length);
        if (response.compactRevision > 0) {
          this.#endInner();
          this.#findLeader();
        } else if (response.canceled) {
          this.#fail({ code: ERRORS.WatchCanceled.code, message: response.cancelReason });
        } else changed(response);
      },
      ended: (failure) => this.#fail(failure ?? ERRORS.WatchCanceled),
    });
    this.#inner = inner;
    if (this.#isBackpressured) inner.pause();
  }

  #send(header: ResponseHeader, kv: KeyValue): void {
    responseWriter.reset();
    LeaderResponse.write(responseWriter, { header, kv });
    if (sendWith(this.#call, responseWriter) || !this.#call.isOpen) return;
    this.#isBackpressured = true;
    this.#inner?.pause();
  }

  #fail(failure: CallFailure): void {
    this.#endInner();
    failOuter(this.#call, failure);
  }

  #endInner(): void {
    this.#inner?.abandon();
    this.#inner = null;
  }
}

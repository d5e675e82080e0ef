/**
 * Implements the etcdserverpb.KV service. Writes become Raft proposals here, and get their response once the entry is
 * applied. kv-reads.ts serves ranges and read-only transactions.
 *
 *   within the user's limits and the quota? ─▶ validate ─▶ propose ··· entry applied ─▶ respond
 *
 * The request buffer is only valid until the handler returns; the log entry holds a copy. A request that is not in
 * canonical protobuf form is re-encoded for the Raft log, because members of other versions might decode it
 * differently.
 *
 * Hot path: bench/put.ts. A put allocates only its log entry and its pending proposal.
 */

import {
  checkDeleteRangeView,
  checkPutView,
  DEPTH_IN_ENTRY,
  DeleteRangeView,
  decodeTxnRequest,
  type ErrorKind,
  encodeDeleteRangeRequest,
  encodePutRequest,
  encodeTxnRequest,
  PutView,
  RaftOp,
  type TxnRequest,
  txnPartsMax,
  writePutPrevKv,
  writePutResponse,
} from "@quorate/api";
import { CompactionRequest, CompactionResponse } from "@quorate/api/messages";
import { Access } from "@quorate/auth";
import { DELETE_TOO_LARGE } from "@quorate/health";
import { checkTxn, isReadOnlyTxn, isWithinScanLimit, txnCost } from "@quorate/mvcc";
import { NO_BYTES } from "@quorate/platform";
import { TooManyValues } from "@quorate/protobuf";
import { type Method, type ServerCall, StatusCode } from "@quorate/rpc";
import { auditOf } from "../../audit/request-audit.ts";
import { callerOf } from "../../interceptors/caller-identity.ts";
import { headerOf, respond, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";
import { putCharge, txnCharge } from "../../memory/memory-account.ts";
import { NO_CLAIMS, type PendingProposal, type ProposalHandler } from "../../proposals/pending-proposals.ts";
import { failThrown, failWith, respondWith, responseWriter } from "../../responses/respond.ts";
import type { ApplyResult } from "../../state-machine/apply-result.ts";
import { checkTxn as authorizeTxn } from "../../state-machine/key-permissions.ts";
import { KvReads } from "./kv-reads.ts";
import { respondAppliedTxn, respondDeleted } from "./kv-responses.ts";

export function kvMethods(member: MemberView): [string, Method][] {
  const reads = new KvReads(member);
  const writes = new KvWrites(member, reads);
  return [
    [
      "/etcdserverpb.KV/Range",
      { kind: "unary", handle: (call, buffer, start, end) => reads.range(call, buffer, start, end) },
    ],
    [
      "/etcdserverpb.KV/RangeStream",
      { kind: "serverStream", handle: (call, buffer, start, end) => reads.rangeStream(call, buffer, start, end) },
    ],
    [
      "/etcdserverpb.KV/Put",
      { kind: "unary", handle: (call, buffer, start, end) => writes.put(call, buffer, start, end) },
    ],
    [
      "/etcdserverpb.KV/DeleteRange",
      { kind: "unary", handle: (call, buffer, start, end) => writes.deleteRange(call, buffer, start, end) },
    ],
    [
      "/etcdserverpb.KV/Txn",
      { kind: "unary", handle: (call, buffer, start, end) => writes.txn(call, buffer, start, end) },
    ],
    unary("/etcdserverpb.KV/Compact", CompactionRequest, (call, request) => writes.compact(call, request)),
  ];
}

/** etcd's estimate of what a put adds to the database besides its key and value. */
const PUT_OVERHEAD_BYTES = 256;

const TOO_MANY_SCANNED_KEYS =
  "etcdserver: txn would hold up all writes, because its ranges and compares cover too many keys; read them in a read-only txn";

/**
 * Returns the key or range under which a transaction is counted in the per-client traffic statistics: that of its first
 * operation, or else of its first comparison.
 */
function firstKeysOf(txn: TxnRequest): { readonly key: Uint8Array; readonly rangeEnd?: Uint8Array } | undefined {
  const op = txn.success[0] ?? txn.failure[0];
  return op === undefined || op.kind === "txn" || op.kind === "none" ? txn.compare[0] : op.request;
}

/** Fails the call if its entry was applied with an error. Returns true if the call still awaits its response. */
function mayRespond(call: ServerCall, error: ErrorKind | null): boolean {
  if (error !== null) failWith(call, error);
  return error === null && call.isOpen;
}

function refuseDelete(call: ServerCall): void {
  call.fail(StatusCode.FailedPrecondition, DELETE_TOO_LARGE);
}

export class KvWrites {
  readonly #member: MemberView;
  readonly #reads: Pick<KvReads, "txn">;
  readonly #putView = new PutView();
  readonly #deleteView = new DeleteRangeView();
  readonly #putHandler: ProposalHandler;
  readonly #reportingPutHandler: ProposalHandler;
  readonly #deleteHandler: ProposalHandler;
  readonly #txnHandler: ProposalHandler;
  readonly #compactHandler: ProposalHandler;

  /** `reads` serves the read-only transactions. */
  constructor(member: MemberView, reads: Pick<KvReads, "txn">) {
    this.#member = member;
    this.#reads = reads;
    const failed = (pending: PendingProposal, error: ErrorKind): void => failWith(pending.call!, error);
    this.#putHandler = { applied: (pending, outcome) => this.#putApplied(pending.call!, outcome), failed };
    this.#reportingPutHandler = { applied: (pending, outcome) => this.#reportingPutApplied(pending, outcome), failed };
    this.#deleteHandler = { applied: (pending, outcome) => this.#deleteApplied(pending.call!, outcome), failed };
    this.#txnHandler = { applied: (pending, outcome) => this.#txnApplied(pending.call!, outcome), failed };
    this.#compactHandler = { applied: (pending, outcome) => this.#compactApplied(pending, outcome), failed };
  }

  put(call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    this.#put(call, buffer, start, end, this.#putHandler);
  }

  /**
   * A put for the HTTP gateway that also reports whether it created the key, which saves the gateway a separate read.
   * If the key is new, the response has a `prev_kv` of version 0, like a tombstone. Callers without read permission on
   * the key do not get this information.
   */
  putReportingCreation(call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    this.#put(call, buffer, start, end, this.#reportingPutHandler);
  }

  #put(call: ServerCall, buffer: Uint8Array, start: number, end: number, handler: ProposalHandler): void {
    const view = this.#putView;
    try {
      view.decode(buffer, start, end);
    } catch (error) {
      failThrown(call, error);
      return;
    }
    const costBytes = PUT_OVERHEAD_BYTES + (view.keyEnd - view.keyStart) + (view.valueEnd - view.valueStart);
    const claims = this.#member.userLimits.claimPut(call, view);
    if (claims === null || !this.#member.spaceQuota.admitsWrite(call, costBytes)) return;
    const rejection = checkPutView(view);
    if (rejection !== null) {
      failWith(call, rejection);
      return;
    }
    const key = handler === this.#putHandler ? null : Buffer.from(buffer.subarray(view.keyStart, view.keyEnd));
    if (view.isCanonical) {
      this.#member.proposals.propose(RaftOp.Put, buffer, start, end, handler, call, key);
    } else {
      const canonical = encodePutRequest(view);
      this.#member.proposals.propose(RaftOp.Put, canonical, 0, canonical.length, handler, call, key);
    }
    this.#member.proposals.charge(call, putCharge(view.keyEnd - view.keyStart, view.lease), claims);
  }

  deleteRange(call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    const view = this.#deleteView;
    try {
      view.decode(buffer, start, end);
    } catch (error) {
      failThrown(call, error);
      return;
    }
    const rejection = checkDeleteRangeView(view);
    if (rejection !== null) return failWith(call, rejection);
    if (view.rangeEndEnd > view.rangeEndStart) {
      const key = buffer.subarray(view.keyStart, view.keyEnd);
      const rangeEnd = buffer.subarray(view.rangeEndStart, view.rangeEndEnd);
      if (!this.#member.memory.admitsDelete([{ key, rangeEnd, prevKv: view.prevKv }])) return refuseDelete(call);
    }
    if (view.isCanonical) {
      this.#member.proposals.propose(RaftOp.DeleteRange, buffer, start, end, this.#deleteHandler, call, null);
    } else {
      const canonical = encodeDeleteRangeRequest(view);
      this.#member.proposals.propose(
        RaftOp.DeleteRange,
        canonical,
        0,
        canonical.length,
        this.#deleteHandler,
        call,
        null,
      );
    }
  }

  txn(call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    try {
      const { maxTxnOps } = this.#member.options;
      const { txn, isCanonical } = decodeTxnRequest(buffer, start, end, DEPTH_IN_ENTRY, txnPartsMax(maxTxnOps));
      const keys = firstKeysOf(txn);
      if (keys !== undefined) this.#member.options.traffic?.setKeys(call, keys.key, keys.rangeEnd ?? NO_BYTES);
      const costBytes = txnCost(txn);
      const claims = costBytes > 0 ? this.#member.userLimits.claimTxn(call, txn) : NO_CLAIMS;
      if (claims === null) return;
      if (costBytes > 0 && !this.#member.spaceQuota.admitsWrite(call, costBytes)) return;
      checkTxn(txn, maxTxnOps);
      if (!this.#member.memory.admitsDeletesOf(txn)) return refuseDelete(call);
      if (isReadOnlyTxn(txn)) {
        this.#reads.txn(call, txn, buffer, start, end);
      } else if (!isWithinScanLimit(this.#member.state.store.index, txn)) {
        this.#refuseScans(call, txn);
      } else if (isCanonical) {
        this.#member.proposals.propose(RaftOp.Txn, buffer, start, end, this.#txnHandler, call, null);
      } else {
        const canonical = encodeTxnRequest(txn);
        this.#member.proposals.propose(RaftOp.Txn, canonical, 0, canonical.length, this.#txnHandler, call, null);
      }
      if (costBytes > 0) this.#member.proposals.charge(call, txnCharge(txn), claims);
    } catch (error) {
      if (error instanceof TooManyValues) failWith(call, "TooManyOperations");
      else failThrown(call, error);
    }
  }

  /** Permissions come first, because this refusal tells how many keys the ranges have. */
  #refuseScans(call: ServerCall, txn: TxnRequest): void {
    const rejection = authorizeTxn(this.#member.state, callerOf(call), txn);
    if (rejection === null) failWith(call, "TooManyOperations", TOO_MANY_SCANNED_KEYS);
    else failWith(call, rejection);
  }

  compact(call: ServerCall, request: CompactionRequest): void {
    const bytes = CompactionRequest.encode(request);
    const { proposals } = this.#member;
    proposals.propose(RaftOp.Compaction, bytes, 0, bytes.length, this.#compactHandler, call, request.physical);
  }

  #putApplied(call: ServerCall, outcome: ApplyResult): void {
    if (!mayRespond(call, outcome.error)) return;
    auditOf(call)?.executed(outcome.revision);
    const writer = responseWriter;
    writer.reset();
    writePutResponse(writer, this.#member.responseHeader, outcome.revision, this.#member.state.appliedTerm);
    const prevKv = outcome.put?.prevKv ?? null;
    if (prevKv !== null && prevKv.length > 0) {
      call.isCarriedOut = true;
      try {
        const bytes = prevKv.toBytes(0);
        writePutPrevKv(writer, bytes, 0, bytes.length);
      } catch (error) {
        return failThrown(call, error);
      }
    }
    respondWith(call, writer);
  }

  /**
   * Responds to a put that reports whether it created the key. This runs before the next entry is applied, so the key
   * index still shows the key as this put left it.
   */
  #reportingPutApplied(pending: PendingProposal, outcome: ApplyResult): void {
    const call = pending.call!;
    if (!mayRespond(call, outcome.error)) return;
    auditOf(call)?.executed(outcome.revision);
    const { auth, store, appliedTerm } = this.#member.state;
    const key = pending.detail as Buffer;
    const mayRead = auth.authorize(callerOf(call), Access.Read, key, 0, key.length, 0, 0) === null;
    const writer = responseWriter;
    writer.reset();
    writePutResponse(writer, this.#member.responseHeader, outcome.revision, appliedTerm);
    if (mayRead && store.index.version(store.index.find(key, 0, key.length)) === 1) {
      writePutPrevKv(writer, NO_BYTES, 0, 0);
    }
    respondWith(call, writer);
  }

  #deleteApplied(call: ServerCall, outcome: ApplyResult): void {
    if (!mayRespond(call, outcome.error)) return;
    call.isCarriedOut = true;
    try {
      respondDeleted(this.#member, call, outcome.revision, outcome.deleteRange!);
    } catch (error) {
      failThrown(call, error);
    }
  }

  #txnApplied(call: ServerCall, outcome: ApplyResult): void {
    if (!mayRespond(call, outcome.error)) return;
    call.isCarriedOut = true;
    try {
      respondAppliedTxn(this.#member, call, outcome.txn!);
    } catch (error) {
      failThrown(call, error);
    }
  }

  /** With `physical`, responds only after all compactions queued so far have durably deleted their records. */
  #compactApplied(pending: PendingProposal, outcome: ApplyResult): void {
    const call = pending.call!;
    const answer = (error: ErrorKind | null): void => {
      if (mayRespond(call, error)) respond(call, CompactionResponse, { header: headerOf(this.#member) });
    };
    // `outcome` is reused, and holds another entry's result by the time the compaction finishes.
    const { error } = outcome;
    const isPhysical = pending.detail === true;
    if (isPhysical && (error === null || error === "Compacted")) {
      this.#member.state.whenCompacted((problem) => {
        if (problem === null || problem === "LeaderChanged") answer(problem ?? error);
        else failThrown(call, problem);
      });
    } else answer(error);
  }
}

/**
 * Encodes the responses to Range, Txn and DeleteRange. The store keeps records as encoded KeyValue messages, so their
 * bytes are copied into the response unchanged. Large responses are sent in chunks (responses/large-response.ts).
 */
import {
  beginResponseOp,
  finishResponseOp,
  ResponseOpTag,
  writeDeletedCount,
  writeInnerHeader,
  writeRangeTail,
  writeSucceeded,
} from "@quorate/api";
import type { DeleteRangeResult, OpResult, RangeResult, RecordList, TxnResult } from "@quorate/mvcc";
import type { Writer } from "@quorate/protobuf";
import type { ServerCall } from "@quorate/rpc";
import { auditOf } from "../../audit/request-audit.ts";
import type { MemberView } from "../../member-view.ts";
import { TURN_RECORDS, UNCHUNKED_BYTES_MAX, writeRecords } from "../../responses/chunked-response.ts";
import { respondRecords } from "../../responses/large-response.ts";
import { respondWith, responseWriter } from "../../responses/respond.ts";

/** The protobuf tag of `RangeResponse.kvs`. */
export const KVS = 0x12;

/** Responds with the result of a range: immediately if it is small, otherwise in time slices. */
export function respondRange(member: MemberView, call: ServerCall, result: RangeResult): void {
  const { records, readRevision } = result;
  member.options.traffic?.charge(call, "scannedKeys", result.count);
  auditOf(call)?.executed(result.revision);
  if (records.length <= TURN_RECORDS && records.framedBytes() <= UNCHUNKED_BYTES_MAX) {
    responseWriter.reset();
    writeRangeResponse(responseWriter, member, result);
    respondWith(call, responseWriter);
  } else {
    respondRecords(member, call, [records], readRevision, (writer) => writeRangeResponse(writer, member, result));
  }
}

function writeRangeResponse(writer: Writer, member: MemberView, result: RangeResult): void {
  member.responseHeader.write(writer, result.revision, member.state.appliedTerm);
  writeRange(writer, result);
}

/** Writes all fields of a RangeResponse after its header. */
function writeRange(writer: Writer, { records, more, count }: RangeResult): void {
  writeRecords(writer, KVS, records);
  writeRangeTail(writer, more, count);
}

/** The protobuf tags of `PutResponse.prev_kv` and `DeleteRangeResponse.prev_kvs`. */
const PUT_PREV_KV = 0x12;
const DELETE_PREV_KVS = 0x1a;

/**
 * Responds to a transaction, in chunks if the response is large. All its records must be readable at `revision` or
 * later.
 */
export function respondTxn(member: MemberView, call: ServerCall, result: TxnResult, revision: number): void {
  chargeTxn(member, call, result);
  auditOf(call)?.txnExecuted(result);
  respondRecords(member, call, recordsOf(result), revision, (writer) => {
    member.responseHeader.write(writer, result.revision, member.state.appliedTerm);
    writeSucceeded(writer, result.succeeded);
    writeOps(writer, result.responses);
  });
}

/** Responds to a transaction that was applied in this event-loop turn. */
export function respondAppliedTxn(member: MemberView, call: ServerCall, result: TxnResult): void {
  respondTxn(member, call, result, readableNow(member, oldestRevisionOf(result)));
}

/** Responds to a DeleteRange that was applied at `revision` in this event-loop turn. */
export function respondDeleted(
  member: MemberView,
  call: ServerCall,
  revision: number,
  result: DeleteRangeResult,
): void {
  const { deleted, prevKvs } = result;
  member.options.traffic?.charge(call, "changes", deleted);
  auditOf(call)?.executed(revision, deleted);
  const lists = prevKvs === null ? [] : [prevKvs];
  respondRecords(member, call, lists, readableNow(member, revision - 1), (writer) => {
    member.responseHeader.write(writer, revision, member.state.appliedTerm);
    writeDeletedCount(writer, deleted);
    if (prevKvs !== null) writeRecords(writer, DELETE_PREV_KVS, prevKvs);
  });
}

/**
 * Returns `revision`, or the compact revision if that is higher. The records for the response to the entry that was
 * just applied can still be read at the returned revision.
 */
function readableNow(member: MemberView, revision: number): number {
  return Math.max(revision, member.state.store.compactRevision);
}

/** Adds the keys that a transaction changed and scanned to the client's traffic accounting. */
function chargeTxn({ options: { traffic } }: MemberView, call: ServerCall, { responses }: TxnResult): void {
  if (traffic === undefined) return;
  let changes = 0;
  let scannedKeys = 0;
  let nested: (readonly OpResult[])[] | undefined;
  for (let ops: readonly OpResult[] | undefined = responses; ops !== undefined; ops = nested?.pop()) {
    for (const { responsePut, responseDeleteRange, responseRange, responseTxn } of ops) {
      changes += responsePut === null ? (responseDeleteRange?.deleted ?? 0) : 1;
      scannedKeys += responseRange?.count ?? 0;
      if (responseTxn === null) continue;
      nested ??= [];
      nested.push(responseTxn.responses);
    }
  }
  traffic.charge(call, "changes", changes);
  traffic.charge(call, "scannedKeys", scannedKeys);
}

/** Returns all record lists in a transaction's result, including those of nested transactions. */
function recordsOf(result: TxnResult): RecordList[] {
  const lists: RecordList[] = [];
  for (const { responses } of withNested(result)) {
    for (const { responseRange, responsePut, responseDeleteRange } of responses) {
      const records = responseRange?.records ?? responsePut?.prevKv ?? responseDeleteRange?.prevKvs ?? null;
      if (records !== null) lists.push(records);
    }
  }
  return lists;
}

/**
 * Returns the oldest revision that must stay uncompacted to read all records of the result. Previous values that the
 * transaction replaced are read at the revision before the transaction.
 */
function oldestRevisionOf(result: TxnResult): number {
  let oldest = result.revision - 1;
  for (const { revision, responses } of withNested(result)) {
    oldest = Math.min(oldest, revision - 1);
    for (const { responseRange } of responses) {
      if (responseRange !== null) oldest = Math.min(oldest, responseRange.readRevision);
    }
  }
  return oldest;
}

/**
 * Flattens a transaction's result and all nested results. It avoids recursion, because deep nesting could overflow the
 * stack.
 */
function withNested(result: TxnResult): readonly TxnResult[] {
  const results = [result];
  for (const { responses } of results) {
    for (const { responseTxn } of responses) if (responseTxn !== null) results.push(responseTxn);
  }
  return results;
}

/**
 * Where to resume encoding an outer TxnResponse once its nested response is complete. `start` is the byte offset at
 * which the nested response began.
 */
interface OuterResponse {
  readonly ops: readonly OpResult[];
  readonly at: number;
  readonly start: number;
}

function writeOps(writer: Writer, responses: readonly OpResult[]): void {
  const outer: OuterResponse[] = [];
  let ops = responses;
  let at = 0;
  for (;;) {
    const op = ops[at++];
    if (op === undefined) {
      const place = outer.pop();
      if (place === undefined) return;
      finishResponseOp(writer, place.start);
      ({ ops, at } = place);
    } else if (op.responseTxn === null) {
      writeOp(writer, op);
    } else {
      outer.push({ ops, at, start: beginResponseOp(writer, ResponseOpTag.Txn) });
      // etcd gives a nested TxnResponse an empty header.
      writeInnerHeader(writer, 0);
      writeSucceeded(writer, op.responseTxn.succeeded);
      ops = op.responseTxn.responses;
      at = 0;
    }
  }
}

function writeOp(writer: Writer, op: OpResult): void {
  if (op.responseRange !== null) {
    const start = beginResponseOp(writer, ResponseOpTag.Range);
    writeInnerHeader(writer, op.responseRange.revision);
    writeRange(writer, op.responseRange);
    finishResponseOp(writer, start);
  } else if (op.responsePut !== null) {
    const start = beginResponseOp(writer, ResponseOpTag.Put);
    writeInnerHeader(writer, op.responsePut.revision);
    const { prevKv } = op.responsePut;
    if (prevKv !== null) writeRecords(writer, PUT_PREV_KV, prevKv);
    finishResponseOp(writer, start);
  } else if (op.responseDeleteRange !== null) {
    const start = beginResponseOp(writer, ResponseOpTag.DeleteRange);
    const { revision, deleted, prevKvs } = op.responseDeleteRange;
    writeInnerHeader(writer, revision);
    writeDeletedCount(writer, deleted);
    if (prevKvs !== null) writeRecords(writer, DELETE_PREV_KVS, prevKvs);
    finishResponseOp(writer, start);
  }
}

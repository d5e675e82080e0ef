/** Converts the model's operations to KV service requests, and the response bytes to the model's result type. */

import { CompareResult, CompareTarget, SortOrder, SortTarget } from "@quorate/api";
import type { Init, MessageType, RequestOp, ResponseOp } from "@quorate/api/messages";
import {
  type Delete,
  EMPTY_RESPONSE,
  type KeyRange,
  type KvOperation,
  type KvResponse,
  type Put,
  type Range,
  type Txn,
} from "../oracles/kv-model.ts";
import { keyStateOf } from "../oracles/revision-ledger.ts";
import { type RequestOf, type ResponseOf, rpcOf } from "./rpc-calls.ts";

export interface KvCall {
  readonly path: string;
  readonly type: MessageType<object>;
  readonly request: object;
  read(messages: readonly Buffer[]): KvResponse;
}

export function callOf(operation: KvOperation): KvCall {
  switch (operation.kind) {
    case "put":
      return call("Put", putRequest(operation), fromPutResponse);
    case "delete":
      return call("DeleteRange", deleteRequest(operation), fromDeleteResponse);
    case "txn":
      return call("Txn", txnRequest(operation), fromTxnResponse);
    default:
      if (operation.streamed !== true) return call("Range", rangeRequest(operation), fromRangeResponse);
      return { ...rpcOf("RangeStream"), request: rangeRequest(operation), read: readChunks };
  }
}

export function bytesOfRange({ key, end = "" }: KeyRange): { key: Buffer; rangeEnd: Buffer } {
  return { key: Buffer.from(key, "latin1"), rangeEnd: Buffer.from(end, "latin1") };
}

function call<Method extends string>(
  method: Method,
  request: RequestOf<Method>,
  convert: (response: ResponseOf<Method>) => KvResponse,
): KvCall {
  const { path, type, decode } = rpcOf(method);
  return { path, type, request, read: ([bytes]) => convert(decode(bytes!)) };
}

/**
 * Merges the chunks of a RangeStream response into one response. Every chunk carries key-value pairs (`kvs`). All other
 * fields are taken from the last chunk, the only one that has them.
 */
function readChunks(messages: readonly Buffer[]): KvResponse {
  const chunks = messages.map((bytes) => rpcOf("RangeStream").decode(bytes).rangeResponse!);
  return fromRangeResponse({ ...chunks.at(-1)!, kvs: chunks.flatMap(({ kvs }) => kvs) });
}

const SORT_TARGETS = {
  key: SortTarget.KEY,
  value: SortTarget.VALUE,
  version: SortTarget.VERSION,
  createRevision: SortTarget.CREATE,
  modRevision: SortTarget.MOD,
};
const COMPARE_TARGETS = {
  value: CompareTarget.VALUE,
  version: CompareTarget.VERSION,
  createRevision: CompareTarget.CREATE,
  modRevision: CompareTarget.MOD,
  lease: CompareTarget.LEASE,
};
const COMPARE_RESULTS = {
  "=": CompareResult.EQUAL,
  "!=": CompareResult.NOT_EQUAL,
  "<": CompareResult.LESS,
  ">": CompareResult.GREATER,
};

/** Converts a range to its request. Fields that are not mapped here have the same names in the API. */
function rangeRequest(range: Range): RequestOf<"Range"> {
  const order = range.descending === true ? SortOrder.DESCEND : SortOrder.ASCEND;
  const sorting = range.sortBy === undefined ? {} : { sortOrder: order, sortTarget: SORT_TARGETS[range.sortBy] };
  return { ...range, ...bytesOfRange(range), ...sorting };
}

function putRequest({ key, value, lease, prevKv = false }: Put): RequestOf<"Put"> {
  return {
    key: Buffer.from(key),
    value: Buffer.from(value ?? ""),
    ignoreValue: value === null,
    lease: lease ?? 0n,
    ignoreLease: lease === null,
    prevKv,
  };
}

function deleteRequest(operation: Delete): RequestOf<"DeleteRange"> {
  return { ...bytesOfRange(operation), prevKv: operation.prevKv === true };
}

function txnRequest({ compares, success, failure }: Txn): RequestOf<"Txn"> {
  const compare = compares.map((each) => ({
    ...bytesOfRange(each),
    target: COMPARE_TARGETS[each.field],
    result: COMPARE_RESULTS[each.is],
    [each.field]: typeof each.operand === "string" ? Buffer.from(each.operand) : each.operand,
  }));
  return { compare, success: success.map(requestOp), failure: failure.map(requestOp) };
}

function requestOp(operation: KvOperation): Init<RequestOp> {
  if (operation.kind === "put") return { requestPut: putRequest(operation) };
  if (operation.kind === "delete") return { requestDeleteRange: deleteRequest(operation) };
  return operation.kind === "txn" ? { requestTxn: txnRequest(operation) } : { requestRange: rangeRequest(operation) };
}

function fromRangeResponse({ header, kvs, count, more }: ResponseOf<"Range">): KvResponse {
  return { ...EMPTY_RESPONSE, revision: header?.revision ?? 0, keys: kvs.map(keyStateOf), count, more };
}

function fromPutResponse({ header, prevKv }: ResponseOf<"Put">): KvResponse {
  return { ...EMPTY_RESPONSE, revision: header?.revision ?? 0, keys: prevKv === undefined ? [] : [keyStateOf(prevKv)] };
}

function fromDeleteResponse({ header, deleted, prevKvs }: ResponseOf<"DeleteRange">): KvResponse {
  return { ...EMPTY_RESPONSE, revision: header?.revision ?? 0, keys: prevKvs.map(keyStateOf), count: deleted };
}

function fromTxnResponse({ header, succeeded, responses }: ResponseOf<"Txn">): KvResponse {
  return { ...EMPTY_RESPONSE, revision: header?.revision ?? 0, succeeded, responses: responses.map(fromResponseOp) };
}

function fromResponseOp({ responseRange, responsePut, responseDeleteRange, responseTxn }: ResponseOp): KvResponse {
  if (responseRange !== undefined) return fromRangeResponse(responseRange);
  if (responsePut !== undefined) return fromPutResponse(responsePut);
  if (responseDeleteRange !== undefined) return fromDeleteResponse(responseDeleteRange);
  return responseTxn === undefined ? EMPTY_RESPONSE : fromTxnResponse(responseTxn);
}

/** Converts the model's operations to KV service requests, and the response bytes to the model's result type. */
import { CompareResult, CompareTarget, SortOrder, SortTarget } from "@quorate/api";
import {
  DeleteRangeRequest,
  DeleteRangeResponse,
  type Init,
  type MessageType,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  RangeStreamResponse,
  type RequestOp,
  type ResponseOp,
  TxnRequest,
  TxnResponse,
} from "@quorate/api/messages";
import {
  type Answer,
  type Delete,
  EMPTY_ANSWER,
  type KeyRange,
  type KvOperation,
  type Put,
  type Range,
  type Txn,
} from "../oracles/kv-model.ts";
import { keyStateOf } from "../oracles/revision-ledger.ts";

const SERVICE = "/etcdserverpb.KV";

export interface KvCall {
  readonly path: string;
  readonly type: MessageType<object>;
  readonly request: object;
  read(messages: readonly Buffer[]): Answer;
}

export function callOf(operation: KvOperation): KvCall {
  switch (operation.kind) {
    case "put":
      return call("Put", PutRequest, putRequest(operation), PutResponse, putAnswer);
    case "delete":
      return call("DeleteRange", DeleteRangeRequest, deleteRequest(operation), DeleteRangeResponse, deleteAnswer);
    case "txn":
      return call("Txn", TxnRequest, txnRequest(operation), TxnResponse, txnAnswer);
    default:
      if (operation.streamed !== true)
        return call("Range", RangeRequest, rangeRequest(operation), RangeResponse, rangeAnswer);
      return { path: `${SERVICE}/RangeStream`, type: RangeRequest, request: rangeRequest(operation), read: readChunks };
  }
}

export function bytesOfRange({ key, end = "" }: KeyRange): { key: Buffer; rangeEnd: Buffer } {
  return { key: Buffer.from(key, "latin1"), rangeEnd: Buffer.from(end, "latin1") };
}

function call<Request extends object, Response extends object>(
  method: string,
  type: MessageType<Request>,
  request: Init<Request>,
  answerType: MessageType<Response>,
  answerOf: (response: Response) => Answer,
): KvCall {
  const read = ([bytes]: readonly Buffer[]): Answer => answerOf(answerType.decode(bytes!, 0, bytes!.length));
  return { path: `${SERVICE}/${method}`, type: type as MessageType<object>, request, read };
}

/** Merges the chunks of a RangeStream response. The last chunk has all fields except the earlier keys. */
function readChunks(messages: readonly Buffer[]): Answer {
  const chunks = messages.map((bytes) => RangeStreamResponse.decode(bytes, 0, bytes.length).rangeResponse!);
  return rangeAnswer({ ...chunks.at(-1)!, kvs: chunks.flatMap(({ kvs }) => kvs) });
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
function rangeRequest(range: Range): Init<RangeRequest> {
  const order = range.descending === true ? SortOrder.DESCEND : SortOrder.ASCEND;
  const sorting = range.sortBy === undefined ? {} : { sortOrder: order, sortTarget: SORT_TARGETS[range.sortBy] };
  return { ...range, ...bytesOfRange(range), ...sorting };
}

function putRequest({ key, value, lease, prevKv = false }: Put): Init<PutRequest> {
  return {
    key: Buffer.from(key),
    value: Buffer.from(value ?? ""),
    ignoreValue: value === null,
    lease: lease ?? 0n,
    ignoreLease: lease === null,
    prevKv,
  };
}

function deleteRequest(operation: Delete): Init<DeleteRangeRequest> {
  return { ...bytesOfRange(operation), prevKv: operation.prevKv === true };
}

function txnRequest({ compares, success, failure }: Txn): Init<TxnRequest> {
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

function rangeAnswer({ header, kvs, count, more }: RangeResponse): Answer {
  return { ...EMPTY_ANSWER, revision: header?.revision ?? 0, keys: kvs.map(keyStateOf), count, more };
}

function putAnswer({ header, prevKv }: PutResponse): Answer {
  return { ...EMPTY_ANSWER, revision: header?.revision ?? 0, keys: prevKv === undefined ? [] : [keyStateOf(prevKv)] };
}

function deleteAnswer({ header, deleted, prevKvs }: DeleteRangeResponse): Answer {
  return { ...EMPTY_ANSWER, revision: header?.revision ?? 0, keys: prevKvs.map(keyStateOf), count: deleted };
}

function txnAnswer({ header, succeeded, responses }: TxnResponse): Answer {
  return { ...EMPTY_ANSWER, revision: header?.revision ?? 0, succeeded, answers: responses.map(opAnswer) };
}

function opAnswer({ responseRange, responsePut, responseDeleteRange, responseTxn }: ResponseOp): Answer {
  if (responseRange !== undefined) return rangeAnswer(responseRange);
  if (responsePut !== undefined) return putAnswer(responsePut);
  if (responseDeleteRange !== undefined) return deleteAnswer(responseDeleteRange);
  return responseTxn === undefined ? EMPTY_ANSWER : txnAnswer(responseTxn);
}

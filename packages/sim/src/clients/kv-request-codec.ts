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

const SERVICE = "/etcdserverpb.KV";

export interface KvCall {
  readonly path: string;
  readonly type: MessageType<object>;
  readonly request: object;
  read(messages: readonly Buffer[]): KvResponse;
}

export function callOf(operation: KvOperation): KvCall {
  switch (operation.kind) {
    case "put":
      return call("Put", PutRequest, putRequest(operation), PutResponse, fromPutResponse);
    case "delete":
      return call("DeleteRange", DeleteRangeRequest, deleteRequest(operation), DeleteRangeResponse, fromDeleteResponse);
    case "txn":
      return call("Txn", TxnRequest, txnRequest(operation), TxnResponse, fromTxnResponse);
    default:
      if (operation.streamed !== true)
        return call("Range", RangeRequest, rangeRequest(operation), RangeResponse, fromRangeResponse);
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
  responseType: MessageType<Response>,
  convert: (response: Response) => KvResponse,
): KvCall {
  const read = ([bytes]: readonly Buffer[]): KvResponse => convert(responseType.decode(bytes!, 0, bytes!.length));
  return { path: `${SERVICE}/${method}`, type: type as MessageType<object>, request, read };
}

/**
 * Merges the chunks of a RangeStream response into one response. Every chunk carries key-value pairs (`kvs`). All other
 * fields are taken from the last chunk, the only one that has them.
 */
function readChunks(messages: readonly Buffer[]): KvResponse {
  const chunks = messages.map((bytes) => RangeStreamResponse.decode(bytes, 0, bytes.length).rangeResponse!);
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

function fromRangeResponse({ header, kvs, count, more }: RangeResponse): KvResponse {
  return { ...EMPTY_RESPONSE, revision: header?.revision ?? 0, keys: kvs.map(keyStateOf), count, more };
}

function fromPutResponse({ header, prevKv }: PutResponse): KvResponse {
  return { ...EMPTY_RESPONSE, revision: header?.revision ?? 0, keys: prevKv === undefined ? [] : [keyStateOf(prevKv)] };
}

function fromDeleteResponse({ header, deleted, prevKvs }: DeleteRangeResponse): KvResponse {
  return { ...EMPTY_RESPONSE, revision: header?.revision ?? 0, keys: prevKvs.map(keyStateOf), count: deleted };
}

function fromTxnResponse({ header, succeeded, responses }: TxnResponse): KvResponse {
  return { ...EMPTY_RESPONSE, revision: header?.revision ?? 0, succeeded, responses: responses.map(fromResponseOp) };
}

function fromResponseOp({ responseRange, responsePut, responseDeleteRange, responseTxn }: ResponseOp): KvResponse {
  if (responseRange !== undefined) return fromRangeResponse(responseRange);
  if (responsePut !== undefined) return fromPutResponse(responsePut);
  if (responseDeleteRange !== undefined) return fromDeleteResponse(responseDeleteRange);
  return responseTxn === undefined ? EMPTY_RESPONSE : fromTxnResponse(responseTxn);
}

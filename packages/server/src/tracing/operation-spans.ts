/**
 * Describes the store operation of a traced request, with the span names and attributes that etcd uses. It decodes the
 * request's bytes before the service has validated them.
 */
import {
  CompactionRequest,
  DeleteRangeRequest,
  LeaseGrantRequest,
  LeaseKeepAliveRequest,
  LeaseRevokeRequest,
  type MessageType,
  PutRequest,
  RangeRequest,
  type RequestOp,
  TxnRequest,
  type WatchCreateRequest,
} from "@quorate/api/messages";
import { InexactInteger, MalformedMessage, TooManyValues } from "@quorate/protobuf";
import type { Attributes } from "./span.ts";

export interface Operation {
  readonly name: string;
  readonly attributes: Attributes;
  /** True if the operation is proposed through Raft, false for a read. */
  readonly isProposed: boolean;
}

type OperationDecoder = (buffer: Uint8Array, start: number, end: number) => Operation;

/** The maximum size of a string attribute, so that a batch of spans fits into one message. */
const TEXT_BYTES_MAX = 1024;

const DECODERS: ReadonlyMap<string, OperationDecoder> = new Map([
  decoderOf("KV/Range", RangeRequest, (request) => ({
    name: "range",
    attributes: { ...rangeAttributes(request), keys_only: request.keysOnly },
    isProposed: false,
  })),
  decoderOf("KV/RangeStream", RangeRequest, (request) => ({
    name: "range_streaming",
    attributes: rangeAttributes(request),
    isProposed: false,
  })),
  decoderOf("KV/Put", PutRequest, ({ key }) => ({ name: "put", attributes: { key: textOf(key) }, isProposed: true })),
  decoderOf("KV/DeleteRange", DeleteRangeRequest, ({ key, rangeEnd }) => ({
    name: "delete_range",
    attributes: { range_begin: textOf(key), range_end: textOf(rangeEnd) },
    isProposed: true,
  })),
  decoderOf("KV/Txn", TxnRequest, txnOperation),
  decoderOf("KV/Compact", CompactionRequest, ({ physical, revision }) => ({
    name: "compact",
    attributes: { is_physical: physical, rev: revision },
    isProposed: true,
  })),
  decoderOf("Lease/LeaseGrant", LeaseGrantRequest, ({ ID, TTL }) => ({
    name: "lease_grant",
    attributes: { id: ID, ttl: TTL },
    isProposed: true,
  })),
  decoderOf("Lease/LeaseRevoke", LeaseRevokeRequest, ({ ID }) => ({
    name: "lease_revoke",
    attributes: { id: ID },
    isProposed: true,
  })),
  decoderOf("Lease/LeaseKeepAlive", LeaseKeepAliveRequest, ({ ID }) => ({
    name: "lease_renew",
    attributes: { id: ID },
    isProposed: false,
  })),
]);

/** Returns the operation of a request, or null if the method has no operation span or the request cannot be decoded. */
export function operationOf(path: string, buffer: Uint8Array, start: number, end: number): Operation | null {
  const read = DECODERS.get(path);
  return read === undefined ? null : readable(() => read(buffer, start, end));
}

export function watchAttributes(request: WatchCreateRequest): Attributes {
  return {
    key: textOf(request.key),
    range_end: textOf(request.rangeEnd),
    start_rev: request.startRevision,
    progress_notify: request.progressNotify,
    prev_kv: request.prevKv,
    fragment: request.fragment,
  };
}

/** Returns the decoded message, or null if it is malformed. The service reports that error to the client. */
export function readable<T>(read: () => T): T | null {
  try {
    return read();
  } catch (error) {
    if (error instanceof MalformedMessage || error instanceof TooManyValues || error instanceof InexactInteger)
      return null;
    throw error;
  }
}

function decoderOf<Request extends object>(
  method: string,
  type: MessageType<Request>,
  operation: (request: Request) => Operation,
): [string, OperationDecoder] {
  return [`/etcdserverpb.${method}`, (buffer, start, end) => operation(type.decode(buffer, start, end))];
}

function rangeAttributes(request: RangeRequest): Attributes {
  return {
    range_begin: textOf(request.key),
    range_end: textOf(request.rangeEnd),
    rev: request.revision,
    limit: request.limit,
    count_only: request.countOnly,
  };
}

function txnOperation({ compare, success, failure }: TxnRequest): Operation {
  const isReadOnly = success.every(isRead) && failure.every(isRead);
  const isEmpty = (key: Uint8Array | undefined): boolean => key === undefined || key.length === 0;
  const first = success[0];
  return {
    name: "txn",
    attributes: {
      compare_first_key: textOf(compare.find(({ key }) => !isEmpty(key))?.key),
      success_first_key: textOf(success.map(keyOf).find((key) => !isEmpty(key))),
      success_first_type: first === undefined ? "" : typeOf(first),
      success_first_lease: success.find(({ requestPut }) => requestPut !== undefined)?.requestPut?.lease ?? -1,
      compare_len: compare.length,
      success_len: success.length,
      failure_len: failure.length,
      read_only: isReadOnly,
    },
    isProposed: !isReadOnly,
  };
}

function isRead({ requestPut, requestDeleteRange, requestTxn }: RequestOp): boolean {
  if (requestPut !== undefined || requestDeleteRange !== undefined) return false;
  return requestTxn === undefined || (requestTxn.success.every(isRead) && requestTxn.failure.every(isRead));
}

function keyOf({ requestPut, requestRange, requestDeleteRange }: RequestOp): Uint8Array | undefined {
  return (requestPut ?? requestRange ?? requestDeleteRange)?.key;
}

function typeOf({ requestPut, requestRange, requestDeleteRange, requestTxn }: RequestOp): string {
  if (requestPut !== undefined) return "put";
  if (requestRange !== undefined) return "range";
  if (requestDeleteRange !== undefined) return "delete_range";
  return requestTxn === undefined ? "" : "txn";
}

function textOf(bytes: Uint8Array | undefined): string {
  return bytes === undefined ? "" : Buffer.from(bytes.subarray(0, TEXT_BYTES_MAX)).toString();
}

/**
 * The definition of etcd's public API: methods, errors, message limits, stateless request validation, and hand-written
 * codecs for the most frequent messages. "./messages" exports all other messages. This package does not execute
 * requests.
 */

export * from "./console-protocol.ts";
export * from "./enums.ts";
export * from "./errors.ts";
export { FirstKeyView } from "./fast-codecs/first-key.ts";
export { KeyValueView, keyValueSize, writeKeyValue } from "./fast-codecs/key-value.ts";
export {
  type DeleteRangeFields,
  DeleteRangeView,
  encodeDeleteRangeRequest,
  encodePutRequest,
  type PutFields,
  PutView,
  RangeView,
} from "./fast-codecs/kv-requests.ts";
export {
  ADDRESS_BYTES_MAX,
  encodeRaftRequest,
  RaftOp,
  RaftRequestView,
  raftRequestSize,
  STAMP_BYTES_MAX,
} from "./fast-codecs/raft-request.ts";
export {
  beginResponseOp,
  finishResponseOp,
  HeaderEncoder,
  LeaseKeepAliveView,
  ResponseOpTag,
  writeDeletedCount,
  writeInnerHeader,
  writeLeaseKeepAliveResponse,
  writePutPrevKv,
  writePutResponse,
  writeRangeKv,
  writeRangeTail,
  writeSucceeded,
} from "./fast-codecs/responses.ts";
export {
  Compare,
  CompareUnion,
  DEPTH_IN_ENTRY,
  type DecodedTxn,
  DeleteRangeRequest,
  decodeTxnRequest,
  encodeTxnRequest,
  PutRequest,
  RangeRequest,
  type RequestOp,
  TxnRequest,
} from "./fast-codecs/txn.ts";
export { decodeV2Request, v2AttributesRequest, v3FormOf, withV2Request } from "./fast-codecs/v2-request.ts";
export * from "./key-ranges.ts";
export * from "./methods.ts";
export * from "./staleness-bounds.ts";
export * from "./validate.ts";

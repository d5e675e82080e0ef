/**
 * etcd's public API as data: the methods, the table of errors, the limits of a message, the checks that need nothing but the
 * request, and hand-made codecs for the messages that are sent most. "./messages" has every other message. How a request is
 * carried out is not known here.
 */

export * from "./enums.ts";
export * from "./errors.ts";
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
export * from "./key-ranges.ts";
export * from "./methods.ts";
export * from "./staleness-bounds.ts";
export * from "./validate.ts";

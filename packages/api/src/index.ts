/**
 * The definition of etcd's public API: methods, errors, message limits, stateless request validation, and hand-written
 * codecs for the most frequent messages. "./messages" exports all other messages. This package does not execute
 * requests.
 */

export * from "./console-protocol.ts";
export * from "./enums.ts";
export * from "./errors.ts";
export * from "./fast-codecs/key-value.ts";
export * from "./fast-codecs/kv-requests.ts";
export * from "./fast-codecs/raft-request.ts";
export * from "./fast-codecs/responses.ts";
export * from "./fast-codecs/txn.ts";
export { decodeV2Request, v2AttributesRequest, v3FormOf, withV2Request } from "./fast-codecs/v2-request.ts";
export * from "./history-name.ts";
export * from "./key-ranges.ts";
export * from "./methods.ts";
export * from "./one-write-lease.ts";
export * from "./role-settings.ts";
export * from "./staleness-bounds.ts";
export * from "./unfit-member.ts";
export * from "./validate.ts";

/**
 * The store's request types: plain structures that match the API's decoded messages field for field (etcd's names in
 * camelCase). The store may use a request's bytes only until the call that received the request returns. Revisions,
 * versions and limits are numbers, which the decoder clamps if a client sends a value beyond 2^53. Lease IDs are
 * bigints.
 */
import { RequestRejection } from "@quorate/api";
import type { DeleteRangeRequest, PutRequest } from "@quorate/api/messages";

export interface RangeInput {
  readonly key: Uint8Array;
  /**
   * The request's range_end. If it is empty, the range is `key` alone. If it is one zero byte, the range is all keys
   * from `key` on. Otherwise it is the first key past the range.
   */
  readonly rangeEnd: Uint8Array;
  /** The maximum number of keys to return; 0 or less means no limit. */
  readonly limit: number;
  /** The revision to read at; 0 or less means the current revision. */
  readonly revision: number;
  /** Values of the API's SortOrder and SortTarget enums. `checkRange` has rejected any others. */
  readonly sortOrder: number;
  readonly sortTarget: number;
  /**
   * If false, a read-only txn needs a linearizable read through the leader. The store itself ignores this field, and
   * always reads its applied state.
   */
  readonly serializable: boolean;
  readonly keysOnly: boolean;
  readonly countOnly: boolean;
  /** Inclusive revision bounds on the returned keys; 0 means unbounded. */
  readonly minModRevision: number;
  readonly maxModRevision: number;
  readonly minCreateRevision: number;
  readonly maxCreateRevision: number;
}

export type PutInput = PutRequest;
export type DeleteRangeInput = DeleteRangeRequest;

/**
 * One condition of a txn. Only the field selected by `target` is used. If the client set a different field or none, the
 * selected field is compared as zero or empty.
 */
export interface CompareInput {
  /**
   * Values of the API's CompareResult and CompareTarget enums. As in etcd, unknown values are accepted: an unknown
   * result always succeeds, and an unknown target compares as equal.
   */
  readonly result: number;
  readonly target: number;
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  readonly version: number;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly value: Uint8Array;
  readonly lease: bigint;
}

/** One operation of a txn. "none" is an empty operation, which validation rejects. */
export type OpInput =
  | { readonly kind: "range"; readonly request: RangeInput }
  | { readonly kind: "put"; readonly request: PutInput }
  | { readonly kind: "deleteRange"; readonly request: DeleteRangeInput }
  | { readonly kind: "txn"; readonly request: TxnInput }
  | { readonly kind: "none"; readonly request: null };

export interface TxnInput {
  readonly compare: readonly CompareInput[];
  readonly success: readonly OpInput[];
  readonly failure: readonly OpInput[];
}

/**
 * True if a request selects a single key. Keys are ordered bytewise (unsigned, a prefix first), and every request
 * selects them with (key, range_end):
 *
 *     range_end empty       only `key`
 *     range_end = `\0`      all keys from `key` on
 *     any other range_end   [key, range_end)
 *
 * This rule is applied only here, and after authorization, which must see what the client sent: in etcd a range once
 * bypassed its permission check because `\0` had already been converted to "no bound".
 */
export function isSingleKey(rangeEnd: Uint8Array): boolean {
  return rangeEnd.length === 0;
}

/** Returns the exclusive upper bound for a non-empty range_end, or null (unbounded) for `\0`. */
export function upperBound(rangeEnd: Uint8Array): Uint8Array | null {
  return rangeEnd.length === 1 && rangeEnd[0] === 0 ? null : rangeEnd;
}

export function compareKeys(a: Uint8Array, b: Uint8Array): number {
  return Buffer.compare(a, b);
}

/**
 * The requested revision is below the compact revision.
 *
 * This and the following classes are the reasons for which the store rejects a request. They are always thrown before
 * the first change. A later error would leave a partial transaction, so it is treated as a failed assertion and
 * terminates the process.
 */
export class CompactedError extends RequestRejection {
  readonly kind = "Compacted";
  readonly compactRevision: number;
  constructor(revision: number, compactRevision: number) {
    super(`use of revision ${revision}: compacted up to ${compactRevision}`);
    this.name = "CompactedError";
    this.compactRevision = compactRevision;
  }
}

/** The requested revision does not exist yet. */
export class FutureRevisionError extends RequestRejection {
  readonly kind = "FutureRevision";
  constructor(revision: number, currentRevision: number) {
    super(`use of revision ${revision}: the current one is ${currentRevision}`);
    this.name = "FutureRevisionError";
  }
}

/** A put refers to a lease that was never granted or has been revoked. */
export class LeaseNotFoundError extends RequestRejection {
  readonly kind = "LeaseNotFound";
  constructor(lease: bigint) {
    super(`put with lease ${lease}: no such lease`);
    this.name = "LeaseNotFoundError";
  }
}

/** A put with ignore_value or ignore_lease refers to a key that does not exist. */
export class KeyNotFoundError extends RequestRejection {
  readonly kind = "KeyNotFound";
  constructor() {
    super("put with ignore_value or ignore_lease: no such key");
    this.name = "KeyNotFoundError";
  }
}

/**
 * What can be said of a request without the store: how much it may hold, and whether a put, range or deletion is refused before it
 * costs a log entry.
 *
 * The KV service calls the checks, and mvcc's transaction check does for each operation. Each returns the kind of the first check
 * that failed, in etcd's order, or null. They run for every request, so they neither throw nor allocate.
 */
import { SortOrder, SortTarget } from "./enums.ts";
import type { ErrorKind } from "./errors.ts";
import type { DeleteRangeView, PutView, RangeView } from "./fast-codecs/kv-requests.ts";

/**
 * The most compares and operations in a txn, those of nested txns included: max-txn-ops does not bound their sum. Decoding and
 * checking so many takes some fifty milliseconds. A member whose max-txn-ops is so high that one txn's three lists may hold
 * more allows three times max-txn-ops.
 */
export const TXN_PARTS_MAX = 32_768;

/** The most values in any other request, each element of a list counted: a member's addresses, a watch's filters. */
export const REQUEST_VALUES_MAX = 10_000;

/** Keys in RangeStream's first chunk: few, so that it is sent soon. Its size in bytes then decides how many the next has. */
export const RANGE_STREAM_FIRST_LIMIT = 10;

type SortFields = Pick<RangeView, "sortOrder" | "sortTarget">;
type FilterFields = Pick<RangeView, "minModRevision" | "maxModRevision" | "minCreateRevision" | "maxCreateRevision">;

export function checkPutView(put: PutView): ErrorKind | null {
  return checkPut(
    put.keyEnd - put.keyStart,
    put.valueEnd - put.valueStart,
    put.lease,
    put.ignoreValue,
    put.ignoreLease,
  );
}

/** Checks a put that is not a view, such as one in a transaction. */
export function checkPut(
  keyLength: number,
  valueLength: number,
  lease: bigint,
  ignoreValue: boolean,
  ignoreLease: boolean,
): ErrorKind | null {
  if (keyLength === 0) return "EmptyKey";
  if (ignoreValue && valueLength !== 0) return "ValueProvided";
  if (ignoreLease && lease !== 0n) return "LeaseProvided";
  return null;
}

export function checkDeleteRangeView(request: DeleteRangeView): ErrorKind | null {
  return request.keyEnd === request.keyStart ? "EmptyKey" : null;
}

export function checkRangeView(range: RangeView): ErrorKind | null {
  return checkRange(range.keyEnd - range.keyStart, range);
}

/** Checks a range that is not a view, such as one in a transaction. */
export function checkRange(keyLength: number, options: SortFields): ErrorKind | null {
  if (keyLength === 0) return "EmptyKey";
  if (options.sortOrder < SortOrder.NONE || options.sortOrder > SortOrder.DESCEND) return "InvalidSortOption";
  if (options.sortTarget < SortTarget.KEY || options.sortTarget > SortTarget.VALUE) return "InvalidSortOption";
  return null;
}

/** RangeStream sends keys in their own order as it finds them, so it can neither sort nor filter. */
export function checkRangeStreamView(range: RangeView): ErrorKind | null {
  const refused = checkRangeView(range);
  if (refused !== null) return refused;
  if (!isKeyOrder(range)) return "RangeStreamSortUnsupported";
  if (hasRevisionFilter(range)) return "RangeStreamFilterUnsupported";
  return null;
}

/** Whether the client wants plain key order: order NONE, with any target, or ascending keys. */
function isKeyOrder(options: SortFields): boolean {
  return (
    options.sortOrder === SortOrder.NONE ||
    (options.sortOrder === SortOrder.ASCEND && options.sortTarget === SortTarget.KEY)
  );
}

function hasRevisionFilter(options: FilterFields): boolean {
  return (
    options.minModRevision !== 0 ||
    options.maxModRevision !== 0 ||
    options.minCreateRevision !== 0 ||
    options.maxCreateRevision !== 0
  );
}

/** The most parts of a transaction that are decoded at a member with this --max-txn-ops. */
export function txnPartsMax(maxTxnOps: number): number {
  return Math.max(TXN_PARTS_MAX, 3 * maxTxnOps);
}

const FIRST_KEY = Uint8Array.of(0);

/** A key that is left out stands for the first one, as in etcd: with the range end "\0" such a request watches all keys. */
export function watchedKeyOf(key: Uint8Array): Uint8Array {
  return key.length === 0 ? FIRST_KEY : key;
}

/**
 * Names the keys of a request that a member has denied. The member's own text is etcd's, which names none, and other
 * clients match on it. Keys appear in full, with their namespace, as a role must have them. Values never appear.
 */
import { ERRORS, prefixEnd } from "@quorate/api";
import type { Init, RequestOp, TxnRequest } from "@quorate/api/messages";
import { NO_BYTES, quoted } from "@quorate/platform";
import { AccessError, type StoreError } from "../errors.ts";
import { deleteRange, type Method, put, range, txn } from "./rpc-methods.ts";

/** A key or a range, in etcd's encoding. */
interface Keys {
  readonly key?: Uint8Array | undefined;
  readonly rangeEnd?: Uint8Array | undefined;
  /** True for a write that also returns what it replaces. */
  readonly prevKv?: boolean | undefined;
}

interface Access {
  readonly verb: "read" | "write";
  readonly keys: Keys;
}

const DENIED = ERRORS.PermissionDenied.message;
/** A denial names this many of a transaction's lowest and highest keys. If a key lies outside a role's prefix, one of them does. */
const SHOWN_PER_END = 2;
const KEY_BYTES_SHOWN = 200;

/** Returns `error`, with the keys of the encoded request in its message if it is a denial. */
export function withDeniedRequest(
  error: StoreError,
  { path }: Pick<Method<never, object>, "path">,
  message: Uint8Array,
): StoreError {
  if (error.message !== DENIED) return error;

  if (path === range.path) return withDeniedRead(error, range.request.decode(message));
  if (path === put.path) return naming(error, writing(put.request.decode(message)));
  if (path === deleteRange.path) return naming(error, writing(deleteRange.request.decode(message)));
  if (path === txn.path) return naming(error, accessesOfTxn(txn.request.decode(message)));
  return error;
}

/** Like {@link withDeniedRequest}, for a stream that reads or watches `keys`. */
export function withDeniedRead(error: StoreError, keys: Keys): StoreError {
  return error.message === DENIED ? naming(error, [{ verb: "read", keys }]) : error;
}

/** Returns the part of a denial's message that names its keys; "" for any other error. */
export function deniedKeysText({ message }: Error): string {
  return message.startsWith(`${DENIED}: `) ? message.slice(DENIED.length + 2) : "";
}

function writing(keys: Keys): Access[] {
  const write = { verb: "write", keys } as const;
  return keys.prevKv === true ? [{ verb: "read", keys }, write] : [write];
}

function accessesOfTxn({ compare = [], success = [], failure = [] }: Init<TxnRequest>): Access[] {
  const compared = compare.map((keys): Access => ({ verb: "read", keys }));
  return [...compared, ...[...success, ...failure].flatMap(accessesOfOperation)];
}

function accessesOfOperation({ requestRange, requestPut, requestDeleteRange, requestTxn }: Init<RequestOp>): Access[] {
  if (requestRange !== undefined) return [{ verb: "read", keys: requestRange }];
  if (requestTxn !== undefined) return accessesOfTxn(requestTxn);

  const written = requestPut ?? requestDeleteRange;
  return written === undefined ? [] : writing(written);
}

function naming(error: StoreError, accesses: readonly Access[]): StoreError {
  const sorted = accesses.toSorted((a, b) => Buffer.compare(a.keys.key ?? NO_BYTES, b.keys.key ?? NO_BYTES));
  const clauses = [...Map.groupBy(sorted, ({ keys }) => formatKeys(keys))].map(([keys, same]) => {
    const verbs = [...new Set(same.map(({ verb }) => verb))].sort();
    return `${verbs.join(" and ")} ${keys}`;
  });
  if (clauses.length === 0) return error;

  const omittedCount = clauses.splice(SHOWN_PER_END, clauses.length - 2 * SHOWN_PER_END).length;
  if (omittedCount > 0) clauses.push(`and use ${omittedCount} more between them`);

  const { code, endpoint, cause } = error;
  return new AccessError(`${DENIED}: the request would ${clauses.join(", ")}`, { code, endpoint, cause });
}

function formatKeys({ key = NO_BYTES, rangeEnd = NO_BYTES }: Keys): string {
  if (rangeEnd.length === 0) return formatKey(key);

  // A range of all keys in a namespace begins just after the namespace's own name.
  const prefix = key.at(-1) === 0 && !prefixEnd(key).equals(rangeEnd) ? key.subarray(0, -1) : key;
  if (prefixEnd(prefix).equals(rangeEnd)) return prefix.length === 0 ? "all keys" : `the prefix ${formatKey(prefix)}`;

  const isUnbounded = rangeEnd.length === 1 && rangeEnd[0] === 0;
  return `the keys from ${formatKey(key)} ${isUnbounded ? "on" : `to ${formatKey(rangeEnd)}`}`;
}

function formatKey(key: Uint8Array): string {
  return key.length > KEY_BYTES_SHOWN ? `${quoted(key.subarray(0, KEY_BYTES_SHOWN))}...` : quoted(key);
}

/**
 * Authorizes requests by the keys that they touch. The applier calls these functions for writes, and the services for
 * reads that bypass the Raft log (ranges, read-only transactions and watches), so both follow the same rules. Each
 * function returns the error that rejects the request, or null. With auth disabled everything is allowed, at the cost
 * of one comparison.
 */
import type { DeleteRangeView, ErrorKind, PutView, RangeView } from "@quorate/api";
import { Access, type AuthStore, type Identity } from "@quorate/auth";
import type { Lessor } from "@quorate/lease";
import { type TxnInput, walkOps } from "@quorate/mvcc";
import type { ServerCall } from "@quorate/rpc";
import { callerOf, hasInvalidToken } from "../interceptors/caller-identity.ts";

/** The applied state that permissions depend on. */
interface PermissionState {
  readonly auth: AuthStore;
  readonly lessor: Lessor;
}

/** The fields of a put that determine which keys it touches. */
type PutKey = Pick<PutView, "buffer" | "keyStart" | "keyEnd" | "lease" | "prevKv">;
type DeletedKeys = Pick<DeleteRangeView, "buffer" | "keyStart" | "keyEnd" | "rangeEndStart" | "rangeEndEnd" | "prevKv">;

/** Authorizes a put. As in etcd, attaching a key to a lease also needs write permission for all keys of that lease. */
export function checkPut(
  state: PermissionState,
  caller: Identity | null,
  { buffer, keyStart, keyEnd, lease, prevKv }: PutKey,
): ErrorKind | null {
  const { auth } = state;
  let error = auth.authorize(caller, Access.Write, buffer, keyStart, keyEnd, 0, 0);
  if (error === null && lease !== 0n) error = checkLease(state, caller, lease, Access.Write);
  if (error === null && prevKv) error = auth.authorize(caller, Access.Read, buffer, keyStart, keyEnd, 0, 0);
  return error;
}

export function checkDelete(
  { auth }: PermissionState,
  caller: Identity | null,
  { buffer, keyStart, keyEnd, rangeEndStart, rangeEndEnd, prevKv }: DeletedKeys,
): ErrorKind | null {
  const error = auth.authorize(caller, Access.Write, buffer, keyStart, keyEnd, rangeEndStart, rangeEndEnd);
  if (error !== null || !prevKv) return error;
  return auth.authorize(caller, Access.Read, buffer, keyStart, keyEnd, rangeEndStart, rangeEndEnd);
}

/**
 * Authorizes the compares and both branches, including nested transactions, so that a rejection does not reveal which
 * branch was taken.
 */
export function checkTxn(state: PermissionState, caller: Identity | null, txn: TxnInput): ErrorKind | null {
  const { auth } = state;
  let error: ErrorKind | null = null;
  const mayRead = ({ key, rangeEnd }: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array }): boolean => {
    error = checkRange(auth, caller, Access.Read, key, rangeEnd);
    return error === null;
  };
  walkOps(txn, {
    compare: mayRead,
    range: mayRead,
    put: ({ key, lease, prevKv }) => {
      error = checkPut(state, caller, { buffer: key, keyStart: 0, keyEnd: key.length, lease, prevKv });
      return error === null;
    },
    deleteRange: (request) => {
      error = checkRange(auth, caller, Access.Write, request.key, request.rangeEnd);
      return error === null && (!request.prevKv || mayRead(request));
    },
  });
  return error;
}

/**
 * Authorizes every key of a lease, like {@link checkKeys}. Hot path with auth enabled: it runs for keep-alives and puts
 * with a lease, and a lease may have a million keys.
 */
export function checkLease(
  { auth, lessor }: PermissionState,
  caller: Identity | null,
  id: bigint,
  access: Access,
): ErrorKind | null {
  if (auth.authorizeAdmin(caller) === null) return null;
  const keys = lessor.ascendingKeys(id);
  return keys === null ? null : auth.authorizeKeys(caller, access, keys);
}

/**
 * Authorizes access to the keys of a lease. As in etcd, an administrator is always allowed, even if the administrator's
 * token has an outdated auth revision.
 */
export function checkKeys(
  auth: AuthStore,
  caller: Identity | null,
  keys: readonly Uint8Array[],
  access: Access,
): ErrorKind | null {
  if (auth.authorizeAdmin(caller) === null) return null;
  for (const key of keys) {
    const error = auth.authorize(caller, access, key, 0, key.length, 0, 0);
    if (error !== null) return error;
  }
  return null;
}

/** Authorizes a range whose key and range end are in separate buffers. */
export function checkRange(
  auth: AuthStore,
  caller: Identity | null,
  access: Access,
  key: Uint8Array,
  rangeEnd: Uint8Array,
): ErrorKind | null {
  if (!auth.isEnabled) return null;
  if (rangeEnd.length === 0) return auth.authorize(caller, access, key, 0, key.length, 0, 0);
  const both = Buffer.concat([key, rangeEnd]);
  return auth.authorize(caller, access, both, 0, key.length, key.length, both.length);
}

/** Authorizes a Range request. Hot path. */
export function checkRead(auth: AuthStore, call: ServerCall, view: RangeView): ErrorKind | null {
  if (!auth.isEnabled) return null;
  if (hasInvalidToken(call)) return "InvalidAuthToken";
  const { buffer, keyStart, keyEnd, rangeEndStart, rangeEndEnd } = view;
  const caller = callerOf(call);
  const error = auth.authorize(caller, Access.Read, buffer, keyStart, keyEnd, rangeEndStart, rangeEndEnd);
  return error ?? staleRevisionOf(auth, caller);
}

/**
 * Authorizes a watch by the key and range end exactly as the client sent them. Call before they are normalized: etcd
 * once rewrote the range end "\0" first, which let a user with permission for one key watch all keys after it.
 */
export function checkWatch(auth: AuthStore, call: ServerCall, key: Uint8Array, rangeEnd: Uint8Array): ErrorKind | null {
  if (!auth.isEnabled) return null;
  if (hasInvalidToken(call)) return "InvalidAuthToken";
  return checkRange(auth, callerOf(call), Access.Read, key, rangeEnd);
}

/** Authorizes a read-only transaction. */
export function checkReadTxn(state: PermissionState, call: ServerCall, txn: TxnInput): ErrorKind | null {
  const { auth } = state;
  if (!auth.isEnabled) return null;
  if (hasInvalidToken(call)) return "InvalidAuthToken";
  const caller = callerOf(call);
  return checkTxn(state, caller, txn) ?? staleRevisionOf(auth, caller);
}

/**
 * Rejects a token whose auth revision differs from the auth revision that this member has applied. Permissions might
 * have changed between the two revisions, and a lagging member must not use outdated permissions. As in etcd, this
 * check applies to ranges and transactions.
 */
function staleRevisionOf(auth: AuthStore, caller: Identity | null): ErrorKind | null {
  if (caller === null || caller.revision === null || caller.revision === auth.revision) return null;
  return "AuthOldRevision";
}

/**
 * Decides which keys a request touches and whether its caller may touch them. The applier asks here for writes. Services ask for
 * reads, which are answered without an entry in the log: ranges, read-only transactions and watches. So both decide alike. Each
 * function returns the error that refuses the request, or null. While auth is off everything is allowed, which costs one
 * comparison.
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

/** The parts of a put that say what it touches. */
type PutKey = Pick<PutView, "buffer" | "keyStart" | "keyEnd" | "lease" | "prevKv">;
type DeletedKeys = Pick<DeleteRangeView, "buffer" | "keyStart" | "keyEnd" | "rangeEndStart" | "rangeEndEnd" | "prevKv">;

/** A put that attaches its key to a lease also needs the permission to write all keys that the lease has, as in etcd. */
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

/** Checks the compares and both branches, nested transactions included, so that a refusal does not reveal which branch was taken. */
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
 * Checks every key of a lease like {@link checkKeys}. Hot with auth on: puts with a lease and keep-alives ask, and a lease may
 * have a million keys.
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

/** Checks the keys of a lease. An administrator passes at whatever auth revision, as in etcd. */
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

/** Checks a range whose key and end lie in buffers of their own. */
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

/** For a range. Hot. */
export function checkRead(auth: AuthStore, call: ServerCall, view: RangeView): ErrorKind | null {
  if (!auth.isEnabled) return null;
  if (hasInvalidToken(call)) return "InvalidAuthToken";
  const { buffer, keyStart, keyEnd, rangeEndStart, rangeEndEnd } = view;
  const caller = callerOf(call);
  const error = auth.authorize(caller, Access.Read, buffer, keyStart, keyEnd, rangeEndStart, rangeEndEnd);
  return error ?? staleRevisionOf(auth, caller);
}

/**
 * For a watcher, by the key and range end that the client sent. Call before they are brought into another form: etcd once rewrote
 * the end "\0" first, and let a user with permission for one key watch everything after it.
 */
export function checkWatch(auth: AuthStore, call: ServerCall, key: Uint8Array, rangeEnd: Uint8Array): ErrorKind | null {
  if (!auth.isEnabled) return null;
  if (hasInvalidToken(call)) return "InvalidAuthToken";
  return checkRange(auth, callerOf(call), Access.Read, key, rangeEnd);
}

/** For a transaction that only reads. */
export function checkReadTxn(state: PermissionState, call: ServerCall, txn: TxnInput): ErrorKind | null {
  const { auth } = state;
  if (!auth.isEnabled) return null;
  if (hasInvalidToken(call)) return "InvalidAuthToken";
  const caller = callerOf(call);
  return checkTxn(state, caller, txn) ?? staleRevisionOf(auth, caller);
}

/**
 * Refuses a token that was issued at another auth revision than this member has applied. Permissions may have changed in between,
 * and a member that lags must not answer by the old ones. As in etcd, ranges and transactions are checked in this way.
 */
function staleRevisionOf(auth: AuthStore, caller: Identity | null): ErrorKind | null {
  if (caller === null || caller.revision === null || caller.revision === auth.revision) return null;
  return "AuthOldRevision";
}

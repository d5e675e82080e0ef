/**
 * Generates random API calls for non-root users. Each generated call lists the permissions that etcd requires for that
 * call.
 */

import type { Prng } from "../engine/prng.ts";
import { ROOT } from "../oracles/auth-model.ts";
import { describeOperation } from "../oracles/kv-formatting.ts";
import type { KeyRange, KvOperation, Txn } from "../oracles/kv-model.ts";
import { type AccessDemand, type Need, USER_PREFIX } from "../oracles/permissions.ts";
import { callOf, type KvCall } from "./kv-request-codec.ts";
import { type RequestOf, rpcOf } from "./rpc-calls.ts";

export type UserCall = AccessDemand & Omit<KvCall, "read">;

export const USERS: readonly string[] = ["ann", "bob"];
export const ROLES: readonly string[] = ["red", "blue"];
/**
 * The key ranges on which the simulated roles are granted permissions. The ranges overlap, adjoin and contain each
 * other. No two ranges begin at the same key.
 */
export const GRANTS: readonly Required<KeyRange>[] = [
  { key: "user/a", end: "" },
  { key: "user", end: "user/b" },
  { key: "user/", end: "user/c" },
  { key: "user/b", end: "user0" },
  { key: "user/c", end: "\0" },
];

const KEYS = ["a", "b", "c"].map((name) => USER_PREFIX + name);
/** A lease ID that no other client grants. */
const LEASE = 7n;

/** Returns a random call for a non-root user. With `hasLeases`, calls also use one lease, which is never renewed. */
export function userCallOf(rng: Prng, hasLeases: boolean): UserCall {
  if (rng.oneIn(8)) return administrationOf(rng);
  if (hasLeases && rng.oneIn(4)) return leaseCallOf(rng);
  const operation = rng.oneIn(4) ? txnOf(rng, hasLeases) : operationOf(rng, false, hasLeases);
  const isLocal = operation.kind === "range" && operation.serializable === true;
  return { ...callOf(operation), what: describeOperation(operation), needs: needsOf(operation), isLocal };
}

/** Returns a random key or range. The range can extend beyond the users' keys only if `isRead` is true. */
export function rangeOf(rng: Prng, isRead: boolean): KeyRange {
  const key = rng.pick(KEYS);
  const ends = [...KEYS.filter((each) => each > key), `${key}z`, "user0", ...(isRead ? ["\0"] : [])];
  return rng.oneIn(2) ? { key } : { key, end: rng.pick(ends) };
}

function operationOf(rng: Prng, isInTxn: boolean, hasLeases: boolean): KvOperation {
  const prevKv = rng.oneIn(3);
  if (rng.oneIn(3)) {
    const options = isInTxn ? {} : { serializable: rng.oneIn(4), streamed: rng.oneIn(4) };
    return { kind: "range", ...rangeOf(rng, true), limit: 1, ...options };
  }
  if (rng.oneIn(3)) return { kind: "delete", ...rangeOf(rng, false), prevKv };
  return { kind: "put", key: rng.pick(KEYS), value: "", prevKv, lease: hasLeases && rng.oneIn(2) ? LEASE : 0n };
}

/**
 * Returns a random transaction with at most one operation per branch. In such a small transaction, a single missing
 * permission often decides whether it is allowed.
 */
function txnOf(rng: Prng, hasLeases: boolean): Txn {
  const branch = (): KvOperation[] => [rng.oneIn(4) ? txnOf(rng, hasLeases) : operationOf(rng, true, hasLeases)];
  const compares = rng.oneIn(2) ? [] : [{ ...rangeOf(rng, true), field: "version", is: ">", operand: 0 } as const];
  const [success, failure] = rng.pick([() => [branch(), []], () => [[], branch()], () => [branch(), branch()]])();
  return { kind: "txn", compares, success: success!, failure: failure! };
}

/** Returns the permissions that an operation requires. A transaction requires those of both branches. */
function needsOf(operation: KvOperation): Need[] {
  if (operation.kind === "range") return [{ access: "read", range: operation }];
  if (operation.kind === "txn") {
    const compared = operation.compares.map((range): Need => ({ access: "read", range }));
    return [...compared, ...[...operation.success, ...operation.failure].flatMap(needsOf)];
  }
  const needs: Need[] = [{ access: "write", range: operation }];
  if (operation.prevKv === true) needs.push({ access: "read", range: operation });
  if (operation.kind === "put" && operation.lease === LEASE) needs.push({ access: "write", lease: LEASE });
  return needs;
}

function leaseCallOf(rng: Prng): UserCall {
  const grant = call("LeaseGrant", { ID: LEASE, TTL: 5 });
  const list = call("LeaseTimeToLive", { ID: LEASE, keys: true }, { access: "read", lease: LEASE });
  const revoke = { ...call("LeaseRevoke", { ID: LEASE }, { access: "write", lease: LEASE }), isForWriters: true };
  return rng.pick([grant, grant, list, list, revoke]);
}

/** Returns an administrative call that is harmless even while authentication is disabled. */
function administrationOf(rng: Prng): UserCall {
  const [user, role] = [rng.pick(USERS), rng.pick(ROLES)];
  return rng.pick([
    call("UserList", {}, { user: ROOT }),
    call("RoleAdd", { name: role }, { user: ROOT }),
    call("HashKV", {}, { user: ROOT }),
    call("UserGet", { name: user }, { user }),
    call("RoleGet", { role }, { role }),
  ]);
}

function call<Method extends string>(method: Method, request: RequestOf<Method>, ...needs: Need[]): UserCall {
  const { path, type } = rpcOf(method);
  return {
    path,
    type,
    request,
    what: `${path.split(".")[1]} ${Object.values(request).join(" ")}`,
    needs,
    isLocal: true,
  };
}

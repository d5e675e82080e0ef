/** What a user may do with all its roles together. */
import { combineRoleSettings, LIMIT_NAMES, type LimitName, type Limits } from "@quorate/api";
import { combineGrants, EMPTY_ROLE, ROOT, type Role } from "./access.ts";
import { FIRST_KEY, includesRanges, intersectRanges, type KeyRange, mergeRanges, NO_END } from "./key-ranges.ts";

export interface Rights {
  readonly isRoot: boolean;
  readonly mayObserve: boolean;
  readonly readable: readonly KeyRange[];
  readonly writable: readonly KeyRange[];
  /** Without storage, which limits keys and not users. */
  readonly limits: Limits;
}

const USER_LIMITS: readonly LimitName[] = LIMIT_NAMES.filter((name) => name !== "storage");
const ALL_KEYS: readonly KeyRange[] = [{ from: FIRST_KEY, to: NO_END }];
const ROOT_RIGHTS: Rights = { isRoot: true, mayObserve: true, readable: ALL_KEYS, writable: ALL_KEYS, limits: {} };

/** Returns the rights of a user who holds these roles. One that `roles` lacks allows nothing. */
export function sumRights(held: readonly string[], roles: ReadonlyMap<string, Role>): Rights {
  if (held.includes(ROOT)) return ROOT_RIGHTS;

  const own = held.map((name) => roles.get(name) ?? EMPTY_ROLE);
  const grants = own.flatMap((role) => role.grants);
  const { mayObserve, limits } = combineRoleSettings(own);
  const { storage: _storage, ...userLimits } = limits;
  return {
    isRoot: false,
    mayObserve,
    readable: mergeRanges(grants.filter(({ mayRead }) => mayRead)),
    writable: mergeRanges(grants.filter(({ mayWrite }) => mayWrite)),
    limits: userLimits,
  };
}

/** Returns what both allow, with the lower of each limit. */
export function intersectRights(a: Rights, b: Rights): Rights {
  return {
    isRoot: a.isRoot && b.isRoot,
    mayObserve: a.mayObserve && b.mayObserve,
    readable: intersectRanges(a.readable, b.readable),
    writable: intersectRanges(a.writable, b.writable),
    limits: combineRoleSettings([a, b]).limits,
  };
}

/** True if `outer` allows all that `inner` does, and has no lower limit. */
export function isWithin(inner: Rights, outer: Rights): boolean {
  const isAsLimited = USER_LIMITS.every((name) => (inner.limits[name] ?? Infinity) <= (outer.limits[name] ?? Infinity));
  return isAsLimited && allowsAll(outer, inner);
}

/** Like {@link isWithin}, the other way round, and regardless of limits. */
export function allowsAll(outer: Rights, inner: Rights): boolean {
  if (outer.isRoot || inner.isRoot) return outer.isRoot;
  if (inner.mayObserve && !outer.mayObserve) return false;
  return includesRanges(outer.readable, inner.readable) && includesRanges(outer.writable, inner.writable);
}

/** Returns a role with the limits of `rights`, and with those of its permissions that `present` lacks. */
export function roleForMissing(rights: Rights, present: Rights): Role {
  const reads = rights.readable.filter((range) => !includesRanges(present.readable, [range]));
  const writes = rights.writable.filter((range) => !includesRanges(present.writable, [range]));
  const grants = combineGrants([
    ...reads.map((range) => ({ ...range, mayRead: true, mayWrite: false })),
    ...writes.map((range) => ({ ...range, mayRead: false, mayWrite: true })),
  ]);
  return { grants, mayObserve: rights.mayObserve && !present.mayObserve, limits: rights.limits };
}

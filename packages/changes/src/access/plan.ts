/**
 * Plans how a cluster gets the users and roles of an access file. A role or user that the file names becomes exactly as
 * written. The others stay, unless they are pruned. The user root, the role root and suspensions always stay.
 */
import { LIMIT_NAMES, SUSPENDED_ROLE } from "@quorate/api";
import {
  type Access,
  decodeAccess,
  decodeRole,
  isSameRole,
  isTemporaryRole,
  ROOT,
  type Role,
  type StoredAccess,
  suspendedUsers,
} from "./access.ts";
import { orderSteps, type Step } from "./steps.ts";

/** `before` is null for what is created, and `after` for what is deleted. */
export interface Difference<Value> {
  readonly name: string;
  readonly before: Value | null;
  readonly after: Value | null;
}

export interface AccessPlan {
  readonly roles: readonly Difference<Role>[];
  readonly users: readonly Difference<readonly string[]>[];
  /** The number of roles and users that are already as the file says. */
  readonly sameCount: number;
  /** The roles and users that only pruning would delete. */
  readonly extra: { readonly roles: readonly string[]; readonly users: readonly string[] };
  /** The temporary roles that an interrupted run has left, which this plan deletes. */
  readonly leftovers: readonly string[];
  /** True if some role gets a limit that it does not have, or another value. */
  readonly setsLimit: boolean;
  /** The users and roles afterwards. */
  readonly result: Access;
  /** Empty if, and only if, `roles`, `users` and `leftovers` are. */
  readonly steps: readonly Step[];
}

export interface AccessPlanOptions {
  readonly prunes: boolean;
  /** The users who may be the one that applies the plan. It is empty while authentication is off. */
  readonly callers: readonly string[];
}

/** The plan would lock somebody out, or resume a user. The plan's user words the message. */
export class AccessRefusal extends Error {
  override readonly name = "AccessRefusal";
  readonly kind: "demotes-root" | "demotes-caller" | "resumes";
  readonly user: string;

  constructor(kind: AccessRefusal["kind"], user: string) {
    super(kind);
    this.kind = kind;
    this.user = user;
  }
}

/** Throws {@link AccessRefusal}. */
export function planAccess(wanted: Access, stored: StoredAccess, { prunes, callers }: AccessPlanOptions): AccessPlan {
  const current = decodeAccess(stored);
  const result = overlay(wanted, current, prunes);
  checkResult(result, stored, callers);

  const roles = compare(current.roles, result.roles, isSameRole);
  const users = compare(current.users, result.users, hasSameNames);
  const changedCount =
    roles.filter(({ name }) => wanted.roles.has(name)).length +
    users.filter(({ name }) => wanted.users.has(name)).length;
  return {
    roles,
    users,
    sameCount: wanted.roles.size + wanted.users.size - changedCount,
    extra: {
      roles: [...result.roles.keys()].filter((name) => !wanted.roles.has(name)),
      users: [...result.users.keys()].filter((name) => !wanted.users.has(name) && name !== ROOT),
    },
    leftovers: [...stored.roles.keys()].filter(isTemporaryRole),
    setsLimit: roles.some(setsLimit),
    result,
    steps: orderSteps(stored, withBuiltIns(result, stored)),
  };
}

function overlay(wanted: Access, current: Access, prunes: boolean): Access {
  if (!prunes) {
    return { roles: new Map([...current.roles, ...wanted.roles]), users: new Map([...current.users, ...wanted.users]) };
  }

  const users = new Map(wanted.users);
  const ofRoot = current.users.get(ROOT)?.filter((role) => role === ROOT || wanted.roles.has(role));
  if (ofRoot !== undefined && !users.has(ROOT)) users.set(ROOT, ofRoot);
  return { roles: wanted.roles, users };
}

/** While authentication is on, the user root has the role root. A plan that keeps that true never removes the last root. */
function checkResult(result: Access, stored: StoredAccess, callers: readonly string[]): void {
  const isRootAfter = (user: string): boolean => result.users.get(user)?.includes(ROOT) === true;
  const isDemoted = (user: string): boolean => stored.users.get(user)?.includes(ROOT) === true && !isRootAfter(user);
  if (isDemoted(ROOT)) throw new AccessRefusal("demotes-root", ROOT);

  const caller = callers.find(isDemoted);
  if (caller !== undefined) throw new AccessRefusal("demotes-caller", caller);

  // The role root overrides a suspension.
  const resumed = suspendedUsers(stored).find(isRootAfter);
  if (resumed !== undefined) throw new AccessRefusal("resumes", resumed);
}

/** Adds the roles root and "suspended", and who is suspended, as they are stored. */
function withBuiltIns(result: Access, stored: StoredAccess): Access {
  const roles = new Map(result.roles);
  for (const name of [ROOT, SUSPENDED_ROLE]) {
    const permissions = stored.roles.get(name);
    if (permissions !== undefined) roles.set(name, decodeRole(permissions));
  }

  const users = new Map(result.users);
  for (const [name, wanted] of result.users) {
    if (stored.users.get(name)?.includes(SUSPENDED_ROLE)) users.set(name, [...wanted, SUSPENDED_ROLE]);
  }
  return { roles, users };
}

function compare<Value>(
  current: ReadonlyMap<string, Value>,
  result: ReadonlyMap<string, Value>,
  isSame: (a: Value, b: Value) => boolean,
): Difference<Value>[] {
  return [...new Set([...current.keys(), ...result.keys()])]
    .sort()
    .map((name) => ({ name, before: current.get(name) ?? null, after: result.get(name) ?? null }))
    .filter(({ before, after }) => before === null || after === null || !isSame(before, after));
}

function hasSameNames(a: readonly string[], b: readonly string[]): boolean {
  return new Set(a).symmetricDifference(new Set(b)).size === 0;
}

function setsLimit({ before, after }: Difference<Role>): boolean {
  return LIMIT_NAMES.some((name) => after?.limits[name] !== undefined && after.limits[name] !== before?.limits[name]);
}

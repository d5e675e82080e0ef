/**
 * Orders the calls of etcd's Auth service that turn the stored users and roles into others. That service has no
 * transactions, so clients see every step, and the last one may never come. Everything shrinks before anything grows:
 *
 *     1. delete users, and add temporary roles          ┐
 *     2. take roles from users                          │ each user is within its old rights and limits
 *     3. revoke permissions                             ┘
 *     4. set the new limits, then revoke the old ones     within both
 *     5. grant permissions                              ┐
 *     6. add users, and give users their roles          │ within its new rights and limits
 *     7. delete roles, the temporary ones last          ┘
 *
 * That alone would leave a gap where a right or a limit moves, as when a role is renamed or a prefix is widened. A
 * temporary role holds what is in both states meanwhile. A rerun deletes those that an interrupted run has left.
 *
 * Guarantees (plan.test.ts), after every step:
 * - each user's rights and limits are within its old or within its new ones;
 * - each user has every right that it has both before and after;
 * - no key's storage limit is above both its old and its new one, and it has the new one before it has a new writer.
 */
import {
  decodeRole,
  EMPTY_ROLE,
  encodeRole,
  type Permission,
  type Role,
  type StoredAccess,
  TEMPORARY_ROLE_PREFIX,
} from "./access.ts";
import { includesRanges, intersectRanges, type KeyRange, mergeRanges } from "./key-ranges.ts";
import { allowsAll, intersectRights, isWithin, roleForMissing, sumRights } from "./rights.ts";
import { editRole, type RoleEdit } from "./role-edit.ts";

/** One call of the Auth service. */
export type Step =
  | { readonly kind: "add-role" | "delete-role"; readonly role: string }
  | { readonly kind: "add-user" | "delete-user"; readonly user: string }
  | { readonly kind: "grant-role" | "revoke-role"; readonly user: string; readonly role: string }
  | { readonly kind: "grant-permission" | "revoke-permission"; readonly role: string; readonly permission: Permission };

/** All users and roles after the last step, also the built-in ones. */
export interface Target {
  readonly roles: ReadonlyMap<string, Role>;
  readonly users: ReadonlyMap<string, readonly string[]>;
}

/** The roles before the first step, after the third, and after the last. */
interface Stages {
  readonly before: ReadonlyMap<string, Role>;
  readonly shrunk: ReadonlyMap<string, Role>;
  readonly after: ReadonlyMap<string, Role>;
}

/** How one user's roles change. */
interface Move {
  readonly kept: readonly string[];
  readonly left: readonly string[];
  readonly joined: readonly string[];
  /** The temporary role that the user needs meanwhile, if any. */
  readonly temporary: Role | null;
}

export function orderSteps(stored: StoredAccess, target: Target): Step[] {
  const before = new Map([...stored.roles].map(([name, permissions]) => [name, decodeRole(permissions)]));
  const edits = new Map<string, RoleEdit>();
  // A key gets its lowest storage limit first.
  for (const [name, role] of [...target.roles].sort(([, a], [, b]) => storageMax(a) - storageMax(b))) {
    edits.set(name, editRole(stored.roles.get(name) ?? [], role));
  }
  const shrunk = new Map([...edits].map(([name, { kept }]) => [name, kept]));
  const stages = { before, shrunk, after: target.roles };
  const moves = planMoves(stored, target, stages);
  const temporaryNames = nameTemporaryRoles(
    [...storageHolders(stages), ...moves.values().map(({ temporary }) => temporary)],
    stored,
  );

  const steps: Step[] = [];
  const addForEachRole = (
    kind: "grant-permission" | "revoke-permission",
    part: Exclude<keyof RoleEdit, "kept">,
  ): void => {
    for (const [role, edit] of edits) {
      for (const permission of edit[part]) steps.push({ kind, role, permission });
    }
  };
  const addTemporaryMembership = (user: string, { temporary }: Move): void => {
    if (temporary !== null) steps.push({ kind: "grant-role", user, role: temporaryNames.get(temporary)! });
  };

  for (const user of stored.users.keys()) {
    if (!target.users.has(user)) steps.push({ kind: "delete-user", user });
  }
  for (const [temporary, role] of temporaryNames) {
    steps.push({ kind: "add-role", role });
    for (const permission of encodeRole(temporary)) steps.push({ kind: "grant-permission", role, permission });
  }

  for (const [user, move] of moves) {
    if (stored.users.has(user)) addTemporaryMembership(user, move);
    for (const role of move.left) steps.push({ kind: "revoke-role", user, role });
  }
  addForEachRole("revoke-permission", "revoked");

  for (const role of edits.keys()) {
    if (!stored.roles.has(role)) steps.push({ kind: "add-role", role });
  }
  addForEachRole("grant-permission", "newLimits");
  addForEachRole("revoke-permission", "oldLimits");
  addForEachRole("grant-permission", "granted");

  for (const [user, move] of moves) {
    if (!stored.users.has(user)) {
      steps.push({ kind: "add-user", user });
      addTemporaryMembership(user, move);
    }
    for (const role of move.joined) steps.push({ kind: "grant-role", user, role });
  }

  for (const role of [...stored.roles.keys(), ...temporaryNames.values()]) {
    if (!target.roles.has(role)) steps.push({ kind: "delete-role", role });
  }
  return steps;
}

/** Users with the same old and new roles share a move, and so a temporary role. */
function planMoves(stored: StoredAccess, target: Target, stages: Stages): Map<string, Move> {
  const shared = new Map<string, Move>();
  const moves = new Map<string, Move>();
  for (const [user, wanted] of target.users) {
    const held = stored.users.get(user) ?? [];
    const identity = JSON.stringify([held, wanted]);
    const move = shared.get(identity) ?? planMove(held, wanted, stages);
    shared.set(identity, move);
    moves.set(user, move);
  }
  return moves;
}

function planMove(held: readonly string[], wanted: readonly string[], { before, shrunk, after }: Stages): Move {
  const kept = held.filter((role) => wanted.includes(role));
  const left = held.filter((role) => !wanted.includes(role));
  const limitCount = (role: string): number => Object.keys(sumRights([role], after).limits).length;
  const joined = wanted.filter((role) => !held.includes(role)).sort((a, b) => limitCount(b) - limitCount(a));

  const oldRights = sumRights(held, before);
  const newRights = sumRights(wanted, after);
  const common = intersectRights(oldRights, newRights);
  const least = sumRights(kept, shrunk);

  // Steps 3 to 5 lead from the last of the first states to the first of the others, and allow no more than those.
  const passed = [
    ...left.map((_, i) => sumRights([...kept, ...left.slice(i + 1)], before)),
    ...joined.map((_, i) => sumRights([...kept, ...joined.slice(0, i)], after)),
  ];
  const staysWithin = passed.every((rights) => isWithin(rights, oldRights) || isWithin(rights, newRights));
  const hasNoGap = staysWithin && allowsAll(least, common);
  return { kept, left, joined, temporary: hasNoGap ? null : roleForMissing(common, least) };
}

/**
 * A storage limit bounds a role's keys, whoever writes them. Returns a temporary role without users for each limit that
 * would let go of keys before their new limit has them. A role that is deleted holds its keys until the end by itself.
 */
function* storageHolders({ before, shrunk, after }: Stages): Generator<Role> {
  const limited = [...after].filter(([, { limits }]) => limits.storage !== undefined);
  for (const [name, kept] of shrunk) {
    const old = before.get(name) ?? EMPTY_ROLE;
    const { storage } = old.limits;
    if (storage === undefined) continue;

    const keys = writableKeys(old);
    const revoked = keys.filter((range) => !includesRanges(writableKeys(kept), [range]));
    const isRaised = storageMax(after.get(name)!) > storage;
    if (!isRaised && revoked.length === 0) continue;

    const isTakenOver = limited.some(([other, role]) => {
      const released = isRaised && other !== name ? keys : revoked;
      return intersectRanges(released, writableKeys(role)).length > 0;
    });
    if (!isTakenOver) continue;

    const grants = keys.map((range) => ({ ...range, mayRead: false, mayWrite: true }));
    yield { grants, mayObserve: false, limits: { storage } };
  }
}

function nameTemporaryRoles(roles: readonly (Role | null)[], stored: StoredAccess): Map<Role, string> {
  const names = new Map<Role, string>();
  let number = 0;
  for (const role of roles) {
    if (role === null || names.has(role)) continue;

    do number++;
    while (stored.roles.has(`${TEMPORARY_ROLE_PREFIX}${number}`));
    names.set(role, `${TEMPORARY_ROLE_PREFIX}${number}`);
  }
  return names;
}

/** Returns the ascending ranges that a role may write. */
export function writableKeys({ grants }: Role): KeyRange[] {
  return mergeRanges(grants.filter(({ mayWrite }) => mayWrite));
}

function storageMax({ limits }: Role): number {
  return limits.storage ?? Number.MAX_VALUE;
}

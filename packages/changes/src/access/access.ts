/**
 * Users and roles by what they mean. etcd can store one meaning in many ways: with duplicates, with several values of a
 * limit, or with a single key as a range. {@link decodeAccess} drops those differences, so that they never count as drift.
 */
import {
  decodeRoleSetting,
  encodeRoleSetting,
  LIMIT_NAMES,
  PermissionType,
  type RoleSettings,
  readRoleSettings,
  SUSPENDED_ROLE,
} from "@quorate/api";
import { compareRanges, decodeRange, type KeyRange, keyToBytes, NO_END, singleKeyRange } from "./key-ranges.ts";

/** The name of the administrator, and of the built-in role that makes a user one. */
export const ROOT = "root";
/** Begins the keys that stand for a role's settings (api/src/role-settings.ts). */
export const RESERVED_PREFIX = "quorate:";
/** With a number, the name of a role that exists only while a plan is applied (steps.ts). */
export const TEMPORARY_ROLE_PREFIX = "quorate:temporary-";

/** What an access file says. Its users may have the role root, and no other role that it lacks. */
export interface Access {
  readonly roles: ReadonlyMap<string, Role>;
  /** The names of each user's roles. */
  readonly users: ReadonlyMap<string, readonly string[]>;
}

export interface Role extends RoleSettings {
  /** Sorted, and no two for the same range. */
  readonly grants: readonly Grant[];
}

/** Allows at least one of reading and writing. */
export interface Grant extends KeyRange {
  readonly mayRead: boolean;
  readonly mayWrite: boolean;
}

/** A permission as etcd's API has it. */
export interface Permission {
  readonly permType: number;
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

/** The users and roles as a cluster lists them. */
export interface StoredAccess {
  readonly roles: ReadonlyMap<string, readonly Permission[]>;
  readonly users: ReadonlyMap<string, readonly string[]>;
}

export const EMPTY_ROLE: Role = { grants: [], mayObserve: false, limits: {} };

/** True for a role that no file defines. */
export function isBuiltInRole(name: string): boolean {
  return name === ROOT || name === SUSPENDED_ROLE || isTemporaryRole(name);
}

export function isTemporaryRole(name: string): boolean {
  return name.startsWith(TEMPORARY_ROLE_PREFIX) && /^\d+$/.test(name.slice(TEMPORARY_ROLE_PREFIX.length));
}

/** Returns what a file would say of the stored users and roles. */
export function decodeAccess(stored: StoredAccess): Access {
  const roles = new Map<string, Role>();
  for (const [name, permissions] of stored.roles) {
    if (!isBuiltInRole(name)) roles.set(name, decodeRole(permissions));
  }

  const users = new Map<string, string[]>();
  for (const [name, held] of stored.users) {
    const listed = held.filter((role) => role === ROOT || roles.has(role));
    users.set(name, listed);
  }
  return { roles, users };
}

export function suspendedUsers({ users }: StoredAccess): string[] {
  return [...users].filter(([, held]) => held.includes(SUSPENDED_ROLE) && !held.includes(ROOT)).map(([name]) => name);
}

export function decodeRole(permissions: readonly Permission[]): Role {
  const grants = permissions.flatMap((permission) => decodeGrant(permission) ?? []);
  return { ...readRoleSettings(permissions), grants: combineGrants(grants) };
}

/** Returns null for a setting, and for a permission that allows nothing. */
export function decodeGrant(permission: Permission): Grant | null {
  const { permType, key, rangeEnd } = permission;
  const range = decodeRange(key, rangeEnd);
  if (range === null || decodeRoleSetting(permission) !== null) return null;

  const mayRead = permType === PermissionType.READ || permType === PermissionType.READWRITE;
  const mayWrite = permType === PermissionType.WRITE || permType === PermissionType.READWRITE;
  return mayRead || mayWrite ? { ...range, mayRead, mayWrite } : null;
}

/** Sorts grants, and joins those for the same range. */
export function combineGrants(grants: readonly Grant[]): Grant[] {
  const combined: Grant[] = [];
  for (const grant of grants.toSorted(compareRanges)) {
    const last = combined.at(-1);
    if (last === undefined || compareRanges(last, grant) !== 0) {
      combined.push(grant);
      continue;
    }
    const mayRead = last.mayRead || grant.mayRead;
    const mayWrite = last.mayWrite || grant.mayWrite;
    combined[combined.length - 1] = { ...last, mayRead, mayWrite };
  }
  return combined;
}

/** True if the range is written as one key. A reserved key is written as a range, which can never be a setting. */
export function isSingleKey(range: KeyRange): boolean {
  return range.to === singleKeyRange(range.from).to && !range.from.startsWith(RESERVED_PREFIX);
}

export function encodeGrant(grant: Grant): Permission {
  const { from, to, mayRead, mayWrite } = grant;
  const writing = mayRead ? PermissionType.READWRITE : PermissionType.WRITE;
  const end = to === NO_END ? "\0" : to;
  return {
    permType: mayWrite ? writing : PermissionType.READ,
    key: keyToBytes(from),
    rangeEnd: keyToBytes(isSingleKey(grant) ? "" : end),
  };
}

/** Returns a role's permissions, with the limits before what they bound. */
export function encodeRole({ grants, mayObserve, limits }: Role): Permission[] {
  const permissions: Permission[] = [];
  for (const name of LIMIT_NAMES) {
    const max = limits[name];
    if (max !== undefined) permissions.push(encodeRoleSetting({ kind: "limit", name, max }));
  }
  if (mayObserve) permissions.push(encodeRoleSetting({ kind: "observe" }));
  return [...permissions, ...grants.map(encodeGrant)];
}

export function isSameRole(a: Role, b: Role): boolean {
  const hasSameLimits = LIMIT_NAMES.every((name) => a.limits[name] === b.limits[name]);
  const hasSameGrants = a.grants.map(identifyGrant).join() === b.grants.map(identifyGrant).join();
  return hasSameLimits && hasSameGrants && a.mayObserve === b.mayObserve;
}

function identifyGrant({ from, to, mayRead, mayWrite }: Grant): string {
  return JSON.stringify([from, to, mayRead, mayWrite]);
}

/**
 * Stores users, roles and their permissions (RBAC), whether auth is enabled, and the auth revision, which counts the
 * changes. This is replicated state: the applier changes it from Raft log entries, and services consult it for every
 * request.
 *
 *   Raft log ─▶ addUser, grantRole, … ─▶ users, roles ─┬─▶ tables
 *                                                      └─▶ merged permissions of a user (rebuilt lazily)
 *   request ─▶ authorize(caller, access, keys) ─▶ null, or the error
 *
 * Invariants:
 * - a change is atomic: it increments the revision by one, or changes nothing. Only enabling auth leaves the revision
 *   unchanged, as in etcd;
 * - checks run in etcd's order, so that a request with two faults gets the same error;
 * - every request is checked against the current permissions: merged permissions record their generation, and are
 *   rebuilt when it is outdated;
 * - only {@link AuthStore.authorize} and {@link AuthStore.authorizeKeys} decide whether a key may be read or written.
 */

import { type ErrorKind, PermissionType, SUSPENDED_ROLE } from "@quorate/api";
import { User, type UserAddOptions } from "@quorate/api/messages";
import { type Ascending, assert, NO_BYTES, type SlicedWork, type WorkBudget } from "@quorate/platform";
import { firstNotBefore } from "@quorate/platform/binary-search";
import { authBytes, unpooled } from "./auth-memory.ts";
import {
  type AuthTables,
  decodeEnabled,
  decodeRevision,
  decodeRole,
  decodeUser,
  enabledKey,
  encodeEnabled,
  encodeRevision,
  revisionKey,
} from "./auth-tables.ts";
import { isGrantable } from "./key-intervals.ts";
import { type Allowed, allowedBy, type Permission, Role } from "./role.ts";
import { compareNames, isSameBytes, type Listing, SortedNameMap } from "./sorted-name-map.ts";
import type { Identity } from "./tokens.ts";
import { ADMINISTRATOR_TERMS, BARRED_TERMS, termsUnder, type UserTerms } from "./user-terms.ts";

/**
 * The name of the user that must exist before auth can be enabled, and of the role that makes a user an administrator.
 */
export const ROOT = "root";

export const Access = { Read: 0, Write: 1 } as const;
export type Access = (typeof Access)[keyof typeof Access];

/** The stored hash against which a user's password is verified. */
export interface StoredPassword {
  /** The non-empty bcrypt string. Must not be modified. */
  readonly hash: Uint8Array;
  /** The auth revision at which the user had this password. */
  readonly revision: number;
}

interface UserEntry {
  readonly name: string;
  readonly nameBytes: Uint8Array;
  readonly password: Uint8Array;
  /** The user's role names, sorted by their bytes. */
  readonly roles: readonly string[];
  /** Undefined for a user created by an old etcd version, which had no options. */
  readonly options: UserAddOptions | undefined;
  merged: MergedPermissions | null;
}

/** The union of the permissions of all of a user's roles. */
interface MergedPermissions extends Allowed {
  /**
   * The value of the auth store's change counter (`#generation`) when this cached union of the user's permissions was
   * last known to be current.
   */
  generation: number;
  /** The roles whose permissions make up this union: all of the user's roles that exist. */
  readonly roles: readonly Role[];
  readonly isAdmin: boolean;
}

/**
 * The number of bytes of a table row that count as one step of work. A step takes one or two microseconds. Steps are
 * counted to limit the work per event-loop turn; see {@link AuthStore.takeSteps}.
 */
const ROW_BYTES_PER_STEP = 2048;
const ROLES_PER_STEP = 16;

const FIRST_REVISION = 1;
/** The length of a bcrypt string's prefix, which names the algorithm and the cost. */
const HASH_KIND_LENGTH = 7;
/** The permission that RoleGet reports for the root role, regardless of its actual grants. */
const ALL_KEYS: Permission = {
  permType: PermissionType.READWRITE,
  key: NO_BYTES,
  rangeEnd: Uint8Array.of(0),
};

export class AuthStore {
  readonly #tables: AuthTables;
  readonly #users = new SortedNameMap<UserEntry>();
  readonly #roles = new SortedNameMap<Role>();
  /** The number of users per bcrypt prefix (algorithm and cost). */
  readonly #hashKinds = new Map<string, number>();
  readonly #storageLimited = new Map<string, Role>();
  #usedBytes = 0;
  #isEnabled = false;
  #revision = 0;
  /**
   * A counter that is incremented on every change of users or roles. A user's cached permissions must be revalidated if
   * they were computed at a lower value.
   */
  #generation = 0;
  /**
   * The last user whose permissions were checked. That user's permissions are cached, because consecutive requests
   * often come from the same client.
   */
  #lastUser = "";
  #lastPermissions: MergedPermissions | null = null;
  #steps = 0;

  /** Loads the users and roles from the tables. Throws AuthRecordCorruptError. */
  constructor(tables: AuthTables) {
    this.#tables = tables;
    tables.scan("auth", (key, value) => {
      if (isSameBytes(key, enabledKey)) this.#isEnabled = decodeEnabled(value);
      else if (isSameBytes(key, revisionKey)) this.#revision = decodeRevision(value);
    });
    tables.scan("authUsers", (key, value) => {
      const { name, password, roles, options } = decodeUser(key, value);
      const user = userEntry(Buffer.from(name).toString(), password, roles, options);
      this.#countHash(password, 1);
      this.#users.set(user.name, user);
      this.#usedBytes += bytesHeldBy(user);
    });
    tables.scan("authRoles", (key, value) => {
      const { name, keyPermission } = decodeRole(key, value);
      const role = new Role(Buffer.from(name).toString(), keyPermission);
      this.#setRole(role);
    });
  }

  /**
   * Writes the initial auth revision if there is none, as etcd does at its first start. Without it, an etcd member that
   * received these tables in a snapshot would count from 0. Must be called as soon as the tables are writable.
   */
  begin(): void {
    if (this.#revision !== 0) return;
    this.#revision = FIRST_REVISION;
    this.#tables.put("auth", revisionKey, encodeRevision(FIRST_REVISION));
  }

  /** True if auth is enabled. Hot path: read for every request. */
  get isEnabled(): boolean {
    return this.#isEnabled;
  }

  /** Estimates the memory of all users and roles. */
  get usedBytes(): number {
    return this.#usedBytes;
  }

  get revision(): number {
    return this.#revision;
  }

  /**
   * Checks whether the caller may read or write a key range, and returns null if so. The key is buffer[keyStart,
   * keyEnd) and the range end is buffer[rangeEndStart, rangeEndEnd): empty for a single key, one zero byte for all keys
   * from the key on, and otherwise an exclusive end. A null `caller` is anonymous. Hot path: allocates only to merge
   * permissions after a change.
   */
  authorize(
    caller: Identity | null,
    access: Access,
    buffer: Uint8Array,
    keyStart: number,
    keyEnd: number,
    rangeEndStart: number,
    rangeEndEnd: number,
  ): ErrorKind | null {
    if (!this.#isEnabled) return null;
    const permissions = this.#permissionsFor(caller);
    if (typeof permissions === "string") return permissions;
    if (permissions.isAdmin) return null;
    const intervals = access === Access.Read ? permissions.read : permissions.write;
    return intervals.covers(buffer, keyStart, keyEnd, rangeEndStart, rangeEndEnd) ? null : "PermissionDenied";
  }

  /**
   * Checks whether the caller may read or write all of these keys, which are strings with one character per byte.
   * Returns null if so, or if there are no keys. The cost depends on the number of the caller's permissions between the
   * first and last key, not on the number of keys.
   */
  authorizeKeys(caller: Identity | null, access: Access, keys: Ascending): ErrorKind | null {
    if (!this.#isEnabled || keys.atOrAfter("") === undefined) return null;
    const permissions = this.#permissionsFor(caller);
    if (typeof permissions === "string") return permissions;
    const intervals = access === Access.Read ? permissions.read : permissions.write;
    return permissions.isAdmin || intervals.coverAll(keys) ? null : "PermissionDenied";
  }

  /**
   * True if authorizing this caller is fast. If false, the permissions of the caller's roles must first be merged,
   * which is slow if those roles have thousands of permissions.
   */
  hasCachedPermissions(caller: Identity | null): boolean {
    if (!this.#isEnabled || caller === null) return true;
    const user = this.#users.get(caller.user);
    return user === undefined || user.merged?.generation === this.#generation;
  }

  /** Checks whether the caller is an administrator. As in etcd, the token's auth revision is ignored. */
  authorizeAdmin(caller: Identity | null): ErrorKind | null {
    if (!this.#isEnabled) return null;
    if (caller === null || caller.user === "") return "UserEmpty";
    const user = this.#users.get(caller.user);
    if (user === undefined) return "UserNotFound";
    return isAdministrator(user) ? null : "PermissionDenied";
  }

  /** Checks whether the caller may observe the cluster: its load, space, backups and authors. Administrators may. */
  authorizeObserving(caller: Identity | null): ErrorKind | null {
    const rejected = this.authorizeAdmin(caller);
    if (rejected !== "PermissionDenied") return rejected;

    const { roles } = this.#users.get(caller!.user)!;
    const mayObserve = roles.some((name) => this.#roles.get(name)?.settings.mayObserve);
    return mayObserve && !roles.includes(SUSPENDED_ROLE) ? null : rejected;
  }

  /**
   * Returns the terms on which a user is served. They decide only what a member accepts from its clients, and never how
   * an entry is applied, because etcd does not know them.
   */
  termsOf(name: string): UserTerms {
    const user = this.#users.get(name);
    if (user === undefined) return BARRED_TERMS;
    if (isAdministrator(user)) return ADMINISTRATOR_TERMS;
    return termsUnder(user.roles.flatMap((role) => this.#roles.get(role) ?? []));
  }

  /** The roles that have a storage limit, by name. */
  get storageLimitedRoles(): ReadonlyMap<string, Role> {
    return this.#storageLimited;
  }

  /** Checks whether the caller may see a user. Administrators may see all users, others only themselves. */
  authorizeUserGet(caller: Identity | null, name: string): ErrorKind | null {
    const rejected = this.authorizeAdmin(caller);
    return rejected !== null && name === (caller?.user ?? "") ? null : rejected;
  }

  /** Checks whether the caller may see a role. Administrators may see all roles, other users only their own. */
  authorizeRoleGet(caller: Identity | null, role: string): ErrorKind | null {
    const rejected = this.authorizeAdmin(caller);
    if (rejected === null) return null;
    const holds = this.#users.get(caller?.user ?? "")?.roles.includes(role) === true;
    return holds ? null : rejected;
  }

  /** Returns a user's name in UTF-8. The buffer is shared with the store, and must not be modified. */
  nameBytes(user: string): Uint8Array {
    return this.#users.get(user)?.nameBytes ?? Buffer.from(user);
  }

  /**
   * Returns all user names, sorted by their bytes. The result can be iterated once, and does not reflect later changes.
   */
  users(): Listing<string> {
    return this.#users.names();
  }

  /** Returns all role names, in the same way as {@link users}. */
  roles(): Listing<string> {
    return this.#roles.names();
  }

  /** Returns the role names of a user; null if the user does not exist. */
  rolesOf(user: string): readonly string[] | null {
    return this.#users.get(user)?.roles ?? null;
  }

  /** Returns the permissions of a role; null if the role does not exist. */
  permissionsOfRole(role: string): readonly Permission[] | null {
    const entry = this.#roles.get(role);
    if (entry === undefined) return null;
    return role === ROOT ? [ALL_KEYS] : entry.permissions;
  }

  /**
   * Returns the hash to verify a password against before a login is proposed, or the reason why the user cannot log in.
   */
  passwordOf(name: string): StoredPassword | ErrorKind {
    if (!this.#isEnabled) return "AuthNotEnabled";
    const user = this.#users.get(name);
    if (user === undefined) return "AuthFailed";
    if (user.options?.noPassword === true) return "NoPasswordUser";
    if (user.password.length === 0) return "AuthFailed";
    return { hash: user.password, revision: this.#revision };
  }

  /**
   * Returns a user's password hash, which must not be modified: empty if the user has no password, null if the user
   * does not exist.
   */
  passwordHashOf(name: string): Uint8Array | null {
    return this.#users.get(name)?.password ?? null;
  }

  /** True if the user was added with `noPassword`, and so never gets a password. */
  isCertificateOnly(name: string): boolean {
    return this.#users.get(name)?.options?.noPassword === true;
  }

  /**
   * The number of users per bcrypt prefix, such as "$2a$10$". The prefix determines how long verifying a password
   * takes.
   */
  get hashKinds(): ReadonlyMap<string, number> {
    return this.#hashKinds;
  }

  /**
   * Checks, as etcd does, whether a login is still valid when its Raft log entry is applied. The password was already
   * verified before the entry was proposed.
   */
  checkLogin(name: string): ErrorKind | null {
    if (!this.#isEnabled) return "AuthNotEnabled";
    const user = this.#users.get(name);
    return user === undefined || user.options?.noPassword === true ? "AuthFailed" : null;
  }

  /**
   * Returns the work done since the last call, and resets the count. The work consists of writing rows and combining
   * the permissions of users' roles. It is measured in steps of one or two microseconds, the unit in which the work per
   * event-loop turn is limited.
   */
  takeSteps(): number {
    const steps = this.#steps;
    this.#steps = 0;
    return steps;
  }

  // The methods below are called when Raft log entries are applied. Each returns null on success, or the error if it
  // changed nothing.

  enable(): ErrorKind | null {
    if (this.#isEnabled) return null;
    const root = this.#users.get(ROOT);
    if (root === undefined) return "RootUserNotExist";
    if (!root.roles.includes(ROOT)) return "RootRoleNotExist";
    this.#isEnabled = true;
    this.#tables.put("auth", enabledKey, encodeEnabled(true));
    return null;
  }

  /** Disables auth. Returns false if it was already disabled. */
  disable(): boolean {
    if (!this.#isEnabled) return false;
    this.#isEnabled = false;
    this.#tables.put("auth", enabledKey, encodeEnabled(false));
    this.#changed();
    return true;
  }

  /**
   * Adds a user. `passwordHash` is a bcrypt string, or null if the request had no valid one. It is ignored for a user
   * with `noPassword`.
   */
  addUser(name: string, passwordHash: Uint8Array | null, options: UserAddOptions | undefined): ErrorKind | null {
    if (name === "") return "UserEmpty";
    if (this.#users.has(name)) return "UserAlreadyExists";
    const { noPassword } = options ?? { noPassword: false };
    const password = noPassword ? NO_BYTES : passwordHash;
    if (password === null) return "NoPasswordUser";
    this.#putUser(userEntry(name, password, [], { noPassword }));
    this.#changed();
    return null;
  }

  deleteUser(name: string): ErrorKind | null {
    if (this.#isEnabled && name === ROOT) return "InvalidAuthManagement";
    const user = this.#users.get(name);
    if (user === undefined) return "UserNotFound";
    this.#users.delete(name);
    this.#usedBytes -= bytesHeldBy(user);
    this.#countHash(user.password, -1);
    this.#tables.put("authUsers", user.nameBytes, null);
    this.#changed();
    return null;
  }

  /**
   * Changes a password; `passwordHash` is as for {@link addUser}. For a user with `noPassword`, only the auth revision
   * changes.
   */
  changePassword(name: string, passwordHash: Uint8Array | null): ErrorKind | null {
    const user = this.#users.get(name);
    if (user === undefined) return "UserNotFound";
    const password = user.options?.noPassword === true ? NO_BYTES : passwordHash;
    if (password === null) return "NoPasswordUser";
    this.#putUser(userEntry(name, password, user.roles, user.options));
    this.#changed();
    return null;
  }

  /**
   * Grants a role to a user. The root role need not exist. Granting a role that the user already has succeeds and
   * changes nothing.
   */
  grantRole(name: string, role: string): ErrorKind | null {
    const user = this.#users.get(name);
    if (user === undefined) return "UserNotFound";
    if (role !== ROOT && !this.#roles.has(role)) return "RoleNotFound";
    if (user.roles.includes(role)) return null;
    const at = firstNotBefore(user.roles, (each) => compareNames(each, role) < 0);
    this.#setRoles(user, user.roles.toSpliced(at, 0, role));
    this.#changed();
    return null;
  }

  revokeRole(name: string, role: string): ErrorKind | null {
    if (this.#isEnabled && name === ROOT && role === ROOT) return "InvalidAuthManagement";
    const user = this.#users.get(name);
    if (user === undefined) return "UserNotFound";
    if (!user.roles.includes(role)) return "RoleNotGranted";
    this.#setRoles(
      user,
      user.roles.filter((each) => each !== role),
    );
    this.#changed();
    return null;
  }

  addRole(name: string): ErrorKind | null {
    if (name === "") return "RoleEmpty";
    if (this.#roles.has(name)) return "RoleAlreadyExists";
    this.#putRole(new Role(name, []));
    this.#changed();
    return null;
  }

  /**
   * Deletes a role and revokes it from all users. The role stops granting access as soon as the deletion starts. While
   * it updates the users' records, the generator yields whenever `pace` (the work allowed per event-loop turn) is used
   * up. With a hundred thousand users that takes many turns. Nothing else may change the auth store until the deletion
   * finishes.
   */
  *deleteRole(name: string, pace: WorkBudget): SlicedWork<ErrorKind | null> {
    if (this.#isEnabled && name === ROOT) return "InvalidAuthManagement";
    const role = this.#roles.get(name);
    if (role === undefined) return "RoleNotFound";
    this.#roles.delete(name);
    this.#storageLimited.delete(name);
    this.#usedBytes -= role.usedBytes;
    const revision = this.#revision;
    this.#generation++;
    this.#tables.put("authRoles", Buffer.from(name), null);
    for (const user of this.#users.entries()) {
      if (pace.left <= 0) yield;
      pace.left -= stepsOf(user);
      if (!user.roles.includes(name)) continue;
      this.#setRoles(
        user,
        user.roles.filter((each) => each !== name),
      );
      pace.left -= this.takeSteps();
    }
    assert(this.#revision === revision, "nothing else changes while a role is being deleted");
    this.#changed();
    return null;
  }

  /** Grants a permission to a role; see {@link Role.granting}. */
  grantPermission(name: string, permission: Permission | undefined): ErrorKind | null {
    if (permission === undefined) return "PermissionNotGiven";
    if (!isGrantable(permission)) return "InvalidAuthManagement";
    const role = this.#roles.get(name);
    if (role === undefined) return "RoleNotFound";
    this.#putRole(role.granting(permission));
    this.#changed();
    return null;
  }

  /** Removes all permissions with exactly this key and range end. */
  revokePermission(name: string, key: Uint8Array, rangeEnd: Uint8Array): ErrorKind | null {
    const role = this.#roles.get(name);
    if (role === undefined) return "RoleNotFound";
    const left = role.revoking(key, rangeEnd);
    if (left === null) return "PermissionNotGranted";
    this.#putRole(left);
    this.#changed();
    return null;
  }

  #changed(): void {
    this.#revision++;
    this.#tables.put("auth", revisionKey, encodeRevision(this.#revision));
    this.#generation++;
  }

  #setRoles(user: UserEntry, roles: readonly string[]): void {
    this.#putUser(userEntry(user.name, user.password, roles, user.options));
  }

  #countHash(hash: Uint8Array, change: 1 | -1): void {
    if (hash.length < HASH_KIND_LENGTH) return;
    const kind = Buffer.from(hash.buffer, hash.byteOffset, HASH_KIND_LENGTH).toString("latin1");
    const count = (this.#hashKinds.get(kind) ?? 0) + change;
    if (count === 0) this.#hashKinds.delete(kind);
    else this.#hashKinds.set(kind, count);
  }

  #putUser(user: UserEntry): void {
    const old = this.#users.get(user.name);
    this.#usedBytes += bytesHeldBy(user) - (old === undefined ? 0 : bytesHeldBy(old));
    this.#countHash(old?.password ?? NO_BYTES, -1);
    this.#countHash(user.password, 1);
    this.#users.set(user.name, user);
    this.#steps += stepsOf(user);
    const { nameBytes, password, roles, options } = user;
    this.#tables.put("authUsers", nameBytes, User.encode({ name: nameBytes, password, roles, options }));
  }

  #setRole(role: Role): void {
    this.#usedBytes += role.usedBytes - (this.#roles.get(role.name)?.usedBytes ?? 0);
    this.#roles.set(role.name, role);
    if (role.settings.limits.storage === undefined) this.#storageLimited.delete(role.name);
    else this.#storageLimited.set(role.name, role);
  }

  #putRole(role: Role): void {
    this.#setRole(role);
    this.#steps += Math.ceil(role.row.length / ROW_BYTES_PER_STEP);
    this.#tables.put("authRoles", Buffer.from(role.name), role.row);
  }

  /** Returns the union of the permissions of the caller's roles, or an error if the caller may not access any key. */
  #permissionsFor(caller: Identity | null): MergedPermissions | ErrorKind {
    if (caller === null || caller.revision === 0) return "UserEmpty";
    if (caller.revision !== null && caller.revision < this.#revision) return "AuthOldRevision";
    const last = this.#lastPermissions;
    if (last !== null && caller.user === this.#lastUser && last.generation === this.#generation) return last;
    const user = this.#users.get(caller.user);
    if (user === undefined) return "PermissionDenied";
    const permissions = this.#permissionsOf(user);
    this.#lastPermissions = permissions;
    this.#lastUser = caller.user;
    return permissions;
  }

  /**
   * Returns the union of the permissions of a user's roles. The result is cached, and rebuilt only if one of that
   * user's roles has changed.
   */
  #permissionsOf(user: UserEntry): MergedPermissions {
    const { merged } = user;
    if (merged !== null && merged.generation === this.#generation) return merged;
    const roles: Role[] = [];
    for (const name of user.roles) {
      const role = this.#roles.get(name);
      if (role !== undefined) roles.push(role);
    }
    if (merged !== null && isSameList(merged.roles, roles)) {
      merged.generation = this.#generation;
      return merged;
    }
    const isAdmin = isAdministrator(user);
    // An administrator may access every key, so an administrator's permissions need not be merged.
    const granting = isAdmin ? [] : roles.filter(({ permissions }) => permissions.length > 0);
    for (const { permissions } of granting) this.#steps += permissions.length;
    // Users who have the same single role share that role's key intervals.
    const { read, write } =
      granting.length === 1 ? granting[0]!.allowed : allowedBy(granting.flatMap(({ permissions }) => permissions));
    user.merged = { generation: this.#generation, roles, isAdmin, read, write };
    return user.merged;
  }
}

function isAdministrator({ roles }: UserEntry): boolean {
  return roles.includes(ROOT);
}

/** Returns the cost of scanning and storing a user's roles, in steps of one or two microseconds of work. */
function stepsOf({ roles }: UserEntry): number {
  return 1 + Math.floor(roles.length / ROLES_PER_STEP);
}

function bytesHeldBy({ nameBytes, password, roles }: UserEntry): number {
  const roleBytes = roles.reduce((sum, role) => sum + 2 + Buffer.byteLength(role), 0);
  return authBytes(1, nameBytes.length + password.length + roleBytes);
}

function isSameList(a: readonly Role[], b: readonly Role[]): boolean {
  return a.length === b.length && a.every((role, i) => role === b[i]);
}

function userEntry(
  name: string,
  password: Uint8Array,
  roles: readonly string[],
  options: UserAddOptions | undefined,
): UserEntry {
  return { name, nameBytes: unpooled(Buffer.from(name)), password: unpooled(password), roles, options, merged: null };
}

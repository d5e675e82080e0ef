/**
 * The users, the roles with their permissions, whether auth is on, and the auth revision, which counts the changes. This is
 * replicated state: the applier changes it as the log says, and services ask it about every request.
 *
 *   log ─▶ addUser, grantRole, … ─▶ users, roles ─┬─▶ tables
 *                                                 └─▶ merged permissions of a user (built when they are next used)
 *   request ─▶ authorise(caller, access, keys) ─▶ null, or why it is refused
 *
 * Invariants:
 *  - a change happens as a whole and raises the revision by one, or changes nothing. Only enabling auth leaves the revision
 *    as it is, as in etcd;
 *  - checks are made in etcd's order, so that a client is told the same one of two reasons;
 *  - every request is checked against the present permissions: merged ones know the generation they were merged at, and are
 *    merged again when that has passed;
 *  - {@link AuthStore.authorize} and {@link AuthStore.authorizeKeys} alone decide whether a key may be read or written.
 */
import { type ErrorKind, PermissionType } from "@quorate/api";
import { User, type UserAddOptions } from "@quorate/api/messages";
import { type Ascending, NO_BYTES, type SlicedWork, type WorkBudget } from "@quorate/platform";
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

/** The user without whom auth can't be enabled, and the role that makes a user an administrator. */
export const ROOT = "root";

export const Access = { Read: 0, Write: 1 } as const;
export type Access = (typeof Access)[keyof typeof Access];

/** What a user's password must be checked against. */
export interface StoredPassword {
  /** The text of a bcrypt hash; not empty. Must not be changed. */
  readonly hash: Uint8Array;
  /** The auth revision at which the user had this password. */
  readonly revision: number;
}

interface UserEntry {
  readonly name: string;
  readonly nameBytes: Uint8Array;
  readonly password: Uint8Array;
  /** In the order of their bytes. */
  readonly roles: readonly string[];
  /** Undefined for a user made by an old etcd, which had no options. */
  readonly options: UserAddOptions | undefined;
  merged: MergedPermissions | null;
}

/** What all roles of a user allow together. */
interface MergedPermissions extends Allowed {
  /** The last generation at which this was known to be right. */
  generation: number;
  /** The merged roles, without those that do not exist. */
  readonly roles: readonly Role[];
  readonly isAdmin: boolean;
}

/** Work is counted in steps of one or two microseconds: see {@link AuthStore.takeSteps}. */
const ROW_BYTES_PER_STEP = 2048;
const ROLES_PER_STEP = 16;

const FIRST_REVISION = 1;
/** How many characters bcrypt writes in front of a hash, to name its algorithm and cost. */
const HASH_KIND_LENGTH = 7;
/** The permission that clients see in the role root, whatever it was granted. */
const ALL_KEYS: Permission = {
  permType: PermissionType.READWRITE,
  key: NO_BYTES,
  rangeEnd: Uint8Array.of(0),
};

export class AuthStore {
  readonly #tables: AuthTables;
  readonly #users = new SortedNameMap<UserEntry>();
  readonly #roles = new SortedNameMap<Role>();
  /** How many users have a password whose hash begins so. */
  readonly #hashKinds = new Map<string, number>();
  #isEnabled = false;
  #revision = 0;
  /** Changes with the users and roles. Permissions that were merged at another generation must be checked again. */
  #generation = 0;
  /** The user of the last check, with the merged permissions, because a client's requests often come in a row. */
  #lastUser = "";
  #lastPermissions: MergedPermissions | null = null;
  #steps = 0;

  /** Reads the tables. Throws AuthRecordCorruptError. */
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
    });
    tables.scan("authRoles", (key, value) => {
      const { name, keyPermission } = decodeRole(key, value);
      const role = new Role(Buffer.from(name).toString(), keyPermission);
      this.#roles.set(role.name, role);
    });
  }

  /**
   * Writes the first auth revision if there is none, as etcd does at its first start: an etcd member that got these tables
   * without one would count from 0. Must be called as soon as the tables may be written.
   */
  begin(): void {
    if (this.#revision !== 0) return;
    this.#revision = FIRST_REVISION;
    this.#tables.put("auth", revisionKey, encodeRevision(FIRST_REVISION));
  }

  /** Hot: used for every request. */
  get isEnabled(): boolean {
    return this.#isEnabled;
  }

  get revision(): number {
    return this.#revision;
  }

  /**
   * Checks whether the caller may read or write a range of keys: the key buffer[keyStart, keyEnd) alone if the range end
   * buffer[rangeEndStart, rangeEndEnd) is empty, every key from there on if that is one zero byte, else all keys before it.
   * Returns null if so. A null `caller` is anonymous. Hot: allocates only to merge permissions after a change.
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
   * Checks whether the caller may read or write all of these keys, which have one character per byte. Returns null if so,
   * or if there are none. The time depends on the caller's permissions between the first and last key, not on the number of
   * keys.
   */
  authorizeKeys(caller: Identity | null, access: Access, keys: Ascending): ErrorKind | null {
    if (!this.#isEnabled || keys.atOrAfter("") === undefined) return null;
    const permissions = this.#permissionsFor(caller);
    if (typeof permissions === "string") return permissions;
    const intervals = access === Access.Read ? permissions.read : permissions.write;
    return permissions.isAdmin || intervals.coverAll(keys) ? null : "PermissionDenied";
  }

  /** Whether a check of this caller is fast. If not, thousands of permissions may have to be merged for it first. */
  hasCachedPermissions(caller: Identity | null): boolean {
    if (!this.#isEnabled || caller === null) return true;
    const user = this.#users.get(caller.user);
    return user === undefined || user.merged?.generation === this.#generation;
  }

  /** Checks whether the caller is an administrator. Like etcd, it does not look at the revision. */
  authorizeAdmin(caller: Identity | null): ErrorKind | null {
    if (!this.#isEnabled) return null;
    if (caller === null || caller.user === "") return "UserEmpty";
    const user = this.#users.get(caller.user);
    if (user === undefined) return "UserNotFound";
    return isAdministrator(user) ? null : "PermissionDenied";
  }

  /** Checks whether the caller may see a user. Administrators may see all users, others only themselves. */
  authorizeUserGet(caller: Identity | null, name: string): ErrorKind | null {
    const rejected = this.authorizeAdmin(caller);
    return rejected !== null && name === (caller?.user ?? "") ? null : rejected;
  }

  /** Checks whether the caller may see a role. Administrators may see all roles, others only those they have. */
  authorizeRoleGet(caller: Identity | null, role: string): ErrorKind | null {
    const rejected = this.authorizeAdmin(caller);
    if (rejected === null) return null;
    const holds = this.#users.get(caller?.user ?? "")?.roles.includes(role) === true;
    return holds ? null : rejected;
  }

  /** A user's name in UTF-8. Must not be changed, as the store uses it too. */
  nameBytes(user: string): Uint8Array {
    return this.#users.get(user)?.nameBytes ?? Buffer.from(user);
  }

  /** The names of all users, in the order of their bytes. To be iterated once; later changes do not show. */
  users(): Listing<string> {
    return this.#users.names();
  }

  /** The names of all roles, likewise. */
  roles(): Listing<string> {
    return this.#roles.names();
  }

  /** Null if there is no such user. */
  rolesOf(user: string): readonly string[] | null {
    return this.#users.get(user)?.roles ?? null;
  }

  /** Null if there is no such role. */
  permissionsOfRole(role: string): readonly Permission[] | null {
    const entry = this.#roles.get(role);
    if (entry === undefined) return null;
    return role === ROOT ? [ALL_KEYS] : entry.permissions;
  }

  /** What a password must be checked against before a log-in may be proposed, or why the user can not log in. */
  passwordOf(name: string): StoredPassword | ErrorKind {
    if (!this.#isEnabled) return "AuthNotEnabled";
    const user = this.#users.get(name);
    if (user === undefined) return "AuthFailed";
    if (user.options?.noPassword === true) return "NoPasswordUser";
    if (user.password.length === 0) return "AuthFailed";
    return { hash: user.password, revision: this.#revision };
  }

  /** The stored hash of a user's password, empty if the user has none; null if there is no such user. Must not be changed. */
  passwordHashOf(name: string): Uint8Array | null {
    return this.#users.get(name)?.password ?? null;
  }

  /**
   * How many users have a password whose hash begins so, by these first characters: "$2a$10$". They say
   * how long it takes to check a password.
   */
  get hashKinds(): ReadonlyMap<string, number> {
    return this.#hashKinds;
  }

  /** Checks, as etcd does, whether a log-in is still valid when it is applied. Its password was checked before. */
  checkLogin(name: string): ErrorKind | null {
    if (!this.#isEnabled) return "AuthNotEnabled";
    const user = this.#users.get(name);
    return user === undefined || user.options?.noPassword === true ? "AuthFailed" : null;
  }

  /** How much was written and merged since the last call, in the steps that a {@link WorkBudget} counts. */
  takeSteps(): number {
    const steps = this.#steps;
    this.#steps = 0;
    return steps;
  }

  // The methods from here on are applied from the log. Each returns null, or why it has changed nothing.

  enable(): ErrorKind | null {
    if (this.#isEnabled) return null;
    const root = this.#users.get(ROOT);
    if (root === undefined) return "RootUserNotExist";
    if (!root.roles.includes(ROOT)) return "RootRoleNotExist";
    this.#isEnabled = true;
    this.#tables.put("auth", enabledKey, encodeEnabled(true));
    return null;
  }

  /** Returns false if auth was off already. */
  disable(): boolean {
    if (!this.#isEnabled) return false;
    this.#isEnabled = false;
    this.#tables.put("auth", enabledKey, encodeEnabled(false));
    this.#changed();
    return true;
  }

  /**
   * `passwordHash` is the text of a bcrypt hash; null if the request had no valid one. Not needed for a user without
   * password.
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
    this.#countHash(user.password, -1);
    this.#tables.put("authUsers", user.nameBytes, null);
    this.#changed();
    return null;
  }

  /** As for {@link addUser}. For a user without password, only the revision changes. */
  changePassword(name: string, passwordHash: Uint8Array | null): ErrorKind | null {
    const user = this.#users.get(name);
    if (user === undefined) return "UserNotFound";
    const password = user.options?.noPassword === true ? NO_BYTES : passwordHash;
    if (password === null) return "NoPasswordUser";
    this.#putUser(userEntry(name, password, user.roles, user.options));
    this.#changed();
    return null;
  }

  /** The role root need not exist. Granting a role that the user has succeeds, and changes nothing. */
  grantRole(name: string, role: string): ErrorKind | null {
    const user = this.#users.get(name);
    if (user === undefined) return "UserNotFound";
    if (role !== ROOT && !this.#roles.has(role)) return "RoleNotFound";
    if (user.roles.includes(role)) return null;
    this.#setRoles(user, user.roles.toSpliced(insertionIndexOf(role, user.roles), 0, role));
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
   * Deletes a role and takes it from all users. It allows nothing from the first step on. The users' records are changed at the
   * given pace, over many turns if there are a hundred thousand. Nothing else may change the store until it is done.
   */
  *deleteRole(name: string, pace: WorkBudget): SlicedWork<ErrorKind | null> {
    if (this.#isEnabled && name === ROOT) return "InvalidAuthManagement";
    if (!this.#roles.delete(name)) return "RoleNotFound";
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
    this.#changed();
    return null;
  }

  /** See {@link Role.granting}. */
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
    this.#countHash(this.#users.get(user.name)?.password ?? NO_BYTES, -1);
    this.#countHash(user.password, 1);
    this.#users.set(user.name, user);
    this.#steps += stepsOf(user);
    const { nameBytes, password, roles, options } = user;
    this.#tables.put("authUsers", nameBytes, User.encode({ name: nameBytes, password, roles, options }));
  }

  #putRole(role: Role): void {
    this.#roles.set(role.name, role);
    this.#steps += Math.ceil(role.row.length / ROW_BYTES_PER_STEP);
    this.#tables.put("authRoles", Buffer.from(role.name), role.row);
  }

  /** The caller's merged permissions, or why no key may be accessed at all. */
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

  /** The merged permissions of a user. They are merged again only if one of the user's own roles has changed. */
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
    // An administrator may access every key.
    const granting = isAdmin ? [] : roles.filter(({ permissions }) => permissions.length > 0);
    for (const { permissions } of granting) this.#steps += permissions.length;
    // Users with the same single role share what it allows.
    const { read, write } =
      granting.length === 1 ? granting[0]!.allowed : allowedBy(granting.flatMap(({ permissions }) => permissions));
    user.merged = { generation: this.#generation, roles, isAdmin, read, write };
    return user.merged;
  }
}

function isAdministrator({ roles }: UserEntry): boolean {
  return roles.includes(ROOT);
}

/** How many steps it takes to go through a user's roles and to store them. */
function stepsOf({ roles }: UserEntry): number {
  return 1 + Math.floor(roles.length / ROLES_PER_STEP);
}

/** The place of a name among these, which are in order. */
function insertionIndexOf(name: string, names: readonly string[]): number {
  let low = 0;
  let high = names.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareNames(names[middle]!, name) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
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
  return { name, nameBytes: Buffer.from(name), password, roles, options, merged: null };
}

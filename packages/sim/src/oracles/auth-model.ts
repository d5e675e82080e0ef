/** A naive reference model of users, roles and permissions. It shares no code with the `auth` package. */
import { type ErrorKind, PermissionType, RaftOp } from "@quorate/api";
import {
  AuthRoleAddRequest,
  AuthRoleDeleteRequest,
  AuthRoleGrantPermissionRequest,
  AuthRoleRevokePermissionRequest,
  AuthUserAddRequest,
  AuthUserChangePasswordRequest,
  AuthUserDeleteRequest,
  AuthUserGrantRoleRequest,
  AuthUserRevokeRoleRequest,
} from "@quorate/api/messages";
import type { AppliedRequest } from "./applied-requests.ts";
import { covers, type KeyRange } from "./kv-model.ts";
import { textOf } from "./revision-ledger.ts";

export const ROOT = "root";

interface User {
  readonly password: string;
  /** The index of the entry that set the password. Tokens from earlier logins are invalid. */
  readonly passwordIndex: number;
  readonly roles: readonly string[];
}

/** A permission on a key range. A role has at most one grant for each start key. */
interface Grant extends Required<KeyRange> {
  readonly permType: number;
}

export interface AuthState {
  /**
   * `index` is the index of the Raft entry that produced this state. `sinceMs` is the simulated time at which that
   * entry was first applied on any member.
   */
  readonly index: number;
  readonly sinceMs: number;
  isEnabled: boolean;
  readonly users: Map<string, User>;
  readonly roles: Map<string, readonly Grant[]>;
}

export type Access = "read" | "write";

/**
 * The errors that the model predicts for auth changes. The model does not predict other errors, because they depend on
 * who made the request.
 */
export const MODEL_REJECTIONS: readonly ErrorKind[] = [
  "InvalidAuthManagement",
  "PermissionNotGranted",
  "RoleAlreadyExists",
  "RoleNotFound",
  "RoleNotGranted",
  "RootRoleNotExist",
  "RootUserNotExist",
  "UserAlreadyExists",
  "UserNotFound",
];

/** Applies a request to the state, or returns the error with which the request must be rejected. */
type Change = (state: AuthState, request: AppliedRequest) => ErrorKind | null;

export const CHANGES: Partial<Record<RaftOp, Change>> = {
  [RaftOp.AuthEnable]: (state) => {
    const root = state.users.get(ROOT);
    if (root === undefined) return "RootUserNotExist";
    if (!root.roles.includes(ROOT)) return "RootRoleNotExist";
    state.isEnabled = true;
    return null;
  },
  [RaftOp.AuthUserAdd]: ({ users }, { decode, index }) => {
    const { name, hashedPassword } = decode(AuthUserAddRequest);
    if (users.has(name)) return "UserAlreadyExists";
    users.set(name, { password: passwordIn(hashedPassword), passwordIndex: index, roles: [] });
    return null;
  },
  [RaftOp.AuthUserDelete]: ({ users, isEnabled }, { decode }) => {
    const { name } = decode(AuthUserDeleteRequest);
    if (isEnabled && name === ROOT) return "InvalidAuthManagement";
    return users.delete(name) ? null : "UserNotFound";
  },
  [RaftOp.AuthUserChangePassword]: ({ users }, { decode, index }) => {
    const { name, hashedPassword } = decode(AuthUserChangePasswordRequest);
    if (!users.has(name)) return "UserNotFound";
    users.set(name, { ...users.get(name)!, password: passwordIn(hashedPassword), passwordIndex: index });
    return null;
  },
  [RaftOp.AuthUserGrantRole]: ({ users, roles }, { decode }) => {
    const { user: name, role } = decode(AuthUserGrantRoleRequest);
    const user = users.get(name);
    if (user === undefined) return "UserNotFound";
    if (role !== ROOT && !roles.has(role)) return "RoleNotFound";
    users.set(name, { ...user, roles: [...new Set([...user.roles, role])].sort() });
    return null;
  },
  [RaftOp.AuthUserRevokeRole]: ({ users, isEnabled }, { decode }) => {
    const { name, role } = decode(AuthUserRevokeRoleRequest);
    const user = users.get(name);
    if (isEnabled && name === ROOT && role === ROOT) return "InvalidAuthManagement";
    if (user === undefined) return "UserNotFound";
    if (!user.roles.includes(role)) return "RoleNotGranted";
    users.set(name, withoutRole(user, role));
    return null;
  },
  [RaftOp.AuthRoleAdd]: ({ roles }, { decode }) => {
    const { name } = decode(AuthRoleAddRequest);
    if (roles.has(name)) return "RoleAlreadyExists";
    roles.set(name, []);
    return null;
  },
  [RaftOp.AuthRoleDelete]: ({ users, roles, isEnabled }, { decode }) => {
    const { role } = decode(AuthRoleDeleteRequest);
    if (isEnabled && role === ROOT) return "InvalidAuthManagement";
    if (!roles.delete(role)) return "RoleNotFound";
    for (const [name, user] of users) users.set(name, withoutRole(user, role));
    return null;
  },
  [RaftOp.AuthRoleGrantPermission]: ({ roles }, { decode }) => {
    const { name, perm } = decode(AuthRoleGrantPermissionRequest);
    const grant = { key: textOf(perm!.key), end: textOf(perm!.rangeEnd), permType: perm!.permType };
    if (!covers(grant, grant.key)) return "InvalidAuthManagement";
    const others = roles.get(name)?.filter(({ key }) => key !== grant.key);
    if (others === undefined) return "RoleNotFound";
    roles.set(
      name,
      [...others, grant].sort((a, b) => (a.key < b.key ? -1 : 1)),
    );
    return null;
  },
  [RaftOp.AuthRoleRevokePermission]: ({ roles }, { decode }) => {
    const { role, key, rangeEnd } = decode(AuthRoleRevokePermissionRequest);
    const grants = roles.get(role);
    if (grants === undefined) return "RoleNotFound";
    const left = grants.filter((each) => each.key !== textOf(key) || each.end !== textOf(rangeEnd));
    roles.set(role, left);
    return left.length < grants.length ? null : "PermissionNotGranted";
  },
};

/** True if the user's roles together allow this access to every key of the range. */
export function mayAccess(state: AuthState, user: string, access: Access, range: KeyRange): boolean {
  const needed = access === "read" ? PermissionType.READ : PermissionType.WRITE;
  const grants = (state.users.get(user)?.roles ?? [])
    .flatMap((role) => state.roles.get(role) ?? [])
    .filter(({ permType }) => permType === needed || permType === PermissionType.READWRITE);
  // A gap between the permission grants can begin only at the range's first key or at the first key after a grant, so
  // test only those keys.
  return [range.key, ...grants.map(({ key, end }) => (end === "" ? `${key}\0` : end))]
    .filter((key) => covers(range, key))
    .every((key) => grants.some((grant) => covers(grant, key)));
}

/** Extracts the password from a simulated member's fake hash, which is a prefix, a colon and the password. */
function passwordIn(hashedPassword: string): string {
  return Buffer.from(hashedPassword, "base64").toString().split(":")[1]!;
}

function withoutRole(user: User, role: string): User {
  return { ...user, roles: user.roles.filter((each) => each !== role) };
}

/**
 * Applies the entries of the Auth service: reads the caller from the entry's header, checks which operations need an
 * administrator, and executes them. As with all entries, the result depends only on the state and the entry. Entries
 * contain no plaintext passwords.
 *
 *   entry's header ─▶ caller ─▶ administrator needed? ─▶ operation ─▶ result
 *                                                          ├─▶ loggedIn            every member registers the new token
 *                                                          ├─▶ credentialsDropped  tokens are invalidated
 *                                                          └─▶ permissionsChanged  open streams are re-authorized
 */

import { type ErrorKind, RaftOp, type RaftRequestView } from "@quorate/api";
import {
  AuthDisableRequest,
  AuthEnableRequest,
  AuthRoleAddRequest,
  AuthRoleDeleteRequest,
  AuthRoleGetRequest,
  AuthRoleGrantPermissionRequest,
  AuthRoleListRequest,
  AuthRoleRevokePermissionRequest,
  AuthStatusRequest,
  AuthUserAddRequest,
  AuthUserChangePasswordRequest,
  AuthUserDeleteRequest,
  AuthUserGetRequest,
  AuthUserGrantRoleRequest,
  AuthUserListRequest,
  AuthUserRevokeRoleRequest,
  InternalAuthenticateRequest,
  type MessageType,
} from "@quorate/api/messages";
import type { AuthStore, Identity, Login } from "@quorate/auth";
import { assert, compareBytes, NO_BYTES, type SlicedWork, type WorkBudget } from "@quorate/platform";
import type { ApplyResult } from "./apply-result.ts";

export interface AuthApplierCallbacks {
  /** Called on every member, in Raft log order, when a user has logged in. */
  loggedIn(login: Login): void;
  /** Called when a user's tokens become invalid. Null means all users. */
  credentialsDropped(user: string | null): void;
  /** Called when users, roles or permissions have changed, or authentication was enabled or disabled. */
  permissionsChanged(): void;
}

export class AuthApplier {
  readonly #auth: AuthStore;
  readonly #callbacks: AuthApplierCallbacks;
  readonly #caller = new EntryCaller();

  constructor(auth: AuthStore, callbacks: AuthApplierCallbacks) {
    this.#auth = auth;
    this.#callbacks = callbacks;
  }

  /**
   * Returns the entry's user and the auth revision at which the user was authenticated. The returned object is reused,
   * so it is valid only until the next entry. Hot path.
   */
  callerOf(request: RaftRequestView): Identity {
    this.#caller.read(request);
    return this.#caller;
  }

  /**
   * Deletes a role and revokes it from all users. Unlike the operations in {@link apply}, this is spread over several
   * event-loop turns, because there may be very many users.
   */
  *deleteRole(request: RaftRequestView, outcome: ApplyResult, budget: WorkBudget): SlicedWork<void> {
    outcome.error = this.#auth.authorizeAdmin(this.callerOf(request));
    if (outcome.error !== null) return;
    const { role } = AuthRoleDeleteRequest.decode(request.buffer, request.start, request.end);
    outcome.error = yield* this.#auth.deleteRole(role, budget);
    if (outcome.error === null) this.#callbacks.permissionsChanged();
  }

  /**
   * Applies an operation of the Auth service, except for deleting a role. Returns false if the operation belongs to
   * another service.
   */
  apply(request: RaftRequestView, index: number, outcome: ApplyResult): boolean {
    const { op } = request;
    if (!isAuthOp(op) || op === RaftOp.AuthRoleDelete) return false;
    const { isEnabled, revision } = this.#auth;
    if (!UNRESTRICTED_OPS.includes(op)) outcome.error = this.#auth.authorizeAdmin(this.callerOf(request));
    if (outcome.error === null) outcome.error = this.#operate(op, request, index, outcome);
    const changeCount = this.#auth.revision - revision;
    assert(changeCount <= (outcome.error === null ? 1 : 0), "an auth operation makes one change, or none if it fails");
    // Compare the enabled flag as well as the auth revision, because enabling authentication does not change the auth
    // revision.
    if (changeCount > 0 || this.#auth.isEnabled !== isEnabled) this.#callbacks.permissionsChanged();
    return true;
  }

  #operate(
    op: Exclude<AuthOp, typeof RaftOp.AuthRoleDelete>,
    request: RaftRequestView,
    index: number,
    outcome: ApplyResult,
  ): ErrorKind | null {
    const { buffer, start, end } = request;
    const auth = this.#auth;
    switch (op) {
      case RaftOp.AuthEnable:
        return auth.enable();
      case RaftOp.AuthDisable:
        if (auth.disable()) this.#callbacks.credentialsDropped(null);
        return null;
      case RaftOp.AuthStatus:
        outcome.isAuthEnabled = auth.isEnabled;
        outcome.authRevision = auth.revision;
        return null;
      case RaftOp.Authenticate: {
        const { name, simpleToken } = InternalAuthenticateRequest.decode(buffer, start, end);
        return this.#logIn(name, simpleToken, index, outcome);
      }
      case RaftOp.AuthUserAdd: {
        const { name, hashedPassword, options } = AuthUserAddRequest.decode(buffer, start, end);
        return auth.addUser(name, decodeHash(hashedPassword), options);
      }
      case RaftOp.AuthUserDelete: {
        const { name } = AuthUserDeleteRequest.decode(buffer, start, end);
        return this.#dropping(name, auth.deleteUser(name));
      }
      case RaftOp.AuthUserChangePassword: {
        const { name, hashedPassword } = AuthUserChangePasswordRequest.decode(buffer, start, end);
        return this.#dropping(name, auth.changePassword(name, decodeHash(hashedPassword)));
      }
      case RaftOp.AuthUserGrantRole: {
        const { user, role } = AuthUserGrantRoleRequest.decode(buffer, start, end);
        return auth.grantRole(user, role);
      }
      case RaftOp.AuthUserRevokeRole: {
        const { name, role } = AuthUserRevokeRoleRequest.decode(buffer, start, end);
        return auth.revokeRole(name, role);
      }
      case RaftOp.AuthUserGet:
        return this.#getUser(request, AuthUserGetRequest.decode(buffer, start, end).name, outcome);
      case RaftOp.AuthUserList:
        outcome.names = auth.users();
        return null;
      case RaftOp.AuthRoleAdd:
        return auth.addRole(AuthRoleAddRequest.decode(buffer, start, end).name);
      case RaftOp.AuthRoleGet:
        return this.#getRole(request, AuthRoleGetRequest.decode(buffer, start, end).role, outcome);
      case RaftOp.AuthRoleList:
        outcome.names = auth.roles();
        return null;
      case RaftOp.AuthRoleGrantPermission: {
        const { name, perm } = AuthRoleGrantPermissionRequest.decode(buffer, start, end);
        return auth.grantPermission(name, perm);
      }
      case RaftOp.AuthRoleRevokePermission: {
        const { role, key, rangeEnd } = AuthRoleRevokePermissionRequest.decode(buffer, start, end);
        return auth.revokePermission(role, key, rangeEnd);
      }
      default:
        return op satisfies never;
    }
  }

  /**
   * Applies a login. The password was verified before the login was proposed, and the proposing member checks
   * afterwards whether the password has changed since.
   */
  #logIn(user: string, nonce: string, index: number, outcome: ApplyResult): ErrorKind | null {
    const error = this.#auth.checkLogin(user);
    if (error !== null) return error;
    const login = { user, nonce, revision: this.#auth.revision, index: index - 1 };
    outcome.login = login;
    this.#callbacks.loggedIn(login);
    return null;
  }

  #dropping(user: string, error: ErrorKind | null): ErrorKind | null {
    if (error === null) this.#callbacks.credentialsDropped(user);
    return error;
  }

  #getUser(request: RaftRequestView, name: string, outcome: ApplyResult): ErrorKind | null {
    const error = this.#auth.authorizeUserGet(this.callerOf(request), name);
    if (error !== null) return error;
    const roles = this.#auth.rolesOf(name);
    if (roles === null) return "UserNotFound";
    outcome.names = roles;
    return null;
  }

  #getRole(request: RaftRequestView, role: string, outcome: ApplyResult): ErrorKind | null {
    const error = this.#auth.authorizeRoleGet(this.callerOf(request), role);
    if (error !== null) return error;
    const permissions = this.#auth.permissionsOfRole(role);
    if (permissions === null) return "RoleNotFound";
    outcome.permissions = permissions;
    return null;
  }
}

/**
 * The caller named in an entry's header. One object is reused for all entries, and the user name is decoded only when
 * it changes.
 */
class EntryCaller implements Identity {
  user = "";
  /** The caller's auth revision; 0 if the entry has none. */
  revision = 0;
  #nameBytes: Uint8Array = NO_BYTES;

  read(request: RaftRequestView): void {
    const { buffer, usernameStart, usernameEnd, authRevision } = request;
    this.revision = authRevision;
    if (compareBytes(this.#nameBytes, 0, this.#nameBytes.length, buffer, usernameStart, usernameEnd) === 0) return;
    this.#nameBytes = Uint8Array.prototype.slice.call(buffer, usernameStart, usernameEnd);
    this.user = request.username();
  }
}

/** The operations that need no administrator. UserGet and RoleGet have checks of their own. */
const UNRESTRICTED_OPS: readonly RaftOp[] = [
  RaftOp.Authenticate,
  RaftOp.AuthStatus,
  RaftOp.AuthUserGet,
  RaftOp.AuthRoleGet,
];

export type AuthOp = (typeof RaftOp)[Extract<keyof typeof RaftOp, `Auth${string}`>];

/** The type of each operation's request in the Raft log. */

export const AUTH_REQUEST_TYPES: Readonly<Record<AuthOp, MessageType<object>>> = {
  [RaftOp.AuthEnable]: AuthEnableRequest,
  [RaftOp.AuthDisable]: AuthDisableRequest,
  [RaftOp.AuthStatus]: AuthStatusRequest,
  [RaftOp.Authenticate]: InternalAuthenticateRequest,
  [RaftOp.AuthUserAdd]: AuthUserAddRequest,
  [RaftOp.AuthUserDelete]: AuthUserDeleteRequest,
  [RaftOp.AuthUserGet]: AuthUserGetRequest,
  [RaftOp.AuthUserChangePassword]: AuthUserChangePasswordRequest,
  [RaftOp.AuthUserGrantRole]: AuthUserGrantRoleRequest,
  [RaftOp.AuthUserRevokeRole]: AuthUserRevokeRoleRequest,
  [RaftOp.AuthUserList]: AuthUserListRequest,
  [RaftOp.AuthRoleList]: AuthRoleListRequest,
  [RaftOp.AuthRoleAdd]: AuthRoleAddRequest,
  [RaftOp.AuthRoleDelete]: AuthRoleDeleteRequest,
  [RaftOp.AuthRoleGet]: AuthRoleGetRequest,
  [RaftOp.AuthRoleGrantPermission]: AuthRoleGrantPermissionRequest,
  [RaftOp.AuthRoleRevokePermission]: AuthRoleRevokePermissionRequest,
};

function isAuthOp(op: RaftOp): op is AuthOp {
  return Object.hasOwn(AUTH_REQUEST_TYPES, op);
}

/**
 * Decodes a base64 bcrypt hash by Go's rules. Returns null if the text is not valid base64.
 *
 * An entry from etcd before 3.5 has a plaintext password instead of a hash. Its user gets an empty hash, which allows
 * no login. The password is not hashed here, because each member would compute a different hash.
 */
function decodeHash(hashedPassword: string): Uint8Array | null {
  const text = hashedPassword.replace(/[\r\n]/g, "");
  const isBase64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/.test(text);
  return isBase64 ? Buffer.from(text, "base64") : null;
}

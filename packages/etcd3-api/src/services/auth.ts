/** etcd's Auth service. In its messages, 64-bit integers are decimal strings and enums are names (see kv.ts). */
import type { Callable, CallOptions } from "../calls.ts";
import type { IResponseHeader } from "./kv.ts";

export const Permission = { Read: 0, Write: 1, Readwrite: 2 } as const;
export type Permission = (typeof Permission)[keyof typeof Permission];

export type IAuthEnableRequest = Record<never, never>;

export interface IAuthEnableResponse {
  header: IResponseHeader;
}

export type IAuthDisableRequest = Record<never, never>;

export interface IAuthDisableResponse {
  header: IResponseHeader;
}

export type IAuthStatusRequest = Record<never, never>;

export interface IAuthStatusResponse {
  header: IResponseHeader;
  enabled: boolean;
  authRevision: string;
}

export interface IAuthenticateRequest {
  name?: string | undefined;
  password?: string | undefined;
}

export interface IAuthenticateResponse {
  header: IResponseHeader;
  token: string;
}

export interface IUserAddOptions {
  no_password?: boolean | undefined;
}

export interface IAuthUserAddRequest {
  name?: string | undefined;
  password?: string | undefined;
  options?: IUserAddOptions | undefined;
  hashedPassword?: string | undefined;
}

export interface IAuthUserAddResponse {
  header: IResponseHeader;
}

export interface IAuthUserGetRequest {
  name?: string | undefined;
}

export interface IAuthUserGetResponse {
  header: IResponseHeader;
  roles: string[];
}

export type IAuthUserListRequest = Record<never, never>;

export interface IAuthUserListResponse {
  header: IResponseHeader;
  users: string[];
}

export interface IAuthUserDeleteRequest {
  name?: string | undefined;
}

export interface IAuthUserDeleteResponse {
  header: IResponseHeader;
}

export interface IAuthUserChangePasswordRequest {
  name?: string | undefined;
  password?: string | undefined;
  hashedPassword?: string | undefined;
}

export interface IAuthUserChangePasswordResponse {
  header: IResponseHeader;
}

export interface IAuthUserGrantRoleRequest {
  user?: string | undefined;
  role?: string | undefined;
}

export interface IAuthUserGrantRoleResponse {
  header: IResponseHeader;
}

export interface IAuthUserRevokeRoleRequest {
  name?: string | undefined;
  role?: string | undefined;
}

export interface IAuthUserRevokeRoleResponse {
  header: IResponseHeader;
}

export interface IAuthRoleAddRequest {
  name?: string | undefined;
}

export interface IAuthRoleAddResponse {
  header: IResponseHeader;
}

export interface IAuthRoleGetRequest {
  role?: string | undefined;
}

export interface IPermission {
  permType: keyof typeof Permission;
  key: Buffer;
  range_end: Buffer;
}

export interface IAuthRoleGetResponse {
  header: IResponseHeader;
  perm: IPermission[];
}

export type IAuthRoleListRequest = Record<never, never>;

export interface IAuthRoleListResponse {
  header: IResponseHeader;
  roles: string[];
}

export interface IAuthRoleDeleteRequest {
  role?: string | undefined;
}

export interface IAuthRoleDeleteResponse {
  header: IResponseHeader;
}

export interface IAuthRoleGrantPermissionRequest {
  name?: string | undefined;
  perm?: IPermission | undefined;
}

export interface IAuthRoleGrantPermissionResponse {
  header: IResponseHeader;
}

export interface IAuthRoleRevokePermissionRequest {
  role?: string | undefined;
  key?: Buffer | undefined;
  range_end?: Buffer | undefined;
}

export interface IAuthRoleRevokePermissionResponse {
  header: IResponseHeader;
}

/** Users, roles and permissions. */
export class AuthClient {
  readonly #calls: Callable;

  /** @internal */
  constructor(calls: Callable) {
    this.#calls = calls;
  }

  /** Enables authentication. */
  authEnable(options?: CallOptions): Promise<IAuthEnableResponse> {
    return this.#calls.exec("Auth", "authEnable", {}, options);
  }

  /** Disables authentication. */
  authDisable(options?: CallOptions): Promise<IAuthDisableResponse> {
    return this.#calls.exec("Auth", "authDisable", {}, options);
  }

  /** Returns whether authentication is enabled. */
  authStatus(options?: CallOptions): Promise<IAuthStatusResponse> {
    return this.#calls.exec("Auth", "authStatus", {}, options);
  }

  /** Returns a token for a user name and password. */
  authenticate(req: IAuthenticateRequest, options?: CallOptions): Promise<IAuthenticateResponse> {
    return this.#calls.exec("Auth", "authenticate", req, options);
  }

  /** Adds a user. */
  userAdd(req: IAuthUserAddRequest, options?: CallOptions): Promise<IAuthUserAddResponse> {
    return this.#calls.exec("Auth", "userAdd", req, options);
  }

  /** A user's roles. */
  userGet(req: IAuthUserGetRequest, options?: CallOptions): Promise<IAuthUserGetResponse> {
    return this.#calls.exec("Auth", "userGet", req, options);
  }

  /** All users. */
  userList(options?: CallOptions): Promise<IAuthUserListResponse> {
    return this.#calls.exec("Auth", "userList", {}, options);
  }

  /** Deletes a user. */
  userDelete(req: IAuthUserDeleteRequest, options?: CallOptions): Promise<IAuthUserDeleteResponse> {
    return this.#calls.exec("Auth", "userDelete", req, options);
  }

  /** Changes a user's password. */
  userChangePassword(
    req: IAuthUserChangePasswordRequest,
    options?: CallOptions,
  ): Promise<IAuthUserChangePasswordResponse> {
    return this.#calls.exec("Auth", "userChangePassword", req, options);
  }

  /** Grants a role to a user. */
  userGrantRole(req: IAuthUserGrantRoleRequest, options?: CallOptions): Promise<IAuthUserGrantRoleResponse> {
    return this.#calls.exec("Auth", "userGrantRole", req, options);
  }

  /** Revokes a role from a user. */
  userRevokeRole(req: IAuthUserRevokeRoleRequest, options?: CallOptions): Promise<IAuthUserRevokeRoleResponse> {
    return this.#calls.exec("Auth", "userRevokeRole", req, options);
  }

  /** Adds a role. */
  roleAdd(req: IAuthRoleAddRequest, options?: CallOptions): Promise<IAuthRoleAddResponse> {
    return this.#calls.exec("Auth", "roleAdd", req, options);
  }

  /** A role's permissions. */
  roleGet(req: IAuthRoleGetRequest, options?: CallOptions): Promise<IAuthRoleGetResponse> {
    return this.#calls.exec("Auth", "roleGet", req, options);
  }

  /** All roles. */
  roleList(options?: CallOptions): Promise<IAuthRoleListResponse> {
    return this.#calls.exec("Auth", "roleList", {}, options);
  }

  /** Deletes a role. */
  roleDelete(req: IAuthRoleDeleteRequest, options?: CallOptions): Promise<IAuthRoleDeleteResponse> {
    return this.#calls.exec("Auth", "roleDelete", req, options);
  }

  /** Grants a permission to a role. */
  roleGrantPermission(
    req: IAuthRoleGrantPermissionRequest,
    options?: CallOptions,
  ): Promise<IAuthRoleGrantPermissionResponse> {
    return this.#calls.exec("Auth", "roleGrantPermission", req, options);
  }

  /** Revokes a permission from a role. */
  roleRevokePermission(
    req: IAuthRoleRevokePermissionRequest,
    options?: CallOptions,
  ): Promise<IAuthRoleRevokePermissionResponse> {
    return this.#calls.exec("Auth", "roleRevokePermission", req, options);
  }
}

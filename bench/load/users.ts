/** Sets up users and roles on a measured server. A user's role and password have the user's name. */
import {
  AuthenticateRequest,
  AuthenticateResponse,
  AuthRoleAddRequest,
  AuthRoleGrantPermissionRequest,
  AuthUserAddRequest,
  AuthUserGrantRoleRequest,
} from "@quorate/api/messages";
import type { Permission } from "@quorate/auth";
import { callOnce } from "./connection.ts";
import { type Call, NO_FIELDS } from "./requests.ts";

/** Adds a user whose one role has these permissions. Authentication must be off. */
export async function addUser(port: number, name: string, permissions: readonly Permission[]): Promise<void> {
  await callOnce(port, userAdd(name, name));
  await callOnce(port, authCall("RoleAdd", AuthRoleAddRequest.encode({ name })));
  await callOnce(port, authCall("UserGrantRole", AuthUserGrantRoleRequest.encode({ user: name, role: name })));
  for (const perm of permissions) {
    await callOnce(port, authCall("RoleGrantPermission", AuthRoleGrantPermissionRequest.encode({ name, perm })));
  }
}

/** Returns a new token of the user. */
export async function logIn(port: number, name: string): Promise<string> {
  return AuthenticateResponse.decode(await callOnce(port, authenticate(name, name))).token;
}

export function userAdd(name: string, password: string): Call {
  return authCall("UserAdd", AuthUserAddRequest.encode({ name, password }));
}

export function authenticate(name: string, password: string): Call {
  return authCall("Authenticate", AuthenticateRequest.encode({ name, password }));
}

export function authCall(method: string, message: Uint8Array = NO_FIELDS): Call {
  return { path: `/etcdserverpb.Auth/${method}`, message };
}

/** Manages users, roles and tokens on a simulated member, for authorization tests. */
import type { MessageType } from "@quorate/api/messages";
import {
  AuthEnableRequest,
  AuthEnableResponse,
  AuthenticateRequest,
  AuthenticateResponse,
  AuthRoleAddRequest,
  AuthRoleAddResponse,
  AuthRoleGrantPermissionRequest,
  AuthRoleGrantPermissionResponse,
  AuthUserAddRequest,
  AuthUserAddResponse,
  AuthUserGrantRoleRequest,
  AuthUserGrantRoleResponse,
  type Init,
} from "@quorate/api/messages";
import { FakeCall } from "./fake-call.ts";

/**
 * A simulated member that accepts calls: either a SimulatedMember or one machine of a SimulatedCluster. For such a
 * machine, `settle` runs the whole cluster.
 */
export interface Callable {
  send<Request extends object>(
    path: string,
    type: MessageType<Request>,
    request: Init<Request>,
    call?: FakeCall,
  ): FakeCall;
  settle(): void;
}

export interface Grant {
  readonly key: string;
  /** The end of the key range. By default the permission covers only `key`. */
  readonly rangeEnd?: string;
  /** A value of PermissionType. */
  readonly permType: number;
}

/** A client of one member's Auth service. Methods throw an Error with the message if a call fails. */
export class AuthClient {
  readonly #member: Callable;
  /** The token sent with each call, or null for none. */
  token: string | null;

  constructor(member: Callable, token: string | null = null) {
    this.#member = member;
    this.token = token;
  }

  /** Adds root, enables authentication, and makes further calls as root. */
  enable(): void {
    this.add("root");
    this.grant("root", "root");
    this.call("AuthEnable", AuthEnableRequest, {}, AuthEnableResponse);
    this.token = this.logIn("root");
  }

  /** Adds a user whose password is its name. */
  add(name: string): void {
    this.call("UserAdd", AuthUserAddRequest, { name, password: name }, AuthUserAddResponse);
  }

  grant(user: string, role: string): void {
    this.call("UserGrantRole", AuthUserGrantRoleRequest, { user, role }, AuthUserGrantRoleResponse);
  }

  addRole(name: string, grants: readonly Grant[]): void {
    this.call("RoleAdd", AuthRoleAddRequest, { name }, AuthRoleAddResponse);
    for (const { key, rangeEnd = "", permType } of grants) {
      const perm = { key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd), permType };
      this.call("RoleGrantPermission", AuthRoleGrantPermissionRequest, { name, perm }, AuthRoleGrantPermissionResponse);
    }
  }

  /** Returns the user's new token. */
  logIn(name: string, password: string = name): string {
    return this.call("Authenticate", AuthenticateRequest, { name, password }, AuthenticateResponse).token;
  }

  call<Request extends object, Response extends object>(
    method: string,
    requestType: MessageType<Request>,
    request: Init<Request>,
    responseType: MessageType<Response>,
  ): Response {
    const path = `/etcdserverpb.Auth/${method}`;
    const call = this.#member.send(path, requestType, request, callWith(path, this.token));
    this.#member.settle();
    if (call.status === null) throw new Error(`${path} waits`);
    if (call.status.code !== 0) throw new Error(call.status.message);
    return responseType.decode(call.messages[0]!);
  }
}

/** Creates a call with this auth token, or without one if it is null. */
export function callWith(path: string, token: string | null): FakeCall {
  return new FakeCall(path, token === null ? {} : { token });
}

/**
 * Implements the etcdserverpb.Auth service. All operations go through the Raft log, even reads, so that a response
 * reflects all earlier requests. An operation is accepted or rejected when it is applied (state-machine/auth-applier.ts).
 *
 *   Authenticate   ReadIndex ─▶ check the password in a worker ─▶ Raft log ─▶ auth revision unchanged since the check?
 *                                        ▲                                      │ yes: token      │ no
 *                                        └──────────────────────────────────────┴─────────────────┘
 *
 * Passwords are hashed and checked before anything is proposed, because applying an entry must not wait for bcrypt. A
 * plaintext password exists only in its request and in the worker thread that hashes it. The WAL gets only hashes, and
 * for a login only the user's name.
 */
import { type ErrorKind, RaftOp } from "@quorate/api";
import {
  AuthDisableRequest,
  AuthDisableResponse,
  AuthEnableRequest,
  AuthEnableResponse,
  AuthenticateRequest,
  AuthenticateResponse,
  AuthRoleAddRequest,
  AuthRoleAddResponse,
  AuthRoleDeleteRequest,
  AuthRoleDeleteResponse,
  AuthRoleGetRequest,
  AuthRoleGetResponse,
  AuthRoleGrantPermissionRequest,
  AuthRoleGrantPermissionResponse,
  AuthRoleListRequest,
  AuthRoleListResponse,
  AuthRoleRevokePermissionRequest,
  AuthRoleRevokePermissionResponse,
  AuthStatusRequest,
  AuthStatusResponse,
  AuthUserAddRequest,
  AuthUserAddResponse,
  AuthUserChangePasswordRequest,
  AuthUserChangePasswordResponse,
  AuthUserDeleteRequest,
  AuthUserDeleteResponse,
  AuthUserGetRequest,
  AuthUserGetResponse,
  AuthUserGrantRoleRequest,
  AuthUserGrantRoleResponse,
  AuthUserListRequest,
  AuthUserListResponse,
  AuthUserRevokeRoleRequest,
  AuthUserRevokeRoleResponse,
  type Init,
  InternalAuthenticateRequest,
  type MessageType,
} from "@quorate/api/messages";
import { type Listing, type Login, NAME_BYTES_MAX, type StoredPassword } from "@quorate/auth";
import type { Method, ServerCall } from "@quorate/rpc";
import { afterRead, headerOf, proposeFor, respond, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";
import { LIST_ITEMS_PER_SLICE, respondList } from "../../responses/large-response.ts";
import { failWith } from "../../responses/respond.ts";
import type { ApplyResult } from "../../state-machine/apply-result.ts";
import { decoyHash, isEmptyForBcrypt, truncated, truncatedForBcrypt } from "./passwords.ts";

type AuthServiceMember = Pick<
  MemberView,
  "consensus" | "flush" | "id" | "longReads" | "options" | "proposals" | "requestScheduler" | "state"
>;

export function authMethods(member: AuthServiceMember): [string, Method][] {
  return [
    operation(member, "AuthEnable", RaftOp.AuthEnable, AuthEnableRequest, AuthEnableResponse),
    operation(member, "AuthDisable", RaftOp.AuthDisable, AuthDisableRequest, AuthDisableResponse),
    operation(member, "AuthStatus", RaftOp.AuthStatus, AuthStatusRequest, AuthStatusResponse, (outcome) => ({
      enabled: outcome.isAuthEnabled,
      authRevision: outcome.authRevision,
    })),
    unary(pathOf("Authenticate"), AuthenticateRequest, (call, request) =>
      new LoginAttempt(member, call, request).begin(),
    ),
    unary(pathOf("UserAdd"), AuthUserAddRequest, (call, request) => addUser(member, call, request)),
    unary(pathOf("UserChangePassword"), AuthUserChangePasswordRequest, (call, request) => {
      changePassword(member, call, request);
    }),
    operation(member, "UserDelete", RaftOp.AuthUserDelete, AuthUserDeleteRequest, AuthUserDeleteResponse),
    listing(member, "UserGet", RaftOp.AuthUserGet, AuthUserGetRequest, AuthUserGetResponse, "roles", namesOf),
    listing(member, "UserList", RaftOp.AuthUserList, AuthUserListRequest, AuthUserListResponse, "users", namesOf),
    operation(member, "UserGrantRole", RaftOp.AuthUserGrantRole, AuthUserGrantRoleRequest, AuthUserGrantRoleResponse),
    operation(
      member,
      "UserRevokeRole",
      RaftOp.AuthUserRevokeRole,
      AuthUserRevokeRoleRequest,
      AuthUserRevokeRoleResponse,
    ),
    unary(pathOf("RoleAdd"), AuthRoleAddRequest, (call, request) => {
      if (isNameTooLong(request.name)) failWith(call, "RequestTooLarge");
      else operate(member, call, RaftOp.AuthRoleAdd, AuthRoleAddRequest, request, AuthRoleAddResponse, NO_FIELDS);
    }),
    operation(member, "RoleDelete", RaftOp.AuthRoleDelete, AuthRoleDeleteRequest, AuthRoleDeleteResponse),
    listing(member, "RoleGet", RaftOp.AuthRoleGet, AuthRoleGetRequest, AuthRoleGetResponse, "perm", permissionsOf),
    listing(member, "RoleList", RaftOp.AuthRoleList, AuthRoleListRequest, AuthRoleListResponse, "roles", namesOf),
    operation(
      member,
      "RoleGrantPermission",
      RaftOp.AuthRoleGrantPermission,
      AuthRoleGrantPermissionRequest,
      AuthRoleGrantPermissionResponse,
    ),
    operation(
      member,
      "RoleRevokePermission",
      RaftOp.AuthRoleRevokePermission,
      AuthRoleRevokePermissionRequest,
      AuthRoleRevokePermissionResponse,
    ),
  ];
}

type WithHeader = { readonly header: unknown };
/** Builds the fields of a response, other than its header, from the outcome of the applied entry. */
type ResponseFields<Response> = (outcome: ApplyResult) => Omit<Init<Response>, "header">;

const NO_FIELDS = (): object => ({});
const namesOf = ({ names }: ApplyResult): Listing<unknown> => names;
const permissionsOf = ({ permissions }: ApplyResult): Listing<unknown> => permissions;

function pathOf(method: string): string {
  return `/etcdserverpb.Auth/${method}`;
}

/** Creates a method that proposes its request unchanged. */
function operation<Request extends object, Response extends WithHeader>(
  member: Pick<MemberView, "id" | "proposals" | "state">,
  method: string,
  op: RaftOp,
  type: MessageType<Request>,
  responseType: MessageType<Response>,
  fieldsOf: ResponseFields<Response> = NO_FIELDS as ResponseFields<Response>,
): [string, Method] {
  return unary(pathOf(method), type, (call, request) => {
    operate(member, call, op, type, request as Init<Request>, responseType, fieldsOf);
  });
}

/**
 * Creates a method that responds with a list in the given field. A long list is encoded in time slices, over many
 * event-loop turns.
 */
function listing<Request extends object, Response extends WithHeader>(
  member: AuthServiceMember,
  method: string,
  op: RaftOp,
  type: MessageType<Request>,
  responseType: MessageType<Response>,
  field: Exclude<keyof Response, "header">,
  listOf: (outcome: ApplyResult) => Listing<unknown>,
): [string, Method] {
  const withList = (items: readonly unknown[]): Init<Response> => ({ [field]: items }) as unknown as Init<Response>;
  return unary(pathOf(method), type, (call, request) => {
    proposeFor(member, call, op, type, request as Init<Request>, (outcome) => {
      const list = listOf(outcome);
      const head = { header: headerOf(member) } as unknown as Init<Response>;
      if (list.length <= LIST_ITEMS_PER_SLICE) return respond(call, responseType, { ...head, ...withList([...list]) });
      respondList(member, call, responseType.encode(head), list, (writer, item) => {
        responseType.write(writer, withList([item]));
        return null;
      });
    });
  });
}

function operate<Request extends object, Response extends WithHeader>(
  member: Pick<MemberView, "id" | "proposals" | "state">,
  call: ServerCall,
  op: RaftOp,
  type: MessageType<Request>,
  request: Init<Request>,
  responseType: MessageType<Response>,
  fieldsOf: ResponseFields<Response>,
): void {
  proposeFor(member, call, op, type, request, (outcome) => {
    respond(call, responseType, { ...fieldsOf(outcome), header: headerOf(member) } as unknown as Init<Response>);
  });
}

/** Proposes a new user. With `noPassword` a password in the request is ignored. */
function addUser(member: AuthServiceMember, call: ServerCall, { name, password, options }: AuthUserAddRequest): void {
  if (isNameTooLong(name)) return failWith(call, "RequestTooLarge");
  const add = (hashedPassword: string): void => {
    const request = { name, options, hashedPassword };
    operate(member, call, RaftOp.AuthUserAdd, AuthUserAddRequest, request, AuthUserAddResponse, NO_FIELDS);
  };
  // An empty password is stored without a hash, which disables login. With a hash of the empty password, anyone could
  // log in.
  if (options?.noPassword === true || password === "") add("");
  else hash(member, call, password, add);
}

/**
 * Proposes a new password. If it is empty, the client's `hashedPassword` is used; if that is empty too, the user cannot
 * log in.
 */
function changePassword(
  member: AuthServiceMember,
  call: ServerCall,
  { name, password, hashedPassword }: AuthUserChangePasswordRequest,
): void {
  const change = (newHash: string): void => {
    operate(
      member,
      call,
      RaftOp.AuthUserChangePassword,
      AuthUserChangePasswordRequest,
      { name, hashedPassword: newHash },
      AuthUserChangePasswordResponse,
      NO_FIELDS,
    );
  };
  if (password === "") change(hashedPassword);
  else hash(member, call, password, change);
}

/** Hashes a password. `done` gets the hash in the form used in the Raft log: the bcrypt string, encoded as base64. */
function hash(
  member: Pick<MemberView, "flush" | "options">,
  call: ServerCall,
  password: string,
  done: (hashedPassword: string) => void,
): void {
  member.options.passwords.hash(password, call, (result) => {
    if (!call.isOpen) return;
    if (typeof result === "string") failWith(call, result);
    else done(Buffer.from(result).toString("base64"));
    member.flush();
  });
}

/**
 * True if a user or role name is too long to be a key in Quorate's database. Such a name must be rejected before it is
 * proposed, because an etcd member in the same cluster would apply the entry while Quorate members could not.
 */
function isNameTooLong(name: string): boolean {
  return Buffer.byteLength(name) > NAME_BYTES_MAX;
}

/** A user name is truncated to this many characters in log output. */
const LOGGED_NAME_MAX = 128;

type LoginAttemptMember = Pick<
  MemberView,
  "consensus" | "flush" | "id" | "options" | "proposals" | "requestScheduler" | "state"
>;

/**
 * The state of one Authenticate request. Only a truncated copy of a huge name or password is kept, because the request
 * may be queued for a long time.
 */
class LoginAttempt {
  readonly #member: LoginAttemptMember;
  readonly #call: ServerCall;
  /**
   * The user name, truncated to one character more than the limit, so that a name that is too long is still detected.
   */
  readonly #user: string;
  readonly #password: string;

  constructor(member: LoginAttemptMember, call: ServerCall, { name, password }: AuthenticateRequest) {
    this.#member = member;
    this.#call = call;
    this.#user = truncated(name, NAME_BYTES_MAX + 1);
    this.#password = truncatedForBcrypt(password);
  }

  begin(): void {
    afterRead(this.#member, this.#call, () => this.#checkPassword());
  }

  #checkPassword(): void {
    const [user, password, call] = [this.#user, this.#password, this.#call];
    const { auth } = this.#member.state;
    const stored = auth.passwordOf(user);
    if (typeof stored === "string" && stored !== "AuthFailed") return this.#reject(stored);
    // Reject an empty password even if it matches the stored hash; otherwise anyone could log in as this user.
    if (isEmptyForBcrypt(password)) return this.#reject("AuthFailed");
    // Check unknown users against a decoy hash, so that response times do not reveal which users exist.
    const hash = typeof stored === "string" ? decoyHash(auth, user) : stored.hash;
    this.#member.options.passwords.verify({ user, hash, password, call }, (outcome) => {
      if (!call.isOpen) return;
      if (outcome === "right" && typeof stored !== "string") this.#propose(stored);
      else this.#reject(outcome === "wrong" || outcome === "right" ? "AuthFailed" : outcome);
      this.#member.flush();
    });
  }

  #propose(checked: StoredPassword): void {
    const { tokens } = this.#member.options;
    const request = { name: this.#user, simpleToken: tokens.nonce() };
    proposeFor(this.#member, this.#call, RaftOp.Authenticate, InternalAuthenticateRequest, request, ({ login }) => {
      if (checked.revision === this.#member.state.auth.revision) this.#issue(login!);
      // Retry in the next event-loop turn, because entries are being applied right now.
      else this.#member.options.timers.nextTurn(() => this.#checkAgain());
    });
  }

  #checkAgain(): void {
    this.#member.options.log.info("revision when password checked became stale; retrying");
    if (this.#call.isOpen) this.#checkPassword();
  }

  #issue(login: Login): void {
    const { tokens, tokenIssueError: refusalToIssue } = this.#member.options;
    tokens.issue(login, (token) => {
      if (token === null) failWith(this.#call, refusalToIssue);
      else respond(this.#call, AuthenticateResponse, { header: headerOf(this.#member), token });
      this.#member.flush();
    });
  }

  #reject(error: ErrorKind): void {
    if (error !== "AuthNotEnabled") {
      const user = this.#user.slice(0, LOGGED_NAME_MAX);
      this.#member.options.log.warn("invalid authentication was requested", { user, error });
    }
    failWith(this.#call, error);
  }
}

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
 *
 * Two kinds of request are refused before they are proposed, because applying them succeeds on every version and on
 * etcd: a password that would never work, and a change after which root could not log in.
 */

import { type ErrorKind, HISTORY, RaftOp } from "@quorate/api";
import {
  AuthDisableResponse,
  AuthEnableRequest,
  AuthEnableResponse,
  AuthenticateRequest,
  AuthenticateResponse,
  AuthRoleAddRequest,
  AuthRoleAddResponse,
  AuthRoleDeleteResponse,
  AuthRoleGetResponse,
  AuthRoleGrantPermissionResponse,
  AuthRoleListResponse,
  AuthRoleRevokePermissionResponse,
  AuthStatusResponse,
  AuthUserAddRequest,
  AuthUserAddResponse,
  AuthUserChangePasswordRequest,
  AuthUserChangePasswordResponse,
  AuthUserDeleteRequest,
  AuthUserDeleteResponse,
  AuthUserGetResponse,
  AuthUserGrantRoleResponse,
  AuthUserListResponse,
  AuthUserRevokeRoleResponse,
  type Init,
  InternalAuthenticateRequest,
  type MessageType,
} from "@quorate/api/messages";
import { authBytes, type Listing, type Login, NAME_BYTES_MAX, type StoredPassword } from "@quorate/auth";
import type { Method, ServerCall } from "@quorate/rpc";
import { nameHistory } from "../../history-ids.ts";
import { afterRead, headerOf, proposeFor, respond, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";
import { withGarbage } from "../../memory/memory-account.ts";
import { LIST_ITEMS_PER_SLICE, respondList } from "../../responses/large-response.ts";
import { failWith } from "../../responses/respond.ts";
import type { ApplyResult } from "../../state-machine/apply-result.ts";
import { AUTH_REQUEST_TYPES, type AuthOp } from "../../state-machine/auth-applier.ts";
import type { CertificateOperations } from "../process-methods.ts";
import { decoyHash, isEmptyForBcrypt, truncated, truncatedForBcrypt } from "./passwords.ts";
import { UserRevocation } from "./user-revocation.ts";

/** `certificates` are those of the built-in CA, if the cluster has one. */
export function authMethods(member: MemberView, certificates?: CertificateOperations): [string, Method][] {
  /** Creates a method that proposes its request unchanged. `applied` responds. */
  const proposing = (method: string, op: AuthOp, applied: (call: ServerCall, outcome: ApplyResult) => void) =>
    unary(pathOf(method), AUTH_REQUEST_TYPES[op], (call, request) => {
      proposeFor(member, call, op, AUTH_REQUEST_TYPES[op], request, (outcome) => applied(call, outcome));
    });
  /** Creates a method whose response is only a header. */
  const change = (method: string, op: AuthOp, type: HeaderOnly) =>
    unary(pathOf(method), AUTH_REQUEST_TYPES[op], (call, request) => operate(member, call, op, request, type));
  /** Like `change`, for one that takes memory. */
  const addition = (method: string, op: AuthOp, type: HeaderOnly) =>
    unary(pathOf(method), AUTH_REQUEST_TYPES[op], (call, request) => grow(member, call, op, request, type));
  const revocation = certificates === undefined ? null : new UserRevocation(member, certificates);
  return [
    unary(pathOf("AuthEnable"), AuthEnableRequest, (call) => afterRead(member, call, () => enable(member, call))),
    change("AuthDisable", RaftOp.AuthDisable, AuthDisableResponse),
    proposing("AuthStatus", RaftOp.AuthStatus, (call, { isAuthEnabled: enabled, authRevision }) => {
      call.sendHeader(HISTORY, nameHistory(member.options.identity));
      respond(call, AuthStatusResponse, { header: headerOf(member), enabled, authRevision });
    }),
    unary(pathOf("Authenticate"), AuthenticateRequest, (call, request) =>
      new LoginAttempt(member, call, request).begin(),
    ),
    unary(pathOf("UserAdd"), AuthUserAddRequest, (call, request) => addUser(member, call, request)),
    unary(pathOf("UserChangePassword"), AuthUserChangePasswordRequest, (call, request) => {
      afterRead(member, call, () => changePassword(member, call, request));
    }),
    unary(pathOf("UserDelete"), AuthUserDeleteRequest, (call, request) => {
      const remove = (): void => operate(member, call, RaftOp.AuthUserDelete, request, AuthUserDeleteResponse);
      if (revocation === null) remove();
      else revocation.before(call, request.name, remove);
    }),
    proposing("UserGet", RaftOp.AuthUserGet, (call, { names }) =>
      list(member, call, AuthUserGetResponse, "roles", names),
    ),
    proposing("UserList", RaftOp.AuthUserList, (call, { names }) =>
      list(member, call, AuthUserListResponse, "users", names),
    ),
    addition("UserGrantRole", RaftOp.AuthUserGrantRole, AuthUserGrantRoleResponse),
    change("UserRevokeRole", RaftOp.AuthUserRevokeRole, AuthUserRevokeRoleResponse),
    unary(pathOf("RoleAdd"), AuthRoleAddRequest, (call, request) => {
      if (isNameTooLong(request.name)) failWith(call, "RequestTooLarge");
      else grow(member, call, RaftOp.AuthRoleAdd, request, AuthRoleAddResponse);
    }),
    change("RoleDelete", RaftOp.AuthRoleDelete, AuthRoleDeleteResponse),
    proposing("RoleGet", RaftOp.AuthRoleGet, (call, { permissions }) =>
      list(member, call, AuthRoleGetResponse, "perm", permissions),
    ),
    proposing("RoleList", RaftOp.AuthRoleList, (call, { names }) =>
      list(member, call, AuthRoleListResponse, "roles", names),
    ),
    addition("RoleGrantPermission", RaftOp.AuthRoleGrantPermission, AuthRoleGrantPermissionResponse),
    change("RoleRevokePermission", RaftOp.AuthRoleRevokePermission, AuthRoleRevokePermissionResponse),
  ];
}

/** The type of a response that has only a header. */
type HeaderOnly = typeof AuthEnableResponse;

function pathOf(method: string): string {
  return `/etcdserverpb.Auth/${method}`;
}

/** Responds with a list in the given field. A long list is encoded in time slices, over many event-loop turns. */
function list<Response extends { readonly header: unknown }>(
  member: MemberView,
  call: ServerCall,
  type: MessageType<Response>,
  field: Exclude<keyof Response, "header">,
  items: Listing<unknown>,
): void {
  const withList = (some: readonly unknown[]): Init<Response> => ({ [field]: some }) as unknown as Init<Response>;
  const head = { header: headerOf(member) } as unknown as Init<Response>;
  if (items.length <= LIST_ITEMS_PER_SLICE) return respond(call, type, { ...head, ...withList([...items]) });
  respondList(member, call, type.encode(head), items, (writer, item) => {
    type.write(writer, withList([item]));
    return null;
  });
}

/** Proposes an operation whose response is only a header. */
function operate(member: MemberView, call: ServerCall, op: AuthOp, request: object, type: HeaderOnly): void {
  proposeFor(member, call, op, AUTH_REQUEST_TYPES[op], request, () =>
    respond(call, type, { header: headerOf(member) }),
  );
}

/** Like {@link operate}, for an operation that adds to the users or roles. */
function grow(member: MemberView, call: ServerCall, op: AuthOp, request: object, type: HeaderOnly): void {
  if (!member.spaceQuota.admitsUsers(call)) return;

  operate(member, call, op, request, type);
  member.proposals.charge(call, withGarbage(authBytes(1, AUTH_REQUEST_TYPES[op].encode(request).length)));
}

const BCRYPT_BASE64_LENGTH = 80;
const ROOT = "root";
const ROOT_LOCKED_OUT =
  "etcdserver: root needs a password, because this member accepts no client certificate in its place";
const CERTIFICATE_ONLY =
  "etcdserver: this user was added with --no-password and cannot get one: delete the user, and add it with a password";

/** Proposes to enable authentication, unless root could never log in. */
function enable(member: MemberView, call: ServerCall): void {
  const { auth } = member.state;
  const lacksPassword = auth.passwordHashOf(ROOT)?.length === 0;
  const locksRootOut = !auth.isEnabled && lacksPassword && !member.options.trustsCertificateNames;
  if (locksRootOut) failWith(call, "InvalidAuthManagement", ROOT_LOCKED_OUT);
  else operate(member, call, RaftOp.AuthEnable, {}, AuthEnableResponse);
}

/** Proposes a new user. With `noPassword` a password in the request is ignored. */
function addUser(member: MemberView, call: ServerCall, { name, password, options }: AuthUserAddRequest): void {
  if (isNameTooLong(name)) return failWith(call, "RequestTooLarge");
  const add = (hashedPassword: string): void => {
    const request: Init<AuthUserAddRequest> = { name, options, hashedPassword };
    grow(member, call, RaftOp.AuthUserAdd, request, AuthUserAddResponse);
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
  member: MemberView,
  call: ServerCall,
  { name, password, hashedPassword }: AuthUserChangePasswordRequest,
): void {
  const { auth } = member.state;
  const isRemoval = password === "" && hashedPassword === "";
  if (!isRemoval && auth.isCertificateOnly(name)) return failWith(call, "InvalidAuthManagement", CERTIFICATE_ONLY);

  const locksRootOut = isRemoval && name === ROOT && auth.isEnabled && !member.options.trustsCertificateNames;
  if (locksRootOut) return failWith(call, "InvalidAuthManagement", ROOT_LOCKED_OUT);

  const change = (newHash: string): void => {
    const request: Init<AuthUserChangePasswordRequest> = { name, hashedPassword: newHash };

    // A password can always be replaced. Only a hash that the client made itself can be of any length.
    const propose = newHash.length > BCRYPT_BASE64_LENGTH ? grow : operate;
    propose(member, call, RaftOp.AuthUserChangePassword, request, AuthUserChangePasswordResponse);
  };
  if (password === "") change(hashedPassword);
  else hash(member, call, password, change);
}

/** Hashes a password. `done` gets the hash in the form used in the Raft log: the bcrypt string, encoded as base64. */
function hash(member: MemberView, call: ServerCall, password: string, done: (hashedPassword: string) => void): void {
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

/**
 * The state of one Authenticate request. Only a truncated copy of a huge name or password is kept, because the request
 * may be queued for a long time.
 */
class LoginAttempt {
  readonly #member: MemberView;
  readonly #call: ServerCall;
  /**
   * The user name, truncated to one character more than the limit, so that a name that is too long is still detected.
   */
  readonly #user: string;
  readonly #password: string;

  constructor(member: MemberView, call: ServerCall, { name, password }: AuthenticateRequest) {
    this.#member = member;
    this.#call = call;
    this.#user = truncated(name, NAME_BYTES_MAX + 1);
    this.#password = truncatedForBcrypt(password);
  }

  begin(): void {
    if (this.#member.areFilesGone) this.#checkPassword();
    else afterRead(this.#member, this.#call, () => this.#checkPassword());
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
    if (this.#member.areFilesGone) {
      // Nothing can be proposed, and the token is needed only here, to save a snapshot.
      const login = { user: this.#user, nonce: tokens.nonce(), revision: checked.revision, index: 0 };
      tokens.loggedIn(login);
      return this.#issue(login);
    }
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

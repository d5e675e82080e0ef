/**
 * The oracle that members allow and refuse what the users and roles say. It follows the log with a plain model, and keeps every state
 * that the model has had. An answer is right if one of the states between the call and the answer would have given it.
 */
import { ERRORS, PermissionType, RaftOp } from "@quorate/api";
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
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { AppliedRequest, AppliedRequests } from "./applied-requests.ts";
import { textOf } from "./ledger.ts";

interface User {
  readonly password: string;
  /** The entry that set the password. Tokens of earlier log-ins have ended. */
  readonly passwordIndex: number;
  readonly roles: readonly string[];
}

/** A role has at most one that begins at a key. An empty `rangeEnd` stands for that key alone. */
interface Grant {
  readonly key: string;
  readonly rangeEnd: string;
  readonly permType: number;
}

export interface AuthState {
  /** The world's time at which the first member came to it. */
  readonly sinceMs: number;
  isEnabled: boolean;
  readonly users: Map<string, User>;
  readonly roles: Map<string, readonly Grant[]>;
}

export interface Login {
  readonly user: string;
  readonly token: string;
}

export interface Attempt {
  /** Null: the call has no token. */
  readonly login: Login | null;
  readonly access: "read" | "write" | "administer";
  readonly key: string;
  readonly at: SimNode;
  readonly sentMs: number;
}

/** A member waits 5 s for a log-in that it has not applied, and forgets a token that is not used for 300 s. */
const WAITS_FOR_LOGIN_MS = 4000;
const TOKEN_LASTS_MS = 250_000;

export class Permissions {
  readonly #cluster: Cluster;
  readonly #states: AuthState[] = [{ sinceMs: 0, isEnabled: false, users: new Map(), roles: new Map() }];
  /** By the index of a log-in, its time and the stores that members had then. A start or a snapshot ends a store and all tokens. */
  readonly #logins = new Map<number, { readonly atMs: number; readonly stores: WeakSet<object> }>();

  constructor(cluster: Cluster, requests: AppliedRequests) {
    this.#cluster = cluster;
    requests.onApplied((request) => this.#applied(request));
  }

  get latest(): AuthState {
    return this.#states.at(-1)!;
  }

  /** A log-in that was sent at `sentMs` has just been answered: with a token if `error` is null. */
  loginAnswered(user: string, password: string, sentMs: number, error: string | null): void {
    const fits = this.#since(sentMs).map((state) => state.isEnabled && state.users.get(user)?.password === password);
    const detail = `${user} with ${password}`;
    if (error === null && !fits.includes(true)) throw this.#broken("only the right password logs in", detail);
    if (error === ERRORS.AuthFailed.message && !fits.includes(false)) {
      throw this.#broken("the right password logs in", detail);
    }
  }

  /** An attempt has just been answered: it was carried out if `error` is null. */
  answered(attempt: Attempt, error: string | null): void {
    const { login, access, key, at, sentMs } = attempt;
    const states = this.#since(sentMs);
    const detail = `${login?.user ?? "nobody"} asked ${at.name} at ${sentMs.toFixed(1)} to ${access} ${key}`;
    if (error === null && !states.some((state) => allows(state, attempt))) {
      throw this.#broken("nothing is allowed that no state between call and answer allows", detail);
    }
    // The deletion of a role takes effect at its first slice, and is reported here only after its last.
    const isUpToDate = !at.member.consensus.isHeldUp;
    if (error === ERRORS.PermissionDenied.message && isUpToDate && states.every((state) => allows(state, attempt))) {
      throw this.#broken("nothing is denied that every state between call and answer allows", detail);
    }
    if (error === ERRORS.InvalidAuthToken.message && login !== null && this.#mustKnow(at, login, sentMs)) {
      throw this.#broken("a token is good on every member that has run since the log-in", detail);
    }
  }

  #mustKnow(at: SimNode, login: Login, sentMs: number): boolean {
    const { nowMs } = this.#cluster.world.time;
    const { atMs, stores } = this.#logins.get(indexOf(login))!;
    const isInTime = nowMs - sentMs < WAITS_FOR_LOGIN_MS && nowMs - atMs < TOKEN_LASTS_MS;
    return isInTime && stores.has(at.member.state.store) && userOf(this.latest, login) !== null;
  }

  #since(sinceMs: number): AuthState[] {
    return this.#states.slice(
      Math.max(
        0,
        this.#states.findLastIndex((state) => state.sinceMs < sinceMs),
      ),
    );
  }

  #applied(request: AppliedRequest): void {
    const { nowMs } = this.#cluster.world.time;
    if (request.op === RaftOp.Authenticate) {
      const stores = new WeakSet(this.#cluster.fronts().map((node) => node.member.state.store));
      this.#logins.set(request.index, { atMs: nowMs, stores });
    }
    const change = CHANGES[request.op];
    if (change === undefined) return;
    const { isEnabled, users, roles } = this.latest;
    const state = { sinceMs: nowMs, isEnabled, users: new Map(users), roles: new Map(roles) };
    change(state, request);
    this.#states.push(state);
    this.#cluster.world.count("authChanges");
    this.#cluster.moment(request.node, "users change");
  }

  #broken(rule: string, detail: string): Error {
    return this.#cluster.world.verdict.broken("permissions", rule, detail);
  }
}

/** What each request does to a state, if it is not refused. */
const CHANGES: Partial<Record<RaftOp, (state: AuthState, request: AppliedRequest) => void>> = {
  [RaftOp.AuthEnable]: (state) => {
    state.isEnabled = true;
  },
  [RaftOp.AuthUserAdd]: ({ users }, { decode, index }) => {
    const { name, hashedPassword } = decode(AuthUserAddRequest);
    users.set(name, { password: passwordIn(hashedPassword), passwordIndex: index, roles: [] });
  },
  [RaftOp.AuthUserDelete]: ({ users }, { decode }) => users.delete(decode(AuthUserDeleteRequest).name),
  [RaftOp.AuthUserChangePassword]: ({ users }, { decode, index }) => {
    const { name, hashedPassword } = decode(AuthUserChangePasswordRequest);
    users.set(name, { ...users.get(name)!, password: passwordIn(hashedPassword), passwordIndex: index });
  },
  [RaftOp.AuthUserGrantRole]: ({ users }, { decode }) => {
    const { user, role } = decode(AuthUserGrantRoleRequest);
    users.set(user, { ...users.get(user)!, roles: [...users.get(user)!.roles, role] });
  },
  [RaftOp.AuthUserRevokeRole]: ({ users }, { decode }) => {
    const { name, role } = decode(AuthUserRevokeRoleRequest);
    users.set(name, withoutRole(users.get(name)!, role));
  },
  [RaftOp.AuthRoleAdd]: ({ roles }, { decode }) => roles.set(decode(AuthRoleAddRequest).name, []),
  [RaftOp.AuthRoleDelete]: ({ users, roles }, { decode }) => {
    const { role } = decode(AuthRoleDeleteRequest);
    roles.delete(role);
    for (const [name, user] of users) users.set(name, withoutRole(user, role));
  },
  [RaftOp.AuthRoleGrantPermission]: ({ roles }, { decode }) => {
    const { name, perm } = decode(AuthRoleGrantPermissionRequest);
    const grant = { key: textOf(perm!.key), rangeEnd: textOf(perm!.rangeEnd), permType: perm!.permType };
    roles.set(name, [...withoutGrant(roles.get(name)!, grant.key), grant]);
  },
  [RaftOp.AuthRoleRevokePermission]: ({ roles }, { decode }) => {
    const { role, key } = decode(AuthRoleRevokePermissionRequest);
    roles.set(role, withoutGrant(roles.get(role)!, textOf(key)));
  },
};

/** No user that makes attempts has the role root. */
function allows(state: AuthState, { login, access, key }: Attempt): boolean {
  if (!state.isEnabled) return true;
  const user = login === null ? null : userOf(state, login);
  if (user === null || access === "administer") return false;
  const needed = access === "read" ? PermissionType.READ : PermissionType.WRITE;
  return user.roles
    .flatMap((role) => state.roles.get(role) ?? [])
    .filter(({ permType }) => permType === needed || permType === PermissionType.READWRITE)
    .some((grant) => grant.key === key || (grant.key < key && key < grant.rangeEnd));
}

/** Null if the token has ended. */
function userOf({ users }: AuthState, login: Login): User | null {
  const user = users.get(login.user);
  return user !== undefined && user.passwordIndex < indexOf(login) ? user : null;
}

/** A token ends with the index of the entry before its log-in. */
function indexOf({ token }: Login): number {
  return Number(token.split(".")[1]) + 1;
}

/** The "hash" of a simulated member is the password behind a mark and a colon. */
function passwordIn(hashedPassword: string): string {
  return Buffer.from(hashedPassword, "base64").toString().split(":")[1]!;
}

function withoutRole(user: User, role: string): User {
  return { ...user, roles: user.roles.filter((each) => each !== role) };
}

function withoutGrant(grants: readonly Grant[], key: string): Grant[] {
  return grants.filter((each) => each.key !== key);
}

/**
 * Checks that members allow and deny requests according to the users and roles. It applies the Raft log to a reference
 * model (auth-model.ts), and keeps every state of that model. A response is correct if any state between the call and
 * the response would have produced it.
 */

import { ERRORS, type ErrorKind, PermissionType, RaftOp } from "@quorate/api";
import { Checker } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { AppliedRequest, AppliedRequests } from "./applied-requests.ts";
import { type Access, type AuthState, CHANGES, MODEL_REJECTIONS, mayAccess } from "./auth-model.ts";
import type { KeyRange } from "./kv-model.ts";
import { textOf } from "./revision-ledger.ts";

export interface Login {
  readonly user: string;
  readonly password: string;
  readonly token: string;
}

/**
 * One requirement that the caller must meet for a call to be allowed. It is one of: access to a key range, access to
 * all keys of a lease, being a certain user (such as root), or having a certain role.
 */
export type Need =
  | { readonly access: Access; readonly range: KeyRange }
  | { readonly access: Access; readonly lease: bigint }
  | { readonly user: string }
  | { readonly role: string };

export interface AccessDemand {
  /** Describes the call in the trace. */
  readonly what: string;
  readonly needs: readonly Need[];
  /**
   * True if, as in etcd, the member may check the token and permissions against its local applied state, which may be
   * stale.
   */
  readonly isLocal: boolean;
  /** True if a user who may write no key may be denied the call, whatever else it needs. Default: false. */
  readonly isForWriters?: boolean;
}

export interface Attempt extends AccessDemand {
  /** The caller's login, or null if the call has no token. */
  readonly login: Login | null;
  readonly at: SimNode;
  readonly sentMs: number;
  /** The member's applied index when the call was sent. */
  readonly appliedIndex: number;
  readonly revision: number;
}

/** Only keys with this prefix are attached to the leases that the users' calls refer to. */
export const USER_PREFIX = "user/";
/**
 * Time limits slightly below the member's real limits. A member waits 5 s for a login that it has not applied yet, and
 * expires an auth token after 300 s without use.
 */
const WAITS_FOR_LOGIN_MS = 4000;
const TOKEN_LASTS_MS = 250_000;

export class Permissions extends Checker<Cluster> {
  protected readonly oracle = "permissions";
  readonly #states: AuthState[] = [{ index: 0, sinceMs: 0, isEnabled: false, users: new Map(), roles: new Map() }];
  /**
   * By the log index of each login: the login's time, and the store object that each member had at that time. A restart
   * or snapshot replaces a member's store object, and invalidates all tokens on that member.
   */
  readonly #logins = new Map<number, { readonly atMs: number; readonly stores: WeakSet<object> }>();

  constructor(cluster: Cluster, requests: AppliedRequests) {
    super(cluster);
    requests.onApplied.push((request) => this.#applied(request));
    requests.onRejected.push((request, error) => {
      if (MODEL_REJECTIONS.includes(error)) this.#changed(request, error);
    });
  }

  get latest(): AuthState {
    return this.#states.at(-1)!;
  }

  /** Checks the response to a login sent at `sentMs`. The login returned a token if `error` is null. */
  loginAnswered(user: string, password: string, sentMs: number, error: string | null): void {
    const fits = this.#from(({ sinceMs }) => sinceMs < sentMs).map(
      (state) => state.isEnabled && state.users.get(user)?.password === password,
    );
    const detail = `${user} with ${password}`;
    if (error === null && !fits.includes(true)) this.fail("only the right password logs in", detail);
    if (error === ERRORS.AuthFailed.message && !fits.includes(false)) {
      this.fail("the right password logs in", detail);
    }
  }

  /** Checks the response to a user's call. The call was executed if `error` is null. */
  answered(attempt: Attempt, error: string | null): void {
    const { login, what, at, sentMs, isLocal } = attempt;
    const states = this.#from(({ index, sinceMs }) => (isLocal ? index <= attempt.appliedIndex : sinceMs < sentMs));
    const hasToken = (state: AuthState): boolean => login !== null && isValid(state, login);
    const verdicts = states.flatMap((state) => {
      if (!state.isEnabled) return true;
      // Accept a token that was valid in any of the states, because a member might check the token long before the
      // request's Raft entry is applied.
      const isKnown = isLocal && error === null ? states.some(hasToken) : hasToken(state);
      return isKnown ? this.#revisionsOf(attempt).map((revision) => this.#meets(state, revision, attempt)) : false;
    });
    const detail = `${login?.user ?? "nobody"} asked ${at.name} at ${sentMs.toFixed(1)}: ${what}`;
    if (error === null && !verdicts.includes(true)) {
      this.fail("nothing is allowed that no state between call and response allows", detail);
    }
    // Skip a member that is in the middle of applying a Raft entry. Applying a role deletion can take several
    // event-loop turns. The deletion takes effect in the first turn, but this checker is notified only after the last.
    const isUpToDate = !at.member.consensus.isApplyBlocked;
    const mayBeDenied =
      verdicts.includes(false) || (attempt.isForWriters === true && states.some((state) => !mayWriteAny(state, login)));
    if (error === ERRORS.PermissionDenied.message && isUpToDate && !mayBeDenied) {
      this.fail("nothing is denied that every state between call and response allows", detail);
    }
    if (error === ERRORS.InvalidAuthToken.message && login !== null && this.#mustKnow(at, login, sentMs)) {
      this.fail("a token is valid on every member that has run since the login", detail);
    }
  }

  /**
   * Checks that the user was allowed to see the watch event at this revision. Applies to watches that must be canceled
   * when their user loses permission.
   */
  shown(attempt: Attempt, revision: number): void {
    const { login, what, at } = attempt;
    const { index } = this.cluster.ledger.change(revision)!;
    const allows = (state: AuthState): boolean =>
      !state.isEnabled ||
      (login !== null &&
        state.users.get(login.user)?.password === login.password &&
        this.#meets(state, revision, attempt));
    if (this.#from((state) => state.index < index).some(allows)) return;
    const detail = `${at.name} shows ${login?.user ?? "nobody"} revision ${revision}: ${what}`;
    this.fail("a watch that is rechecked shows nothing that was written after its user lost permission", detail);
  }

  /** True if the user meets all requirements of the call in this state. None of the tested users has the root role. */
  #meets(state: AuthState, revision: number, { login, needs }: Attempt): boolean {
    const { user } = login!;
    return needs.every((need) => {
      if ("user" in need) return need.user === user;
      if ("role" in need) return state.users.get(user)?.roles.includes(need.role) === true;
      if ("range" in need) return mayAccess(state, user, need.access, need.range);
      const keys = this.cluster.ledger.keysAt(revision, USER_PREFIX);
      return keys.every(({ key, lease }) => lease !== need.lease || mayAccess(state, user, need.access, { key }));
    });
  }

  /**
   * Returns one revision for each set of keys that the call's lease may have had when its permissions were checked.
   * There can be several, because the lease's keys may change while the call is in flight.
   */
  #revisionsOf({ needs, revision: first }: Attempt): number[] {
    const { ledger } = this.cluster;
    const revisions = [first];
    if (!needs.some((need) => "lease" in need)) return revisions;
    for (let revision = first + 1; revision <= ledger.revision; revision++) {
      if (ledger.change(revision)?.events.some(({ key }) => key.startsWith(USER_PREFIX))) revisions.push(revision);
    }
    return revisions;
  }

  #mustKnow(at: SimNode, login: Login, sentMs: number): boolean {
    const { nowMs } = this.sim.time;
    const { atMs, stores } = this.#logins.get(indexOf(login))!;
    const isInTime = nowMs - sentMs < WAITS_FOR_LOGIN_MS && nowMs - atMs < TOKEN_LASTS_MS;
    return isInTime && stores.has(at.member.state.store) && isValid(this.latest, login);
  }

  /** Returns the last state that satisfies `isEarly`, and all later states. */
  #from(isEarly: (state: AuthState) => boolean): AuthState[] {
    return this.#states.slice(Math.max(0, this.#states.findLastIndex(isEarly)));
  }

  #applied(request: AppliedRequest): void {
    if (request.op === RaftOp.Authenticate) {
      const stores = new WeakSet(this.cluster.runningNodes().map((node) => node.member.state.store));
      this.#logins.set(request.index, { atMs: this.sim.time.nowMs, stores });
    }
    const state = this.#changed(request, null);
    if (state === null) return;
    this.#states.push(state);
    this.#compare(request.node, state);
    this.sim.count("authChanges");
    this.cluster.trigger(request.node, "users change");
  }

  /**
   * Applies a request to the model, and checks that the member's result `error` matches. Returns the new state, or null
   * if the request is not a user or role change.
   */
  #changed(request: AppliedRequest, error: ErrorKind | null): AuthState | null {
    const { op, index, node } = request;
    const change = CHANGES[op];
    if (change === undefined) return null;
    const { isEnabled, users, roles } = this.latest;
    const sinceMs = this.sim.time.nowMs;
    const state = { index, sinceMs, isEnabled, users: new Map(users), roles: new Map(roles) };
    const expected = change(state, request);
    if (expected === error) return state;
    const detail = `${node.name} ends entry ${index} with ${error ?? "success"}, expected ${expected ?? "success"}`;
    this.fail("changes of users and roles are rejected as by the model", detail);
  }

  /**
   * Compares the users and roles of the first member that applied the entry with the reference model. equal-state.ts
   * compares all other members, and restarted members, with that first member.
   */
  #compare({ member, name }: SimNode, { users, roles, index }: AuthState): void {
    const { auth } = member.state;
    const grantsOf = (role: string): unknown =>
      auth
        .permissionsOfRole(role)!
        .map(({ key, rangeEnd, permType }) => ({ key: textOf(key), end: textOf(rangeEnd), permType }));
    const own = JSON.stringify([
      Array.from(auth.users(), (user) => [user, auth.rolesOf(user)]),
      Array.from(auth.roles(), (role) => [role, grantsOf(role)]),
    ]);
    const expected = JSON.stringify([
      [...users.keys()].sort().map((user) => [user, users.get(user)!.roles]),
      [...roles.keys()].sort().map((role) => [role, roles.get(role)]),
    ]);
    if (own !== expected)
      this.fail("users and roles are the model's", `${name} has ${own} after entry ${index}, expected ${expected}`);
  }
}

function mayWriteAny({ users, roles }: AuthState, login: Login | null): boolean {
  const grants = users.get(login?.user ?? "")?.roles.flatMap((role) => roles.get(role) ?? []) ?? [];
  return grants.some(({ permType }) => permType !== PermissionType.READ);
}

function isValid({ users }: AuthState, login: Login): boolean {
  const user = users.get(login.user);
  return user !== undefined && user.passwordIndex < indexOf(login);
}

/** Returns the log index of a login. The auth token's suffix is the index of the entry before the login. */
function indexOf({ token }: Login): number {
  return Number(token.split(".")[1]) + 1;
}

/**
 * The simulated authentication and RBAC workload. It is active in some simulation runs, whatever their mix of faults.
 * An administrator enables authentication under load, and keeps changing two non-root users and their roles. These
 * users log in, and read, write and watch the keys under `user/`. In half of these runs a team meets its limits
 * (team-client.ts). All other simulated clients call as root.
 */

import { ERRORS, PermissionType } from "@quorate/api";
import { WatchRequest, WatchResponse } from "@quorate/api/messages";
import { type Actor, Checker, ClusterActor, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { writeIntervalMsOf } from "../engine/run-config.ts";
import { AppliedRequests } from "../oracles/applied-requests.ts";
import { type AuthState, ROOT } from "../oracles/auth-model.ts";
import { describeRange } from "../oracles/kv-formatting.ts";
import { type AccessDemand, type Attempt, type Login, Permissions } from "../oracles/permissions.ts";
import { GRANTS, ROLES, rangeOf, USERS, userCallOf } from "./auth-call-generator.ts";
import { bytesOfRange } from "./kv-request-codec.ts";
import { type CallResult, errorOf, type Reply, type RequestOf } from "./rpc-calls.ts";
import { TeamClient } from "./team-client.ts";

const TIMEOUT_MS = 8000;

export class AuthWorkload extends Checker<Cluster> implements Actor {
  protected readonly oracle = "permissions";

  constructor(cluster: Cluster) {
    super(cluster);
    const { prngs, config } = cluster.sim;
    const isAboutUsers = config.profile === "leases" || config.profile === "everything";
    if (!prngs.parameter("auth", isAboutUsers ? [true, false] : [true, false, false, false, false, false])) return;
    keepRootLoggedIn(cluster);
    // Skip a cluster that came from a disaster recovery (`era` above 0). It may already have users, while the checker's
    // model of the permissions starts with none.
    if (cluster.ledger.era > 0) return;
    const permissions = new Permissions(cluster, new AppliedRequests(cluster));
    const everyMs = writeIntervalMsOf(config) * prngs.parameter("users change every", [3, 8]);
    cluster.sim.every("admin", everyMs, (rng) => administer(cluster, permissions.latest, rng));
    // The non-root users use leases only in those simulation runs whose checkers wait for leases to expire.
    for (const name of USERS) new LimitedUser(name, cluster, permissions, isAboutUsers);
    if (prngs.parameter("limits", [true, false])) new TeamClient(cluster, permissions, isAboutUsers);
  }

  pendingForService(): PendingCondition | null {
    const rejecting = this.cluster.runningNodes().find((node) => rejectsRoot(this.cluster, node));
    if (rejecting === undefined) return null;
    return this.pending("every member accepts root's token after the faults heal", rejecting.name);
  }
}

function rejectsRoot(cluster: Cluster, node: SimNode): boolean {
  return node.member.state.auth.isEnabled && !isTokenKnown(cluster, cluster.calls.rootTokens.get(node) ?? "", node);
}

/**
 * True if both the member `at` and its leader know the auth token. The leader matters because a member forwards a
 * learner promotion to the leader with the caller's token.
 */
function isTokenKnown(cluster: Cluster, token: string, at: SimNode): boolean {
  const asked = cluster.runningNodes().filter((node) => node === at || node.id === at.member.consensus.leader);
  return asked.every(({ member }) => member.options.tokens.known(token) !== undefined);
}

/**
 * Keeps root logged in at every member. A member forgets root's token after a restart or a snapshot, for example, and
 * rejects calls until root has logged in again.
 */
function keepRootLoggedIn(cluster: Cluster): void {
  const { sim, calls } = cluster;
  const waitingAt = new Set<SimNode>();
  const logIn = (node: SimNode, at: SimNode): void => {
    waitingAt.add(node);
    calls.send(at, "Authenticate", { name: ROOT, password: ROOT }, 4 * sim.config.electionMs, ({ response }) => {
      waitingAt.delete(node);
      if (response === null) return;
      sim.trace.line(ROOT, () => `has logged in at ${at.name}`);
      calls.rootTokens.set(at, response.token);
    });
  };
  const poll = (): void => {
    sim.time.after(sim.config.heartbeatMs, poll);
    for (const at of cluster.runningNodes()) {
      if (!rejectsRoot(cluster, at) || waitingAt.has(at)) continue;
      // A learner accepts no logins, but learns the tokens of logins at other members from the Raft log.
      const known = [...calls.rootTokens.values()].find((token) => isTokenKnown(cluster, token, at));
      if (known !== undefined) calls.rootTokens.set(at, known);
      else logIn(at, at.member.isLearner ? (cluster.leader() ?? at) : at);
    }
  };
  poll();
}

/**
 * One step of the simulated administrator, who changes users and roles. It consults the reference model to choose
 * changes that usually succeed, and sends each change without waiting for the previous one.
 */
function administer(cluster: Cluster, { isEnabled, users, roles }: AuthState, rng: Prng): void {
  const at = rng.pickIfAny(cluster.runningNodes());
  if (at === null) return;
  const call = <Method extends string>(method: Method, request: RequestOf<Method>): void => {
    cluster.sim.trace.line("admin", () => `asks ${at.name}: ${method} ${JSON.stringify(request, keysAsText)}`);
    cluster.calls.send(at, method, request, TIMEOUT_MS, (reply) => {
      cluster.sim.trace.line("admin", () => `response from ${at.name} of ${method}: ${errorOf(reply) ?? "done"}`);
    });
  };
  const [name, role, password] = [rng.pick(USERS), rng.pick(ROLES), `p${rng.below(1000)}`];
  const keys = bytesOfRange(rng.pick(GRANTS));
  const { READ, WRITE, READWRITE } = PermissionType;
  const permType = rng.pick([READ, WRITE, READWRITE, READWRITE]);
  const grant = (): void => call("RoleGrantPermission", { name: role, perm: { ...keys, permType } });
  if (!isEnabled) {
    // Each of these auth setup requests depends on the request before it, which usually reaches the Raft log first.
    call("UserAdd", { name: ROOT, password: ROOT });
    call("UserGrantRole", { user: ROOT, role: ROOT });
    call("AuthEnable", {});
  } else if (!users.get(name)?.roles.includes(role)) {
    if (!users.has(name)) call("UserAdd", { name, password });
    if (!roles.has(role)) call("RoleAdd", { name: role });
    call("UserGrantRole", { user: name, role });
    grant();
  } else if (rng.oneIn(6)) {
    const backwards = { ...keys, rangeEnd: Buffer.from("a") };
    rng.pick([
      () => call("UserDelete", { name: rng.pick([ROOT, "nobody"]) }),
      () => call("UserRevokeRole", { name: rng.pick([ROOT, name]), role: ROOT }),
      () => call("UserGrantRole", { user: name, role: rng.pick([role, "none"]) }),
      () => call("RoleDelete", { role: rng.pick([ROOT, "none"]) }),
      () => call("RoleAdd", { name: role }),
      () => call("RoleGrantPermission", { name: role, perm: backwards }),
      () => call("RoleRevokePermission", { role, ...backwards }),
    ])();
  } else {
    const changePassword = (): void => call("UserChangePassword", { name, password });
    rng.pick([
      grant,
      grant,
      grant,
      grant,
      changePassword,
      changePassword,
      changePassword,
      () => call("RoleRevokePermission", { role, ...keys }),
      () => call("UserRevokeRole", { name, role }),
      () => call("UserDelete", { name }),
      () => call("RoleDelete", { role }),
    ])();
  }
}

class LimitedUser extends ClusterActor<Cluster> {
  readonly #name: string;
  readonly #permissions: Permissions;
  readonly #hasLeases: boolean;
  #login: Login | null = null;
  #formerLogin: Login | null = null;
  #password = "";
  #needsLogin = true;

  constructor(name: string, cluster: Cluster, permissions: Permissions, hasLeases: boolean) {
    super(cluster);
    this.#hasLeases = hasLeases;
    this.#name = name;
    this.#permissions = permissions;
    cluster.sim.every(name, 1.5 * writeIntervalMsOf(cluster.sim.config), (rng) => this.#step(rng));
  }

  /**
   * Performs this user's next random action. Returns false, which stops the user, once the cluster has been restored
   * from a backup. The user stops because the backup might contain any earlier set of users.
   */
  #step(rng: Prng): boolean {
    const served = this.cluster.runningNodes();
    const at = rng.pickIfAny(served);
    const newest = Math.max(...served.map(({ member }) => member.state.auth.revision));
    const lagging = served.find(({ member }) => member.state.auth.revision < newest);
    if (at !== null && this.#needsLogin && rng.oneIn(2)) this.#logIn(at, rng);
    else if (lagging !== undefined && rng.oneIn(2)) {
      // A member that has not yet applied an auth change may still accept an invalidated token.
      this.sim.coverage.reach("a user calls a member that has missed a change of users");
      this.#attempt(lagging, rng.pick([this.#login, this.#formerLogin]), rng);
    } else if (at !== null) this.#attempt(at, rng.oneIn(20) ? null : this.#login, rng);
    return this.cluster.ledger.era === 0;
  }

  #logIn(at: SimNode, rng: Prng): void {
    const { sim, calls, ledger } = this.cluster;
    const name = this.#name;
    const sentMs = sim.time.nowMs;
    if (!rng.oneIn(5)) this.#password = this.#permissions.latest.users.get(name)?.password ?? "none";
    const password = this.#password;
    const done = (result: Reply<"Authenticate">): void => {
      sim.trace.line(name, () => `logs in at ${at.name} with ${password}: ${errorOf(result) ?? "done"}`);
      if (ledger.era === 0) this.#permissions.loginAnswered(name, password, sentMs, errorOf(result));
      if (result.response === null) return;
      sim.count("logins");
      sim.coverage.reach("a limited user has logged in");
      this.#formerLogin = this.#login;
      this.#login = { user: name, password, token: result.response.token };
      this.#needsLogin = false;
    };
    calls.send(at, "Authenticate", { name, password }, TIMEOUT_MS, done, null);
  }

  #attempt(at: SimNode, login: Login | null, rng: Prng): void {
    if (rng.oneIn(8)) return this.#watch(at, login, rng);
    const call = userCallOf(rng, this.#hasLeases);
    const attempt = this.#begin(call, at, login);
    const done = ({ bytes, error }: CallResult): void => this.#answered(attempt, errorOf({ response: bytes, error }));
    this.cluster.calls.call(at, call.path, call.type, call.request, TIMEOUT_MS, done, login?.token ?? null);
  }

  /**
   * Watches a range for a few election timeouts, with the header that cancels the watch when the user loses permission.
   */
  #watch(at: SimNode, login: Login | null, rng: Prng): void {
    const { sim, calls, ledger } = this.cluster;
    const range = rangeOf(rng, true);
    const what = `watch ${describeRange(range)}`;
    const attempt = this.#begin({ what, needs: [{ access: "read", range }], isLocal: true }, at, login);
    const { process } = at;
    const call = calls.newCall(at, "/etcdserverpb.Watch/Watch", login?.token ?? null, { hasrights: "true" });
    call.onMessage = () => {
      const { created, canceled, cancelReason, events } = WatchResponse.decode(call.messages.pop()!);
      const denial = cancelReason.includes(ERRORS.PermissionDenied.message)
        ? ERRORS.PermissionDenied.message
        : cancelReason;
      if (created) sim.time.after(0, () => this.#answered(attempt, canceled ? denial : null));
      if (ledger.era === 0) for (const { kv } of events) this.#permissions.shown(attempt, kv!.modRevision);
      if (events.length > 0) sim.count("usersShown");
    };
    process.deliver(() => {
      if (at.state !== "up") return;
      at.machine.openStream(call.path, call).send(WatchRequest, { createRequest: bytesOfRange(range) });
      process.after(6 * sim.config.electionMs, () => call.cancel());
    });
  }

  #begin(demand: AccessDemand, at: SimNode, login: Login | null): Attempt {
    const { trace, time } = this.sim;
    const { backend, store } = at.member.state;
    trace.line(this.#name, () => `asks ${at.name}, with token ${login?.token ?? null}: ${demand.what}`);
    return { ...demand, login, at, sentMs: time.nowMs, appliedIndex: backend.appliedIndex, revision: store.revision };
  }

  #answered(attempt: Attempt, error: string | null): void {
    const { sim, ledger } = this.cluster;
    const { at, what, login } = attempt;
    sim.trace.line(this.#name, () => `response from ${at.name} of ${what}: ${error ?? "done"}`);
    if (ledger.era === 0) this.#permissions.answered(attempt, error);
    if (error === null && login !== null) sim.count("usersAllowed");
    if (error === ERRORS.PermissionDenied.message) sim.count("usersDenied");
    if (error === ERRORS.InvalidAuthToken.message && login === this.#login) this.#needsLogin = true;
  }
}

function keysAsText(this: Record<string, unknown>, name: string, value: unknown): unknown {
  return Buffer.isBuffer(this[name]) ? String(this[name]) : value;
}

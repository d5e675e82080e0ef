/**
 * A team whose role has limits, and which asks for more than they allow: bursts of puts, of grants and of watches. Root
 * sets the role up, and now and then suspends the team. oracles/limit-rules.ts checks the outcomes.
 */
import { ERRORS, encodeRoleSetting, LIMIT_NAMES, limitNamedIn, PermissionType, SUSPENDED_ROLE } from "@quorate/api";
import { WatchRequest } from "@quorate/api/messages";
import { ClusterActor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { writeIntervalMsOf } from "../engine/run-config.ts";
import { LimitRules, TEAM, TEAM_LEASES, TEAM_LIMITS, TEAM_PREFIX } from "../oracles/limit-rules.ts";
import type { Permissions } from "../oracles/permissions.ts";
import { errorOf, type RequestOf } from "./rpc-calls.ts";

const TIMEOUT_MS = 8000;
const KEYS = { key: Buffer.from(TEAM_PREFIX), rangeEnd: Buffer.from("team0") };
const PERMISSIONS = [
  { ...KEYS, permType: PermissionType.READWRITE },
  ...LIMIT_NAMES.map((name) => encodeRoleSetting({ kind: "limit", name, max: TEAM_LIMITS[name] })),
];

export class TeamClient extends ClusterActor<Cluster> {
  readonly #permissions: Permissions;
  readonly #rules: LimitRules;
  readonly #hasLeases: boolean;
  #token: string | null = null;
  #keyCount = 0;

  constructor(cluster: Cluster, permissions: Permissions, hasLeases: boolean) {
    super(cluster);
    this.#permissions = permissions;
    this.#rules = new LimitRules(cluster);
    this.#hasLeases = hasLeases;
    cluster.sim.every(TEAM, 2 * writeIntervalMsOf(cluster.sim.config), (rng) => this.#step(rng));
  }

  /** Returns false, which stops the team, once the cluster has been restored from a backup. */
  #step(rng: Prng): boolean {
    if (this.cluster.ledger.era > 0) return false;

    const nodes = this.cluster.runningNodes();
    for (const node of nodes) this.#rules.checkHoldings(node);

    const at = rng.pickIfAny(nodes);
    const { isEnabled, users } = this.#permissions.latest;
    const roles = users.get(TEAM)?.roles ?? [];
    const isSuspended = roles.includes(SUSPENDED_ROLE);
    if (at === null || !isEnabled) return true;

    if (!roles.includes(TEAM)) this.#setUp(at);
    else if (this.#token === null) this.#logIn(at);
    else if (isSuspended && rng.oneIn(2)) this.#asRoot(at, "UserRevokeRole", { name: TEAM, role: SUSPENDED_ROLE });
    else if (rng.oneIn(12)) this.#asRoot(at, "UserGrantRole", { user: TEAM, role: SUSPENDED_ROLE });
    else if (rng.oneIn(5)) this.#burst(at, "DeleteRange", [KEYS], () => {});
    else if (rng.oneIn(6)) this.#watch(at);
    else if (this.#hasLeases && rng.oneIn(3)) this.#grant(at, rng);
    else this.#put(at, rng);
    return true;
  }

  /** The user gets its role last, so that no member lets it write without knowing the limits. */
  #setUp(at: SimNode): void {
    const { users, roles } = this.#permissions.latest;
    if (users.has(TEAM) && roles.get(TEAM)?.length === PERMISSIONS.length) {
      this.#asRoot(at, "UserGrantRole", { user: TEAM, role: TEAM });
      return;
    }

    this.#asRoot(at, "UserAdd", { name: TEAM, password: TEAM });
    for (const name of [TEAM, SUSPENDED_ROLE]) this.#asRoot(at, "RoleAdd", { name });
    for (const perm of PERMISSIONS) this.#asRoot(at, "RoleGrantPermission", { name: TEAM, perm });
  }

  #asRoot<Method extends string>(at: SimNode, method: Method, request: RequestOf<Method>): void {
    this.cluster.calls.askerOf("admin", TIMEOUT_MS)(at, `${method} for the team`, method, request);
  }

  #logIn(at: SimNode): void {
    const request = { name: TEAM, password: TEAM };
    this.cluster.calls.askerOf(TEAM, TIMEOUT_MS)(at, "log in", "Authenticate", request, ({ response }) => {
      this.#token = response?.token ?? this.#token;
    });
  }

  #put(at: SimNode, rng: Prng): void {
    const keys = Array.from({ length: 1 + rng.below(8) }, () => TEAM_PREFIX + this.#keyCount++);
    const requests = keys.map((key) => ({ key: Buffer.from(key), value: Buffer.alloc(rng.pick([0, 40, 200]), "v") }));
    const { revision } = at.member.state.store;
    this.#burst(at, "Put", requests, (errors) => {
      this.#rules.putsAnswered(
        at,
        revision,
        keys.map((key, i) => ({ key, error: errors[i] ?? null })),
      );
    });
  }

  #grant(at: SimNode, rng: Prng): void {
    // A member that has yet to enable authentication grants a lease to anybody, and names no user.
    if (!at.member.state.auth.isEnabled) return;

    const first = rng.below(TEAM_LEASES.length);
    const requests = TEAM_LEASES.slice(first, first + 5).map((ID) => ({ ID, TTL: 5 }));
    this.#burst(at, "LeaseGrant", requests, (errors) => {
      this.#rules.grantsAnswered(at, errors.filter((error) => error === null).length);
    });
  }

  #watch(at: SimNode): void {
    const { process } = at;
    const call = this.cluster.calls.newCall(at, "/etcdserverpb.Watch/Watch", this.#token);
    process.deliver(() => {
      if (at.state !== "up") return;

      const stream = at.machine.openStream(call.path, call);
      for (let i = 0; i <= TEAM_LIMITS.watches; i++) stream.send(WatchRequest, { createRequest: KEYS });
      process.after(6 * this.sim.config.electionMs, () => call.cancel());
    });
  }

  /** Sends the requests together. `done` gets the error of each, or null, once all have ended. */
  #burst<Method extends string>(
    at: SimNode,
    method: Method,
    requests: readonly RequestOf<Method>[],
    done: (errors: readonly (string | null)[]) => void,
  ): void {
    const { auth } = at.member.state;
    const suspendedRevision = auth.rolesOf(TEAM)?.includes(SUSPENDED_ROLE) ? auth.revision : null;
    const isStillSuspended = (): boolean => auth === at.member.state.auth && auth.revision === suspendedRevision;
    const errors: (string | null)[] = [];
    let openCount = requests.length;

    const ended = (i: number, error: string | null): void => {
      this.sim.trace.line(TEAM, () => `response from ${at.name} of ${method} ${i}: ${error ?? "done"}`);
      if (this.cluster.ledger.era > 0) return;

      errors[i] = error;
      if (error === null && isStillSuspended()) this.#rules.servedWhileSuspended(at);
      if (error === ERRORS.InvalidAuthToken.message) this.#token = null;
      if (error !== null && limitNamedIn(error) !== undefined) this.sim.count("overLimit");

      openCount--;
      if (openCount === 0) done(errors);
    };
    this.sim.trace.line(TEAM, () => `asks ${at.name}: ${requests.length} times ${method}`);
    for (const [i, request] of requests.entries()) {
      this.cluster.calls.send(at, method, request, TIMEOUT_MS, (reply) => ended(i, errorOf(reply)), this.#token);
    }
  }
}

/**
 * The oracle that no lease ends early. It takes from the log when each lease began and ended, and holds against that what clients were
 * told. An answer to a grant or a renewal promises the TTL from the moment at which the request was sent, less the clocks' drift.
 *
 *   sent ────── answered                        promised until
 *    ├───────────────── TTL / (1 + drift) ───────────┤     a revocation that no client asked for may come from here on
 *
 * It also checks that keys go with their lease and with no other, and that a leader revokes only so many leases at once.
 */
import { RaftOp } from "@quorate/api";
import { LeaseCheckpointRequest, LeaseGrantRequest, LeaseRevokeRequest } from "@quorate/api/messages";
import type { Actor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { AppliedRequest, AppliedRequests } from "./applied-requests.ts";
import type { LeaderAvailability, Leadership } from "./leader-availability.ts";
import type { Change } from "./revision-ledger.ts";

/** A lease from its grant to its revocation. An id may have several lives. Times are the world's. */
export interface Lifetime {
  readonly id: bigint;
  readonly ttlMs: number;
  readonly grantedMs: number;
  readonly grantIndex: number;
  /** Infinite while it lives. */
  endedMs: number;
  /** The entry that revoked it; 0 while it lives. */
  endIndex: number;
  /** It was revoked without a client having asked for that. */
  hasExpired: boolean;
  promisedUntilMs: number;
  /** The latest checkpoint in the log; 0 for none. */
  checkpointSeconds: number;
  /** No leader that inherits the lease finds less recorded: its TTL, or its smallest checkpoint. */
  leastMs: number;
  readonly keys: Set<string>;
}

/** A leader looks for expired leases this often, and revokes at most so many each time. */
const SWEEP_MS = 500;
const EXPIRIES_PER_SWEEP = 500;
/** A leader that was replaced, or whose disk hangs, may not know for so many election timeouts that a client has revoked a lease. */
const UNAWARE_TIMEOUTS = 2;

export class LeaseLifetimes implements Actor {
  readonly living: Map<bigint, Lifetime> = new Map();
  readonly #cluster: Cluster;
  readonly #requests: AppliedRequests;
  readonly #leader: LeaderAvailability;
  readonly #lifetimes = new Map<bigint, Lifetime[]>();
  /** The leases that have expired, each with a time before which its leader cannot have found it due. */
  readonly #expired: { readonly dueMs: number; readonly lifetime: Lifetime }[] = [];
  /** For each id, how many revocations clients have sent that the log has not shown. */
  readonly #revokesSent = new Map<bigint, number>();
  readonly #leaseOfKey = new Map<string, Lifetime>();
  /** The latest entry that deleted keys, and the leases that they had. */
  #deleted: { index: number; leases: (Lifetime | undefined)[] } = { index: 0, leases: [] };

  constructor(cluster: Cluster, requests: AppliedRequests, leader: LeaderAvailability) {
    this.#cluster = cluster;
    this.#requests = requests;
    this.#leader = leader;
    requests.onApplied((request) => {
      if (request.op === RaftOp.LeaseGrant) this.#granted(request);
      else if (request.op === RaftOp.LeaseRevoke) this.#revoked(request);
      else if (request.op === RaftOp.LeaseCheckpoint) this.#checkpointed(request);
    });
    cluster.ledger.onChange((change) => this.#changed(change));
    leader.onPoll((leadership) => this.#checkClocks(leadership));
    leader.onPoll(() => this.#checkCheckpoints());
  }

  /** Call before a client sends a revocation. */
  revoking(id: bigint): void {
    this.#revokesSent.set(id, (this.#revokesSent.get(id) ?? 0) + 1);
  }

  /** The lives of an id that had not ended at this time. */
  since(id: bigint, sinceMs: number): Lifetime[] {
    return (this.#lifetimes.get(id) ?? []).filter((lifetime) => lifetime.endedMs >= sinceMs);
  }

  /** A grant or a renewal that was sent at `sentMs` has just been answered with this TTL. */
  promised(id: bigint, sentMs: number, ttlSeconds: number): void {
    if (!this.#requests.isFirstEra) return;
    const { electionMs, clockDrift } = this.#cluster.sim.config;
    const untilMs = sentMs + (ttlSeconds * 1000) / (1 + clockDrift);
    const lifetimes = this.since(id, sentMs - UNAWARE_TIMEOUTS * electionMs);
    const told = `lease ${id} was given ${ttlSeconds} s on a request of ${sentMs.toFixed(1)}`;
    if (lifetimes.length === 0) throw this.#violation("only a lease that lives is renewed", told);
    // If the id had several lives meanwhile, the answer may be about any of them.
    if (lifetimes.length > 1) return;
    const lifetime = lifetimes[0]!;
    if (lifetime.ttlMs !== ttlSeconds * 1000) throw this.#violation("a lease has the TTL that it was granted", told);
    lifetime.promisedUntilMs = Math.max(lifetime.promisedUntilMs, untilMs);
    this.#checkEnd(lifetime);
  }

  /** A request that was sent at `sentMs` has just been told that there is no such lease. */
  notFound(id: bigint, sentMs: number): void {
    const lifetime = this.living.get(id);
    if (lifetime === undefined || lifetime.grantedMs >= sentMs || !this.#requests.isFirstEra) return;
    const detail = `lease ${id} lives since ${lifetime.grantedMs.toFixed(1)}, the request is of ${sentMs.toFixed(1)}`;
    throw this.#violation("only a lease that is gone is not found", detail);
  }

  /** The oldest revision from which a time to live that is asked for now may be answered. A replaced leader may not know of its successor. */
  oldestLedRevision(): number {
    const leaders = this.#cluster.runningMembers().filter(({ member }) => member.consensus.isLeader);
    return Math.min(this.#cluster.ledger.revision, ...leaders.map(({ member }) => member.state.store.revision));
  }

  /** A request has just been told these keys of the lease. `oldestRevision` is {@link oldestLedRevision} when it was sent. */
  checkKeys(id: bigint, oldestRevision: number, keys: readonly string[]): void {
    if (!this.#requests.isFirstEra) return;
    const { ledger } = this.#cluster;
    const told = String(keys.toSorted());
    for (let revision = ledger.revision; revision >= oldestRevision; revision--) {
      const due = ledger.keysAt(revision).filter(({ lease }) => lease === id);
      if (String(due.map(({ key }) => key)) === told) return;
    }
    const detail = `lease ${id} is said to have [${told}], between revisions ${oldestRevision} and ${ledger.revision}`;
    throw this.#violation("a lease is said to have the keys that name it", detail);
  }

  /** A member has listed these leases. It answers from its own state, which may be old. */
  listed(ids: readonly bigint[]): void {
    const unknown = ids.find((id) => !this.#lifetimes.has(id));
    if (unknown === undefined || !this.#requests.isFirstEra) return;
    throw this.#violation("only leases that were granted are listed", `lease ${unknown}`);
  }

  /** More leases than one sweep may take need two sweeps, and none of those comes before the first of the leases is due. */
  verify(): void {
    const { config, verdict } = this.#cluster.sim;
    const expired = this.#expired;
    for (let last = EXPIRIES_PER_SWEEP; last < expired.length; last++) {
      const together = expired.slice(last - EXPIRIES_PER_SWEEP, last + 1);
      const dueMs = Math.min(...together.map((it) => Math.max(it.dueMs, it.lifetime.promisedUntilMs)));
      const tookMs = expired[last]!.lifetime.endedMs - dueMs;
      if (tookMs >= SWEEP_MS / (1 + config.clockDrift)) continue;
      const detail = `${EXPIRIES_PER_SWEEP + 1} leases are revoked within ${tookMs.toFixed(0)} ms of their time`;
      throw verdict.violate("bounds", "expired leases are revoked at a limited rate", detail);
    }
  }

  #granted({ decode, index }: AppliedRequest): void {
    const { ID: id, TTL } = decode(LeaseGrantRequest);
    const { time, config } = this.#cluster.sim;
    if (this.living.has(id)) throw this.#violation("an id names one lease at a time", `lease ${id} is granted twice`);
    // As in etcd, no lease is shorter than one and a half election timeouts, counted in whole heartbeats.
    const { heartbeatMs, electionMs } = config;
    const leastSeconds = Math.ceil((Math.floor((1.5 * electionMs) / heartbeatMs) * heartbeatMs) / 1000);
    const ttlMs = Math.max(TTL, leastSeconds) * 1000;
    const lifetime: Lifetime = {
      id,
      ttlMs,
      grantedMs: time.nowMs,
      grantIndex: index,
      endedMs: Number.POSITIVE_INFINITY,
      endIndex: 0,
      hasExpired: false,
      promisedUntilMs: 0,
      checkpointSeconds: 0,
      leastMs: ttlMs,
      keys: new Set(),
    };
    this.living.set(id, lifetime);
    this.#lifetimes.set(id, [...(this.#lifetimes.get(id) ?? []), lifetime]);
  }

  #revoked({ decode, index, node }: AppliedRequest): void {
    const { ID: id } = decode(LeaseRevokeRequest);
    const { sim } = this.#cluster;
    const lifetime = this.living.get(id);
    if (lifetime === undefined) throw this.#violation("only a lease that lives is revoked", `lease ${id}`);
    const revokesSent = this.#revokesSent.get(id) ?? 0;
    this.#revokesSent.set(id, Math.max(0, revokesSent - 1));
    this.living.delete(id);
    lifetime.endedMs = sim.time.nowMs;
    lifetime.endIndex = index;
    lifetime.hasExpired = revokesSent === 0;
    sim.trace.line(node.name, () => `lease ${id} ${lifetime.hasExpired ? "expires" : "is revoked"}`);
    sim.count(lifetime.hasExpired ? "leasesExpired" : "leasesRevoked");
    if (lifetime.hasExpired)
      this.#expired.push({ lifetime, dueMs: this.#earliestDueMs(lifetime, node.member.state.appliedTerm) });
    if (lifetime.hasExpired) this.#cluster.trigger(node, "lease expires");
    this.#checkEnd(lifetime);
    if (lifetime.keys.size > 0) {
      throw sim.verdict.violate(
        "no-lease-late",
        "keys go with their lease",
        `lease ${id} leaves ${[...lifetime.keys]}`,
      );
    }
    if (this.#deleted.index === index && this.#deleted.leases.some((each) => each !== lifetime)) {
      throw this.#violation("a lease takes only its own keys with it", `lease ${id}`);
    }
  }

  /** The leader of this term counts from the grant, or from an election timeout after its election if it has inherited the lease. */
  #earliestDueMs({ grantedMs, leastMs }: Lifetime, term: number): number {
    const { electionMs, clockDrift } = this.#cluster.sim.config;
    const electedMs = this.#leader.electedMs.get(term) ?? 0;
    if (grantedMs >= electedMs) return grantedMs + leastMs / (1 + clockDrift);
    return electedMs + (electionMs + leastMs) / (1 + clockDrift);
  }

  #checkpointed({ decode }: AppliedRequest): void {
    for (const { ID, remainingTTL } of decode(LeaseCheckpointRequest).checkpoints) {
      const lifetime = this.living.get(ID);
      if (lifetime === undefined) continue;
      lifetime.checkpointSeconds = remainingTTL;
      if (remainingTTL > 0) lifetime.leastMs = Math.min(lifetime.leastMs, remainingTTL * 1000);
    }
  }

  #changed({ index, events }: Change): void {
    if (!this.#requests.isFirstEra) return;
    this.#deleted = { index, leases: [] };
    for (const { key, state } of events) {
      const before = this.#leaseOfKey.get(key);
      before?.keys.delete(key);
      this.#leaseOfKey.delete(key);
      if (state === null) this.#deleted.leases.push(before);
      if (state === null || state.lease === 0n) continue;
      const lifetime = this.living.get(state.lease);
      if (lifetime === undefined) {
        const detail = `${key} is attached to lease ${state.lease}`;
        throw this.#cluster.sim.verdict.violate("no-lease-late", "no key hangs on a lease that is gone", detail);
      }
      lifetime.keys.add(key);
      this.#leaseOfKey.set(key, lifetime);
    }
  }

  /** A broken promise shows here also if the client renews the lease again before it would have expired. */
  #checkClocks({ node, term }: Leadership): void {
    const { sim } = this.#cluster;
    // A leader that has a successor knows nothing of that one's renewals, and cannot revoke a lease.
    if (this.#leader.highestTerm > term) return;
    const { consensus, state } = node.member;
    for (const { id, grantIndex, promisedUntilMs } of this.living.values()) {
      const seconds = state.lessor.timeToLive(id)?.remainingSeconds ?? null;
      if (seconds === null || consensus.appliedIndex < grantIndex) continue;
      const promisedMs = promisedUntilMs - sim.time.nowMs;
      // The seconds are rounded down.
      if (promisedMs <= 0 || (!state.lessor.isOverdue(id) && (seconds + 1) * 1000 >= promisedMs * node.clock.rate))
        continue;
      const detail = `${node.name} gives lease ${id} ${seconds} s, and ${(promisedMs / 1000).toFixed(1)} s are promised`;
      throw this.#violation("the leader gives every lease the time that was promised", detail);
    }
  }

  /** The next leader may begin at any time, with the checkpoint and an election timeout. */
  #checkCheckpoints(): void {
    const { time, config } = this.#cluster.sim;
    for (const { id, checkpointSeconds, promisedUntilMs } of this.living.values()) {
      const givenMs = (checkpointSeconds * 1000 + config.electionMs) / (1 + config.clockDrift);
      if (checkpointSeconds === 0 || time.nowMs + givenMs >= promisedUntilMs) continue;
      const detail = `lease ${id} has ${checkpointSeconds} s recorded, and is promised until ${promisedUntilMs.toFixed(1)}`;
      throw this.#violation("a checkpoint leaves a lease the time that was promised", detail);
    }
  }

  #checkEnd({ id, hasExpired, endedMs, promisedUntilMs }: Lifetime): void {
    if (!hasExpired || endedMs >= promisedUntilMs) return;
    const detail = `lease ${id} expired at ${endedMs.toFixed(1)}, and was promised until ${promisedUntilMs.toFixed(1)}`;
    throw this.#violation("no lease expires before its TTL has run", detail);
  }

  #violation(rule: string, detail: string): Error {
    return this.#cluster.sim.verdict.violate("no-lease-early", rule, detail);
  }
}

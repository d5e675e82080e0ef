/**
 * Checks that no lease expires early. It reads each lease's grant and revocation from the Raft log, and compares them
 * with the responses to clients. A response to a grant or renewal guarantees the TTL from the time the request was
 * sent, reduced by clock drift.
 *
 *   sent ────── response                        guaranteed until
 *    ├───────────────── TTL / (1 + drift) ───────────┤     the lease may expire from here on
 *
 * It also checks that a revocation deletes exactly the lease's keys, and that a leader limits the rate of expiries.
 */

import { RaftOp } from "@quorate/api";
import { LeaseCheckpointRequest, LeaseGrantRequest, LeaseRevokeRequest } from "@quorate/api/messages";
import { type Actor, Checker } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { AppliedRequest, AppliedRequests } from "./applied-requests.ts";
import type { LeaderAvailability, Leadership } from "./leader-availability.ts";
import type { Change } from "./revision-ledger.ts";

/** A lease from its grant to its revocation. A reused ID has several lifetimes. All times are simulated time. */
export interface Lifetime {
  readonly id: bigint;
  readonly ttlMs: number;
  readonly grantedMs: number;
  readonly grantIndex: number;
  /** The time of the revocation. Infinite while the lease exists. */
  endedMs: number;
  /** The index of the entry that revoked the lease. 0 while the lease exists. */
  endIndex: number;
  /** True if the lease was revoked without any client requesting it. */
  hasExpired: boolean;
  promisedUntilMs: number;
  /** The remaining TTL in the latest checkpoint in the log, or 0 if there is none. */
  checkpointSeconds: number;
  /** The shortest TTL that a new leader can find recorded for the lease: its granted TTL or its smallest checkpoint. */
  leastMs: number;
  readonly keys: Set<string>;
}

/** A leader scans for expired leases at this interval, and revokes at most EXPIRIES_PER_SWEEP each time. */
const SWEEP_MS = 500;
const EXPIRIES_PER_SWEEP = 500;
/**
 * The time, in election timeouts, for which a leader might be unaware that a client has revoked a lease. This happens
 * to a deposed leader, and to a leader whose disk hangs.
 */
const UNAWARE_TIMEOUTS = 2;

export class LeaseLifetimes extends Checker<Cluster> implements Actor {
  protected readonly oracle = "no-lease-early";
  readonly living: Map<bigint, Lifetime> = new Map();
  readonly #leader: LeaderAvailability;
  readonly #lifetimes = new Map<bigint, Lifetime[]>();
  /** The expired leases, each with the earliest time at which its leader could have considered it expired. */
  readonly #expired: { readonly dueMs: number; readonly lifetime: Lifetime }[] = [];
  /** For each lease ID, the number of revocations that clients have sent and that have not appeared in the log. */
  readonly #revokesSent = new Map<bigint, number>();
  readonly #leaseOfKey = new Map<string, Lifetime>();
  /** The latest entry that deleted keys, and the leases that those keys were attached to. */
  #deleted: { index: number; leases: (Lifetime | undefined)[] } = { index: 0, leases: [] };

  constructor(cluster: Cluster, requests: AppliedRequests, leader: LeaderAvailability) {
    super(cluster);
    this.#leader = leader;
    requests.onApplied.push((request) => {
      if (request.op === RaftOp.LeaseGrant) this.#granted(request);
      else if (request.op === RaftOp.LeaseRevoke) this.#revoked(request);
      else if (request.op === RaftOp.LeaseCheckpoint) this.#checkpointed(request);
    });
    cluster.ledger.onChange((change) => this.#changed(change));
    leader.onPoll.push((leadership) => this.#checkClocks(leadership));
    leader.onPoll.push(() => this.#checkCheckpoints());
  }

  /** Call before a client sends a revocation. */
  revoking(id: bigint): void {
    this.#revokesSent.set(id, (this.#revokesSent.get(id) ?? 0) + 1);
  }

  /** Returns the lifetimes of a lease ID that had not been revoked by `sinceMs`. */
  since(id: bigint, sinceMs: number): Lifetime[] {
    return (this.#lifetimes.get(id) ?? []).filter((lifetime) => lifetime.endedMs >= sinceMs);
  }

  /** Records that a lease grant or renewal sent at `sentMs` has just succeeded with this TTL. */
  promised(id: bigint, sentMs: number, ttlSeconds: number): void {
    if (this.cluster.ledger.era > 0) return;
    const { electionMs, clockDrift } = this.sim.config;
    const untilMs = sentMs + (ttlSeconds * 1000) / (1 + clockDrift);
    const lifetimes = this.since(id, sentMs - UNAWARE_TIMEOUTS * electionMs);
    const actual = `lease ${id} was given ${ttlSeconds} s on a request of ${sentMs.toFixed(1)}`;
    if (lifetimes.length === 0) this.fail("only an existing lease is renewed", actual);
    // If the lease ID was granted more than once since the request was sent, the response may refer to any of those
    // leases, so record nothing.
    if (lifetimes.length > 1) return;
    const lifetime = lifetimes[0]!;
    if (lifetime.ttlMs !== ttlSeconds * 1000) this.fail("a lease has the TTL that it was granted", actual);
    lifetime.promisedUntilMs = Math.max(lifetime.promisedUntilMs, untilMs);
    this.#checkEnd(lifetime);
  }

  /** Checks a "lease not found" response to a request sent at `sentMs`. */
  notFound(id: bigint, sentMs: number): void {
    const lifetime = this.living.get(id);
    if (lifetime === undefined || lifetime.grantedMs >= sentMs || this.cluster.ledger.era > 0) return;
    const detail = `lease ${id} lives since ${lifetime.grantedMs.toFixed(1)}, the request is of ${sentMs.toFixed(1)}`;
    this.fail("only a lease that is gone is not found", detail);
  }

  /**
   * Returns the oldest revision that the response to a lease TTL query is allowed to reflect, if the query is sent now.
   * That revision might be older than the current one, because a deposed leader might not know of its successor yet.
   */
  oldestLedRevision(): number {
    const leaders = this.cluster.runningMembers().filter(({ member }) => member.consensus.isLeader);
    return Math.min(this.cluster.ledger.revision, ...leaders.map(({ member }) => member.state.store.revision));
  }

  /**
   * Checks the attached keys in a TTL response. `oldestRevision` is the value of {@link oldestLedRevision} when the
   * request was sent.
   */
  checkKeys(id: bigint, oldestRevision: number, keys: readonly string[]): void {
    if (this.cluster.ledger.era > 0) return;
    const { ledger } = this.cluster;
    const actual = String(keys.toSorted());
    for (let revision = ledger.revision; revision >= oldestRevision; revision--) {
      const expected = ledger.keysAt(revision).filter(({ lease }) => lease === id);
      if (String(expected.map(({ key }) => key)) === actual) return;
    }
    const detail = `lease ${id} is said to have [${actual}], between revisions ${oldestRevision} and ${ledger.revision}`;
    this.fail("a TTL response lists exactly the lease's keys", detail);
  }

  /** Checks a LeaseLeases response. A member serves it from its local state, which may be stale. */
  listed(ids: readonly bigint[]): void {
    const unknown = ids.find((id) => !this.#lifetimes.has(id));
    if (unknown === undefined || this.cluster.ledger.era > 0) return;
    this.fail("only leases that were granted are listed", `lease ${unknown}`);
  }

  /**
   * Checks the rate limit on lease expiries. The leader revokes a limited number of leases in each periodic scan. If
   * more leases than that expire, revoking them must take two scans. Both scans must come after the first of those
   * leases is due.
   */
  verify(): void {
    const { config } = this.sim;
    const expired = this.#expired;
    for (let last = EXPIRIES_PER_SWEEP; last < expired.length; last++) {
      const together = expired.slice(last - EXPIRIES_PER_SWEEP, last + 1);
      const dueMs = Math.min(...together.map((it) => Math.max(it.dueMs, it.lifetime.promisedUntilMs)));
      const tookMs = expired[last]!.lifetime.endedMs - dueMs;
      if (tookMs >= SWEEP_MS / (1 + config.clockDrift)) continue;
      const detail = `${EXPIRIES_PER_SWEEP + 1} leases are revoked within ${tookMs.toFixed(0)} ms of their time`;
      this.fail("expired leases are revoked at a limited rate", detail, "bounds");
    }
  }

  #granted({ decode, index }: AppliedRequest): void {
    const { ID: id, TTL } = decode(LeaseGrantRequest);
    const { time, config } = this.sim;
    if (this.living.has(id)) this.fail("an id names one lease at a time", `lease ${id} is granted twice`);
    // As in etcd, the minimum TTL is one and a half election timeouts, counted in whole heartbeats.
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

  #revoked({ decode, index, node, isFromLeader }: AppliedRequest): void {
    const { ID: id } = decode(LeaseRevokeRequest);
    const { sim } = this.cluster;
    const lifetime = this.living.get(id);
    if (lifetime === undefined) this.fail("only an existing lease is revoked", `lease ${id}`);
    const revokesSent = this.#revokesSent.get(id) ?? 0;
    if (!isFromLeader) this.#revokesSent.set(id, Math.max(0, revokesSent - 1));
    this.living.delete(id);
    lifetime.endedMs = sim.time.nowMs;
    lifetime.endIndex = index;
    lifetime.hasExpired = isFromLeader || revokesSent === 0;
    sim.trace.line(node.name, () => `lease ${id} ${lifetime.hasExpired ? "expires" : "is revoked"}`);
    sim.count(lifetime.hasExpired ? "leasesExpired" : "leasesRevoked");
    // The rate limit applies to the leader. The auth workload revokes leases without calling `revoking`.
    if (isFromLeader)
      this.#expired.push({ lifetime, dueMs: this.#earliestDueMs(lifetime, node.member.state.appliedTerm) });
    if (lifetime.hasExpired) this.cluster.trigger(node, "lease expires");
    this.#checkEnd(lifetime);
    if (lifetime.keys.size > 0) {
      this.fail("keys are deleted with their lease", `lease ${id} leaves ${[...lifetime.keys]}`, "no-lease-late");
    }
    if (this.#deleted.index === index && this.#deleted.leases.some((each) => each !== lifetime)) {
      this.fail("a revocation deletes only the lease's own keys", `lease ${id}`);
    }
  }

  /**
   * Returns the earliest time at which this term's leader may expire the lease. The TTL counts from the grant or, for a
   * lease granted under an earlier leader, from one election timeout after this leader's election.
   */
  #earliestDueMs({ grantedMs, leastMs }: Lifetime, term: number): number {
    const { electionMs, clockDrift } = this.sim.config;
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
    if (this.cluster.ledger.era > 0) return;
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
        this.fail("no key is attached to a revoked lease", detail, "no-lease-late");
      }
      lifetime.keys.add(key);
      this.#leaseOfKey.set(key, lifetime);
    }
  }

  /**
   * Checks that each lease's remaining TTL on the leader covers the time guaranteed to the client. This detects a
   * too-early deadline even if the client renews the lease before it would expire.
   */
  #checkClocks({ node, term }: Leadership): void {
    // Skip a deposed leader: it does not see the new leader's renewals, and cannot revoke a lease.
    if (this.#leader.highestTerm > term) return;
    const { consensus, state } = node.member;
    for (const { id, grantIndex, promisedUntilMs } of this.living.values()) {
      const seconds = state.lessor.timeToLive(id)?.remainingSeconds ?? null;
      if (seconds === null || consensus.appliedIndex < grantIndex) continue;
      const promisedMs = promisedUntilMs - this.sim.time.nowMs;
      // Add one second, because the remaining TTL is rounded down.
      if (promisedMs <= 0 || (!state.lessor.isOverdue(id) && (seconds + 1) * 1000 >= promisedMs * node.clock.rate))
        continue;
      const detail = `${node.name} gives lease ${id} ${seconds} s, and ${(promisedMs / 1000).toFixed(1)} s are promised`;
      this.fail("the leader gives every lease the time that was promised", detail);
    }
  }

  /**
   * Checks that each lease checkpoint covers the time guaranteed to the client. A new leader may take over at any
   * moment, and gives a lease its checkpointed TTL plus one election timeout.
   */
  #checkCheckpoints(): void {
    const { time, config } = this.sim;
    for (const { id, checkpointSeconds, promisedUntilMs } of this.living.values()) {
      const givenMs = (checkpointSeconds * 1000 + config.electionMs) / (1 + config.clockDrift);
      if (checkpointSeconds === 0 || time.nowMs + givenMs >= promisedUntilMs) continue;
      const detail = `lease ${id} has ${checkpointSeconds} s recorded, and is promised until ${promisedUntilMs.toFixed(1)}`;
      this.fail("a checkpoint leaves a lease the time that was promised", detail);
    }
  }

  #checkEnd({ id, hasExpired, endedMs, promisedUntilMs }: Lifetime): void {
    if (!hasExpired || endedMs >= promisedUntilMs) return;
    const detail = `lease ${id} expired at ${endedMs.toFixed(1)}, and was promised until ${promisedUntilMs.toFixed(1)}`;
    this.fail("no lease expires before its TTL has run", detail);
  }
}

/**
 * A simulated client that acquires a lock or campaigns in an election, using the server's Lock and Election services
 * and its own lease. It sometimes gives up waiting. While it believes it holds the lock, it makes writes that are
 * guarded by its fencing token. It does so even after a pause, during which it may have lost the lock without noticing.
 *
 *   no lease ─▶ idle ── Lock, Campaign ──▶ waiting ──▶ holding ── Unlock, Resign ──▶ idle
 */

import { CompareResult, CompareTarget, ERRORS } from "@quorate/api";
import { type Init, LeaderRequest, LeaderResponse, type ResignRequest } from "@quorate/api/messages";
import { type Actor, ClusterActor, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { AWAITED_TTL_SECONDS } from "../oracles/lease-deadlines.ts";
import { ELECTION, FENCED, LOCK, type LockQueues } from "../oracles/lock-queues.ts";
import { keyStateOf, textOf } from "../oracles/revision-ledger.ts";
import { LeaseCalls, type LeaseOracles } from "./lease-calls.ts";
import type { Asker, Reply } from "./rpc-calls.ts";

export interface LockClientOptions {
  readonly name: string;
  readonly queue: typeof LOCK | typeof ELECTION;
  readonly everyMs: number;
  /**
   * If true, the client resigns its election leadership quickly, campaigns again with the same session, and then
   * resends the old Resign request, like a delayed retry.
   */
  readonly resignsEarly?: boolean;
}

interface Holding {
  readonly key: string;
  readonly token: number;
  readonly lease: bigint;
}

const TIMEOUT_MS = 8000;
/** A timeout that is longer than any run. */
const NO_TIMEOUT_MS = 1e9;

export class LockClient extends ClusterActor<Cluster> implements Actor {
  readonly #queues: LockQueues;
  readonly #name: string;
  readonly #queue: string;
  readonly #ask: Asker;
  readonly #leases: LeaseCalls;
  readonly #resignsEarly: boolean;
  #lease: bigint | null = null;
  #isGranting = false;
  #isWaiting = false;
  /**
   * `#holding` is the lock or election leadership that the client believes it holds. `#former` is the one that the
   * client held before.
   */
  #holding: Holding | null = null;
  #former: Holding | null = null;
  #keepsUntilMs = 0;
  #pausedUntilMs = 0;
  #stopObserving: () => void = () => {};

  constructor(cluster: Cluster, oracles: LeaseOracles, queues: LockQueues, options: LockClientOptions) {
    super(cluster);
    this.#queues = queues;
    this.#name = options.name;
    this.#queue = options.queue;
    this.#resignsEarly = options.resignsEarly ?? false;
    const ask = cluster.calls.askerOf(options.name, TIMEOUT_MS);
    // A restore voids the responses that are still under way.
    this.#ask = (at, what, method, request, done, timeoutMs) =>
      ask(at, what, method, request, (...outcome) => cluster.ledger.era === 0 && done?.(...outcome), timeoutMs);
    this.#leases = new LeaseCalls(options.name, cluster, oracles);
    this.#leases.onNotFound = (id) => {
      if (this.#lease === id) this.#lease = null;
    };
    cluster.sim.every(options.name, options.everyMs, (rng) => this.#step(rng));
  }

  pendingForQuiescence(): PendingCondition | null {
    if (!this.#isWaiting || this.cluster.ledger.era > 0) return null;
    return { oracle: "one-holder", rule: "waiters get the lock or an error in the end", detail: this.#name };
  }

  #step(rng: Prng): void {
    const { sim, ledger } = this.cluster;
    const at = rng.pickIfAny(this.cluster.runningNodes());
    if (at === null || sim.time.nowMs < this.#pausedUntilMs || ledger.era > 0) return;
    const lease = this.#lease;
    if (rng.oneIn(10)) this.#leases.closeStream();
    if (lease !== null && rng.oneIn(2)) this.#leases.renew(lease, at);
    if (this.#queue === ELECTION && rng.oneIn(6)) this.#queryLeader(at, rng);
    else if (this.#holding !== null) this.#hold(at, this.#holding, rng);
    else if (this.#isWaiting) {
      if (lease === null || !rng.oneIn(5)) return;
      sim.coverage.reach("a waiter ends its session");
      this.#leases.revoke(at, lease);
    } else if (lease === null) this.#grant(at, rng);
    else this.#acquire(rng.oneIn(3) ? at : (this.cluster.leader() ?? at), lease, rng);
  }

  #grant(at: SimNode, rng: Prng): void {
    if (this.#isGranting) return;
    this.#isGranting = true;
    this.#leases.grant(at, 0n, rng.pick([2, AWAITED_TTL_SECONDS, AWAITED_TTL_SECONDS]), (id) => {
      this.#isGranting = false;
      this.#lease = id;
    });
  }

  #acquire(at: SimNode, lease: bigint, rng: Prng): void {
    const { time, config } = this.sim;
    const { process } = at;
    const name = Buffer.from(this.#queue);
    const wait = this.#queues.waiting(`${this.#queue}/${lease.toString(16)}`, at);
    const timeoutMs = rng.oneIn(2) ? rng.between(0, 2 * config.electionMs) : NO_TIMEOUT_MS;
    const pauseMs = this.#resignsEarly ? 0 : rng.pick([0, 5000, 5000]);
    const keepMs = this.#resignsEarly ? 0 : rng.pick([0, 0, 5000]);
    const ended = ({ response, error }: Reply<"Lock" | "Campaign">): void => {
      this.#isWaiting = false;
      wait.endedMs = time.nowMs;
      if (response === null) {
        // A call to a paused member counts as "failed", not "gave up": the member may still grant the lock before it
        // notices the client's cancellation.
        wait.outcome = error === null && !process.isEnded && !process.isSuspended ? "gave up" : "failed";
        if (wait.outcome === "gave up") this.sim.count("waitersGaveUp");
        if (error?.message === ERRORS.LeaseNotFound.message) this.#leases.onNotFound(lease);
        if (error === null) this.#pausedUntilMs = time.nowMs + pauseMs;
        return;
      }
      wait.outcome = "holds";
      const { key, rev } = "key" in response ? { ...response, rev: null } : response.leader!;
      // The Lock response has no fencing token. A real program would read the key to get it.
      const token = this.#queues.checkHolder(textOf(key), rev, wait.sentMs);
      this.#holding = { key: wait.key, token, lease };
      this.#keepsUntilMs = time.nowMs + keepMs;
      this.sim.count("locksHeld");
      if (this.#resignsEarly && this.#former?.key === wait.key) this.#release(at, this.#former);
    };
    this.#isWaiting = true;
    this.#ask(
      at,
      `wait with ${wait.key}`,
      this.#queue === LOCK ? "Lock" : "Campaign",
      { name, lease },
      ended,
      timeoutMs,
    );
  }

  #hold(at: SimNode, holding: Holding, rng: Prng): void {
    const { time, trace } = this.sim;
    const choice = this.#resignsEarly ? 9 : rng.below(10);
    if (choice < 3) this.#write(at, holding);
    else if (choice < 4) {
      const forMs = rng.between(2000, 8000);
      trace.line(this.#name, () => `pauses for ${forMs.toFixed(0)} ms with token ${holding.token}`);
      this.#pausedUntilMs = time.nowMs + forMs;
    } else if (choice < 6 && this.#former !== null) {
      if (this.#queue === ELECTION && rng.oneIn(2)) this.#release(at, this.#former);
      else this.#write(at, this.#former);
    } else if (choice < 7 && this.#queue === ELECTION) {
      const request = { leader: leaderKeyOf(holding), value: Buffer.from(`v${rng.below(1000)}`) };
      this.#ask(at, `proclaim ${request.value}`, "Proclaim", request, ({ response }, sentMs) => {
        if (response !== null) this.#queues.checkHolder(holding.key, holding.token, sentMs);
      });
    } else if (time.nowMs >= this.#keepsUntilMs) {
      this.#former = holding;
      this.#holding = null;
      this.#release(at, holding);
    }
  }

  #write(at: SimNode, { key, token }: Holding): void {
    const request = {
      compare: [
        { result: CompareResult.EQUAL, target: CompareTarget.CREATE, key: Buffer.from(key), createRevision: token },
      ],
      success: [{ requestPut: { key: Buffer.from(FENCED + this.#queue), value: Buffer.from(`${token}`) } }],
    };
    this.#ask(at, `write with token ${token}`, "Txn", request, ({ response }) => {
      if (response !== null) this.sim.count(response.succeeded ? "fencedWrites" : "fencedOff");
    });
  }

  #release(at: SimNode, holding: Holding): void {
    const { key, token } = holding;
    const what = `release ${key} with token ${token}`;
    this.#queues.releasing(this.#queue === LOCK ? key : token);
    if (this.#queue === LOCK) this.#ask(at, what, "Unlock", { key: Buffer.from(key) });
    else this.#ask(at, what, "Resign", { leader: leaderKeyOf(holding) });
  }

  /** Queries the election's current leader, or starts to observe the election. */
  #queryLeader(at: SimNode, rng: Prng): void {
    const { sim, calls, ledger } = this.cluster;
    const request = { name: Buffer.from(ELECTION) };
    if (rng.oneIn(2)) {
      this.#ask(at, "name the leader", "Leader", request, ({ response, error }, sentMs) => {
        const kv = response?.kv;
        if (kv !== undefined) this.#queues.checkHolder(textOf(kv.key), kv.createRevision, sentMs);
        else if (error?.message === ERRORS.ElectionNoLeader.message) this.#queues.checkNoHolder(ELECTION, sentMs);
      });
      return;
    }
    const { process } = at;
    const call = calls.newCall(at, "/v3electionpb.Election/Observe");
    let token = 0;
    call.onMessage = () => {
      const leader = keyStateOf(LeaderResponse.decode(call.messages.pop()!).kv!);
      sim.trace.line(
        this.#name,
        () => `observes at ${at.name}: ${leader.key} leads with token ${leader.createRevision}`,
      );
      if (ledger.era === 0) this.#queues.observed(leader, token);
      token = leader.createRevision;
      sim.count("leadersObserved");
    };
    this.#stopObserving();
    this.#stopObserving = () => process.deliver(() => call.cancel());
    process.deliver(() => {
      if (at.state === "up") at.machine.send(call.path, LeaderRequest, request, call);
    });
  }
}

function leaderKeyOf({ key, token, lease }: Holding): Init<ResignRequest>["leader"] & object {
  return { name: Buffer.from(ELECTION), key: Buffer.from(key), rev: token, lease };
}

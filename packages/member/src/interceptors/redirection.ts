/**
 * Sends the clients of an unfit member to the other members (decision 0021). etcd's Go client repeats even a write at its
 * next endpoint after {@link UNFIT_REFUSAL}, so **a request that may have been proposed must never get that error**.
 * It is given only before a method runs, and to streams that change nothing or are safe to repeat.
 *
 *   writes, linearizable reads, leases, locks    refused
 *   watches                                      refused, and open ones are ended
 *   logins                                       refused, unless the client insists
 *   keep-alives                                  forwarded. The stream ends if a renewal hangs, unless the client insists
 *   everything else                              served, so that an operator can look at the member and repair it
 *
 * Go's client may need several attempts to move a keep-alive stream, for which a lease of 10 s leaves little time. It
 * reopens that stream unnoticed, so a member that is cut off ends it even before the member is unfit.
 *
 * A starved member is late even with its refusals. So it also drains the connections of Go's clients, and the server
 * keeps their next ones from becoming ready (`RpcServerOptions.isShedding`).
 *
 * A client that comes back again and again has no other endpoint, and would lose its leases if it were never served.
 */
import { KNOWS_UNFIT, UNFIT_REFUSAL, UNFIT_REFUSALS_MAX } from "@quorate/api";
import type { Clock, Random } from "@quorate/platform";
import { NO_NODE } from "@quorate/raft";
import type { ServerCall } from "@quorate/rpc";
import type { Consensus } from "../consensus/consensus.ts";
import type { MemberCounters } from "../counters/member-counters.ts";
import type { Fitness } from "../fitness/fitness.ts";
import { abortWith } from "../responses/respond.ts";
import { requiresLeader } from "./leader-waits.ts";
import { hasBound } from "./staleness-tracker.ts";

interface RedirectionDeps {
  readonly fitness: Pick<Fitness, "isBecomingUnfit" | "isRedirecting" | "isShedding" | "report" | "timeoutMs">;
  readonly consensus: Pick<Consensus, "leader">;
  readonly counters: Pick<MemberCounters, "requestsRedirected">;
  readonly leaderRequests: ReadonlySet<PendingLeaderRequest>;
  readonly clock: Clock;
  readonly random: Random;
  readonly flush: () => void;
}

/** A request that a follower has forwarded to the leader's peer port. */
export interface PendingLeaderRequest {
  /** The monotonic time of its first attempt. */
  readonly startedMs: number;
  /** The keep-alive stream that waits for it, if any. */
  readonly keepAlive: ServerCall | undefined;
}

/** How an unfit member treats a method. */
export type RedirectRule = "serve" | "refuse" | "watch" | "login" | "keep-alive";

/** The metadata that etcd's Go client sends with every call. */
export const CLIENT_API_VERSION = "client-api-version";

const REFUSED_SERVICES = /^\/(etcdserverpb\.(KV|Lease)|v3lockpb\.Lock|v3electionpb\.Election)\//;

export function redirectRuleOf(path: string): RedirectRule {
  if (path === "/etcdserverpb.Lease/LeaseKeepAlive") return "keep-alive";
  if (path === "/etcdserverpb.Watch/Watch" || path === "/v3electionpb.Election/Observe") return "watch";
  if (path === "/etcdserverpb.Auth/Authenticate") return "login";
  // Quorate's client chooses its member by this call, which goes through Raft.
  if (path === "/etcdserverpb.Auth/AuthStatus") return "refuse";
  return REFUSED_SERVICES.test(path) ? "refuse" : "serve";
}

/** A renewal hangs after this share of the election timeout. Go's client needs another 500 ms to try the next member. */
const RENEWAL_SHARE = 0.1;

/**
 * Go's client has one rotation for all calls, and each prompt refusal moves it on toward this member again. With two
 * endpoints, a reopened stream would always come back. So after ending such a stream, a member postpones the
 * refusals on its connection for a little longer than that client takes to reopen it.
 */
const KEEP_ALIVE_REOPENING_MS = 550;
const WATCH_REOPENING_MS = 150;
const KEPT_CALLS_MAX = 2;
/** Further calls on one connection are refused at once. */
const POSTPONED_CALLS_MAX = 10_000;

export class Redirection {
  readonly #deps: RedirectionDeps;
  readonly #watches = new Set<ServerCall>();
  readonly #logins: Insistence;
  readonly #keepAlives: Insistence;
  readonly #reopenedWatches: Insistence;
  /** The keep-alive streams whose clients have insisted. */
  readonly #tolerated = new WeakSet<ServerCall>();
  /** The calls that are to be refused at `untilMs`, by connection. */
  readonly #postponed = new Map<ServerCall["connection"], { readonly untilMs: number; readonly calls: ServerCall[] }>();
  #prunedMs = 0;

  constructor(deps: RedirectionDeps) {
    this.#deps = deps;
    this.#logins = new Insistence(deps.clock, 2 * deps.fitness.timeoutMs);
    this.#keepAlives = new Insistence(deps.clock, 2 * deps.fitness.timeoutMs);
    this.#reopenedWatches = new Insistence(deps.clock, 2 * deps.fitness.timeoutMs);
  }

  /** Call before a method runs, except for a serializable read. Returns false if the call is refused. Hot path. */
  admits(rule: RedirectRule, call: ServerCall): boolean {
    // A watch with a staleness bound has said for itself how long it wants to stay.
    if (rule === "serve" || (rule === "watch" && hasBound(call))) return true;

    const { fitness } = this.#deps;
    const leavesEarly = fitness.isBecomingUnfit && isGoClient(call) && opensKeepAlive(rule, call);
    if (!fitness.isRedirecting && !leavesEarly) {
      if (rule === "watch") this.#watches.add(call);
      return true;
    }

    // Waiting for a leader here would use up the time in which the client can still renew its leases elsewhere.
    const wouldAwaitLeader = !this.#hasLeader && requiresLeader(call);
    if (rule === "keep-alive" && !wouldAwaitLeader) return true;

    if (rule === "login" && this.#hasLeader && !this.#isDiskSlow) {
      const insists = this.#logins.count(call);
      if (insists) return true;
    }

    const postponed = this.#postponed.get(call.connection);
    const hasRoom = postponed !== undefined && postponed.calls.length < POSTPONED_CALLS_MAX;
    if (rule === "keep-alive") this.#endKeepAlive(call);
    else if (rule === "watch") this.#refuseWatch(call);
    else if (rule === "refuse" && hasRoom) postponed.calls.push(call);
    else this.#refuse(call);
    return false;
  }

  /** Call once per heartbeat interval, after the member's fitness was judged. */
  tick(): void {
    const { clock, fitness, flush } = this.#deps;
    const nowMs = clock.monotonicMs();
    this.#refusePostponed(nowMs);
    if (fitness.isRedirecting) this.#endWatches();
    else this.#forgetEndedWatches(nowMs);

    if (!fitness.isRedirecting && !fitness.isBecomingUnfit) return;
    this.#endHangingKeepAlives(nowMs);
    flush();
  }

  stop(): void {
    this.#refusePostponed(Number.POSITIVE_INFINITY);
  }

  #endWatches(): void {
    for (const call of this.#watches) this.#refuse(call);
    this.#watches.clear();
  }

  #refuseWatch(call: ServerCall): void {
    this.#refuse(call);
    if (!isGoClient(call) || this.#postponed.has(call.connection)) return;

    const keepsReturning = this.#reopenedWatches.count(call);
    const untilMs = this.#deps.clock.monotonicMs() + WATCH_REOPENING_MS;
    if (keepsReturning) this.#postponed.set(call.connection, { untilMs, calls: [] });
  }

  #endHangingKeepAlives(nowMs: number): void {
    const { fitness, leaderRequests } = this.#deps;
    // Forwarding needs no disk.
    if (this.#hasLeader && this.#isDiskSlow) return;

    for (const { startedMs, keepAlive } of leaderRequests) {
      if (keepAlive === undefined || nowMs - startedMs < RENEWAL_SHARE * fitness.timeoutMs) continue;
      if (this.#hasLeader && this.#tolerated.has(keepAlive)) continue;
      if (!fitness.isRedirecting && !isGoClient(keepAlive)) continue;

      const insists = this.#keepAlives.count(keepAlive);
      if (insists && this.#hasLeader) this.#tolerated.add(keepAlive);
      else this.#endKeepAlive(keepAlive);
    }
  }

  #endKeepAlive(call: ServerCall): void {
    this.#refuse(call);
    if (!isGoClient(call)) return;

    // Under a steady load the rotation would advance equally far each time, so a random few calls wait for one more round.
    // They are the newest, and the oldest are never among them, so no call is kept twice.
    const earlier = this.#postponed.get(call.connection)?.calls ?? [];
    const keptCount = earlier.length < 2 * KEPT_CALLS_MAX ? 0 : this.#deps.random.below(KEPT_CALLS_MAX + 1);
    const calls = earlier.splice(earlier.length - keptCount);
    for (const each of earlier) this.#refuse(each);

    this.#postponed.set(call.connection, { untilMs: this.#deps.clock.monotonicMs() + KEEP_ALIVE_REOPENING_MS, calls });
  }

  #refusePostponed(nowMs: number): void {
    for (const [connection, { untilMs, calls }] of this.#postponed) {
      if (nowMs < untilMs) continue;

      this.#postponed.delete(connection);
      for (const call of calls) this.#refuse(call);
      this.#deps.flush();
    }
  }

  #forgetEndedWatches(nowMs: number): void {
    if (nowMs - this.#prunedMs < this.#deps.fitness.timeoutMs) return;

    this.#prunedMs = nowMs;
    for (const call of this.#watches) {
      if (!call.isOpen) this.#watches.delete(call);
    }
  }

  #refuse(call: ServerCall): void {
    if (!call.isOpen) return;

    // A call that requires a leader has asked to be told when there is none. That error is also the only one after which
    // Quorate's client up to 1.2.0 repeats a write elsewhere.
    const knowsRefusal = isGoClient(call) || call.metadata(KNOWS_UNFIT) !== undefined;
    const hasGivenUpOnLeader = !this.#hasLeader && this.#deps.fitness.isRedirecting;
    const expectsNoLeader = requiresLeader(call) && (hasGivenUpOnLeader || !knowsRefusal);

    const isShed = this.#deps.fitness.isShedding && isGoClient(call);
    if (isShed) call.connection.drain?.();

    this.#deps.counters.requestsRedirected++;
    if (expectsNoLeader) abortWith(call, "NoLeader");
    else abortWith(call, "NoLeader", UNFIT_REFUSAL);

    // A stream's status queues behind its unsent messages, which a starved member takes many seconds to send.
    if (isShed) call.cutOff();
  }

  get #hasLeader(): boolean {
    return this.#deps.consensus.leader !== NO_NODE;
  }

  get #isDiskSlow(): boolean {
    return this.#deps.fitness.report.cause === "disk";
  }
}

/** With a password, Go's client logs in before each stream, and passes on that the stream requires a leader. */
function opensKeepAlive(rule: RedirectRule, call: ServerCall): boolean {
  return rule === "keep-alive" || (rule === "login" && requiresLeader(call));
}

function isGoClient(call: ServerCall): boolean {
  return call.metadata(CLIENT_API_VERSION) !== undefined;
}

/** Counts the refusals in a row on each connection. */
class Insistence {
  readonly #clock: Clock;
  readonly #memoryMs: number;
  readonly #refusals = new WeakMap<ServerCall["connection"], { readonly count: number; readonly lastMs: number }>();

  /** Refusals are in a row if they are at most `memoryMs` apart. */
  constructor(clock: Clock, memoryMs: number) {
    this.#clock = clock;
    this.#memoryMs = memoryMs;
  }

  /** Counts a call that is about to be refused. Returns true, and resets the count, if the client insists. */
  count({ connection }: ServerCall): boolean {
    const nowMs = this.#clock.monotonicMs();
    const last = this.#refusals.get(connection);
    const earlierCount = last !== undefined && nowMs - last.lastMs <= this.#memoryMs ? last.count : 0;

    const insists = earlierCount >= UNFIT_REFUSALS_MAX;
    this.#refusals.set(connection, { count: insists ? 0 : earlierCount + 1, lastMs: nowMs });
    return insists;
  }
}

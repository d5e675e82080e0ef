/**
 * Sends the clients of an unfit member to the other members (decision 0021), by two rules:
 *
 * 1. **A client that is known to move on is refused**, and its watches are ended. Quorate's client says that it will, until it
 *    insists. etcd's Go client shows it (departure-detector.ts). Patroni moves when a connection breaks.
 * 2. **Any other client is served** as etcd would serve it, and is told to reconnect now and then. Behind a load balancer, that
 *    leads it to another member.
 *
 * Both clients repeat even a write after {@link UNFIT_REFUSAL}, so **a request that may have been proposed must never get that
 * error**. It is given only before a method runs, and to streams that change nothing or are safe to repeat.
 */
import { KNOWS_UNFIT, UNFIT_REFUSAL, UNFIT_REFUSALS_MAX } from "@quorate/api";
import { crc32c } from "@quorate/crc32c";
import { type Clock, NO_BYTES } from "@quorate/platform";
import { NO_NODE } from "@quorate/raft";
import type { ServerCall, ServerPeer } from "@quorate/rpc";
import type { Consensus } from "../consensus/consensus.ts";
import type { MemberCounters } from "../counters/member-counters.ts";
import type { Fitness } from "../fitness/fitness.ts";
import { abortWith } from "../responses/respond.ts";
import { DepartureDetector } from "./departure-detector.ts";
import { requiresLeader } from "./leader-waits.ts";
import { hasBound } from "./staleness-tracker.ts";

interface RedirectionDeps {
  readonly fitness: Pick<Fitness, "isRedirecting" | "isStalled" | "timeoutMs">;
  readonly consensus: Pick<Consensus, "leader">;
  readonly counters: Pick<MemberCounters, "requestsRedirected">;
  readonly clock: Clock;
  readonly flush: () => void;
}

/**
 * What a method is to an unfit member.
 *
 *   local        always served, so that an operator can look at the member and repair it
 *   request      a unary call that needs the cluster
 *   greeting     a request by which Quorate's client chooses its member
 *   listing      a read whose response is a stream
 *   watch        a stream that the client resumes
 *   keep-alive   the same, but it needs only the link to the leader
 */
export type MethodClass = "local" | "request" | "greeting" | "listing" | "watch" | "keep-alive";

/** The metadata that etcd's Go client sends with every call. */
export const CLIENT_API_VERSION = "client-api-version";

const METHOD_CLASSES: Readonly<Record<string, MethodClass>> = {
  "/etcdserverpb.Auth/AuthStatus": "greeting",
  "/etcdserverpb.Auth/Authenticate": "greeting",
  "/etcdserverpb.KV/RangeStream": "listing",
  "/etcdserverpb.Watch/Watch": "watch",
  "/etcdserverpb.Lease/LeaseKeepAlive": "keep-alive",
  // No client is known to resume this stream.
  "/v3electionpb.Election/Observe": "local",
};
const REQUEST_SERVICES = /^\/(etcdserverpb\.(KV|Lease)|v3lockpb\.Lock|v3electionpb\.Election)\//;

export function methodClassOf(path: string): MethodClass {
  return METHOD_CLASSES[path] ?? (REQUEST_SERVICES.test(path) ? "request" : "local");
}

/** The first round of reconnections leaves time for the departure detectors. The unit is the election timeout. */
const FIRST_ROUND_TIMEOUTS = 0.5;
/** A balancer may need a while to notice. The intervals double, because clients with one endpoint reconnect in vain. */
const ROUND_TIMEOUTS_MIN = 2;
const ROUND_TIMEOUTS_MAX = 32;

/** The time for which a member is unfit. */
interface Episode {
  readonly sinceMs: number;
  /** Connections that are older than the last round are told to reconnect. */
  lastRoundMs: number;
  nextRoundMs: number;
  readonly detectors: WeakMap<ServerPeer, DepartureDetector>;
  /** The greetings of Quorate's client on each connection since the last round. */
  greetingCounts: WeakMap<ServerPeer, number>;
}

export class Redirection {
  readonly #deps: RedirectionDeps;
  /** The open streams that their clients would resume elsewhere. */
  readonly #streams = new Set<ServerCall>();
  #episode: Episode | null = null;
  #prunedMs = 0;

  constructor(deps: RedirectionDeps) {
    this.#deps = deps;
  }

  /** Call before a method runs, except for a serializable read. Returns false if the call is refused. Hot path. */
  admits(method: MethodClass, call: ServerCall, buffer: Uint8Array = NO_BYTES, start = 0, end = 0): boolean {
    // A watch with a staleness bound has said for itself how long it wants to stay.
    if (method === "local" || (method === "watch" && hasBound(call))) return true;

    const episode = this.#deps.fitness.isRedirecting ? this.#episode : null;
    if (episode !== null) {
      if (this.#refuses(episode, method, call, buffer.subarray(start, end))) {
        this.#refuse(call, method);
        return false;
      }
      if (!isOwnClient(call) && isDueToReconnect(call, episode)) call.connection.drain?.();
    }

    if (isResumed(method, call)) this.#streams.add(call);
    return true;
  }

  /** Call once per heartbeat interval, after the member's fitness was judged. */
  tick(): void {
    const { clock, fitness, flush } = this.#deps;
    const nowMs = clock.monotonicMs();
    this.#forgetEndedStreams(nowMs);
    if (!fitness.isRedirecting) {
      this.#episode = null;
      return;
    }

    this.#episode ??= {
      sinceMs: nowMs,
      lastRoundMs: Number.NEGATIVE_INFINITY,
      nextRoundMs: nowMs + FIRST_ROUND_TIMEOUTS * fitness.timeoutMs,
      detectors: new WeakMap(),
      greetingCounts: new WeakMap(),
    };
    if (nowMs >= this.#episode.nextRoundMs) this.#beginRound(this.#episode, nowMs);
    this.#endStreams(this.#episode, nowMs);
    flush();
  }

  #refuses(episode: Episode, method: MethodClass, call: ServerCall, request: Uint8Array): boolean {
    const { connection } = call;
    const nowMs = this.#deps.clock.monotonicMs();

    if (isOwnClient(call)) {
      if (method === "greeting") episode.greetingCounts.set(connection, greetingCountOf(call, episode) + 1);
      return method !== "keep-alive" && this.#hasLeft(episode, call, nowMs);
    }
    // A stalled member may still forward keep-alives, and Patroni sends nothing else that would make it move.
    if (isPatroni(call))
      return method === "keep-alive" && this.#deps.fitness.isStalled && isDueToReconnect(call, episode);
    if (!isGoClient(call)) return false;

    // Go's client repeats a listing only once, and a keep-alive only after 500 ms. So neither can be a probe.
    if (method === "listing" || method === "keep-alive") return this.#hasLeft(episode, call, nowMs);

    const detector = episode.detectors.get(connection) ?? new DepartureDetector();
    episode.detectors.set(connection, detector);
    const fingerprint = crc32c(request, crc32c(Buffer.from(call.path)));
    return detector.refuses({ fingerprint, remainingMs: call.deadlineMs - nowMs }, nowMs);
  }

  /** True if the client is better off with a refusal. */
  #hasLeft(episode: Episode, call: ServerCall, nowMs: number): boolean {
    if (!isOwnClient(call)) return episode.detectors.get(call.connection)?.hasLeft(nowMs) ?? false;

    // Quorate's client repeats a refused call until its deadline, which is the best that a stalled member can offer.
    const insists = greetingCountOf(call, episode) > UNFIT_REFUSALS_MAX;
    return !insists || this.#deps.fitness.isStalled;
  }

  #beginRound(episode: Episode, nowMs: number): void {
    const { timeoutMs } = this.#deps.fitness;
    const intervalMs = Math.max(nowMs - episode.sinceMs, ROUND_TIMEOUTS_MIN * timeoutMs);
    episode.lastRoundMs = nowMs;
    episode.nextRoundMs = nowMs + Math.min(intervalMs, ROUND_TIMEOUTS_MAX * timeoutMs);
    // Quorate's client reconnects after a refusal.
    episode.greetingCounts = new WeakMap();
  }

  #endStreams(episode: Episode, nowMs: number): void {
    for (const call of this.#streams) {
      if (!this.#hasLeft(episode, call, nowMs)) {
        // The client may have no other endpoint, and a slow stream is better than one that is interrupted.
        if (!this.#deps.fitness.isStalled || !isDueToReconnect(call, episode)) continue;
        call.connection.drain?.();
      }
      this.#streams.delete(call);
      this.#refuse(call, "watch");
    }
  }

  #forgetEndedStreams(nowMs: number): void {
    if (nowMs - this.#prunedMs < this.#deps.fitness.timeoutMs) return;

    this.#prunedMs = nowMs;
    for (const call of this.#streams) {
      if (!call.isOpen) this.#streams.delete(call);
    }
  }

  #refuse(call: ServerCall, method: MethodClass): void {
    if (!call.isOpen) return;

    this.#deps.counters.requestsRedirected++;
    if (isOwnClient(call)) {
      // "No leader" says more. But after a greeting it would make the client wait here for an election.
      const lacksLeader = method !== "greeting" && this.#deps.consensus.leader === NO_NODE && requiresLeader(call);
      abortWith(call, "NoLeader", lacksLeader ? undefined : UNFIT_REFUSAL);
    } else if (method === "request" || method === "greeting") abortWith(call, "NoLeader", UNFIT_REFUSAL);
    else endStream(call, method);
  }
}

/**
 * Go's client has one rotation for all calls, and each refusal moves it on toward this member again. A stream that it reopens
 * after a pause would therefore come back, with two endpoints every time. But gRPC repeats a new stream that is reset at
 * once, at the next endpoint. A reset also overtakes the unsent messages, which a starved member takes seconds to send.
 *
 * Patroni logs an error for a watch that is reset, and quietly reopens one that has ended.
 */
function endStream(call: ServerCall, method: MethodClass): void {
  const { owner } = call;
  call.owner = null;
  if (method === "watch" && isPatroni(call)) call.end();
  else call.cutOff();
  owner?.cancelled(call, "cancelled");
}

/** Quorate's client moves its keep-alives by itself, and needs them forwarded while it finds no other member. */
function isResumed(method: MethodClass, call: ServerCall): boolean {
  if (method === "watch") return isGoClient(call) || isOwnClient(call) || isPatroni(call);
  return method === "keep-alive" && isGoClient(call);
}

function isDueToReconnect({ connection }: ServerCall, { lastRoundMs }: Episode): boolean {
  return connection.openedMs !== undefined && connection.openedMs < lastRoundMs;
}

function greetingCountOf({ connection }: ServerCall, { greetingCounts }: Episode): number {
  return greetingCounts.get(connection) ?? 0;
}

function isOwnClient(call: ServerCall): boolean {
  return call.metadata(KNOWS_UNFIT) !== undefined;
}

function isGoClient(call: ServerCall): boolean {
  return call.metadata(CLIENT_API_VERSION) !== undefined;
}

function isPatroni(call: ServerCall): boolean {
  return call.metadata("grpcgateway-user-agent")?.startsWith("Patroni/") === true;
}

/**
 * The interceptors that every call passes before its method runs. They wrap all methods in one place, so that no method
 * can miss one:
 *
 * 1. a learner serves only serializable ranges and the few methods marked for it in the method table, such as Status,
 *    unless it was started as an observer. It first makes sure that it has not been promoted (promotion-waits.ts);
 * 2. the metadata `client-api-version` must be valid UTF-8; calls are counted by it ({@link ClientVersions});
 * 3. a call with the metadata `hasleader: true` waits for an election in progress, and is rejected if there is still no
 *    leader (leader-waits.ts). Such a stream also fails later, after three election timeouts without a leader
 *    ({@link LeaderMonitor});
 * 4. an expensive listing waits until an event-loop turn has time for it (responses/request-scheduler.ts);
 * 5. while auth is on, the caller must be authorized for the method (auth-interceptor.ts);
 * 6. a read or watch with a staleness bound waits until the member's data is within the bound (bounded-staleness.ts).
 *
 * Before all that, a member whose files are gone rejects every call that saving a snapshot does not need, an unfit member
 * sends clients to the others (redirection.ts), and a request that has waited too long is refused (overload.ts).
 *
 * The order and the error messages are etcd's. On a leader, the first three cost one comparison and one counter
 * increment.
 */

import {
  DEPTH_IN_ENTRY,
  decodeTxnRequest,
  METHODS_BY_PATH,
  RangeView,
  RequestRejection,
  txnPartsMax,
} from "@quorate/api";
import { FILES_GONE } from "@quorate/health";
import { isReadOnlyTxn, isSerializableTxn } from "@quorate/mvcc";
import { NO_BYTES, nullOnError } from "@quorate/platform";
import { MalformedMessage, TooManyValues } from "@quorate/protobuf";
import { NO_NODE } from "@quorate/raft";
import { type Method, type ServerCall, StatusCode, type StreamHandler } from "@quorate/rpc";
import type { Counter } from "../counters/instruments.ts";
import type { MemberView } from "../member-view.ts";
import { abortWith, failWith } from "../responses/respond.ts";
import { AuthInterceptor, REJECTED_STREAM } from "./auth-interceptor.ts";
import { Authenticator } from "./authenticator.ts";
import { BoundedReads } from "./bounded-staleness.ts";
import { requiresLeader } from "./leader-waits.ts";
import { waitLimitMs } from "./overload.ts";
import { PromotionWaits } from "./promotion-waits.ts";
import { CLIENT_API_VERSION, methodClassOf } from "./redirection.ts";
import type { Handler } from "./unary-method.ts";
import { scheduled } from "./unary-method.ts";

const STATUS = "/etcdserverpb.Maintenance/Status";
const AUTHENTICATE = "/etcdserverpb.Auth/Authenticate";
const RANGE = "/etcdserverpb.KV/Range";
const RANGE_STREAM = "/etcdserverpb.KV/RangeStream";
const TXN = "/etcdserverpb.KV/Txn";
/**
 * The methods that are always expensive. They always go through the request scheduler, which limits the time spent on
 * them per event-loop turn. For key reads, kv-reads.ts decides per request.
 */
const LISTS: ReadonlySet<string> = new Set([
  "/etcdserverpb.Lease/LeaseLeases",
  "/etcdserverpb.Lease/LeaseTimeToLive",
  "/etcdserverpb.Cluster/MemberList",
  "/etcdserverpb.Maintenance/Hash",
  "/etcdserverpb.Maintenance/HashKV",
  STATUS,
]);

/** The methods that a member still serves when its files are gone. A failed health check would get it restarted. */
const WITHOUT_FILES: ReadonlySet<string> = new Set([
  "/grpc.health.v1.Health/Check",
  "/etcdserverpb.Maintenance/Snapshot",
  AUTHENTICATE,
  "/etcdserverpb.Cluster/MemberList",
  STATUS,
]);

export interface AdmissionOptions {
  /** Creates the metric counters for calls by client API version. */
  readonly clientRequests: ClientRequestCounter;
  /** If true, a learner serves the wrapped methods just as a voter does. Default false. */
  readonly isForLearners?: boolean;
  /**
   * If true, the client's limits on data staleness in the gRPC metadata are ignored. Used for methods that are called
   * in-process on behalf of a client's call. Default false.
   */
  readonly ignoresBounds?: boolean;
  /**
   * If true, an unfit member serves the wrapped methods too. Required for in-process calls, because an earlier one for the
   * same client's call may have been proposed. Default false.
   */
  readonly ignoresFitness?: boolean;
}

/** Wraps the interceptors around all methods. */
export function withInterceptors(
  member: MemberView,
  options: AdmissionOptions,
  methods: readonly [string, Method][],
): [string, Method][] {
  const admission = new Admission(member, options);
  const authInterceptor = new AuthInterceptor(member);
  const bounds = options.ignoresBounds === true ? null : new BoundedReads(member, authInterceptor);
  return methods.map(([path, method]) => {
    const guarded = authInterceptor.guard(path, bounds?.guard(path, method) ?? method);
    return [path, admission.guard(path, LISTS.has(path) ? scheduled(member, guarded) : guarded)];
  });
}

class Admission {
  readonly #member: MemberView;
  readonly #monitor: LeaderMonitor;
  readonly #promotionWaits: PromotionWaits;
  readonly #clients: ClientVersions;
  readonly #range = new RangeView();
  readonly #isForLearners: boolean;
  readonly #ignoresFitness: boolean;

  constructor(member: MemberView, { clientRequests, isForLearners = false, ignoresFitness = false }: AdmissionOptions) {
    this.#member = member;
    this.#isForLearners = isForLearners;
    this.#ignoresFitness = ignoresFitness;
    this.#clients = new ClientVersions(clientRequests);
    this.#monitor = new LeaderMonitor(member);
    this.#promotionWaits = new PromotionWaits(member);
  }

  guard(path: string, method: Method): Method {
    const { fitness, redirection } = this.#member;
    const methodClass = this.#ignoresFitness ? "local" : methodClassOf(path);
    if (method.kind === "stream") {
      const open = (call: ServerCall): StreamHandler => {
        if (!this.#admitsStream(call)) return REJECTED_STREAM;
        return this.#lacksLeader(call) ? openLater(this.#member.leaderWaits, call, method.open) : method.open(call);
      };
      return {
        kind: "stream",
        open: (call) => {
          if (this.#member.areFilesGone && this.#rejectsWithoutFiles(path, call)) return REJECTED_STREAM;
          if (!redirection.admits(methodClass, call)) return REJECTED_STREAM;
          return this.#needsPromotion(path) ? openLater(this.#promotionWaits, call, open) : open(call);
        },
      };
    }
    const isUnary = method.kind === "unary";
    const handle = (call: ServerCall, buffer: Uint8Array, start: number, end: number): void => {
      if (!(isUnary ? this.#isCounted(call, "unary") : this.#admitsStream(call))) return;
      if (this.#lacksLeader(call) && !(this.#member.areFilesGone && path === AUTHENTICATE))
        handleLater(this.#member.leaderWaits, call, buffer.subarray(start, end), method.handle);
      else method.handle(call, buffer, start, end);
    };
    return {
      kind: method.kind,
      handle: (call, buffer, start, end) => {
        if (this.#member.areFilesGone && this.#rejectsWithoutFiles(path, call)) return;

        const staysHere = fitness.isRedirecting && this.#isSerializable(path, buffer, start, end);
        if (!staysHere && !redirection.admits(methodClass, call, buffer, start, end)) return;
        if (methodClass !== "local" && this.#hasWaitedTooLong(call)) return this.#shed(call);

        if (this.#needsPromotion(path) && !(path === RANGE && this.#isSerializable(path, buffer, start, end))) {
          handleLater(this.#promotionWaits, call, buffer.subarray(start, end), handle);
        } else handle(call, buffer, start, end);
      },
    };
  }

  /** Hot path: the clock is read only for a connection that the member is behind with. */
  #hasWaitedTooLong(call: ServerCall): boolean {
    const { backlogMs = 0 } = call.connection;
    return backlogMs > 0 && backlogMs > waitLimitMs(call, this.#member.options.clock.monotonicMs());
  }

  #shed(call: ServerCall): void {
    this.#member.counters.requestsShed++;
    failWith(call, "TooManyRequests");
  }

  #rejectsWithoutFiles(path: string, call: ServerCall): boolean {
    // This error tells clients that nothing was applied, and that another member may accept the call.
    if (!WITHOUT_FILES.has(path)) failWith(call, "NoLeader");
    // The status would wait in vain for the entry of a login at another member.
    else if (path === STATUS && !new Authenticator(this.#member).identify(call))
      call.fail(StatusCode.Unavailable, FILES_GONE);
    else return false;
    return true;
  }

  /** True if this member is a learner that may not serve the method. Hot path: a leader cannot be a learner. */
  #needsPromotion(path: string): boolean {
    const member = this.#member;
    if (member.consensus.isLeader || !member.isLearner) return false;
    return !member.isObserver && !this.#isForLearners && !isServedByLearners(path);
  }

  #admitsStream(call: ServerCall): boolean {
    if (!this.#isCounted(call, "stream")) return false;
    if (requiresLeader(call)) this.#monitor.watch(call);
    return true;
  }

  /** Counts the call by client API version. Rejects the call and returns false if the version is not valid UTF-8. */
  #isCounted(call: ServerCall, type: CallType): boolean {
    const isText = this.#clients.admits(call, type);
    if (!isText) failWith(call, "InvalidClientApiVersion");
    return isText;
  }

  #lacksLeader(call: ServerCall): boolean {
    return this.#member.consensus.leader === NO_NODE && requiresLeader(call);
  }

  /** True for a serializable read, and for a malformed range or transaction, which the method itself rejects. */
  #isSerializable(path: string, buffer: Uint8Array, start: number, end: number): boolean {
    try {
      if (path === TXN) {
        const partsMax = txnPartsMax(this.#member.options.maxTxnOps);
        const { txn } = decodeTxnRequest(buffer, start, end, DEPTH_IN_ENTRY, partsMax);
        return isReadOnlyTxn(txn) && isSerializableTxn(txn);
      }
      if (path !== RANGE && path !== RANGE_STREAM) return false;

      this.#range.decode(buffer, start, end);
      return this.#range.serializable;
    } catch (error) {
      if (error instanceof MalformedMessage || error instanceof TooManyValues || error instanceof RequestRejection)
        return true;
      throw error;
    }
  }
}

/** Where calls wait: for a leader, or for this learner's promotion. */
type Waits = Pick<PromotionWaits, "hold">;

function handleLater(waits: Waits, call: ServerCall, request: Uint8Array, handle: Handler["handle"]): void {
  waits.hold(call, request, (copy) => handle(call, copy, 0, copy.length));
}

/** Opens the stream when its wait is over. The client's messages are paused until then, so that they keep their order. */
function openLater(waits: Waits, call: ServerCall, open: (call: ServerCall) => StreamHandler): StreamHandler {
  let handler = REJECTED_STREAM;
  call.pauseMessages();
  waits.hold(call, NO_BYTES, () => {
    handler = open(call);
    call.resumeMessages();
  });
  return {
    message: (_call, buffer, start, end) => handler.message(call, buffer, start, end),
    halfClosed: () => handler.halfClosed(call),
  };
}

function isServedByLearners(path: string): boolean {
  return METHODS_BY_PATH.get(path)!.learner === "served";
}

export type CallType = "unary" | "stream";

/** Creates the counter of one time series. Called once per label combination. */
type ClientRequestCounter = (type: CallType, clientApiVersion: string) => Counter;

const UNKNOWN = "unknown";
const OTHER = "other";
/**
 * The maximum number of client API versions that get their own time series, per call type. Normally there is only one
 * version for each minor release that clients use.
 */
const VERSIONS_MAX = 64;
const VERSION_BYTES_MAX = 64;
const utf8 = new TextDecoder("utf-8", { fatal: true });

/**
 * Counts calls by their metadata `client-api-version`, so that operators can find clients that need an upgrade. As in
 * etcd, calls whose version is not valid UTF-8 are rejected.
 *
 * etcd creates a time series for every version that a client sends. Here the cardinality is limited to
 * {@link VERSIONS_MAX} per call type, and further versions are counted together, so that a client that invents versions
 * cannot exhaust the memory of this member or of the monitoring system.
 */
export class ClientVersions {
  readonly #makeCounter: ClientRequestCounter;
  /** The counters by raw version string, one character per byte. */
  readonly #counters: Readonly<Record<CallType, Map<string, Counter>>> = { unary: new Map(), stream: new Map() };

  constructor(makeCounter: ClientRequestCounter) {
    this.#makeCounter = makeCounter;
  }

  /**
   * Counts the call under its client API version. Returns false if that version is not valid UTF-8, in which case the
   * caller must reject the call. Hot path: one lookup, no allocation.
   */
  admits(call: ServerCall, type: CallType): boolean {
    const version = call.metadata(CLIENT_API_VERSION) ?? UNKNOWN;
    const counter = this.#counters[type].get(version) ?? this.#firstOf(type, version);
    counter?.add();
    return counter !== null;
  }

  /**
   * Creates the counter for a version that has none yet. Returns the shared "other" counter instead if the limit on the
   * number of versions is reached, or if the version string is too long. Returns null if the version is not valid
   * UTF-8.
   */
  #firstOf(type: CallType, version: string): Counter | null {
    const text = textOf(version);
    if (text === null) return null;
    const counters = this.#counters[type];
    if (counters.size < VERSIONS_MAX && version.length <= VERSION_BYTES_MAX) {
      const counter = this.#makeCounter(type, text);
      counters.set(version, counter);
      return counter;
    }
    // The shared "other" counter is created even though the limit on time series is reached, so there may be one series
    // more than the limit.
    const other = counters.get(OTHER) ?? this.#makeCounter(type, OTHER);
    counters.set(OTHER, other);
    return other;
  }
}

function textOf(version: string): string | null {
  return nullOnError(() => utf8.decode(Buffer.from(version, "latin1")));
}

const CHECKS_WITHOUT_LEADER = 3;

/**
 * Fails streams with the metadata `hasleader: true` when this member has lost the leader. Otherwise a watch on a
 * partitioned member would silently stop receiving events. A normal leader change fails no stream: as in etcd, it takes
 * three consecutive checks without a leader, one election timeout apart.
 *
 * The timer runs only while such streams exist.
 */
class LeaderMonitor {
  readonly #member: MemberView;
  readonly #calls = new Set<ServerCall>();
  #isChecking = false;
  #checksWithoutLeader = 0;

  constructor(member: MemberView) {
    this.#member = member;
  }

  /** Registers a call to be failed when the leader is lost. */
  watch(call: ServerCall): void {
    this.#calls.add(call);
    if (this.#isChecking) return;
    this.#isChecking = true;
    this.#checksWithoutLeader = 0;
    this.#scheduleCheck();
  }

  #scheduleCheck(): void {
    const { timers, electionTicks, heartbeatMs } = this.#member.options;
    timers.after(electionTicks * heartbeatMs, () => this.#check());
  }

  #check(): void {
    for (const call of this.#calls) if (!call.isOpen) this.#calls.delete(call);
    this.#checksWithoutLeader = this.#member.consensus.leader === NO_NODE ? this.#checksWithoutLeader + 1 : 0;
    if (this.#checksWithoutLeader >= CHECKS_WITHOUT_LEADER) this.#endAll();
    this.#isChecking = this.#calls.size > 0;
    if (this.#isChecking) this.#scheduleCheck();
  }

  /** Fails all registered streams. The service that handles each stream is notified as if the client had cancelled. */
  #endAll(): void {
    const calls = [...this.#calls];
    this.#calls.clear();
    for (const call of calls) abortWith(call, "NoLeader");
    this.#member.flush();
  }
}

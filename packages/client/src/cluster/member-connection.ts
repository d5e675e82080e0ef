/**
 * One connection to a member. The client uses a member only after the member passes a {@link ReadinessProbe}, a test
 * request. The response identifies the member's cluster and shows that the member can commit. This avoids sending
 * writes to a member that would lose them.
 */
import { Duplex } from "node:stream";
import { HISTORY, KNOWS_UNFIT } from "@quorate/api";
import type { Init, ResponseHeader } from "@quorate/api/messages";
import { ioTimeout, NO_BYTES, type Timer } from "@quorate/platform";
import { type CallOptions, type ClientCall, type Metadata, RpcClient, RpcError, StatusCode } from "@quorate/rpc";
import type { ClientPlatform } from "./client-platform.ts";
import { type Endpoint, idOf } from "./endpoints.ts";
import { connectionProblem, decodeResponse, exceededLimit, kindOf, retryDecisionFor } from "./error-mapping.ts";
import { alarm, authStatus, type Method, status, txn } from "./rpc-methods.ts";

/** The keepalive interval. etcd disconnects clients that ping more often than every 5 s. */
const SILENCE_MS = 5_500;
/**
 * The keepalive timeout. It is checked once a second, so the client fails over 8.5 to 9.5 s after a frozen member last
 * sent data.
 */
const PING_ANSWER_MS = 2_500;
/**
 * The default maximum size of a response. It is large because etcd limits only requests: a response contains all
 * requested keys.
 */
const ANSWER_BYTES_MAX = 1024 * 1024 * 1024;

export class Member {
  readonly endpoint: Endpoint;
  readonly rpc: RpcClient;
  /**
   * The member's cluster ID, taken from its response to the readiness probe (the first request on a connection). It is
   * 0n until that response arrives. It stays 0n for etcd before 3.5, and if the member rejects the probe for lack of an
   * auth token, until {@link identify} is called.
   */
  clusterId = 0n;
  memberId = 0n;
  /** The name of the member's history, from the same response; "" if it has given none, as etcd. */
  history = "";
  /** True if the connection was lost. Its calls have failed, or are about to. */
  isLost = false;
  /** The highest revision that this member has reported. */
  revision = 0;
  /**
   * True if the member ignores staleness bounds (limits on how old the data of a read may be), as etcd and earlier
   * Quorate releases do. It is set when a response lacks the header that confirms the bound (staleness-bounds.ts).
   */
  ignoresBounds = false;
  readonly liveness: LivenessMonitor;
  readonly #platform: ClientPlatform;
  #readinessProbe: ReadinessProbe | null = null;
  #socket: Duplex | null = null;
  /** The socket's error, if the connection broke. */
  #socketError: Error | null = null;

  /** `lost` is called once, when the connection closes for any reason other than `close`. */
  constructor(platform: ClientPlatform, endpoint: Endpoint, lost: (member: Member) => void) {
    this.endpoint = endpoint;
    this.#platform = platform;

    const { streamWindowBytes } = platform;
    this.rpc = new RpcClient({
      connect: () => {
        // Never reconnect: a new connection may lead to a different member, which must be verified first.
        if (this.#socket !== null) return brokenSocket();
        const socket = platform.dial(endpoint);
        this.#socket = socket;
        socket.on("data", () => {
          this.liveness.isHeard = true;
        });
        socket.once("error", (error) => {
          this.#socketError = error;
        });
        socket.once("close", () => {
          if (this.isLost) return;
          this.isLost = true;
          this.liveness.stop();
          lost(this);
        });
        return socket;
      },
      authority: endpoint.path === null ? endpoint.url.replace(/^\w+:\/\//, "") : "localhost",
      scheme: endpoint.isSecure ? "https" : "http",
      clock: platform.clock,
      timers: platform.timers,
      limits: {
        keepaliveIntervalMs: SILENCE_MS,
        keepaliveTimeoutMs: PING_ANSWER_MS,
        maxMessageBytes: ANSWER_BYTES_MAX,
        ...(streamWindowBytes !== undefined && { streamWindowBytes }),
      },
      userAgent: platform.program ?? "quorate-client",
    });
    this.liveness = new LivenessMonitor(platform, this.rpc, (problem) => {
      this.#socket?.destroy(new Error(problem));
    });
  }

  /** Why the member is not ready although it responds; null if it has given no reason. */
  get notReadyReason(): Error | null {
    return this.#readinessProbe?.notReadyReason ?? null;
  }

  /**
   * Connects, and waits until the member is ready. With `takesAny`, a learner or a member without a leader counts as
   * ready. Rejects with RpcError or ConnectionProblem.
   */
  async waitUntilReady(takesAny: boolean): Promise<void> {
    let header: ResponseHeader | undefined;
    try {
      this.#readinessProbe = new ReadinessProbe(this.rpc, this.#platform, takesAny);
      header = (await this.#readinessProbe.answer).header;
      this.history = this.#readinessProbe.history;
    } catch (error) {
      const rejection = error as RpcError;
      // etcd before 3.5 does not implement AuthStatus, but is still a usable member.
      if (!isUnknownMethod(rejection)) {
        throw connectionProblem(this.endpoint, this.#socketError, rejection);
      }
    }
    this.clusterId = header?.clusterId ?? 0n;
    this.memberId = header?.memberId ?? 0n;
  }

  /**
   * Asks for the IDs that the readiness probe did not reveal, without sending credentials to an unverified server. An
   * empty transaction needs none, and even an unfit member serves it. Rejects with RpcError.
   */
  async identify(): Promise<void> {
    const deadlineMs = this.#platform.clock.monotonicMs() + READINESS_TIMEOUT_MS;
    try {
      const { header } = await this.ask(txn, {}, { deadlineMs });
      this.clusterId = header?.clusterId ?? 0n;
      this.memberId = header?.memberId ?? 0n;
    } catch (error) {
      // A member that declines, as a learner does, stays unidentified.
      const hasDeclined = kindOf(error as RpcError) !== undefined;
      if (!hasDeclined) throw error;
    }
  }

  /** Resolves with whether the member gets a request through the Raft log within {@link READINESS_TIMEOUT_MS}. */
  async commits(): Promise<boolean> {
    const deadlineMs = this.#platform.clock.monotonicMs() + READINESS_TIMEOUT_MS;
    try {
      await new ReadinessProbe(this.rpc, this.#platform, false).answer;
      return true;
    } catch (error) {
      if (!isUnknownMethod(error as RpcError)) return false;
    }

    // etcd before 3.5 lacks AuthStatus. Listing the alarms also goes through the Raft log.
    return this.ask(alarm, {}, { metadata: HAS_LEADER, deadlineMs }).then(
      () => true,
      () => false,
    );
  }

  /** True if `other` is a connection to the same member at the same address. */
  isSameAs(other: Member): boolean {
    return other.memberId === this.memberId && idOf(other.endpoint) === idOf(this.endpoint);
  }

  /** Makes one attempt of a unary call on this member. Rejects with RpcError. */
  ask<Request extends object, Response extends object>(
    method: Method<Request, Response>,
    request: Init<Request>,
    options: CallOptions,
  ): Promise<Response> {
    return new Promise((resolve, reject) => {
      this.rpc.unary(method.path, method.request.encode(request), options, (error, response) => {
        const answer = error ?? decodeResponse(method, response!);
        if (answer instanceof RpcError) reject(answer);
        else resolve(answer);
      });
    });
  }

  /** Closes the connection, which fails all its calls. */
  close(): void {
    this.isLost = true;
    this.liveness.stop();
    this.rpc.close();
  }
}

function isUnknownMethod(error: RpcError): boolean {
  return error.code === StatusCode.Unimplemented && kindOf(error) === undefined;
}

function brokenSocket(): Duplex {
  const socket = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() });
  return socket.destroy(new Error("the member has closed the connection"));
}

/** With these headers, a member that stays without a leader rejects a call instead of letting it time out. */
export const HAS_LEADER: Metadata = [
  ["hasleader", "true"],
  [KNOWS_UNFIT, "true"],
];

/** The timeout of the first call to a member, including DNS and the TLS handshake. */
export const READINESS_TIMEOUT_MS = 5_000;
/** The probe is resent after this time, because a request forwarded to a leader that has just died gets no response. */
const ASK_AGAIN_MS = 500;
/** The delay before the next probe after a transient rejection. */
const REFUSED_MS = 100;

/**
 * Checks that a member is ready to serve, by sending `AuthStatus` until that call succeeds. `AuthStatus` needs no
 * permission and goes through the Raft log. It therefore fails on a partitioned member, on a member without a leader,
 * and on a learner. If those members are acceptable too (`takesAny`), the probe sends `Status` instead, which a member
 * serves locally.
 */
class ReadinessProbe {
  /** The probe's response. Rejects with RpcError, after {@link READINESS_TIMEOUT_MS} at the latest. */
  readonly answer: Promise<{ readonly header?: ResponseHeader | undefined }>;
  /** The last transient rejection from the member. */
  notReadyReason: Error | null = null;
  history = "";
  readonly #rpc: RpcClient;
  readonly #platform: ClientPlatform;
  readonly #takesAny: boolean;
  readonly #deadlineMs: number;
  readonly #calls: Set<ClientCall> = new Set();
  #timer: Timer | null = null;
  #settle: (error: RpcError | null, response: Uint8Array | null) => void = () => {};

  /** With `takesAny`, a learner or a member without a leader counts as ready. */
  constructor(rpc: RpcClient, platform: ClientPlatform, takesAny: boolean) {
    this.#rpc = rpc;
    this.#platform = platform;
    this.#takesAny = takesAny;
    this.#deadlineMs = platform.clock.monotonicMs() + READINESS_TIMEOUT_MS;
    this.answer = new Promise((resolve, reject) => {
      this.#settle = (error, response) => {
        // If any responding member is acceptable (`takesAny`), an etcd error such as a missing token counts as success,
        // because it shows that the member is alive. A timeout does not count.
        const isSilent = error?.code === StatusCode.DeadlineExceeded;
        if (takesAny && error !== null && !isSilent && kindOf(error) !== undefined) return resolve({});
        const answer = error ?? (takesAny ? decodeResponse(status, response!) : decodeResponse(authStatus, response!));
        if (answer instanceof RpcError) reject(answer);
        else resolve(answer);
      };
    });
    this.#ask();
  }

  #ask(): void {
    const { path } = this.#takesAny ? status : authStatus;
    const options = { metadata: this.#takesAny ? [] : HAS_LEADER, deadlineMs: this.#deadlineMs };
    const call = this.#rpc.unary(path, NO_BYTES, options, (error, response) => {
      if (!this.#calls.delete(call)) return;
      this.history = call.headers?.get(HISTORY) ?? "";
      const mayPass =
        error !== null && (retryDecisionFor(error).mayRetrySameMember || exceededLimit(error) === "requests");
      if (mayPass && this.#msLeft > REFUSED_MS) {
        this.notReadyReason = error;
        if (this.#calls.size === 0) this.#askAfter(REFUSED_MS);
      } else this.#end(error, response);
    });
    this.#calls.add(call);
    this.#askAfter(ASK_AGAIN_MS);
  }

  get #msLeft(): number {
    return this.#deadlineMs - this.#platform.clock.monotonicMs();
  }

  #askAfter(ms: number): void {
    this.#timer?.cancel();
    this.#timer = this.#msLeft > ms ? this.#platform.timers.after(ms, () => this.#ask()) : null;
  }

  #end(error: RpcError | null, response: Uint8Array | null): void {
    this.#timer?.cancel();
    const calls = [...this.#calls];
    this.#calls.clear();
    for (const call of calls) call.cancel();
    this.#settle(error, response);
  }
}

const CHECK_INTERVAL_MS = 1_000;
const HEALTH_MS = 2_000;
/**
 * How long to keep waiting for pending writes after a later probe request has succeeded. The writes' responses may
 * arrive slightly after the probe's response.
 */
const LATE_MS = 500;
export const HEALTH: string = "/grpc.health.v1.Health/Check";

/**
 * Detects calls that will never get a response although the connection stays open. When calls are pending and nothing
 * has arrived for a second, it sends up to two probes:
 *
 * - A gRPC health check, which the member serves locally. A paused process or a dead host does not respond. HTTP/2
 *   pings would detect that too, but etcd allows only one in 5 s.
 * - If only writes are pending: a request that goes through the Raft log. etcd forwards writes to the leader, and if
 *   they are lost with that leader, it reports a timeout only after 7 s. Once a later request has succeeded, the
 *   earlier writes will get no response.
 *
 * Whether a live member serves is judged in service-monitor.ts.
 */
class LivenessMonitor {
  /** Set to true whenever data arrives from the member. */
  isHeard = true;
  /** The number of open streams. A stream may be idle for hours, so the code that opened it checks its liveness. */
  streamCount = 0;
  /**
   * The number of streams that tolerate only very little staleness. For these streams, a paused member must be detected
   * as quickly as for a unary call.
   */
  urgentCount = 0;
  /** The number of pending writes that get a response as soon as they are applied (`Method.isPrompt`). */
  promptCount = 0;
  #promptEndedCount = 0;
  readonly #rpc: RpcClient;
  readonly #platform: ClientPlatform;
  readonly #stopped: (problem: string) => void;
  #timer: Timer | null = null;
  #lateTimer: Timer | null = null;
  #isAskingLog = false;

  /** `stopped` is called at most once, when it is certain that the pending calls will get no response. */
  constructor(platform: ClientPlatform, rpc: RpcClient, stopped: (problem: string) => void) {
    this.#platform = platform;
    this.#rpc = rpc;
    this.#stopped = stopped;
  }

  promptEnded(): void {
    this.promptCount--;
    this.#promptEndedCount++;
  }

  start(): void {
    this.#timer = this.#platform.timers.after(CHECK_INTERVAL_MS, () => {
      const waitingCount = this.#rpc.callCount - this.streamCount;
      const isSilent = !this.isHeard && waitingCount + this.urgentCount > 0;
      this.isHeard = false;
      if (!isSilent) {
        this.start();
        return;
      }
      if (waitingCount > 0 && waitingCount === this.promptCount && !this.#isAskingLog) void this.#askLog();
      this.#askHealth();
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#lateTimer?.cancel();
    this.#timer = null;
  }

  #askHealth(): void {
    // A deadline would also pass while the client's own process is paused.
    let isLate = false;
    const timeout = ioTimeout(this.#platform.timers, HEALTH_MS, () => {
      isLate = true;
      call.cancel();
    });
    const call = this.#rpc.unary(HEALTH, NO_BYTES, {}, () => {
      timeout.cancel();
      if (this.#timer === null) return;
      // Any response to the health check, even an error, shows that the member is alive, and so does other data.
      if (this.isHeard || !isLate) this.start();
      else this.#end("the member has stopped answering");
    });
  }

  async #askLog(): Promise<void> {
    this.#isAskingLog = true;
    const endedCount = this.#promptEndedCount;
    try {
      await new ReadinessProbe(this.#rpc, this.#platform, false).answer;
    } catch {
      // The probe failed, so there is no leader. Keep waiting: the next leader may still commit the pending writes.
      this.#isAskingLog = false;
      return;
    }
    if (this.#timer === null) return;
    this.#lateTimer = this.#platform.timers.after(LATE_MS, () => {
      this.#isAskingLog = false;

      // A large response, such as that of a delete with its previous values, takes longer to arrive than the probe's.
      const isAnswered = this.#promptEndedCount !== endedCount || this.#rpc.isReceivingUnaryResponse;
      if (this.promptCount > 0 && !isAnswered) this.#end("the member has lost the request");
    });
  }

  #end(problem: string): void {
    this.stop();
    this.#stopped(problem);
  }
}

/**
 * One connection to a member, from the first byte to its loss. A member is used only after it has answered a {@link ReadinessProbe}. The
 * answer says which cluster it belongs to, and shows that the member can write, so no write is sent to one that would only lose it.
 */
import { Duplex } from "node:stream";
import type { Init, ResponseHeader } from "@quorate/api/messages";
import { NO_BYTES, type Timer } from "@quorate/platform";
import { type CallOptions, type ClientCall, type Metadata, RpcClient, RpcError, StatusCode } from "@quorate/rpc";
import type { ClientPlatform } from "./client-platform.ts";
import type { Endpoint } from "./endpoints.ts";
import { connectionProblem, decodeResponse, kindOf, retryDecisionFor } from "./error-mapping.ts";
import { authStatus, type Method, status } from "./rpc-methods.ts";

/** etcd ends the connection of a client that pings more often than every 5 s. */
const SILENCE_MS = 5_500;
/** Looked at once a second, so that a frozen member is left 8.5 to 9.5 s after its last sign of life. */
const PING_ANSWER_MS = 2_500;
/** etcd limits requests, but an answer has all the keys that were asked for. */
const ANSWER_BYTES_MAX = 1024 * 1024 * 1024;

export class Member {
  readonly endpoint: Endpoint;
  readonly rpc: RpcClient;
  /** 0n until the member was greeted, for etcd before 3.5, and for a member that tells nobody without a token. */
  clusterId = 0n;
  memberId = 0n;
  /** The connection was lost; its calls have ended, or are about to. */
  isLost = false;
  /** The newest revision that it has told. */
  revision = 0;
  /** It has answered without its age, as etcd and earlier releases do (staleness-bounds.ts). */
  ignoresBounds = false;
  readonly liveness: LivenessMonitor;
  readonly #platform: ClientPlatform;
  #readinessProbe: ReadinessProbe | null = null;
  #socket: Duplex | null = null;
  /** Why the connection broke. */
  #socketError: Error | null = null;

  /** `lost` is called once, when the connection ends for any reason but `close`. */
  constructor(platform: ClientPlatform, endpoint: Endpoint, lost: (member: Member) => void) {
    this.endpoint = endpoint;
    this.#platform = platform;
    this.rpc = new RpcClient({
      connect: () => {
        // Another connection may lead to another member, so the calls have to find out first who that is.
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
      },
      userAgent: platform.program ?? "quorate-client",
    });
    this.liveness = new LivenessMonitor(platform, this.rpc, (problem) => {
      this.#socket?.destroy(new Error(problem));
    });
  }

  /** Why the member, which answers, cannot serve yet. */
  get notReadyReason(): Error | null {
    return this.#readinessProbe?.notReadyReason ?? null;
  }

  /**
   * Connects, and waits until the member can serve; with `takesAny`, one without a leader or a learner will do. Rejects with RpcError,
   * or with the reason why there is no connection.
   */
  async waitUntilReady(takesAny: boolean): Promise<void> {
    let header: ResponseHeader | undefined;
    try {
      this.#readinessProbe = new ReadinessProbe(this.rpc, this.#platform, takesAny);
      header = (await this.#readinessProbe.answer).header;
    } catch (error) {
      const rejection = error as RpcError;
      // etcd before 3.5 does not know the method, and is a member all the same.
      if (rejection.code !== StatusCode.Unimplemented || kindOf(rejection) !== undefined) {
        throw connectionProblem(this.endpoint, this.#socketError, rejection);
      }
    }
    this.clusterId = header?.clusterId ?? 0n;
    this.memberId = header?.memberId ?? 0n;
  }

  /** One attempt of a unary call on this member. Rejects with RpcError. */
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

  /** Ends all calls. */
  close(): void {
    this.isLost = true;
    this.liveness.stop();
    this.rpc.close();
  }
}

function brokenSocket(): Duplex {
  const socket = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() });
  return socket.destroy(new Error("the member has closed the connection"));
}

/** A member that stays without a leader refuses a call with this, instead of letting it wait for the request timeout. */
export const HAS_LEADER: Metadata = [["hasleader", "true"]];

/** How long a member may take to answer its first call, TLS and name resolution included. */
export const READINESS_TIMEOUT_MS = 5_000;
/** A question that was passed on to a leader which has just died is never answered, so it is asked again. */
const ASK_AGAIN_MS = 500;
/** The pause after a member has said that it cannot serve just now. */
const REFUSED_MS = 100;

/**
 * Asks a member for `AuthStatus` until it answers. That needs no permission, and it goes through the log: a member that is cut off,
 * has lost its leader or is a learner cannot answer it. Whoever takes any member asks for `Status`, which it answers alone.
 */
class ReadinessProbe {
  /** Rejects with RpcError, after {@link READINESS_TIMEOUT_MS} at the latest. */
  readonly answer: Promise<{ readonly header?: ResponseHeader | undefined }>;
  /** Why the member, which answers, cannot serve yet. */
  notReadyReason: Error | null = null;
  readonly #rpc: RpcClient;
  readonly #platform: ClientPlatform;
  readonly #takesAny: boolean;
  readonly #deadlineMs: number;
  readonly #calls: Set<ClientCall> = new Set();
  #timer: Timer | null = null;
  #settle: (error: RpcError | null, response: Uint8Array | null) => void = () => {};

  /** `takesAny`: a member will do that has no leader or is a learner. */
  constructor(rpc: RpcClient, platform: ClientPlatform, takesAny: boolean) {
    this.#rpc = rpc;
    this.#platform = platform;
    this.#takesAny = takesAny;
    this.#deadlineMs = platform.clock.monotonicMs() + READINESS_TIMEOUT_MS;
    this.answer = new Promise((resolve, reject) => {
      this.#settle = (error, response) => {
        // A member that refuses to tell of itself without a token has answered, too. One that is paused has not.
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
      if (error !== null && retryDecisionFor(error).mayRetrySameMember && this.#msLeft > REFUSED_MS) {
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
/** How much later than a question after it a write may be answered. */
const LATE_MS = 500;
export const HEALTH: string = "/grpc.health.v1.Health/Check";

/**
 * Notices calls that will never be answered although their connection stays open. When calls wait and nothing has been heard for a
 * second, the member is asked two things:
 *
 * - Whether it is healthy, which it can say without the others. A process that is paused, or whose machine is gone, does not answer.
 *   HTTP/2's own pings would tell that too, but etcd forbids more than one in 5 s.
 * - If only writes wait: something that goes through the log. etcd forwards writes to the leader and forgets those that are lost with
 *   it, until 7 s have passed. Once a later question was answered, the writes before it are not going to be.
 */
class LivenessMonitor {
  /** Set to true whenever something arrives. */
  isHeard = true;
  /** Streams may be silent for hours; whoever needs them looks after them. */
  streamCount = 0;
  /** How many of them allow so little age that a paused member has to be noticed as soon as for a call. */
  urgentCount = 0;
  /** How many calls wait that are answered as soon as the log has them. */
  promptCount = 0;
  #promptEndedCount = 0;
  readonly #rpc: RpcClient;
  readonly #platform: ClientPlatform;
  readonly #stopped: (problem: string) => void;
  #timer: Timer | null = null;
  #lateTimer: Timer | null = null;
  #isAskingLog = false;

  /** `stopped` is called at most once, when the calls that wait now will not be answered. */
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
    const options = { deadlineMs: this.#platform.clock.monotonicMs() + HEALTH_MS };
    this.#rpc.unary(HEALTH, NO_BYTES, options, (error) => {
      if (this.#timer === null) return;
      // Whatever the answer is, there was one. If this process was paused itself, it may find it only now.
      if (this.isHeard || error?.code !== StatusCode.DeadlineExceeded) this.start();
      else this.#end("the member has stopped answering");
    });
  }

  async #askLog(): Promise<void> {
    this.#isAskingLog = true;
    const endedCount = this.#promptEndedCount;
    try {
      await new ReadinessProbe(this.#rpc, this.#platform, false).answer;
    } catch {
      // There is no leader, and the writes may still be answered by the next one.
      this.#isAskingLog = false;
      return;
    }
    if (this.#timer === null) return;
    this.#lateTimer = this.#platform.timers.after(LATE_MS, () => {
      this.#isAskingLog = false;
      if (this.promptCount > 0 && this.#promptEndedCount === endedCount) this.#end("the member has lost the request");
    });
  }

  #end(problem: string): void {
    this.stop();
    this.#stopped(problem);
  }
}

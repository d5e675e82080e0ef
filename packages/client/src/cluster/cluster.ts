/** Sends calls and streams to a cluster, with failover between its members. */
import type { Init } from "@quorate/api/messages";
import { ClosedError } from "../errors.ts";
import type { ClientPlatform } from "./client-platform.ts";
import { ClusterStream, type StreamHandler, type StreamOptions } from "./cluster-stream.ts";
import { Credentials, type IssuedToken, type User } from "./credentials.ts";
import { requestSizeError, toStoreError } from "./error-mapping.ts";
import { Members, type MembersOptions } from "./member-failover.ts";
import { type Method, range } from "./rpc-methods.ts";
import { BoundedRead, UNBOUNDED } from "./staleness-bounds.ts";
import { type CallLimits, UnaryCall } from "./unary-call.ts";

export interface ClusterOptions extends MembersOptions {
  readonly user: User | IssuedToken | null;
  /** The default timeout of a call; Infinity for none. */
  readonly timeoutMs: number;
}

export class Cluster {
  readonly platform: ClientPlatform;
  readonly #members: Members;
  readonly #credentials: Credentials;
  /** The default timeout of a call. */
  readonly timeoutMs: number;
  #closing: AbortController | null = null;

  constructor(platform: ClientPlatform, options: ClusterOptions) {
    this.platform = platform;
    this.#credentials = new Credentials(platform, options.user);
    this.#members = new Members(platform, this.#credentials, options);
    this.timeoutMs = options.timeoutMs;
  }

  /** Makes a unary call, with retries and failover. Rejects with StoreError, or with the reason of `signal`. */
  call<Request extends object, Response extends object>(
    method: Method<Request, Response>,
    request: Init<Request>,
    limits: CallLimits = NO_LIMITS,
  ): Promise<Response> {
    return new Promise((resolve, reject) => {
      const message = method.request.encode(request);
      const { signal, timeoutMs = this.timeoutMs } = limits;
      if (signal?.aborted) {
        reject(signal.reason);
        return;
      }
      const rejection = requestSizeError(message, this.#members);
      if (rejection !== null) {
        reject(toStoreError(rejection, "", false));
        return;
      }
      const call = new UnaryCall(this.#members, this.#credentials, method, message, limits, resolve, reject);
      if ((method as object) === range && (limits.bound !== undefined || this.#members.seenRevision > 0)) {
        call.read = new BoundedRead(request, limits.bound ?? UNBOUNDED, this.#members);
      }
      call.begin(this.platform.clock.monotonicMs() + timeoutMs);
    });
  }

  /** Opens a stream on the current member, or on the next one that is found. */
  stream<Request extends object, Response extends object>(
    method: Method<Request, Response>,
    handler: StreamHandler,
    options: StreamOptions = {},
  ): ClusterStream<Request> {
    return new ClusterStream(this.#members, this.#credentials, method, handler, options);
  }

  /** Why no member is available; null if one is, or if none has been needed yet. */
  get problem(): string | null {
    return this.#members.isSearching ? this.#members.problem(null).message : null;
  }

  /**
   * The highest store revision that this client has seen. Reads never return data older than this revision. The value
   * is always 0 unless latency-aware routing (using the member with the lowest latency) is enabled.
   */
  get seenRevision(): number {
    return this.#members.seenRevision;
  }

  /** The number of configured endpoints. */
  get endpointCount(): number {
    return this.#members.endpointCount;
  }

  /** How many members the configured endpoints may lead to, counting the addresses of each name. */
  get addressCount(): number {
    return this.#members.addressCount;
  }

  /**
   * A signal that aborts with a ClosedError when this client's connection to the cluster is closed. It interrupts waits
   * between calls. It is created lazily, because loading AbortController takes Node longer than most commands need to
   * finish.
   */
  get closing(): AbortSignal {
    this.#closing ??= new AbortController();
    if (this.#members.isClosed) this.#closing.abort(new ClosedError());
    return this.#closing.signal;
  }

  /** Fails all calls with ClosedError. */
  close(): void {
    this.#members.close();
    this.#closing?.abort(new ClosedError());
  }
}

const NO_LIMITS: CallLimits = {};

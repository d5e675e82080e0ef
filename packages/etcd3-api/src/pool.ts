/**
 * Executes the calls of one client and its namespaces, on the cluster or on a mock, and converts their results and
 * errors.
 */
import { EventEmitter } from "node:events";
import {
  type Abortable,
  type CallLimits,
  type ClientPlatform,
  type Cluster,
  type ClusterStream,
  listen,
  type Method,
  methods,
  pause,
  type StreamHandler,
  stopListening,
} from "@quorate/client/cluster";
import { type ClientCore, ClosedError, coreOn } from "@quorate/client/internal-api";
import type { EventLoopRefs } from "@quorate/client/machine";
import type { CallContext, ICallable, ServiceName } from "./call-context.ts";
import type { CallOptions, IDuplexStream } from "./calls.ts";
import { ClientRuntimeError, castGrpcError, isRecoverableError } from "./errors.ts";
import { fromWire, toWire } from "./message-conversion.ts";
import { clusterFor, type IOptions } from "./options.ts";

type AnyMethod = methods.Method<object, object>;
const METHODS: Readonly<Record<string, AnyMethod>> = methods as unknown as Record<string, AnyMethod>;

export class Pool implements ICallable {
  readonly platform: ClientPlatform;
  readonly core: ClientCore;
  /** Counts the pending calls, watches and leases. The process stays alive while the count is above zero. */
  readonly eventLoopRefs: EventLoopRefs;
  readonly #cluster: Cluster;
  readonly #options: IOptions;
  #mock: Partial<ICallable> | null = null;

  constructor(platform: ClientPlatform, eventLoopRefs: EventLoopRefs, options: IOptions) {
    this.platform = platform;
    this.eventLoopRefs = eventLoopRefs;
    this.#options = options;
    this.#cluster = clusterFor(platform, options);
    this.core = coreOn(this.#cluster);
  }

  get isMocked(): boolean {
    return this.#mock !== null;
  }

  mock(callable: Partial<ICallable>): void {
    this.#mock = callable;
  }

  unmock(): void {
    this.#mock = null;
  }

  close(): void {
    this.core.leases.close();
    this.#cluster.close();
  }

  async exec<T>(service: ServiceName, method: string, params: unknown, options?: CallOptions): Promise<T> {
    if (this.#mock !== null) {
      if (this.#mock.exec === undefined) throw new ClientRuntimeError(`the mock has no exec for ${service}.${method}`);
      return this.#mock.exec(service, method, params);
    }
    const spec = METHODS[method]!;
    const limits = this.limits({ service, method, isStream: false, params } as CallContext, options);
    this.eventLoopRefs.begin();
    try {
      const response = await this.#cluster.call(spec, toWire(spec.request, params as object), limits);
      return fromWire(spec.response, response) as T;
    } catch (error) {
      throw castGrpcError(error, `${service}.${method}`);
    } finally {
      this.eventLoopRefs.end();
    }
  }

  async open<T, R>(service: ServiceName, method: string, options?: CallOptions): Promise<IDuplexStream<T, R>> {
    if (this.#mock !== null) {
      if (this.#mock.open === undefined) throw new ClientRuntimeError(`the mock has no open for ${service}.${method}`);
      return this.#mock.open(service, method);
    }
    const spec = METHODS[method]!;
    const { signal } = this.limits({ service, method, isStream: true } as CallContext, options);
    return new MessageStream<T, R>(this, spec, signal, (handler) => {
      return this.#cluster.stream(spec, handler) as ClusterStream<object>;
    });
  }

  /** Returns a call's timeout and signal, from its own options and the client's defaults. */
  limits(context: CallContext, given: CallOptions = {}): CallLimits {
    const { defaultCallOptions: defaults } = this.#options;
    const { deadline, signal } = { ...(typeof defaults === "function" ? defaults(context) : defaults), ...given };
    const isSerializable = context.method === "range" && context.params.serializable === true;
    const limits = { signal, isSerializable };
    if (deadline !== undefined) {
      const wallMs = typeof deadline === "number" ? deadline : deadline.getTime();
      return { ...limits, timeoutMs: Math.max(0, wallMs - this.platform.clock.wallMs()) };
    }
    // Maintenance calls have no default timeout, because defragmenting a large database takes minutes.
    return context.service === "Maintenance" ? { ...limits, timeoutMs: Number.POSITIVE_INFINITY } : limits;
  }
}

/** A raw stream to one member as an event emitter, for `client.watchClient` and the other service clients. */
class MessageStream<T, R> extends EventEmitter implements IDuplexStream<T, R> {
  readonly #method: Method<object, object>;
  readonly #stream: ClusterStream<object>;
  readonly #signal: AbortSignal | undefined;
  readonly #eventLoopRefs: EventLoopRefs;
  #isOver = false;

  constructor(
    home: { readonly platform: ClientPlatform; readonly eventLoopRefs: EventLoopRefs },
    method: Method<object, object>,
    signal: AbortSignal | undefined,
    open: (handler: StreamHandler) => ClusterStream<object>,
  ) {
    super();
    const { platform, eventLoopRefs } = home;
    this.#eventLoopRefs = eventLoopRefs;
    eventLoopRefs.begin();
    this.#method = method;
    this.#signal = signal;
    this.#stream = open({
      message: (buffer, start, end) => {
        emitSafely(platform, this, "data", fromWire(method.response, method.response.decode(buffer, start, end)));
      },
      ended: (error) => {
        this.#finish();
        // Closing the client is a normal end of the stream, not an error.
        if (error === null || error instanceof ClosedError) emitSafely(platform, this, "end");
        else emitSafely(platform, this, "error", castGrpcError(error, method.path));
      },
    });
    if (signal !== undefined) listen(signal, this.#waiting);
    if (signal?.aborted) this.cancel();
  }

  write(item: T): void {
    this.#stream.send(toWire(this.#method.request, item as object));
  }

  end(): void {
    this.#stream.halfClose();
  }

  cancel(): void {
    this.#finish();
    this.#stream.cancel();
  }

  #finish(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    stopListening(this.#signal, this.#waiting);
    this.#eventLoopRefs.end();
  }

  readonly #waiting: Abortable = { aborted: () => this.cancel() };
}

/**
 * Emits an event without throwing. If a listener throws, or an "error" event has no listener, the exception is rethrown
 * later as an uncaught exception. This keeps the exception from breaking the stream that emits the event.
 */
export function emitSafely(
  platform: ClientPlatform,
  emitter: EventEmitter,
  event: string,
  ...args: readonly unknown[]
): void {
  try {
    emitter.emit(event, ...args);
  } catch (error) {
    platform.timers.nextTurn(() => {
      throw error;
    });
  }
}

const PAUSE_MS = 500;

/** Retries the idempotent `call` after recoverable errors, while `shouldContinue` returns true. */
export async function withRetries<T>(
  { platform, eventLoopRefs }: Pool,
  shouldContinue: () => boolean,
  call: () => Promise<T>,
): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!shouldContinue() || !isRecoverableError(error as Error)) throw error;
    }
    eventLoopRefs.begin();
    await pause(platform.timers, PAUSE_MS);
    eventLoopRefs.end();
  }
}

/** Distributed tracing: creates a span for each sampled client call. Loaded only with --enable-distributed-tracing. */

import type { Socket } from "node:net";
import { LeaseGrantResponse, WatchRequest } from "@quorate/api/messages";
import type { TracingConfig } from "@quorate/host/config/tracing";
import { type Clock, plainAddress, type Random } from "@quorate/platform";
import { type ObservedCall, type RpcHooks, StatusCode } from "@quorate/rpc";
import { operationOf, readable, watchAttributes } from "./operation-spans.ts";
import { type Attributes, Span, SpanKind, type TraceContext, traceContextOf } from "./span.ts";
import { type ExporterDeps, encodeSpan, SpanExporter } from "./span-exporter.ts";

/** How long a stopping member waits for its last spans to be sent. */
const LAST_SPANS_MS = 1000;

export interface Tracing {
  /** Returns RPC hooks that call `hooks`, and then trace the call. */
  instrument(hooks: RpcHooks): RpcHooks;
  /** Flushes the remaining spans. Resolves when that is done, or after one second. */
  stop(): Promise<void>;
}

export function startTracing(config: TracingConfig, deps: ExporterDeps & { readonly random: Random }): Tracing {
  const { serviceName, instanceId, samplesPerMillion } = config;
  const resource = { ...(instanceId === "" ? {} : { "service.instance.id": instanceId }), "service.name": serviceName };
  const exporter = new SpanExporter(config.collector, resource, deps);
  deps.log.info("distributed tracing setup enabled");
  return {
    instrument: (hooks) => new CallTracer(hooks, { ...deps, samplesPerMillion, exporter }),
    stop: () => exporter.stop(LAST_SPANS_MS),
  };
}

const MILLION = 1_000_000;
const SAMPLED = 1;
const WATCH = "/etcdserverpb.Watch/Watch";
const GRANT = "/etcdserverpb.Lease/LeaseGrant";
const KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive";
/** Matches the gRPC methods that are proposed through Raft but get no child span for a store operation. */
const PROPOSING = /^\/etcdserverpb\.(?:Auth\/|Maintenance\/Alarm$)/;
const SENT = "Send raft proposal";
const RECEIVED = "Receive raft result";

/** The names of status codes by number, as OpenTelemetry writes them: "DEADLINE_EXCEEDED". */
const CODE_NAMES: readonly string[] = Object.keys(StatusCode).map((name) =>
  // gRPC spells it "Cancelled", and Go "Canceled".
  name
    .replace("Canceled", "Cancelled")
    .replace(/(?<=[a-z])(?=[A-Z])/g, "_")
    .toUpperCase(),
);
/** The status codes that count as server errors. */
const FAILURES: ReadonlySet<number> = new Set([
  StatusCode.Unknown,
  StatusCode.DeadlineExceeded,
  StatusCode.Unimplemented,
  StatusCode.Internal,
  StatusCode.Unavailable,
  StatusCode.DataLoss,
]);
/** The status codes of requests that were rejected before reaching the store. */
const REJECTED_EARLY: ReadonlySet<number> = new Set([StatusCode.InvalidArgument, StatusCode.ResourceExhausted]);
/** The status codes of calls whose entry was not applied, or may not have been. */
const UNAPPLIED: ReadonlySet<number> = new Set([
  StatusCode.Canceled,
  StatusCode.DeadlineExceeded,
  StatusCode.Unavailable,
  StatusCode.Unauthenticated,
]);
const STATUS_TEXT_MAX = 1024;
/** The maximum number of open watch or lease renewal spans per stream. */
const PARTS_MAX = 1000;

interface TracedCall {
  readonly span: Span;
  /** The span of the store operation, or null if there is none yet. */
  operation: Span | null;
  /** The span that receives the events "Send raft proposal" and "Receive raft result", or null if there is none. */
  proposing: Span | null;
  /** The spans of a stream's requests: watches by watch ID, and lease renewals in response order. */
  readonly parts: Map<number, Span>;
  nextPart: number;
}

interface CallTracerOptions {
  readonly samplesPerMillion: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly exporter: SpanExporter;
}

/**
 * Creates spans for client calls as etcd does: one for the call, with a child span for the store operation.
 *
 *   etcdserverpb.KV/Put ├──────────────────────────┤      its parent: the client's span, if `traceparent` names one
 *   put                   ├──●──────────────────●─┤       ● Send raft proposal, Receive raft result
 *
 * A call that is part of a client's trace is traced if that trace is sampled. Other calls are sampled at the configured
 * rate. An untraced call costs only a header lookup.
 */
class CallTracer implements RpcHooks {
  readonly #options: CallTracerOptions;
  readonly #first: RpcHooks;
  readonly #traced = new Map<ObservedCall, TracedCall>();
  /** The offset from the monotonic clock to the wall clock, which gives wall times with sub-millisecond precision. */
  #wallAheadMs = 0;

  /** Each hook calls that of `first` before it traces. */
  constructor(first: RpcHooks, options: CallTracerOptions) {
    this.#first = first;
    this.#options = options;
  }

  connectionClosed(reason: string, protocol: "http1" | "http2"): void {
    this.#first.connectionClosed?.(reason, protocol);
  }

  callStarted(call: ObservedCall): void {
    this.#first.callStarted?.(call);
    const parent = traceContextOf(call.metadata("traceparent"), call.metadata("tracestate"));
    const { random, samplesPerMillion } = this.#options;
    if (!(parent?.isSampled ?? random.below(MILLION) < samplesPerMillion)) return;
    const name = call.path.slice(1);
    const span = this.#begin("calls", name, parent, {
      "rpc.method": name,
      "rpc.system.name": "grpc",
      ...addressOf(call),
    });
    this.#traced.set(call, { span, operation: null, proposing: null, parts: new Map(), nextPart: 0 });
  }

  messageReceived(path: string, bytes: number, call: ObservedCall, buffer: Uint8Array, start: number): void {
    this.#first.messageReceived?.(path, bytes, call, buffer, start);
    const traced = this.#traced.get(call);
    if (traced === undefined) return;
    const end = start + bytes;
    if (path === WATCH) {
      this.#watchRequested(traced, buffer, start, end);
      return;
    }
    const operation = operationOf(path, buffer, start, end);
    if (operation !== null) {
      const span = this.#within(traced, operation.name, operation.attributes);
      if (path === KEEP_ALIVE) {
        if (traced.parts.size < PARTS_MAX) traced.parts.set(traced.nextPart++, span);
        return;
      }
      traced.operation = span;
      if (operation.isProposed) traced.proposing = span;
    } else if (PROPOSING.test(path)) traced.proposing = traced.span;
    traced.proposing?.event(SENT, this.#nowMs());
  }

  messageSent(path: string, bytes: number, call: ObservedCall, buffer?: Uint8Array, start = 0): void {
    this.#first.messageSent?.(path, bytes, call, buffer, start);
    if (path !== KEEP_ALIVE && path !== GRANT) return;
    const traced = this.#traced.get(call);
    if (traced === undefined) return;
    if (path === GRANT) {
      // Read the lease ID from the response, because the server may have chosen it.
      const { operation } = traced;
      const answer = buffer && readable(() => LeaseGrantResponse.decode(buffer, start, start + bytes));
      if (operation && answer) operation.attributes = { ...operation.attributes, id: answer.ID };
      return;
    }
    // Keep-alive responses are sent in request order.
    const [oldest] = traced.parts.keys();
    if (oldest !== undefined) this.#endPart(traced, oldest);
  }

  callEnded(call: ObservedCall, code: number, message: string): void {
    this.#first.callEnded?.(call, code, message);
    const traced = this.#traced.get(call);
    if (traced === undefined) return;
    this.#traced.delete(call);
    const { span, operation, proposing, parts } = traced;
    if (proposing !== null) {
      if (REJECTED_EARLY.has(code)) proposing.events.length = 0;
      else if (!UNAPPLIED.has(code)) proposing.event(RECEIVED, this.#nowMs());
    }
    for (const part of parts.keys()) this.#endPart(traced, part);
    if (operation !== null && !REJECTED_EARLY.has(code)) this.#end(operation);
    span.attributes = { ...span.attributes, "rpc.response.status_code": CODE_NAMES[code] ?? `CODE(${code})` };
    if (FAILURES.has(code)) span.failure = message.slice(0, STATUS_TEXT_MAX);
    this.#end(span);
  }

  /**
   * Starts the span of a new watch, or ends the span of a canceled one. A watch without an ID is assigned the next free
   * number, starting at 0.
   */
  #watchRequested(traced: TracedCall, buffer: Uint8Array, start: number, end: number): void {
    const request = readable(() => WatchRequest.decode(buffer, start, end));
    const { parts } = traced;
    if (request?.cancelRequest !== undefined) this.#endPart(traced, Number(request.cancelRequest.watchId));
    if (request?.createRequest === undefined || parts.size >= PARTS_MAX) return;
    let id = Number(request.createRequest.watchId);
    if (id === 0) {
      while (parts.has(traced.nextPart)) traced.nextPart++;
      id = traced.nextPart++;
    }
    if (!parts.has(id)) parts.set(id, this.#within(traced, "watch", watchAttributes(request.createRequest)));
  }

  #endPart(traced: TracedCall, id: number): void {
    const part = traced.parts.get(id);
    traced.parts.delete(id);
    if (part !== undefined) this.#end(part);
  }

  #within({ span: { origin } }: TracedCall, name: string, attributes: Attributes): Span {
    const parent = { ...origin, isSampled: true };
    return this.#begin("operations", name, parent, attributes);
  }

  #begin(scope: "calls" | "operations", name: string, parent: TraceContext | null, attributes: Attributes): Span {
    return new Span(
      {
        scope,
        name,
        kind: scope === "calls" ? SpanKind.Server : SpanKind.Internal,
        traceId: parent?.traceId ?? this.#id(4),
        spanId: this.#id(2),
        parentId: parent?.spanId ?? "",
        isParentRemote: scope === "calls",
        flags: parent?.flags ?? SAMPLED,
        state: parent?.state ?? "",
        startMs: this.#nowMs(),
      },
      attributes,
    );
  }

  #end(span: Span): void {
    span.endMs = this.#nowMs();
    this.#options.exporter.add(encodeSpan(span));
  }

  /** Returns a random, nonzero ID of `words` × 8 hex digits. */
  #id(words: number): string {
    let id = "";
    for (let i = 0; i < words; i++)
      id += this.#options.random
        .below(2 ** 32)
        .toString(16)
        .padStart(8, "0");
    return /[^0]/.test(id) ? id : this.#id(words);
  }

  /** Returns fractional milliseconds since the Unix epoch. If the wall clock jumps, the result jumps with it. */
  #nowMs(): number {
    const { clock } = this.#options;
    const monotonicMs = clock.monotonicMs();
    const aheadMs = clock.wallMs() - monotonicMs;
    if (Math.abs(aheadMs - this.#wallAheadMs) > 10) this.#wallAheadMs = aheadMs;
    return monotonicMs + this.#wallAheadMs;
  }
}

/** Returns the attributes for the local address that received the call. A Unix socket has none. */
function addressOf({ connection }: ObservedCall): Attributes {
  const { localAddress, localPort } = connection.socket as Partial<Socket>;
  if (localAddress === undefined || localPort === undefined) return {};
  return { "server.address": plainAddress(localAddress), "server.port": localPort };
}

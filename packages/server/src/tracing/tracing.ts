/** A member's distributed tracing: a span for each call of a client that is sampled. Loaded only with --enable-distributed-tracing. */

import type { Socket } from "node:net";
import { LeaseGrantResponse, WatchRequest } from "@quorate/api/messages";
import { type Clock, plainAddress, type Random } from "@quorate/platform";
import { type ObservedCall, type RpcHooks, StatusCode } from "@quorate/rpc";
import type { TracingConfig } from "../config/tracing.ts";
import { operationOf, readable, watchAttributes } from "./operation-spans.ts";
import { type Attributes, Span, SpanKind, type TraceContext, traceContextOf } from "./span.ts";
import { type ExporterDeps, encodeSpan, SpanExporter } from "./span-exporter.ts";

/** How long a stopping member waits for its last spans to be sent. */
const LAST_SPANS_MS = 1000;

export interface Tracing {
  readonly calls: RpcHooks;
  /** Sends the last spans. Resolves when that is done, or after a second. */
  stop(): Promise<void>;
}

export function startTracing(config: TracingConfig, deps: ExporterDeps & { readonly random: Random }): Tracing {
  const { serviceName, instanceId, samplesPerMillion } = config;
  const resource = { ...(instanceId === "" ? {} : { "service.instance.id": instanceId }), "service.name": serviceName };
  const exporter = new SpanExporter(config.collector, resource, deps);
  deps.log.info("distributed tracing setup enabled");
  return {
    calls: new CallTracer({
      samplesPerMillion,
      clock: deps.clock,
      random: deps.random,
      finished: (span) => exporter.add(encodeSpan(span)),
    }),
    stop: () => exporter.stop(LAST_SPANS_MS),
  };
}

const MILLION = 1_000_000;
const SAMPLED = 1;
const WATCH = "/etcdserverpb.Watch/Watch";
const GRANT = "/etcdserverpb.Lease/LeaseGrant";
const KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive";
/** Methods that are proposed, but have no span for the operation. */
const PROPOSING = /^\/etcdserverpb\.(?:Auth\/|Maintenance\/Alarm$)/;
const SENT = "Send raft proposal";
const RECEIVED = "Receive raft result";

/** The names of status codes by number, as OpenTelemetry writes them: "DEADLINE_EXCEEDED". */
const CODE_NAMES: readonly string[] = Object.keys(StatusCode).map((name) =>
  // gRPC spells it with two l, Go with one.
  name
    .replace("Canceled", "Cancelled")
    .replace(/(?<=[a-z])(?=[A-Z])/g, "_")
    .toUpperCase(),
);
/** The codes that count as a failure of the server. */
const FAILURES: ReadonlySet<number> = new Set([
  StatusCode.Unknown,
  StatusCode.DeadlineExceeded,
  StatusCode.Unimplemented,
  StatusCode.Internal,
  StatusCode.Unavailable,
  StatusCode.DataLoss,
]);
/** The codes of requests that were refused before the store was asked. */
const REJECTED_EARLY: ReadonlySet<number> = new Set([StatusCode.InvalidArgument, StatusCode.ResourceExhausted]);
/** The codes of calls for which no entry was applied, or for which that is not known. */
const UNAPPLIED: ReadonlySet<number> = new Set([
  StatusCode.Canceled,
  StatusCode.DeadlineExceeded,
  StatusCode.Unavailable,
  StatusCode.Unauthenticated,
]);
const STATUS_TEXT_MAX = 1024;
/** The most watches or renewals of one stream that have a span at a time. */
const PARTS_MAX = 1000;

interface TracedCall {
  readonly span: Span;
  /** The span of the operation on the store; null if there is none, or none yet. */
  operation: Span | null;
  /** The span that gets the events about the proposal. */
  proposing: Span | null;
  /** The spans of a stream's requests: of watches by their id, of renewals in the order of their answers. */
  readonly parts: Map<number, Span>;
  nextPart: number;
}

interface CallTracerOptions {
  readonly samplesPerMillion: number;
  readonly clock: Clock;
  readonly random: Random;
  /** Gets each span when it has ended. */
  finished(span: Span): void;
}

/**
 * Makes spans of clients' calls, as etcd does: one for the call, and within it one for the operation on the store.
 *
 *   etcdserverpb.KV/Put ├──────────────────────────┤      its parent: the client's span, if `traceparent` names one
 *   put                   ├──●──────────────────●─┤       ● Send raft proposal, Receive raft result
 *
 * A call that belongs to a client's trace is traced if that trace is sampled; of the others the configured share is. A
 * call that is not traced costs a look at one header.
 */
class CallTracer implements RpcHooks {
  readonly #options: CallTracerOptions;
  /** Kept here, because the call's own field for hooks belongs to programs that embed the server. */
  readonly #traced = new Map<ObservedCall, TracedCall>();
  /** Added to the monotonic clock to get the wall clock's time with fractions of milliseconds. */
  #wallAheadMs = 0;

  constructor(options: CallTracerOptions) {
    this.#options = options;
  }

  callStarted(call: ObservedCall): void {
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
    if (path !== KEEP_ALIVE && path !== GRANT) return;
    const traced = this.#traced.get(call);
    if (traced === undefined) return;
    if (path === GRANT) {
      // The id may have been chosen by the server, so it is taken from the answer.
      const { operation } = traced;
      const answer = buffer && readable(() => LeaseGrantResponse.decode(buffer, start, start + bytes));
      if (operation && answer) operation.attributes = { ...operation.attributes, id: answer.ID };
      return;
    }
    // Renewals are answered in their order.
    const [oldest] = traced.parts.keys();
    if (oldest !== undefined) this.#endPart(traced, oldest);
  }

  callEnded(call: ObservedCall, code: number, message: string): void {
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
   * Begins the span of a new watch, or ends that of a cancelled one. A watch without an id gets
   * the next free number from 0 on.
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
    this.#options.finished(span);
  }

  /** A random id of `words` times eight hexadecimal digits, not all of them 0. */
  #id(words: number): string {
    let id = "";
    for (let i = 0; i < words; i++)
      id += this.#options.random
        .below(2 ** 32)
        .toString(16)
        .padStart(8, "0");
    return /[^0]/.test(id) ? id : this.#id(words);
  }

  /** Milliseconds since 1970, with fractions. Follows the wall clock when that is set. */
  #nowMs(): number {
    const { clock } = this.#options;
    const monotonicMs = clock.monotonicMs();
    const aheadMs = clock.wallMs() - monotonicMs;
    if (Math.abs(aheadMs - this.#wallAheadMs) > 10) this.#wallAheadMs = aheadMs;
    return monotonicMs + this.#wallAheadMs;
  }
}

/** The member's address that the call came to. A Unix socket has none. */
function addressOf({ connection }: ObservedCall): Attributes {
  const { localAddress, localPort } = connection.socket as Partial<Socket>;
  if (localAddress === undefined || localPort === undefined) return {};
  return { "server.address": plainAddress(localAddress), "server.port": localPort };
}

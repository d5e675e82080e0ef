/**
 * Sends finished spans to the OTLP collector in batches, every few seconds or when a batch is full. If the collector is
 * slow or down, spans wait in a queue of at most a few megabytes, and further ones are dropped. A batch that the
 * collector rejects is dropped, immediately or after retries, and later batches are still sent.
 */

import { connect } from "node:net";
import type { TracingConfig } from "@quorate/host/config/tracing";
import type { Clock, Log, Timer, Timers } from "@quorate/platform";
import { Reader, Writer } from "@quorate/protobuf";
import { RpcClient, type RpcError, StatusCode } from "@quorate/rpc";
import { readable } from "./operation-spans.ts";
import type { Attributes, Scope, Span } from "./span.ts";

/**
 * The span queue limit, batch size, export interval and export timeout are the defaults of OpenTelemetry's own
 * exporters.
 */
const QUEUE_SPANS_MAX = 2048;
const BATCH_SPANS = 512;
const PAUSE_MS = 5000;
const TIMEOUT_MS = 10_000;

/** How long a batch is retried after retryable errors. It also caps the delay that a collector can request. */
const RETRY_WINDOW_MS = 60_000;

export interface ExporterDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
}

export class SpanExporter {
  readonly #collector: TracingConfig["collector"];
  readonly #resource: Attributes;
  readonly #deps: ExporterDeps;
  #client: RpcClient;
  /** The spans to send, oldest first. They stay here until the collector has accepted them. */
  readonly #queue: EncodedSpan[] = [];
  #droppedCount = 0;
  #isSending = false;
  /** True if the last batch could not be sent. */
  #isFailing = false;
  /**
   * The monotonic time at which the collector first rejected the oldest batch with a retryable error, or null if it has
   * not.
   */
  #rejectedSinceMs: number | null = null;
  /** True if the collector reported a partial success for the last accepted batch. */
  #isPartial = false;
  #isStopped = false;
  #timer: Timer | null = null;
  /**
   * The callback that completes the shutdown, or null before the shutdown. It is called when all spans have been sent,
   * or when sending fails.
   */
  #drained: (() => void) | null = null;

  constructor(collector: TracingConfig["collector"], resource: Attributes, deps: ExporterDeps) {
    this.#collector = collector;
    this.#resource = resource;
    this.#deps = deps;
    this.#client = this.#newClient();
  }

  add(span: EncodedSpan): void {
    if (this.#isStopped) return;
    if (this.#queue.length >= QUEUE_SPANS_MAX) {
      this.#droppedCount++;
      return;
    }
    this.#queue.push(span);
    if (this.#queue.length >= BATCH_SPANS && !this.#isFailing) this.#send();
    else this.#sendLater();
  }

  /** Sends the remaining spans, waiting at most `timeoutMs`, and closes the connection. */
  async stop(timeoutMs: number): Promise<void> {
    if (this.#queue.length > 0) {
      await new Promise<void>((resolve) => {
        const timeout = this.#deps.timers.after(timeoutMs, resolve);
        this.#drained = () => {
          timeout.cancel();
          resolve();
        };
        this.#send();
      });
    }
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#client.close();
  }

  #newClient(): RpcClient {
    const collector = this.#collector;
    return new RpcClient({
      connect: () => connect(collector),
      authority: "path" in collector ? "localhost" : `${collector.host}:${collector.port}`,
      clock: this.#deps.clock,
      timers: this.#deps.timers,
    });
  }

  #sendLater(pauseMs = PAUSE_MS): void {
    if (this.#isSending) return;
    this.#timer ??= this.#deps.timers.after(pauseMs, () => this.#send());
  }

  #send(): void {
    if (this.#isSending) return;
    this.#isSending = true;
    this.#timer?.cancel();
    this.#timer = null;
    const batch = this.#queue.slice(0, BATCH_SPANS);
    const deadlineMs = this.#deps.clock.monotonicMs() + TIMEOUT_MS;
    this.#client.unary(EXPORT_PATH, encodeExport(this.#resource, batch), { deadlineMs }, (error, response) => {
      this.#isSending = false;
      const pauseMs = error === null ? null : this.#retryDelayMs(error);
      if (pauseMs === null) {
        this.#queue.splice(0, batch.length);
        this.#rejectedSinceMs = null;
        if (error !== null) this.#droppedCount += batch.length;
      }
      this.#report(error);
      if (error === null) this.#reportPartial(partialSuccess(response!));
      if (error?.code === StatusCode.DeadlineExceeded) {
        // Reconnect, because the connection may be dead and the kernel would need 15 minutes to notice.
        this.#client.close();
        this.#client = this.#newClient();
      }
      const isStopping = this.#drained !== null;
      // The number of queued spans needed to send the next batch immediately. After a failed export the next batch
      // waits for the timer, unless the exporter is stopping.
      const enough = isStopping ? 1 : error === null ? BATCH_SPANS : Number.POSITIVE_INFINITY;
      if (pauseMs === null && this.#queue.length >= enough) this.#send();
      else if (this.#drained !== null) this.#drained();
      else if (this.#queue.length > 0) this.#sendLater(Math.max(PAUSE_MS, pauseMs ?? 0));
    });
  }

  /** Returns the delay before the failed batch is retried, or null if it must be dropped. */
  #retryDelayMs(error: RpcError): number | null {
    // The collector never received the batch, so retry without counting this as a rejection.
    if (error.isUnseen) return 0;
    const pauseMs = retryAfterMs(error);
    if (pauseMs === null) return null;
    const nowMs = this.#deps.clock.monotonicMs();
    this.#rejectedSinceMs ??= nowMs;
    return nowMs - this.#rejectedSinceMs < RETRY_WINDOW_MS ? Math.min(pauseMs, RETRY_WINDOW_MS) : null;
  }

  /** Logs when exporting starts to fail, and when it recovers. */
  #report(error: RpcError | null): void {
    const { log } = this.#deps;
    if (error !== null && !this.#isFailing) log.warn("failed to export traces", { error });
    if (error === null && this.#isFailing) log.info("exporting traces again", { "dropped-spans": this.#droppedCount });
    this.#isFailing = error !== null;
    if (error === null) this.#droppedCount = 0;
  }

  /** Logs when the collector starts to report partial successes: rejected spans or warnings. */
  #reportPartial(partial: PartialSuccess | null): void {
    if (partial !== null && !this.#isPartial) {
      const fields = { "rejected-spans": partial.rejectedCount, error: partial.message };
      this.#deps.log.warn("the collector took traces in part", fields);
    }
    this.#isPartial = partial !== null;
  }
}

const EXPORT_PATH = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

/**
 * The OTLP instrumentation scopes have the same names as in etcd, so that searches for etcd's spans also find
 * Quorate's.
 */
const SCOPES: Readonly<Record<Scope, string>> = {
  calls: "go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc",
  operations: "go.etcd.io/etcd",
};

/**
 * OTLP's span flag bits. The first means "we know whether the parent span is remote", and the second "the parent span
 * is remote".
 */
const IS_REMOTE_KNOWN = 0x100;
const IS_REMOTE = 0x200;
const ERROR = 2;

interface EncodedSpan {
  readonly scope: Scope;
  readonly bytes: Uint8Array;
}

const writer = new Writer();

/**
 * Encodes a span for OTLP (opentelemetry.proto.collector.trace.v1). The encoder is handwritten because it needs only a
 * dozen fields.
 */
export function encodeSpan(span: Span): EncodedSpan {
  const { origin, attributes, events, failure, endMs } = span;
  writer.reset();
  bytesField(0x0a, origin.traceId);
  bytesField(0x12, origin.spanId);
  if (origin.state !== "") writer.stringField(0x1a, origin.state);
  if (origin.parentId !== "") bytesField(0x22, origin.parentId);
  writer.stringField(0x2a, origin.name);
  writer.byte(0x30);
  writer.varint(origin.kind);
  timeField(0x39, origin.startMs);
  timeField(0x41, endMs);
  writeAttributes(writer, 0x4a, attributes);
  for (const event of events) {
    const start = writer.begin(0x5a);
    timeField(0x09, event.timeMs);
    writer.stringField(0x12, event.name);
    writer.finish(start);
  }
  if (failure !== null) {
    const start = writer.begin(0x7a);
    writer.stringField(0x12, failure);
    writer.byte(0x18);
    writer.varint(ERROR);
    writer.finish(start);
  }
  writer.varint(0x85);
  fixed32(origin.flags | IS_REMOTE_KNOWN | (origin.isParentRemote ? IS_REMOTE : 0));
  return { scope: origin.scope, bytes: writer.copy() };
}

/** Encodes an OTLP export request. `resource` describes the sender of the spans. */
function encodeExport(resource: Attributes, spans: readonly EncodedSpan[]): Uint8Array {
  const request = new Writer(64 * 1024);
  const ofResource = request.begin(0x0a);
  const start = request.begin(0x0a);
  writeAttributes(request, 0x0a, resource);
  request.finish(start);
  for (const scope of Object.keys(SCOPES) as Scope[]) {
    const own = spans.filter((span) => span.scope === scope);
    if (own.length === 0) continue;
    const ofScope = request.begin(0x12);
    const named = request.begin(0x0a);
    request.stringField(0x0a, SCOPES[scope]);
    request.finish(named);
    for (const { bytes } of own) request.bytesField(0x12, bytes, 0, bytes.length);
    request.finish(ofScope);
  }
  request.finish(ofResource);
  return request.bytes();
}

function writeAttributes(into: Writer, tag: number, attributes: Attributes): void {
  for (const [name, value] of Object.entries(attributes)) {
    const pair = into.begin(tag);
    into.stringField(0x0a, name);
    const start = into.begin(0x12);
    if (typeof value === "string") into.stringField(0x0a, value);
    else if (typeof value === "boolean") {
      into.byte(0x10);
      into.varint(value ? 1 : 0);
    } else {
      into.byte(0x18);
      into.varintBig(BigInt.asUintN(64, BigInt(value)));
    }
    into.finish(start);
    into.finish(pair);
  }
}

function bytesField(tag: number, hex: string): void {
  const bytes = Buffer.from(hex, "hex");
  writer.bytesField(tag, bytes, 0, bytes.length);
}

/** Writes a time as nanoseconds since the Unix epoch. */
function timeField(tag: number, timeMs: number): void {
  writer.byte(tag);
  writer.ensure(8);
  writer.buffer.writeBigUInt64LE(BigInt(Math.round(timeMs * 1000)) * 1000n, writer.position);
  writer.position += 8;
}

function fixed32(value: number): void {
  writer.ensure(4);
  writer.buffer.writeUInt32LE(value, writer.position);
  writer.position += 4;
}

/** The status codes after which OTLP allows a batch to be retried. */
const RETRYABLE_CODES: ReadonlySet<number> = new Set([
  StatusCode.Canceled,
  StatusCode.DeadlineExceeded,
  StatusCode.Aborted,
  StatusCode.OutOfRange,
  StatusCode.Unavailable,
  StatusCode.DataLoss,
]);

const RETRY_INFO = "type.googleapis.com/google.rpc.RetryInfo";

/**
 * Applies OTLP's retry rules to a failed export. Returns the delay that the collector requests, 0 if it requests none,
 * or null if the batch must not be retried.
 */
function retryAfterMs({ code, trailers }: RpcError): number | null {
  const askedMs = readable(() => requestedDelayMs(trailers.get("grpc-status-details-bin") ?? ""));
  // Without a retry delay, ResourceExhausted may mean that the message is too large, and a retry would fail again.
  if (code === StatusCode.ResourceExhausted) return askedMs;
  return RETRYABLE_CODES.has(code) ? (askedMs ?? 0) : null;
}

interface PartialSuccess {
  readonly rejectedCount: number;
  readonly message: string;
}

/**
 * Decodes the partial success in an export response, or returns null if there is none. Its rejected spans must not be
 * retried.
 */
function partialSuccess(response: Uint8Array): PartialSuccess | null {
  return readable(() => {
    const partial = messagesAt(response, 0x0a).at(-1);
    if (partial === undefined) return null;
    const rejectedCount = numberAt(partial, 0x08);
    const message = textAt(partial, 0x12);
    return rejectedCount > 0 || message !== "" ? { rejectedCount, message } : null;
  });
}

/** Returns the retry delay from the RetryInfo in a google.rpc.Status, or null if there is none. */
function requestedDelayMs(base64: string): number | null {
  for (const detail of messagesAt(Buffer.from(base64, "base64"), 0x1a)) {
    if (textAt(detail, 0x0a) !== RETRY_INFO) continue;
    const delay = messagesAt(messagesAt(detail, 0x12).at(-1) ?? Buffer.alloc(0), 0x0a).at(-1);
    return delay === undefined ? 0 : Math.max(0, numberAt(delay, 0x08) * 1000 + numberAt(delay, 0x10) / 1e6);
  }
  return null;
}

function textAt(message: Uint8Array, tag: number): string {
  return Buffer.from(messagesAt(message, tag).at(-1) ?? []).toString();
}

function messagesAt(message: Uint8Array, tag: number): Uint8Array[] {
  return fieldsAt(message, tag, (reader) => reader.bytes());
}

function numberAt(message: Uint8Array, tag: number): number {
  return fieldsAt(message, tag, (reader) => reader.bound()).at(-1) ?? 0;
}

function fieldsAt<T>(message: Uint8Array, tag: number, read: (reader: Reader) => T): T[] {
  const reader = new Reader();
  reader.reset(message, 0, message.length);
  const values: T[] = [];
  while (reader.position < reader.end) {
    const each = reader.tag();
    if (each === tag) values.push(read(reader));
    else reader.skip(each);
  }
  return values;
}

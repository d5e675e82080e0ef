/** The types of a tracing span, and the parser for W3C Trace Context headers. */

export type Attributes = Readonly<Record<string, string | number | bigint | boolean>>;

/** The two OTLP instrumentation scopes of Quorate's spans: client calls and store operations. */
export type Scope = "calls" | "operations";

export const SpanKind = { Internal: 1, Server: 2 } as const;

interface SpanOrigin {
  readonly scope: Scope;
  readonly name: string;
  readonly kind: number;
  /** The trace and span IDs are hexadecimal, as in {@link TraceContext}. */
  readonly traceId: string;
  readonly spanId: string;
  /** The parent span's ID, or "" for a root span. */
  readonly parentId: string;
  readonly isParentRemote: boolean;
  readonly flags: number;
  readonly state: string;
  /** The start time. All times of a span are fractional milliseconds since the Unix epoch. */
  readonly startMs: number;
}

export class Span {
  readonly origin: SpanOrigin;
  attributes: Attributes;
  readonly events: { readonly name: string; readonly timeMs: number }[] = [];
  /** The error message if the work failed through the server's fault, otherwise null. */
  failure: string | null = null;
  endMs = 0;

  constructor(origin: SpanOrigin, attributes: Attributes) {
    this.origin = origin;
    this.attributes = attributes;
  }

  event(name: string, timeMs: number): void {
    this.events.push({ name, timeMs });
  }
}

export interface TraceContext {
  /** The trace ID has 32 hex digits, and the span ID has 16. */
  readonly traceId: string;
  readonly spanId: string;
  readonly isSampled: boolean;
  /** The trace flags to propagate: 1 for a sampled trace, 2 for a random trace ID. */
  readonly flags: number;
  /** The `tracestate` header, which is propagated unchanged, or "" if there is none. */
  readonly state: string;
}

const KNOWN_FLAGS = 3;
/** The length of `tracestate` that the standard requires to be propagated. */
const STATE_MAX = 512;

/**
 * Parses a request's `traceparent` and `tracestate` headers (W3C Trace Context). Returns null without a valid
 * `traceparent`, in which case the request starts a new trace.
 */
export function traceContextOf(parent: string | undefined, state: string | undefined): TraceContext | null {
  if (parent === undefined) return null;
  const parts = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/.exec(parent);
  if (parts === null) return null;
  const [, version, traceId = "", spanId = "", flagsText = "", more] = parts;
  const flags = Number.parseInt(flagsText, 16);
  if (version === "ff" || /^0+$/.test(traceId) || /^0+$/.test(spanId)) return null;
  if (version === "00" && (more !== undefined || flags > KNOWN_FLAGS)) return null;
  const isKept = state !== undefined && state.length <= STATE_MAX && /^[ -~]*$/.test(state);
  return { traceId, spanId, isSampled: (flags & 1) === 1, flags: flags & KNOWN_FLAGS, state: isKept ? state : "" };
}

/**
 * All limits of HTTP/2 and gRPC connections, with their defaults and rationale. Servers and clients share the type; a
 * limit that applies to only one side is marked. Limits are per connection unless noted.
 *
 * With the defaults, hostile connections can make a server hold at most this much memory:
 * - Across all connections, `maxTornBytes` (512 MiB) of incomplete or paused messages, and `maxUnsentBytes` (1 GiB) of
 *   unread responses. One connection can hold half of each.
 * - Per connection, `maxConcurrentStreams` open calls. Each takes about half a kilobyte in this package (50 MiB in
 *   total), and more in its service. `RpcServerOptions.memoryBytes` limits them across all connections.
 * - Per connection, one incomplete frame and the HPACK dynamic table.
 *
 * The listener limits the number of connections.
 */
export interface RpcLimits {
  /** The largest gRPC message accepted, after decompression. In etcd it is --max-request-bytes + 512 KiB. */
  readonly maxMessageBytes: number;
  /**
   * The maximum number of concurrent streams per client, announced as SETTINGS_MAX_CONCURRENT_STREAMS (server). Further
   * streams are rejected with REFUSED_STREAM, which clients retry; the connection stays open. A client that opens a
   * stream per watch has a few thousand. The default allows far more, at a few kilobytes each.
   */
  readonly maxConcurrentStreams: number;

  /**
   * The decoded header block size above which the connection is closed. A smaller block that exceeds
   * `maxHeaderListBytes` is fully decoded, so that only its request is rejected. The default matches grpc-go's servers.
   */
  readonly maxHeaderBlockBytes: number;
  /**
   * The maximum number of CONTINUATION frames in one header block. The default suffices for the largest allowed block
   * in frames of 1 KiB; real clients send frames of 16 KiB.
   */
  readonly maxContinuations: number;
  /** The longest time from a HEADERS frame to the end of its header block. */
  readonly headerTimeoutMs: number;
  /**
   * The maximum decoded size of a header list (name + value + 32 per field), announced to the peer. Larger requests are
   * rejected.
   */
  readonly maxHeaderListBytes: number;

  /**
   * The connection's receive window. It is replenished when half is used, so 16 MiB needs one WINDOW_UPDATE per 8 MiB.
   */
  readonly connectionWindowBytes: number;
  /**
   * The receive window of each stream. It is at least HTTP/2's default of 65535, so that announcing it never shrinks a
   * window that the peer is already using.
   */
  readonly streamWindowBytes: number;
  /**
   * The memory budget for reassembling messages that are larger than the stream window: the total bytes of such
   * messages that may be in flight concurrently. Further large messages wait.
   */
  readonly assemblyBudgetBytes: number;

  /**
   * The memory budget, across all connections, for incomplete messages, messages of paused streams, and large metadata
   * of open calls (http2/connection-set.ts). A call whose message or metadata does not fit fails with UNAVAILABLE. The
   * connection that holds the most is closed when others need the memory. A message larger than the stream window
   * displaces only the messages of slow senders.
   */
  readonly maxTornBytes: number;

  /**
   * While a stream has this many bytes queued, `send` returns false and the client is granted no more window on the
   * stream.
   */
  readonly streamHighWaterBytes: number;
  /** While the connection has this many bytes queued, `send` returns false on every stream. */
  readonly unsentHighWaterBytes: number;
  /**
   * The memory budget, across all connections, for responses that clients have not read yet (http2/connection-set.ts).
   * A call whose response does not fit fails with UNAVAILABLE. The connection that holds the most is closed when others
   * need the memory. Incomplete headers and HTTP/1.1's input have as much again.
   */
  readonly maxUnsentBytes: number;
  /**
   * The number of queued bytes written to the socket per event-loop turn, so that a large response never blocks the
   * event loop. While the socket is full and this much is pending, nothing is read from the peer.
   * A long response may ask for more (`BodySource.burstBytes`).
   */
  readonly turnBytes: number;

  /**
   * How many legal but useless frames a peer may send in a burst, in addition to one per stream. Useless frames are
   * those of unknown types, PRIORITY frames, and empty DATA frames that do not end a stream. RST_STREAM is not counted,
   * because clients with short deadlines send thousands per second.
   */
  readonly glitchBurst: number;
  readonly glitchPerSecond: number;
  /**
   * How many SETTINGS frames a peer may send in a burst. Clients that measure their bandwidth send up to twenty at the
   * start of a connection.
   */
  readonly settingsBurst: number;
  readonly settingsPerSecond: number;
  /** The maximum number of entries in one SETTINGS frame. */
  readonly maxSettingsEntries: number;
  /**
   * The base term in the number of WINDOW_UPDATE frames that a peer may send: base + perStream × (streams opened +
   * perData × DATA frames sent).
   */
  readonly windowUpdateBase: number;
  readonly windowUpdatePerStream: number;
  readonly windowUpdatePerData: number;
  /** The maximum number of PING and SETTINGS acknowledgements that may be queued while the peer is not reading. */
  readonly maxPendingAcks: number;

  /** The longest time until the client's preface and first SETTINGS have arrived (server). */
  readonly prefaceTimeoutMs: number;
  /**
   * A connection without streams for this long is closed gracefully (server). The default is unlimited, as in etcd:
   * pools open connections long before they need them, and the listener closes idle connections when it needs their
   * slots.
   */
  readonly idleTimeoutMs: number;
  /**
   * The minimum interval between a client's pings (server): etcd's --grpc-keepalive-min-time. Pings that arrive sooner
   * are counted, and more than `maxPingStrikes` of them close the connection.
   */
  readonly keepaliveMinTimeMs: number;
  /**
   * True if `keepaliveMinTimeMs` also applies to clients without open streams. If false, such clients may ping only
   * every two hours (server).
   */
  readonly keepaliveWithoutStream: boolean;
  /**
   * The number of too-early pings (strikes) that are tolerated. One more strike closes the connection with
   * "too_many_pings" (server).
   */
  readonly maxPingStrikes: number;
  /** A peer that has been silent for this long is sent a ping: etcd's --grpc-keepalive-interval. Infinity turns that off. */
  readonly keepaliveIntervalMs: number;
  /** The connection is closed if the ping is not acknowledged within this time: etcd's --grpc-keepalive-timeout. */
  readonly keepaliveTimeoutMs: number;
  /** The most calls that may wait for a connection or a free stream (client). */
  readonly maxPendingCalls: number;
}

const KIB = 1024;
const MIB = 1024 * KIB;

export const DEFAULT_LIMITS: RpcLimits = {
  maxMessageBytes: 2 * MIB,
  maxConcurrentStreams: 100_000,
  maxHeaderBlockBytes: 16 * MIB,
  maxContinuations: 16_384,
  headerTimeoutMs: 5_000,
  maxHeaderListBytes: 64 * KIB,
  connectionWindowBytes: 16 * MIB,
  streamWindowBytes: 65_535,
  assemblyBudgetBytes: 16 * MIB,
  maxTornBytes: 512 * MIB,
  streamHighWaterBytes: 256 * KIB,
  unsentHighWaterBytes: 4 * MIB,
  maxUnsentBytes: 1024 * MIB,
  turnBytes: 256 * KIB,
  glitchBurst: 10_000,
  glitchPerSecond: 330,
  settingsBurst: 100,
  settingsPerSecond: 10,
  maxSettingsEntries: 32,
  windowUpdateBase: 1_000,
  windowUpdatePerStream: 2,
  windowUpdatePerData: 10,
  maxPendingAcks: 100,
  prefaceTimeoutMs: 10_000,
  idleTimeoutMs: Number.POSITIVE_INFINITY,
  keepaliveMinTimeMs: 5_000,
  keepaliveWithoutStream: false,
  maxPingStrikes: 2,
  keepaliveIntervalMs: 7_200_000,
  keepaliveTimeoutMs: 20_000,
  maxPendingCalls: 100_000,
};

/** The defaults with `overrides` applied. Throws {@link InvalidLimit} for a combination that cannot work. */
export function resolveLimits(overrides: Partial<RpcLimits> = {}): RpcLimits {
  const limits: RpcLimits = { ...DEFAULT_LIMITS, ...overrides };
  for (const [name, value] of Object.entries(limits) as [keyof RpcLimits, number | boolean][]) {
    if (typeof value === "number" && !(value >= 0)) throw new InvalidLimit(name, value, "a number of at least 0");
  }
  if (limits.streamWindowBytes < 65_535 || limits.streamWindowBytes > WINDOW_BYTES_MAX) {
    throw new InvalidLimit("streamWindowBytes", limits.streamWindowBytes, "65535 to 2147483647");
  }
  if (limits.connectionWindowBytes < 65_535 || limits.connectionWindowBytes > WINDOW_BYTES_MAX) {
    throw new InvalidLimit("connectionWindowBytes", limits.connectionWindowBytes, "65535 to 2147483647");
  }
  if (limits.maxMessageBytes + 5 > WINDOW_BYTES_MAX) {
    throw new InvalidLimit("maxMessageBytes", limits.maxMessageBytes, "at most 2147483642");
  }
  // Each memory budget must fit the largest message with its 5-byte prefix; otherwise that message could never be
  // received.
  const largestBytes = limits.maxMessageBytes + 5;
  const maxTornBytes = Math.max(limits.maxTornBytes, 4 * largestBytes);
  return {
    ...limits,
    // A connection's large messages wait for window well before it reaches its half of `maxTornBytes`.
    assemblyBudgetBytes: Math.max(Math.min(limits.assemblyBudgetBytes, Math.floor(maxTornBytes / 4)), largestBytes),
    maxTornBytes,
  };
}

/** The largest window that HTTP/2 allows (RFC 9113, section 6.9.1). */
export const WINDOW_BYTES_MAX = 0x7fff_ffff;

export class InvalidLimit extends Error {
  readonly kind = "InvalidLimit";
  constructor(name: string, value: number, allowed: string) {
    super(`rpc limit ${name} is ${value}, must be ${allowed}`);
    this.name = "InvalidLimit";
  }
}

/**
 * A gRPC client for one server, with one connection at a time. It connects on the first call, and reconnects on the
 * next call after the connection is lost. It retries only unary calls that the server reports as unprocessed.
 *
 * @example
 * const client = new RpcClient({ connect: () => net.connect(2379), authority: "localhost:2379", clock, timers });
 * client.unary("/pkg.Service/Echo", message, {}, (error, response) => { ... });
 */
import type { Duplex } from "node:stream";
import type { Clock, Timers } from "@quorate/platform";
import { Deadlines } from "../grpc/deadlines.ts";
import type { Metadata } from "../grpc/headers.ts";
import { RpcError, StatusCode, unseen } from "../grpc/status.ts";
import type { FieldSink } from "../hpack/decoder.ts";
import { HpackEncoder } from "../hpack/encoder.ts";
import { Connection, type ConnectionOwner } from "../http2/connection.ts";
import { ConnectionSet } from "../http2/connection-set.ts";
import { clientPreface, ErrorCode, SettingId, STREAM_ID_MAX } from "../http2/frames.ts";
import { type RpcLimits, resolveLimits } from "../limits.ts";
import { ClientCall, ClientStream, type ClientStreamHandler, type UnaryDone } from "./call.ts";
import { RequestHeads, type ResponseHead, ResponseHeadReader } from "./header-cache.ts";

export interface RpcClientOptions {
  /** Creates a socket to the server, connected or still connecting. The socket emits any errors. */
  connect(): Duplex;
  /** The value of `:authority`. */
  readonly authority: string;
  /** "http" unless the sockets are TLS. */
  readonly scheme?: "http" | "https";
  readonly clock: Clock;
  readonly timers: Timers;
  /** Overrides for the connection limits. A client's defaults (`CLIENT_LIMITS`) are higher than a server's. */
  readonly limits?: Partial<RpcLimits>;
  readonly userAgent?: string;
}

export interface CallOptions {
  /**
   * The call's gRPC metadata. The object must not be mutated after its first use. Encoded headers are cached by object
   * identity, so reuse the same object across calls.
   */
  readonly metadata?: Metadata;
  /** The monotonic time at which the call fails with DEADLINE_EXCEEDED. Default: no deadline. */
  readonly deadlineMs?: number;
}

/**
 * The default connection limits of a client. They are higher than a server's, because a client chooses its server and
 * receives only responses that it requested.
 */
const CLIENT_LIMITS: Partial<RpcLimits> = {
  maxMessageBytes: 0x7fff_ff00,
  streamWindowBytes: 4 * 1024 * 1024,
  glitchBurst: 10_000,
  glitchPerSecond: 1000,
};

export class RpcClient {
  readonly #options: RpcClientOptions;
  readonly #limits: RpcLimits;
  readonly #connections: ConnectionSet<Connection>;
  readonly #context: ClientContext;
  readonly #deadlines: Deadlines;
  readonly #heads: RequestHeads;
  #current: ClientConnection | null = null;
  #waiting: Set<ClientCall> = new Set();
  #isClosed = false;
  #isDispatching = false;

  /** Throws InvalidLimit if `options.limits` is invalid. */
  constructor(options: RpcClientOptions) {
    this.#options = options;
    this.#limits = resolveLimits({ ...CLIENT_LIMITS, ...options.limits });
    const connections = new ConnectionSet<Connection>(options.clock, options.timers, this.#limits);
    this.#connections = connections;
    this.#deadlines = new Deadlines(options.clock, options.timers);
    this.#context = {
      clock: options.clock,
      unsent: connections.unsent,
      torn: connections.torn,
      input: connections.input,
      reading: connections.reading,
      spares: connections.spares,
      scheduleFlush: (connection) => connections.scheduleFlush(connection),
      scheduleEnding: (connection) => connections.scheduleEnding(connection),
      connectionClosed: (connection) => this.#connectionClosed(connection as ClientConnection),
      capacityChanged: () => {
        if (this.#waiting.size > 0) this.#dispatch();
      },
    };
    const { scheme = "http", authority, userAgent = "quorate-rpc" } = options;
    this.#heads = new RequestHeads({ scheme, authority, userAgent });
  }

  /** The number of running and pending calls. */
  get callCount(): number {
    let count = this.#waiting.size;
    for (const connection of this.#connections.members) count += connection.streamCount;
    return count;
  }

  /** True if the response to a unary call has begun to arrive, and is not complete. Visits every running call. */
  get isReceivingUnaryResponse(): boolean {
    return [...this.#connections.members].some((each) => (each as ClientConnection).isReceivingUnaryResponse);
  }

  /**
   * Starts a unary call. `message` must not be mutated before `done` is called. Throws InvalidMetadata; all other
   * errors, including a closed client and too many pending calls, are passed to `done`.
   */
  unary(path: string, message: Uint8Array, options: CallOptions, done: UnaryDone): ClientCall {
    return this.#begin(path, options, message, done, null);
  }

  /** Starts a bidirectional streaming call. Throws InvalidMetadata. */
  stream(path: string, options: CallOptions, handler: ClientStreamHandler): ClientCall {
    return this.#begin(path, options, null, null, handler);
  }

  /**
   * Writes queued data to the socket immediately. Without this call, the data is written in the next event-loop turn.
   */
  flush(): void {
    this.#connections.flush();
  }

  /** Fails every call with UNAVAILABLE and closes the connection. */
  close(): void {
    this.#isClosed = true;
    for (const connection of [...this.#connections.members]) {
      (connection as ClientConnection).closeMessage = "client closed";
      connection.close("local");
    }
    this.#failWaiting("client closed");
    this.#deadlines.stop();
  }

  #begin(
    path: string,
    options: CallOptions,
    message: Uint8Array | null,
    done: UnaryDone | null,
    handler: ClientStreamHandler | null,
  ): ClientCall {
    const head = this.#heads.of(path, options.metadata);
    const deadlineMs = options.deadlineMs ?? Number.POSITIVE_INFINITY;
    const call = new ClientCall(this.#callbacks, head, deadlineMs, message, done, handler);
    if (this.#isClosed) return this.#reject(call, new RpcError(StatusCode.Unavailable, "client closed"));
    const { maxPendingCalls } = this.#limits;
    if (this.#waiting.size >= maxPendingCalls) {
      const text = `more than ${maxPendingCalls} calls are waiting`;
      return this.#reject(call, new RpcError(StatusCode.ResourceExhausted, text));
    }
    if (deadlineMs !== Number.POSITIVE_INFINITY) this.#deadlines.add(call);
    // A new call queues behind calls that are already pending.
    if (this.#waiting.size > 0 || this.#isDispatching || !this.#connection().hasCapacity) {
      this.#waiting.add(call);
      this.#dispatch();
    } else this.#open(call);
    return call;
  }

  #reject(call: ClientCall, error: RpcError): ClientCall {
    this.#options.timers.nextTurn(() => call.finish(unseen(error)));
    return call;
  }

  readonly #callbacks = {
    nowMs: (): number => this.#options.clock.monotonicMs(),
    callEnded: (call: ClientCall): void => {
      if (this.#waiting.size > 0) this.#waiting.delete(call);
      this.#deadlines.remove(call);
    },
    retry: (call: ClientCall): boolean => {
      if (this.#isClosed) return false;
      this.#waiting.add(call);
      // Dispatch the retry in the next event-loop turn, because the connection is still closing the call's old stream.
      this.#options.timers.nextTurn(() => this.#dispatch());
      return true;
    },
  };

  /** Opens streams for pending calls, in order, up to the connection's stream limit. */
  #dispatch(): void {
    if (this.#isDispatching || this.#isClosed) return;
    this.#isDispatching = true;
    for (const call of this.#waiting) {
      if (!this.#connection().hasCapacity) break;
      this.#waiting.delete(call);
      this.#open(call);
    }
    this.#isDispatching = false;
  }

  /** Opens a stream for a dequeued call. The connection must be below its stream limit. */
  #open(call: ClientCall): void {
    const nowMs = this.#options.clock.monotonicMs();
    if (call.deadlineMs <= nowMs) this.#options.timers.nextTurn(() => call.deadlinePassed());
    else this.#connection().open(call, nowMs);
  }

  #connection(): ClientConnection {
    if (this.#current === null || this.#current.isDraining) {
      this.#current = new ClientConnection(this.#options.connect(), this.#context, this.#limits);
      this.#connections.add(this.#current);
    }
    return this.#current;
  }

  #connectionClosed(connection: ClientConnection): void {
    this.#connections.remove(connection);
    if (this.#current === connection) this.#current = null;
    if (this.#waiting.size === 0 || this.#isClosed) return;
    // Use the next connection for the calls that are still waiting for a stream. But if the closed connection was
    // never established, fail those calls, because the server is unreachable.
    if (connection.isEstablished) this.#options.timers.nextTurn(() => this.#dispatch());
    else this.#failWaiting(connection.closeMessage);
  }

  #failWaiting(text: string): void {
    const calls = [...this.#waiting];
    this.#waiting = new Set();
    for (const call of calls) call.finish(unseen(new RpcError(StatusCode.Unavailable, text)));
  }
}

/** State shared by all connections of a client. */
interface ClientContext extends ConnectionOwner {
  /** Called when the connection can accept more calls than before, or has stopped accepting calls. */
  capacityChanged(connection: ClientConnection): void;
}

/** The concurrent stream limit that applies until the server's SETTINGS arrive. */
const INITIAL_MAX_STREAMS = 100;

/**
 * The client side of an HTTP/2 connection. Opens streams for calls, encodes request headers and decodes response
 * headers.
 */
export class ClientConnection extends Connection {
  /** Why the connection is closing. Used as the error message of its calls. */
  closeMessage = "connection closed";
  /**
   * True once the server's SETTINGS frame has arrived. An error after that point does not count as a failure to
   * connect.
   */
  isEstablished = false;
  readonly neverConnected: boolean;
  nextStreamId = 1;
  protected readonly isServer = false;
  readonly #context: ClientContext;
  readonly #encoder: HpackEncoder = new HpackEncoder();
  readonly #heads: ResponseHeadReader;
  /** The stream limit that the server has announced, or null if it has announced none. */
  #maxStreams: number | null = null;

  constructor(socket: Duplex, context: ClientContext, limits: RpcLimits) {
    super(socket, context, limits);
    this.#context = context;
    this.neverConnected = socket.destroyed;
    this.#heads = new ResponseHeadReader(this.decoder, limits);
    this.output.append(clientPreface, 0, clientPreface.length);
    this.writeSettings([SettingId.EnablePush, 0]);
  }

  /** True if another stream can be opened. */
  get hasCapacity(): boolean {
    // SETTINGS without a stream limit mean that streams are unlimited.
    const limit = this.#maxStreams ?? (this.isEstablished ? Number.POSITIVE_INFINITY : INITIAL_MAX_STREAMS);
    return !this.isDraining && this.streams.size < limit;
  }

  get isReceivingUnaryResponse(): boolean {
    return this.streams.all().some((stream) => (stream as ClientStream).hasUnaryResponseBegun);
  }

  /** Opens a stream for `call`, whose deadline must not have passed at `nowMs`. */
  open(call: ClientCall, nowMs: number): void {
    const stream = new ClientStream(this, this.nextStreamId, this.peerInitialWindow, nowMs, call);
    this.nextStreamId += 2;
    // Stream IDs are never reused, so after the last ID the connection drains and closes.
    if (this.nextStreamId >= STREAM_ID_MAX) this.isDraining = true;
    const block = call.head.encode(this.#encoder, call.deadlineMs - nowMs);
    this.addStream(stream);
    this.writeHeaders(stream.id, block, false);
    call.started(stream);
  }

  override forgetStream(stream: ClientStream): void {
    super.forgetStream(stream);
    if (this.isClosing) return;
    this.#context.capacityChanged(this);
    if (this.isDraining && this.streams.size === 0) this.close("drained");
  }

  protected receivePreface(): number {
    return 0;
  }

  protected isIdle(streamId: number): boolean {
    return streamId % 2 === 0 || streamId >= this.nextStreamId;
  }

  protected receiveHeaders(streamId: number, endsStream: boolean, block: Buffer, start: number, end: number): void {
    this.#headed(streamId, endsStream, this.#heads.read(block, start, end));
  }

  protected headersBegin(): FieldSink {
    return this.#heads.begin();
  }

  protected headersEnd(streamId: number, endsStream: boolean): void {
    this.#headed(streamId, endsStream, this.#heads.begun);
  }

  #headed(streamId: number, endsStream: boolean, head: ResponseHead): void {
    const stream = this.streams.get(streamId);
    if (stream === undefined) {
      if (this.isIdle(streamId)) this.fail(ErrorCode.ProtocolError, "protocol", "HEADERS on an idle stream");
      else if (endsStream) this.closedStreams.stopLingering(streamId);
      return;
    }
    if (stream.isRemoteClosed) this.fail(ErrorCode.StreamClosed, "protocol", "HEADERS after END_STREAM");
    else (stream as ClientStream).head(head, endsStream);
  }

  /** The client does not rate-limit the server's pings. */
  protected pingReceived(): void {}

  protected goAwayReceived(lastStreamId: number, code: number, debugText: string): void {
    this.isDraining = true;
    this.closeMessage = `server sent GOAWAY, code ${code}${debugText === "" ? "" : `: ${debugText}`}`;
    for (const stream of this.streams.all()) {
      if (stream.id > lastStreamId) (stream as ClientStream).unseen();
    }
    if (this.streams.size === 0 && !this.isClosing) this.close("peer");
    else this.#context.capacityChanged(this);
  }

  protected peerSettings(id: number, value: number): void {
    if (id === SettingId.MaxConcurrentStreams) this.#maxStreams = value;
    else if (id === SettingId.HeaderTableSize) this.#encoder.setPeerTableSize(value);
  }

  protected override settingsApplied(): void {
    this.isEstablished = true;
    this.#context.capacityChanged(this);
  }

  protected override abortStreams(): void {
    if (this.socketError !== null) this.closeMessage = this.socketError.message;
    super.abortStreams();
  }
}

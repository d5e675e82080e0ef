/**
 * The interfaces between an RPC server and the services that use it: methods, calls, connections and hooks. Calls are
 * implemented by call.ts, connections by server-connection.ts.
 */
import type { Duplex } from "node:stream";
import type { BudgetShare } from "../http2/connection-set.ts";
import type { BodySource, DirectWrite } from "../http2/output-buffer.ts";

/**
 * One method of a service. `handle` is called once the client has sent its message and half-closed the stream. The
 * message buffer is valid only during the call, so copy anything you retain. The service may respond synchronously or
 * at any later time.
 */
export type Method =
  | { readonly kind: "unary"; handle(call: ServerCall, buffer: Uint8Array, start: number, end: number): void }
  | { readonly kind: "serverStream"; handle(call: ServerCall, buffer: Uint8Array, start: number, end: number): void }
  /** Client streaming and bidirectional. */
  | { readonly kind: "stream"; open(call: ServerCall): StreamHandler };

export interface StreamHandler {
  /** Receives one message from the client. The buffer is valid only during the call. */
  message(call: ServerCall, buffer: Uint8Array, start: number, end: number): void;
  /** Called when the client has finished sending. The call stays open until the service completes it. */
  halfClosed(call: ServerCall): void;
}

/** Receives events of a call that the service has not completed yet. */
export interface CallOwner {
  /**
   * Called at most once, if the call terminates before the service responds. The possible causes are:
   * - the client cancelled the call;
   * - the client sent an invalid message, or the deadline expired (the client has already been sent the error);
   * - the connection was lost.
   */
  cancelled(call: ServerCall, reason: "cancelled" | "deadline" | "connection"): void;
  /** Called when the send queue has drained enough after `send` returned false or `awaitDrain` was called. */
  drained?(call: ServerCall): void;
}

/** One call in progress. The response methods do nothing once `isOpen` is false. */
export interface ServerCall {
  readonly path: string;
  readonly connection: ServerPeer;
  /** See {@link ServerPeer.peerCommonName}. */
  readonly peerCommonName: string | null;
  /**
   * The user to authenticate as if the client presents no credentials. Set only on calls that the server makes itself.
   */
  readonly assumedUser?: string | undefined;
  /**
   * The monotonic time of the call's deadline; Infinity if there is none. At the deadline the server fails the call
   * with DEADLINE_EXCEEDED, or resets it if earlier messages are still queued, and calls `owner.cancelled`.
   */
  readonly deadlineMs: number;
  /** False once the call has completed, failed or been cancelled, or its connection is lost. */
  readonly isOpen: boolean;
  owner: CallOwner | null;
  /** Per-call state that the service may use for any purpose. */
  state: unknown;
  /** Per-call state that a service or the server's hooks use to account for the client's usage. */
  usage: unknown;
  /** The audit log's state for the client request that this call serves; undefined without an audit log. */
  audit?: unknown;
  /**
   * The service sets this flag if the call is read-only although its method can write. The server's hooks read the
   * flag.
   */
  isRead: boolean;
  /**
   * The service sets this flag once the call has had an effect. The flag ensures that the client is never prompted to
   * retry the call.
   */
  isCarriedOut: boolean;
  /** True for a call by which the server cleans up after a client. It is never refused for load. Default: false. */
  readonly isCleanup?: boolean;
  /**
   * Returns the first value of a request header, given its lower-case name or ":authority". The value has one character
   * per byte, so use {@link metadataBytes} to read non-ASCII text.
   */
  metadata(name: string): string | undefined;
  /**
   * Returns the value of a request header as bytes. If the name ends in "-bin", the value is decoded from base64, and
   * invalid base64 yields undefined.
   */
  metadataBytes(name: string): Uint8Array | undefined;

  /**
   * Sends the response headers with one additional header: a lower-case name and a printable ASCII value. Does nothing
   * if the response has already started.
   */
  sendHeader(name: string, value: string): void;
  /**
   * Completes a unary call with status OK and a copy of this message. If the message must be queued and the memory
   * budget for unread responses is exhausted, the call fails with UNAVAILABLE instead.
   */
  respond(buffer: Uint8Array, start: number, end: number): void;
  /** Responds with a message of `totalBytes` that `source` produces incrementally, as fast as the client reads. */
  respondFrom(totalBytes: number, source: BodySource): void;
  /**
   * Resets the call and discards what is unsent, as when the source passed to `respondFrom` cannot produce the rest of
   * its message. Clients then retry automatically, unless the call is marked as having had an effect (`isCarriedOut`).
   * The source is released, and `owner.cancelled` is not called.
   */
  cutOff(): void;
  /** Resumes reading from the source passed to `respondFrom`, after it returned null. */
  resume(): void;

  /**
   * Sends a copy of one stream message. Returns false if the queue is full: wait for `owner.drained` before sending
   * more.
   */
  send(buffer: Uint8Array, start: number, end: number): boolean;
  /**
   * Sends one message that consists of a head and a tail. The head is copied. The tail is shared by many calls and is
   * not copied if it is large, so its bytes must never change afterwards. Returns false if the queue is full, like
   * `send`.
   */
  sendShared(head: Uint8Array, headStart: number, headEnd: number, tail: Uint8Array): boolean;
  /**
   * The minimum size at which `sendShared` avoids copying its `tail`, the part of a message that many calls share. For
   * a smaller tail, `send` with the whole message is equally fast. The default of 0 means that sharing always helps.
   */
  readonly sharedTailBytesMin?: number;
  /**
   * Like `sendShared`, but the shared part of the message is given as several buffers, which total `tailBytes`. This
   * saves concatenating them.
   */
  sendPieces(
    head: Uint8Array,
    headStart: number,
    headEnd: number,
    tail: readonly Uint8Array[],
    tailBytes: number,
  ): boolean;
  /** The number of bytes queued for this call, waiting for the client's flow-control window or for the socket. */
  readonly queuedBytes: number;
  /** Makes the server call `owner.drained` once, as if `send` had returned false. */
  awaitDrain(): void;
  /**
   * Applies backpressure to the client's messages. The handler receives no message or half-close until `resumeMessages`
   * has been called once per pause. The transport's flow control slows the client down. Only for methods of kind
   * "stream".
   */
  pauseMessages(): void;
  /** Undoes one `pauseMessages`. After the last one, buffered messages are delivered to the handler synchronously. */
  resumeMessages(): void;
  /** Completes a stream with status OK, after the queued messages. */
  end(): void;
  /** Fails the call, after the queued messages. `message` may be any text; its first 2048 characters are sent. */
  fail(code: number, message: string): void;

  /**
   * Keeps counting this call against the connection's limit on concurrent streams until `releaseSlot`, even if the call
   * is cancelled. Use it for calls whose work continues after cancellation. Otherwise a client could start unlimited
   * work by repeatedly calling and cancelling.
   */
  holdSlot(): void;
  releaseSlot(): void;
}

/** The connection of a client. */
export interface ServerPeer {
  readonly socket: Duplex;
  readonly streamCount: number;
  readonly isClosed: boolean;
  /**
   * The common name of the client's verified certificate; null if the client presented none, none was requested, or
   * certificate authentication is off. Resolved lazily.
   */
  readonly peerCommonName: string | null;
  /** The connection's share of the memory for unread responses. Default: no limit. */
  readonly unsent?: BudgetShare;
  /** The least time that the request being read has waited for the server to read it (backlog-meter.ts). Default: 0. */
  readonly backlogMs?: number;
  /** Per-connection state for services, such as the client's identity. */
  state: unknown;
  /** The monotonic time at which the connection was opened. Given with `drain`. */
  readonly openedMs?: number;
  /** Tells the client to use another connection for further calls. Those in progress may finish. */
  drain?(): void;
}

/** Activity information about a client's HTTP/2 connection. */
export interface ConnectionUse {
  /** The number of calls and requests in progress. */
  readonly streamCount: number;
  /**
   * The monotonic time at which the last stream closed, or the connection opened. Meaningless while there are streams.
   */
  readonly idleSinceMs: number;
  /** True if the client has made at least one request on this connection. */
  readonly hasAsked: boolean;
}

/** Properties of the socket passed to `RpcServer.accept`. */
export interface AcceptedSocket {
  /** True for a Node TCP or Unix socket without TLS, which allows write buffers to be reused. Default false. */
  readonly isTcp?: boolean;
  /** Writes to the socket faster than `socket.write` does. Used only with `isTcp`, for HTTP/2. Default: none. */
  readonly directWrite?: DirectWrite;
  /** True for a Node TLS socket. Write buffers are then reused after the write's callback. Default false. */
  readonly isTls?: boolean;
  /**
   * The protocols served on the socket. With "http", gRPC calls are treated as ordinary HTTP requests. Default
   * "grpc+http".
   */
  readonly traffic?: "grpc" | "http" | "grpc+http";
  /**
   * Returns the common name of the client's certificate. Called at most once, at the first use of
   * {@link ServerPeer.peerCommonName}. By default, the client has no common name.
   */
  readonly commonName?: () => string | null;
}

/** The view of a call that the metrics and tracing hooks ({@link RpcHooks}) receive. */
export interface ObservedCall extends Pick<ServerCall, "audit" | "state" | "usage"> {
  readonly path: string;
  readonly connection: ServerPeer;
  /** The monotonic time at which the call began. */
  readonly openedMs: number;
  /** The total size of the call's messages, excluding framing and headers. */
  readonly receivedBytes: number;
  readonly sentBytes: number;
  /** See {@link ServerCall.isRead}. */
  readonly isRead: boolean;
  /** The first value of a header, "traceparent" for instance. */
  metadata(name: string): string | undefined;
  /** Per-call state that the hooks may use for any purpose, such as a tracing span. */
  trace: unknown;
}

/** Callbacks for metrics and tracing. They are called synchronously and must be fast. */
export interface RpcHooks {
  /** Called when a call to a known method begins. */
  callStarted?(call: ObservedCall): void;
  /** Called once with the call's final status and message. The call's last message may still be queued. */
  callEnded?(call: ObservedCall, code: number, message: string): void;
  /** Called for each received message, which is `buffer[start, start + bytes)` and valid only during the call. */
  messageReceived?(path: string, bytes: number, call: ObservedCall, buffer: Uint8Array, start: number): void;
  /**
   * Called for each sent message. `bytes` is the message's size. `buffer` is passed only if the message is contiguous
   * in memory.
   */
  messageSent?(path: string, bytes: number, call: ObservedCall, buffer?: Uint8Array, start?: number): void;
  /** Called when a connection has closed. `reason` is a `CloseReason` of http2/transport.ts. */
  connectionClosed?(reason: string, protocol: "http1" | "http2"): void;
}

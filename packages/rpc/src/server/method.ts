/**
 * The interfaces between an RPC server and the services that use it: methods, calls, connections and hooks. Calls are
 * implemented by call.ts, connections by server-connection.ts.
 */
import type { Duplex } from "node:stream";
import type { BodySource } from "../http2/output-buffer.ts";

/**
 * One method of a service. `handle` is called when the client has sent its message and closed its half of the stream, so
 * nothing more can arrive. The message is borrowed until return: copy what you keep. The call may be answered at once or at any
 * time later.
 */
export type Method =
  | { readonly kind: "unary"; handle(call: ServerCall, buffer: Uint8Array, start: number, end: number): void }
  | { readonly kind: "serverStream"; handle(call: ServerCall, buffer: Uint8Array, start: number, end: number): void }
  /** Client streaming and bidirectional. */
  | { readonly kind: "stream"; open(call: ServerCall): StreamHandler };

export interface StreamHandler {
  /** One message of the client, borrowed until return. */
  message(call: ServerCall, buffer: Uint8Array, start: number, end: number): void;
  /** The client will send no more messages. The call stays open until the service ends it. */
  halfClosed(call: ServerCall): void;
}

/** Hears what happens to a call that it has not answered yet. */
export interface CallOwner {
  /**
   * The call has ended before the service answered it: the client cancelled it or sent what is no message, its deadline passed
   * (in both cases the client was already told), or the connection was lost. Called at most once.
   */
  cancelled(call: ServerCall, reason: "cancelled" | "deadline" | "connection"): void;
  /** More may be sent: much of what was queued has left since `send` returned false or `awaitDrain` was called. */
  drained?(call: ServerCall): void;
}

/** One call in progress. The methods that answer it do nothing once `isOpen` is false. */
export interface ServerCall {
  readonly path: string;
  readonly connection: ServerPeer;
  /** See {@link ServerPeer.peerCommonName}. */
  readonly peerCommonName: string | null;
  /** The user whom the server takes the client for if it shows no credentials. Only calls that the server makes itself have one. */
  readonly assumedUser?: string | undefined;
  /**
   * The clock's time at which the call's deadline passes; Infinity if it has none. The server then answers the call with
   * DEADLINE_EXCEEDED, or resets it if the client has not yet taken what was sent before, and calls `owner.cancelled`.
   */
  readonly deadlineMs: number;
  /** False once the call was answered, failed or cancelled, or its connection was lost. */
  readonly isOpen: boolean;
  owner: CallOwner | null;
  /** For the service's own use. */
  state: unknown;
  /** For whoever counts what clients use, as a service or by hooks. */
  usage: unknown;
  /** Set by the service, for hooks, if this call changes nothing although its method can. */
  isRead: boolean;
  /** Set by the service once the call has changed something, so that its client is never led to repeat it. */
  isCarriedOut: boolean;
  /**
   * The first value of a header, by lower-case name; also ":authority". It has one character per byte, so text that is not
   * ASCII must be read by {@link metadataBytes}.
   */
  metadata(name: string): string | undefined;
  /** The bytes of a header. Those of names ending in "-bin" are decoded from base64; undefined if they are not base64. */
  metadataBytes(name: string): Uint8Array | undefined;

  /**
   * Begins the answer with headers that have this one among them: a lower-case name and printable ASCII. Does nothing if the answer
   * has begun.
   */
  sendHeader(name: string, value: string): void;
  /**
   * Answers a unary call with status OK and this message, which is copied. If the client cannot take it at once, and there is
   * no memory left for answers that wait to be read, the client gets UNAVAILABLE instead.
   */
  respond(buffer: Uint8Array, start: number, end: number): void;
  /** Answers with a message of `totalBytes` that `source` produces while it is being sent, as fast as the client reads. */
  respondFrom(totalBytes: number, source: BodySource): void;
  /**
   * Resets the call because the source given to `respondFrom` can not produce the rest of its message. Clients then repeat the
   * call by themselves, unless `isCarriedOut` is set. The source is released; the owner is not told.
   */
  cutOff(): void;
  /** Reads on from the source given to `respondFrom`, after that had returned null. */
  resume(): void;

  /** Sends one message of a stream; copied. False if much is queued: wait for `owner.drained` before you send more. */
  send(buffer: Uint8Array, start: number, end: number): boolean;
  /**
   * Sends one message made of two parts: a head, which is copied, and a tail that many calls share, which is not copied if it
   * is large, so its bytes must never change afterwards. Returns what `send` does.
   */
  sendShared(head: Uint8Array, headStart: number, headEnd: number, tail: Uint8Array): boolean;
  /** A tail of fewer bytes is only copied, so `send` of the whole message does as well. Default 0: sharing always helps. */
  readonly sharedTailBytesMin?: number;
  /** Does what `sendShared` does, for a large tail in several pieces, `tailBytes` in all, so that they need not be joined. */
  sendPieces(
    head: Uint8Array,
    headStart: number,
    headEnd: number,
    tail: readonly Uint8Array[],
    tailBytes: number,
  ): boolean;
  /** Bytes queued for this call, which wait for the client's window or the socket. */
  readonly queuedBytes: number;
  /** Makes the server call `owner.drained` once, as if `send` had returned false. */
  awaitDrain(): void;
  /**
   * Backpressure on a stream of the client's messages: the handler gets no message, nor the half-close, until `resumeMessages` was
   * called as often as this. The client is slowed down by its transport's flow control. Only for methods of the kind "stream".
   */
  pauseMessages(): void;
  /** Ends one pause. After the last one the handler gets the messages that have arrived meanwhile, before this returns. */
  resumeMessages(): void;
  /** Ends a stream with status OK, after the queued messages. */
  end(): void;
  /** Ends the call with an error, after the queued messages. `message` may be any text; its first 2048 characters are sent. */
  fail(code: number, message: string): void;

  /**
   * The call counts against the connection's limit of streams until `releaseSlot`, even if it is cancelled. It is for calls
   * whose work goes on then: a client could otherwise start any amount of work by calling and cancelling.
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
   * The common name in the client's verified certificate; null if the client has none, was not asked for one, or if users are
   * not known by their certificates. Looked up at the first use.
   */
  readonly peerCommonName: string | null;
  /** For the services' own use: who the client is, for instance. */
  state: unknown;
}

/** What the server knows of how a client uses its HTTP/2 connection. */
export interface ConnectionUse {
  /** Calls and requests under way. */
  readonly streamCount: number;
  /** The clock's time when it had its last stream, or was opened. Means nothing while there are streams. */
  readonly idleSinceMs: number;
  /** The client has asked for something since it connected. */
  readonly hasAsked: boolean;
}

/** What the caller of `RpcServer.accept` knows about the socket. */
export interface AcceptedSocket {
  /** It is a TCP or unix socket of Node's, without TLS: answers are then written without making garbage. Default false. */
  readonly isTcp?: boolean;
  /** It carries TLS. Default false. */
  readonly isTls?: boolean;
  /** What is served on it. gRPC calls where there is only HTTP are requests like all others. Default "grpc+http". */
  readonly traffic?: "grpc" | "http" | "grpc+http";
  /** Called at most once, at the first use of {@link ServerPeer.peerCommonName}. Default: there is no name. */
  readonly commonName?: () => string | null;
}

/** A call as hooks see it. */
export interface ObservedCall extends Pick<ServerCall, "state" | "usage"> {
  readonly path: string;
  readonly connection: ServerPeer;
  /** The clock's time at which it began. */
  readonly openedMs: number;
  /** Bytes of its messages, without frames and headers. */
  readonly receivedBytes: number;
  readonly sentBytes: number;
  /** See {@link ServerCall.isRead}. */
  readonly isRead: boolean;
  /** The first value of a header, "traceparent" for instance. */
  metadata(name: string): string | undefined;
  /** For the hooks' own use: a span, for instance. */
  trace: unknown;
}

/** Is told of everything worth counting or tracing. Its methods are called synchronously and must be quick. */
export interface RpcHooks {
  /** A call of a known method began. */
  callStarted?(call: ObservedCall): void;
  /** The call ended with this status and text. Called once; the call's last message may still wait to be sent. */
  callEnded?(call: ObservedCall, code: number, message: string): void;
  /** The message is `buffer[start, start + bytes)`, borrowed until return. */
  messageReceived?(path: string, bytes: number, call: ObservedCall, buffer: Uint8Array, start: number): void;
  /** A message of `bytes` is sent. `buffer` is only given if the message is in one piece. */
  messageSent?(path: string, bytes: number, call: ObservedCall, buffer?: Uint8Array, start?: number): void;
  /** `reason` is a `CloseReason` of http2/transport.ts. */
  connectionClosed?(reason: string, protocol: "http1" | "http2"): void;
}

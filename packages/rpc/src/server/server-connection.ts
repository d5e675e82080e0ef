/**
 * The server side of an HTTP/2 connection. Validates the client preface, turns header blocks into calls or rejections,
 * and disconnects clients that ping too often.
 */

import type { Duplex } from "node:stream";
import type { Deadlines } from "../grpc/deadlines.ts";
import { StatusCode } from "../grpc/status.ts";
import type { FieldSink } from "../hpack/decoder.ts";
import type { HttpExchange, HttpHandler } from "../http/exchange.ts";
import type { HttpDate } from "../http/response-fields.ts";
import { Connection, type ConnectionOwner } from "../http2/connection.ts";
import type { BudgetShare, MemoryBudget } from "../http2/connection-set.ts";
import { clientPreface, ErrorCode, SettingId } from "../http2/frames.ts";
import type { RpcLimits } from "../limits.ts";
import { BACKLOG_PING, BacklogMeter } from "./backlog-meter.ts";
import { Call } from "./call.ts";
import type { AcceptedSocket, ConnectionUse, RpcHooks } from "./method.ts";
import { PlainExchange } from "./non-grpc-exchange.ts";
import type { RequestConnection } from "./request-connection.ts";
import { PlainRequestQueue, RejectedRequest } from "./request-connection.ts";
import type { PlainRequest, Router } from "./request-head.ts";
import { HeadReader, type RequestHead, TrailerCheck } from "./request-head.ts";
import { failureOnly, plainHeadersTooLarge } from "./response-headers.ts";

/** State shared by all HTTP/2 connections of a server. */
export interface ServerContext extends ConnectionOwner {
  readonly router: Router;
  readonly deadlines: Deadlines;
  readonly hooks: RpcHooks | null;
  readonly plainHandler: HttpHandler | null;
  readonly date: HttpDate;
  /** The memory of all connections' open calls. */
  readonly calls: MemoryBudget;
}

/** As in grpc-go, a client without open streams may ping every two hours. */
const IDLE_PING_MS = 7_200_000;
/** The memory of an open call, with that of its service. */
const CALL_BYTES = 2048;
/** A connection can always have this many calls, such as a watch, a keep-alive and a read. */
const UNCHARGED_CALLS = 4;

export class ServerConnection extends Connection implements RequestConnection, ConnectionUse {
  state: unknown = undefined;
  readonly deadlines: Deadlines;
  readonly date: HttpDate;
  readonly hooks: RpcHooks | null;
  heldSlots = 0;
  /** Created lazily, because few connections carry non-gRPC requests. */
  #plainQueue: PlainRequestQueue | null = null;
  protected readonly isServer = true;
  readonly #heads: HeadReader;
  readonly #trailers: TrailerCheck = new TrailerCheck();
  readonly #plainHandler: HttpHandler | null;
  readonly #calls: BudgetShare;
  /** Resolves the client certificate's common name. Set to null after its first call. */
  #askCommonName: (() => string | null) | null;
  #commonName: string | null = null;
  /** Created lazily, because few connections are ever behind. */
  #backlog: BacklogMeter | null = null;
  #prefaceBytes = 0;
  #lastPingMs = Number.NEGATIVE_INFINITY;
  #pingStrikes = 0;
  /**
   * The number of frames that had been sent to the client when its last ping arrived. A higher current count shows that
   * something was sent since that ping.
   */
  #framesAtPing = 0;

  constructor(socket: Duplex, context: ServerContext, limits: RpcLimits, accepted: AcceptedSocket) {
    super(socket, context, limits);
    this.socketKeepsNothing = accepted.isTcp ?? false;
    this.directWrite = accepted.directWrite ?? null;
    this.#askCommonName = accepted.commonName ?? null;
    this.deadlines = context.deadlines;
    this.date = context.date;
    this.hooks = context.hooks;
    this.#calls = this.shareOf(context.calls);
    const { isTls = false, traffic = "grpc+http" } = accepted;
    this.output.isReleasedByCallback = isTls;
    this.#plainHandler = traffic === "grpc" ? null : context.plainHandler;
    this.#heads = new HeadReader(context.router, this.decoder, limits, isTls, traffic !== "http");

    this.writeSettings([SettingId.MaxConcurrentStreams, Math.min(limits.maxConcurrentStreams, 0xffff_ffff)]);
  }

  get plainQueue(): PlainRequestQueue {
    this.#plainQueue ??= new PlainRequestQueue(this.owner.reading, this.limits.streamHighWaterBytes);
    return this.#plainQueue;
  }

  get hasAsked(): boolean {
    return this.lastPeerStreamId > 0;
  }

  get backlogMs(): number {
    return this.#backlog?.waitMs ?? 0;
  }

  get peerCommonName(): string | null {
    const ask = this.#askCommonName;
    if (ask !== null) {
      this.#askCommonName = null;
      this.#commonName = ask();
    }
    return this.#commonName;
  }

  protected override fellBehind(nowMs: number): void {
    this.#backlog ??= new BacklogMeter();
    const isPingDue = this.#backlog.fellBehind(nowMs);
    if (isPingDue && !this.isClosing) this.writePing(BACKLOG_PING);
  }

  protected override pingAnswered(payload: Buffer, start: number): void {
    if (payload.compare(BACKLOG_PING, 0, 8, start, start + 8) === 0) this.#backlog?.acknowledged();
    else super.pingAnswered(payload, start);
  }

  protected receivePreface(chunk: Buffer): number {
    if (this.#prefaceBytes === clientPreface.length) return 0;
    let at = 0;
    while (at < chunk.length && this.#prefaceBytes < clientPreface.length) {
      if (chunk[at] !== clientPreface[this.#prefaceBytes]) {
        this.fail(ErrorCode.ProtocolError, "preface", "bad connection preface");
        return -1;
      }
      at++;
      this.#prefaceBytes++;
    }
    return at;
  }

  protected isIdle(streamId: number): boolean {
    return streamId > this.lastPeerStreamId || streamId % 2 === 0;
  }

  protected receiveHeaders(streamId: number, endsStream: boolean, block: Buffer, start: number, end: number): void {
    if (streamId > this.lastPeerStreamId) {
      const head = this.#heads.read(block, start, end);
      if (this.#allowsList(head.listBytes)) this.#receiveHead(streamId, endsStream, head);
      return;
    }
    this.#trailers.isMalformed = false;
    const listBytes = this.decoder.decode(block, start, end, this.#trailers, this.limits.maxHeaderBlockBytes);
    if (this.#allowsList(listBytes)) this.#receiveTrailers(streamId, endsStream);
  }

  protected headersBegin(streamId: number): FieldSink {
    if (streamId > this.lastPeerStreamId) {
      this.#heads.begin();
      return this.#heads;
    }
    this.#trailers.isMalformed = false;
    return this.#trailers;
  }

  protected headersEnd(streamId: number, endsStream: boolean, listBytes: number): void {
    if (streamId > this.lastPeerStreamId) this.#receiveHead(streamId, endsStream, this.#heads.finish(listBytes));
    else this.#receiveTrailers(streamId, endsStream);
  }

  #receiveHead(streamId: number, endsStream: boolean, head: RequestHead): void {
    if (streamId % 2 === 0) {
      this.fail(ErrorCode.ProtocolError, "protocol", "a client's stream has an odd id");
      return;
    }
    this.lastPeerStreamId = streamId;
    if (head.isMalformed || (endsStream && head.contentLength > 0)) {
      this.rejectStream(streamId, endsStream, null, ErrorCode.ProtocolError);
      return;
    }
    const hasSlot = !this.isDraining && this.streams.size + this.heldSlots < this.limits.maxConcurrentStreams;
    if (!hasSlot || !this.#hasMemoryForCall()) {
      this.#refuseStream(streamId, endsStream);
      return;
    }
    if (head.plain !== null && this.#receivePlain(streamId, endsStream, head, head.plain)) return;
    const method = head.route.method;
    if (head.refusal !== null || method === null) {
      const answer = head.refusal ?? failureOnly(StatusCode.Unimplemented, head.route.problem);
      this.#reject(streamId, endsStream, head.contentLength, answer);
      return;
    }
    if (head.keptBytes > 0 && !this.torn.ensureCapacity(head.keptBytes)) {
      const answer = failureOnly(StatusCode.Unavailable, "grpc: open calls have too much metadata");
      this.#reject(streamId, endsStream, head.contentLength, answer);
      return;
    }
    const call = new Call(this, streamId, this.peerInitialWindow, this.nowMs, head, method);
    this.addStream(call);
    call.begin();
    if (endsStream && !call.isGone) this.remoteEnded(call);
  }

  #hasMemoryForCall(): boolean {
    return this.streams.size < UNCHARGED_CALLS || this.#calls.ensureCapacity(CALL_BYTES);
  }

  protected override streamCountChanged(): void {
    const chargedBytes = Math.max(0, this.streams.size - UNCHARGED_CALLS) * CALL_BYTES;
    this.#calls.change(chargedBytes - this.#calls.heldBytes);
  }

  /** Returns false and closes the connection if the header list was too large to decode fully. */
  #allowsList(listBytes: number): boolean {
    if (listBytes <= this.limits.maxHeaderBlockBytes) return true;
    this.fail(ErrorCode.EnhanceYourCalm, "header-limit", "header list too large");
    return false;
  }

  /** Passes a non-gRPC request to its handler. Returns false if there is no handler. */
  #receivePlain(streamId: number, endsStream: boolean, head: RequestHead, request: PlainRequest): boolean {
    const handler = head.isTooLarge
      ? plainHeadersTooLarge(head.listBytes, this.limits.maxHeaderListBytes)
      : this.#plainHandler;
    if (handler === null) return false;
    const { keptBytes } = head;
    const isKept = this.torn.ensureCapacity(keptBytes);
    const exchange = new PlainExchange(
      this,
      streamId,
      this.peerInitialWindow,
      request,
      isKept ? handler : respondOutOfMemory,
      isKept ? keptBytes : 0,
      endsStream,
    );
    exchange.contentLeft = head.contentLength;
    this.addStream(exchange);
    exchange.start();
    return true;
  }

  /** Rejects the request with a headers-only response. */
  #reject(streamId: number, endsStream: boolean, contentLength: number, answer: Buffer): void {
    if (endsStream) this.rejectStream(streamId, endsStream, answer, ErrorCode.NoError);
    else {
      this.writeHeaders(streamId, answer, true);
      this.addStream(new RejectedRequest(this, streamId, contentLength));
    }
  }

  /**
   * Rejects a stream that exceeds the concurrency limit; clients retry such calls automatically. This is not treated as
   * a protocol violation, because the client cannot know the exact count: the server also counts cancelled calls whose
   * work continues.
   */
  #refuseStream(streamId: number, endsStream: boolean): void {
    // Ignore any frames that the client still sends on this stream.
    if (!endsStream) this.closedStreams.linger(streamId);
    this.writeReset(streamId, ErrorCode.RefusedStream);
  }

  /**
   * Handles a second header block on a stream. If the stream is open, the block holds the request's trailers; otherwise
   * it is an error.
   */
  #receiveTrailers(streamId: number, endsStream: boolean): void {
    const stream = this.streams.get(streamId);
    if (stream === undefined) {
      if (this.closedStreams.isLingering(streamId)) {
        if (endsStream) this.closedStreams.stopLingering(streamId);
      } else if (this.closedStreams.wasClosedRecently(streamId)) {
        this.fail(ErrorCode.StreamClosed, "protocol", "HEADERS on a closed stream");
      } else this.fail(ErrorCode.ProtocolError, "protocol", "stream ids must increase");
    } else if (stream.isRemoteClosed) {
      this.fail(ErrorCode.StreamClosed, "protocol", "HEADERS after END_STREAM");
    } else if (!endsStream || this.#trailers.isMalformed || stream.contentLeft > 0) {
      this.resetMalformed(stream);
    } else this.remoteEnded(stream);
  }

  /**
   * Guards against ping floods with grpc-go's rule: a ping that arrives too early is a strike, and too many strikes
   * close the connection. Strikes are reset if anything was sent to the client since the last ping.
   */
  protected pingReceived(): void {
    const lastMs = this.#lastPingMs;
    this.#lastPingMs = this.nowMs;
    if (this.scheduler.framesSent !== this.#framesAtPing) {
      this.#framesAtPing = this.scheduler.framesSent;
      this.#pingStrikes = 0;
      return;
    }
    const isIdle = this.streams.size === 0 && !this.limits.keepaliveWithoutStream;
    const leastMs = isIdle ? IDLE_PING_MS : this.limits.keepaliveMinTimeMs;
    if (this.nowMs - lastMs < leastMs && ++this.#pingStrikes > this.limits.maxPingStrikes) {
      this.fail(ErrorCode.EnhanceYourCalm, "ping-strikes", "too_many_pings");
    }
  }

  /** After a client's GOAWAY, its open streams are allowed to finish. */
  protected goAwayReceived(): void {
    this.isDraining = true;
    if (this.streams.size === 0) this.close("peer");
  }

  /**
   * The server ignores the client's header table size and stream limit, because its responses use no HPACK dynamic
   * table and it opens no streams.
   */
  protected peerSettings(): void {}
}

/** Responds with 503 when the memory budget for the headers of open requests is exhausted. */
function respondOutOfMemory(exchange: HttpExchange): void {
  exchange.respond(503, {}, "");
}

/**
 * The socket layer of an HTTP/2 connection: when to write, when to stop reading, and how to close. connection.ts
 * extends this class and interprets the peer's frames.
 *
 *                      ┌────────── draining: GOAWAY sent, streams finish ─────────┐
 *   open ──────────────┤                                                          ├─▶ closing ─▶ closed
 *                      └─ error or local close: GOAWAY, streams aborted ──────────┘   (last bytes   (socket and
 *                                                                                      are sent)     streams gone)
 *
 * To write, code appends frames to `output` and calls `touched`, which schedules a flush. The flush happens after the
 * current chunk of input has been read, or when the server or client flushes. One flush is one socket write. While the
 * socket is full (`isBlocked`), DATA stays in the streams' queues.
 *
 * A peer is not disconnected for failing to read: its queued data stays for the life of the connection. TCP and
 * keepalive pings detect dead peers. Three things limit the cost of a peer that does not read:
 * - Streams apply backpressure to the code that sends on them.
 * - {@link MemoryBudget} limits the data that is queued despite the backpressure.
 * - Nothing is read from the peer while the socket is full and `turnBytes` more are pending.
 */
import type { Duplex } from "node:stream";
import { type Clock, compareBytes } from "@quorate/platform";
import type { RpcLimits } from "../limits.ts";
import { BudgetShare, LONG_CHUNK_BYTES, type MemoryBudget, type ReadScheduler } from "./connection-set.ts";
import {
  DEFAULT_WINDOW_BYTES,
  ErrorCode,
  FRAME_BYTES_MAX,
  FRAME_HEADER_BYTES,
  FrameFlag,
  FrameType,
  putGoAway,
  putPing,
  putReset,
  STREAM_ID_MAX,
  writeFrameHeader,
} from "./frames.ts";
import type { DirectWrite, SendQueue, SlabPool } from "./output-buffer.ts";
import { Output } from "./output-buffer.ts";
import { headersFlags, type SchedulerOwner, SendScheduler } from "./send-scheduler.ts";
import type { Stream } from "./streams.ts";
import { StreamTable } from "./streams.ts";

/** Why a connection was closed. Used as a metric label. */
export type CloseReason =
  | "peer"
  | "local"
  | "socket-error"
  | "drained"
  | "idle"
  | "keepalive"
  | "preface"
  | "protocol"
  | "frame-size"
  | "flow-control"
  | "compression"
  | "header-limit"
  | "header-timeout"
  | "glitches"
  | "settings-flood"
  | "ping-strikes"
  | "ack-flood"
  | "window-updates"
  | "memory";

/** A transport's dependencies on the server or client that owns it. */
export interface TransportOwner {
  readonly clock: Clock;
  /** Limits the memory, across all connections, for output that peers have not read yet. */
  readonly unsent: MemoryBudget;
  /** Limits the memory, across all connections, for partially received messages. */
  readonly torn: MemoryBudget;
  /** Limits the memory, across all connections, for partially received headers. */
  readonly input: MemoryBudget;
  readonly reading: ReadScheduler;
  readonly spares: SlabPool;
  scheduleFlush(connection: Transport): void;
  /**
   * Aborts all streams of a closed connection. It calls the connection's `endStreams` immediately, and again in later
   * event-loop turns until no streams are left.
   */
  scheduleEnding(connection: Transport): void;
}

/** How long a closing connection may take to send its last bytes. */
const CLOSING_TIMEOUT_MS = 1000;
/** How much longer it may take if it was drained, because those bytes are then responses that a client waits for. */
const LAST_RESPONSES_TIMEOUT_MS = 30_000;
/** The maximum time between the two GOAWAYs of a graceful shutdown, if the peer does not acknowledge the ping. */
const DRAIN_PING_TIMEOUT_MS = 1000;
/** A bandwidth probe that follows the previous acknowledgement within this time comes from a near, busy client. */
const FREQUENT_PROBE_MS = 5;

export abstract class Transport implements SchedulerOwner {
  readonly socket: Duplex;
  readonly limits: RpcLimits;
  readonly output: Output;
  readonly scheduler: SendScheduler;
  /**
   * The monotonic time at which the last chunk arrived. Current only while a chunk is being read; otherwise use
   * `owner.clock`.
   */
  nowMs: number;
  /** True while the socket is full. Nothing is written until it has drained. */
  isBlocked = false;
  /** The connection is being closed: nothing is read any more, and its streams are being aborted. */
  isClosing = false;
  /** True after either side has sent GOAWAY. No new streams are then accepted or opened. */
  isDraining = false;
  /** Why the socket broke, if it did. */
  socketError: Error | null = null;
  /** True if the socket does not retain a buffer once it has written the buffer's bytes; see `Output.flush`. */
  socketKeepsNothing = false;
  /** A faster way to write to the socket, if there is one. */
  directWrite: DirectWrite | null = null;
  /** Counts this connection's partially received messages against the memory limit of all connections. */
  readonly torn: BudgetShare;
  readonly input: BudgetShare;
  /** The connection's share of the memory for unread responses. */
  readonly unsent: BudgetShare;
  protected readonly streams: StreamTable = new StreamTable();
  /** The highest stream ID that the peer has opened; 0 on a client. */
  protected lastPeerStreamId = 0;
  /** When the last stream closed. Used for the idle timeout. */
  idleSinceMs: number;
  readonly openedMs: number;

  readonly #owner: TransportOwner;
  #lastReceivedMs: number;
  #isReceiving = false;
  #isDirty = false;
  #isFlushing = false;
  /** True if this connection must close to free memory for other connections. */
  #isEvicted = false;
  /** True if reading is paused until the socket drains. */
  #isUnread = false;
  /**
   * True if reading is paused to let other connections read. `ReadScheduler` resumes it in a later event-loop turn by
   * calling `readOn`.
   */
  #isYielding = false;
  /**
   * Received bytes that are not processed yet, because the event-loop turn's time for reading was used up. This
   * connection owns the buffer.
   */
  #unread: Buffer | null = null;
  #isClosed = false;
  #closeReason: CloseReason = "peer";
  #closeAtMs = Number.POSITIVE_INFINITY;
  #pingSentMs = -1;
  /** See {@link handleProbe}. */
  #isProbeAckHeld = false;
  #probeAckedMs = Number.NEGATIVE_INFINITY;
  /**
   * The stage of a graceful shutdown: 0 = not started; 1 = first GOAWAY sent, waiting for the ping's acknowledgement; 2
   * = final GOAWAY sent.
   */
  #drainStep = 0;
  #drainSinceMs = 0;

  protected constructor(socket: Duplex, owner: TransportOwner, limits: RpcLimits) {
    this.socket = socket;
    this.#owner = owner;
    this.output = new Output(owner.spares);
    this.limits = limits;
    const nowMs = owner.clock.monotonicMs();
    this.nowMs = nowMs;
    this.openedMs = nowMs;
    this.#lastReceivedMs = nowMs;
    this.idleSinceMs = nowMs;
    this.torn = new BudgetShare(owner.torn, this.#giveUp, () => {
      for (const stream of this.streams.all()) stream.shed();
    });
    this.input = new BudgetShare(owner.input, this.#giveUp);
    this.unsent = new BudgetShare(owner.unsent, this.#giveUp);
    this.scheduler = new SendScheduler(
      this.output,
      this,
      this.unsent,
      DEFAULT_WINDOW_BYTES,
      limits.streamHighWaterBytes,
    );
    socket.on("data", this.#onData);
    socket.on("drain", this.#onDrain);
    socket.on("error", this.#onError);
    socket.on("end", this.#onEnd);
    socket.on("close", this.#onClose);
  }

  get streamCount(): number {
    return this.streams.size;
  }
  get isClosed(): boolean {
    return this.#isClosed;
  }

  protected abstract readonly isServer: boolean;
  /**
   * Processes bytes from the peer without retaining them. Returns the number consumed; the rest are passed again later.
   */
  protected abstract read(chunk: Buffer): number;
  /** Called when nothing more will be read. */
  protected abstract readingEnded(): void;
  /** Removes the stream from the connection. */
  abstract forgetStream(stream: Stream): void;
  abstract queueEmptied(stream: Stream, queue: SendQueue): void;
  abstract peerMaySend(stream: Stream): void;
  /** Called once, when the socket and all streams are closed. */
  protected abstract closed(reason: CloseReason): void;

  /** Schedules a flush. Must be called after appending to the output buffer or a send queue. */
  touched(): void {
    if (this.#isDirty || this.isClosing) return;
    this.#isDirty = true;
    if (!this.#isReceiving) this.#owner.scheduleFlush(this);
  }

  /**
   * True if `bytes` of DATA can be written directly to the output buffer. Does not check the stream's own window or
   * queue.
   */
  canSendNow(bytes: number): boolean {
    return (
      bytes <= this.scheduler.window &&
      !this.isBlocked &&
      !this.scheduler.isBusy &&
      this.output.bytes < this.limits.turnBytes
    );
  }

  /**
   * True if `queue` can accept more data. If not, the stream's `queueDrained` is called once the queue drains, and the
   * peer is granted no window on the stream until then.
   */
  mayQueueMore(queue: SendQueue): boolean {
    const { limits, scheduler } = this;
    if (
      queue.bytes < limits.streamHighWaterBytes &&
      scheduler.queuedBytes < limits.unsentHighWaterBytes &&
      scheduler.mayHold(0)
    ) {
      return true;
    }
    queue.isOwnerWaiting = true;
    queue.isPeerWaiting = true;
    return false;
  }

  /** Moves sendable data from the streams' queues to the output buffer, and writes the buffer to the socket. */
  flush(): void {
    this.#isDirty = false;
    // A closing connection has already written its last bytes.
    if (this.#isFlushing || this.isClosing) return;
    if (this.#isEvicted) {
      this.fail(ErrorCode.EnhanceYourCalm, "memory", "holds more memory than any other connection");
      return;
    }
    this.#isFlushing = true;
    if (!this.isBlocked) {
      if (this.scheduler.isBusy) this.scheduler.pump(this.limits.turnBytes);
      if (this.#isProbeAckHeld && this.scheduler.wasWindowShort) this.#releaseProbeAck();
      if (!this.output.flush(this.socket, this.socketKeepsNothing, this.directWrite)) this.isBlocked = true;
    }
    this.#isFlushing = false;
    // Write the remaining output in the next event-loop turn, for fairness to other connections. Output can also be
    // new: an in-process peer may have responded synchronously during this flush.
    if (!this.isBlocked && (this.output.bytes > 0 || this.scheduler.canPump)) this.touched();
  }

  /** Returns this connection's share of a further budget. */
  protected shareOf(budget: MemoryBudget): BudgetShare {
    return new BudgetShare(budget, this.#giveUp);
  }

  readonly #giveUp = (): void => {
    this.#isEvicted = true;
    this.touched();
  };

  /** Writes a header block as HEADERS, and CONTINUATION if it is too large for one frame. */
  writeHeaders(streamId: number, block: Buffer, endsStream: boolean): void {
    const output = this.output;
    const first = Math.min(block.length, FRAME_BYTES_MAX);
    let flags = headersFlags(endsStream);
    if (first < block.length) flags &= ~FrameFlag.EndHeaders;
    output.reserve(FRAME_HEADER_BYTES);
    output.used = writeFrameHeader(output.slab, output.used, first, FrameType.Headers, flags, streamId);
    output.append(block, 0, first);
    for (let at = first; at < block.length;) {
      const end = Math.min(at + FRAME_BYTES_MAX, block.length);
      output.reserve(FRAME_HEADER_BYTES);
      const more = end === block.length ? FrameFlag.EndHeaders : 0;
      output.used = writeFrameHeader(output.slab, output.used, end - at, FrameType.Continuation, more, streamId);
      output.append(block, at, end);
      at = end;
    }
    this.scheduler.framesSent++;
    this.touched();
  }

  writeReset(streamId: number, code: ErrorCode): void {
    putReset(this.output, streamId, code);
    this.touched();
  }

  /** Half-closes the stream with an empty DATA frame. */
  writeEmptyEnd(stream: Stream): void {
    const output = this.output;
    output.reserve(FRAME_HEADER_BYTES);
    output.used = writeFrameHeader(output.slab, output.used, 0, FrameType.Data, FrameFlag.EndStream, stream.id);
    this.scheduler.framesSent++;
    this.touched();
  }

  protected writePing(payload: Buffer): void {
    putPing(this.output, 0, payload, 0);
    this.touched();
  }

  /**
   * Returns true if the ping at `payload[start]` is acknowledged here. grpc-go sizes its receive window by probing the
   * bandwidth: it pings whenever it receives data and has no ping outstanding. Prompt acknowledgements would thus add a
   * socket read and a write to every response and watch event, on both sides (bench/control-plane.ts). The probe
   * matters only once the window runs short, so its acknowledgement waits until then, or until the next `sweep`.
   * Over a longer link, probes are rare and a well-sized window is important, so they are not held.
   */
  protected handleProbe(payload: Buffer, start: number): boolean {
    if (!this.isServer || this.#isProbeAckHeld || this.isBlocked) return false;
    if (compareBytes(payload, start, start + 8, probePing, 0, 8) !== 0) return false;
    this.#isProbeAckHeld = true;
    const isUrgent = this.scheduler.wasWindowShort || this.nowMs - this.#probeAckedMs > FREQUENT_PROBE_MS;
    if (isUrgent) this.#releaseProbeAck();
    return true;
  }

  #releaseProbeAck(): void {
    this.#isProbeAckHeld = false;
    this.#probeAckedMs = this.#owner.clock.monotonicMs();
    this.scheduler.wasWindowShort = false;
    putPing(this.output, FrameFlag.Ack, probePing, 0);
    this.touched();
  }

  #writeGoAway(lastStreamId: number, code: ErrorCode, debugText: string): void {
    putGoAway(this.output, lastStreamId, code, debugText);
    this.touched();
  }

  /** Sends GOAWAY with the error `code`, then closes the connection. */
  fail(code: ErrorCode, reason: CloseReason, debugText: string): void {
    if (this.isClosing) return;
    this.#writeGoAway(this.lastPeerStreamId, code, debugText);
    this.close(reason);
  }

  /** Aborts all streams, writes the output buffer to the socket, and closes the socket. */
  close(reason: CloseReason): void {
    if (this.isClosing) return;
    if (reason === "local" || reason === "idle") this.#writeGoAway(this.lastPeerStreamId, ErrorCode.NoError, "");
    this.#closeAtMs = this.#owner.clock.monotonicMs() + CLOSING_TIMEOUT_MS;
    this.#beginClosing(reason);
    // Write the last bytes even if the socket is full. If they are not sent in time, the periodic timeout check
    // (`sweep`) destroys the socket.
    if (this.output.bytes > 0 && !this.socket.destroyed) this.output.flush(this.socket, this.socketKeepsNothing);
    this.#readAgain();
    this.socket.end();
  }

  /** Aborts all streams and destroys the socket without sending anything. */
  destroy(reason: CloseReason): void {
    if (!this.isClosing) this.#beginClosing(reason);
    this.socket.destroy();
    this.#finish();
  }

  #beginClosing(reason: CloseReason): void {
    this.isClosing = true;
    this.isDraining = true;
    this.#closeReason = reason;
    this.readingEnded();
    this.abortStreams();
  }

  /**
   * Shuts down gracefully in the two steps of RFC 9113, section 6.8. The first GOAWAY announces the shutdown, but
   * streams that the peer opens before reading it are still served. After the ping is acknowledged, or after a second,
   * the final GOAWAY names the last stream, and the connection closes when all streams have finished.
   */
  drain(): void {
    if (this.isClosing || this.#drainStep > 0) return;
    this.#drainStep = 1;
    this.#drainSinceMs = this.#owner.clock.monotonicMs();
    this.#writeGoAway(STREAM_ID_MAX, ErrorCode.NoError, "graceful_stop");
    this.writePing(drainPing);
  }

  /** Handles a PING acknowledgement. */
  protected pingAnswered(payload: Buffer, start: number): void {
    if (this.#drainStep === 1 && payload.compare(drainPing, 0, 8, start, start + 8) === 0) this.#drainFinally();
  }

  #drainFinally(): void {
    this.#drainStep = 2;
    this.isDraining = true;
    this.#writeGoAway(this.lastPeerStreamId, ErrorCode.NoError, "graceful_stop");
    if (this.streams.size === 0) this.close("drained");
  }

  /** Called when the last stream has closed. */
  protected becameIdle(): void {
    this.idleSinceMs = this.nowMs;
    if (this.#drainStep === 2) this.close("drained");
  }

  protected abortStreams(): void {
    if (this.streams.size > 0) this.#owner.scheduleEnding(this);
  }

  /**
   * Aborts up to `count` streams of a closed connection. The newest stream is aborted first, so that a service that
   * keeps its calls in an array in arrival order always removes the array's last element.
   */
  endStreams(count: number): void {
    for (let ended = 0; ended < count; ended++) {
      const stream = this.streams.newest;
      if (stream === undefined) break;
      this.forgetStream(stream);
      stream.aborted("connection", ErrorCode.NoError);
    }
    if (this.socket.destroyed) this.#finish();
  }

  #finish(): void {
    if (this.#isClosed || this.streams.size > 0) return;
    this.#isClosed = true;
    this.output.clear();
    this.closed(this.#closeReason);
  }

  readonly #onData = (chunk: Buffer): void => {
    this.receive(chunk, true);
  };

  /**
   * Processes bytes from the peer. If this event-loop turn's time for reading is used up, they are processed in a later
   * turn. The chunk is retained only if `isOurs` is true, which transfers its ownership to this connection.
   */
  receive(chunk: Buffer, isOurs = false): void {
    const nowMs = this.#owner.clock.monotonicMs();
    if (this.#unread !== null) this.#unread = Buffer.concat([this.#unread, chunk]);
    else if (this.#isReceiving || this.#owner.reading.hasTime(chunk.length < LONG_CHUNK_BYTES, nowMs)) {
      this.#readNow(chunk, nowMs, isOurs);
    } else {
      this.#unread = isOurs ? chunk : Buffer.from(chunk);
      this.#yield(chunk.length);
    }
  }

  #readNow(chunk: Buffer, nowMs: number, isOurs: boolean): void {
    if (this.isClosing) return;
    this.nowMs = nowMs;
    this.#lastReceivedMs = nowMs;
    const isOutermost = !this.#isReceiving;
    this.#isReceiving = true;
    const readBytes = this.read(chunk);
    if (!isOutermost) return;
    this.#isReceiving = false;
    if (this.#isDirty) this.flush();
    if (this.isClosing) return;
    if (this.isBlocked && this.output.bytes >= this.limits.turnBytes) {
      // Stop reading: further responses would only add to the output that the peer is not reading.
      this.#isUnread = true;
      this.socket.pause();
    }
    if (readBytes < chunk.length) {
      const rest = chunk.subarray(readBytes);
      this.#unread = isOurs ? rest : Buffer.from(rest);
      this.#yield(rest.length);
    } else if (chunk.length >= LONG_CHUNK_BYTES && !this.#owner.reading.hasTime()) this.#yield(chunk.length);
  }

  /** Lets other connections read first. */
  #yield(chunkBytes: number): void {
    if (this.#isYielding) return;
    this.#isYielding = true;
    this.socket.pause();
    const isShort = chunkBytes < LONG_CHUNK_BYTES;
    this.#owner.reading.wait(this, isShort);
    if (!isShort) this.fellBehind(this.#owner.clock.monotonicMs());
  }

  /** Called when the peer has sent much, and its input has to wait for a later event-loop turn. */
  protected fellBehind(_nowMs: number): void {}

  readOn(): void {
    this.#isYielding = false;
    const chunk = this.#unread;
    this.#unread = null;
    if (chunk !== null) this.#readNow(chunk, this.#owner.clock.monotonicMs(), true);
    if (!this.#isUnread && !this.#isYielding) this.socket.resume();
  }

  /** Resumes reading after the socket has drained, or to detect the peer's close. */
  #readAgain(): void {
    if (!this.#isUnread) return;
    this.#isUnread = false;
    // Restart the keepalive timer: the peer may have acknowledged pings while reading was paused.
    this.#lastReceivedMs = this.#owner.clock.monotonicMs();
    if (!this.#isYielding) this.socket.resume();
  }

  readonly #onDrain = (): void => {
    this.isBlocked = false;
    this.#readAgain();
    this.drained();
    if (this.output.bytes > 0 || this.scheduler.isBusy) this.touched();
  };

  /** Called when the socket can accept writes again. */
  protected abstract drained(): void;

  readonly #onError = (error: Error): void => {
    this.socketError = error;
    this.destroy("socket-error");
  };
  readonly #onEnd = (): void => {
    // The peer has half-closed the socket. Destroy the connection, unless it is already closing and still has its last
    // bytes to send.
    if (!this.isClosing) this.destroy("peer");
  };
  readonly #onClose = (): void => {
    this.destroy("peer");
  };

  sweep(nowMs: number): void {
    const hasUnsentResponses = this.#closeReason === "drained" && this.socket.writableLength > 0;
    if (nowMs >= this.#closeAtMs + (hasUnsentResponses ? LAST_RESPONSES_TIMEOUT_MS : 0)) {
      this.destroy(this.#closeReason);
      return;
    }
    if (this.isClosing) return;
    if (this.#isProbeAckHeld) this.#releaseProbeAck();
    if (this.#drainStep === 1 && nowMs - this.#drainSinceMs >= DRAIN_PING_TIMEOUT_MS) {
      this.#drainFinally();
    } else if (this.isServer && this.streams.size === 0 && nowMs - this.idleSinceMs >= this.limits.idleTimeoutMs) {
      this.drain();
    } else this.#keepAlive(nowMs);
    if (this.scheduler.secondPassed()) this.touched();
  }

  #keepAlive(nowMs: number): void {
    if (this.#pingSentMs >= 0) {
      if (this.#lastReceivedMs >= this.#pingSentMs) this.#pingSentMs = -1;
      else if (nowMs - this.#pingSentMs >= this.limits.keepaliveTimeoutMs) {
        this.destroy("keepalive");
        return;
      }
    }
    // A client without active calls sends no keepalive pings, because gRPC servers disconnect clients that ping while
    // idle.
    if (!this.isServer && this.streams.size === 0) return;
    if (this.#pingSentMs < 0 && nowMs - this.#lastReceivedMs >= this.limits.keepaliveIntervalMs) {
      this.#pingSentMs = nowMs;
      this.writePing(keepalivePing);
    }
  }
}

/** The payloads of keepalive pings and of the ping between the two GOAWAYs. */
const keepalivePing: Buffer = Buffer.from("keep\0\0\0\0", "latin1");
const drainPing: Buffer = Buffer.from("drain\0\0\0", "latin1");
/** The payload of grpc-go's bandwidth probes. */
const probePing: Buffer = Buffer.from([2, 4, 16, 16, 9, 14, 7, 7]);

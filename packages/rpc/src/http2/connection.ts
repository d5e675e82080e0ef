/**
 * The HTTP/2 connection logic (RFC 9113) shared by servers and clients. Applies the peer's frames to streams, windows
 * and settings, and limits the work that a peer can cause. transport.ts handles the underlying socket;
 * server/server-connection.ts and client/client.ts extend this class and decode the header blocks.
 *
 * Invariants: every stream leaves the table exactly once, with `isGone` set; windows never exceed 2^31-1.
 */
import type { Duplex } from "node:stream";
import { assert } from "@quorate/platform";
import { type FieldSink, HpackDecoder, HpackError } from "../hpack/decoder.ts";
import { type RpcLimits, WINDOW_BYTES_MAX } from "../limits.ts";
import {
  DEFAULT_WINDOW_BYTES,
  ErrorCode,
  FRAME_BYTES_MAX,
  FrameFlag,
  FrameReader,
  type FrameSink,
  FrameType,
  putPing,
  putSettings,
  putSettingsAck,
  putWindowUpdate,
  readUint31,
  readUint32,
  SettingId,
} from "./frames.ts";
import { HeaderBlock } from "./header-block.ts";
import type { SendQueue } from "./output-buffer.ts";
import { FloodLimiter, ReceiveWindows, type WindowGranter } from "./peer-limits.ts";
import type { Stream } from "./streams.ts";
import { ClosedStreams } from "./streams.ts";
import { type CloseReason, Transport, type TransportOwner } from "./transport.ts";

/** A connection's dependencies on the server or client that owns it. */
export interface ConnectionOwner extends TransportOwner {
  /** Called once, when the socket and all streams of the connection are closed. */
  connectionClosed(connection: Connection, reason: CloseReason): void;
}

/** Which frame type the peer must send next. */
const Expect = { Anything: 0, Settings: 1, Continuation: 2 } as const;

export abstract class Connection extends Transport implements FrameSink, WindowGranter {
  readonly owner: ConnectionOwner;
  protected readonly closedStreams: ClosedStreams = new ClosedStreams();
  protected readonly decoder: HpackDecoder = new HpackDecoder();
  /** The send window of new streams, which the peer's SETTINGS may change. */
  protected peerInitialWindow: number = DEFAULT_WINDOW_BYTES;

  readonly #reader: FrameReader;
  readonly #windows: ReceiveWindows;
  readonly #block: HeaderBlock;
  readonly #floods: FloodLimiter;
  #expect: number = Expect.Settings;
  /** Caches the last stream looked up, because DATA usually follows the HEADERS of the same stream. */
  #latest: Stream | null = null;
  #streamsOpened = 0;

  protected constructor(socket: Duplex, owner: ConnectionOwner, limits: RpcLimits) {
    super(socket, owner, limits);
    this.owner = owner;
    this.#reader = new FrameReader(this);
    this.#block = new HeaderBlock(this.decoder, limits);
    this.#windows = new ReceiveWindows(limits, this);
    this.#floods = new FloodLimiter(limits, this.nowMs);
  }

  /**
   * The bytes buffered for incomplete frames and header blocks, and for output not yet written to the socket. For
   * tests.
   */
  get heldBytes(): number {
    return this.#reader.heldBytes + this.scheduler.queuedBytes + this.output.bytes + this.#block.heldBytes;
  }
  /**
   * The number of bytes currently reserved for reassembling messages that are larger than a stream's window. For tests.
   */
  get admittedBytes(): number {
    return this.#windows.admittedBytes;
  }

  /**
   * Handles a complete header block. The block must be decoded even if unused, since it may change the HPACK table. May
   * throw HpackError.
   */
  protected abstract receiveHeaders(
    streamId: number,
    endsStream: boolean,
    block: Buffer,
    start: number,
    end: number,
  ): void;
  /** Starts a header block that spans several frames. Returns the object that will receive its decoded fields. */
  protected abstract headersBegin(streamId: number): FieldSink;
  /**
   * Finishes a header block that spans several frames, after all its fields have been decoded. `listBytes` is the size
   * of the header list.
   */
  protected abstract headersEnd(streamId: number, endsStream: boolean, listBytes: number): void;
  /** True if the stream was never opened. No frame is allowed on an idle stream, except HEADERS to a server. */
  protected abstract isIdle(streamId: number): boolean;
  /**
   * Consumes the connection preface. Returns the offset of the first frame in the chunk, or -1 if the connection has
   * failed.
   */
  protected abstract receivePreface(chunk: Buffer): number;
  protected abstract pingReceived(): void;
  protected abstract goAwayReceived(lastStreamId: number, code: number, debugText: string): void;
  protected abstract peerSettings(id: number, value: number): void;

  protected streamCountChanged(): void {}

  protected addStream(stream: Stream): void {
    assert(!stream.isGone, "a stream that is gone never enters the table");
    this.streams.add(stream);
    this.streamCountChanged();
    this.#latest = stream;
    this.#streamsOpened++;
  }

  override forgetStream(stream: Stream): void {
    if (stream.isGone) return;
    stream.isGone = true;
    stream.gone();
    this.streams.remove(stream.id);
    this.streamCountChanged();
    if (this.#latest === stream) this.#latest = null;
    if (stream.sending !== null) this.scheduler.forget(stream);
    this.#windows.forget(stream);
    this.closedStreams.add(stream.id);
    if (this.streams.size === 0) this.becameIdle();
  }

  queueEmptied(stream: Stream, queue: SendQueue): void {
    if (!queue.endsStream) return;
    if (queue.trailers === null) this.writeEmptyEnd(stream);
    else this.writeHeaders(stream.id, queue.trailers, true);
    this.localEnded(stream);
  }

  /** Called after END_STREAM has been written for `stream`. */
  localEnded(stream: Stream): void {
    stream.isLocalClosed = true;
    if (stream.isRemoteClosed) this.forgetStream(stream);
    else if (this.isServer && !stream.letsPeerFinish) {
      // The response is complete, so ask the client to stop sending its request (RFC 9113, section 8.1).
      this.closedStreams.linger(stream.id);
      this.writeReset(stream.id, ErrorCode.NoError);
      this.forgetStream(stream);
    }
  }

  /**
   * Resets a stream with RST_STREAM. The stream's `aborted` callback is not called, because the stream itself requested
   * the reset.
   */
  resetStream(stream: Stream, code: ErrorCode): void {
    if (stream.isGone) return;
    this.writeReset(stream.id, code);
    if (!stream.isRemoteClosed) this.closedStreams.linger(stream.id);
    this.forgetStream(stream);
  }

  /**
   * Rejects a stream that has no {@link Stream} object: responds with the header block `block`, or resets the stream if
   * `block` is null.
   */
  protected rejectStream(streamId: number, endsStream: boolean, block: Buffer | null, code: ErrorCode): void {
    if (block !== null) this.writeHeaders(streamId, block, true);
    if (!endsStream) this.closedStreams.linger(streamId);
    else this.closedStreams.add(streamId);
    if (block !== null && endsStream) return;
    this.writeReset(streamId, code);
  }

  /** Counts a legal but useless frame from the peer. Too many close the connection. */
  protected glitch(): void {
    if (!this.#floods.glitch(this.nowMs, this.#streamsOpened)) {
      this.fail(ErrorCode.EnhanceYourCalm, "glitches", "too many useless frames");
    }
  }

  protected override readingEnded(): void {
    this.#reader.stop();
    this.#block.end();
    this.input.change(-this.input.heldBytes);
    this.closedStreams.clear();
  }

  protected override closed(reason: CloseReason): void {
    this.owner.connectionClosed(this, reason);
  }

  protected override drained(): void {
    this.#floods.acksRead();
  }

  override peerMaySend(stream: Stream): void {
    if (!stream.isRemoteClosed && !stream.isHeldBack) this.#windows.topUp(stream);
  }

  override sweep(nowMs: number): void {
    if (!this.isClosing && this.#expect === Expect.Settings && nowMs - this.openedMs >= this.limits.prefaceTimeoutMs) {
      this.fail(ErrorCode.ProtocolError, "preface", "no preface in time");
    } else if (this.#block.streamId !== 0 && nowMs - this.#block.sinceMs >= this.limits.headerTimeoutMs) {
      this.fail(ErrorCode.EnhanceYourCalm, "header-timeout", "header block not finished in time");
    }
    super.sweep(nowMs);
  }

  protected override read(chunk: Buffer): number {
    const start = this.receivePreface(chunk);
    return start < 0 || start === chunk.length ? chunk.length : this.#reader.read(chunk, start, chunk.length);
  }

  mayReadOn(): boolean {
    return this.owner.reading.hasTime();
  }

  frameRejected(code: ErrorCode, reason: string): void {
    this.fail(code, code === ErrorCode.FrameSizeError ? "frame-size" : "protocol", reason);
  }

  frame(type: number, flags: number, streamId: number, buffer: Buffer, start: number, end: number): boolean {
    if (this.#expect !== Expect.Anything && !this.#isExpected(type, flags, streamId)) return false;
    switch (type) {
      case FrameType.Data:
        this.#data(flags, streamId, buffer, start, end);
        break;
      case FrameType.Headers:
        this.#headers(flags, streamId, buffer, start, end);
        break;
      case FrameType.Priority:
        if (readUint31(buffer, start) === streamId) this.#protocolError("a stream depends on itself");
        else this.glitch();
        break;
      case FrameType.RstStream:
        this.#reset(streamId, readUint32(buffer, start));
        break;
      case FrameType.Settings:
        this.#settings(flags, buffer, start, end);
        break;
      case FrameType.Ping:
        this.#ping(flags, buffer, start);
        break;
      case FrameType.GoAway:
        this.glitch();
        if (!this.isClosing) {
          const text = buffer.toString("latin1", start + 8, Math.min(end, start + 8 + 256));
          this.goAwayReceived(readUint31(buffer, start), readUint32(buffer, start + 4), text);
        }
        break;
      case FrameType.WindowUpdate:
        this.#windowUpdate(streamId, readUint31(buffer, start));
        break;
      case FrameType.Continuation:
        this.#continuation(flags, buffer, start, end);
        break;
      default:
        // Unknown frame types are ignored (RFC 9113, section 5.5). Inside a header block, #isExpected has already
        // rejected them.
        this.glitch();
    }
    return !this.isClosing;
  }

  #isExpected(type: number, flags: number, streamId: number): boolean {
    if (this.#expect === Expect.Settings) {
      if (type === FrameType.Settings && (flags & FrameFlag.Ack) === 0) {
        this.#expect = Expect.Anything;
        return true;
      }
      this.fail(ErrorCode.ProtocolError, "preface", "the first frame must be SETTINGS");
      return false;
    }
    if (type === FrameType.Continuation && streamId === this.#block.streamId) return true;
    this.#protocolError("a header block was interrupted");
    return false;
  }

  #protocolError(text: string): void {
    this.fail(ErrorCode.ProtocolError, "protocol", text);
  }

  #find(streamId: number): Stream | undefined {
    const latest = this.#latest;
    if (latest !== null && latest.id === streamId) return latest;
    const stream = this.streams.get(streamId);
    if (stream !== undefined) this.#latest = stream;
    return stream;
  }

  #data(flags: number, streamId: number, buffer: Buffer, start: number, end: number): void {
    const frameBytes = end - start;
    // Every DATA frame uses up the connection's window, even one that is dropped.
    if (!this.#windows.received(frameBytes)) {
      this.fail(ErrorCode.FlowControlError, "flow-control", "connection window exceeded");
      return;
    }
    let from = start;
    let to = end;
    if ((flags & FrameFlag.Padded) !== 0) {
      if (frameBytes === 0 || buffer[start]! >= frameBytes) {
        this.#protocolError("padding longer than the frame");
        return;
      }
      to = end - buffer[start]!;
      from = start + 1;
    }
    const endsStream = (flags & FrameFlag.EndStream) !== 0;
    const stream = this.#find(streamId);
    if (stream === undefined) {
      this.#dataOfNoStream(streamId, endsStream);
      return;
    }
    if (stream.isRemoteClosed) {
      this.fail(ErrorCode.StreamClosed, "protocol", "DATA after END_STREAM");
      return;
    }
    if (frameBytes > stream.receiveWindow) {
      this.fail(ErrorCode.FlowControlError, "flow-control", "stream window exceeded");
      return;
    }
    stream.receiveWindow -= frameBytes;
    if (to === from && !endsStream) {
      this.glitch();
      if (this.isClosing) return;
    }
    if (stream.contentLeft >= 0) {
      stream.contentLeft -= to - from;
      if (stream.contentLeft < 0 || (endsStream && stream.contentLeft > 0)) {
        this.resetMalformed(stream);
        return;
      }
    }
    if (endsStream) stream.isRemoteClosed = true;
    if (to > from) stream.receive(buffer, from, to);
    if (stream.isGone) return;
    if (endsStream) return this.remoteEnded(stream);

    this.offerWindow(stream);
    if (this.isServer && stream.admittedBytes > 0) this.#windows.reportProgress(this.nowMs);
  }

  /** Grants the peer more flow-control window on a stream, unless the receiver has paused the stream. */
  offerWindow(stream: Stream): void {
    if (stream.isHeldBack || stream.isRemoteClosed) return;
    if (!this.isServer || stream.sending === null) this.#windows.topUp(stream);
    // A client that does not read its responses is granted no window for further requests.
    else if (stream.sending.bytes >= this.limits.streamHighWaterBytes) stream.sending.isPeerWaiting = true;
    else if (!stream.sending.isPeerWaiting) this.#windows.topUp(stream);
  }

  /** Handles the peer's half-close of the stream. */
  protected remoteEnded(stream: Stream): void {
    stream.isRemoteClosed = true;
    stream.remoteEnded();
    if (!stream.isGone && stream.isLocalClosed) this.forgetStream(stream);
  }

  /** Resets the stream of a malformed request or response (RFC 9113, section 8.1.1). */
  protected resetMalformed(stream: Stream): void {
    this.resetStream(stream, ErrorCode.ProtocolError);
    stream.aborted("cancelled", ErrorCode.ProtocolError);
  }

  #dataOfNoStream(streamId: number, endsStream: boolean): void {
    if (this.isIdle(streamId)) {
      this.#protocolError("DATA on an idle stream");
    } else if (this.closedStreams.isLingering(streamId)) {
      if (endsStream) this.closedStreams.stopLingering(streamId);
    } else if (this.isServer && this.closedStreams.wasClosedRecently(streamId)) {
      // Only servers treat DATA on a closed stream as a protocol error. Clients tolerate it.
      this.fail(ErrorCode.StreamClosed, "protocol", "DATA on a closed stream");
    }
    // In the remaining case, this side closed the stream so long ago that it has no record of it. Ignore the frame.
  }

  #headers(flags: number, streamId: number, buffer: Buffer, start: number, end: number): void {
    let from = start;
    let to = end;
    if ((flags & FrameFlag.Padded) !== 0) {
      if (to === from) {
        this.#protocolError("padding longer than the frame");
        return;
      }
      to -= buffer[from]!;
      from++;
    }
    if ((flags & FrameFlag.Priority) !== 0) {
      if (to - from >= 5 && readUint31(buffer, from) === streamId) {
        this.#protocolError("a stream depends on itself");
        return;
      }
      from += 5;
    }
    if (to < from) {
      this.#protocolError("padding or priority longer than the frame");
      return;
    }
    const endsStream = (flags & FrameFlag.EndStream) !== 0;
    if ((flags & FrameFlag.EndHeaders) !== 0) {
      try {
        this.receiveHeaders(streamId, endsStream, buffer, from, to);
      } catch (error) {
        this.#undecodable(error);
      }
      return;
    }
    this.#expect = Expect.Continuation;
    this.#block.begin(streamId, endsStream, this.nowMs, this.headersBegin(streamId));
    this.#blockPiece(buffer, from, to, false);
  }

  #continuation(flags: number, buffer: Buffer, start: number, end: number): void {
    if (this.#expect !== Expect.Continuation) {
      this.#protocolError("CONTINUATION without HEADERS");
      return;
    }
    if (++this.#block.frames > this.limits.maxContinuations) {
      this.fail(ErrorCode.EnhanceYourCalm, "header-limit", "too many CONTINUATION frames");
      return;
    }
    this.#blockPiece(buffer, start, end, (flags & FrameFlag.EndHeaders) !== 0);
  }

  #blockPiece(buffer: Buffer, start: number, end: number, isLast: boolean): void {
    const block = this.#block;
    try {
      if (!block.receive(buffer, start, end)) {
        this.fail(ErrorCode.EnhanceYourCalm, "header-limit", "header block too large");
        return;
      }
      const bytes = isLast ? 0 : block.heldBytes + Math.min(block.listBytes, this.limits.maxHeaderListBytes);
      if (!this.input.tryChange(bytes - this.input.heldBytes))
        this.fail(ErrorCode.EnhanceYourCalm, "memory", "too many unfinished header blocks");
      if (!isLast) return;
      block.finish();
    } catch (error) {
      this.#undecodable(error);
      return;
    }
    const { streamId, endsStream, listBytes } = block;
    this.#expect = Expect.Anything;
    block.end();
    this.headersEnd(streamId, endsStream, listBytes);
  }

  #undecodable(error: unknown): void {
    if (!(error instanceof HpackError)) throw error;
    this.fail(ErrorCode.CompressionError, "compression", error.message);
  }

  #reset(streamId: number, code: number): void {
    const stream = this.#find(streamId);
    if (stream === undefined) {
      if (this.isIdle(streamId)) this.#protocolError("RST_STREAM on an idle stream");
      // RST_STREAM on a closed stream is legal: at a call's deadline, the client's reset can race with the server's
      // response.
      else this.closedStreams.stopLingering(streamId);
      return;
    }
    // RST_STREAM frames are not rate-limited, because a reset costs the server no more than the call that it cancels.
    // ReadScheduler already limits the time that one event-loop turn spends on incoming frames.
    this.forgetStream(stream);
    stream.aborted("cancelled", code);
  }

  #settings(flags: number, buffer: Buffer, start: number, end: number): void {
    if ((flags & FrameFlag.Ack) !== 0) return;
    if (!this.#floods.settings(this.nowMs, (end - start) / 6)) {
      this.fail(ErrorCode.EnhanceYourCalm, "settings-flood", "too many settings");
      return;
    }
    for (let at = start; at < end; at += 6) {
      const id = (buffer[at]! << 8) | buffer[at + 1]!;
      const value = readUint32(buffer, at + 2);
      switch (id) {
        case SettingId.EnablePush:
          if (value > (this.isServer ? 1 : 0)) return this.#protocolError("SETTINGS_ENABLE_PUSH out of range");
          break;
        case SettingId.InitialWindowSize:
          if (!this.#setInitialWindow(value)) return;
          break;
        case SettingId.MaxFrameSize:
          if (value < FRAME_BYTES_MAX || value > 0xff_ffff) {
            return this.#protocolError("SETTINGS_MAX_FRAME_SIZE out of range");
          }
          break;
        default:
          this.peerSettings(id, value);
      }
    }
    putSettingsAck(this.output);
    this.#acknowledged();
    if (!this.isClosing) this.settingsApplied();
  }

  /** Called after all entries of a SETTINGS frame have been applied. */
  protected settingsApplied(): void {}

  /**
   * Applies a new initial window size to every open stream, which may make windows negative (RFC 9113, section 6.9.2).
   */
  #setInitialWindow(value: number): boolean {
    if (value > WINDOW_BYTES_MAX) {
      this.fail(ErrorCode.FlowControlError, "flow-control", "SETTINGS_INITIAL_WINDOW_SIZE out of range");
      return false;
    }
    if (value === this.peerInitialWindow) return true;
    if (!this.#floods.windowChange(this.nowMs, this.streams.size)) {
      this.fail(ErrorCode.EnhanceYourCalm, "settings-flood", "too many changes of many windows");
      return false;
    }
    const change = value - this.peerInitialWindow;
    this.peerInitialWindow = value;
    this.scheduler.initialWindowChanged(value);
    for (const stream of this.streams.all()) {
      stream.sendWindow += change;
      if (stream.sendWindow > WINDOW_BYTES_MAX) {
        this.fail(ErrorCode.FlowControlError, "flow-control", "SETTINGS_INITIAL_WINDOW_SIZE overflows a window");
        return false;
      }
      if (stream.sending !== null) this.#wake(stream);
    }
    return true;
  }

  #ping(flags: number, buffer: Buffer, start: number): void {
    if ((flags & FrameFlag.Ack) !== 0) {
      this.pingAnswered(buffer, start);
      return;
    }
    if (!this.handleProbe(buffer, start)) {
      putPing(this.output, FrameFlag.Ack, buffer, start);
      this.#acknowledged();
    }
    if (!this.isClosing) this.pingReceived();
  }

  #acknowledged(): void {
    this.touched();
    if (this.isBlocked && !this.#floods.unreadAck()) {
      this.fail(ErrorCode.EnhanceYourCalm, "ack-flood", "acknowledgements are not being read");
    }
  }

  #windowUpdate(streamId: number, increment: number): void {
    if (!this.#floods.windowUpdate(this.#streamsOpened, this.scheduler.framesSent)) {
      this.fail(ErrorCode.EnhanceYourCalm, "window-updates", "too many WINDOW_UPDATE frames");
      return;
    }
    if (streamId === 0) {
      if (increment === 0) this.#protocolError("WINDOW_UPDATE of 0");
      else if (this.scheduler.window + increment > WINDOW_BYTES_MAX) {
        this.fail(ErrorCode.FlowControlError, "flow-control", "connection window overflows");
      } else {
        this.scheduler.window += increment;
        if (this.scheduler.isBusy) this.touched();
      }
      return;
    }
    const stream = this.#find(streamId);
    if (stream === undefined) {
      // WINDOW_UPDATE is legal on a closed stream, since it may have raced with END_STREAM, but not on an idle (never
      // opened) stream.
      if (this.isIdle(streamId)) this.#protocolError("WINDOW_UPDATE on an idle stream");
      return;
    }
    if (increment === 0) {
      this.resetMalformed(stream);
      return;
    }
    if (stream.sendWindow + increment > WINDOW_BYTES_MAX) {
      this.resetStream(stream, ErrorCode.FlowControlError);
      stream.aborted("cancelled", ErrorCode.FlowControlError);
      return;
    }
    stream.sendWindow += increment;
    if (stream.sending !== null) this.#wake(stream);
  }

  #wake(stream: Stream): void {
    if (stream.sendWindow <= 0) return;
    this.scheduler.wake(stream);
    this.touched();
  }

  /** Sends the first SETTINGS, starting with this side's `own`, and raises the connection's window above the default. */
  protected writeSettings(own: readonly [id: number, value: number]): void {
    const { maxHeaderListBytes, streamWindowBytes } = this.limits;
    const entries: (typeof own)[] = [own, [SettingId.MaxHeaderListSize, maxHeaderListBytes]];
    if (streamWindowBytes !== DEFAULT_WINDOW_BYTES) entries.push([SettingId.InitialWindowSize, streamWindowBytes]);
    putSettings(this.output, entries);
    if (this.limits.connectionWindowBytes > DEFAULT_WINDOW_BYTES) {
      this.grantWindow(0, this.limits.connectionWindowBytes - DEFAULT_WINDOW_BYTES);
    }
    this.touched();
  }

  grantWindow(streamId: number, bytes: number): void {
    putWindowUpdate(this.output, streamId, bytes);
    this.touched();
  }
}

/**
 * Writes one of the two message streams to a peer: the peer sends a GET, and our messages form the endless response
 * body.
 *
 *   detached ── attach ──▶ attached: offer … flush, offer … flush, heartbeat … ── error, timeout, detach ──▶ detached
 *
 * The messages of one event-loop turn are encoded into one buffer and written once. While the socket is full they are
 * queued, up to STREAM_QUEUE_MESSAGES and, not counting proposals, STREAM_QUEUE_BYTES. Further messages are rejected,
 * and the peer is reported to Raft as unreachable. So a peer that stops reading costs no more memory than the queue
 * plus STREAM_BACKLOG_BYTES.
 *
 * `offer` runs once per message and `flush` once per turn, so neither allocates a closure or a promise.
 */
import type { ServerResponse } from "node:http";
import {
  LARGE_ENTRY_BYTES,
  linkPauseMs,
  STREAM_BACKLOG_BYTES,
  STREAM_QUEUE_BYTES,
  STREAM_QUEUE_MESSAGES,
  STREAM_WRITE_BYTES,
} from "@quorate/host/peers/limits";
import type { LogFields } from "@quorate/platform";
import { type Message, MessageType, messageSizeBytes } from "@quorate/raft";
import type { FrameEncoder } from "./message-frames.ts";
import type { PeerLink, StreamKind, TransportDeps } from "./transport-deps.ts";

export class StreamWriter {
  readonly #kind: StreamKind;
  readonly #deps: TransportDeps;
  readonly #link: PeerLink;
  readonly #makeEncoder: () => FrameEncoder;
  #response: ServerResponse | null = null;
  #encoder: FrameEncoder;

  /** The queued messages and their encoded sizes, starting at index `#head`. */
  readonly #messages: Message[] = [];
  readonly #sizes: number[] = [];
  #head = 0;
  /** The total size of the queued messages, excluding proposals; see {@link #boundedBytes}. */
  #queuedBytes = 0;

  /**
   * The sizes of the unfinished socket writes, in order. `#pendingBytes` is the sum of these sizes. `#lastProgressMs`
   * is the time at which a write last finished, or at which a write began on an idle socket.
   */
  readonly #pending: number[] = [];
  #pendingBytes = 0;
  #lastProgressMs = 0;
  /** When the reader last had reason to keep the stream open: a write began, or one was pending at a heartbeat. */
  #lastSentMs = 0;
  #onWritten: (error?: Error | null) => void = () => {};

  constructor(kind: StreamKind, link: PeerLink, makeEncoder: () => FrameEncoder) {
    this.#kind = kind;
    this.#link = link;
    this.#deps = link.deps;
    this.#makeEncoder = makeEncoder;
    this.#encoder = makeEncoder();
  }

  /**
   * Returns true if the stream can carry a message. First closes it if this process was paused for so long that the
   * reader may have timed out. Node would report the peer's close only some turns after the pause, and what is written
   * until then is lost. That includes proposals, which nobody resends.
   */
  checkAttached(): boolean {
    const response = this.#response;
    if (response === null) return false;
    if (!this.#wasPaused(this.#deps.clock.monotonicMs())) return true;
    this.#lost(response, "this member was paused for as long as the read timeout");
    return false;
  }

  /** Switches the stream to this response, whose headers have been sent. Closes the previous connection, if any. */
  attach(response: ServerResponse): void {
    this.close();
    this.#response = response;
    this.#encoder = this.#makeEncoder();
    this.#lastProgressMs = this.#deps.clock.monotonicMs();
    this.#lastSentMs = this.#lastProgressMs;
    this.#onWritten = (error) => {
      if (this.#response === response && (error === null || error === undefined)) this.#written();
    };
    response.on("error", (error) => this.#lost(response, error.message));
    response.on("close", () => this.#lost(response, "connection closed"));
    this.#link.activate();
    this.#deps.log.info("established TCP streaming connection with remote peer", this.#fields());
  }

  /**
   * Queues a message until the next flush. Call it only while attached. Returns false, without queuing the message, if
   * the queue is full.
   */
  offer(message: Message): boolean {
    const size = this.#encoder.maxBytes(message, messageSizeBytes(message));
    const count = this.#messages.length - this.#head;
    // The queue's byte limit counts neither the first queued message nor the new one, because a single entry may be
    // larger than the limit. If such an entry made the queue reject the following messages, Raft would consider the
    // peer unreachable and resend everything.
    const behindFirst = count > 0 ? this.#queuedBytes - this.#boundedBytes(this.#head) : 0;
    if (count >= STREAM_QUEUE_MESSAGES || behindFirst > STREAM_QUEUE_BYTES) return false;
    this.#messages.push(message);
    this.#sizes.push(size);
    this.#queuedBytes += this.#boundedBytes(this.#messages.length - 1);
    return true;
  }

  /**
   * Returns how many bytes a queued message counts toward the limit. Proposals count as zero: they are limited at their
   * source and never resent, so a proposal rejected here would be lost.
   */
  #boundedBytes(at: number): number {
    return this.#messages[at]!.type === MessageType.Prop ? 0 : this.#sizes[at]!;
  }

  flush(): void {
    const response = this.#response;
    if (response === null) return;
    while (this.#head < this.#messages.length && this.#pendingBytes < STREAM_BACKLOG_BYTES) {
      if (isLarge(this.#messages[this.#head]!)) this.#writeLarge(response, this.#messages[this.#head]!);
      else this.#write(response, this.#encodeNext());
    }
  }

  /** Writes a link heartbeat, unless another write is pending. Called at the heartbeat interval. */
  heartbeat(): void {
    if (!this.checkAttached()) return;
    this.#lastSentMs = this.#deps.clock.monotonicMs();
    if (this.#pending.length > 0) return;
    const { linkHeartbeat } = this.#encoder;
    const into = Buffer.allocUnsafe(CHUNK_HEAD_BYTES + linkHeartbeat.length + CHUNK_END_BYTES);
    linkHeartbeat.copy(into, CHUNK_HEAD_BYTES);
    this.#write(this.#response!, chunkOf(into, CHUNK_HEAD_BYTES + linkHeartbeat.length));
  }

  /**
   * Closes the connection if a write has made no progress within the timeout, which scales with the pending bytes.
   * Called periodically.
   */
  closeIfStalled(): void {
    const response = this.#response;
    if (response === null || this.#pending.length === 0) return;
    const { clock, timeouts } = this.#deps;
    const timeoutMs = timeouts.writeMs * Math.max(1, Math.ceil(this.#pendingBytes / STREAM_BACKLOG_BYTES));
    if (clock.monotonicMs() - this.#lastProgressMs > timeoutMs) this.#lost(response, "i/o timeout");
  }

  /** Closes the connection, if any, and drops the queued messages. */
  close(): void {
    if (this.#response === null) return;
    this.#deps.log.warn("closed TCP streaming connection with remote peer", this.#fields());
    this.#detach(this.#response);
  }

  #encodeNext(): Buffer {
    const messages = this.#messages;
    let size = 0;
    let end = this.#head;
    do {
      size += this.#sizes[end++]!;
    } while (end < messages.length && size + this.#sizes[end]! <= STREAM_WRITE_BYTES);
    const into = Buffer.allocUnsafe(CHUNK_HEAD_BYTES + size + CHUNK_END_BYTES);
    let at = CHUNK_HEAD_BYTES;
    for (let i = this.#head; i < end; i++) at = this.#encoder.write(messages[i]!, into, at);
    this.#taken(end);
    return chunkOf(into, at);
  }

  /** Removes the messages before `end` from the queue. */
  #taken(end: number): void {
    const messages = this.#messages;
    for (let i = this.#head; i < end; i++) this.#queuedBytes -= this.#boundedBytes(i);
    this.#head = end;
    if (end === messages.length) {
      messages.length = 0;
      this.#sizes.length = 0;
      this.#head = 0;
    } else if (end > STREAM_QUEUE_MESSAGES) {
      messages.splice(0, end);
      this.#sizes.splice(0, end);
      this.#head = 0;
    }
  }

  /** Writes the frame of a message with one large entry in three parts, so that the entry's data is not copied. */
  #writeLarge(response: ServerResponse, message: Message): void {
    const { head, tail } = this.#encoder.splitFrame(message);
    const { data } = message.entries[0]!;
    this.#taken(this.#head + 1);
    const { socket } = response;
    if (socket === null) return;
    const length = head.length + data.length + tail.length;
    this.#began(CHUNK_HEAD_BYTES + length + CHUNK_END_BYTES);
    socket.cork();
    socket.write(Buffer.concat([Buffer.from(chunkHead(length), "latin1"), head]));
    socket.write(data);
    socket.write(Buffer.concat([tail, Buffer.from("\r\n", "latin1")]), this.#onWritten);
    socket.uncork();
  }

  #wasPaused(nowMs: number): boolean {
    return nowMs - this.#lastSentMs >= linkPauseMs(this.#deps.timeouts);
  }

  #began(chunkBytes: number): void {
    const nowMs = this.#deps.clock.monotonicMs();
    // A pause may fall between `offer` and `flush`. The write after it must not hide it from `checkAttached`.
    if (!this.#wasPaused(nowMs)) this.#lastSentMs = nowMs;
    if (this.#pending.length === 0) this.#lastProgressMs = nowMs;
    this.#pending.push(chunkBytes);
    this.#pendingBytes += chunkBytes;
  }

  /**
   * Writes directly to the socket, because node:http would write each part of a chunk separately, at a measurable cost
   * per message.
   */
  #write(response: ServerResponse, chunk: Buffer): void {
    const { socket } = response;
    // The connection is gone, and its "close" event is about to come.
    if (socket === null) return;
    this.#began(chunk.length);
    socket.write(chunk, this.#onWritten);
  }

  #written(): void {
    const chunkBytes = this.#pending.shift()!;
    this.#pendingBytes -= chunkBytes;
    this.#link.series.sentBytes.add(chunkBytes - CHUNK_HEAD_BYTES - CHUNK_END_BYTES);
    this.#lastProgressMs = this.#deps.clock.monotonicMs();
    if (this.#head < this.#messages.length) this.flush();
  }

  #lost(response: ServerResponse, reason: string): void {
    if (this.#response !== response) return;
    this.#link.series.sendFailures.add();
    this.#link.deactivate(`write ${this.#kind}`, reason);
    this.#deps.log.warn("lost TCP streaming connection with remote peer", { ...this.#fields(), error: reason });
    this.#detach(response);
  }

  /**
   * Drops the connection and all undelivered messages. The peer is reported as unreachable, so Raft resends what is
   * needed.
   */
  #detach(response: ServerResponse): void {
    this.#response = null;
    this.#messages.length = 0;
    this.#sizes.length = 0;
    this.#head = 0;
    this.#queuedBytes = 0;
    this.#pending.length = 0;
    this.#pendingBytes = 0;
    response.destroy();
    this.#deps.events.unreachable(this.#link.id);
  }

  #fields(): LogFields {
    return { "stream-writer-type": this.#kind, ...this.#link.fields };
  }
}

/**
 * The overhead of HTTP chunked encoding: the size as eight hex digits plus CR LF before a chunk, and CR LF after it.
 */
const CHUNK_HEAD_BYTES = 10;
const CHUNK_END_BYTES = 2;

function chunkHead(length: number): string {
  return `${length.toString(16).padStart(8, "0")}\r\n`;
}

function isLarge({ entries }: Message): boolean {
  return entries.length === 1 && entries[0]!.data.length >= LARGE_ENTRY_BYTES;
}

/**
 * Adds the chunk framing around the payload at `into[CHUNK_HEAD_BYTES, end)`. `into` must have space for the trailing
 * CR LF.
 */
function chunkOf(into: Buffer, end: number): Buffer {
  into.write(chunkHead(end - CHUNK_HEAD_BYTES), 0, "latin1");
  into.write("\r\n", end, "latin1");
  return into.subarray(0, end + CHUNK_END_BYTES);
}

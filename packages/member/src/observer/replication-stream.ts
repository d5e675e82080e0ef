/**
 * The replication stream between an observer and a member. An observer dials every member; no member dials an observer.
 *
 *   observer (upstream.ts)                              member (replication-sender.ts)
 *     Hello      its identity and log position   ──▶
 *                                                ◀──  Standing    status: leader, term, available entries
 *     Follow     replicate from this position    ──▶                                        (one member: the source)
 *                                                ◀──  Entries     applied there, and so committed
 *     Progress   stored and applied indexes      ──▶
 *     QuorumRead one for all waiting reads       ──▶                                        (all voters; quorum-read.ts)
 *                                                ◀──  QuorumReadResponse, or the leader's ReadIndex
 *     Read       the same, without a quorum      ──▶                                        (the leader, if connected)
 *                                                ◀──  ReadIndex
 *     Proposals  valid in this term only         ──▶                                        (the leader, if connected)
 *
 * A frame is one byte for its kind, followed by an observer message of packages/api or a Raft message. Frames of
 * unknown kinds are skipped. The server carries frames over the peer port; tests and the simulator have their own
 * implementations.
 *
 * Both ends rely on every implementation for the following:
 * - frames arrive complete, exactly once and in order, until the stream closes;
 * - a stream never calls its listener from within a call by the listener, or after `close`.
 */
import type { Init, MessageType } from "@quorate/api/messages";
import { InexactInteger, MalformedMessage as MalformedWire } from "@quorate/protobuf";
import { MalformedMessage, type Message, messageSizeBytes, type SnapshotMetadata, writeMessage } from "@quorate/raft";
import type { ReplicationStreamLimits } from "../member-options.ts";

export interface ReplicationStream {
  /** Queues a frame, to be sent by the next {@link flush} at the latest. The frame must not be modified afterwards. */
  send(frame: Uint8Array): void;
  flush(): void;
  /** The number of bytes passed to {@link send} that have not yet left this process. */
  readonly waitingBytes: number;
  close(): void;
}

export interface ReplicationStreamListener {
  /** Called with each complete frame. The listener takes ownership of the buffer. */
  received(frame: Uint8Array): void;
  /** Called when part of a frame has arrived, which shows that the peer is alive however long the frame takes. */
  arriving(): void;
  /** Called when the stream has closed or could not be opened. `why` is a human-readable reason. */
  closed(why: string): void;
}

/** The transport through which an observer connects to members. */
export interface UpstreamLink {
  /** Fallback peer URLs, one per member. An observer tries them while none of the members that it knows responds. */
  readonly seeds: readonly string[];
  /** Opens a replication stream to the member at one of these peer URLs. Frames may be sent immediately. */
  dial(urls: readonly string[], listener: ReplicationStreamListener): ReplicationStream;
  /**
   * Downloads the database of the member at `urls` into a file that the caller then owns. The database has applied the
   * Raft log at least up to `leastIndex`. Calls `done` once, never synchronously. Returns a function that cancels the
   * transfer. A cancelled transfer fails.
   */
  fetchDatabase(
    urls: readonly string[],
    leastIndex: number,
    done: (outcome: FetchedDatabase | Error) => void,
  ): () => void;
}

export interface FetchedDatabase {
  readonly path: string;
  readonly metadata: SnapshotMetadata;
  /**
   * A saved copy of the sending member's in-memory key index, if the member sent one. The copy is not guaranteed to
   * match the downloaded database.
   */
  readonly checkpoint?: Uint8Array | undefined;
}

export const FrameKind = {
  Hello: 1,
  Follow: 2,
  Progress: 3,
  Read: 4,
  Proposals: 5,
  Standing: 6,
  Entries: 7,
  ReadIndex: 8,
  QuorumRead: 9,
  QuorumReadResponse: 10,
} as const;
export type FrameKind = (typeof FrameKind)[keyof typeof FrameKind];

/** A stream is closed after this many election timeouts without incoming data. */
export const SILENT_ELECTIONS_MAX = 10;
/** The default flow-control limits. The window allows 80 MB/s at a round-trip time of 50 ms. */
export const STREAM_LIMITS: ReplicationStreamLimits = {
  windowBytes: 4 * 1024 * 1024,
  confirmedBytes: 128 * 1024,
  frameBytes: 1024 * 1024,
};
const FRAME_BYTES_LEAST = 256;

/** Returns the keepalive interval in ticks: each end sends a message four times per election timeout. */
export function keepaliveTicksOf(electionTicks: number): number {
  return Math.max(1, Math.floor(electionTicks / 4));
}

/**
 * Returns how many bytes of the flow-control window a frame of entries uses. Both ends count the same way. A small
 * frame is charged a minimum size, which limits the number of frames in flight.
 */
export function windowBytesOf(frame: Uint8Array): number {
  return Math.max(FRAME_BYTES_LEAST, frame.length);
}

export function frameOf<T extends object>(kind: FrameKind, type: MessageType<T>, message: Init<T>): Uint8Array {
  return Buffer.concat([Buffer.of(kind), type.encode(message)]);
}

export function raftFrameOf(kind: FrameKind, message: Message): Uint8Array {
  const frame = Buffer.allocUnsafe(1 + messageSizeBytes(message));
  frame[0] = kind;
  writeMessage(message, frame, 1);
  return frame;
}

/** True if the error was caused by a frame with malformed content. */
export function isMalformed(error: unknown): error is Error {
  return error instanceof MalformedMessage || error instanceof MalformedWire || error instanceof InexactInteger;
}

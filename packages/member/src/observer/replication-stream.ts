/**
 * The line between an observer and a member. An observer dials one to every member, and nobody dials an observer.
 *
 *   observer (upstream.ts)                              member (replication-sender.ts)
 *     Hello      who it is, where its log ends   ──▶
 *                                                ◀──  Standing    leader, term, which entries it can send
 *     Follow     from here on                    ──▶                                        (one member: the source)
 *                                                ◀──  Entries     applied there, and so committed
 *     Progress   stored and applied so far       ──▶
 *     Read       for all reads that wait         ──▶                                        (the leader, if it has a line)
 *                                                ◀──  ReadIndex
 *     Proposals  to enter the log in this term   ──▶                                        (the same)
 *
 * A frame is one byte for its kind, and a message of api/src/messages/observing.ts or of raft. Frames of unknown kinds are skipped.
 * server/src/peers/observer-streams.ts carries frames over the peer port; tests and the simulator have lines of their own.
 *
 * Invariants:
 *  - frames arrive whole, once and in order, until the line ends;
 *  - a line never calls its owner from within a call by the owner, nor after `close`.
 */
import type { Init, MessageType } from "@quorate/api/messages";
import { InexactInteger, MalformedMessage as MalformedWire } from "@quorate/protobuf";
import { MalformedMessage, type Message, messageSizeBytes, type SnapshotMetadata, writeMessage } from "@quorate/raft";
import type { ReplicationStreamLimits } from "../member-options.ts";

export interface ReplicationStream {
  /** Sends the frame with the next {@link flush} at the latest. The frame must not change any more. */
  send(frame: Uint8Array): void;
  flush(): void;
  /** Bytes that were given to {@link send} and have not left this process. */
  readonly waitingBytes: number;
  close(): void;
}

export interface ReplicationStreamListener {
  /** The frame is transferred. */
  received(frame: Uint8Array): void;
  /** A part of a frame has come: the other end is alive, however long the frame takes. */
  arriving(): void;
  /** The line has ended, or has not come about. `why` is for people. */
  closed(why: string): void;
}

/** How an observer reaches members. */
export interface UpstreamLink {
  /** Peer URLs, one for each member, to try while no member of the observer's own list answers. */
  readonly seeds: readonly string[];
  /** Opens a line to the member at one of these peer URLs. Frames may be sent at once. */
  dial(urls: readonly string[], listener: ReplicationStreamListener): ReplicationStream;
  /**
   * Fetches that member's whole database, which has applied `leastIndex`, into a file that belongs to the caller. Calls back once, and
   * never synchronously. The result ends the transfer, which then fails.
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
  /** The member's checkpoint of the key index, which need not fit the database. Default: none. */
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
} as const;
export type FrameKind = (typeof FrameKind)[keyof typeof FrameKind];

/** A line on which nothing has come for so many election timeouts is closed. */
export const SILENT_ELECTIONS_MAX = 10;
/** The window is enough for 80 MB/s at a round trip of 50 ms. */
export const STREAM_LIMITS: ReplicationStreamLimits = {
  windowBytes: 4 * 1024 * 1024,
  confirmedBytes: 128 * 1024,
  frameBytes: 1024 * 1024,
};
const FRAME_BYTES_LEAST = 256;

/** Each end says something after so many heartbeats, which is four times in an election timeout. */
export function keepaliveTicksOf(electionTicks: number): number {
  return Math.max(1, Math.floor(electionTicks / 4));
}

/** How much of the window a frame of entries takes. Both ends count alike; the least size limits the number of frames. */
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

/** Whether reading a frame has failed for what the frame holds. */
export function isMalformed(error: unknown): error is Error {
  return error instanceof MalformedMessage || error instanceof MalformedWire || error instanceof InexactInteger;
}

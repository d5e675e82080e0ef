/** How much other members can make us keep, and how long they can make us wait. Where etcd has a limit, it is etcd's. */
import { ENTRY_BYTES_MAX } from "@quorate/wal";

/**
 * How long a connection between members may stand still before it counts as dead: --raft-read-timeout and
 * --raft-write-timeout. All members should have the same values, because the writer of a stream derives the interval of
 * its heartbeats from its own read timeout.
 */
export interface LinkTimeouts {
  /** The longest silence while reading; in it the other side sends three heartbeats. */
  readonly readMs: number;
  /** The longest time in which the other side takes nothing of what we write. */
  readonly writeMs: number;
}

/** The interval of a stream's heartbeats. */
export function linkHeartbeatMs({ readMs }: LinkTimeouts): number {
  return readMs / 3;
}

/** A stream reader dials at most this often. */
export const DIAL_INTERVAL_MS = 100;
/** And this often at a member that says we were removed, while the others do not agree. */
export const REMOVED_INTERVAL_MS = 5_000;
/** Added to the election timeout: how long a connection may take to come about. */
export const DIAL_EXTRA_MS = 1_000;
/** A TLS handshake may take this much on top of the dial; etcd's limit. */
export const TLS_HANDSHAKE_MS = 10_000;

/** Messages waiting for one stream. */
export const STREAM_QUEUE_MESSAGES = 4096;
/** Bytes of the messages waiting for one stream. Most are shared with the log, so a slow follower costs less than this. */
export const STREAM_QUEUE_BYTES: number = 64 * 1024 * 1024;
/** Encoded bytes of one write: what a busy leader gathers in a turn, and the most that a stream holds as a copy. */
export const STREAM_WRITE_BYTES: number = 1024 * 1024;
/** The data of an entry this large is sent from where it is, instead of being copied for every member. */
export const LARGE_ENTRY_BYTES: number = STREAM_WRITE_BYTES;
/** No further message is encoded while the socket still has this much to send. */
export const STREAM_BACKLOG_BYTES: number = 2 * STREAM_WRITE_BYTES;

/** Messages waiting to be posted to one peer, and how many are posted at once. */
export const PIPELINE_QUEUE_MESSAGES = 64;
export const PIPELINE_CONNECTIONS = 4;
/** How long a posted message waits for its answer. etcd waits for ever, so that a lost answer occupies a connection. */
export const PIPELINE_RESPONSE_TIMEOUT_MS = 10_000;
/** etcd closes connections that were idle for 5 s; a request that crosses with that close is lost. */
export const IDLE_CONNECTION_MS = 3_500;

/**
 * One framed message: 512 MiB, etcd's limit, and also the log's limit for an entry, so that the log can take whatever
 * arrives. Memory grows with the bytes that have arrived, not with the length that a frame claims.
 */
export const MESSAGE_BYTES: number = ENTRY_BYTES_MAX;
/** A message posted alone. It is held whole while it arrives, and anyone who knows the cluster id can post one. */
export const POSTED_MESSAGE_BYTES: number = 64 * 1024 * 1024;
/** All posted messages that are being read at one time; further ones are answered with 503. */
export const POSTED_BYTES: number = 4 * POSTED_MESSAGE_BYTES;
/** The message before the file in a snapshot's body; etcd's limit. A false length must not make us allocate more. */
export const SNAPSHOT_ENVELOPE_BYTES: number = 64 * 1024 * 1024;
/** The body of a request about leases or hashes; etcd's limit. */
export const SMALL_BODY_BYTES: number = 64 * 1024;

/** Snapshots being sent at one time, each to another member. */
export const OUTGOING_SNAPSHOTS = 16;
/** Snapshots being received at one time. Only a leader sends them, so more than one or two are an accident. */
export const INCOMING_SNAPSHOTS = 4;
/** How long the answer to a snapshot may take after its last byte: the receiver makes a database of the file first. */
export const SNAPSHOT_RESPONSE_TIMEOUT_MS = 300_000;
/** Bytes read from the file at once. */
export const SNAPSHOT_CHUNK_BYTES: number = 256 * 1024;
/** Bytes written to the file at once. */
export const SNAPSHOT_PIECE_BYTES: number = 1024 * 1024;
/** The most chunks that gather for such a write, because a chunk costs memory however few its bytes. */
export const SNAPSHOT_PIECE_CHUNKS = 1024;
/** An observer keeps a checkpoint in memory and reads it within one turn. This is enough for some four million short keys. */
export const CHECKPOINT_BYTES: number = 256 * 1024 * 1024;
export const CHECKPOINT_IDLE_TIMEOUT_MS = 5_000;

/** Senders that are no members and have told us their URLs, so that we can answer them. */
export const REMOTES = 128;

export const PROBE_INTERVAL_MS = 4_000;
/** An unhealthy member is logged at most this often. */
export const PROBE_WARN_MS = 5_000;
/** Clocks of two members that differ by more are logged. */
export const CLOCK_DRIFT_MS = 1_000;

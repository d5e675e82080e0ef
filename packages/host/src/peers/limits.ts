/** Memory limits and timeouts of the peer transport. Where etcd has a corresponding limit, the value is etcd's. */
import { ENTRY_BYTES_MAX } from "@quorate/wal";

/**
 * How long a connection between members may be idle before it is considered dead: --raft-read-timeout and
 * --raft-write-timeout. All members should use the same values, because a stream's writer derives its heartbeat
 * interval from its own read timeout.
 */
export interface LinkTimeouts {
  /** The idle timeout for reads. The peer sends three heartbeats within this time. */
  readonly readMs: number;
  /** A write times out if the peer accepts no bytes for this long. */
  readonly writeMs: number;
}

/** The interval of a stream's heartbeats. */
export function linkHeartbeatMs({ readMs }: LinkTimeouts): number {
  return readMs / 3;
}

/**
 * After this long without a write, a stream's writer assumes that the reader has timed out. It is less than the
 * read timeout, because the next message takes time to arrive.
 */
export function linkPauseMs({ readMs }: LinkTimeouts): number {
  return 0.9 * readMs;
}

/** The minimum interval between two connection attempts for a peer's Raft message stream. */
export const DIAL_INTERVAL_MS = 100;
/**
 * The interval between connection attempts to a peer that claims this member was removed from the cluster, while the
 * other peers do not claim that.
 */
export const REMOVED_INTERVAL_MS = 5_000;
/** The connect timeout is the election timeout plus this value. */
export const DIAL_EXTRA_MS = 1_000;
/** The TLS handshake timeout, in addition to the connect timeout. This is etcd's limit. */
export const TLS_HANDSHAKE_MS = 10_000;

/** The maximum number of messages queued for one stream. */
export const STREAM_QUEUE_MESSAGES = 4096;
/**
 * The maximum total size of the Raft messages queued for one stream. Most of that memory is shared with the Raft log,
 * so a slow follower uses less additional memory than this.
 */
export const STREAM_QUEUE_BYTES: number = 64 * 1024 * 1024;
/**
 * The maximum size of one write of encoded Raft messages to a stream. It is about what a busy leader produces per
 * event-loop turn, and bounds the message bytes that a stream copies at a time.
 */
export const STREAM_WRITE_BYTES: number = 1024 * 1024;
/** Entries of at least this size are sent without copying their data for each peer. */
export const LARGE_ENTRY_BYTES: number = STREAM_WRITE_BYTES;
/** A stream stops encoding queued Raft messages while its socket has this many unsent bytes. */
export const STREAM_BACKLOG_BYTES: number = 2 * STREAM_WRITE_BYTES;

/**
 * PIPELINE_QUEUE_MESSAGES is the maximum number of messages queued for one peer's pipeline. PIPELINE_CONNECTIONS is the
 * maximum number of that pipeline's concurrent POST requests.
 */
export const PIPELINE_QUEUE_MESSAGES = 64;
export const PIPELINE_CONNECTIONS = 4;
/**
 * The queue length up to which a pipeline still takes forwarded proposals and ReadIndex requests, for which clients
 * wait. After a pause, the responses to the heartbeats that have piled up fill PIPELINE_QUEUE_MESSAGES at once.
 */
export const PIPELINE_QUEUE_REQUESTS: number = 4 * PIPELINE_QUEUE_MESSAGES;
/**
 * The response timeout for a Raft message sent as a POST request. etcd has no such timeout, so in etcd a lost response
 * blocks a connection forever.
 */
export const PIPELINE_RESPONSE_TIMEOUT_MS = 10_000;
/** The maximum number of concurrent renewal requests to the leader, each on a keep-alive connection. */
export const RENEWAL_CONNECTIONS = 16;
/**
 * The idle timeout of pooled connections to a peer. It is longer than the 4 s between two probes, and shorter than the
 * 5 s after which etcd closes idle connections, because a request that races with etcd's close is lost.
 */
export const IDLE_CONNECTION_MS = 4_500;

/**
 * The maximum size of a framed message: 512 MiB. This is etcd's limit and also the WAL's limit for an entry, so the WAL
 * can store whatever arrives. Memory use grows with the bytes received, not with the length that a frame declares.
 */
export const MESSAGE_BYTES: number = ENTRY_BYTES_MAX;
/**
 * The maximum size of a message sent by a single POST. The limit is needed because the receiver buffers the whole
 * message, and anyone who knows the cluster ID can send such a message.
 */
export const POSTED_MESSAGE_BYTES: number = 64 * 1024 * 1024;
/**
 * The maximum total size of the POST /raft request bodies that are being read concurrently. Further requests get status
 * 503.
 */
export const POSTED_BYTES: number = 4 * POSTED_MESSAGE_BYTES;
/**
 * The maximum size of the message that precedes the file in a snapshot body. This is etcd's limit; it bounds the
 * allocation for a forged length.
 */
export const SNAPSHOT_ENVELOPE_BYTES: number = 64 * 1024 * 1024;
/** The maximum body size of a lease or hash request. This is etcd's limit. */
export const SMALL_BODY_BYTES: number = 64 * 1024;
/** The maximum size of a cluster's summary, which callers without a certificate may send. */
export const SUMMARY_BYTES = 2048;

/** The maximum number of concurrent outgoing snapshots, each to a different member. */
export const OUTGOING_SNAPSHOTS = 16;
/**
 * The maximum number of concurrent incoming snapshots. Only a leader sends snapshots, so more than one or two are
 * unexpected.
 */
export const INCOMING_SNAPSHOTS = 4;
/**
 * The response timeout after a snapshot's last byte. It is long because the receiver first builds a database from the
 * file.
 */
export const SNAPSHOT_RESPONSE_TIMEOUT_MS = 300_000;
/** The size of each read from a snapshot file. */
export const SNAPSHOT_CHUNK_BYTES: number = 256 * 1024;
/** The size of each write to a snapshot file. */
export const SNAPSHOT_PIECE_BYTES: number = 1024 * 1024;
/**
 * The maximum number of chunks buffered for one write, because each chunk has a memory overhead, however small it is.
 */
export const SNAPSHOT_PIECE_CHUNKS = 1024;
/**
 * The maximum size of a downloaded key index checkpoint (a saved copy of a member's in-memory key index). The receiver
 * holds it in memory and parses it without yielding to the event loop. The limit is enough for about four million short
 * keys.
 */
export const CHECKPOINT_BYTES: number = 256 * 1024 * 1024;
/** A downloaded checkpoint and the key index that is loaded from it take up to this multiple of its size. */
export const CHECKPOINT_MEMORY_FACTOR = 4;
export const CHECKPOINT_IDLE_TIMEOUT_MS = 5_000;

/**
 * The maximum number of remotes. A remote is a sender that is not in our member list, but has sent its URLs so that we
 * can reply.
 */
export const REMOTES = 128;

/** The minimum interval between warnings about an unhealthy peer. */
export const PROBE_WARN_MS = 5_000;
/** A warning is logged if the clocks of two members differ by more than this. */
export const CLOCK_DRIFT_MS = 1_000;

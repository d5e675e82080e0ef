/**
 * The byte limits of the queues that requests and responses pass through. Each is a share of the member's memory, up to
 * a size beyond which a longer queue gains nothing.
 *
 *   incomplete ─▶ pending ─▶ (forwarded ─▶) uncommitted ─▶ unflushed ─▶ kept for followers
 *
 * The later queues hold the same entries of the Raft log, so their shares overlap. The rest of the memory is for
 * copies, garbage and the key index.
 */
export interface QueueLimits {
  /** Partially received requests. gRPC has this much, and so have the HTTP front ends together. */
  readonly incompleteBytes: number;
  /** Reads that wait for a ReadIndex round. */
  readonly confirmingBytes: number;
  /** Reads that wait for their share of an event-loop turn. */
  readonly scheduledBytes: number;
  /**
   * The clients' writes that are not yet applied, which is also all that a follower buffers for its connection to the
   * leader. It is below `uncommittedBytes`, so that a client gets an error instead of waiting.
   */
  readonly pendingBytes: number;
  /**
   * Forwarded proposals that the leader buffers while database flushes lag or a long-running entry is applied. It is
   * below `uncommittedBytes`, so that Raft accepts them afterwards.
   */
  readonly forwardedBytes: number;
  /** Raft drops proposals while this many bytes of entries are uncommitted. */
  readonly uncommittedBytes: number;
  /** Entries in flight to one follower: enough to saturate a fast network, and little enough to resend. */
  readonly inflightBytes: number;
  /** State that is applied but not yet flushed. Beyond it, no entries are appended until a flush completes. */
  readonly unflushedBytes: number;
  /** The entries that a leader keeps in memory while a follower is inactive. */
  readonly catchUpBytes: number;
  /** The entries that a leader keeps in memory for followers that are behind. One that needs more gets a snapshot. */
  readonly neededBytes: number;
  /** Responses that clients have not read yet. */
  readonly unsentBytes: number;
}

const MIB = 1024 * 1024;
/** About what a busy member uses apart from its queues: code, threads, caches and young garbage. */
const BASE_BYTES = 256 * MIB;
/** Each queue has room for a few requests of the default maximum size, however little memory there is. */
const QUEUE_BYTES_MIN = 8 * MIB;

/** Returns the limits for a member that may use `memoryBytes` in all. */
export function queueLimitsFor(memoryBytes: number): QueueLimits {
  const share = (divisor: number, mebibytesMax: number): number =>
    Math.min(Math.max(Math.floor((memoryBytes - BASE_BYTES) / divisor), QUEUE_BYTES_MIN), mebibytesMax * MIB);
  const pendingBytes = share(8, 192);
  return {
    incompleteBytes: share(6, 512),
    confirmingBytes: share(8, 512),
    scheduledBytes: share(8, 64),
    pendingBytes,
    // With equal members, a leader has room for all that two followers forward, up to the largest sizes.
    forwardedBytes: Math.min(2 * pendingBytes, 64 * MIB),
    uncommittedBytes: Math.min(3 * pendingBytes, 256 * MIB),
    inflightBytes: share(8, 64),
    unflushedBytes: share(12, 64),
    catchUpBytes: share(8, 64),
    neededBytes: Math.min(4 * pendingBytes, 256 * MIB),
    // One response may need all of it, so the least memory must leave more than the other queues get.
    unsentBytes: Math.min(Math.floor(memoryBytes / 4), 1024 * MIB),
  };
}

/** The limits of a member with plenty of memory. */
export const FULL_QUEUE_LIMITS: QueueLimits = queueLimitsFor(Number.POSITIVE_INFINITY);

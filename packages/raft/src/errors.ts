/**
 * The errors that Raft throws for rejected input. Each class has a literal `kind`, which the server maps to a client
 * status. An invariant violation throws `BrokenInvariant` (packages/platform) instead, which terminates the process.
 */
import { BrokenInvariant } from "@quorate/platform";
import type { Index, NodeId } from "./types.ts";

/**
 * Thrown when this node's Raft log has lost entries that the node had acknowledged. The loss is detected when the
 * leader sends a commit index beyond the end of the log, or relies on an entry that differs from the one in the log.
 */
export class LogRollbackDetected extends BrokenInvariant {
  constructor() {
    super("a commit index beyond the log: was the log truncated, corrupted or lost?");
  }
}

/**
 * The error for a leader that lacks entries that are committed on this node. This is possible only if a voter lost
 * entries or votes before it elected that leader, for example through a disk rollback.
 */
export class HistoryDiverged extends Error {
  readonly kind = "HistoryDiverged";
  constructor(leader: NodeId, term: number, committed: number) {
    super(
      `this member holds committed entries that the leader lacks (commit index ${committed}; leader ${leader.toString(16)} of term ${term})`,
    );
    this.name = "HistoryDiverged";
  }
}

/** Why a proposal never entered the log. */
export type DropReason =
  | "no leader is known"
  | "forwarding is disabled"
  | "meant for another leader"
  | "this leader was removed"
  | "this leader must stay"
  | "leadership is being transferred"
  | "too many uncommitted bytes";

/** This node dropped the proposal without appending or forwarding it, so the caller may safely retry. */
export class ProposalDropped extends Error {
  readonly kind = "ProposalDropped";
  readonly reason: DropReason;
  constructor(reason: DropReason) {
    super("raft proposal dropped");
    this.name = "ProposalDropped";
    this.reason = reason;
  }
}

/** A peer sent a message of a type that a node may only send to itself. */
export class LocalMessageFromPeer extends Error {
  readonly kind = "LocalMessageFromPeer";
  constructor() {
    super("raft: cannot step raft local message");
    this.name = "LocalMessageFromPeer";
  }
}

/** A response came from a node that is not, or no longer, in the configuration. */
export class UnknownPeer extends Error {
  readonly kind = "UnknownPeer";
  readonly from: NodeId;
  constructor(from: NodeId) {
    super("raft: cannot step as peer not found");
    this.name = "UnknownPeer";
    this.from = from;
  }
}

/** Thrown for bytes or a message that no correct peer sends. The node's state is unchanged. */
export class MalformedMessage extends Error {
  readonly kind = "MalformedMessage";
  constructor(detail: string, options?: ErrorOptions) {
    super(`raft: malformed message: ${detail}`, options);
    this.name = "MalformedMessage";
  }
}

/**
 * Thrown on the leader when a follower acknowledges a commit index beyond the end of the leader's log, which means that
 * the leader lacks committed entries. A follower reports the same situation as {@link HistoryDiverged}.
 */
export class FollowerAhead extends MalformedMessage {
  constructor() {
    super("");
    this.message = "raft: a follower has committed entries beyond the leader's log";
  }
}

/** A setting (config.ts) outside its limits, found when a node is constructed. */
export class InvalidConfig extends Error {
  readonly kind = "InvalidConfig";
  constructor(detail: string) {
    super(`raft: invalid config: ${detail}`);
    this.name = "InvalidConfig";
  }
}

/** A configuration change that would lead to an unsafe configuration. The message is etcd's. */
export class InvalidConfChange extends Error {
  readonly kind = "InvalidConfChange";
  constructor(detail: string) {
    super(detail);
    this.name = "InvalidConfChange";
  }
}

/** The requested index has been compacted out of the Raft log. */
export class Compacted extends Error {
  readonly kind = "Compacted";
  readonly index: Index;
  constructor(index: Index) {
    super("requested index is unavailable due to compaction");
    this.name = "Compacted";
    this.index = index;
  }
}

/** Thrown for a snapshot that is not newer than the snapshot that the log storage already holds. */
export class SnapshotOutOfDate extends Error {
  readonly kind = "SnapshotOutOfDate";
  readonly index: Index;
  constructor(index: Index) {
    super("requested index is older than the existing snapshot");
    this.name = "SnapshotOutOfDate";
    this.index = index;
  }
}

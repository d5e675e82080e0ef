/**
 * The errors that consensus throws for input it refuses. Each class has a literal `kind`, from which the server chooses the
 * status it answers a client with. A broken invariant is none of these but `BrokenInvariant` (packages/platform), which ends
 * the process.
 */
import { BrokenInvariant } from "@quorate/platform";
import type { Index, NodeId } from "./types.ts";

/** The leader counts on entries that this node has confirmed, and its log does not have them. */
export class LogRollbackDetected extends BrokenInvariant {
  constructor() {
    super("a commit index beyond the log: was the log truncated, corrupted or lost?");
  }
}

/**
 * The leader lacks entries that are committed on this node. Only a voter that has lost entries or votes, as by a revert of its disk,
 * can have elected such a leader.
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
  | "leadership is being transferred"
  | "too many uncommitted bytes";

/** The proposal was not appended anywhere by this node and never will be; the caller may try again. */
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

/** Bytes or a message that no correct peer sends. It changed nothing. */
export class MalformedMessage extends Error {
  readonly kind = "MalformedMessage";
  constructor(detail: string, options?: ErrorOptions) {
    super(`raft: malformed message: ${detail}`, options);
    this.name = "MalformedMessage";
  }
}

/** The leader's side of {@link HistoryDiverged}: a follower acknowledges its commit index, which is beyond the leader's log. */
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

/** The log no longer reaches back to the index asked for. */
export class Compacted extends Error {
  readonly kind = "Compacted";
  readonly index: Index;
  constructor(index: Index) {
    super("requested index is unavailable due to compaction");
    this.name = "Compacted";
    this.index = index;
  }
}

/** A snapshot older than the one already held. */
export class SnapshotOutOfDate extends Error {
  readonly kind = "SnapshotOutOfDate";
  readonly index: Index;
  constructor(index: Index) {
    super("requested index is older than the existing snapshot");
    this.name = "SnapshotOutOfDate";
    this.index = index;
  }
}

/**
 * The actions that the state machine (state-machine.ts) can request, and the events that it receives. supervisor.ts
 * passes the actions to a host (the real or simulated server process), and passes the events back.
 */
import type { Inspection } from "../directory/inspect.ts";
import type { Marker } from "../directory/layout.ts";
import type { StagedKind } from "../directory/staging.ts";

/** Why a member's files are unusable; "damaged" means corrupt. The quarantine directory is named after the cause. */
export type RejoinCause = "cloned" | "damaged" | "superseded" | "removed";
/** "diverged": an observer's history differs from its cluster's. */
export type ResyncCause = RejoinCause | "diverged";

export interface Resync {
  readonly cause: ResyncCause;
  /** The cause as a sentence for the log. */
  readonly why: string;
}

export type Action =
  /**
   * Replace the member's files with the staged directory. A directory staged by a rescue is not used if the old cluster
   * has regained its quorum.
   */
  | { readonly kind: "adopt"; readonly staged: StagedKind }
  /** Convert etcd's files to Quorate's format in place. If the conversion is rejected, nothing has changed. */
  | { readonly kind: "convert" }
  /** Complete an interrupted conversion, of either direction, or undo it if it was not committed. */
  | { readonly kind: "finishConversion" }
  /** Complete a database repair that a crash has interrupted. */
  | { readonly kind: "finishRepair" }
  | { readonly kind: "open" }
  /** Run the opened member until it is interrupted. It does not stop for a repair during the first `repairDelayMs`. */
  | { readonly kind: "serve"; readonly repairDelayMs: number }
  /** Stop the member and release its files. */
  | { readonly kind: "close" }
  /**
   * Fetch an intact database from another member. `error` is why the member cannot serve with its own corrupt database;
   * null if it can.
   */
  | { readonly kind: "repair"; readonly error: Error | null }
  /** Stage an empty WAL with the identity under which a new cluster expects this member. */
  | { readonly kind: "follow"; readonly clusterId: bigint; readonly memberId: bigint }
  | { readonly kind: "mark"; readonly marker: Marker; readonly text: string }
  /**
   * If the cluster admits a new member at this address, close the current member and quarantine its files. Otherwise
   * change nothing.
   */
  | { readonly kind: "rejoin"; readonly cause: RejoinCause; readonly error: Error | null }
  /**
   * If another cluster admits this member, which is the only member of its current cluster, quarantine the member's
   * files. Otherwise change nothing.
   *
   * `error` is why a start with the other cluster's join token has failed. `error` is null if the switch was requested
   * by a marker file, which is deleted whether or not the switch succeeds.
   */
  | { readonly kind: "switchCluster"; readonly error: Error | null }
  /**
   * Notify the other members that this member has diverged, or that its writes have been merged. The outcome is
   * "declined" if this member has been removed from the cluster.
   */
  | { readonly kind: "announce"; readonly isMerged: boolean }
  /**
   * Wait for `delayMs`, and respond to health probes meanwhile. `why` is a log message that says what the member waits
   * for.
   */
  | { readonly kind: "wait"; readonly delayMs: number; readonly why: string }
  /** Quarantine an observer's files, so that it starts empty. */
  | ({ readonly kind: "resync" } & Resync)
  /** Delete the data directory, which this process has created and which has no member. */
  | { readonly kind: "discard" }
  | { readonly kind: "exit"; readonly exit: Exit };

/** Why the process should exit. The member may still be open. */
export type Exit =
  /** The supervisor was asked to stop. */
  | { readonly kind: "stopped" }
  | { readonly kind: "removed" }
  | { readonly kind: "superseded"; readonly text: string }
  /** The member cannot be opened, and its cluster does not admit a new member to replace it. */
  | { readonly kind: "cannotRejoin"; readonly cause: RejoinCause; readonly error: Error }
  | { readonly kind: "failed"; readonly error: Error };

/** A notification from a member of a recovered cluster that it has replaced this member's cluster. */
export interface Superseded {
  readonly kind: "superseded";
  readonly by: "rescue" | "restore";
  /** The Unix time (ms) of the rescue or restore. */
  readonly atMs: number;
  /** The peer URL of the member that sent the notification. */
  readonly peerUrl: string;
  /** The hexadecimal ID of the new cluster. */
  readonly clusterId: string;
  /**
   * The hexadecimal ID under which the new cluster expects this member; null if the new cluster does not include this
   * member.
   */
  readonly memberId: string | null;
}

/** Why a running member cannot continue. */
export type Interruption =
  /**
   * The data directory contains a staged directory that is waiting to replace the member's files, or a request to
   * switch clusters.
   */
  | { readonly kind: "staged" }
  /** The member's database is corrupt, and another member offers an intact one. */
  | { readonly kind: "repairOffered" }
  /** The member cannot serve with its corrupt database. */
  | { readonly kind: "halted"; readonly error: Error }
  /** The member's WAL lacks entries that it has acknowledged to the leader. It has stopped all work. */
  | { readonly kind: "rolledBack" }
  /**
   * The member holds committed entries that the leader lacks, and has stopped all work. `text` is the evidence, as a
   * sentence.
   */
  | { readonly kind: "diverged"; readonly text: string }
  /** An observer's data is unusable, so it must resync. */
  | ({ readonly kind: "obsolete" } & Resync)
  | { readonly kind: "removed" }
  /** The data directory is a clone of a member that runs elsewhere. `text` says where, as a sentence. */
  | { readonly kind: "duplicate"; readonly text: string }
  /**
   * A competing recovery of the same cluster has won over this member's history (identity/history.ts). `text` is a
   * sentence that names the winner.
   */
  | { readonly kind: "historyReplaced"; readonly text: string }
  | Superseded;

/** The result of an action. */
export type Outcome =
  | { readonly kind: "done" }
  /** A `repair`, `rejoin`, `switchCluster` or `announce` was not possible, and has changed nothing. */
  | { readonly kind: "declined" }
  /** A `rejoin` has changed nothing, and will be possible once the other members have a leader. */
  | { readonly kind: "leaderless" }
  /** The action `serve` was interrupted. `hasServed` is true if the member had begun to serve clients. */
  | { readonly kind: "interrupted"; readonly interruption: Interruption; readonly hasServed: boolean }
  | { readonly kind: "failed"; readonly error: Error };

/**
 * An input to the state machine: the outcome of the last action, and the data directory's contents after that action.
 * The first event of a process has the outcome "done".
 */
export interface Event {
  readonly outcome: Outcome;
  readonly directory: Inspection;
}

/** What the state machine (state-machine.ts) can ask for, and what it is told. supervisor.ts passes both between it and a host. */
import type { Inspection } from "../directory/inspect.ts";
import type { Marker } from "../directory/layout.ts";
import type { StagedKind } from "../directory/staging.ts";

/** Why a member's files are of no more use. The quarantine directory is named after it. */
export type RejoinCause = "cloned" | "damaged" | "superseded" | "removed";
/** "diverged": an observer's history differs from its cluster's. */
export type ResyncCause = RejoinCause | "diverged";

export interface Resync {
  readonly cause: ResyncCause;
  /** The cause as a sentence for the log. */
  readonly why: string;
}

export type Action =
  /** Replace the member by the staged directory, unless that is a rescue and the old cluster has a quorum again. */
  | { readonly kind: "adopt"; readonly staged: StagedKind }
  /** Convert etcd's files to ours in place. If that is refused, nothing has changed. */
  | { readonly kind: "convert" }
  /** Complete an interrupted conversion, of either direction, or undo it if it was not committed. */
  | { readonly kind: "finishConversion" }
  /** Take the steps of a repair that a crash has left. */
  | { readonly kind: "finishRepair" }
  | { readonly kind: "open" }
  /** Run the opened member until it is interrupted. It does not stop for a repair during the first `repairDelayMs`. */
  | { readonly kind: "serve"; readonly repairDelayMs: number }
  /** Stop the member and release its files. */
  | { readonly kind: "close" }
  /** Fetch an intact database from another member. `error`: why the member cannot serve with its own; null if it can. */
  | { readonly kind: "repair"; readonly error: Error | null }
  /** Stage an empty WAL with the identity under which a new cluster expects this member. */
  | { readonly kind: "follow"; readonly clusterId: bigint; readonly memberId: bigint }
  | { readonly kind: "mark"; readonly marker: Marker; readonly text: string }
  /** If the cluster admits a new member at this address: close the member, and quarantine its files. Otherwise change nothing. */
  | { readonly kind: "rejoin"; readonly cause: RejoinCause; readonly error: Error | null }
  /**
   * If another cluster admits this member, which is the only one of its own: quarantine its files. Otherwise change nothing. `error`: why
   * the start with that cluster's join token has failed; null if the directory holds the request, which is deleted in either case.
   */
  | { readonly kind: "switchCluster"; readonly error: Error | null }
  /** Tell the other members that this one is diverged, or that its writes are merged. Declined if its cluster no longer has it as a member. */
  | { readonly kind: "announce"; readonly isMerged: boolean }
  /** Let this time pass, and answer probes meanwhile. `why`: a sentence for the log that says what the member waits for. */
  | { readonly kind: "wait"; readonly delayMs: number; readonly why: string }
  /** Quarantine an observer's files, so that it starts empty. */
  | ({ readonly kind: "resync" } & Resync)
  /** Delete the data directory, which this process has created and which has no member. */
  | { readonly kind: "discard" }
  | { readonly kind: "exit"; readonly exit: Exit };

/** Why the process should exit. The member may still be open. */
export type Exit =
  /** The supervisor was told to stop. */
  | { readonly kind: "stopped" }
  | { readonly kind: "removed" }
  | { readonly kind: "superseded"; readonly text: string }
  /** The member cannot be opened, and its cluster does not admit a new one in its place. */
  | { readonly kind: "cannotRejoin"; readonly cause: RejoinCause; readonly error: Error }
  | { readonly kind: "failed"; readonly error: Error };

/** What a member of a new cluster has told a member of the cluster that it replaces. */
export interface Superseded {
  readonly kind: "superseded";
  readonly by: "rescue" | "restore";
  /** Unix time. */
  readonly atMs: number;
  /** The member that has told it. */
  readonly peerUrl: string;
  /** The new cluster, hexadecimal. */
  readonly clusterId: string;
  /** The id under which the new cluster expects this member, hexadecimal; null if it does not. */
  readonly memberId: string | null;
}

/** Why a running member cannot go on as it is. */
export type Interruption =
  /** A staged directory, or a request to switch clusters, waits in its data directory. */
  | { readonly kind: "staged" }
  /** Its database is corrupt, and another member offers an intact one. */
  | { readonly kind: "repairOffered" }
  /** It cannot serve with its corrupt database. */
  | { readonly kind: "halted"; readonly error: Error }
  /** The leader counts on entries that this member has acknowledged, and its WAL lacks them. It has stopped all work. */
  | { readonly kind: "rolledBack" }
  /** It holds committed entries that the leader lacks, and has stopped all work. `text`: the proof, as a sentence. */
  | { readonly kind: "diverged"; readonly text: string }
  /** An observer's data is of no more use. */
  | ({ readonly kind: "obsolete" } & Resync)
  | { readonly kind: "removed" }
  /** Its data directory is a copy of a member that runs elsewhere. `text` says where, as a sentence. */
  | { readonly kind: "duplicate"; readonly text: string }
  /** A rival history of its lineage goes on in place of its own (identity/history.ts). `text` says which, as a sentence. */
  | { readonly kind: "historyReplaced"; readonly text: string }
  | Superseded;

/** How an action has ended. */
export type Outcome =
  | { readonly kind: "done" }
  /** A `repair`, `rejoin`, `switchCluster` or `announce` was not possible, and has changed nothing. */
  | { readonly kind: "declined" }
  /** A `rejoin` has changed nothing, and will be possible once the other members have a leader. */
  | { readonly kind: "leaderless" }
  /** The action `serve` was interrupted. `hasServed`: the member had been opened to clients. */
  | { readonly kind: "interrupted"; readonly interruption: Interruption; readonly hasServed: boolean }
  | { readonly kind: "failed"; readonly error: Error };

/** The outcome of the last action, and what the data directory holds after it. The first event of a process is "done". */
export interface Event {
  readonly outcome: Outcome;
  readonly directory: Inspection;
}

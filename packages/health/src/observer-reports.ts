/**
 * The parts of health reports that describe observers. An observer supplies its own name, URLs and version, so these
 * values are untrusted.
 */

/** An observer's replication state, as reported by the observer itself. */
export interface ObserverState {
  readonly name: string;
  readonly clientUrls: readonly string[];
  /** The ID of the member that the observer replicates from; null if there is none. */
  readonly source: string | null;
  /**
   * The observer's replication lag: the number of Raft entries that a member applied at least one election timeout ago,
   * and that the observer still lacks.
   */
  readonly entriesBehind: number;
  /** How long the observer has been lagging, or has had no member to replicate from; 0 while it is caught up. */
  readonly behindMs: number;
  /** True while the observer fetches a whole database, because no member's Raft log reaches back far enough. */
  readonly isFetching: boolean;
}

/** An observer's own report about its replication, when it is queried directly. */
export interface UpstreamReport extends ObserverState {
  /** The ID of the history that its data belongs to; absent if it is unknown. */
  readonly historyId?: string;
  /** The observer's replication stream to each member. `problem` is null while the member is responsive. */
  readonly lines: readonly { readonly id: string; readonly name: string; readonly problem: string | null }[];
}

/** The state that an observer last reported to a member. */
export interface SeenObserver extends ObserverState {
  readonly id: string;
  readonly version: string;
  /** The state of the replication stream: "closed" after a clean shutdown, "broken" after any other disconnection. */
  readonly line: "open" | "closed" | "broken";
  /** The time since the observer's last message. */
  readonly silentMs: number;
  readonly appliedIndex: number;
  /** The IDs of the members that the observer cannot reach. */
  readonly unreached: readonly string[];
}

/** An observer that is known only from its requests to a member that does not serve it. Its name is its address. */
export type CallingObserver = Pick<SeenObserver, "appliedIndex" | "clientUrls" | "id" | "name">;

export interface ObserversReport {
  readonly connectedCount: number;
  /**
   * The observers that the member knows. In a report sent over the peer port, the list is truncated to the size limit:
   * see `forPeerPort` in observer-status.ts.
   */
  readonly listed: readonly SeenObserver[];
}

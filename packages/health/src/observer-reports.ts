/** The parts of reports that are about observers. Names, URLs and versions are whatever an observer has sent. */

/** How an observer keeps up, in its own judgement. */
export interface ObserverState {
  readonly name: string;
  readonly clientUrls: readonly string[];
  /** The member whose entries it follows; null: none. */
  readonly source: string | null;
  /** Entries that it lacks although a member had applied them an election timeout ago. */
  readonly entriesBehind: number;
  /** For how long it has been behind or without a source; 0 while it keeps up. */
  readonly behindMs: number;
  /** It fetches a whole database, because no member's log reaches back far enough. */
  readonly isFetching: boolean;
}

/** What an observer says of itself when it is asked. */
export interface UpstreamReport extends ObserverState {
  /** One for each member. `problem` is null while the member is heard. */
  readonly lines: readonly { readonly id: string; readonly name: string; readonly problem: string | null }[];
}

/** What an observer has last told a member. */
export interface SeenObserver extends ObserverState {
  readonly id: string;
  readonly version: string;
  /** "closed": the line has ended after a goodbye. "broken": it has ended without one. */
  readonly line: "open" | "closed" | "broken";
  /** The time since its last word. */
  readonly silentMs: number;
  readonly appliedIndex: number;
  /** The members that it does not hear. */
  readonly unreached: readonly string[];
}

export interface ObserversReport {
  readonly connectedCount: number;
  /** On the peer port only as many as fit: see `forPeerPort` in observer-status.ts. */
  readonly listed: readonly SeenObserver[];
}

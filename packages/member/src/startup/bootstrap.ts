/**
 * The entries by which a cluster begins, and the identity that a member's first log is made from: its own id, its cluster's id, and
 * the other members. lifecycle/src/bootstrap/discover-cluster.ts finds it out; open-member.ts writes the log.
 *
 *   new        the log begins with one committed entry that adds each member, the same on all members
 *   join       the log begins empty: the leader sends its contents, as entries or as a snapshot
 *   observer   the same, but it is none of the members, and asks one of them (observer/upstream.ts)
 *
 * force-new-cluster.ts has one more way to begin: a member that is left of a cluster goes on alone.
 */
import { ascending, encodeChange, type Member } from "@quorate/membership";
import { Entry, EntryType, encodeConfChange, type HardState, index, NO_NODE, term } from "@quorate/raft";

export interface Bootstrap {
  readonly kind: "new" | "join" | "observer";
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /**
   * All members, this one included, by ascending id. new: as configured; join: as the running cluster lists them, so that this
   * member can answer them before the log has told it who they are; observer: the same, without this one.
   */
  readonly members: readonly Member[];
  readonly token: string;
}

/** What a log says of its member from the first moment on. */
export type WalIdentity = Pick<Bootstrap, "kind" | "memberId" | "clusterId">;

/** The configured cluster cannot be begun or joined. The message is one line that tells the operator why. */
export class BootstrapError extends Error {
  readonly kind = "Bootstrap";
  /** What the operator can do about it, in one line. */
  declare readonly advice?: string;

  constructor(message: string, options: ErrorOptions & { readonly advice?: string } = {}) {
    super(message, options);
    if (options.advice !== undefined) this.advice = options.advice;
  }
}

/** v3 discovery refused this member. A token is good for one cluster, so the operator has to make a new one. */
export class DiscoveryError extends Error {
  readonly kind = "Discovery";
}

/** The entries that begin the log of a new cluster: index 1 to n, term 1, all committed. None for a member that joins one. */
export function bootstrapEntries(bootstrap: Bootstrap): Entry[] {
  if (bootstrap.kind !== "new") return [];
  const members = [...bootstrap.members].sort((a, b) => ascending(a.id, b.id));
  return members.map((member, at) => {
    const change = { id: 0n, ...encodeChange({ kind: "add", member }) };
    return new Entry(EntryType.ConfChange, term(1), index(at + 1), encodeConfChange(change));
  });
}

/** The hard state that goes with {@link bootstrapEntries}. */
export function bootstrapHardState(entries: readonly Entry[]): HardState {
  return { term: term(1), vote: NO_NODE, commit: index(entries.length) };
}

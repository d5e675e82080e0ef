/**
 * The initial entries of a new cluster, and the identity from which a member's first WAL is created: its member ID, its
 * cluster ID and its peers. lifecycle/src/bootstrap/discover-cluster.ts discovers the identity; open-member.ts writes
 * the WAL.
 *
 *   new        the Raft log starts with one committed entry per member, identical on all members
 *   join       the Raft log starts empty, and the leader sends entries or a snapshot
 *   observer   as join, but it is not a member and replicates from one (observer/upstream.ts)
 *
 * force-new-cluster.ts is one more way to start: a surviving member continues as a single-member cluster.
 */
import { ascending, encodeChange, type Member } from "@quorate/membership";
import { Entry, EntryType, encodeConfChange, type HardState, index, NO_NODE, term } from "@quorate/raft";

export interface Bootstrap {
  readonly kind: "new" | "join" | "observer";
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /**
   * The cluster's members, by ascending ID. The source depends on `kind`:
   * - "new": the configuration. The list includes this member.
   * - "join": the running cluster. The list includes this member, and lets it respond to its peers before its Raft log
   *   names them.
   * - "observer": the running cluster. The list does not include the observer itself.
   */
  readonly members: readonly Member[];
  readonly token: string;
}

/** The identity stored in a WAL when it is created. */
export type WalIdentity = Pick<Bootstrap, "kind" | "memberId" | "clusterId">;

/** The configured cluster cannot be bootstrapped or joined. The message is one line that tells the operator why. */
export class BootstrapError extends Error {
  readonly kind = "Bootstrap";
  /** What the operator can do about the error, in one line. */
  declare readonly advice?: string;

  constructor(message: string, options: ErrorOptions & { readonly advice?: string } = {}) {
    super(message, options);
    if (options.advice !== undefined) this.advice = options.advice;
  }
}

/**
 * v3 discovery rejected this member. A discovery token is valid for one cluster, so the operator has to create a new
 * one.
 */
export class DiscoveryError extends Error {
  readonly kind = "Discovery";
}

/** Returns the initial entries of a new cluster: index 1 to n, term 1, all committed. A joining member has none. */
export function bootstrapEntries(bootstrap: Bootstrap): Entry[] {
  if (bootstrap.kind !== "new") return [];
  const members = [...bootstrap.members].sort((a, b) => ascending(a.id, b.id));
  return members.map((member, at) => {
    const change = { id: 0n, ...encodeChange({ kind: "add", member }) };
    return new Entry(EntryType.ConfChange, term(1), index(at + 1), encodeConfChange(change));
  });
}

/** Returns the hard state that matches {@link bootstrapEntries}. */
export function bootstrapHardState(entries: readonly Entry[]): HardState {
  return { term: term(1), vote: NO_NODE, commit: index(entries.length) };
}

/**
 * Decides whether a member whose peer URL differs from the one in its member list has moved, or is a clone. It takes no part in Raft until
 * that is decided. It looks for itself at its old URL, and asks the other members to look too; each answer is a {@link Sighting}.
 *
 * Invariants:
 *  - a member does not move while anybody finds it at another URL;
 *  - the voters that have not found it are so many that an original which is only cut off has no quorum with the remaining voters. If the
 *    operator has confirmed the move, a quorum that includes the moving member is enough.
 */
import type { Member } from "@quorate/membership";
import { assert } from "@quorate/world";

/** What one member has found out about another that claims a new peer URL. */
export type Sighting =
  /** No process answers as that member at any other URL. */
  | { readonly kind: "absent" }
  /** A process answers as that member at `url`. */
  | { readonly kind: "runs"; readonly url: string }
  /** Something accepts connections at `url` and does not say who it is, as a paused or starting member does. */
  | { readonly kind: "unidentified"; readonly url: string }
  /** The member cannot be reached at the new URL. */
  | { readonly kind: "unreachable" };

export interface MoveEvidence {
  readonly memberId: bigint;
  /** The newest member list that is known. */
  readonly members: readonly Pick<Member, "id" | "isLearner">[];
  /** By the id of the member that has looked. The moving member's own sighting must be there. */
  readonly sightings: ReadonlyMap<bigint, Sighting>;
  /** The operator has named the new address in --new-addresses. */
  readonly isConfirmed: boolean;
}

export type MoveDecision =
  | { readonly kind: "move" }
  /** The original runs at `url`. */
  | { readonly kind: "reject"; readonly url: string }
  | { readonly kind: "waitForOldUrl"; readonly url: string }
  /** `count` more of the voters `missing` have to answer. `isQuorum`: a confirmation would end the wait. */
  | {
      readonly kind: "waitForVoters";
      readonly count: number;
      readonly missing: readonly bigint[];
      readonly isQuorum: boolean;
    };

export function decideMove({ memberId, members, sightings, isConfirmed }: MoveEvidence): MoveDecision {
  assert(sightings.has(memberId), "the moving member has looked for itself");
  const all = [...sightings.values()];
  for (const each of all) if (each.kind === "runs") return { kind: "reject", url: each.url };
  for (const each of all) if (each.kind === "unidentified") return { kind: "waitForOldUrl", url: each.url };
  const voters = members.filter(({ isLearner }) => !isLearner).map(({ id }) => id);
  const others = voters.filter((id) => id !== memberId);
  const missing = others.filter((id) => sightings.get(id)?.kind !== "absent");
  const quorum = Math.floor(voters.length / 2) + 1;
  const lackingForQuorum = quorum - (voters.length - missing.length);
  const lackingToExclude = Math.min(voters.length - quorum + 1, others.length) - (others.length - missing.length);
  const count = isConfirmed ? lackingForQuorum : Math.max(lackingForQuorum, lackingToExclude);
  return count > 0 ? { kind: "waitForVoters", count, missing, isQuorum: lackingForQuorum <= 0 } : { kind: "move" };
}

/** What answers at a peer URL. */
export type Occupant =
  | { readonly kind: "nobody" }
  | { readonly kind: "unidentified" }
  /** `peerUrl`: the one that it advertises; null for an earlier release. `isStarted`: it takes part in Raft. */
  | {
      readonly kind: "member";
      readonly clusterId: bigint;
      readonly memberId: bigint;
      readonly peerUrl: string | null;
      readonly isStarted: boolean;
    };

/** A process that says it is this member, at this peer URL. */
export interface Claim {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly peerUrl: string;
}

/** `occupants`: by the member's other URLs. One that advertises the claimed URL is the claimant itself, reached by a second address. */
export function sightingOf(claim: Claim, occupants: ReadonlyMap<string, Occupant>): Sighting {
  for (const [url, occupant] of occupants) {
    if (occupant.kind !== "member" || occupant.peerUrl === claim.peerUrl) continue;
    if (occupant.clusterId === claim.clusterId && occupant.memberId === claim.memberId) return { kind: "runs", url };
  }
  for (const [url, { kind }] of occupants) if (kind === "unidentified") return { kind, url };
  return { kind: "absent" };
}

/**
 * Tells a member where its cluster's founder may come back. The founder is the member that began the cluster alone. If
 * its machine starts with its old flags and an empty disk, it bootstraps the same cluster ID again, and clients that
 * still have its address use that empty store.
 *
 * While the founder is a member, the others find such a cluster when they dial it. After its removal, each member that
 * knew it goes on asking that address for a while (identity-monitor.ts).
 */
import type { Member as ListedMember } from "@quorate/membership";
import { isFounder } from "./history.ts";
import type { Founder } from "./member-identity.ts";

export interface FounderFacts {
  readonly ownId: bigint;
  readonly clusterId: bigint;
  readonly members: readonly ListedMember[];
  readonly wallMs: number;
}

/** Returns what a member must store about the founder now; `known` itself if nothing has changed. */
export function trackFounder(known: Founder | undefined, facts: FounderFacts): Founder | undefined {
  if (known?.leftAtMs !== undefined) return known;

  const { ownId, clusterId, members, wallMs } = facts;
  const peerUrl = members.find(({ id }) => id !== ownId && isFounder(id, clusterId))?.peerUrls[0];
  if (peerUrl === undefined) return known && { ...known, leftAtMs: wallMs };
  return peerUrl === known?.peerUrl ? known : { peerUrl };
}

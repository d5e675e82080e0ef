/**
 * Ends a split: the only member of a cluster leaves it, and joins the cluster that has a member at the same address. Only an operator on
 * the member's machine asks for that, by `quorate cluster rejoin` or by starting it with the other cluster's join token.
 *
 *   request ─▶ the member closes ─▶ the other cluster admits it ─▶ its files are quarantined ─▶ it starts empty, as a learner
 *                                   └─ otherwise nothing changes
 */
import type { Roster } from "../directory/roster.ts";
import { decodeJoinToken } from "./join-token.ts";

/** How the other cluster is found: by its join token, or with etcd's flags by the peer URLs of its members. */
export type SwitchRequest = { readonly token: string } | { readonly peerUrls: readonly string[] };

/** `text`: a join token, or peer URLs with commas between them. Throws BadJoinToken if it is neither. */
export function switchRequestIn(text: string): SwitchRequest {
  const peerUrls = text.split(",").map((each) => each.trim());
  if (peerUrls.every((each) => /^(https?|unixs?):\/\/\S+$/.test(each))) return { peerUrls };
  decodeJoinToken(text);
  return { token: text };
}

/** Why the member of `roster` may not leave its cluster, as a clause; null if it may. `hasOwnCa`: it was started with --address or --join. */
export function switchProblem(roster: Roster | null, request: SwitchRequest, hasOwnCa: boolean): string | null {
  if (roster === null) return "its list of members cannot be read, so it is unknown whether other members need it";
  const others = roster.members.filter(({ id }) => id !== roster.memberId);
  if (others.length > 0) {
    const names = others.map(({ name, peerUrls }) => name || peerUrls[0]).join(", ");
    return `its cluster has other members (${names}), which may need its vote: remove it there first, with "quorate cluster resize"`;
  }
  if ("token" in request === hasOwnCa) return null;
  return hasOwnCa
    ? 'it was started with --address, and the other cluster with etcd\'s flags: stop it, and start it as "quorate cluster replace" says, with another --data-dir'
    : "it was started with etcd's flags, and the other cluster with --address: stop it, and start it with --join TOKEN and another --data-dir";
}

/** What the data of a cluster that is left holds, as an object for "holds". `revision` is null if it cannot be read. */
export function heldText(revision: number | null, { replaces }: Pick<Roster, "replaces">): string {
  if (revision === null) return "an unknown number of changes";
  // A restore or rescue skips revisions.
  if (replaces.length > 0) return `keys up to revision ${revision}`;
  return revision === 1 ? "no change of any key" : `${revision - 1} ${revision === 2 ? "change" : "changes"}`;
}

/**
 * The IDs under which another cluster awaits a new member at one of `ownUrls`; null if none does. `lists`: what its members have answered.
 * An ID that has run has voted, so one list that says so outweighs those of members that lag.
 */
export function awaitedIdentity(
  lists: readonly Pick<Roster, "clusterId" | "members">[],
  own: Pick<Roster, "clusterId">,
  ownUrls: readonly string[],
): Pick<Roster, "clusterId" | "memberId"> | null {
  const here = lists
    .filter(({ clusterId }) => clusterId !== own.clusterId)
    .flatMap(({ clusterId, members }) => members.map((member) => ({ clusterId, ...member })))
    .filter(({ peerUrls }) => peerUrls.some((url) => ownUrls.includes(url)));
  const awaited = here.find(({ id }) => here.every((each) => each.id !== id || each.clientUrls.length === 0));
  return awaited === undefined ? null : { clusterId: awaited.clusterId, memberId: awaited.id };
}

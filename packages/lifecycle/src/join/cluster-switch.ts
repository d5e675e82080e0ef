/**
 * Resolves a split brain: the only member of a cluster leaves that cluster, and joins the other cluster that lists a
 * member at the same address. Only an operator on the member's machine can request this switch, with `quorate cluster
 * rejoin` or by starting the member with the other cluster's join token.
 *
 *   request ─▶ the member closes ─▶ the other cluster admits it ─▶ its files are quarantined ─▶ it starts empty, as a learner
 *                                   └─ otherwise nothing changes
 */
import type { UnmergedWrites } from "@quorate/health";
import { idText } from "@quorate/membership";
import type { CachedMemberList } from "../directory/member-list-cache.ts";
import { UNUSED_VERSION } from "../disaster-recovery/auth-differences.ts";
import type { CopyContents } from "../disaster-recovery/wal-replay.ts";
import { decodeJoinToken } from "./join-token.ts";

/**
 * Identifies the cluster to switch to, by its join token or by its members' peer URLs. Peer URLs are sufficient if this
 * member was started with --join-secret, or with etcd's flags instead of --address or --join.
 */
export type SwitchRequest = { readonly token: string } | { readonly peerUrls: readonly string[] };

/** Parses a join token or a comma-separated list of peer URLs. Throws BadJoinToken if `text` is neither. */
export function switchRequestIn(text: string): SwitchRequest {
  const peerUrls = text.split(",").map((each) => each.trim());
  if (peerUrls.every((each) => /^(https?|unixs?):\/\/\S+$/.test(each))) return { peerUrls };
  decodeJoinToken(text);
  return { token: text };
}

/**
 * Returns why the member may not leave its cluster for another (`cluster rejoin`); null if it may. The text is worded
 * to complete an error message. `hasOwnCa` is true if the member uses the built-in CA (--address or --join).
 * `hasSecret` is true if the member also has --join-secret, with which it can obtain a join token from the other
 * cluster.
 */
export function switchProblem(
  memberList: CachedMemberList | null,
  request: SwitchRequest,
  hasOwnCa: boolean,
  hasSecret = false,
): string | null {
  if (memberList === null) return "its list of members cannot be read, so it is unknown whether other members need it";
  const others = memberList.members.filter(({ id }) => id !== memberList.memberId);
  if (others.length > 0) {
    const names = others.map(({ name, peerUrls }) => name || peerUrls[0]).join(", ");
    return `its cluster has other members (${names}), which may need its vote: remove it there first, with "quorate cluster resize"`;
  }
  if ("token" in request === hasOwnCa || (hasOwnCa && hasSecret)) return null;
  return hasOwnCa
    ? 'it was started with --address and without a join secret, so it needs the join token that "quorate cluster replace" prints on the other cluster. ' +
        "If that cluster runs with etcd's flags, stop this member, and start it as that command says, with another --data-dir"
    : "it was started with etcd's flags, and the other cluster with --address: stop it, and start it with --join TOKEN and another --data-dir";
}

/**
 * Returns a phrase such as "3 changes" that describes the data of the cluster being left, to follow the word "holds" in
 * a message. `revision` is null if the data is unreadable.
 */
export function heldText(revision: number | null, { replaces }: Pick<CachedMemberList, "replaces">): string {
  if (revision === null) return "an unknown number of changes";
  // Disaster recovery makes the revision jump ahead, so in a recovered cluster the revision is not a count of changes.
  if (replaces.length > 0) return `keys up to revision ${revision}`;
  return revision === 1 ? "no change of any key" : `${revision - 1} ${revision === 2 ? "change" : "changes"}`;
}

/**
 * Returns a record of the writes that a member leaves behind in its old data directory when it switches to another
 * cluster; null if there are none. The new cluster reports these writes until an operator has copied them in (`cluster
 * merge`) or dismissed them. `copy` is null if the old data is unreadable.
 */
export function unmergedOfLeft(
  copy: Pick<CopyContents, "revision" | "lastEntry" | "committedAuthVersion"> | null,
  { clusterId }: Pick<CachedMemberList, "clusterId">,
  peerUrl: string,
  leftAtMs: number,
): UnmergedWrites | null {
  // The two clusters share only revision 1, the empty state in which every cluster starts.
  const rescue = { shared: 1, rescued: 1, first: 2, sharedAuthVersion: UNUSED_VERSION };
  const upTo = { term: 0, index: 0 };
  const { revision = rescue.shared, lastEntry = upTo, committedAuthVersion = UNUSED_VERSION } = copy ?? {};
  const hasAuthChanges = committedAuthVersion > UNUSED_VERSION;
  if (copy !== null && revision <= rescue.shared && !hasAuthChanges) return null;
  const held = { peerUrl, revision, lastEntry, ...(hasAuthChanges && { hasAuthChanges: true as const }) };
  return { cause: "split", leftAtMs, clusterId: idText(clusterId), upTo, rescue, ...held };
}

/**
 * Returns the cluster ID and member ID of a member that another cluster has added at one of `ownUrls` and that has
 * never started; null if there is none. `lists` are the member lists that the other cluster's members returned. If any
 * one list shows the member as started, it counts as started: the other lists may lag, and the member may have voted.
 */
export function awaitedIdentity(
  lists: readonly Pick<CachedMemberList, "clusterId" | "members">[],
  own: Pick<CachedMemberList, "clusterId">,
  ownUrls: readonly string[],
): Pick<CachedMemberList, "clusterId" | "memberId"> | null {
  const here = lists
    .filter(({ clusterId }) => clusterId !== own.clusterId)
    .flatMap(({ clusterId, members }) => members.map((member) => ({ clusterId, ...member })))
    .filter(({ peerUrls }) => peerUrls.some((url) => ownUrls.includes(url)));
  const awaited = here.find(({ id }) => here.every((each) => each.id !== id || each.clientUrls.length === 0));
  return awaited === undefined ? null : { clusterId: awaited.clusterId, memberId: awaited.id };
}

/**
 * Resolves a split brain by moving a member from one cluster to another. The member is the only member of its old
 * cluster, while the target cluster also lists a member at the same address. Only an operator on the member's machine
 * can request the switch, with `quorate cluster rejoin` or by starting the member with a join token of the target
 * cluster.
 *
 * 1. The member shuts down.
 * 2. The target cluster admits the member. If it does not, the switch ends here and nothing has changed.
 * 3. The member's old files are moved aside (quarantined).
 * 4. The member starts with empty data, as a learner of the target cluster.
 */
import type { UnmergedWrites } from "@quorate/health";
import { idText } from "@quorate/membership";
import type { CachedMemberList } from "../directory/member-list-cache.ts";
import { UNUSED_VERSION } from "../disaster-recovery/auth-differences.ts";
import { EMPTY_FORK } from "../disaster-recovery/unmerged-writes.ts";
import type { CopyContents } from "../disaster-recovery/wal-replay.ts";
import { decodeJoinToken } from "./join-token.ts";

/**
 * Identifies the cluster that a member is to switch to: by a join token of that cluster, or by its members' peer URLs.
 * A member that uses the built-in CA (--address or --join) needs the join token, unless it has --join-secret. For a
 * member that is configured with etcd's flags, the peer URLs are sufficient.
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
 * Checks whether this member may leave its cluster and join another (`cluster rejoin`). Returns null if it may, and
 * otherwise the reason, worded as the second half of an error message.
 *
 * `hasOwnCa` is true if the member uses the built-in CA (--address or --join). Such a member needs a join token from
 * the target cluster. `hasSecret` is true if the member has --join-secret, with which it can request that token itself.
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
 * Describes how much data a member leaves behind when it switches to another cluster. Returns a phrase such as "3
 * changes", to follow the word "holds" in a message. `revision` is the revision of that data; null if the data is
 * unreadable.
 */
export function heldText(revision: number | null, { replaces }: Pick<CachedMemberList, "replaces">): string {
  if (revision === null) return "an unknown number of changes";
  // Disaster recovery makes the revision jump ahead, so in a recovered cluster the revision is not a count of changes.
  if (replaces.length > 0) return `keys up to revision ${revision}`;
  return revision === 1 ? "no change of any key" : `${revision - 1} ${revision === 2 ? "change" : "changes"}`;
}

/**
 * When a member switches to another cluster, the writes that it accepted before stay behind in its old data directory.
 * Returns a record of those writes; null if there are none. The new cluster reports the record until an operator has
 * copied the writes in (`cluster merge`) or dismissed them. `copy` describes the old data; null if that data is
 * unreadable.
 */
export function unmergedOfLeft(
  copy: Pick<CopyContents, "revision" | "lastEntry" | "committedAuthVersion"> | null,
  { clusterId }: Pick<CachedMemberList, "clusterId">,
  peerUrl: string,
  leftAtMs: number,
): UnmergedWrites | null {
  const rescue = EMPTY_FORK;
  const upTo = { term: 0, index: 0 };
  const { revision = rescue.shared, lastEntry = upTo, committedAuthVersion = UNUSED_VERSION } = copy ?? {};
  const hasAuthChanges = committedAuthVersion > UNUSED_VERSION;
  if (copy !== null && revision <= rescue.shared && !hasAuthChanges) return null;
  const held = { peerUrl, revision, lastEntry, ...(hasAuthChanges && { hasAuthChanges: true as const }) };
  return { cause: "split", leftAtMs, clusterId: idText(clusterId), upTo, rescue, ...held };
}

/**
 * Finds the identity under which this member can join another cluster (the target cluster). Looks for an entry in the
 * target cluster's member list that has one of `ownUrls` and has never been started. Returns the cluster ID and member
 * ID of that entry; null if there is none.
 *
 * `lists` are the member lists that the target cluster's members returned. An entry that even one list shows as started
 * is not used: the other lists may lag, and a member may already have voted under that ID.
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

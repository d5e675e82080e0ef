/**
 * Computes the membership and initial contents of the cluster that disaster recovery (`cluster rescue` or `cluster
 * restore`) creates.
 *
 * Invariants:
 * - the new cluster and all its members have new IDs, so that no old member can vote in the cluster or impersonate a
 *   new member;
 * - the new cluster's revisions start above all known revisions, and all earlier revisions are compacted. A client that
 *   has seen later revisions than the recovered data has must therefore read again, instead of silently missing
 *   changes;
 * - members that are carried over from the old cluster are voters from the start. If there are any, this machine cannot
 *   acknowledge writes alone.
 */

import type { BackupSettings } from "@quorate/health";
import type { Bootstrap } from "@quorate/member";
import { ascending, idText, type Member } from "@quorate/membership";
import { assert } from "@quorate/platform";
import type { CachedMemberList } from "../directory/member-list-cache.ts";
import type { ForcedHistory } from "../identity/history.ts";
import { type Lineage, lineageRow, type RescuedFork } from "./lineage.ts";
import type { Contents } from "./restored-member.ts";
import type { CopyContents } from "./wal-replay.ts";

export type OldMember = Pick<Member, "id" | "name" | "peerUrls">;

export interface NewClusterOptions {
  readonly by: Lineage["by"];
  readonly copy: CopyContents;
  /** The cluster that is being replaced; null if it is unknown. */
  readonly old: CachedMemberList | null;
  /** The member on this machine: a member of the old cluster, or else the member that the configuration describes. */
  readonly own: OldMember;
  /** The other members of `old` that are carried over into the new cluster. */
  readonly along: readonly OldMember[];
  /** The first revision of the new cluster, which is higher than the revision of the recovered data. */
  readonly revision: number;
  /** Present if the recovered data comes from a cluster that was started with --force-new-cluster. */
  readonly forced?: ForcedHistory | undefined;
  /** The old cluster's backup settings. Default: none. */
  readonly backups?: BackupSettings | undefined;
}

interface NewCluster {
  /** The identity of the local member. */
  readonly bootstrap: Bootstrap;
  readonly contents: Contents;
  /** The new member ID of the local member, and of each other old member that is carried over. */
  readonly successors: ReadonlyMap<OldMember, bigint>;
}

/** The maximum number of replaced clusters whose IDs a recovered cluster remembers. */
const REPLACED_MAX = 16;

/** Plans the recovered cluster. `newId` returns a random ID that has never been used. */
export function newCluster(options: NewClusterOptions, newId: () => bigint, wallMs: number): NewCluster {
  const { by, copy, old, own, along, revision } = options;
  const successors = new Map([own, ...along].map((member) => [member, newId()]));
  const members = [...successors]
    .map(([{ name, peerUrls }, id]) => ({ id, name, peerUrls, clientUrls: [], isLearner: false }))
    .sort((a, b) => ascending(a.id, b.id));
  const clusterId = newId();
  const bootstrap: Bootstrap = { kind: "new", clusterId, memberId: successors.get(own)!, members, token: "" };
  const revisions = {
    shared: copy.committedRevision ?? copy.revision,
    rescued: copy.revision,
    first: revision,
    sharedAuthVersion: copy.committedAuthVersion,
  };
  const earlierRescues = copy.rescuePoints?.filter((point) => old?.replaces.includes(point.clusterId));
  const lineage: Lineage = {
    clusterId: idText(clusterId),
    by,
    atMs: wallMs,
    backups: options.backups,
    upTo: by === "rescue" ? copy.lastEntry : undefined,
    revisions: by === "rescue" ? revisions : undefined,
    fork: by === "rescue" ? forkOf(options) : undefined,
    earlierRescues: by === "rescue" ? earlierRescues?.slice(0, REPLACED_MAX - 1) : undefined,
    replaces: old === null ? [] : [idText(old.clusterId), ...old.replaces].slice(0, REPLACED_MAX),
    originalId: idText(options.own.id),
    successors: Object.fromEntries(along.map((member) => [idText(member.id), idText(successors.get(member)!)])),
  };
  // Mark the old cluster's member IDs as removed in the new cluster. This clears their alarms, and prevents the reuse
  // of their join tokens, each of which contains a member ID.
  const removedIds = [...copy.memberIds, ...(old?.members.map(({ id }) => id) ?? [])];
  const contents = {
    snapshotPath: copy.snapshotPath,
    bumpRevision: revision - copy.revision,
    removedIds,
    rows: [lineageRow(lineage)],
    origin: { by, atMs: wallMs, formerUrls: formerUrlsOf(options) },
  };
  const isNewId = (id: bigint): boolean => !removedIds.includes(id) && id !== old?.clusterId;
  assert([clusterId, ...successors.values()].every(isNewId), "a recovered cluster and its members have new ids");
  assert(contents.bumpRevision > 0, "a recovered cluster begins above the revision of its copy");
  assert(members.filter(({ isLearner }) => !isLearner).length === 1 + along.length, "all first members vote");
  return { bootstrap, contents, successors };
}

function forkOf({ forced, copy, old }: NewClusterOptions): RescuedFork | undefined {
  if (forced === undefined) return undefined;
  const { removedIds, upTo, authVersion, uncommittedCount } = forced.fork;
  const ids = (copy.roster ?? old)?.members.map(({ id }) => idText(id)) ?? [];
  // The recovered data comes from a cluster that --force-new-cluster had split off from another cluster. Find a
  // revision that both clusters certainly share: take the revision at the split, and subtract the number of Raft
  // entries that were uncommitted then. That suffices, because an entry creates at most one revision.
  const shared = Math.max(0, (forced.unusedAtRevision ?? 0) - uncommittedCount);
  return { keptIds: ids.filter((id) => !removedIds.includes(id)), removedIds, upTo, shared, authVersion };
}

/**
 * Returns the peer URLs of the old cluster's members that are not carried over into the new cluster. The new cluster
 * polls these URLs, in case someone has recovered a second cluster from one of those members.
 *
 * Returns no URLs if the local member's address is not in the old member list. Such a restore may be a test, which must
 * not interfere with a real recovery.
 */
function formerUrlsOf({ old, own, along, forced }: NewClusterOptions): string[] {
  const members = old?.members ?? [];
  if (!members.some(({ peerUrls }) => peerUrls.some((url) => own.peerUrls.includes(url)))) return [];
  const isLeftOut = ({ id }: Member): boolean => [own, ...along].every((each) => each.id !== id);
  const urls = members.filter(isLeftOut).flatMap(({ peerUrls }) => peerUrls.slice(0, 1));
  const isTaken = (url: string): boolean => [own, ...along].some(({ peerUrls }) => peerUrls.includes(url));
  return [...new Set([...urls, ...(forced?.formerUrls.filter((url) => !isTaken(url)) ?? [])])];
}

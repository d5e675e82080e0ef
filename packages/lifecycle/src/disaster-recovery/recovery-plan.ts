/**
 * Plans a disaster recovery (decision 0011): chooses among the copies of the data that were gathered, says what would be
 * lost, and names the members and the first revision of the new cluster. `cluster rescue`, `cluster restore` and the
 * simulator call {@link planRecovery}. A copy is a data directory, the salvage of a corrupt one, a snapshot, or the
 * database of a running observer.
 *
 * Invariants:
 * - unless the operator names a backup, no copy and no running member has a more recent Raft log than the chosen copy;
 * - every old member is either taken along or turned away, except observers, which follow by themselves;
 * - the new cluster begins above every revision that is known.
 */
import { compareLogEnds, nameOf, type SeenObserver, shortened } from "@quorate/health";
import type { Loss } from "@quorate/member/salvage";
import { idText, type Member } from "@quorate/membership";
import { assert } from "@quorate/platform";
import { firstRevision } from "./first-revision.ts";
import type { NewClusterOptions, OldMember } from "./new-cluster.ts";
import { RefusedError } from "./refused-error.ts";
import type { RunningPeer } from "./surviving-members.ts";
import type { CopyContents } from "./wal-replay.ts";
import { unseenQuorum, type WitnessReading, witnessLossOf } from "./witness-loss.ts";

export interface Candidate extends CopyContents {
  /** The path or URL by which the operator knows the copy. */
  readonly path: string;
  /** The modification time of the files (Unix time, ms). Among equally recent Raft logs, the newer files win. */
  readonly writtenMs: number;
  /** Present if the copy was salvaged from corrupt files; null if the salvage has lost nothing. */
  readonly loss?: Loss | null;
}

/** An old member that the new cluster keeps. It has a `dataDirectory` if it is stopped, and on this machine. */
export type KeptMember = OldMember & { readonly dataDirectory?: string };

/** What a recovery has found of the old cluster. */
export interface Gathered<Copy extends Candidate> extends Pick<NewClusterOptions, "old" | "own"> {
  /** The backup that the operator has named, which is taken however old it is; null in a rescue. */
  readonly backup: Copy | null;
  /** The other copies that were read. Not empty in a rescue. */
  readonly copies: readonly Copy[];
  readonly running: readonly RunningPeer[];
  /** The members of a cluster on this machine alone, which are taken along even if they are stopped. Default: none. */
  readonly local?: readonly KeptMember[];
  /** The observers whose data could not be read. Default: none. */
  readonly unread?: readonly Pick<SeenObserver, "appliedIndex" | "name">[];
  /** Default: the old cluster has no witness. */
  readonly witness?: WitnessReading | null;
  /** Unix time. */
  readonly nowMs: number;
}

export interface RecoveryPlan<Copy extends Candidate> extends NewClusterOptions {
  readonly copy: Copy;
  /** All copies that were read besides a named backup. One of them may have the CA key. */
  readonly others: readonly Copy[];
  readonly along: readonly KeptMember[];
  /** The old members that the new cluster turns away. */
  readonly left: readonly Member[];
  /** Sentences that say which acknowledged writes would be lost. They contain untrusted names. */
  readonly losses: readonly string[];
}

/** Accompanies the advice to stop a member whose files may be corrupt or deleted. */
export const BEFORE_STOP_WARNING: string =
  "A running member may hold data that its files have lost. Before you stop it, save a snapshot of it, or else the " +
  "keys that a serializable read still returns";

export const NO_REPORT_ADVICE: string =
  "stop it, and give a copy of its data directory, or a snapshot that you save first if its files are gone. " +
  "If it is a member of this release with certificates of your own, " +
  "--cacert, --cert and --key with a member's credentials let this command query it";

/** Throws RefusedError if the copies are of different clusters, or a running member may have better data. */
export function planRecovery<Copy extends Candidate>(gathered: Gathered<Copy>): RecoveryPlan<Copy> {
  const { backup, copies, own, running, local = [] } = gathered;
  const copy = backup ?? rankCopies(copies)[0]!;
  if (backup === null) rejectBetterMember(running, copy, own);
  // An observer in the member list rejects promotion to voter, so the new cluster would wait for it forever.
  const observerIds = running.flatMap(({ member, report }) => (report?.isObserver === true ? member.id : []));
  const isMember = ({ id }: OldMember): boolean => !observerIds.includes(id);
  const old = gathered.old && { ...gathered.old, members: gathered.old.members.filter(isMember) };
  // Only a member that reports its last log entry can switch to the new cluster.
  const able = running.flatMap(({ member, report }) => (report?.lastEntry === undefined ? [] : member));
  const stopped = local.filter(({ peerUrls: [url] }) => !able.some(({ peerUrls }) => peerUrls.includes(url!)));
  const isAmong = (members: readonly OldMember[], { peerUrls: [url] }: OldMember): boolean =>
    members.some(({ peerUrls }) => peerUrls[0] === url);
  const along = [...able.filter(isMember), ...stopped].filter((each) => !isAmong([own], each));
  const left = old?.members.filter((each) => !isAmong([own, ...along], each)) ?? [];
  const reported = running.flatMap(({ report }) => report?.revision ?? []);
  const revision = firstRevision({ copies: [copy, ...copies], reported }, gathered.nowMs);
  const latest = Math.max(copy.revision, ...copies.map((each) => each.revision), ...reported);
  const logs = [...copies, ...running.flatMap(({ report }) => report ?? [])];
  assert(
    backup !== null || logs.every(({ lastEntry }) => compareLogEnds(lastEntry!, copy.lastEntry) <= 0),
    "a rescue takes the most recent log",
  );
  assert(revision > latest, "a recovered cluster begins above every known revision");
  const discarded = `The cluster has reached revision ${latest}. All writes after revision ${copy.revision} are discarded.`;
  const losses = backup === null ? lossesOfRescue(gathered, copy) : latest > copy.revision ? [discarded] : [];
  return { by: backup === null ? "rescue" : "restore", copy, others: copies, old, own, along, left, revision, losses };
}

/**
 * Returns the copies to recover from, best first, without the salvages that {@link preferredTo} rules out. Uses Raft's
 * election rule: the later term of the last entry wins, then the longer log. Ranking by revision would mislead, because a
 * deposed leader may have many unacknowledged writes.
 *
 * Throws RefusedError if a copy is from another cluster than the first data directory, or from before a restore of it.
 */
export function rankCopies<Copy extends Candidate>(copies: readonly Copy[]): Copy[] {
  const own = copies.find(({ roster }) => roster !== null) ?? copies[0]!;
  const order = copies.toSorted((a, b) => compareLogEnds(b.lastEntry, a.lastEntry) || b.writtenMs - a.writtenMs);
  // The salvages are still in the list here. Otherwise a foreign copy could displace the only copy that reveals it.
  const foreign = order.find(({ roster, memberIds, foundedAs, revision }, rank) => {
    if (roster !== null && own.roster !== null) return roster.clusterId !== own.roster.clusterId;
    // A snapshot has no cluster ID to compare, so look for another sign that it predates a restore with etcd's tools:
    // its last Raft entry is later than another candidate's, although its revision is lower.
    const isOutOfOrder = order.slice(rank).some((each) => each.revision > revision);
    return foundedAs !== own.foundedAs || !memberIds.some((id) => own.memberIds.includes(id)) || isOutOfOrder;
  });
  if (foreign !== undefined) throw foreignCopyError(foreign.path, own.path);
  return order.filter((copy) => preferredTo(copy, copies) === undefined);
}

export function foreignCopyError(path: string, ownPath: string): RefusedError {
  return new RefusedError(
    `${path} is of another cluster than ${ownPath}, or from before a restore of it: leave it out, or take it by "cluster restore"`,
  );
}

/**
 * Throws RefusedError if a running member follows a leader, or has or may have better data than `best`. `own` is the
 * member on this machine.
 */
export function rejectBetterMember(running: readonly RunningPeer[], best: Candidate, own: OldMember): void {
  for (const peer of running) {
    const { member, url, report } = peer;
    const refusal = (text: string): RefusedError => new RefusedError(`${memberName(member)} at ${url} ${text}`);
    if (report?.lastEntry === undefined)
      throw refusal(`is running, but does not report its last log entry: ${NO_REPORT_ADVICE}`);
    if (report.leader !== null)
      throw refusal("still follows a leader: if the others have failed just now, try again in a moment");
    const order = compareLogEnds(report.lastEntry, best.lastEntry);
    // Entries can arrive even after their leader has exited, because its kernel retransmits them.
    if (order > 0 && member.id === own.id) {
      throw refusal("is the member here, and has newer data than this command has read: run the command again");
    }
    const advice = report.isObserver === true ? "give a copy of its data directory" : "run this command on its machine";
    if (order > 0) throw refusal(`runs, and has newer data than ${best.path}: ${advice}`);
    if (!best.loss || !hasIntactDatabase(peer)) continue;
    throw refusal(
      order === 0
        ? `runs, and has an intact copy: ${advice}`
        : "runs, and has an intact but older copy: stop it, and name a copy of its data directory as an argument of this command",
    );
  }
}

export function hasIntactDatabase({ report }: RunningPeer): boolean {
  return report?.lastEntry !== undefined && report.damage === undefined && report.isObserver !== true;
}

function lossesOfRescue(
  { old, copies, running, unread = [], witness }: Gathered<Candidate>,
  best: Candidate,
): string[] {
  if (old === null) return [];
  const { members } = old;
  const { revision, lastEntry } = best;
  const seenIds = [
    ...copies.flatMap(({ roster }) => roster?.memberId ?? []),
    ...running.map(({ member }) => member.id),
  ];
  const names = (some: readonly Member[]): string => some.map(memberName).join(" and ");
  const losses: string[] = [];
  const loss = witness && witnessLossOf(witness, { members, removedIds: removedIdsOf(best), seenIds, lastEntry });
  if (loss?.kind === "unknown") {
    losses.push(
      `The loss is unknown: ${names(loss.unseen)} may have acknowledged writes with the witness after revision ${revision}, and the witness ` +
        `cannot rule that out (${loss.problem}). Starting ${names(loss.unseen)} instead loses nothing, if the newest data is there.`,
    );
  } else if (loss?.kind === "behind") {
    const name = memberName(members.find(({ id }) => id === loss.leaderId) ?? { id: loss.leaderId, name: "" });
    losses.push(
      best.isObservers === true
        ? `The witness records that ${name} continued. The observer has its writes up to revision ${revision}, and a rescue loses any ` +
            `that ${name} had not yet sent there. Starting ${name} instead loses nothing.`
        : `The witness records that ${name} continued without this data. A rescue loses whatever ${name} acknowledged after revision ` +
            `${revision}; the amount is unknown. Starting ${name} instead loses nothing. If only its disk is left, give a copy of its data directory.`,
    );
  }
  const unseen = unseenQuorum({ members, seenIds });
  if (unseen.length > 0) {
    losses.push(
      `What ${names(unseen)} acknowledged without the others after revision ${revision} could be ` +
        "missing. If a disk of theirs can be read, give a copy of its data directory.",
    );
  }
  // An observer holds only committed entries.
  const [observer] = unread.toSorted((a, b) => b.appliedIndex - a.appliedIndex);
  if (observer !== undefined && observer.appliedIndex > lastEntry.index) {
    losses.push(
      `The observer ${JSON.stringify(shortened(observer.name))} has applied entry ${observer.appliedIndex}, so it has writes that this copy lacks. ` +
        "To keep them, stop it and give a copy of its data directory.",
    );
  }
  // The report of a salvage names what that has lost.
  if (losses.length > 0 || copies.some((each) => each.loss)) return losses;
  const proof =
    old.witness === undefined
      ? "Every majority includes a member whose data was read"
      : "The data has all that was committed with or without the witness";
  return [`${proof}, so no acknowledged write is missing, unless a copy is an old one.`];
}

export function removedIdsOf({ memberIds, roster }: CopyContents): bigint[] {
  return roster === null ? [] : memberIds.filter((id) => roster.members.every((member) => member.id !== id));
}

export function memberName({ id, name }: Pick<Member, "id" | "name">): string {
  return nameOf({ id: idText(id), name });
}

/** The response that a disaster recovery command gets from the peer URL of one of the old cluster's members. */
export interface OldPeerAnswer {
  /** True if the machine reports that an earlier disaster recovery has already replaced the old cluster. */
  readonly isSuperseded: boolean;
  readonly hasLeader: boolean;
  /** The member list that the machine has returned; null if it returned none. */
  readonly members: readonly Pick<Member, "id">[] | null;
}

/**
 * Before it recovers a cluster from the data of member `memberId`, a recovery command queries the other old members'
 * peer URLs. Returns true if one such response shows that a cluster is already running without that member, so that the
 * recovery would cause a split brain.
 *
 * The running cluster either comes from an earlier disaster recovery, or has a leader and does not list the member, as
 * after --force-new-cluster. `memberId` is 0n if the local machine has no member.
 */
export function goesOnWithout(memberId: bigint, { isSuperseded, hasLeader, members }: OldPeerAnswer): boolean {
  return isSuperseded || (hasLeader && memberId !== 0n && members?.every(({ id }) => id !== memberId) === true);
}

/**
 * If `copy` is a salvage that has lost data, returns another member's copy whose Raft log is newer, or equally new with
 * less data loss. `copies` includes `copy`.
 */
export function preferredTo<Copy extends Candidate>(copy: Copy, copies: readonly Copy[]): Copy | undefined {
  assert(copies.includes(copy), "a salvage is compared within its own list");
  if (!copy.loss) return undefined;
  const leastLostFirst = copies.toSorted(compareLosses);
  return leastLostFirst.find((other, rank) => {
    // Look for a better source only among other members' data directories. A snapshot, an older copy of the corrupt
    // directory, or a lagging member's directory is useful only as a base for reconstructing the corrupt data.
    if (other.roster === null || other.roster.memberId === copy.roster?.memberId) return false;
    const order = compareLogEnds(other.lastEntry, copy.lastEntry);
    return order > 0 || (order === 0 && rank < leastLostFirst.indexOf(copy));
  });
}

/**
 * Compares two data directories that were read despite corruption, so that the one with less data loss sorts first.
 * Losses that may affect any key or user are compared first, and then the number of keys known to be affected.
 */
function compareLosses(one: Candidate, other: Candidate): number {
  const [sizes, otherSizes] = [one, other].map(({ loss = null }) => [
    loss === null ? 0 : 1,
    loss?.revokedRoles ? 1 : 0,
    loss?.entries.length ?? 0,
    loss?.unnamed.reduce((sum, { first, last }) => sum + last - first + 1, 0) ?? 0,
    loss?.areRowsLost ? 1 : 0,
    loss === null ? 0 : loss.keys.size + loss.uncertainKeys.length + loss.expiredKeys.length,
  ]);
  return sizes!.map((size, at) => size - otherSizes![at]!).find((difference) => difference !== 0) ?? 0;
}

/**
 * A history is one line of Raft logs and revisions. A bootstrap begins one, and so does every restore, rescue and forced start. The cluster
 * ID cannot name it, because `snapshot restore` and --force-new-cluster keep that ID, as etcd's do.
 *
 * Members of different histories exchange no Raft messages. When two histories of one lineage meet, {@link yieldsTo} decides which goes on:
 *
 *                     the other is unused                   the other is used
 *   this is unused    yields if the other is later          yields
 *   this is used      goes on                               yields if the other is later
 *
 * So a mistaken restore or forced start never ends a cluster that works, unless clients have written to both.
 *
 * Invariants, which history.test.ts checks for all cases:
 *  - two histories never yield to each other, however old their knowledge of each other is, because "used" is final;
 *  - a history yields only to one that has a leader, or to a later one that is used.
 */
import type { LogEnd } from "@quorate/health";
import { idText } from "@quorate/membership";
import { assert } from "@quorate/platform";

/** IDs are hexadecimal. */
export interface History {
  readonly id: string;
  readonly by: "bootstrap" | "restore" | "rescue" | "force";
  /** Unix time of its beginning; 0 for a bootstrap. */
  readonly atMs: number;
  /** The peer URLs of the former members that were left out. A second recovery may have run at one of them. */
  readonly formerUrls: readonly string[];
  /** Only after a forced start. */
  readonly fork?: Fork | undefined;
  /** The revision at which it begins. After a forced start that is absent until the member is ready. */
  readonly unusedAtRevision?: number | undefined;
  /** How far users and roles had come before the first client, by `authVersionOf`. Absent until the member is ready. */
  readonly unusedAuthVersion?: number | undefined;
}

/** What a rescue keeps of a history that a forced start has begun. */
export type ForcedHistory = Pick<History, "formerUrls" | "unusedAtRevision"> & { readonly fork: Fork };

/** Where a forced start has left the old history. */
export interface Fork {
  /** The ID of the old history; "" if it was not known. */
  readonly formerId: string;
  readonly removedIds: readonly string[];
  /** Their peer URLs, in the same order. */
  readonly removedUrls: readonly string[];
  /** The end of the old history's log on this member. */
  readonly upTo: LogEnd;
  /** So many of its last entries were not known to be committed. */
  readonly uncommittedCount: number;
  /** Users and roles had come at least this far, by `authVersionOf`. */
  readonly authVersion: number;
}

/** Whether clients may have written to a history. "undecided": entries have yet to be applied. */
export type Use = "unused" | "undecided" | "used";

/** What a member says of its history. IDs are hexadecimal. */
export interface HistoryView {
  readonly clusterId: string;
  readonly memberId: string;
  /** The clusters that this one has replaced. */
  readonly replaces: readonly string[];
  /** Null if the member does not know it: its cluster began with etcd or an earlier release, or it has just joined. */
  readonly history: History | null;
  readonly use: Use;
  readonly hasLeader: boolean;
}

/** All founding members get the same ID without talking to each other. */
export function bootstrapHistory(clusterId: bigint): History {
  return { id: idText(clusterId), by: "bootstrap", atMs: 0, formerUrls: [] };
}

/** The same for all members that are restored from one snapshot, whose revision is `revision`. Never 0. */
export function restoredHistoryId(clusterId: bigint, revision: number): string {
  // An odd factor maps different revisions to different offsets.
  const id = BigInt.asUintN(64, clusterId + (BigInt(revision) + 1n) * 0x9e3779b97f4a7c15n);
  return idText(id === 0n ? 1n : id);
}

/** Whether the two members have different histories of one lineage, of which only one may go on. */
export function areRivals(a: HistoryView, b: HistoryView): boolean {
  if (a.clusterId !== b.clusterId) {
    // A cluster fences the one that it replaces by that one's ID (disaster-recovery/lineage.ts).
    if (a.replaces.includes(b.clusterId) || b.replaces.includes(a.clusterId)) return false;
    return a.history !== null && b.history !== null && a.replaces.some((id) => b.replaces.includes(id));
  }
  if (a.history !== null && b.history !== null) return a.history.id !== b.history.id;
  return hasForcedOut(a, b) || hasForcedOut(b, a);
}

/** `own` must be up to date. `other` may be old. */
export function yieldsTo(own: HistoryView, other: HistoryView): boolean {
  assert(areRivals(own, other), "only a rival is yielded to");
  const isOtherLater = isLater(other.history, own.history);
  const [ownUse, otherUse] = [useAgainst(own, other), useAgainst(other, own)];
  if (ownUse === "used") return otherUse === "used" && isOtherLater;
  if (ownUse === "undecided" || otherUse === "undecided" || !other.hasLeader) return false;
  return otherUse === "used" || isOtherLater;
}

/** A forced start after an earlier recovery has that recovery's writes, which a rival from before it lacks. */
export function useAgainst(own: HistoryView, { history }: HistoryView): Use {
  const formerId = own.history?.fork?.formerId;
  if (formerId === undefined || formerId === "" || formerId === own.clusterId) return own.use;
  return history?.id === formerId || history?.fork?.formerId === formerId ? own.use : "used";
}

/** Names the beginning of a history, for the middle of a sentence. */
export function originText({ by }: History): string {
  return by === "force" ? "a start with --force-new-cluster" : `a ${by}`;
}

function hasForcedOut({ history }: HistoryView, { memberId }: HistoryView): boolean {
  return history?.fork?.removedIds.includes(memberId) === true;
}

/** An unknown history is the earliest. */
function isLater(a: History | null, b: History | null): boolean {
  if (a === null || a.by === "bootstrap") return false;
  if (b === null || b.by === "bootstrap") return true;
  return a.atMs === b.atMs ? a.id > b.id : a.atMs > b.atMs;
}

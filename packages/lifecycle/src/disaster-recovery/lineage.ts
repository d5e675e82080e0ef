/**
 * Fences the members of a cluster that disaster recovery (`quorate cluster rescue` or `restore`) has replaced. The new
 * cluster stores its lineage: a record of which clusters it replaces. When a member of such a cluster connects, the new
 * cluster notifies it. Otherwise old members that return could elect their own leader: a split brain.
 *
 *   an old member ── Raft requests ─────────▶ 410 or 403, "removed", on which etcd exits. A header has the reason, and the ID under
 *                                             which the new cluster expects the member, if any. So fencing has no timeout
 *                 ── GET /members/lineage ──▶ 200: the same information, for a member about to serve clients, and for commands
 *
 * The lineage is a row of the "cluster" table that no other code reads. Snapshots carry the row to every later member,
 * so it needs no Raft log entry. The lineage applies only in the cluster whose ID it records, because a backup may be
 * restored with any IDs, including the old cluster's.
 */
import { type BackupSettings, compareLogEnds, type LogEnd, type RescueRevisions } from "@quorate/health";
import type { Member, MemberView } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { TableChange } from "@quorate/mvcc";
import type { Superseded } from "../supervisor/actions.ts";
import { type LineagePoint, positionText, type RescuedFork } from "./unmerged-writes.ts";

/**
 * The notice that a cluster created by disaster recovery sends to a member of the old cluster, to say that the old
 * cluster has been replaced. IDs are hexadecimal.
 */
export interface Supersession {
  readonly clusterId: string;
  readonly by: "rescue" | "restore";
  /** The time of the recovery, in milliseconds since 1970. */
  readonly atMs: number;
  /** The ID under which the new cluster expects the requesting member; null if the new cluster does not include it. */
  readonly memberId: string | null;
  /**
   * The last entry of the old cluster's Raft log, in the copy from which the new cluster was built. Present only after
   * `cluster rescue` (recovery from quorum loss).
   */
  readonly upTo?: LogEnd | undefined;
}

/**
 * The stored record of the disaster recovery (`cluster rescue` or `cluster restore`) that created a cluster. IDs are
 * hexadecimal.
 */
export interface Lineage extends Omit<Supersession, "memberId"> {
  /**
   * The revisions at which this cluster diverged from the old cluster in `cluster rescue` (recovery from quorum loss).
   * Absent after a restore from backup. Also absent if the build of commit f942494b did the recovery, because that
   * build did not record them.
   */
  readonly revisions?: RescueRevisions | undefined;
  /**
   * The point at which the old cluster, which this cluster replaces, had itself split off from an earlier cluster.
   * Present only if the old cluster had been created by --force-new-cluster.
   */
  readonly fork?: RescuedFork | undefined;
  /**
   * The earlier runs of `cluster rescue` (recovery from quorum loss) that this cluster's data has been through, if any.
   * They are kept because members of those earlier clusters may still return.
   */
  readonly earlierRescues?: readonly LineagePoint[] | undefined;
  /** The IDs of the replaced clusters, most recent first. */
  readonly replaces: readonly string[];
  /** Maps the old ID of each member that was carried over into the new cluster to its new ID. */
  readonly successors: Readonly<Record<string, string>>;
  /** The replaced cluster's backup settings; absent if it had none, or they are unknown. */
  readonly backups?: BackupSettings | undefined;
}

const KEY = Buffer.from("quorateLineage");

export function lineageRow(lineage: Lineage): TableChange {
  return { table: "cluster", key: KEY, value: Buffer.from(JSON.stringify(lineage)) };
}

/**
 * Returns the record of the disaster recovery that created this cluster (its lineage); null if this cluster has not
 * replaced another cluster.
 */
export function lineageOf(state: Pick<MemberView["state"], "backend" | "membership">): Lineage | null {
  const lineage = storedLineage(state);
  return lineage?.clusterId === idText(state.membership.clusterId) ? lineage : null;
}

/**
 * Returns the record of the last disaster recovery that this database has been through. Unlike {@link lineageOf}, it
 * returns the record even if the current cluster's ID differs from the ID of the cluster that the recovery created.
 */
export function storedLineage({ backend }: Pick<MemberView["state"], "backend">): Lineage | null {
  const row = backend.storage.get("cluster", KEY);
  return row === undefined ? null : (JSON.parse(Buffer.from(row).toString()) as Lineage);
}

/**
 * Returns the "your cluster has been replaced" notice for member `memberId` of cluster `clusterId`, both hexadecimal.
 * Returns null unless disaster recovery created the local cluster to replace that cluster.
 */
export function supersessionFor(
  member: Pick<MemberView, "isStopping" | "state">,
  clusterId: string,
  memberId: string,
): Supersession | null {
  const { state } = member;
  if (clusterId === "" || clusterId === idText(state.membership.clusterId) || member.isStopping) return null;
  const lineage = lineageOf(state);
  if (lineage === null || !lineage.replaces.includes(clusterId)) return null;
  const successor = lineage.successors[memberId];
  // Offer the new member ID only if no member has started under that ID. A member that has started may have voted, so a
  // stale copy of the old member must not get the same ID.
  const awaited = state.membership
    .members()
    .find(({ id, clientUrls }) => idText(id) === successor && clientUrls.length === 0);
  const { by, atMs, upTo } = lineage;
  return { clusterId: lineage.clusterId, by, atMs, upTo, memberId: awaited === undefined ? null : idText(awaited.id) };
}

/**
 * Returns true if a cluster created by disaster recovery is still waiting for one of the old cluster's members to start
 * under its new ID. A member has client URLs once it has started.
 */
export function isForming({ state }: Pick<MemberView, "state">): boolean {
  const expected = Object.values(lineageOf(state)?.successors ?? {});
  return state.membership
    .members()
    .some(({ id, clientUrls }) => clientUrls.length === 0 && expected.includes(idText(id)));
}

interface LineageInquiryOptions {
  readonly member: Member;
  readonly client: {
    /**
     * Sends GET /members/lineage as member `memberId` of cluster `clusterId`, to learn whether the peer's cluster has
     * replaced that cluster. Never rejects.
     */
    supersession(
      urls: readonly string[],
      clusterId: bigint,
      memberId: bigint,
      limitMs: number,
      caller: { readonly peerUrls: readonly string[]; readonly position: string },
    ): Promise<{ readonly kind: "answered"; readonly news: Supersession } | { readonly kind: "unreachable" }>;
  };
  /**
   * Called, possibly more than once, when this member learns that its cluster has been replaced. The server disconnects
   * the member's clients immediately.
   */
  readonly replaced: (news: Superseded) => void;
}

/** The minimum timeout per round trip. If the election timeout is longer, it is used instead. */
const TIMEOUT_MS_MIN = 1000;

/** Queries the peers to find out whether disaster recovery has replaced this member's cluster with a new cluster. */
export class LineageInquiry {
  readonly #options: LineageInquiryOptions;
  /** The requests in flight, by target member ID. */
  readonly #pendingRequests = new Map<bigint, Promise<void>>();
  /**
   * The requests that tell the new cluster, which has replaced this member's cluster, where this member's Raft log
   * ends. Keyed by the receiving member's ID.
   */
  readonly #finalReports = new Map<bigint, Promise<unknown>>();

  constructor(options: LineageInquiryOptions) {
    this.#options = options;
  }

  /**
   * Handles a Raft request that peer `id` has rejected because disaster recovery has replaced this member's cluster.
   * `news` describes the new cluster. If `news` is null, as with a peer that runs the build of commit f942494b, this
   * method requests the description separately.
   */
  rejectedBy(id: bigint, news: Supersession | null): void {
    const peerUrls = this.#options.member.state.membership.member(id)?.peerUrls;
    if (peerUrls === undefined) return;
    if (news === null) this.#ask(id, peerUrls);
    else this.#onSuperseded(news, id, peerUrls);
  }

  /**
   * Asks each disconnected peer whether its cluster has replaced this member's cluster. Resolves when all requests have
   * completed or failed.
   */
  async askOthers(): Promise<void> {
    const { member } = this.#options;
    for (const { id, peerUrls } of member.state.membership.members()) {
      if (id !== member.id && member.network.activeSinceMs(id) === null) this.#ask(id, peerUrls);
    }
    await Promise.all(this.#pendingRequests.values());
  }

  /**
   * Resolves when this member has told the cluster that replaced its own where its Raft log ends, or that request has
   * failed.
   */
  async reported(): Promise<void> {
    await Promise.all(this.#finalReports.values());
  }

  #ask(id: bigint, peerUrls: readonly string[]): void {
    if (this.#pendingRequests.has(id)) return;
    const answered = this.#request(peerUrls).then((answer) => {
      this.#pendingRequests.delete(id);
      if (answer.kind === "answered") this.#onSuperseded(answer.news, id, peerUrls);
    });
    this.#pendingRequests.set(id, answered);
  }

  #request(peerUrls: readonly string[]): ReturnType<LineageInquiryOptions["client"]["supersession"]> {
    const { member, client } = this.#options;
    const limitMs = Math.max(TIMEOUT_MS_MIN, member.options.heartbeatMs * member.options.electionTicks);
    const { membership } = member.state;
    const caller = { peerUrls: membership.member(member.id)?.peerUrls ?? [], position: positionText(member) };
    return client.supersession(peerUrls, membership.clusterId, member.id, limitMs, caller);
  }

  #onSuperseded(news: Supersession, id: bigint, peerUrls: readonly string[]): void {
    const { member, replaced } = this.#options;
    // Send this member's last log position to the new cluster again, because the member may have acknowledged writes
    // since its previous request. The new cluster tracks such missing writes only if `cluster rescue` (recovery from
    // quorum loss) created it, not after a restore from backup.
    if (news.upTo !== undefined && !member.isStopping && !this.#finalReports.has(id))
      this.#finalReports.set(id, this.#request(peerUrls));
    // Check whether this member's Raft log goes beyond the log from which the new cluster was built. If it does,
    // joining the new cluster would silently lose the later writes.
    const hasMore = news.upTo !== undefined && compareLogEnds(member.consensus.lastEntry, news.upTo) > 0;
    replaced({ ...news, memberId: hasMore ? null : news.memberId, kind: "superseded", peerUrl: peerUrls[0]! });
  }
}

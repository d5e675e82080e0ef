/**
 * A cluster that `quorate cluster rescue` or `restore` has made knows whose place it has taken, and tells the members of that cluster
 * when they call. Otherwise those that return could elect a leader among themselves, and clients would find two truths.
 *
 *   an old member ── raft's requests ───────▶ 410 or 403, "removed", on which etcd exits. A header says what happened, and the id by
 *                                             which the member is expected in the new cluster, if any. So fencing has no timeout
 *                 ── GET /members/lineage ──▶ 200: the same, for a member that is about to serve clients, and for commands
 *
 * The record is a row of the table "cluster", which nobody else reads. So it travels in snapshots to every later member, and needs no
 * entry in the log. It counts only in the cluster that it names: a backup may be restored with any ids, those of the old cluster too.
 */
import { type BackupSettings, compareLogEnds, type LogEnd, type RescueRevisions } from "@quorate/health";
import type { Member, MemberView } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { TableChange } from "@quorate/mvcc";
import type { Superseded } from "../supervisor/actions.ts";
import { type LineagePoint, positionText, type RescuedFork } from "./unmerged-writes.ts";

/** What a member of a new cluster answers a member of the cluster that it replaces. Ids are hexadecimal. */
export interface Supersession {
  readonly clusterId: string;
  readonly by: "rescue" | "restore";
  /** Milliseconds since 1970. */
  readonly atMs: number;
  /** The id by which the new cluster expects the member that asks; null: it goes on without it. */
  readonly memberId: string | null;
  /** After a rescue: the end of the log that was rescued. */
  readonly upTo?: LogEnd | undefined;
}

/** Ids are hexadecimal. */
export interface Lineage extends Omit<Supersession, "memberId"> {
  /** After a rescue, unless commit f942494b has made it. */
  readonly revisions?: RescueRevisions | undefined;
  /** After a rescue of a cluster that a forced start had made. */
  readonly fork?: RescuedFork | undefined;
  /** After a rescue of a cluster that a rescue had made. The members of those earlier clusters may still return. */
  readonly earlierRescues?: readonly LineagePoint[] | undefined;
  /** The latest first. */
  readonly replaces: readonly string[];
  /** The new ids of the members that were taken along, by their old ones. */
  readonly successors: Readonly<Record<string, string>>;
  /** How the cluster before made backups; absent if it made none, or if that is unknown. */
  readonly backups?: BackupSettings | undefined;
}

const KEY = Buffer.from("quorateLineage");

export function lineageRow(lineage: Lineage): TableChange {
  return { table: "cluster", key: KEY, value: Buffer.from(JSON.stringify(lineage)) };
}

/** Null for a cluster that has taken the place of none. */
export function lineageOf(state: Pick<MemberView["state"], "backend" | "membership">): Lineage | null {
  const lineage = storedLineage(state);
  return lineage?.clusterId === idText(state.membership.clusterId) ? lineage : null;
}

/** The record of the last rescue or restore that this data has been through, in whichever cluster. */
export function storedLineage({ backend }: Pick<MemberView["state"], "backend">): Lineage | null {
  const row = backend.storage.get("cluster", KEY);
  return row === undefined ? null : (JSON.parse(Buffer.from(row).toString()) as Lineage);
}

/** What this member tells the member `memberId` of the cluster `clusterId`, both hexadecimal; null unless its own has replaced that one. */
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
  // An id that has run has voted, so it is not given out again to an old copy.
  const awaited = state.membership
    .members()
    .find(({ id, clientUrls }) => idText(id) === successor && clientUrls.length === 0);
  const { by, atMs, upTo } = lineage;
  return { clusterId: lineage.clusterId, by, atMs, upTo, memberId: awaited === undefined ? null : idText(awaited.id) };
}

/** Whether the cluster still expects a member that a rescue or a restore has taken along. A member has client URLs once it has started. */
export function isForming({ state }: Pick<MemberView, "state">): boolean {
  const expected = Object.values(lineageOf(state)?.successors ?? {});
  return state.membership
    .members()
    .some(({ id, clientUrls }) => clientUrls.length === 0 && expected.includes(idText(id)));
}

interface LineageInquiryOptions {
  readonly member: Member;
  readonly client: {
    /** GET /members/lineage, as the member `memberId` of the cluster `clusterId`. Never rejects. */
    supersession(
      urls: readonly string[],
      clusterId: bigint,
      memberId: bigint,
      limitMs: number,
      caller: { readonly peerUrls: readonly string[]; readonly position: string },
    ): Promise<{ readonly kind: "answered"; readonly news: Supersession } | { readonly kind: "unreachable" }>;
  };
  /** May be called more than once. The host cuts off the member's clients at once. */
  readonly replaced: (news: Superseded) => void;
}

/** A question may take an election timeout for each round trip, and at least this long. */
const TIMEOUT_MS_MIN = 1000;

/** Finds out whether another cluster has replaced this member's. */
export class LineageInquiry {
  readonly #options: LineageInquiryOptions;
  /** The questions under way, by the member that they go to. */
  readonly #pendingRequests = new Map<bigint, Promise<void>>();
  /** The reports of this member's final position, by the member that they go to. */
  readonly #finalReports = new Map<bigint, Promise<unknown>>();

  constructor(options: LineageInquiryOptions) {
    this.#options = options;
  }

  /** The process at a member's address has rejected a Raft request. Commit f942494b sends no `news` with that, and has to be asked. */
  rejectedBy(id: bigint, news: Supersession | null): void {
    const peerUrls = this.#options.member.state.membership.member(id)?.peerUrls;
    if (peerUrls === undefined) return;
    if (news === null) this.#ask(id, peerUrls);
    else this.#onSuperseded(news, id, peerUrls);
  }

  /** Resolves when each member without a connection has answered or failed to. */
  async askOthers(): Promise<void> {
    const { member } = this.#options;
    for (const { id, peerUrls } of member.state.membership.members()) {
      if (id !== member.id && member.network.activeSinceMs(id) === null) this.#ask(id, peerUrls);
    }
    await Promise.all(this.#pendingRequests.values());
  }

  /** Resolves when the cluster that has replaced this one has the member's final position, or has failed to answer. */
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
    // The member may have acknowledged writes since the request that the news answers. After a restore, nobody records them.
    if (news.upTo !== undefined && !member.isStopping && !this.#finalReports.has(id))
      this.#finalReports.set(id, this.#request(peerUrls));
    // The old cluster has gone on since the rescue was prepared. Following would bury those writes without anybody being told.
    const hasMore = news.upTo !== undefined && compareLogEnds(member.consensus.lastEntry, news.upTo) > 0;
    replaced({ ...news, memberId: hasMore ? null : news.memberId, kind: "superseded", peerUrl: peerUrls[0]! });
  }
}

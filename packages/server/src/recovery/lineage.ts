/**
 * A cluster that `quorate cluster rescue` or `restore` has made knows whose place it has taken, and tells the members of that cluster
 * when they call. Otherwise those that return could elect a leader among themselves, and clients would find two truths.
 *
 *   an old member ── GET /members/lineage ──▶ 200: what happened, and the id by which it is expected in the new cluster, if any
 *                 ── raft's requests ───────▶ 410 or 403, "removed": on these etcd and earlier releases end
 *
 * The record is a row of the table "cluster", which nobody else reads. So it travels in snapshots to every later member, and needs no
 * entry in the log. It counts only in the cluster that it names: a backup may be restored with any ids, those of the old cluster too.
 */
import { compareEnds } from "@quorate/health";
import type { Superseded } from "@quorate/lifecycle";
import type { Member, MemberView } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { TableChange } from "@quorate/mvcc";
import type { PeerClient, Supersession } from "../peers/peer-client.ts";

/** Ids are hexadecimal. */
export interface Lineage extends Omit<Supersession, "memberId"> {
  /** The latest first. */
  readonly replaces: readonly string[];
  /** The new ids of the members that were taken along, by their old ones. */
  readonly successors: Readonly<Record<string, string>>;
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
export function newsFor(member: MemberView, clusterId: string, memberId: string): Supersession | null {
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

interface LineageInquiryOptions {
  readonly member: Member;
  readonly client: Pick<PeerClient, "supersession">;
  /** May be called more than once. */
  readonly replaced: (news: Superseded) => void;
}

const ANSWER_MS = 1000;

/** Asks the members that this one has no connection with whether another cluster has taken the place of theirs. */
export class LineageInquiry {
  readonly #options: LineageInquiryOptions;
  /** The questions under way, by whom they go to. */
  readonly #asking = new Map<bigint, Promise<void>>();

  constructor(options: LineageInquiryOptions) {
    this.#options = options;
  }

  /** Resolves when each member without a connection has answered or failed to, within a second. */
  async askOthers(): Promise<void> {
    const { member, client, replaced } = this.#options;
    const { membership } = member.state;
    for (const { id, peerUrls } of membership.members()) {
      if (id === member.id || member.network.activeSinceMs(id) !== null || this.#asking.has(id)) continue;
      const asked = client.supersession(peerUrls, membership.clusterId, member.id, ANSWER_MS).then((answer) => {
        this.#asking.delete(id);
        if (answer.kind !== "answered") return;
        const { upTo, memberId } = answer.news;
        // The old cluster has gone on since the rescue was prepared. Following would bury those writes without anybody being told.
        const hasMore = upTo !== undefined && compareEnds(member.consensus.lastEntry, upTo) > 0;
        replaced({ ...answer.news, memberId: hasMore ? null : memberId, kind: "superseded", peerUrl: peerUrls[0]! });
      });
      this.#asking.set(id, asked);
    }
    await Promise.all(this.#asking.values());
  }
}

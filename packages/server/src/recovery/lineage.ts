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
import type { IncomingMessage, ServerResponse } from "node:http";
import type { MemberView } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { TableChange } from "@quorate/mvcc";
import { headerOf } from "../peers/compatibility.ts";
import { LINEAGE_PATH, type Supersession } from "../peers/peer-client.ts";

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

/** Answers a request to the peer port if it is by a member of a cluster that was replaced. False: it is not, and has no answer yet. */
export function answerSuperseded(member: MemberView, request: IncomingMessage, response: ServerResponse): boolean {
  const { state } = member;
  const theirs = headerOf(request.headers, "x-etcd-cluster-id");
  if (theirs === "" || theirs === idText(state.membership.clusterId) || member.isStopping) return false;
  const lineage = lineageOf(state);
  if (lineage === null || !lineage.replaces.includes(theirs)) return false;
  request.on("error", () => {}).resume();
  if (request.url !== LINEAGE_PATH) {
    const status = request.method === "GET" ? 410 : 403;
    response.writeHead(status, { connection: "close" }).end("another cluster has taken the place of yours\n");
    return true;
  }
  const successor = lineage.successors[headerOf(request.headers, "x-server-from")];
  // An id that has run has voted, so it is not given out again to an old copy.
  const awaited = state.membership
    .members()
    .find(({ id, clientUrls }) => idText(id) === successor && clientUrls.length === 0);
  const { clusterId, by, atMs, upTo } = lineage;
  const news: Supersession = { clusterId, by, atMs, upTo, memberId: awaited === undefined ? null : idText(awaited.id) };
  response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify(news));
  return true;
}

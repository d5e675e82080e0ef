/** Tells whether two responses come from one store, or whether it was restored or recreated in between. */
import { areOtherHistories } from "@quorate/api";
import type { Init, RangeRequest, RangeResponse, ResponseHeader } from "@quorate/api/messages";
import type { Cluster } from "../cluster/cluster.ts";
import type { Member } from "../cluster/member-connection.ts";
import { range } from "../cluster/rpc-methods.ts";
import type { CallLimits } from "../cluster/unary-call.ts";

/** A response's header, with the name of its member's history. That is "" for etcd and for 1.3.0. */
export interface StoreHeader extends ResponseHeader {
  readonly history: string;
}

/** True if `header` has another cluster ID or history than `store`, an earlier header. */
export function isOtherStore(header: StoreHeader, store: StoreHeader | null): boolean {
  if (store === null) return false;
  return store.clusterId !== header.clusterId || areOtherHistories(store.history, header.history);
}

/**
 * True if `header` has a lower Raft term than `store`, an earlier header. A lower term means that the member is lagging
 * or, for a linearizable read, that the store was restored or recreated.
 */
export function isBefore({ raftTerm }: StoreHeader, store: StoreHeader | null): boolean {
  return store !== null && raftTerm < store.raftTerm;
}

/** Reads a range like `cluster.call`, and says which store has responded. */
export async function readFromStore(
  cluster: Pick<Cluster, "call">,
  request: Init<RangeRequest>,
  limits: CallLimits = {},
): Promise<RangeResponse & { readonly header: StoreHeader }> {
  let history = "";
  const answeredBy = (member: Member): void => {
    history = member.history;
  };
  const response = await cluster.call(range, request, { ...limits, answeredBy });
  return { ...response, header: { ...response.header!, history } };
}

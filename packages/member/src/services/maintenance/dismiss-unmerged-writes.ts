/** Diagnosis.DismissUnmerged: this member stops reporting an old cluster's writes. The server keeps that record, because it is a file. */
import { DismissUnmergedRequest, DismissUnmergedResponse } from "@quorate/api/messages";
import type { Method } from "@quorate/rpc";
import { headerOf, respond, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";

/** Drops the records of the cluster `clusterId` (hexadecimal) up to `revision`: that of `peerUrl`, or all if it is empty; likewise `leftAtMs` or 0. */
export type DismissUnmerged = (clusterId: string, revision: number, peerUrl: string, leftAtMs: number) => void;

export function dismissUnmergedMethod(
  member: Pick<MemberView, "id" | "state">,
  dismiss?: DismissUnmerged,
): [string, Method] {
  return unary("/quorate.Diagnosis/DismissUnmerged", DismissUnmergedRequest, (call, request) => {
    dismiss?.(request.clusterId, request.revision, request.peerUrl, request.leftAtMs);
    respond(call, DismissUnmergedResponse, { header: headerOf(member) });
  });
}

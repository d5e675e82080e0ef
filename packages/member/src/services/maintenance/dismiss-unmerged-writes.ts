/**
 * Implements Diagnosis.DismissUnmerged. After the call, this member stops reporting writes of an earlier cluster that
 * were never merged into the current cluster. The server package keeps the records of those writes, because they are
 * stored in a file.
 */
import { DismissUnmergedRequest, DismissUnmergedResponse } from "@quorate/api/messages";
import type { Method } from "@quorate/rpc";
import { headerOf, respond, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";

/**
 * Drops the unmerged-write records of cluster `clusterId` (hexadecimal) up to `revision`. `peerUrl` and `leftAtMs`
 * narrow the selection; "" and 0 match all records.
 */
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

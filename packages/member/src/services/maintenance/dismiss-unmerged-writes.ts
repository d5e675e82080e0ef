/**
 * Implements Diagnosis.DismissUnmerged, which silences a health warning about unmerged writes. Those are writes that an
 * earlier cluster accepted and that the current cluster, its successor, does not contain. After the call, this member
 * stops reporting them. The server package manages the list of such writes, because it is stored in a file.
 */
import { DismissUnmergedRequest, DismissUnmergedResponse } from "@quorate/api/messages";
import type { Method } from "@quorate/rpc";
import { headerOf, respond, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";

/**
 * Stops reporting the writes, up to `revision`, that the earlier cluster `clusterId` (hexadecimal) accepted and that
 * the current cluster lacks. `peerUrl` and `leftAtMs` narrow the selection; "" and 0 match all.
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

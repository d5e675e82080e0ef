/**
 * Implements Backups.BackupList: lists the backups at this member's --backup-to destination. The server supplies the
 * listing, because the member package does no I/O.
 */
import { BackupListRequest, BackupListResponse } from "@quorate/api/messages";
import type { Method } from "@quorate/rpc";
import { headerOf, respond, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";

export type BackupListing = Omit<BackupListResponse, "header">;

/** Lists the backups. Calls `done` once, in a later event-loop turn. */
export type ListBackups = (done: (listing: BackupListing) => void) => void;

/** Creates the BackupList method. Without `list` the member makes no backups, and the response is empty. */
export function backupListMethod(
  member: Pick<MemberView, "flush" | "id" | "state">,
  list?: ListBackups,
): [string, Method] {
  return unary("/quorate.Backups/BackupList", BackupListRequest, (call) => {
    if (list === undefined) return respond(call, BackupListResponse, { header: headerOf(member) });
    list((listing) => {
      if (!call.isOpen) return;
      respond(call, BackupListResponse, { header: headerOf(member), ...listing });
      member.flush();
    });
  });
}

/** Backups.BackupList: what the place of this member's --backup-to holds. The server looks, because a member knows no files. */
import { BackupListRequest, BackupListResponse } from "@quorate/api/messages";
import type { Method } from "@quorate/rpc";
import { headerOf, respond, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";

export type BackupListing = Omit<BackupListResponse, "header">;

/** Calls `done` once, in a later turn. */
export type ListBackups = (done: (listing: BackupListing) => void) => void;

/** Without `list` the member makes no backups. */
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

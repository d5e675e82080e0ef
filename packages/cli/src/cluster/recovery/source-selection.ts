/**
 * Explains to the user which copy of the data `cluster rescue` (recovery from quorum loss) uses, and which writes could
 * be missing. The choice itself is made in packages/lifecycle.
 */
import { nameOf, shortened } from "@quorate/health";
import { objectionOf, rankCopies, unseenQuorum } from "@quorate/lifecycle/disaster-recovery/rescue-source-selection";
import { idText, type Member } from "@quorate/membership";
import type { CachedMemberList, Copy, RunningPeer } from "@quorate/server/recovery";
import { escapeForTerminal } from "../../ctl/terminal.ts";
import { CommandFailure } from "../confirmation-prompt.ts";

/**
 * Returns the copies of the data, sorted with the best one to recover the cluster from first. Throws
 * {@link CommandFailure} if a copy belongs to a different cluster than `own`.
 */
export function ranked(copies: readonly Copy[], own: Copy): Copy[] {
  const { order, foreign } = rankCopies(copies, own);
  if (foreign === undefined) return order;
  throw new CommandFailure(
    `${foreign.path} is of another cluster than ${own.path}, or from before a restore of it: leave it out, or take it by "cluster restore"`,
  );
}

/**
 * Throws {@link CommandFailure} if a running member has, or may have, newer data than `best`, or still follows a
 * leader.
 */
export function rejectIfNewerMemberRuns(running: readonly RunningPeer[], best: Copy): void {
  for (const { member, url, report } of running) {
    const name = `${memberName(member)} at ${url}`;
    const objection = objectionOf(report, best);
    if (objection === "unknownLog")
      throw new CommandFailure(`${name} is running, but does not report its last log entry: ${NO_REPORT_ADVICE}`);
    if (objection === "hasLeader") {
      throw new CommandFailure(
        `${name} still follows a leader: if the others have failed just now, try again in a moment`,
      );
    }
    if (objection === "newerLog") {
      const advice =
        report?.isObserver === true ? "give a copy of its data directory" : "run this command on its machine";
      throw new CommandFailure(`${name} runs, and has newer data than ${best.path}: ${advice}`);
    }
  }
}

export const NO_REPORT_ADVICE: string =
  "stop it, and give a copy of its data directory. If it is a member of this release with certificates of your own, " +
  "--cacert, --cert and --key with a member's credentials let this command query it";

/**
 * Returns a sentence that says whether acknowledged writes could be missing after the recovery from quorum loss. A
 * write is acknowledged once a quorum has it, so it can be missing if the members whose Raft logs are unknown form a
 * quorum. `seenIds` are the members whose logs are known, from a copy of their data or because they are running.
 *
 * Returns null if enough logs are known but `isOtherwiseComplete` is false, because the report on corrupt directories or
 * on the witness has already named a loss.
 */
export function missingText(
  { members, witness }: CachedMemberList,
  seenIds: readonly bigint[],
  best: Copy,
  isOtherwiseComplete = true,
): string | null {
  const unseen = unseenQuorum(members, seenIds);
  if (unseen === null) {
    if (!isOtherwiseComplete) return null;
    if (witness !== undefined)
      return "The data has all that was committed with or without the witness, so no acknowledged write is missing, unless a copy is an old one.";
    return "Every majority includes a member whose data was read, so no acknowledged write is missing, unless a copy is an old one.";
  }
  return (
    `What ${unseen.map(memberName).join(" and ")} acknowledged without the others after revision ${best.revision} could be ` +
    "missing. If a disk of theirs can be read, give a copy of its data directory."
  );
}

/**
 * Returns a warning if an observer (read replica) has applied more entries than `best`, the copy of the data to recover
 * from. Otherwise returns null. Observers hold only committed entries, so the extra entries are acknowledged writes
 * that the recovery would lose. The observer cannot be queried directly, so its progress is taken from the members'
 * reports.
 */
export function newerObserverText(running: readonly RunningPeer[], best: Copy): string | null {
  const [newest] = running
    .flatMap(({ report }) => report?.observers?.listed ?? [])
    .sort((a, b) => b.appliedIndex - a.appliedIndex);
  if (newest === undefined || newest.appliedIndex <= best.lastEntry.index) return null;
  return (
    `The observer ${escapeForTerminal(Buffer.from(JSON.stringify(shortened(newest.name))))} has applied entry ${newest.appliedIndex}, so it has writes that this copy lacks. ` +
    "To keep them, stop it and give a copy of its data directory."
  );
}

export function copyText({ path, roster: cachedMembers, revision, writtenMs, lastEntry, isObservers }: Copy): string {
  const member = cachedMembers?.members.find(({ id }) => id === cachedMembers.memberId);
  const unrelated = isObservers === true ? "an observer" : "a member that was removed";
  const what = cachedMembers === null ? "a snapshot" : member === undefined ? unrelated : memberName(member);
  const written = `${new Date(writtenMs).toISOString().slice(0, 19).replace("T", " ")} UTC`;
  return `${path} (${what}): up to revision ${revision}, files dated ${written}, entry ${lastEntry.index} of term ${lastEntry.term}`;
}

export function memberName({ id, name }: Pick<Member, "id" | "name">): string {
  return nameOf({ id: idText(id), name });
}

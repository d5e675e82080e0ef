/** Puts into words which copy a rescue goes on with, and what could be missing. lifecycle/src/disaster-recovery/rescue-copy.ts decides. */
import { nameOf, shortened } from "@quorate/health";
import { objectionOf, rankCopies, unseenQuorum } from "@quorate/lifecycle/disaster-recovery/rescue-copy";
import { idText, type Member } from "@quorate/membership";
import type { Copy, Roster, Sighting } from "@quorate/server/recovery";
import { escapeForTerminal } from "../../ctl/terminal.ts";
import { CommandFailure } from "../confirmation-prompt.ts";

/** The best first. Throws {@link CommandFailure} for a copy of another cluster than `own`. */
export function ranked(copies: readonly Copy[], own: Copy): Copy[] {
  const { order, foreign } = rankCopies(copies, own);
  if (foreign === undefined) return order;
  throw new CommandFailure(
    `${foreign.path} is of another cluster than ${own.path}, or from before a restore of it: leave it out, or take it by "cluster restore"`,
  );
}

/** Throws {@link CommandFailure} if a member that runs has, or may have, more than `best`. */
export function rejectIfNewerMemberRuns(running: readonly Sighting[], best: Copy): void {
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
 * `seenIds`: the members whose logs are known, from a copy or because they run. Null if all that matter are known, but not `isAllRead`:
 * a salvage has then said what is missing.
 */
export function missingText(
  { members }: Roster,
  seenIds: readonly bigint[],
  best: Copy,
  isAllRead = true,
): string | null {
  const unseen = unseenQuorum(members, seenIds);
  if (unseen === null) {
    if (!isAllRead) return null;
    return "Every majority includes a member whose data was read, so no acknowledged write is missing, unless a copy is an old one.";
  }
  return (
    `What ${unseen.map(memberName).join(" and ")} acknowledged without the others after revision ${best.revision} could be ` +
    "missing. If a disk of theirs can be read, give a copy of its data directory."
  );
}

/**
 * Names the observer that has applied most, if that is more than `best` has; else null. Observers have only committed entries, so it holds
 * acknowledged writes that would be lost. Members know this by what the observer has said, and nobody can ask it.
 */
export function newerObserverText(running: readonly Sighting[], best: Copy): string | null {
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

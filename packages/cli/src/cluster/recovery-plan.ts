/** Decides which copy a rescue goes on with, and says what could be missing. Asks nobody; the result depends on the arguments alone. */
import { compareEnds, nameOf, shortened } from "@quorate/health";
import { idText, type Member } from "@quorate/membership";
import type { Copy, Roster, Sighting } from "@quorate/server/recovery";
import { forScreen } from "../ctl/terminal.ts";
import { Refusal } from "./consent.ts";

/**
 * The best first, by raft's own rule: the later term of the last entry, then the longer log. The revision would mislead, because a
 * deposed leader's log may be long with writes that nobody acknowledged. Throws {@link Refusal} for a copy of another cluster than `own`.
 */
export function ranked(copies: readonly Copy[], own: Copy): Copy[] {
  const order = [...copies].sort((a, b) => compareEnds(b.lastEntry, a.lastEntry) || b.writtenMs - a.writtenMs);
  const stranger = order.find(({ roster, memberIds, foundedAs, revision }, place) => {
    if (roster !== null && own.roster !== null) return roster.clusterId !== own.roster.clusterId;
    // A snapshot names no cluster. One from before a restore by etcd's tools has later entries than the log, and older revisions.
    const isOutOfOrder = order.slice(place).some((each) => each.revision > revision);
    return foundedAs !== own.foundedAs || !memberIds.some((id) => own.memberIds.includes(id)) || isOutOfOrder;
  });
  if (stranger === undefined) return order;
  throw new Refusal(
    `${stranger.path} is of another cluster than ${own.path}, or from before a restore of it: leave it out, or take it by "cluster restore"`,
  );
}

/** Throws {@link Refusal} if a member that runs has, or may have, more than `best`. */
export function refuseBetter(running: readonly Sighting[], best: Copy): void {
  for (const { member, url, report } of running) {
    const name = `${memberName(member)} at ${url}`;
    if (report?.lastEntry === undefined)
      throw new Refusal(`${name} runs, and does not tell how far its data goes: ${MUTE}`);
    if (report.leader !== null) {
      throw new Refusal(`${name} still follows a leader: if the others have failed just now, try again in a moment`);
    }
    if (compareEnds(report.lastEntry, best.lastEntry) > 0) {
      const advice =
        report.isObserver === true ? "give a copy of its data directory" : "run this command on its machine";
      throw new Refusal(`${name} runs, and has newer data than ${best.path}: ${advice}`);
    }
  }
}

export const MUTE: string =
  "stop it, and give a copy of its data directory. If it is a member of this release with certificates of your own, " +
  "--cacert, --cert and --key with those of a member let it tell";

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
  const voters = members.filter(({ isLearner }) => !isLearner);
  const unseen = voters.filter(({ id }) => !seenIds.includes(id));
  if (2 * unseen.length <= voters.length) {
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
    `The observer ${forScreen(Buffer.from(JSON.stringify(shortened(newest.name))))} has applied entry ${newest.appliedIndex}, so it has writes that this copy lacks. ` +
    "To keep them, stop it and give a copy of its data directory."
  );
}

export function copyText({ path, roster, revision, writtenMs, lastEntry, isObservers }: Copy): string {
  const member = roster?.members.find(({ id }) => id === roster.memberId);
  const stranger = isObservers === true ? "an observer" : "a member that was removed";
  const what = roster === null ? "a snapshot" : member === undefined ? stranger : memberName(member);
  const written = `${new Date(writtenMs).toISOString().slice(0, 19).replace("T", " ")} UTC`;
  return `${path} (${what}): up to revision ${revision}, files dated ${written}, entry ${lastEntry.index} of term ${lastEntry.term}`;
}

export function memberName({ id, name }: Pick<Member, "id" | "name">): string {
  return nameOf({ id: idText(id), name });
}

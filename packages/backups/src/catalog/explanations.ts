/** Puts the catalog's caveats and refusals into words, so that every command says the same. The lines are not escaped. */
import { zonedTimeText } from "@quorate/platform/formats";
import type { Position } from "./archive.ts";
import { type History, headOf } from "./history.ts";
import type { Caveat, Refusal, RefusalCause } from "./outcomes.ts";
import type { Holder } from "./unseen.ts";

/** The TTL of a restored lease of which only the ID is known. */
export const UNKNOWN_TTL_SECONDS = 60;
/** The most histories that a message lists. */
export const HISTORIES_SHOWN_MAX = 8;

const GATHERING = "copy the directories of all members into one, with their hidden files, and name that with --from";

/** Returns a text like "revision 7 of 2026-12-24 18:00:00 UTC". */
export function positionText({ revision, timeMs }: Position): string {
  return `revision ${revision} of ${zonedTimeText(timeMs)}`;
}

/** The first line is a clause, as after "Error:". The others are sentences. */
export function refusalLines({ cause, caveats }: Refusal): string[] {
  const hasOthers = caveats.some(({ kind }) => kind === "others");
  const [headline, ...choices] = causeLines(cause, hasOthers);

  // The way to the whole data comes before the offer of an earlier moment.
  return [headline!, ...caveatLines(caveats), ...choices];
}

/** Returns sentences, and indented lists after some of them. */
export function caveatLines(caveats: readonly Caveat[]): string[] {
  const hasUnreadable = caveats.some(({ kind }) => kind === "unreadable");
  const newerHolders = caveats.flatMap((caveat) => (caveat.kind === "newer" ? caveat.holder : []));
  const isRepetition = (caveat: Caveat): boolean => caveat.kind === "elsewhere" && newerHolders.includes(caveat.holder);

  return caveats.filter((caveat) => !isRepetition(caveat)).flatMap((caveat) => linesOf(caveat, hasUnreadable));
}

function causeLines(cause: RefusalCause, hasOthers: boolean): string[] {
  switch (cause.kind) {
    case "absent": {
      const wanted = cause.name ?? (hasOthers ? "backup of this cluster" : "backups");
      return [`${cause.places.join(" and ")} ${cause.places.length === 1 ? "has" : "have"} no ${wanted}`];
    }
    case "unseen":
      return ["the backups cannot all be read from here"];
    case "ambiguous":
      return [
        "several clusters have backups here, or one that was cloned, restored or re-initialized. Name a backup of the one that you mean:",
        ...historyLines(cause.histories),
      ];
    case "unreachable": {
      const { problem, last, next } = cause;
      const lines = [
        last === null
          ? "that moment is before the first backup of this history"
          : `that moment cannot be reached: ${problem}`,
      ];
      if (last !== null) {
        lines.push(`The last moment that can be reached before it is ${positionText(last)}:  --to ${last.revision}`);
      }
      if (next !== undefined) {
        lines.push(`The next moment is revision ${next.revision}, which ${next.name} has in its history.`);
      }
      return lines;
    }
    case "too-many": {
      const { backups } = cause;
      const advice = "--from names one, and --until leaves later ones out";
      return [`${backups.length} backups cover that period, from ${backups[0]!.name} on; ${advice}`];
    }
  }
}

function linesOf(caveat: Caveat, hasUnreadable: boolean): string[] {
  switch (caveat.kind) {
    case "unreadable":
      return [`The backups in ${caveat.place} cannot be read: ${caveat.problem}. To read them, ${caveat.remedy}.`];
    case "newer": {
      const stored = `The members have stored the writes up to revision ${caveat.revision} or beyond`;
      if (caveat.holder !== null)
        return [`${stored}, and the rest is ${whereText(caveat.holder)}. Run this command there, or ${GATHERING}.`];
      return [hasUnreadable ? `${stored}.` : `${stored}, but their newest files are not here.`];
    }
    case "elsewhere":
      return [
        `Backups that are not here, up to ${caveat.backups.at(-1)!.name}, are ${whereText(caveat.holder)}. To read them, ${GATHERING}.`,
      ];
    case "silent":
      return [
        `${caveat.members.join(" and ")} could not be asked. Unless all machines share the backup directory, more backups may be there.`,
      ];
    case "attempted":
      return [`The cluster has begun a backup of revision ${caveat.revision}, which was not seen. It may have failed.`];
    case "assumed":
      return [
        `Only its time and revision connect ${caveat.backup.name} with this history: it is of an earlier release, or markers or the members' records are missing. ` +
          "If the cluster was cloned or its disks were rolled back, the result may have the wrong writes.",
      ];
    case "maybe-copy":
      return [
        `The backups from ${caveat.first.name} on were made after a reboot, a move or a recovery, or else by a copy of the cluster. ` +
          `If a copy made them, name ${caveat.previous.name} to get the original.`,
      ];
    case "replaced":
      return [
        `This cluster has no backup from that moment or before, so those of the cluster ${caveat.clusterId}, which it has replaced, are used.`,
      ];
    case "foreign":
      return [
        `Warning: these are the backups of another cluster, ${caveat.clusterId}. The cluster here has none there.`,
      ];
    case "others":
      return [
        "These backups have other writes: of another cluster or a copy, or from beyond a recovery, a rollback or a reboot. They are used only if you name one:",
        ...historyLines(caveat.histories),
      ];
    case "orphan":
      return [`${caveat.name} has a later revision, but the full backup that it follows is missing.`];
    case "skipped":
      return [`Another backup is used, because ${caveat.problem}.`];
    case "bridged": {
      const { problem, backup } = caveat;
      const why =
        problem === null
          ? "No increment has that moment"
          : `No increment can be used for that moment, because ${problem}`;
      return [
        `${why}, so it is taken from the history in ${backup.name}.`,
        `The keys are exact, but users, roles and leases are as of that backup. Keys whose lease had ended by then expire after ${UNKNOWN_TTL_SECONDS} s.`,
      ];
    }
    case "ends-early":
      return ["These backups have nothing later. Any write between then and the requested time is left out."];
  }
}

function whereText({ member, place }: Holder): string {
  return `in ${place} on the machine of ${member}`;
}

function historyLines(histories: readonly History[]): string[] {
  const fullestFirst = histories.toSorted((a, b) => b.end.revision - a.end.revision);
  const lines = fullestFirst
    .slice(0, HISTORIES_SHOWN_MAX)
    .map((history) => `  ${headOf(history).name}  (up to ${positionText(history.end)})`);

  const restCount = histories.length - lines.length;
  return restCount === 0 ? lines : [...lines, `  and ${restCount} more, which "quorate backup list" shows`];
}

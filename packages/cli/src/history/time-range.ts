/**
 * Parses --since and --until, given as times or revisions, into a period of the history. Both boundaries are inclusive.
 *
 * A time does not map to a single revision boundary: some revisions have no recorded time, and members' clocks differ.
 * So a period has a range of candidate revisions, and {@link positionInPeriod} classifies each revision by its recorded
 * time.
 */

import type { MomentResponse, Stamp } from "@quorate/api/messages";
import { localTimeText } from "@quorate/platform/formats";
import { CommandError, UsageError } from "../command/errors.ts";
import type { Flag } from "../command/flags.ts";
import { type FlagValues, flag } from "../command/flags.ts";
import { isLaterToday, pastSpanOf } from "../time/time-arguments.ts";

export const PERIOD_FLAGS: readonly Flag[] = [
  flag("since", "string", 'from this time or revision on: 02:00, yesterday, "2026-12-24 18:00", 1h, 5120'),
  flag("until", "string", "up to and including this day, minute, second or revision (default: now)"),
  flag("revision", "string", "only this revision, or these: 5120, 5120-5300"),
];

/** The smallest ten-digit Unix time in seconds, in the year 2001. */
const UNIX_SECONDS_MIN = 1e9;

/** One boundary of a period: either a Unix time (ms) or a revision. */
interface Boundary {
  readonly timeMs?: number;
  readonly revision?: number;
  /**
   * The alternative reading of the number in `revision`, as a past Unix time or date. Undefined if the number cannot be
   * one. {@link periodOf} decides whether the user meant a revision or a time.
   */
  readonly asTime?: Boundary;
}

export interface Boundaries {
  readonly since: Boundary;
  /** The end of the period. An empty object means "until now". */
  readonly until: Boundary;
}

export interface Period extends Boundaries {
  /**
   * The revisions from `firstRevision` to `lastRevision` might be in the time period. All other revisions are certainly
   * outside the period.
   */
  readonly firstRevision: number;
  readonly lastRevision: number;
  /**
   * The revisions from `firstSureRevision` to `lastSureRevision` are certainly in the time period, even if they have no
   * recorded time.
   */
  readonly firstSureRevision: number;
  readonly lastSureRevision: number;
}

type RevisionsAtTime = Pick<MomentResponse, "revisionBefore" | "firstRevisionSince" | "revisionAfter">;

/** Parses --since, --until and --revision. Throws CommandError. */
export function boundariesOf(values: FlagValues, nowMs: number): Boundaries {
  const boundaries = values.isSet("revision") ? boundariesOfRevisions(values) : boundariesOfFlags(values, nowMs);
  if ((boundaries.since.asTime ?? boundaries.until.asTime) === undefined) checkOrder(boundaries);
  return boundaries;
}

function checkOrder(boundaries: Boundaries): void {
  const { since, until } = boundaries;
  if ((since.timeMs ?? 0) > (until.timeMs ?? Infinity) || (since.revision ?? 0) > (until.revision ?? Infinity)) {
    throw new UsageError(`${periodText(boundaries)} ends before it begins`);
  }
}

/**
 * True if `text` is a revision number. A number with a leading zero is not one: it is more likely a time of day without
 * its colon. Revisions may have 16 digits, because a disaster recovery (`cluster restore` or `cluster rescue`) raises
 * the revision that far.
 */
function isRevision(text: string): boolean {
  return /^[1-9]\d*$/.test(text) && Number.isSafeInteger(Number(text));
}

function boundariesOfRevisions(values: FlagValues): Boundaries {
  if (values.isSet("since") || values.isSet("until"))
    throw new UsageError("--revision takes the place of --since and --until");
  const [first = "", last = first, ...more] = values.text("revision").split("-");
  if (!isRevision(first) || !isRevision(last) || more.length > 0) {
    throw new UsageError(`--revision takes 5120 or 5120-5300, and not ${JSON.stringify(values.text("revision"))}`);
  }
  return { since: { revision: Number(first) }, until: { revision: Number(last) } };
}

function boundariesOfFlags(values: FlagValues, nowMs: number): Boundaries {
  if (!values.isSet("since")) throw new UsageError("say from when on, as in --since 02:00 or --since 1h");
  const until = values.isSet("until") ? boundaryOf("until", values.text("until"), nowMs) : {};
  const since = boundaryOf("since", values.text("since"), nowMs);
  // At 15:00, "--until 5pm" is first parsed as 5pm yesterday. If --since is later than that, as in "--since 9am --until
  // 5pm", the user means 5pm today, so the period is still open. The same holds for "--since 10pm --until 2am" at
  // 01:00.
  const beginsAfterYesterdays = (since.timeMs ?? 0) > (until.timeMs ?? Infinity);
  return { since, until: beginsAfterYesterdays && isLaterToday(values.text("until"), nowMs) ? {} : until };
}

function boundaryOf(name: "since" | "until", text: string, nowMs: number): Boundary {
  const asTime = (): Boundary => {
    const { firstMs, lastMs } = pastSpanOf(name, text, nowMs);
    if (name === "since") return { timeMs: firstMs };
    // "now" and "today" leave the period open, so that it includes recent writes by members whose clocks are ahead.
    return lastMs >= nowMs ? {} : { timeMs: lastMs };
  };
  if (!isRevision(text.trim())) return asTime();
  try {
    return { revision: Number(text), asTime: asTime() };
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    return { revision: Number(text) };
  }
}

/**
 * Resolves a number that could be a revision or a time. The number means a time if the store has not reached that
 * revision, or if a restore has made the store skip far past that revision. The parameter `revision` is the store's
 * current revision.
 */
function decided({ asTime, ...end }: Boundary, revision: number): Boundary {
  if (asTime === undefined) return end;
  const isSkipped = end.revision! >= UNIX_SECONDS_MIN && end.revision! * 100 < revision;
  return end.revision! > revision + 1 || isSkipped ? asTime : end;
}

/**
 * Maps the boundaries to revisions. `revision` is the store's current revision. Rejects with CommandError for a future
 * revision, or for a time if the member records no revision times.
 */
export async function periodOf(
  reader: { moment(timeMs: number): Promise<RevisionsAtTime | null> },
  typed: Boundaries,
  revision: number,
): Promise<Period> {
  const boundaries = { since: decided(typed.since, revision), until: decided(typed.until, revision) };
  checkOrder(boundaries);
  const { since, until } = boundaries;
  if ((since.revision ?? 0) > revision + 1) {
    throw new CommandError(`revision ${since.revision} is in the future: the store is at ${revision}`);
  }
  const momentOf = async (timeMs: number) => {
    const moment = await reader.moment(timeMs);
    if (moment !== null) return { ...moment, revisionAfter: moment.revisionAfter || revision + 1 };
    const cause = new Error("give a revision in place of the time, as in --since 5120, or ask a member of Quorate");
    throw new CommandError("this member records no revision times: it runs etcd", { cause });
  };
  const start = since.timeMs === undefined ? null : await momentOf(since.timeMs);
  const end = until.timeMs === undefined ? null : await momentOf(until.timeMs + 1);
  const last = end === null ? (until.revision ?? revision) : Math.max(end.revisionBefore, end.revisionAfter - 1);
  return {
    ...boundaries,
    // Start at revision 2 at the earliest, because revision 1 is the empty store.
    firstRevision: Math.max(2, start?.firstRevisionSince ?? since.revision!),
    lastRevision: Math.min(last, revision),
    firstSureRevision: start?.revisionAfter ?? since.revision!,
    lastSureRevision: end?.revisionBefore ?? last,
  };
}

/**
 * Classifies a revision relative to the time period. "unsure" means that the revision has no recorded time, and that a
 * boundary of the period falls between its neighboring revisions.
 */
export function positionInPeriod(
  period: Period,
  revision: number,
  stamp: Stamp | undefined,
): "inside" | "outside" | "unsure" {
  const { since, until, firstRevision, lastRevision, firstSureRevision, lastSureRevision } = period;
  if (revision < firstRevision || revision > lastRevision) return "outside";
  const timeMs = stamp?.timeMs ?? 0;
  if (timeMs > 0) return timeMs >= (since.timeMs ?? 0) && timeMs <= (until.timeMs ?? Infinity) ? "inside" : "outside";
  return revision >= firstSureRevision && revision <= lastSureRevision ? "inside" : "unsure";
}

/** Describes a period: "since 2026-12-24 02:00:00", "from revision 7 to revision 9", "at revision 7". */
export function periodText({ since, until }: Boundaries): string {
  const text = ({ timeMs, revision }: Boundary): string =>
    timeMs === undefined ? `revision ${revision}` : localTimeText(timeMs);
  if (until.timeMs === undefined && until.revision === undefined) return `since ${text(since)}`;
  return text(since) === text(until) ? `at ${text(since)}` : `from ${text(since)} to ${text(until)}`;
}

/** Prints the plan and the result of `quorate undelete`, as text or as JSON. */

import type { Tallies } from "@quorate/changes";
import { rootOf } from "@quorate/kubernetes/recovery/storage-keys";
import { localTimeText, sizeText } from "@quorate/platform/formats";
import { printable } from "@quorate/platform/terminal-text";
import type { FlagValues } from "../command/flags.ts";
import { connectionFlags, ownCommand, shellQuote } from "../connection/suggested-commands.ts";
import type { DeletionRun, Deletions } from "../history/deletion-summary.ts";
import type { HistoryReader } from "../history/history-reader.ts";
import type { Period } from "../history/time-range.ts";
import { periodText } from "../history/time-range.ts";
import { ENCRYPTION_FLAG } from "../object-decoding/object-flags.ts";
import {
  bytesJson,
  Columns,
  counted,
  displayText,
  type Output,
  STAMP_HEADINGS,
  stampJson,
} from "../session/output-format.ts";
import { unambiguousTimeText } from "../time/time-arguments.ts";
import { showCreations } from "./plan-diff.ts";
import type { KeyOutcome } from "./undelete-outcome.ts";
import { keysToRestore, type Plan } from "./undelete-plan.ts";
import { undoLines } from "./undo-command.ts";

const HELD = "(--allow-incomplete puts such keys back)";

/** The reason for skipping keys, by outcome. Each text is printed after the number of keys. */
const REASONS: Readonly<Record<Exclude<KeyOutcome, "put-back">, string>> = {
  "written-since": "that somebody has written since",
  "back-already": "back already, with the same value",
  "lease-ended":
    "whose lease has expired or was revoked (--leased all puts such keys back without a lease, permanently)",
  "ttl-lost": "whose time to live is no longer known (--leased all puts such keys back, permanently)",
  leased: "whose lease is still alive (--leased living puts such keys back)",
  lock: "of locks or elections, which their programs acquire again automatically",
  "being-deleted": "of Kubernetes objects that were being deleted",
  "maybe-stale": `whose last value may be missing from what was read, or whose deletion may be outside the period ${HELD}`,
  undated: `whose deletion has no recorded time, and may be outside the period ${HELD}`,
  unchecked: `of Kubernetes objects that may have been in deletion, which this user cannot read or decrypt ${HELD}`,
  "too-large": "too large for the members' --max-request-bytes with the condition that guards the put",
};

const RUNS_SHOWN = 20;
const LISTED_AT_ONCE = 1000;

/** Prints the plan as text. `subject` describes the selection, such as "under app/ by deploy". */
export async function showPlan(
  reader: HistoryReader | null,
  plan: Plan,
  subject: string,
  output: Output,
): Promise<void> {
  const { chosen, unsure, backups, period, tallies } = plan;
  const what = `${subject} ${periodText(period)}`;
  if (chosen.keyCount > 0) output.lines([`Deleted ${what}:`, ...runLines(chosen, output), ""]);
  else if (backups !== null || unsure.keyCount > 0) output.lines([`The history shows no deletion ${what}.`, ""]);
  else output.lines([`Nothing was deleted ${what}.`]);
  if (unsure.keyCount > 0) {
    const heading = "These deletions have no time, and may be outside the period. --revision selects them:";
    output.lines([heading, ...runLines(unsure, output), ""]);
  }
  if (reader === null) {
    for (const omission of backups!.omissions) output.notice(omission);
    return output.explain();
  }
  if (backups !== null) output.lines([...(await compactionLines(reader, plan)), ""]);
  await showSkipped(reader, tallies, output);
  output.explain();

  if (tallies.count("put-back") > 0) {
    showCreations(keysToRestore(plan), tallies.count("put-back"), output);
    output.lines(restoreLines(plan));
  } else if (backups?.uncovered) output.lines(["Nothing to put back was found in what could be read."]);
  else if (tallies.size > 0 || backups !== null) output.lines(["Nothing to put back."]);
}

function runLines(deletions: Deletions, output: Output): string[] {
  const runs = deletions.largest(RUNS_SHOWN);
  const rows = runs.map(({ firstRevision, lastRevision, stamp, lastTimeMs, keyCount, firstKey }) => {
    const [time, ...caller] = output.cellsOf(stamp);
    const end =
      lastTimeMs === 0 || localTimeText(lastTimeMs) === time ? "" : ` to ${localTimeText(lastTimeMs).slice(11)}`;
    const revisions = firstRevision === lastRevision ? `${firstRevision}` : `${firstRevision}-${lastRevision}`;
    return [revisions, time + end, ...caller, keyCount.toLocaleString("en-US"), displayText(firstKey)];
  });
  const others = deletions.keyCount - runs.reduce((sum, { keyCount }) => sum + keyCount, 0);
  const lines = new Columns(["REVISION", ...STAMP_HEADINGS, "KEYS", "FIRST KEY"]).lines(rows);
  return indented(others === 0 ? lines : [...lines, `and ${counted(others)} in smaller deletions`]);
}

async function compactionLines(reader: HistoryReader, { bounds, backups }: Plan): Promise<string[]> {
  const { compactRevision } = bounds;
  const timeMs = (await reader.stamps([compactRevision])).get(compactRevision)?.timeMs ?? 0;
  const when = timeMs === 0 ? "" : ` (${localTimeText(timeMs)})`;
  const { read, uncovered, omissions, originDoubts } = backups!;
  const gone = `The history up to revision ${compactRevision}${when} is compacted: what was deleted until then, and by whom, is gone from it.`;
  if (read.length === 0) return [gone, `No backup was read: ${uncovered!.why}.`];
  const rows = read.map(({ name, timeMs, revision, keyCount }) => {
    return [
      displayText(name),
      timeMs === 0 ? "unknown" : localTimeText(timeMs),
      `${revision}`,
      keyCount.toLocaleString("en-US"),
    ];
  });
  return [
    `The history up to revision ${compactRevision}${when} is compacted, and was read from:`,
    ...indented(new Columns(["BACKUP", "TIME", "REVISION", "KEYS TO PUT BACK"]).lines(rows)),
    ...[...omissions, ...originDoubts].map((clause) => `Note: ${clause}.`),
  ];
}

/** Prints the keys that are not restored, grouped by reason. */
async function showSkipped(reader: HistoryReader, tallies: Tallies<KeyOutcome>, output: Output): Promise<void> {
  for (const [outcome, reason] of Object.entries(REASONS)) {
    const tally = tallies.get(outcome as KeyOutcome);
    if (tally === undefined) continue;
    const { count, examples } = tally;
    const heading = `Left alone: ${counted(count)} ${reason}`;
    if (outcome === "back-already") {
      output.lines([heading]);
      continue;
    }
    let lines = examples.map(({ key }) => displayText(key));
    if (outcome === "written-since") {
      const stamps = await reader.stamps(examples.map(({ modRevision }) => modRevision));
      lines = new Columns(["REVISION", ...STAMP_HEADINGS, "KEY"]).lines(
        examples.map(({ key, modRevision }) => [
          `${modRevision}`,
          ...output.cellsOf(stamps.get(modRevision)),
          displayText(key),
        ]),
      );
    }
    if (count > examples.length) lines.push(`and ${counted(count - examples.length, "other")}; --list shows every key`);
    output.lines([heading, ...indented(lines)]);
  }
}

function restoreLines({ tallies, sums, backups }: Plan): string[] {
  const parts: [number, string][] = [
    [backups?.read.reduce((sum, { keyCount }) => sum + keyCount, 0) ?? 0, "from backups"],
    [sums.young, "created after --since"],
    [sums.leased, "with a lease that is still alive"],
    [sums.unleased, "without their expired or revoked lease"],
  ];
  return [
    `To put back: ${counted(tallies.count("put-back"))} (${sizeText(sums.sizeBytes)}), in the order of creation`,
    ...indented(parts.filter(([count]) => count > 0).map(([count, what]) => `among them ${counted(count)} ${what}`)),
  ];
}

/** Prints one line per key, with its outcome (--list). */
export function listKeys({ keys, backups }: Plan, output: Output): void {
  let lines: string[] = [];
  for (const { key, tag, source } of keys) {
    const backup = backups?.read[source - 1]?.name;
    const from = backup === undefined ? "" : `  from ${displayText(backup)}`;
    const json = { ...bytesJson("key", key), fate: tag, backup };
    lines.push(output.isJson ? JSON.stringify(json) : `${tag.padEnd(13)}  ${displayText(key)}${from}`);
    if (lines.length < LISTED_AT_ONCE) continue;

    output.lines(lines);
    lines = [];
  }
  output.lines(lines);
}

/** Prints what the plan could not cover on stderr, for `-w json`. */
export function noticeOmissions({ backups }: Plan, output: Output): void {
  for (const omission of omissionsOf(backups)) output.notice(omission);
}

function omissionsOf(backups: Plan["backups"]): readonly string[] {
  return backups === null ? [] : [...backups.omissions, ...backups.originDoubts];
}

/** Returns why the plan is incomplete (desired-state/doubts.ts). `wantsBackups` is false for --from none. */
export function doubtsOf({ backups, tallies }: Plan, result: Result | null, wantsBackups: boolean): string[] {
  const doubts = [...(backups?.originDoubts ?? [])];
  if (backups?.uncovered && wantsBackups) {
    const { revision, why } = backups.uncovered;
    doubts.push(`keys that were deleted up to revision ${revision}, if any, are not back: ${why}`);
  }

  const heldCount = tallies.count("maybe-stale") + tallies.count("undated") + tallies.count("unchecked");
  if (heldCount > 0) doubts.push(`held back: ${counted(heldCount)}`);

  const lostCount = tallies.count("ttl-lost") + (result?.done.count("ttl-lost") ?? 0);
  if (lostCount > 0) doubts.push(`not put back, because their time to live is unknown: ${counted(lostCount)}`);

  const refusedCount = tallies.count("being-deleted");
  if (refusedCount > 0)
    doubts.push(`not put back, because Kubernetes would delete them again: ${counted(refusedCount)}`);
  return doubts;
}

/** What `undelete` has written so far. */
export interface Result {
  readonly done: Tallies<KeyOutcome>;
  /** The command that deletes the restored keys again. Null if there are none that `revert` would delete. */
  undo: string | null;
}

export async function showResult(reader: HistoryReader, { done, undo }: Result, output: Output): Promise<void> {
  output.lines([`Put back ${counted(done.count("put-back"))}.`]);
  await showSkipped(reader, done, output);
  if (undo !== null) output.lines(undoLines(undo));
}

/** Returns the report for `-w json`. `result` is null if the plan was not applied. */
export function reportJson({ chosen, unsure, backups, bounds, tallies }: Plan, result: Result | null): object {
  const runJson = ({ firstRevision, lastRevision, stamp, keyCount, firstKey }: DeletionRun): object => {
    return { firstRevision, lastRevision, ...stampJson(stamp), keys: keyCount, ...bytesJson("firstKey", firstKey) };
  };
  const omissions = omissionsOf(backups);
  return {
    deletions: chosen.largest().map(runJson),
    deletionsWithoutTime: unsure.largest().map(runJson),
    compactedUpTo: backups === null ? null : bounds.compactRevision,
    backups: (backups?.read ?? []).map(({ name, revision, keyCount }) => ({ name, revision, keys: keyCount })),
    plan: tallies.counts,
    done: result?.done.counts ?? null,
    ...(result?.undo && { undo: result.undo }),
    ...(omissions.length > 0 && { omissions }),
  };
}

/** Names the command that brings back the Kubernetes objects which the plan refuses. */
export function objectAdvice(typed: FlagValues, prefix: string, { tallies }: Plan): string {
  const root = rootOf(Buffer.from(tallies.get("being-deleted")!.examples[0]!.key).toString()) ?? "";
  const words = [prefix.startsWith(root) ? prefix : root, ...givenFlags(typed, "since", "until", "revision")];
  const command = undeleteCommandLine(typed, [...words, ...givenFlags(typed, ENCRYPTION_FLAG.name), "--kubectl"]);
  return `Bring Kubernetes objects back through the API server:\n  ${printable(command)}`;
}

/** Returns an `undelete` command for the same cluster and backups. `typed` are the flags without the environment's. */
export function undeleteCommandLine(typed: FlagValues, words: readonly string[]): string {
  const own = [...words, ...givenFlags(typed, "from", "identity")].map(shellQuote);
  return [ownCommand(), "undelete", ...own, ...connectionFlags(typed, null)].join(" ");
}

/**
 * Tells the user how to resume an undelete, with absolute --since and --until values. A relative duration would select
 * different deletions later, and an open-ended period would include new deletions.
 */
export function resumeHint(values: FlagValues, period: Period): string {
  if (values.isSet("revision")) return "The same command resumes from there.";

  return `The same command with ${periodFlags(period)} resumes from there.`;
}

/** Returns --since and --until with absolute values, quoted for the shell. */
export function periodFlags(period: Period): string {
  const wordOf = ({ timeMs, revision = period.lastRevision }: Period["since" | "until"]): string =>
    shellQuote(timeMs === undefined ? `${revision}` : unambiguousTimeText(timeMs));
  return `--since ${wordOf(period.since)} --until ${wordOf(period.until)}`;
}

function givenFlags(values: FlagValues, ...names: readonly string[]): string[] {
  return names.filter((name) => values.isSet(name)).map((name) => `--${name}=${values.text(name)}`);
}

function indented(lines: readonly string[]): string[] {
  return lines.map((line) => `  ${line}`);
}

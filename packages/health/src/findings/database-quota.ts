/**
 * Health checks for databases that are nearly or completely full. Live keys count against the quota, and old revisions
 * against a separate history limit. The results also say which keys use the space.
 */

import { FINDINGS } from "../finding-table.ts";
import { amountText, holderText, holdingsIn, largestHolder } from "../holdings.ts";
import type { Alarm, ClusterReport, SelfReport } from "../report.ts";
import {
  DISARM_SHARE,
  type Fullness,
  fullnessOf,
  NEARLY_FULL,
  type SpaceReport,
  type SpaceUsage,
} from "../space-usage.ts";
import { fullestOf, volumeRemedy, volumeText } from "./disk-space.ts";
import {
  asWord,
  type Brief,
  type Finding,
  finding,
  type NamedReport,
  namedReportsOf,
  suspendCommand,
} from "./finding.ts";

const DEFRAGMENT = "defrag --cluster";
export const DISARM = "alarm disarm";
const EFFECT = "At 100 % the cluster rejects writes.";
const FREE_MEMORY =
  "Restart that member with more memory (for leases and watches, raise --max-old-space-size too); or end watches, revoke leases, or delete keys and free the history.";
const COMPARE_QUOTAS =
  "etcd does not report its --quota-backend-bytes: if that member's is smaller than the others', raise it and delete nothing. Otherwise:";
const RAISE_IF_SMALLER =
  "If that member's --quota-backend-bytes is smaller than the others', raise it and delete nothing; otherwise free space.";

type Part = keyof Fullness;
const PARTS: readonly Part[] = ["live", "history"];

const KINDS = { live: "database-nearly-full", history: "history-nearly-full" } as const;

export function quotaFindings(report: ClusterReport): Finding[] {
  // Report nothing during a NOSPACE alarm, because the alarm is reported separately and already describes the full
  // database.
  if (report.alarms.some(({ type }) => type === "NOSPACE")) return [];
  const reported = namedReportsOf(report.members);
  return [
    ...PARTS.flatMap((part) => fullestMemberFindings(reported, part)),
    ...reported.flatMap((each) => (each.space ? memoryFindings(each) : singleQuotaFindings(each, report))),
  ];
}

function memoryFindings({ id: memberId, name, space }: NamedReport): Finding[] {
  if ((space?.memoryShare ?? 0) < NEARLY_FULL) return [];
  return [finding("memory", `At ${name}, ${memoryText(space!)}.`, { effect: EFFECT, advice: FREE_MEMORY, memberId })];
}

function memoryText({ memoryShare = 0 }: SpaceReport): string {
  return `keys, history, leases and watches take ${percentOf(memoryShare, 1)} of their memory`;
}

/** Says who holds the leases and what helps, if they take most of the live bytes. Deleting keys would not help then. */
function leaseCause({ space, limits }: SelfReport): { text: string; remedy: string; ownCommands: string[] } | null {
  if (space?.leases === undefined || space.leases.bytes <= space.liveBytes / 2) return null;

  const { count, bytes } = space.leases;
  const holder = largestHolder(holdingsIn([{ name: "", limits }]), "leases", count / 10);
  const held =
    holder === undefined ? "" : `, ${amountText("leases", holder.total)} of them held by ${holderText(holder)}`;
  const suspend = holder && suspendCommand(holder);
  const stop = suspend === undefined ? "Stop the program that grants them" : "Suspend that user";
  return {
    text: `${amountText("leases", count)} leases take ${percentOf(bytes, space.quotaBytes)} of the quota${held}`,
    remedy: `${stop} and let them expire, revoke them, or raise --quota-backend-bytes.`,
    ownCommands: [suspend ?? "space"],
  };
}

/** Reports only the member that is nearest to its limit, because all members hold the same data. */
function fullestMemberFindings(reported: readonly NamedReport[], part: Part): Finding[] {
  const [fullest] = reported
    .flatMap((own) => (own.space === undefined ? [] : { own, space: own.space, share: fullnessOf(own.space)[part] }))
    .sort((a, b) => b.share - a.share);
  if (fullest === undefined || fullest.share < NEARLY_FULL) return [];
  const { own, space } = fullest;
  const leases = part === "live" ? leaseCause(own) : null;
  const title = `At ${own.name}, ${leases?.text ?? usageText(space, part)}.`;
  const smaller = smallerLimitOf(own, reported);
  if (smaller !== undefined) return [finding(KINDS[part], title, { advice: `${EFFECT} Delete nothing: ${smaller}.` })];
  if (leases !== null)
    return [finding(KINDS[part], title, { advice: `${EFFECT} ${leases.remedy}`, ownCommands: leases.ownCommands })];
  return [finding(KINDS[part], title, { effect: EFFECT, ownCommands: ["space", freeCommand(space, part)] })];
}

/**
 * Warns if a database is near its quota, for a member that runs etcd. Such a member has one
 * size limit for live keys and old revisions together.
 */
function singleQuotaFindings(reported: NamedReport, report: ClusterReport): Finding[] {
  const { name, databaseBytes, databaseBytesInUse, quotaBytes } = reported;
  if (quotaBytes <= 0 || databaseBytes < NEARLY_FULL * quotaBytes) return [];
  const has = `The database of ${name} has ${percentOf(databaseBytes, quotaBytes)} of its quota`;
  if (databaseBytesInUse >= NEARLY_FULL * quotaBytes) {
    const advice = "Compact old revisions, and defragment etcd members; or raise --quota-backend-bytes.";
    const commands = [compaction(report), DEFRAGMENT];
    return [finding("database-nearly-full", `${has}; at 100 % the cluster rejects writes.`, { advice, commands })];
  }
  const advice =
    "Quorate counts what is in use; an etcd member rejects writes at 100 %, and defragmenting frees the rest.";
  const title = `${has}, ${percentOf(databaseBytesInUse, quotaBytes)} in use.`;
  return [finding("database-nearly-full", title, { severity: "note", advice, commands: [DEFRAGMENT] })];
}

/** Returns the advice and commands for a NOSPACE alarm. `reported` is the report of the member that raised it. */
export function noSpaceRemedy(
  alarm: Alarm,
  reported: SelfReport | null,
  report: ClusterReport,
): Omit<Finding, "severity" | "kind" | "title"> {
  const refuses = "The whole cluster rejects all writes except deletes";
  const volume = reported === null ? undefined : fullestOf(reported);
  if (reported !== null && volume !== undefined && volume.missingBytes > 0) {
    return { ...volumeRemedy(reported, volume, `${refuses}: ${volumeText(volume)}.`), alarm };
  }
  const member = report.members.find(({ id }) => id === alarm.memberId);
  if (member?.kind === "silent") {
    const step = "Free space and start it; or disarm the alarm, and the others continue without it.";
    const advice = `${refuses}. That member does not answer, so it cannot clear its alarm: its volume or its database was full. ${step}`;
    const brief = { advice: `${refuses}, and that member does not answer, so it cannot clear its alarm. ${step}` };
    return { advice, brief, commands: [DISARM], alarm };
  }
  const smaller = reported && smallerLimitOf(reported, namedReportsOf(report.members));
  if (smaller) {
    const advice = `${refuses}. Delete nothing: ${smaller}. Disarm the alarm if it stays after that.`;
    const brief = { advice: `${refuses}. Delete nothing: ${smaller}, and disarm the alarm if it stays.` };
    return { advice, brief, commands: [DISARM], alarm };
  }
  const quotas = report.members.flatMap((each) => (each.isLearner ? [] : each.report?.quotaBytes));
  const doubt = quotas.length > 1 && quotas.includes(0) ? ` ${COMPARE_QUOTAS}` : "";
  const briefly = (cause: string, step: string): Brief => ({
    advice: `${refuses}: ${cause}. ${doubt === "" ? step : RAISE_IF_SMALLER}`,
  });
  if (reported?.space === undefined) {
    const advice =
      `${refuses}: its database has reached the quota.${doubt} Free the history, or a prefix with it. The commands of ctl do the first ` +
      "by hand; only etcd members need the defragmentation.";
    const brief = briefly(
      "its database has reached the quota",
      'Free the history, with the first command below or by hand with those of ctl; if that is not enough, give "space free" a prefix to delete.',
    );
    return {
      advice,
      brief,
      ownCommands: ["space free --history"],
      commands: [compaction(report), DEFRAGMENT, DISARM],
      alarm,
    };
  }
  if ((reported.space.memoryShare ?? 0) >= DISARM_SHARE)
    return { advice: `${refuses}: ${memoryText(reported.space)}. ${FREE_MEMORY}`, ownCommands: ["space"], alarm };
  // `fullnessOf` ignores old revisions if they are compacted automatically (`compactsForSpace`). But the NOSPACE alarm
  // shows that compaction did not free enough space. So clear that flag, to count old revisions as a possible cause.
  const space = { ...reported.space, compactsForSpace: false };
  const full = PARTS.filter((part) => fullnessOf(space)[part] >= NEARLY_FULL);
  if (full.length === 0) {
    const advice =
      `${refuses}, although that member has free space. The alarm clears automatically, unless it was raised by hand or by a write that ` +
      "would still not fit, or --auto-disarm-nospace is off.";
    return { advice, commands: [DISARM], alarm };
  }
  const leases = full.includes("live") ? leaseCause(reported) : null;
  if (leases !== null) {
    const { text, remedy, ownCommands } = leases;
    return { advice: `${refuses}: ${text}.${doubt} ${remedy}`, brief: briefly(text, remedy), ownCommands, alarm };
  }
  const causes = full.map((part) => usageText(space, part)).join("; ");
  // If both the live keys and the old revisions are near their limits, give advice only on the live keys. The suggested
  // command, `space free` with a prefix, also compacts the old revisions.
  const first = full[0]!;
  return {
    advice: `${refuses}: ${causes}.${doubt} ${FINDINGS[KINDS[first]][1]}`,
    brief: briefly(causes, FINDINGS[KINDS[first]][1]),
    ownCommands: ["space", freeCommand(space, first)],
    alarm,
  };
}

/**
 * Says why a learner would soon stop the cluster's writes if it voted, and what to do. Returns undefined if it can hold the
 * data of `others`, or has no report. The text has no figure that changes with each write.
 */
export function promotionObstacleOf(learner: SelfReport | null, others: readonly SelfReport[]): string | undefined {
  if (learner === null) return undefined;
  const shareOf = ({ space }: SelfReport): number => space?.memoryShare ?? 0;
  if (shareOf(learner) >= DISARM_SHARE && others.some((each) => !each.isObserver && shareOf(each) < NEARLY_FULL))
    return "keys, history, leases and watches nearly fill their share of its memory, so restart it with more";
  const isFull = Array.isArray(learner.volumes) && learner.volumes.some((volume) => volume?.missingBytes > 0);
  return isFull ? "its volume is full, so enlarge that or free space there" : smallerLimitOf(learner, others, true);
}

/**
 * Names a limit that the data fills or nearly fills, and that is larger at another member. With `doubtsUnknown`, the quota of
 * an etcd that does not report it may be larger too. A cluster whose members are all equally full must stay replaceable,
 * so observers, which have no limits, do not count.
 */
function smallerLimitOf(own: SelfReport, others: readonly SelfReport[], doubtsUnknown = false): string | undefined {
  const usage = usageOf(own);
  for (const part of PARTS) {
    const limit = part === "live" ? "quotaBytes" : "historyLimitBytes";
    // A learner may not have applied all data yet.
    const usedBytes = Math.max(usage[`${part}Bytes`], ...others.map(({ space }) => space?.[`${part}Bytes`] ?? 0));
    const isLarger = (bytes: number): boolean => bytes < 0 || bytes > usage[limit] || (doubtsUnknown && bytes === 0);
    const larger = others.flatMap((each) => (each.isObserver ? [] : usageOf(each))).find((it) => isLarger(it[limit]));
    if (larger === undefined || !(usage[limit] > 0 && usedBytes >= NEARLY_FULL * usage[limit])) continue;
    // The history limit follows the quota unless it is set.
    const isQuota = [usage, larger].every((each) => each[limit] === each.quotaBytes);
    const flag = isQuota ? "--quota-backend-bytes" : "--history-limit-bytes";
    const wanted = larger[limit] === 0 ? "a larger one" : `${flag} ${larger[limit]}, as another member has`;
    return `its ${flag} of ${usage[limit]} is too small for the data, so restart it with ${wanted}`;
  }
  return undefined;
}

/** etcd has one limit for its whole database, which is 0 if it is unknown. */
function usageOf({ space, databaseBytes, quotaBytes }: SelfReport): Omit<SpaceUsage, "compactsForSpace"> {
  return space ?? { liveBytes: databaseBytes, quotaBytes, historyBytes: 0, historyLimitBytes: quotaBytes };
}

/**
 * Returns part of a sentence that says how near the live keys or the old revisions are to their size limit. For a
 * reader who may observe, it also names the key prefix that uses the most space.
 */
function usageText(space: SpaceReport, part: Part): string {
  const takes =
    part === "live"
      ? `live keys take ${percentOf(space.liveBytes, space.quotaBytes)} of the quota`
      : `history takes ${percentOf(space.historyBytes, space.historyLimitBytes)} of its limit`;
  const heaviest = space.forRoot?.[part];
  if (heaviest === undefined) return takes;
  const { prefix, isKey, bytes } = heaviest;
  const share = percentOf(bytes, Math.max(bytes, part === "live" ? space.liveBytes : space.historyBytes));
  return `${takes}, ${share} of that ${isKey ? "in the key" : "under"} ${JSON.stringify(prefix)}`;
}

/**
 * Returns the `quorate space free` command to suggest for a full database. For live keys, the command normally names
 * the key prefix that uses the most space. If that "prefix" is a single key, the command has the placeholder PREFIX
 * instead, because it would also delete every other key that starts with that key.
 */
function freeCommand({ forRoot }: SpaceReport, part: Part): string {
  if (part === "history") return "space free --history";
  const { prefix = "", isKey = false } = forRoot?.live ?? {};
  return `space free ${isKey || prefix.startsWith("-") ? "PREFIX" : asWord(prefix, "PREFIX")}`;
}

function percentOf(bytes: number, wholeBytes: number): string {
  return `${Math.round((100 * bytes) / wholeBytes)} %`;
}

/**
 * Returns the command that compacts up to the report's revision. It waits for the physical deletion, so that a
 * defragmentation can follow.
 */
function compaction({ revision }: ClusterReport): string {
  return `compact --physical ${revision}`;
}

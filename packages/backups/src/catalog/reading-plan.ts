/**
 * Plans which backups stand in for compacted revisions, for `history`, `diff` and `undelete`. reading/past-revisions.ts
 * executes the plan. "since" is the start of the period, and "compacted" the cluster's compaction revision:
 *
 *     ──── backup ──── since ──── backup ──── backup ──── compacted ──── backup ──── backup ──── now
 *          read                   read        read                       read
 *
 * The last backup before the period has the keys that existed then. Its increments have every later change. Where there
 * are none, later backups add newer keys and values, and the store's MVCC history at their time. So the first backup
 * after a deletion may have the exact version that was deleted.
 */
import { backupOf } from "../format/backup-names.ts";
import type { FileAddress } from "../reading/backup-files.ts";
import { Archive, furthestOf, type Moment, type Position } from "./archive.ts";
import type { Catalog } from "./catalog.ts";
import type { HistoryBackup } from "./history.ts";
import { type Choice, caveatsOfUsing, chooseHistory, chooseOwn, othersThan } from "./history-choice.ts";
import { type Caveat, type Refusal, refusal } from "./outcomes.ts";
import type { OwnCluster } from "./own-cluster.ts";
import type { Holder } from "./unseen.ts";

export interface ReadingPlan {
  readonly kind: "plan";
  readonly catalog: Catalog;
  /** The files that may follow `backups`. */
  readonly archive: Archive;
  /** The history that `backups` are a part of; null if one file is read by itself. */
  readonly choice: Choice | null;
  /** Oldest first, and never empty. A file that is not named like a backup has the revision and the time 0. */
  readonly backups: readonly HistoryBackup[];
  /** True if the user has named the first backup. */
  readonly isNamed: boolean;
  /** True if increments may follow any of the backups. */
  readonly isContinuous: boolean;
  /** True if files that could not be seen may fill a gap in the period. Only the reading shows whether there is one. */
  readonly mayLackFiles: boolean;
  /** The same for increments up to now, which tell whether a key that was deleted in the period was written again. */
  readonly mayLackLaterFiles: boolean;
  /** The newest stored write. Its revision is 2^53 - 1 if the file's name does not tell. */
  readonly end: Position;
}

/** A period, as it was typed and as the revisions that may be in it. All bounds are inclusive. */
export interface RevisionPeriod {
  readonly since: Moment;
  readonly until: Moment;
  readonly firstRevision: number;
  readonly lastRevision: number;
}

/** The maximum number of backups without increments to read. Each is a full database to download and scan. */
const FULL_BACKUPS_MAX = 12;

/** False if the members' destinations have no increments, so that a command that needs some can spare the listing. */
export function mayHaveIncrements({ members }: OwnCluster): boolean {
  return members.some(({ report }) => report.continuous !== undefined || report.held?.hasIncrements === true);
}

/** Plans to read the cluster's history, or without a cluster the latest one. */
export function planReading(catalog: Catalog): ReadingPlan | Refusal {
  const { cluster, archive } = catalog;
  const choice = cluster === null ? chooseHistory(catalog, {}) : chooseOwn(catalog, cluster, {});
  if (choice.kind === "refusal") return choice;

  return withBackups({ catalog, archive, choice, isNamed: false }, choice.history.backups);
}

/** Plans to read a named file. A backup with increments stands for its history from there on, any other only for itself. */
export function planReadingFrom(catalog: Catalog, file: FileAddress): ReadingPlan | Refusal {
  const { archive } = catalog;
  if (archive.find(file.name)?.link === undefined) {
    return withBackups({ catalog, archive: new Archive([]), choice: null, isNamed: true }, [singleFile(file)]);
  }

  const choice = chooseHistory(catalog, {}, file.name);
  if (choice.kind === "refusal") return choice;

  const { backups } = choice.history;
  const first = backups.findIndex(({ name }) => name === file.name);
  return withBackups({ catalog, archive, choice, isNamed: true }, backups.slice(first));
}

/** Narrows a plan to a period, of which the cluster has compacted the revisions up to `compactRevision`. */
export function planPeriod(plan: ReadingPlan, period: RevisionPeriod, compactRevision: number): ReadingPlan | Refusal {
  const needed = withoutPassed(plan.backups);
  const covering = coveringOf(needed, period, compactRevision);
  const doubts = {
    mayLackFiles: plan.mayLackFiles || mayNeedUnseen(plan, covering, period, compactRevision),
    mayLackLaterFiles: plan.mayLackLaterFiles || mayNeedLaterUnseen(plan, needed, period, compactRevision),
  };

  const fullOnly = covering.filter(({ link }) => link === undefined);
  if (fullOnly.length > FULL_BACKUPS_MAX) return refusal({ kind: "too-many", backups: covering });
  if (fullOnly.length === covering.length) return { ...withBackups(plan, covering), ...doubts };

  // Increments go on beyond the compaction, which may advance while they are read. Any backup may bridge a corrupt one.
  const fromFirst = plan.backups.slice(plan.backups.indexOf(covering[0]!));
  return { ...withBackups(plan, fromFirst), ...doubts };
}

/**
 * True if the changes that the reading of a period lacks may be in files that could not be seen. The reading must then
 * not pass for all that is stored. `hasChain` is true if the trailer of a backup that was read names a chain.
 */
export function mayBeUnseen({ catalog, choice, mayLackFiles }: ReadingPlan, hasChain: boolean): boolean {
  if (choice !== null) return mayLackFiles;

  // A file may be readable although the increments beside it cannot be listed.
  return hasChain && catalog.unseen.some(({ kind }) => kind === "unreadable");
}

/**
 * Returns the caveats of a reading that began with the backup `first`. What could not be seen matters only if the
 * reading `hasGaps`, or had no member to go on with.
 */
export function caveatsOfReading({ catalog, choice }: ReadingPlan, first: HistoryBackup, hasGaps: boolean): Caveat[] {
  const caveats: Caveat[] = hasGaps || catalog.cluster === null ? [...catalog.unseen] : [];
  if (choice === null) return caveats;

  caveats.push(...caveatsOfUsing(choice, first));
  if (choice.by === "records" && !hasGaps) return caveats;

  const histories = othersThan(choice.history, catalog);
  return histories.length === 0 ? caveats : [...caveats, { kind: "others", histories }];
}

/** Returns the backups that may cover the compacted part of a period. `backups` must be sorted, oldest first. */
export function coveringOf<Each extends Position>(
  backups: readonly Each[],
  period: RevisionPeriod,
  compactRevision: number,
): Each[] {
  const lastBefore = backups.findLastIndex((backup) => isBeforePeriod(backup, period));
  const fromStart = backups.slice(Math.max(0, lastBefore));

  const end = fromStart.findIndex((backup) => isBeyond(backup, period, compactRevision));
  return end < 0 ? fromStart : fromStart.slice(0, end + 1);
}

/** Narrows the revisions that may be in a period, by the times of a plan's backups and increments. */
export function narrowed<Period extends RevisionPeriod>(period: Period, { backups, archive }: ReadingPlan): Period {
  const firstByChain = new Map(backups.toReversed().map((backup) => [backup.link?.chain, backup]));
  const increments = [...firstByChain.values()].flatMap((backup) =>
    archive.incrementsAfter(backup).filter(({ revision }) => revision <= backup.sharedRevision),
  );

  let { firstRevision, lastRevision } = period;
  for (const file of [...backups, ...increments]) {
    if (isBeforePeriod(file, period)) firstRevision = Math.max(firstRevision, file.revision + 1);
    if (isAfterPeriod(file, period)) lastRevision = Math.min(lastRevision, file.revision);
  }
  return { ...period, firstRevision, lastRevision };
}

function withBackups(
  plan: Pick<ReadingPlan, "archive" | "catalog" | "choice" | "isNamed">,
  backups: readonly HistoryBackup[],
): ReadingPlan {
  const { revision, timeMs } = furthestOf(backups.map(({ end }) => end));
  const end = { revision: revision || Number.MAX_SAFE_INTEGER, timeMs };
  const isContinuous = backups.some(({ link }) => link !== undefined);
  return { ...plan, kind: "plan", backups, isContinuous, mayLackFiles: false, mayLackLaterFiles: false, end };
}

function singleFile({ place, name }: FileAddress): HistoryBackup {
  const { timeMs = 0, revision = 0, clusterId = "" } = backupOf(name.replace(/\.gz$/, "")) ?? {};
  const backup = { name, timeMs, revision, clusterId, series: "", sizeBytes: 0 };
  return { ...backup, place, end: { revision, timeMs }, sharedRevision: Infinity, isAssumed: false };
}

/** A member without --backup-continuous may have made backups beside a chain, which has more than they do. */
function withoutPassed(backups: readonly HistoryBackup[]): HistoryBackup[] {
  const needed: HistoryBackup[] = [];
  let chainRevision = -1;
  for (const backup of backups) {
    if (backup.link !== undefined) chainRevision = Math.max(chainRevision, backup.end.revision);
    if (backup.link !== undefined || backup.revision > chainRevision) needed.push(backup);
  }
  return needed;
}

/** True if files that could not be seen may have changes of the period that `covering` lacks. */
function mayNeedUnseen(
  { catalog, isNamed, isContinuous }: ReadingPlan,
  covering: readonly HistoryBackup[],
  period: RevisionPeriod,
  compactRevision: number,
): boolean {
  if (isNamed || catalog.isRedirected) return false;

  const first = covering[0]!;
  const hasOneChainForAll = isBeforePeriod(first, period) && isBeyond(first.end, period, compactRevision);
  if (hasOneChainForAll) return false;
  if (catalog.unseen.some(({ kind }) => kind === "unreadable")) return true;

  const endsEarly = !isBeyond(covering.at(-1)!.end, period, compactRevision);
  if (endsEarly && catalog.unseen.some(({ kind }) => kind === "newer")) return true;

  // Full backups always leave gaps, so a member that is down would keep even a shared directory from being used.
  if (isContinuous && catalog.unseen.some(({ kind }) => kind === "silent")) return true;

  // A chain on another machine may go on past a full backup here, which therefore rules none of its increments out.
  const mayHaveChain = catalog.unseen.some((each) => each.kind === "elsewhere" && hasIncrements(catalog, each.holder));
  const mayBePassed = mayHaveChain && first.link === undefined && isBeforePeriod(first, period);
  const local = mayBePassed ? covering.slice(1) : covering;

  const remote: Position[] = catalog.unseen.flatMap((each) => (each.kind === "elsewhere" ? each.backups : []));
  const all = [...local, ...remote].sort((a, b) => a.revision - b.revision || a.timeMs - b.timeMs);
  return coveringOf(all, period, compactRevision).some((backup) => remote.includes(backup));
}

function hasIncrements({ cluster }: Catalog, holder: Holder): boolean {
  return cluster?.members.find(({ name }) => name === holder.member)?.report.held?.hasIncrements === true;
}

/** Full backups after a period are never read, so they cannot be missed. */
function mayNeedLaterUnseen(
  plan: ReadingPlan,
  backups: readonly HistoryBackup[],
  period: RevisionPeriod,
  compactRevision: number,
): boolean {
  const { cluster } = plan.catalog;
  const mayHaveAny = plan.isContinuous || (cluster !== null && mayHaveIncrements(cluster));
  if (!mayHaveAny) return false;

  const untilNow = { ...period, until: {}, lastRevision: compactRevision };
  return mayNeedUnseen(plan, coveringOf(backups, untilNow, compactRevision), untilNow, compactRevision);
}

function isBeforePeriod({ timeMs, revision }: Position, { since, firstRevision }: RevisionPeriod): boolean {
  // The time in a name is rounded down to a second.
  const isEarlier = timeMs > 0 && timeMs + 1000 <= (since.timeMs ?? 0);
  return revision < firstRevision || isEarlier;
}

function isAfterPeriod({ timeMs }: Position, { until }: RevisionPeriod): boolean {
  return timeMs > (until.timeMs ?? Infinity);
}

/** True if no compacted revision of the period lies after `position`. */
function isBeyond(position: Position, period: RevisionPeriod, compactRevision: number): boolean {
  const lastCompacted = Math.min(compactRevision, period.lastRevision);
  return position.revision >= lastCompacted || isAfterPeriod(position, period);
}

/**
 * Plans the restore of one moment, for `cluster restore --to` and `backup export`. reading/past-store.ts executes the
 * plan. A file may turn out to be corrupt, so the plan ranks all backups that could serve, and {@link judgeEnd} decides
 * what it means if the files end before the moment.
 */
import { type Archive, isAfter, type Moment, type Position } from "./archive.ts";
import type { Catalog } from "./catalog.ts";
import { type History, type HistoryBackup, hasAllOf, headOf } from "./history.ts";
import { type Choice, chooseHistory, othersThan } from "./history-choice.ts";
import { type Caveat, type Refusal, type RefusalCause, refusal } from "./outcomes.ts";
import { isCurrent } from "./own-cluster.ts";
import { type Unseen, unseenOfReplaced } from "./unseen.ts";

export interface RestorePlan {
  readonly kind: "plan";
  readonly moment: Moment;
  readonly archive: Archive;
  /** The history, with the newest moment that it reaches. */
  readonly choice: Choice;
  /** The backups from which increments may lead to the moment, the best first. */
  readonly bases: readonly HistoryBackup[];
  /** What could not be seen of this history. */
  readonly unseen: readonly Unseen[];
  /** True if the end of the listed files must not pass for the end of the history. */
  readonly isEndUnseen: boolean;
}

/** `name` is any backup of the wanted history, if the user has given one. */
export function planRestore(catalog: Catalog, moment: Moment, name?: string): RestorePlan | Refusal {
  const chosen = chooseHistory(catalog, moment, name);
  if (chosen.kind === "refusal") return chosen;

  // A history is offered by its newest backup, which must not be one of this plan's.
  const histories = othersThan(chosen.history, catalog).filter((other) => !hasAllOf(chosen.history, headOf(other)));
  const others: Caveat[] = histories.length === 0 ? [] : [{ kind: "others", histories }];
  const choice = { ...chosen, caveats: [...chosen.caveats, ...others] };

  const unseen = catalog.unseen.filter(({ kind }) => kind === "unreadable" || concernsCluster(catalog, chosen));
  if (catalog.cluster !== null) unseen.unshift(...unseenOfReplaced(catalog.cluster, chosen.history, catalog.archive));

  const bases = basesFor(chosen.history, moment);
  const isEndUnseen = unseen.some((each) => hidesEnd(each, catalog));
  return { kind: "plan", moment, archive: catalog.archive, choice, bases, unseen, isEndUnseen };
}

/**
 * Judges a reading that has ended at `last`, before the moment, where no later backup has that moment. `base` is the
 * backup that it began with, and `problem` why it could not go on, if a file is at fault. Returns the caveats with which
 * `last` may stand for the moment, or a refusal.
 */
export function judgeEnd(
  plan: RestorePlan,
  base: HistoryBackup,
  last: Position,
  problem: string | null,
): Caveat[] | Refusal {
  const { moment, archive, choice, unseen } = plan;
  const refuse = (why: string): Refusal => unreachable(plan, { problem: why, last });
  if (problem !== null) return refuse(problem);
  if (plan.isEndUnseen) return refuse("the files that can be read from here end before it");

  const orphans = archive.orphansOf(base.clusterId).filter(({ revision }) => revision > last.revision);
  const later = orphans.find(({ timeMs }) => timeMs >= base.timeMs);
  if (later !== undefined) return refuse(`the full backup that ${later.name} follows is missing`);

  const isShort = moment.revision !== undefined || choice.history.end.revision > last.revision;
  if (isShort) return refuse("no later increment is stored");

  // Older backups on other machines add nothing to the end.
  const caveats: Caveat[] = unseen.filter(({ kind }) => kind !== "elsewhere");
  for (const { name } of orphans) caveats.push({ kind: "orphan", name });
  if (moment.timeMs !== undefined) caveats.push({ kind: "ends-early" });
  return caveats;
}

/** Refuses a moment that the listed files do not have. If a source could not be listed, that may have it. */
export function unreachable(
  { choice, unseen, isEndUnseen }: RestorePlan,
  cause: Omit<Extract<RefusalCause, { kind: "unreachable" }>, "kind">,
): Refusal {
  const caveats = [...unseen, ...choice.caveats.filter(({ kind }) => kind === "others" || kind === "replaced")];
  const mayBeSound = isEndUnseen && unseen.some(({ kind }) => kind === "unreadable");
  return refusal(mayBeSound ? { kind: "unseen" } : { kind: "unreachable", ...cause }, caveats);
}

/** False if the user has chosen another history than the cluster's, of which the members know nothing. */
function concernsCluster({ own, cluster }: Catalog, { history, by, caveats }: Choice): boolean {
  if (by !== "name") return !caveats.some(({ kind }) => kind === "foreign");

  const { name, series, clusterId } = headOf(history);
  const mayBeOwn = series === "" && clusterId === cluster?.clusterId;
  if (mayBeOwn) return true;

  return own?.byName.has(name) === true;
}

function hidesEnd({ kind }: Unseen, { cluster, isRedirected, unseen }: Catalog): boolean {
  // Whoever names a copy of the destination means the end of that copy.
  if (kind === "newer") return !isRedirected;

  // Working members would have told of a newer write.
  const hasWord = cluster !== null && isCurrent(cluster);
  if (kind === "unreadable") return !hasWord;

  const mayBeElsewhere = unseen.some((each) => each.kind === "silent");
  return kind === "attempted" && !isRedirected && mayBeElsewhere;
}

/** Ranks the backups that began by `moment`. */
function basesFor({ backups }: History, moment: Moment): HistoryBackup[] {
  const { revision = Infinity, timeMs = Infinity } = moment;
  const reach = (backup: HistoryBackup): number => Math.min(revision, backup.end.revision);

  // Leases and users change without a revision. So a backup of the wanted revision may have later ones, a backup of the
  // last revision may lack the last ones, and a timeline that the cluster has left may have ones that were undone.
  const isBeforeRevision = (backup: HistoryBackup): number => Number(backup.revision < revision);
  const isOfLastTimeline = (backup: HistoryBackup): number => Number(backup.sharedRevision === Infinity);
  const closeness = (backup: HistoryBackup): number => Math.min(timeMs, backup.end.timeMs);
  const merits = moment.revision === undefined ? [reach, isOfLastTimeline, closeness] : [reach, isBeforeRevision];

  const newestFirst = backups.filter((backup) => !isAfter(backup, moment)).reverse();
  return newestFirst.sort((a, b) => {
    const deciding = merits.find((merit) => merit(a) !== merit(b));
    return deciding === undefined ? 0 : deciding(b) - deciding(a);
  });
}

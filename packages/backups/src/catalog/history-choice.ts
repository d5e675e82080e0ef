/**
 * Chooses the history that a command means:
 *
 * 1. that of the backup which the user has named;
 * 2. the cluster's own, or for a moment before it, that of a cluster which it has replaced;
 * 3. without a cluster, the only one that could be meant.
 *
 * Anything else is refused with the choices. A newer date never makes a history win over one that it does not continue.
 */

import { isAfter, type Moment, type StoredBackup } from "./archive.ts";
import type { Catalog } from "./catalog.ts";
import { endedBeforeEmptyStart, wipedAmong } from "./empty-start.ts";
import { type History, type HistoryBackup, hasAllOf, headOf } from "./history.ts";
import { type Caveat, type Refusal, refusal } from "./outcomes.ts";
import { isCurrent, type OwnCluster, recordsOf, seriesOf } from "./own-cluster.ts";
import { agreeAt, hasBegunBy, historiesIn, lastSuccessors, replacedBy, succeeds } from "./stored-histories.ts";

export interface Choice {
  readonly kind: "choice";
  /** It has backups. */
  readonly history: History;
  /** What singles it out: the user's word, the cluster's records, or only the files. */
  readonly by: "name" | "records" | "files";
  readonly caveats: readonly Caveat[];
}

/** A cluster that a restore has replaced. */
interface Predecessor {
  readonly histories: readonly History[];
  /** If it began empty: the histories of the clusters that may have been lost before it. */
  readonly lost: readonly History[];
}

/** `name` is any backup of the wanted history, if the user has given one. */
export function chooseHistory(catalog: Catalog, moment: Moment, name?: string): Choice | Refusal {
  const { cluster, histories } = catalog;
  if (name !== undefined) return chooseNamed(catalog, moment, name);
  if (cluster === null) return chooseAmong(catalog, histories, moment);

  const predecessor = predecessorAt(catalog, cluster, moment);
  if (predecessor !== undefined) return chooseReplaced(catalog, predecessor, moment);

  const own = chooseOwn(catalog, cluster, moment);
  if (own.kind === "choice") return checkedAgainstRivals(catalog, cluster, own, moment);

  const meansAnother = catalog.isRedirected && own.cause.kind !== "ambiguous";
  return meansAnother ? withCaveat(chooseAmong(catalog, histories, moment), "foreign") : own;
}

/** Chooses the history of the cluster itself, and never another's. */
export function chooseOwn(catalog: Catalog, cluster: OwnCluster, moment: Moment): Choice | Refusal {
  const { own } = catalog;
  if (own !== null) return own.backups.length === 0 ? absence(catalog) : choice(own, "records");

  // Only the ID is left to go by, which a clone has too.
  const withId = historiesOf(catalog, cluster.clusterId);
  const possible = withId.filter(({ backups }) => backups[0]!.revision <= (cluster.revision ?? Infinity));
  const chosen = chooseAmong(catalog, possible, moment);
  if (chosen.kind === "refusal") return chosen;

  const backups = chosen.history.backups.map((backup) => ({ ...backup, isAssumed: true }));
  return { ...chosen, history: { ...chosen.history, backups } };
}

/**
 * Returns the backups that may fill the holes of a corrupt data directory: the cluster's own, the newest first, and then
 * the others with its ID. Its records may be corrupt too, and a salvage checks each backup against what is left.
 */
export function salvageSources({ archive, cluster, own }: Catalog): StoredBackup[] {
  const ownBackups = own?.backups ?? [];
  const withId = archive.backups.filter(({ clusterId }) => clusterId === (cluster?.clusterId ?? clusterId));
  const others = withId.filter(({ name }) => !own?.byName.has(name));
  return [...others, ...ownBackups].reverse();
}

/** Returns the caveats of a result that rests on the backup `first` and on later ones. */
export function caveatsOfUsing({ history, by, caveats }: Choice, first: HistoryBackup): Caveat[] {
  // Unless records single the history out, an assumption anywhere in it may have joined it with another.
  const relevant = by === "records" ? history.backups.slice(history.backups.indexOf(first)) : history.backups;
  const backup = first.isAssumed ? first : relevant.findLast(({ isAssumed }) => isAssumed);
  return backup === undefined ? [...caveats] : [...caveats, { kind: "assumed", backup }];
}

/** Returns the histories that have writes which `history` lacks, except those of the clusters that it has replaced. */
export function othersThan(history: History, { histories }: Catalog): History[] {
  const replaced = replacedBy(history);
  return histories.filter((other) => {
    const isReplaced = replaced.includes(other.clusterId) && succeeds(history, other);
    return !isReplaced && addsTo(history, other);
  });
}

/** True if `other` has writes that `history` lacks. A further backup on one of its chains has none. */
function addsTo(history: History, other: History): boolean {
  const keyOf = ({ name, link }: StoredBackup): string => link?.chain ?? name;
  const reached = new Map(history.backups.map((backup) => [keyOf(backup), backup.end.revision]));
  return other.backups.some((backup) => backup.end.revision > (reached.get(keyOf(backup)) ?? 0));
}

/** A name stands for its series, because a later series may be a clone's. */
function chooseNamed(catalog: Catalog, moment: Moment, name: string): Choice | Refusal {
  const { archive } = catalog;
  const named = archive.find(name);
  if (named === undefined) return absence(catalog, name);

  const ofSeries = archive.backups.filter((each) => each.clusterId === named.clusterId && each.series === named.series);
  const containing = historiesIn(archive, ofSeries).filter((history) => hasAllOf(history, named));
  const endingWithIt = containing.filter((history) => headOf(history).name === name);
  const histories = endingWithIt.length > 0 ? endingWithIt : containing;

  return areAlikeAt(histories, moment) ? choice(histories[0]!, "name") : refusal({ kind: "ambiguous", histories });
}

function chooseAmong(catalog: Catalog, histories: readonly History[], moment: Moment): Choice | Refusal {
  if (histories.length === 0) return absence(catalog);

  // The MVCC history in a first backup may reach back to an earlier moment.
  const begun = histories.filter((history) => hasBegunBy(history, moment));
  const earliest = histories.filter((history) => !histories.some((other) => succeeds(history, other)));
  const running = begun.length > 0 ? lastSuccessors(begun) : earliest;

  const reaching = running.filter(({ end }) => end.revision >= (moment.revision ?? 0));
  const candidates = reaching.length > 0 ? reaching : running;
  if (!areAlikeAt(candidates, moment)) return refusal({ kind: "ambiguous", histories: candidates });

  const history = candidates[0]!;
  return choice(history, "files", copyCaveats(history, histories, moment));
}

/** The files cannot tell a cluster that was rebooted, moved or recovered from a copy whose original is quiet. */
function copyCaveats(history: History, histories: readonly History[], moment: Moment): Caveat[] {
  const predecessor = histories.find((other) => succeeds(history, other));
  const backups = [...(predecessor?.backups ?? []), ...history.backups];

  const head = headOf(history);
  const at = backups.findLastIndex(({ series, clusterId }) => series !== head.series || clusterId !== head.clusterId);
  if (at < 0) return [];

  const previous = backups[at]!;
  const isBeforeOnlyChange =
    previous.series === backups[0]!.series && previous.end.revision >= (moment.revision ?? Infinity);
  return isBeforeOnlyChange ? [] : [{ kind: "maybe-copy", first: backups[at + 1]!, previous }];
}

/** Returns the replaced cluster that ran at `moment`; undefined if the moment is the cluster's own. */
function predecessorAt(catalog: Catalog, cluster: OwnCluster, moment: Moment): Predecessor | undefined {
  const own = catalog.own === null ? historiesOf(catalog, cluster.clusterId) : [catalog.own];
  if (own.some((history) => hasBegunBy(history, moment))) return undefined;

  // The newest write is the cluster's own once it has made a backup, even if that cannot be found.
  const wantsNewest = moment.revision === undefined && moment.timeMs === undefined;
  if (wantsNewest && seriesOf(cluster).length > 0) return undefined;

  const predecessors = cluster.replaces.map((clusterId): Predecessor => {
    const histories = replacedHistories(catalog, cluster, clusterId);
    return { histories, lost: histories.flatMap((history) => endedBeforeEmptyStart(history, catalog)) };
  });

  const hasMoment = (history: History): boolean =>
    hasBegunBy(history, moment) && history.end.revision >= (moment.revision ?? 0);
  const running = predecessors.find(({ histories, lost }) => [...histories, ...lost].some(hasMoment));
  if (running !== undefined) return running;

  // The MVCC history in a first backup may reach back to an earlier moment.
  return predecessors.findLast(({ histories }) => histories.some(({ end }) => isAfter(end, moment)));
}

/** A copy of a replaced cluster has its ID too, but none of the series that the members remember. */
function replacedHistories(catalog: Catalog, cluster: OwnCluster, clusterId: string): History[] {
  const { archive } = catalog;
  const remembered = new Set(recordsOf(cluster).flatMap(({ earlierSeries = [] }) => earlierSeries));
  const written = archive.backups.filter((backup) => backup.clusterId === clusterId && remembered.has(backup.series));
  return written.length > 0 ? historiesIn(archive, written) : historiesOf(catalog, clusterId);
}

/**
 * A sole member that has lost its disk begins empty, and a restore replaces that empty cluster. A moment before the
 * restore may then mean the lost cluster. The files tell neither which that was, nor whether the empty start was meant.
 */
function chooseReplaced(catalog: Catalog, { histories, lost }: Predecessor, moment: Moment): Choice | Refusal {
  if (lost.length > 0) return refusal({ kind: "ambiguous", histories: [...new Set([...lost, ...histories])] });

  return withCaveat(chooseAmong(catalog, histories, moment), "replaced");
}

/** Refuses the cluster's own history where the user may well mean another. */
function checkedAgainstRivals(catalog: Catalog, cluster: OwnCluster, own: Choice, moment: Moment): Choice | Refusal {
  if (own.by !== "records") return own;

  const { history } = own;
  const others = othersThan(history, catalog).filter((other) => hasBegunBy(other, moment));
  const differing = others.filter((other) => !agreeAt(history, other, moment));
  const wiped = wipedAmong(differing, history, catalog);
  // The cluster may have gone on since its members here last ran.
  const successors = isCurrent(cluster) ? [] : differing.filter((other) => goesOnFrom(other, history));

  const rivals = [...new Set([...wiped, ...successors])];
  if (rivals.length === 0) return own;

  const rival = rivals[0]!;
  const isSameInstallation = headOf(rival).series === seriesOf(cluster).at(-1)?.id && hasAllOf(rival, headOf(history));
  if (rivals.length === 1 && isSameInstallation) return choice(rival, "files");

  return refusal({ kind: "ambiguous", histories: [history, ...rivals] });
}

function goesOnFrom(later: History, own: History): boolean {
  if (replacedBy(later).includes(own.clusterId)) return true;

  const head = headOf(own);
  const hasHead = later.byName.has(head.name);
  const hasLeftTimeline = later.backups.some(({ origin }) =>
    origin?.ancestors.some(({ id }) => id === head.origin?.timeline),
  );
  // Without origins, only clocks have put one of two contradicting parts of a series last.
  const mayBeLaterPart = head.isAssumed && headOf(later).series === head.series;
  const endsInOwnTimeline = head.origin !== undefined && headOf(later).origin?.timeline === head.origin.timeline;
  return !endsInOwnTimeline && (hasHead || hasLeftTimeline || mayBeLaterPart);
}

/** Refuses for lack of backups. They are called absent only if every source has answered, and no member knows of any. */
function absence({ places, unseen, histories, isRedirected }: Catalog, name?: string): Refusal {
  const others: Caveat[] = histories.length > 0 && name === undefined ? [{ kind: "others", histories }] : [];
  const caveats = [...unseen, ...others];

  const mayExist = unseen.some(({ kind }) => kind === "unreadable" || (kind === "elsewhere" && !isRedirected));
  if (mayExist) return refusal({ kind: "unseen" }, caveats);

  return refusal({ kind: "absent", places, ...(name !== undefined && { name }) }, caveats);
}

function historiesOf({ histories }: Catalog, clusterId: string): History[] {
  return histories.filter((history) => history.clusterId === clusterId);
}

function areAlikeAt([first, ...others]: readonly History[], moment: Moment): boolean {
  return first !== undefined && others.every((other) => agreeAt(first, other, moment));
}

function choice(history: History, by: Choice["by"], caveats: readonly Caveat[] = []): Choice {
  return { kind: "choice", history, by, caveats };
}

function withCaveat(chosen: Choice | Refusal, kind: "replaced" | "foreign"): Choice | Refusal {
  if (chosen.kind === "refusal") return chosen;

  return { ...chosen, caveats: [{ kind, clusterId: chosen.history.clusterId }, ...chosen.caveats] };
}

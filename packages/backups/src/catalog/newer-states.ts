/** Finds the stored data that is newer than a copy, for the plans of `cluster rescue` and `restore`. */
import type { Catalog } from "./catalog.ts";
import { type History, hasAllOf } from "./history.ts";
import { chooseHistory } from "./history-choice.ts";
import { replacedBy } from "./stored-histories.ts";
import type { Unseen } from "./unseen.ts";

export interface NewerState {
  /** Its `end` is the state. */
  readonly history: History;
  /** True if it is the history of the cluster or of the named backup. Any other may be a clone's, or was undone. */
  readonly isMeant: boolean;
}

export interface NewerStates {
  /** Those that are meant come first. */
  readonly states: readonly NewerState[];
  /** What could not be seen, and has newer data or may have. */
  readonly unseen: readonly Unseen[];
}

/** Returns what is stored beyond `revision`. `name` is the backup that has this revision, if a backup is restored. */
export function newerThan(catalog: Catalog, revision: number, name?: string): NewerStates {
  const named = name === undefined ? null : chooseHistory(catalog, {}, name);
  const meant = [catalog.own, named?.kind === "choice" ? named.history : null].filter((history) => history !== null);

  const clusterIds = [catalog.cluster?.clusterId, catalog.archive.find(name ?? "")?.clusterId];
  const isRelated = (history: History): boolean =>
    [history.clusterId, ...replacedBy(history)].some((clusterId) => clusterIds.includes(clusterId));
  const isAnyPossible = clusterIds.every((clusterId) => clusterId === undefined);
  const related = catalog.histories.filter((history) => isAnyPossible || isRelated(history));

  const states: NewerState[] = [];
  for (const history of [...meant, ...related]) {
    if (history.end.revision <= revision) continue;

    const isListed = states.some((state) => history.backups.every((backup) => hasAllOf(state.history, backup)));
    if (!isListed) states.push({ history, isMeant: meant.includes(history) });
  }

  const mayBeNewer = (each: Unseen): boolean => {
    if (each.kind === "elsewhere") return each.backups.some((backup) => backup.revision > revision);
    return !("revision" in each) || each.revision > revision;
  };
  return { states, unseen: catalog.unseen.filter(mayBeNewer) };
}

/**
 * The catalog: what is stored, whose it is, and what could not be seen. Every command that reads the past asks it which
 * files to use. It is pure: the caller lists the sources and asks the members, and the readers execute its plans.
 *
 *   destinations' listings ─┐                                 ┌─▶ restore-plan.ts   the store at one moment
 *   members' records ───────┼─▶ Catalog ─▶ history-choice.ts ─┼─▶ reading-plan.ts   the revisions of a period
 *   what did not answer ────┘                                 └─▶ newer-states.ts   what another recovery would leave out
 *
 * Four words, each with one meaning:
 * - a *chain* is the increments that one process writes (format/increment-names.ts);
 * - a *timeline* is a period in which at least one member of a cluster keeps running (writing/timelines.ts);
 * - a *history* is one sequence of writes: a timeline, and its ancestors up to where it has left them (history.ts);
 * - a *series* is the backups that one installation may delete (ownership.ts). A clone has the history of its original
 *   up to the copy, but never its series.
 *
 * Guarantees: a plan gives the true state of the history that was meant, or has a caveat that says why it may not. The
 * simulator checks that, and catalog.test.ts has an example of each rule.
 */
import { Archive, type Source } from "./archive.ts";
import type { History } from "./history.ts";
import { type OwnCluster, ownHistoryOf } from "./own-cluster.ts";
import { historiesIn } from "./stored-histories.ts";
import { type Unseen, unreadableAmong, unseenOf } from "./unseen.ts";

export interface CatalogInput {
  readonly sources: readonly Source[];
  /** The cluster that the command works on; null if there is none, as on a new machine. */
  readonly cluster: OwnCluster | null;
  /** True if the user has named sources other than the cluster's destinations. Default: false. */
  readonly isRedirected?: boolean;
}

export interface Catalog {
  /** The sources that were asked, whether or not they have answered. */
  readonly places: readonly string[];
  readonly isRedirected: boolean;
  readonly archive: Archive;
  readonly cluster: OwnCluster | null;
  /** The cluster's history, which may have no backups; null without a cluster, or if that has no records. */
  readonly own: History | null;
  /** All histories, as the files alone show them. The one that was written last comes first. */
  readonly histories: readonly History[];
  /** The sources that could not be listed, and then what else the cluster has stored, or may have. */
  readonly unseen: readonly Unseen[];
}

export function catalogOf({ sources, cluster, isRedirected = false }: CatalogInput): Catalog {
  const places = sources.map(({ place }) => place);
  const archive = new Archive(sources.filter((source) => "files" in source));
  const own = cluster === null ? null : ownHistoryOf(archive, cluster);

  const unseen = unreadableAmong(sources, cluster);
  if (cluster !== null) unseen.push(...unseenOf(cluster, own, archive, places));

  return { places, isRedirected, archive, cluster, own, histories: historiesIn(archive), unseen };
}

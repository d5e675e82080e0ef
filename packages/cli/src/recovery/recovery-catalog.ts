/** Asks the backup catalog on behalf of `cluster rescue` and `cluster restore`, which need no running member. */
import { realpathSync } from "node:fs";
import { type Catalog, catalogOf } from "@quorate/backups/catalog/catalog";
import { caveatLines, HISTORIES_SHOWN_MAX, positionText } from "@quorate/backups/catalog/explanations";
import { headOf } from "@quorate/backups/catalog/history";
import { type NewerState, newerThan } from "@quorate/backups/catalog/newer-states";
import type { MemberRecords, OwnCluster } from "@quorate/backups/catalog/own-cluster";
import { isEncryptedName } from "@quorate/backups/format/backup-names";
import { earlierSeriesOf, listSource, readLedger, readTimelines } from "@quorate/host/backups";
import type { CachedMemberList, RunningPeer } from "@quorate/host/recovery/recovery-target";
import { memberName } from "@quorate/lifecycle/disaster-recovery/recovery-plan";
import { idText } from "@quorate/membership";
import { nullOnError } from "@quorate/platform";
import { clusterOf, placesOf } from "../backup/cluster-catalog.ts";
import { seriesWarnings } from "../backup/series-warnings.ts";
import { printLine } from "../command/lines.ts";
import { ownCommand, shellQuote } from "../connection/suggested-commands.ts";
import { knownDestinations } from "./backup-lookup.ts";
import { backupSearch, type RecoveryContext } from "./recovery-context.ts";

/** The disaster may have hit the backups' storage too, which must not hold up a recovery that does not need it. */
const OPTIONAL_LISTING_MS = 10_000;

/** The flags that a suggested `cluster restore` needs to work on the same member. */
const TARGET_FLAGS = ["data-dir", "wal-dir", "address", "peer-url", "identity", "cacert", "cert", "key"];

/** The cluster that is recovered, and its members that run. */
export interface OldCluster {
  readonly old: CachedMemberList | null;
  readonly running: readonly RunningPeer[];
}

/** Lists the destination `place` that the operator has named, or else those of the cluster. */
export async function catalogForMoment(context: RecoveryContext, found: OldCluster, place?: string): Promise<Catalog> {
  const cluster = ownClusterOf(context, found);
  const { destinations, unreadable } = knownDestinations(backupSearch(context));
  const ownPlaces = [...new Set([...destinations, ...(cluster === null ? [] : placesOf(cluster))])];

  const places = place === undefined ? ownPlaces : [place];
  if (places.length > 0) printLine(`Reading ${places.join(" and ")} ...`);
  const sources = await Promise.all(places.map((each) => listSource(each, process.env, { onWait: printLine })));

  if (place === undefined) return catalogOf({ sources: [...sources, ...unreadable], cluster });

  const isOwnPlace = ownPlaces.map(withoutLinks).includes(withoutLinks(place));
  return catalogOf({ sources, cluster, isRedirected: !isOwnPlace });
}

/** A URL stays as it is, and so does a path that cannot be resolved, whose listing reports why. */
function withoutLinks(place: string): string {
  return nullOnError(() => realpathSync(place)) ?? place;
}

/**
 * Lists the destinations of the cluster, and `morePlaces`, for a recovery that can do without them. `moreDirectories` are
 * copies of other members' data directories.
 */
export async function optionalCatalog(
  context: RecoveryContext,
  found: OldCluster,
  morePlaces: readonly string[],
  moreDirectories: readonly string[],
): Promise<Catalog> {
  const search = backupSearch(context);
  const dataDirectories = [...search.dataDirectories, ...moreDirectories];
  const cluster = ownClusterOf(context, found, dataDirectories);
  const { destinations, unreadable } = knownDestinations({ ...search, dataDirectories });
  const places = new Set([...destinations, ...(cluster === null ? [] : placesOf(cluster)), ...morePlaces]);

  const options = { timeoutMs: OPTIONAL_LISTING_MS, onWait: printLine };
  const sources = await Promise.all([...places].map((place) => listSource(place, process.env, options)));
  return catalogOf({ sources: [...sources, ...unreadable], cluster });
}

/**
 * Names what the backups have beyond `revision`, with the command that restores it, and the sources that could not be
 * seen. `name` is the backup that is restored, if any. Newer data is never used unasked.
 */
export function newerDataLines(
  context: RecoveryContext,
  catalog: Catalog,
  { revision, name, isRescue }: { revision: number; name: string | undefined; isRescue: boolean },
): string[] {
  const { states, unseen } = newerThan(catalog, revision, name);
  const lines = states.slice(0, HISTORIES_SHOWN_MAX).flatMap((state) => {
    const asArgument = isRescue ? argumentLines(catalog, state) : null;
    return asArgument ?? restoreLine(context, state);
  });
  if (unseen.length === 0) return lines;

  const warning =
    'Newer writes may be in backups that were not seen. Where those can be read, "cluster restore --to latest" restores them.';
  return [...lines, warning, ...caveatLines(unseen)];
}

/** Warns if the backup `name` might come from a clone, whose backups look like the cluster's because it has the same ID. */
export function provenanceWarnings({ archive, cluster, own }: Catalog, name: string): string[] {
  const backup = archive.find(name);
  if (backup === undefined) return [];

  const isOwn = backup.series !== "" && own?.backups.some((each) => each.name === name);
  if (isOwn) return [];

  const remarks = seriesWarnings(archive.backups.filter(({ clusterId }) => clusterId === backup.clusterId));
  const wouldBeRecorded = own !== null && backup.clusterId === cluster?.clusterId && backup.series !== "";
  if (!wouldBeRecorded) return remarks;

  return [
    "Warning: the member here has no record that its cluster wrote this backup. It may be from a clone, which has the same cluster id.",
    ...remarks,
  ];
}

/** Offers a state as one more copy for a rescue. Returns null if it needs increments, or is known to be another history. */
function argumentLines({ cluster, own }: Catalog, { history, isMeant }: NewerState): string[] | null {
  const head = headOf(history);
  const isOneFile = head.revision === history.end.revision;
  if (!isOneFile) return null;

  const path = shellQuote(`${head.place}/${head.name}`);
  const offer = `A backup has reached revision ${head.revision}. To use it, add this argument:  ${path}`;
  if (isMeant) return [offer];

  const mayBeOwn = own === null && history.clusterId === cluster?.clusterId;
  return mayBeOwn ? [offer, "The member here has no record of its cluster's backups, so that may be a clone's."] : null;
}

function restoreLine({ values }: RecoveryContext, { history, isMeant }: NewerState): string {
  const head = headOf(history);
  const path = shellQuote(`${head.place}/${head.name}`);
  const flags = TARGET_FLAGS.flatMap((flag) => values.all(flag).map((value) => `--${flag}=${shellQuote(value)}`));
  if (isEncryptedName(head.name) && !values.isSet("identity")) flags.push("--identity=FILE");
  const command = [ownCommand(), "cluster restore", path, "--to latest", ...flags].join(" ");

  const subject = isMeant ? "The backups" : "Other backups, which may be of a copy or from before a rollback,";
  return `${subject} go on to ${positionText(history.end)}, which this plan leaves out. To restore that instead:  ${command}`;
}

/** Describes the cluster by the files on this machine, and by the reports of its running members. */
function ownClusterOf(
  context: RecoveryContext,
  { old, running }: OldCluster,
  dataDirectories: readonly string[] = backupSearch(context).dataDirectories,
): OwnCluster | null {
  if (old === null) return null;

  const asked = old.members.flatMap((member) => {
    const report = running.find((peer) => peer.member.id === member.id)?.report ?? null;
    const isHere = member.id === old.memberId || context.local !== null;
    return member.isLearner ? [] : { name: memberName(member), report, isHere };
  });
  const cluster = clusterOf(idText(old.clusterId), asked);

  // This command sees the directories on this machine for itself.
  const silent = cluster.silent.filter((name) => asked.some((each) => each.name === name && !each.isHere));
  const saved = dataDirectories.map((directory) => recordsIn(directory, cluster.clusterId));
  return { ...cluster, replaces: old.replaces, silent, saved };
}

/** Unreadable records must not stop a recovery. Without them, its plan says that it only assumes whose backups it takes. */
function recordsIn(dataDirectory: string, clusterId: string): MemberRecords {
  const ledger = readLedger(dataDirectory);
  const { timelines, abandoned = null } = nullOnError(() => readTimelines(dataDirectory, clusterId)) ?? {};
  return {
    series: ledger?.clusterId === clusterId ? ledger.records : [],
    earlierSeries: earlierSeriesOf(ledger, clusterId),
    timelines,
    abandoned: abandoned === null || abandoned === "unchecked" ? undefined : abandoned,
  };
}

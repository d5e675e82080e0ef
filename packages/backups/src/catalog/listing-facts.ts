/** What a member reports of its destination's contents, for status and for the catalogs of commands on other machines. */
import type { AbandonedHistory, BackupSeries, BackupsReport } from "@quorate/health";
import type { Backup } from "../format/backup-names.ts";
import { TIME_SLACK_MS } from "./archive.ts";
import { isStillAbandoned } from "./empty-start.ts";
import { isRecorded } from "./ownership.ts";
import { type ClusterPosition, latestOf } from "./retention.ts";

export type ListingFacts = Pick<BackupsReport, "abandoned" | "held" | "heldEarlier" | "sharesWithOriginal">;

export interface Lister {
  readonly position: ClusterPosition;
  readonly records: readonly BackupSeries[];
  /** The series of the clusters that had the data directory before. Default: none. */
  readonly earlierSeries?: readonly string[];
  /** What the destination had when the cluster began empty (empty-start.ts), or null. */
  readonly abandoned: AbandonedHistory | null;
  /** The Unix time (ms) of the recovery that began this cluster, if it has kept the old destination; otherwise null. */
  readonly recoveredMs: number | null;
}

export function listingFactsOf(listed: readonly Backup[], lister: Lister): ListingFacts {
  const { position, records, earlierSeries = [], abandoned, recoveredMs } = lister;
  const isOwn = (backup: Backup): boolean => backup.clusterId === position.clusterId && isRecorded(backup, records);
  const own = listed.filter(isOwn);
  const foreign = listed.filter((backup) => !isOwn(backup));

  const newest = latestOf(own, position);
  const hasIncrements = own.some(({ link }) => link !== undefined);
  const isAbandoned = abandoned !== null && isStillAbandoned(abandoned, foreign);

  const earlier = foreign.filter(({ series }) => earlierSeries.includes(series));
  const newestByCluster = new Map(earlier.map(({ clusterId, name }) => [clusterId, name]));

  const ofOtherClusters = foreign.filter(({ clusterId }) => clusterId !== position.clusterId);
  const hasLivingOriginal = ofOtherClusters.some(({ timeMs }) => timeMs > (recoveredMs ?? Infinity) + TIME_SLACK_MS);

  return {
    held: newest === null ? undefined : { newest: newest.name, hasIncrements },
    heldEarlier: earlier.length === 0 ? undefined : [...newestByCluster.values()],
    abandoned: isAbandoned ? abandoned : undefined,
    sharesWithOriginal: hasLivingOriginal || undefined,
  };
}

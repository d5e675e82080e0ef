export {
  type BackupSeries,
  type BackupSettings,
  type BackupsReport,
  backupFlags,
  backupSettingsIn,
  type KeptBackups,
  type LastBackup,
} from "./backup-reports.ts";
export { type Diagnosis, diagnose, type Health } from "./diagnosis.ts";
export { backupsText } from "./findings/backups.ts";
export { endsSoon, remainingText, timeText } from "./findings/certificates.ts";
export { divergedIn } from "./findings/divergence.ts";
export { durationText, type Finding, type FindingKind, medianOf, sentencesOf } from "./findings/finding.ts";
export { ROUNDED_FROM_REVISION } from "./findings/large-revision.ts";
export { aboutItself, conditionText, observersText, shortened } from "./findings/observers.ts";
export { aboutAddresses } from "./findings/peer-urls.ts";
export { CLIENT_PORT_CLOSED, doubtAbout, isQuorumKnownLost, withClosedClientPorts } from "./findings/quorum.ts";
export { FAR_BEHIND_ENTRIES } from "./findings/replication-lag.ts";
export { canRejoin, clusterAt, splitText, withDisplaced } from "./findings/split-brain.ts";
export {
  arithmetic,
  type Change,
  hasMajority,
  type NextStep,
  nextStep,
  type Plan,
  placeOf,
  planOf,
  removesLastKnownVoter,
  type Seat,
  type Step,
  seatsOf,
  stepText,
} from "./membership-plan.ts";
export type { ObserverState, SeenObserver, UpstreamReport } from "./observer-reports.ts";
export { forPeerPort, type Observer, observersOf, unlistedCount } from "./observer-status.ts";
export {
  type Alarm,
  backupSettingsOf,
  type Certificate,
  type ClusterReport,
  compareEnds,
  damageIn,
  entriesBehind,
  type FollowerProgress,
  type ForeignCluster,
  type GreedyClient,
  hasOwnCa,
  isObserving,
  type Link,
  type LogEnd,
  leaderOf,
  nameOf,
  type ReportedMember,
  type RescuePoint,
  type RescueRevisions,
  reportText,
  type SelfReport,
  type UnmergedWrites,
  type WriteTimes,
} from "./report.ts";
export {
  type Fullness,
  fullnessOf,
  type HeavyPrefix,
  NEARLY_FULL,
  type SpaceReport,
  type SpaceUsage,
  type VolumeReport,
} from "./space-usage.ts";

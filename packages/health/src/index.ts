export {
  type BackupSeries,
  type BackupSettings,
  type BackupsReport,
  backupFlags,
  backupSettingsIn,
  type KeptBackups,
  type LastBackup,
} from "./backups.ts";
export { type Diagnosis, diagnose, type Health } from "./diagnosis.ts";
export { aboutAddresses } from "./findings/addresses.ts";
export { backupsText } from "./findings/backups.ts";
export { endsSoon, remainingText, timeText } from "./findings/certificates.ts";
export { divergedIn } from "./findings/divergence.ts";
export { durationText, type Finding, type FindingKind, medianOf, sentencesOf } from "./findings/finding.ts";
export { aboutItself, conditionText, observersText, shortened } from "./findings/observers.ts";
export { FAR_BEHIND_ENTRIES } from "./findings/pace.ts";
export { CLIENT_PORT_CLOSED, doubtAbout, isQuorumKnownLost, withClosedClientPorts } from "./findings/quorum.ts";
export { ROUNDED_FROM_REVISION } from "./findings/revision.ts";
export { canRejoin, clusterAt, splitText, withDisplaced } from "./findings/split.ts";
export {
  type Fullness,
  fullnessOf,
  type HeavyPrefix,
  NEARLY_FULL,
  type SpaceReport,
  type SpaceUsage,
  type VolumeReport,
} from "./fullness.ts";
export type { ObserverState, SeenObserver, UpstreamReport } from "./observer-reports.ts";
export { forPeerPort, type Observer, observersOf, unlistedCount } from "./observers.ts";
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
} from "./plan.ts";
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

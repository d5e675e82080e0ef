export * from "./backup-reports.ts";
export { adviseFor, type Clearance, clearanceIn, reportText } from "./clearance.ts";
export { type Diagnosis, diagnose, type Health } from "./diagnosis.ts";
export type { FindingKind } from "./finding-table.ts";
export { backupsText } from "./findings/backups.ts";
export { blockedRotationFinding, caReportOf, keyLeftFinding, keyMissingFinding } from "./findings/ca-rotation.ts";
export { expiresSoon, remainingText } from "./findings/certificates.ts";
export { promotionObstacleOf } from "./findings/database-quota.ts";
export { blockedCompactionAdvice } from "./findings/disk-space.ts";
export { divergedIn } from "./findings/divergence.ts";
export { FILES_GONE } from "./findings/files-gone.ts";
export {
  type Finding,
  finding,
  isLocalCommand,
  medianOf,
  memberWord,
  namedReportsOf,
  sentencesOf,
} from "./findings/finding.ts";
export { ownCauseText } from "./findings/gray-failures.ts";
export { ROUNDED_FROM_REVISION } from "./findings/large-revision.ts";
export { conditionText, observersText, ownObserverFindings, shortened } from "./findings/observers.ts";
export { linkOf } from "./findings/peer-network.ts";
export { peerUrlFindings } from "./findings/peer-urls.ts";
export { CLIENT_PORT_CLOSED, inconclusiveAdvice, isQuorumLost, withClosedClientPorts } from "./findings/quorum.ts";
export { FAR_BEHIND_ENTRIES } from "./findings/replication-lag.ts";
export { canRejoin, clusterAt, OTHER_HISTORY_THERE, splitText, withDisplaced } from "./findings/split-brain.ts";
export { witnessFindings } from "./findings/witness.ts";
export { zoneOf } from "./findings/zones.ts";
export type { DelayCause, FitnessReport, FitnessVerdict, LinkFault } from "./fitness-report.ts";
export {
  amountText,
  type ClusterHolding,
  combineHoldings,
  type Holding,
  holderText,
  holdingsIn,
  holdingsText,
  type LimitsReport,
  notableHoldings,
  shareOfLimit,
  shareText,
  standingOf,
} from "./holdings.ts";
export { type SecurityCheck, securityChecksOf } from "./insecure-settings.ts";
export { checkLimitSupport, type LimitSupport, type ServerRelease } from "./limit-support.ts";
export * from "./membership-plan.ts";
export type { CallingObserver, ObserverState, SeenObserver, UpstreamReport } from "./observer-reports.ts";
export { forPeerPort, type Observer, observersOf, unlistedCount } from "./observer-status.ts";
export {
  type Alarm,
  type AuditReport,
  backupSettingsOf,
  type Certificate,
  type ClusterReport,
  type ConfigurationReport,
  compareLogEnds,
  corruptionIn,
  entriesBehind,
  type ForeignCluster,
  type HeavyHitter,
  hasOwnCa,
  isObserverMember,
  type Link,
  type LogEnd,
  leaderOf,
  nameOf,
  type ReportedMember,
  type RequestTimeoutsReport,
  type RescuePoint,
  type RescueRevisions,
  type SelfReport,
  type UnmergedWrites,
  type UnreadableFile,
  type WriteTimes,
} from "./report.ts";
export type { CaReport, InsecureSetting, SecurityReport } from "./security-reports.ts";
export { newMemberFlags, unknownSettingsWarnings } from "./shared-settings.ts";
export { type SharedSettings, shellQuote } from "./shell-quoting.ts";
export {
  DELETE_TOO_LARGE,
  DISARM_SHARE,
  type Fullness,
  fullnessOf,
  type HeavyPrefix,
  NEARLY_FULL,
  SMALL_DELETE_BYTES,
  type SpaceReport,
  type SpaceUsage,
  type VolumeReport,
} from "./space-usage.ts";
export { countVotes, PRESUMED_WITNESS, UNCHECKED_WITNESS, type VoterState, witnessViewOf } from "./votes.ts";
export type { WitnessReport } from "./witness-report.ts";
export { witnessAccessText, witnessStatusOf } from "./witness-status.ts";

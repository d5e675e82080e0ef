/**
 * One cluster member, as a deterministic function of calls, messages and time. The server provides the disk, clock,
 * timers and randomness, connects clients and peers, and exits the process when necessary. The simulator does the same
 * with simulated ones.
 */

export { revocationText } from "./audit/request-audit.ts";
export type { Consensus } from "./consensus/consensus.ts";
export type { OutgoingSnapshot, PeerNetwork, PeerNetworkCallbacks } from "./consensus/peer-network.ts";
export type { RaftLogStorage } from "./consensus/raft-log-storage.ts";
export { CorruptionMonitor, checkBeforeServing } from "./corruption/corruption-monitor.ts";
export { type FetchHash, type HashAnswer, hashKv } from "./corruption/hashes.ts";
export {
  Counter,
  exponentialBounds,
  Gauge,
  Histogram,
  LATENCY_BOUNDS,
  OPERATION_BOUNDS,
  SNAPSHOT_BOUNDS,
} from "./counters/instruments.ts";
export type { Probe, ProbeOutcome, Vitals } from "./fitness/vitals.ts";
export { nameHistory } from "./history-ids.ts";
export type { AdmissionOptions } from "./interceptors/admission.ts";
export type { FetchVersions } from "./leader/leader-tasks.ts";
export { Member } from "./member.ts";
export type { MemberCallbacks } from "./member-host.ts";
export type { AutoCompaction, MemberOptions, MemberSettings, ProcessMemory } from "./member-options.ts";
export type { MemberView } from "./member-view.ts";
export type { MemoryLimits } from "./memory/memory-capacity.ts";
export { type ConnectedObserver, OBSERVERS_MAX } from "./observer/replication-sender.ts";
export type {
  FetchedDatabase,
  ReplicationStream,
  ReplicationStreamListener,
  UpstreamLink,
} from "./observer/replication-stream.ts";
export { ObserverCloned, ObserverDiverged, type UpstreamConnection } from "./observer/upstream.ts";
export { fanOut } from "./peers/fan-out.ts";
export { LinkActivity } from "./peers/link-activity.ts";
export {
  type DatabaseOutcome,
  type DatabaseRequest,
  type DowngradeOutcome,
  type Failed,
  type HashKv,
  type HashKvOutcome,
  type KeepAliveOutcome,
  type LeaderLink,
  PEER_TEXTS,
  type PeerRequests,
  type PromoteOutcome,
  RENEWALS_PER_REQUEST_MAX,
  type TimeToLiveOutcome,
  type Unreachable,
} from "./peers/peer-requests.ts";
export { FairQueue } from "./responses/fair-queue.ts";
export {
  BCRYPT_INPUT_BYTES,
  type PasswordCall,
  type PasswordCheck,
  type PasswordFailure,
  type PasswordHasher,
  truncatedForBcrypt,
} from "./services/auth/passwords.ts";
export { Reconfiguration } from "./services/cluster/cluster.ts";
export { advanceMembershipChange, type MembershipChangeOutcome } from "./services/cluster/membership-change.ts";
export { peerRequestsOf } from "./services/cluster/peer-request-handlers.ts";
export { LocalMethods } from "./services/locks/in-process-calls.ts";
export { type ProcessReport, selfReportOf, witnessReportOf } from "./services/maintenance/health-report.ts";
export {
  type MemberStatus,
  memberStatusOf,
  versionBody,
} from "./services/maintenance/member-status.ts";
export { allMethods, gatewayMethods, localAuthMethods } from "./services/methods.ts";
export type {
  BackupListing,
  CertificateListing,
  CertificateOperations,
  RevocationOutcome,
  WitnessChange,
  WitnessOperations,
} from "./services/process-methods.ts";
export type { SnapshotFiles } from "./snapshots/client-snapshots.ts";
export {
  type Bootstrap,
  BootstrapError,
  bootstrapEntries,
  bootstrapHardState,
  DiscoveryError,
  type WalIdentity,
} from "./startup/bootstrap.ts";
export {
  type DatabaseOffer,
  DatabaseRepair,
  type Donor,
  isRepairUnfinished,
  mayStopToRepair,
} from "./startup/database-repair.ts";
export { DatabaseSet, databasesIn, removeSnapshotFiles } from "./startup/database-set.ts";
export {
  changesAfter,
  type FindSurvivors,
  type ForceNewClusterPlan,
  hasForcedMarker,
  type Survivor,
  writeForcedMarker,
} from "./startup/force-new-cluster.ts";
export { MemberIdFile } from "./startup/member-id-file.ts";
export { OfflineWal } from "./startup/offline-wal.ts";
export {
  createWal,
  DataDirectoryError,
  decodeIdentity,
  isDatabaseCorruption,
  type MemberResources,
  membersAtLogEnd,
  openMember,
  type Platform,
  type StartupSettings,
  usableWitnessOf,
} from "./startup/open-member.ts";
export {
  AppliedState,
  CONF_STATE_KEY,
  confStateIn,
  confStateJson,
  correctionsOf,
  membershipIn,
  termIn,
} from "./state-machine/applied-state.ts";
export { corruptionMessage, MemberHalted } from "./state-machine/corruption-tracker.ts";
export type { Databases, OutgoingFile } from "./state-machine/databases.ts";
export { Traffic } from "./traffic/traffic-accounting.ts";
export { freeSpaceForStart } from "./volumes/reserve-file.ts";
export { WITNESS_UNSUPPORTED } from "./witness-barrier.ts";

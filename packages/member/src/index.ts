/**
 * One member of a cluster as a function of calls, messages and time. The server gives it a disk, a clock, timers and chance, lets
 * clients and other members in, and ends the process when it must. The simulator does the same with made-up ones.
 */
export { FairQueue } from "./answers/fair-queue.ts";
export { CorruptionMonitor, checkBeforeServing } from "./corruption/corruption-monitor.ts";
export { type AskHash, type HashAnswer, hashKv } from "./corruption/hashes.ts";
export {
  Counter,
  exponentialBounds,
  Gauge,
  Histogram,
  LATENCY_BOUNDS,
  OPERATION_BOUNDS,
  SNAPSHOT_BOUNDS,
} from "./counters/instruments.ts";
export type { AdmissionOptions } from "./front/admission.ts";
export type { AskVersions } from "./leading/leader-duties.ts";
export { Member, type MemberOwner } from "./member.ts";
export type { AutoCompaction, MemberOptions, MemberSettings } from "./member-options.ts";
export type { MemberView } from "./member-view.ts";
export { type ConnectedObserver, OBSERVERS_MAX } from "./observing/feeds.ts";
export type { FetchedDatabase, Line, LineOwner, UpstreamLink } from "./observing/line.ts";
export { ObserverCloned, ObserverDiverged, type UpstreamLine } from "./observing/upstream.ts";
export {
  type Bootstrap,
  BootstrapError,
  bootstrapEntries,
  bootstrapHardState,
  DiscoveryError,
  type LogIdentity,
} from "./opening/bootstrap.ts";
export { DatabaseSet, databasesIn, removeSnapshotFiles } from "./opening/database-set.ts";
export { type FindSurvivors, ForcedMark, type Forcing, type Survivor } from "./opening/forced-start.ts";
export { LogOfMember } from "./opening/log-of-member.ts";
export { type DatabaseOffer, type Giver, isMendingUnfinished, Mending, mayStopToMend } from "./opening/mending.ts";
export {
  createLog,
  DataDirectoryError,
  decodeIdentity,
  isDatabaseDamage,
  type MemberParts,
  membersAtLogEnd,
  type OpeningSettings,
  openMember,
  type Platform,
} from "./opening/open-member.ts";
export { OwnerFile } from "./opening/owner-file.ts";
export { askAll } from "./peers/ask-all.ts";
export {
  type DatabaseOutcome,
  type DatabaseWish,
  type DowngradeOutcome,
  type Failed,
  type HashKv,
  type HashKvOutcome,
  type KeepAliveOutcome,
  type LeaderLink,
  NO_LEADER_LINK,
  PEER_TEXTS,
  type PeerRequests,
  type PromoteOutcome,
  RENEWALS_AT_ONCE_MAX,
  renewInTurn,
  type TimeToLiveOutcome,
  type Unreachable,
} from "./peers/peer-requests.ts";
export { LocalMethods } from "./services/locks/local-methods.ts";
export { Reconfiguration } from "./services/members/cluster.ts";
export { peerRequestsOf } from "./services/members/peer-answers.ts";
export { type Reshaped, reshape } from "./services/members/reshaping.ts";
export { allMethods, gatewayMethods } from "./services/methods.ts";
export type { BackupListing } from "./services/upkeep/backup-list.ts";
export {
  type Condition,
  conditionOf,
  versionBody,
} from "./services/upkeep/member-condition.ts";
export { type ProcessReport, selfReportOf } from "./services/upkeep/self-report.ts";
export {
  type PasswordCall,
  type PasswordCheck,
  type PasswordFailure,
  type PasswordHasher,
  SEEN_BYTES,
  seenByBcrypt,
} from "./services/users/passwords.ts";
export { AppliedState, CONF_STATE_KEY, confStateJson } from "./state/applied-state.ts";
export { damageText, MemberHalted } from "./state/damage.ts";
export type { Databases, OutgoingFile } from "./state/databases.ts";
export { Traffic } from "./traffic/traffic.ts";
export type { Consensus } from "./turn/consensus.ts";
export type { OutgoingSnapshot, PeerNetwork, PeerNetworkOwner } from "./turn/peer-network.ts";
export type { StoredLog } from "./turn/stored-log.ts";
export { makeRoomForStart } from "./volumes/reserve-file.ts";

/**
 * Opens the parts of a member from its log and its database. The log says which member this is, the database which entries are
 * applied; the entries after those are applied again when the member runs. A new member's log is created here, too.
 * server/src/data-directory/open-data-directory.ts calls this on the machine's disk, and tests on a simulated one: nothing here knows which.
 *
 *   createLog ──▶ an empty log with the identity ── a crash may come here ──▶ openMember writes the entries that begin a new
 *                                                        cluster; a member that joins one waits for the leader's entries
 *
 * Invariants:
 *  - storage is never ahead of the log: a log that ends before the last entry that storage has applied is refused;
 *  - there are several databases if a crash came while a snapshot was being installed. The least advanced one that has reached
 *    the log's newest snapshot mark is used, because a mark is written only after the database that it refers to is durable;
 *  - a log of another member than the database's is refused, and nothing has changed on disk then;
 *  - the checkpoint of the key index is a cache: whatever is wrong with it, the member opens.
 */
import { type Member as ClusterMember, idText, tooOldMessage, VERSIONS } from "@quorate/membership";
import { Backend, type Storage } from "@quorate/mvcc";
import type { Clock, Disk, Log, Random, Timers } from "@quorate/platform";
import { type Entry, type HardState, index, type RaftConfig, RawNode, type Term } from "@quorate/raft";
import { type Replay, Wal, WalSnapshotMissingError } from "@quorate/wal";
import { RaftLogStorage } from "../consensus/raft-log-storage.ts";
import { RequestIds } from "../consensus/request-ids.ts";
import type { MemberSettings, RecordMemory } from "../member-options.ts";
import { AppliedState } from "../state-machine/applied-state.ts";
import type { Databases } from "../state-machine/databases.ts";
import { IndexCheckpoint, type IndexCheckpointOptions } from "../state-machine/index-checkpoint.ts";
import type { VolumePaths } from "../volumes/volume-monitor.ts";
import { type Bootstrap, bootstrapEntries, bootstrapHardState, type WalIdentity } from "./bootstrap.ts";
import {
  changesAfter,
  type FindSurvivors,
  ForceNewClusterMarker,
  type ForceNewClusterPlan,
  forceNewCluster,
} from "./force-new-cluster.ts";
import { isOwnedBy, MemberIdFile } from "./member-id-file.ts";

/** The data directory cannot be used as it is. The message is one line that tells the operator why. */
export class DataDirectoryError extends Error {
  readonly kind = "DataDirectory";
}

/** The machine, real or simulated, that a member runs on. */
export interface Platform {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  /** For raft's own lines, which tools look for under the logger name "raft". */
  readonly raftLog: Log;
  /** Size of the log's new segments; default: see packages/wal. */
  readonly segmentBytes?: number;
  /** Replace the sizes of raft's messages and windows. The simulator's are tiny, so that they are reached all the time. */
  readonly raftLimits?: Partial<RaftLimits>;
  /** Replaces how often and in which slices the checkpoint of the key index is written. */
  readonly checkpointSchedule?: CheckpointSchedule | undefined;
  /** The simulator's is tiny, so that records are read back from the database's files. */
  readonly recordMemory?: RecordMemory | undefined;
}

export type CheckpointSchedule = Pick<IndexCheckpointOptions, "dueRevisions" | "slice">;

export type RaftLimits = Pick<
  RaftConfig,
  "maxSizePerMessageBytes" | "maxUncommittedSizeBytes" | "maxInflightMessages" | "maxInflightBytes"
>;

/** The opened parts that a member is built from. */
export interface MemberResources {
  readonly id: bigint;
  /** The log is an observer's. */
  readonly isObserver: boolean;
  readonly raft: RawNode;
  readonly logStorage: RaftLogStorage;
  readonly wal: Wal;
  readonly state: AppliedState;
  readonly databases: Databases;
  readonly volumePaths: VolumePaths;
  readonly ids: RequestIds;
  readonly indexCheckpoint: IndexCheckpoint;
  /** Index of the newest snapshot mark in the log; 0: none. */
  readonly markerIndex: number;
  /** The log had entries before this start. */
  readonly isInitialized: boolean;
  /** This start has written the entries that begin a new cluster. */
  readonly hasBootstrapped: boolean;
  /** The members to connect to while the log does not name any yet. */
  readonly initialPeers: readonly ClusterMember[];
}

/** What an operator decides about how a member is opened. */
export interface StartupSettings {
  readonly walDirectory: string;
  /** Forget the other members and go on alone, with the data there is (force-new-cluster.ts). */
  readonly forceNewCluster: boolean;
  /** The database is defragmented at a start that can free so much; 0: never. */
  readonly bootstrapDefragBytes: number;
}

export interface OpenOptions {
  readonly settings: StartupSettings &
    Pick<MemberSettings, "heartbeatMs" | "electionTicks" | "leaseCheckpointMs" | "maxLearners" | "preVote">;
  /** All databases that were found, each complete. Those that are not used are discarded. */
  readonly storages: readonly Storage[];
  readonly databases: Databases;
  /** Where the database and its companions lie: the checkpoint of the key index, and the note of whose database it is. */
  readonly memberDirectory: string;
  readonly platform: Platform;
  /** What the log was created from, if this start did so; null at a restart. */
  readonly created: Bootstrap | null;
  /** Finds out who the others are if an earlier start created the log, and ended before there was any entry in it. */
  readonly identify: (stored: WalIdentity) => Promise<Bootstrap>;
  /** As in MemberOptions. Default: that of this server. */
  readonly serverVersion?: string | undefined;
  /** Called before `forceNewCluster` removes other members. */
  readonly findSurvivors: FindSurvivors;
  /** Called when `forceNewCluster` has been allowed, before it changes the log. Default: nothing. */
  readonly onForcing?: ((plan: ForceNewClusterPlan) => void) | undefined;
}

const MESSAGE_BYTES_MAX = 1024 * 1024;
const INFLIGHT_MESSAGES_MAX = 512;
/** Entries on their way to one follower: more than a fast network holds, and few enough to send again when it breaks. */
const INFLIGHT_BYTES_MAX = 64 * 1024 * 1024;
/** Raft refuses proposals while this many bytes of entries are not committed. */
const UNCOMMITTED_BYTES_MAX = 256 * 1024 * 1024;
const SMALL_VOLUME_BYTES = 1024 ** 3;
const SMALL_SEGMENT_BYTES = 4 * 1024 * 1024;
const IDENTITY_BYTES = 16;
/** One of these bytes follows the ids in the log of a member that did not begin its cluster. */
const KIND_BYTES = { join: 1, observer: 2 } as const;

/** Creates an empty log that holds the member's identity. The entries that begin the cluster are written when it is opened. */
export function createWal(bootstrap: Bootstrap, directory: string, platform: Platform): void {
  Wal.create({
    disk: platform.disk,
    directory,
    metadata: encodeIdentity(bootstrap),
    random: platform.random,
    log: platform.log,
    ...segmentSizeIn(directory, platform),
  }).close();
  const { memberId, clusterId } = bootstrap;
  platform.log.info("starting local member", { "local-member-id": idText(memberId), "cluster-id": idText(clusterId) });
}

/**
 * Takes over the storages. Rejects with {@link DataDirectoryError}, or with the error of the log or the database. After damage
 * both are closed, so that this process can mend them and open them again.
 */
export async function openMember(options: OpenOptions): Promise<MemberResources> {
  const resources: OpenResources = { wal: null, storages: options.storages };
  try {
    return await openTracked(options, resources);
  } catch (error) {
    if (!isDatabaseCorruption(error)) throw error;
    resources.wal?.close();
    await Promise.all(resources.storages.map((storage) => new Promise((closed) => storage.close(closed))));
    throw error;
  }
}

/** Whether a start has failed for a reason that a whole database would take away. */
export function isDatabaseCorruption(error: unknown): error is Error {
  const { kind } = (error ?? {}) as { kind?: unknown };
  return kind === "StorageDamaged" || kind === "RecordCorrupt" || kind === "WalSnapshotMissing";
}

/** The term of an entry or of the mark; null if the log has neither at this index. */
export function termAt({ snapshotMark, entries }: Replay, at: number): number | null {
  if (snapshotMark?.index === at) return snapshotMark.term;
  return entries[at - (snapshotMark?.index ?? 0) - 1]?.term ?? null;
}

/** The log and the databases that an opening has opened so far. */
interface OpenResources {
  wal: Wal | null;
  storages: readonly Storage[];
}

async function openTracked(options: OpenOptions, resources: OpenResources): Promise<MemberResources> {
  const { settings, databases, memberDirectory, platform } = options;
  const { disk, clock, timers, log, random } = platform;
  const candidates = options.storages
    .map((storage) => new Backend({ storage }))
    .sort((a, b) => a.flushedIndex - b.flushedIndex);
  const least = candidates[0]!;
  const most = candidates[candidates.length - 1]!;
  const memberIdFile = new MemberIdFile({ disk, directory: memberDirectory, log });
  const owner = memberIdFile.read();
  const { wal, replay } = Wal.open({
    disk,
    directory: settings.walDirectory,
    log,
    ...segmentSizeIn(settings.walDirectory, platform),
    // What a database has applied was durable in the log first; a log that ends earlier has lost entries.
    mustReach: index(least.flushedIndex),
    isUsable: (marker) => marker.index <= most.flushedIndex,
    accept: (metadata) => checkWalOwner(owner, metadata, memberDirectory, settings.walDirectory),
  });
  const used = candidates.find((each) => (replay.snapshotMark?.index ?? 0) <= each.flushedIndex)!;
  resources.wal = wal;
  if (used !== least && termAt(replay, used.flushedIndex) !== used.flushedTerm) {
    // Rot has taken the member's own database back behind the mark, and the other is of a snapshot that the log never took up.
    throw new WalSnapshotMissingError(settings.walDirectory, least.flushedIndex, replay.snapshotMark!.index);
  }
  for (const { storage } of candidates) if (storage !== used.storage) databases.discard(storage);
  resources.storages = [used.storage];

  await defragmentAtStart(used.storage, settings.bootstrapDefragBytes, log);
  const identity = decodeIdentity(replay.metadata);
  const { memberId, clusterId } = identity;
  const isObserver = identity.kind === "observer";
  if (isObserver && settings.forceNewCluster) {
    throw new DataDirectoryError(
      `${memberDirectory} belongs to an observer, which --force-new-cluster cannot turn into a member: use the flag on a voter, or restore a snapshot`,
    );
  }
  if (owner !== memberId) memberIdFile.write(memberId);
  if (options.created === null) {
    log.info("restarting local member", {
      "local-member-id": idText(memberId),
      "cluster-id": idText(clusterId),
      "applied-index": used.flushedIndex,
      "last-index": replay.lastIndex,
    });
  }
  const indexCheckpoint = new IndexCheckpoint({
    disk,
    path: `${memberDirectory}/index`,
    timers,
    log,
    ...platform.checkpointSchedule,
  });
  const stateOptions = { ...settings, clusterId, clock, log, recordMemory: platform.recordMemory };
  const state = AppliedState.open(used.storage, stateOptions, indexCheckpoint.reader());
  if (!state.storageVersion.isSupported) {
    // A newer server wrote it, with contents that this one may not understand, or the version is damaged.
    throw new DataDirectoryError(state.storageVersion.unsupportedReason);
  }
  const tooOld = tooOldMessage(options.serverVersion ?? VERSIONS.etcd, state.membership.clusterVersion);
  if (tooOld !== null) throw new DataDirectoryError(tooOld);
  const { flushedIndex, flushedTerm } = state.backend;
  const logStorage = new RaftLogStorage({
    index: index(flushedIndex),
    term: flushedTerm as Term,
    confState: state.confState,
  });
  const marker = new ForceNewClusterMarker(memberDirectory, { disk, log });
  if (!settings.forceNewCluster) marker.remove();
  let initialPeers: readonly ClusterMember[] = [];
  if (replay.lastIndex === 0) {
    // There is nobody to leave yet. A flag that stays must not do it later.
    if (settings.forceNewCluster) marker.write();
    const bootstrap = options.created ?? (await options.identify(identity));
    // The first entries are the same on all members, and name them all. Those of another list would not fit the others' log.
    if (bootstrap.memberId !== memberId || bootstrap.clusterId !== clusterId) {
      throw new DataDirectoryError(
        `${settings.walDirectory} was created for ${describe(identity)}, but the configuration describes ${describe(bootstrap)}: start it with the flags of its first start, or, as it has stored nothing yet, remove ${memberDirectory} and ${settings.walDirectory}`,
      );
    }
    initialPeers = bootstrap.members;
    if (identity.kind !== "new") {
      // It may have voted before the leader sent it any entry. Forgetting that, it could vote twice in a term: two leaders.
      logStorage.restore(replay, flushedIndex);
    } else {
      const { entries, hardState } = await bootstrapCluster(bootstrap, wal);
      logStorage.append(entries);
      logStorage.setHardState(hardState);
    }
  } else {
    const { findSurvivors, onForcing } = options;
    const { maxLearners } = settings;
    const forced = { replay, wal, state, memberId, maxLearners, marker, findSurvivors, onForcing, log };
    logStorage.restore(settings.forceNewCluster ? await forceNewCluster(forced) : replay, flushedIndex);
  }
  const raft = new RawNode({
    id: memberId,
    electionTicks: settings.electionTicks,
    heartbeatTicks: 1,
    storage: logStorage,
    applied: index(flushedIndex),
    maxSizePerMessageBytes: MESSAGE_BYTES_MAX,
    maxCommittedSizePerReadyBytes: 0,
    maxUncommittedSizeBytes: UNCOMMITTED_BYTES_MAX,
    maxInflightMessages: INFLIGHT_MESSAGES_MAX,
    maxInflightBytes: INFLIGHT_BYTES_MAX,
    ...platform.raftLimits,
    checkQuorum: true,
    preVote: settings.preVote,
    readOnly: "safe",
    disableProposalForwarding: false,
    forwardInTerm: true,
    giveWay: true,
    isObserver,
    disableConfChangeValidation: false,
    stepDownOnRemoval: false,
    asyncStorageWrites: true,
    random,
    log: platform.raftLog,
  });
  return {
    id: memberId,
    isObserver,
    raft,
    logStorage,
    wal,
    state,
    databases,
    volumePaths: { disk, memberDirectory, walDirectory: settings.walDirectory },
    ids: isObserver
      ? RequestIds.ofObserver(memberId, clock.wallMs(), random)
      : new RequestIds(memberId, clock.wallMs()),
    indexCheckpoint,
    markerIndex: replay.snapshotMark?.index ?? 0,
    isInitialized: replay.lastIndex > 0,
    hasBootstrapped: replay.lastIndex === 0 && identity.kind === "new",
    initialPeers,
  };
}

/** The members once the whole log is applied. Call before the member starts, when the state lacks the last entries. */
export function membersAtLogEnd({ state, logStorage }: MemberResources, maxLearners: number): ClusterMember[] {
  const [first, end] = [logStorage.firstIndex(), index(logStorage.lastIndex() + 1)];
  const entries = first < end ? logStorage.entries(first, end, Number.MAX_SAFE_INTEGER)! : [];
  return state.membership.after(changesAfter(state.backend.flushedIndex, entries), maxLearners).members();
}

/** Throws {@link DataDirectoryError} if the log with this metadata is not that of the database's `owner`. */
export function checkWalOwner(
  owner: bigint | null,
  metadata: Uint8Array,
  memberDirectory: string,
  walDirectory: string,
): void {
  const { memberId } = decodeIdentity(metadata);
  if (isOwnedBy(owner, memberId)) return;
  throw new DataDirectoryError(
    `${walDirectory} is the WAL of member ${idText(memberId)}, but ${memberDirectory} has the database of member ${idText(owner!)}: give each member its own --wal-dir`,
  );
}

/** Defragments the database if that can free enough, while no client waits. A failure leaves the database as it was. */
function defragmentAtStart(storage: Storage, thresholdBytes: number, log: Log): Promise<void> {
  const sizes = {
    "current-db-size-bytes": storage.sizeBytes(),
    "current-db-size-in-use-bytes": storage.sizeInUseBytes(),
  };
  if (thresholdBytes === 0) return Promise.resolve();
  if (storage.sizeBytes() - storage.sizeInUseBytes() < thresholdBytes) {
    log.info("Skipping defragmentation", { ...sizes, "bootstrap-defrag-threshold-bytes": thresholdBytes });
    return Promise.resolve();
  }
  return new Promise((resolve) => {
    storage.defragment((error) => {
      if (error === null) log.info("defragmented at start", { ...sizes, "new-db-size-bytes": storage.sizeBytes() });
      else log.warn("failed to defragment at start", { ...sizes, error });
      resolve();
    });
  });
}

/**
 * Writes the beginning of a new cluster's log, which is the same on every member, as in etcd: one committed entry for each member.
 * After a crash before that the log has no entries, and the next start writes them.
 */
function bootstrapCluster(bootstrap: Bootstrap, wal: Wal): Promise<{ entries: Entry[]; hardState: HardState }> {
  const entries = bootstrapEntries(bootstrap);
  const hardState = bootstrapHardState(entries);
  return new Promise((resolve, reject) => {
    wal.save(entries, hardState, (error) => {
      if (error === null) resolve({ entries, hardState });
      else reject(error);
    });
  });
}

function encodeIdentity({ kind, memberId, clusterId }: Bootstrap): Uint8Array {
  const bytes = Buffer.alloc(kind === "new" ? IDENTITY_BYTES : IDENTITY_BYTES + 1);
  bytes.writeBigUInt64BE(memberId, 0);
  bytes.writeBigUInt64BE(clusterId, 8);
  if (kind !== "new") bytes[IDENTITY_BYTES] = KIND_BYTES[kind];
  return bytes;
}

export function decodeIdentity(metadata: Uint8Array): WalIdentity {
  const kindByte = metadata.length === IDENTITY_BYTES + 1 ? metadata[IDENTITY_BYTES] : null;
  const kind = kindByte === KIND_BYTES.join ? "join" : kindByte === KIND_BYTES.observer ? "observer" : "new";
  if (metadata.length !== IDENTITY_BYTES && kind === "new") {
    throw new DataDirectoryError(`the identity in the WAL has ${metadata.length} bytes, expected ${IDENTITY_BYTES}`);
  }
  const bytes = Buffer.from(metadata);
  return {
    kind,
    memberId: bytes.readBigUInt64BE(0),
    clusterId: bytes.readBigUInt64BE(8),
  };
}

function describe({ memberId, clusterId }: WalIdentity): string {
  return `member ${idText(memberId)} of cluster ${idText(clusterId)}`;
}

/** The usual segments would take too much of a small volume. */
function segmentSizeIn(directory: string, platform: Platform): { segmentBytes?: number } {
  const { disk } = platform;
  if (platform.segmentBytes !== undefined || !disk.exists(directory)) return segmentSize(platform);
  return disk.spaceOf(directory).totalBytes < SMALL_VOLUME_BYTES ? { segmentBytes: SMALL_SEGMENT_BYTES } : {};
}

export function segmentSize(platform: Platform): { segmentBytes?: number } {
  return platform.segmentBytes === undefined ? {} : { segmentBytes: platform.segmentBytes };
}

/**
 * Opens a member's WAL and database. The WAL holds the member's identity, and the database holds the applied index.
 * Entries after that index are reapplied when the member runs. A new member's WAL is created here too.
 * host/src/data-directory/open-data-directory.ts passes in the real disk, and tests pass in a simulated one.
 *
 *   createWal ──▶ an empty WAL with the identity ── a crash may happen here ──▶ openMember writes a new cluster's initial
 *                                                        entries; a joining member waits for the leader's entries
 *
 * Invariant: the database is never ahead of the WAL. A WAL that ends before the database's applied index is rejected.
 *
 * Guarantees, which snapshot-installation.test.ts, open-data-directory.test.ts and member.test.ts check, in this order:
 * - a crash during a snapshot installation leaves several databases. The oldest one that has reached the WAL's newest
 *   snapshot marker is used, because a marker is written only after its database is durable;
 * - a WAL that belongs to a different member than the database is rejected, and nothing on disk is changed;
 * - the saved key index is only a cache: the member still opens if that file is missing or corrupt.
 */

import { type Member as ClusterMember, idText, tooOldMessage, VERSIONS, type Witness } from "@quorate/membership";
import { Backend, type Storage } from "@quorate/mvcc";
import type { Clock, Disk, Log, Random, Timers } from "@quorate/platform";
import { assert, settled } from "@quorate/platform";
import { index, type RaftConfig, RawNode, type Term } from "@quorate/raft";
import { type Replay, Wal, WalSnapshotMissingError } from "@quorate/wal";
import { entriesOf, RaftLogStorage } from "../consensus/raft-log-storage.ts";
import { RequestIds } from "../consensus/request-ids.ts";
import type { MemberSettings, RecordMemory } from "../member-options.ts";
import { type QueueLimits, queueLimitsFor } from "../queue-limits.ts";
import { AppliedState } from "../state-machine/applied-state.ts";
import type { Databases } from "../state-machine/databases.ts";
import { IndexCheckpoint, type IndexCheckpointOptions } from "../state-machine/index-checkpoint.ts";
import type { VolumePaths } from "../volumes/volume-monitor.ts";
import { type Bootstrap, bootstrapEntries, bootstrapHardState, type WalIdentity } from "./bootstrap.ts";
import {
  changesAfter,
  clearForcedMarker,
  type ForceOptions,
  forceNewCluster,
  usableWitness,
  writeForcedMarker,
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
  /** The logger for Raft's own log lines, which tools expect under the logger name "raft". */
  readonly raftLog: Log;
  /** The size of new WAL segments. For the default, see packages/wal. */
  readonly segmentBytes?: number | undefined;
  /** The memory that the member may use, by which it sizes its queues. Default: unlimited. */
  readonly memoryBytes?: number | undefined;
  /**
   * Overrides Raft's limits on message size and in-flight data. The simulator sets tiny limits, so that they are
   * reached constantly.
   */
  readonly raftLimits?: Partial<RaftLimits>;
  /**
   * Overrides how often the in-memory key index is saved to a file, and how much of it is written per event-loop turn.
   */
  readonly checkpointSchedule?: CheckpointSchedule | undefined;
  /**
   * Overrides the size of the memory that holds recent records. The simulator sets a tiny size, so that records are
   * read back from the database files.
   */
  readonly recordMemory?: RecordMemory | undefined;
}

export type CheckpointSchedule = Pick<IndexCheckpointOptions, "dueRevisions" | "slice">;

export type RaftLimits = Pick<
  RaftConfig,
  "maxSizePerMessageBytes" | "maxUncommittedSizeBytes" | "maxInflightMessages" | "maxInflightBytes"
>;

/** The opened resources from which a Member is constructed. */
export interface MemberResources {
  readonly id: bigint;
  /** True if the WAL belongs to an observer instead of a cluster member. */
  readonly isObserver: boolean;
  readonly raft: RawNode;
  readonly logStorage: RaftLogStorage;
  readonly wal: Wal;
  readonly state: AppliedState;
  readonly databases: Databases;
  readonly volumePaths: VolumePaths;
  readonly ids: RequestIds;
  readonly indexCheckpoint: IndexCheckpoint;
  readonly limits: QueueLimits;
  /**
   * The Raft index of the WAL's newest snapshot marker, or 0 if there is no marker. A snapshot marker is a WAL record
   * that states up to which index the database is durable.
   */
  readonly markerIndex: number;
  /** True if the WAL had entries before this start. */
  readonly isInitialized: boolean;
  /** True if this start wrote the initial entries of a new cluster. */
  readonly hasBootstrapped: boolean;
  /** The peers to connect to while the Raft log does not list any members yet. */
  readonly initialPeers: readonly ClusterMember[];
}

/** The operator's settings that affect startup. */
export interface StartupSettings {
  readonly walDirectory: string;
  /** Removes all other members and continues alone with the local data (force-new-cluster.ts). */
  readonly forceNewCluster: boolean;
  /**
   * The database is defragmented at startup if that frees at least this many bytes. 0 disables defragmentation at
   * startup.
   */
  readonly bootstrapDefragBytes: number;
}

export interface OpenOptions extends ForceOptions {
  readonly settings: StartupSettings &
    Pick<
      MemberSettings,
      "heartbeatMs" | "electionTicks" | "leaseCheckpointMs" | "maxLearners" | "preVote" | "snapshotCatchupEntries"
    >;
  /** All complete databases that were found. Startup uses one database and discards the rest. */
  readonly storages: readonly Storage[];
  readonly databases: Databases;
  readonly platform: Platform;
  /** The identity with which the WAL was created during this startup. Null if the WAL already existed. */
  readonly created: Bootstrap | null;
  /** Discovers the peers. Called only if an earlier start created the WAL but exited before writing any entry. */
  readonly identify: (stored: WalIdentity) => Promise<Bootstrap>;
  /** See `serverVersion` in MemberOptions. Defaults to this server's version. */
  readonly serverVersion?: string | undefined;
}

const MESSAGE_BYTES_MAX = 1024 * 1024;
const INFLIGHT_MESSAGES_MAX = 512;
const SMALL_VOLUME_BYTES = 1024 ** 3;
const SMALL_SEGMENT_BYTES = 4 * 1024 * 1024;
const IDENTITY_BYTES = 16;
/**
 * The byte that follows the IDs in the WAL metadata, and records that the WAL belongs to a member that joined an
 * existing cluster or to an observer. An initial member of a cluster has no such byte.
 */
const KIND_BYTES = { join: 1, observer: 2 } as const;

/** Creates an empty WAL that holds the member's identity. {@link openMember} writes the cluster's initial entries. */
export function createWal(bootstrap: Bootstrap, directory: string, platform: Platform): void {
  Wal.create({
    disk: platform.disk,
    directory,
    metadata: encodeIdentity(bootstrap),
    random: platform.random,
    log: platform.log,
    segmentBytes: segmentBytesIn(directory, platform),
  }).close();
  const { memberId, clusterId } = bootstrap;
  platform.log.info("starting local member", { "local-member-id": idText(memberId), "cluster-id": idText(clusterId) });
}

/**
 * Opens a member's WAL and database, and takes ownership of `options.storages`. Rejects with
 * {@link DataDirectoryError}, or with the error of the WAL or the database. If the database is corrupt, the WAL and the
 * database are closed, so that this process can repair and reopen them.
 */
export async function openMember(options: OpenOptions): Promise<MemberResources> {
  const resources: OpenResources = { wal: null, storages: options.storages };
  try {
    return await openTracked(options, resources);
  } catch (error) {
    if (!isDatabaseCorruption(error)) throw error;
    const { wal } = resources;
    if (wal !== null) await new Promise<void>((closed) => wal.close(closed));
    await Promise.all(resources.storages.map((storage) => new Promise((closed) => storage.close(closed))));
    throw error;
  }
}

/** True if startup failed for a reason that an intact database would fix. */
export function isDatabaseCorruption(error: unknown): error is Error {
  const { kind } = (error ?? {}) as { kind?: unknown };
  return kind === "StorageDamaged" || kind === "RecordCorrupt" || kind === "WalSnapshotMissing";
}

/** Returns the term of the entry or snapshot marker at this index, or null if the WAL has neither. */
export function termAt({ snapshotMark, entries }: Replay, at: number): number | null {
  if (snapshotMark?.index === at) return snapshotMark.term;
  return entries[at - (snapshotMark?.index ?? 0) - 1]?.term ?? null;
}

/** The WAL and databases opened so far, to be closed if the database turns out to be corrupt. */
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
    segmentBytes: segmentBytesIn(settings.walDirectory, platform),
    // Every applied entry was durable in the WAL before it was applied. So a WAL that ends before the database's
    // applied index has lost entries.
    mustReach: index(least.flushedIndex),
    isUsable: (marker) => marker.index <= most.flushedIndex,
    accept: (metadata) => checkWalOwner(owner, metadata, memberDirectory, settings.walDirectory),
  });
  const used = candidates.find((each) => (replay.snapshotMark?.index ?? 0) <= each.flushedIndex)!;
  resources.wal = wal;
  if (used !== least && termAt(replay, used.flushedIndex) !== used.flushedTerm) {
    // No database is usable. Corruption has rolled the member's database back to before the last snapshot recorded in
    // the WAL. The only other database is from a received snapshot that was never installed.
    throw new WalSnapshotMissingError(settings.walDirectory, least.flushedIndex, replay.snapshotMark!.index);
  }
  assert(used.flushedIndex <= replay.lastIndex, "the database is never ahead of the WAL");
  databases.removeIncomplete();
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
  const { recordMemory } = platform;
  const stateOptions = { ...settings, clusterId, clock, log, recordMemory };
  const state = AppliedState.open(used.storage, stateOptions, indexCheckpoint.reader());
  if (!state.storageVersion.isSupported) {
    // Either a newer server wrote the database, possibly with contents that this one does not understand, or the
    // version is corrupt.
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
  if (!settings.forceNewCluster) clearForcedMarker(memberDirectory, disk);
  let initialPeers: readonly ClusterMember[] = [];
  if (replay.lastIndex === 0) {
    // The Raft log is empty, so --force-new-cluster has no members to remove. Still write the file that marks the flag
    // as used. Otherwise a flag left in the configuration would remove members at a later start.
    if (settings.forceNewCluster) writeForcedMarker(memberDirectory, platform);
    const bootstrap = options.created ?? (await options.identify(identity));
    // Reject a configuration whose IDs differ from those in the WAL, because it describes a different member list. The
    // initial entries list all members and must be identical on every member. With a different list they would conflict
    // with the peers' logs.
    if (bootstrap.memberId !== memberId || bootstrap.clusterId !== clusterId) {
      throw new DataDirectoryError(
        `${settings.walDirectory} was created for ${describe(identity)}, but the configuration describes ${describe(bootstrap)}: start it with the flags of its first start, or, as it has stored nothing yet, remove ${memberDirectory} and ${settings.walDirectory}`,
      );
    }
    initialPeers = bootstrap.members;
    if (identity.kind !== "new") {
      // Restore the hard state even though the log is empty: the member may have voted before it received any entry. If
      // the member forgot that vote, it could vote twice in a term and elect two leaders.
      logStorage.restore(replay, flushedIndex, 0);
    } else {
      // As in etcd, the initial entries are identical on every member. If the process crashes before this write, the WAL
      // stays empty, and the next start writes them.
      const entries = bootstrapEntries(bootstrap);
      const hardState = bootstrapHardState(entries);
      await settled((done) => wal.save(entries, hardState, done));
      logStorage.append(entries);
      logStorage.setHardState(hardState);
    }
  } else {
    const stored = settings.forceNewCluster ? await forceNewCluster({ replay, wal, state, memberId }, options) : replay;
    logStorage.restore(stored, flushedIndex, settings.snapshotCatchupEntries);
  }
  const limits = queueLimitsFor(platform.memoryBytes ?? Number.POSITIVE_INFINITY);
  const raft = new RawNode({
    id: memberId,
    electionTicks: settings.electionTicks,
    heartbeatTicks: 1,
    storage: logStorage,
    applied: index(flushedIndex),
    maxSizePerMessageBytes: MESSAGE_BYTES_MAX,
    // That allows one entry.
    maxSizePerRepeatedProbeBytes: 1,
    maxCommittedSizePerReadyBytes: 0,
    maxUncommittedSizeBytes: limits.uncommittedBytes,
    maxInflightMessages: INFLIGHT_MESSAGES_MAX,
    maxInflightBytes: limits.inflightBytes,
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
    limits,
    markerIndex: replay.snapshotMark?.index ?? 0,
    isInitialized: replay.lastIndex > 0,
    hasBootstrapped: replay.lastIndex === 0 && identity.kind === "new",
    initialPeers,
  };
}

/**
 * Returns the members as of the end of the Raft log. Call before the member starts, while the last entries are not yet
 * applied.
 */
export function membersAtLogEnd({ state, logStorage }: MemberResources, maxLearners: number): ClusterMember[] {
  const entries = entriesOf(logStorage);
  return state.membership.after(changesAfter(state.backend.flushedIndex, entries), maxLearners).members();
}

/** Returns the {@link usableWitness} of a member that has not started. */
export function usableWitnessOf({ state, logStorage }: MemberResources, maxLearners: number): Witness | null {
  return usableWitness(state, entriesOf(logStorage), logStorage.initialState().hardState?.commit ?? 0, maxLearners);
}

/** Throws {@link DataDirectoryError} if the WAL with this metadata does not belong to the database's `owner`. */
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

/**
 * Defragments the database before clients are served, if that frees enough space. A failure leaves the database
 * unchanged.
 */
async function defragmentAtStart(storage: Storage, thresholdBytes: number, log: Log): Promise<void> {
  if (thresholdBytes === 0) return;
  const sizes = {
    "current-db-size-bytes": storage.sizeBytes(),
    "current-db-size-in-use-bytes": storage.sizeInUseBytes(),
  };
  if (storage.sizeBytes() - storage.sizeInUseBytes() < thresholdBytes)
    return log.info("Skipping defragmentation", { ...sizes, "bootstrap-defrag-threshold-bytes": thresholdBytes });
  const error = await new Promise<Error | null>((resolve) => storage.defragment(resolve));
  if (error === null) log.info("defragmented at start", { ...sizes, "new-db-size-bytes": storage.sizeBytes() });
  else log.warn("failed to defragment at start", { ...sizes, error });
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

/**
 * Returns the WAL segment size for this directory. A small volume gets smaller segments, because the default size would
 * take up too much of it.
 */
function segmentBytesIn(directory: string, { disk, segmentBytes }: Platform): number | undefined {
  if (segmentBytes !== undefined || !disk.exists(directory)) return segmentBytes;
  return disk.spaceOf(directory).totalBytes < SMALL_VOLUME_BYTES ? SMALL_SEGMENT_BYTES : undefined;
}

/**
 * One cluster member: constructs the components, wires them together, and drives them with its timers.
 *
 *   services ── write ──▶ Proposals ──▶ Consensus ── committed entries ──▶ StateMachine ── results ──▶ Proposals ─▶ the callers
 *            ── read ──────────────────▶   │  ▲ │                              │
 *                                          ▼  │ ▼                              ▼
 *                       PeerManager: network  WAL  ◀────── release ─────── storage
 *
 *   LeaderLease, LeaderTasks                  leadership confirmation; the leader's background tasks
 *   Leadership, FastFailover                  leader changes and transfers; electing the next leader quickly
 *   PreferredLeader                           moves leadership to the voter with the highest priority
 *   Fitness, Redirection                      judging this member and its leader; sending clients elsewhere
 *   SnapshotInstallation, OutgoingSnapshots   snapshots from the leader and to followers
 *   ReplicationSender, Upstream               the member's and the observer's side of the replication streams
 *   VolumeMonitor, DiskSpaceGuard             the free disk space of this member, and on the leader that of all voters
 *   WitnessBarrier                            keeps etcd away from data with a witness
 *   WitnessManager                            connects Consensus to the witness, if the cluster has one
 *   Publisher                                 publishes the member's name and client URLs to the cluster
 *
 * Services use a member as a {@link MemberView}; only the hosting process calls `start`, `prepareStop` and `stop`.
 *
 * Invariants:
 * - no write is acknowledged before its entry is applied, and no entry is applied before it is durable on a quorum;
 * - the WAL releases only entries whose effects are durable in storage, and only after a snapshot marker has recorded
 *   that;
 * - after a failed write to the WAL or storage the process exits, and sends no response in between.
 */

import { HeaderEncoder, RaftOp } from "@quorate/api";
import { ClusterMemberAttrSetRequest } from "@quorate/api/messages";
import { type Member as ClusterMember, idText, type Membership, tooOldMessage } from "@quorate/membership";
import { StorageCorruptError } from "@quorate/mvcc";
import { assert, Intervals, SlicedTask } from "@quorate/platform";
import { type Entry, NO_NODE, type NodeId, Role } from "@quorate/raft";
import { Consensus } from "./consensus/consensus.ts";
import type { ConsensusCallbacks } from "./consensus/consensus-callbacks.ts";
import type { PeerNetwork, PeerNetworkCallbacks } from "./consensus/peer-network.ts";
import type { RequestIds } from "./consensus/request-ids.ts";
import { WalWriter } from "./consensus/wal-writer.ts";
import { MemberCounters } from "./counters/member-counters.ts";
import { Fitness, type FitnessCallbacks } from "./fitness/fitness.ts";
import { LeaderWaits } from "./interceptors/leader-waits.ts";
import { PermissionRecheck } from "./interceptors/permission-recheck.ts";
import { Redirection } from "./interceptors/redirection.ts";
import { StalenessTracker } from "./interceptors/staleness-tracker.ts";
import { AutoCompactor } from "./leader/auto-compactor.ts";
import { DiskSpaceGuard } from "./leader/disk-space-guard.ts";
import { LeaderLease } from "./leader/leader-lease.ts";
import { type FetchVersions, LeaderTasks } from "./leader/leader-tasks.ts";
import { FastFailover, Leadership, type TimeoutReason } from "./leader/leadership-transfer.ts";
import { PreferredLeader } from "./leader/preferred-leader.ts";
import { RetentionCompactor } from "./leader/retention-compactor.ts";
import type { MemberOptions } from "./member-options.ts";
import type { MemberView } from "./member-view.ts";
import { MemoryAccount } from "./memory/memory-account.ts";
import { ReplicationSender } from "./observer/replication-sender.ts";
import type { UpstreamLink } from "./observer/replication-stream.ts";
import { Upstream } from "./observer/upstream.ts";
import { PeerManager, type PeerManagerCallbacks, Publisher } from "./peer-manager.ts";
import { AppliedIndexWaiters } from "./proposals/applied-index-waiters.ts";
import { IGNORED } from "./proposals/pending-proposals.ts";
import { Proposals } from "./proposals/proposals.ts";
import { SpaceQuota } from "./proposals/space-quota.ts";
import type { QueueLimits } from "./queue-limits.ts";
import { LongReads } from "./responses/long-reads.ts";
import { RequestScheduler } from "./responses/request-scheduler.ts";
import { SharedRecords } from "./responses/shared-records.ts";
import { ClientSnapshots, type SnapshotFiles } from "./snapshots/client-snapshots.ts";
import { OutgoingSnapshots } from "./snapshots/outgoing-snapshots.ts";
import { SnapshotInstallation } from "./snapshots/snapshot-installation.ts";
import type { MemberResources } from "./startup/open-member.ts";
import { noSpaceRequest } from "./state-machine/alarms.ts";
import { MemberHalted } from "./state-machine/corruption-tracker.ts";
import { LargestPrefixes } from "./state-machine/largest-prefixes.ts";
import { StateMachine, type StateMachineCallbacks } from "./state-machine/state-machine.ts";
import { VolumeMonitor } from "./volumes/volume-monitor.ts";
import { WitnessBarrier } from "./witness-barrier.ts";
import { type OpenWitness, WitnessManager } from "./witness-manager.ts";

export interface MemberCallbacks {
  /** Sends the responses written since the last call. */
  flush(): void;
  /**
   * Called on a fatal error. The process must exit, unless the error is {@link MemberHalted}, LogRollbackDetected,
   * HistoryDiverged, ObserverDiverged or ObserverCloned. After one of those errors the process may keep running,
   * provided that it closes all connections immediately and stops the member.
   */
  failed(error: Error): void;
  /**
   * Called when the database is found to be corrupt; the member keeps running if it can
   * (state-machine/corruption-tracker.ts). Must not call back into the member.
   */
  corruptionFound?(error: StorageCorruptError): void;
  /**
   * Called when the leader's snapshot has replaced the corrupt database, or a compaction has repaired it. Must not call
   * back into the member.
   */
  corruptionCleared?(): void;
  /** Called when the member knows a leader and has published its name, so that clients can be served. */
  ready(): void;
  /** Called when the member was removed from the cluster. The process should shut down gracefully. */
  removed(): void;
  /** Called when nothing has been written for a while, which is a good moment to release memory. */
  idle(): void;
}

/** The dependencies through which a member reaches its peers. */
export interface PeerDeps {
  /** Creates the network, which must not call back before {@link Member.start}. */
  readonly network: (callbacks: PeerNetworkCallbacks) => PeerNetwork;
  readonly fetchVersions: FetchVersions;
  /** The connections to the cluster's members, which an observer uses instead of `network`. */
  readonly upstream?: UpstreamLink | undefined;
  /** Opens the storage of a witness. By default, the member cannot reach one. */
  readonly openWitness?: OpenWitness | undefined;
  /** Called on the leader that has removed a witness which the cluster had outgrown. Its record should be deleted. */
  readonly witnessRetired?: ((witness: { readonly location: string }) => void) | undefined;
}

const SWEEP_MS = 500;
/** A watcher that starts at a compacted revision is notified within two of these intervals. */
const REPLAY_MS = 100;
/** The interval at which the leader checks whether the cluster version should change, as in etcd. */
const VERSION_CHECK_MS = 4000;
const TOKEN_EXPIRY_MS = 1000;
/** A member that starts in a multi-member cluster shortens its first election timeout to this many ticks. */
const FIRST_ELECTION_TICKS = 2;

export class Member implements MemberView {
  readonly id: bigint;
  readonly options: MemberOptions;
  readonly limits: QueueLimits;
  readonly requestTimeoutMs: number;
  readonly responseHeader: HeaderEncoder;
  readonly ids: RequestIds;
  readonly counters: MemberCounters;
  readonly state: StateMachine;
  readonly consensus: Consensus;
  readonly proposals: Proposals;
  readonly memory: MemoryAccount;
  readonly spaceQuota: SpaceQuota;
  readonly volumes: VolumeMonitor;
  readonly largestPrefixes: LargestPrefixes;
  readonly appliedIndexWaiters: AppliedIndexWaiters;
  readonly staleness: StalenessTracker;
  readonly leaderWaits: LeaderWaits;
  readonly leaderLease: LeaderLease;
  readonly leadership: Leadership;
  readonly fitness: Fitness;
  readonly redirection: Redirection;
  readonly leaderRequests: Set<{ readonly startedMs: number }> = new Set();
  readonly longReads: LongReads;
  readonly sharedRecords: SharedRecords;
  readonly requestScheduler: RequestScheduler;
  readonly permissionRecheck: PermissionRecheck;
  readonly watchReplay: SlicedTask;
  clientSnapshots: ClientSnapshots;
  readonly outgoingSnapshots: OutgoingSnapshots;
  readonly walWriter: WalWriter;
  readonly network: PeerNetwork;
  readonly replicationSender: ReplicationSender;
  readonly upstream: Upstream | null;
  areFilesGone = false;
  readonly #callbacks: MemberCallbacks;
  readonly #initialPeers: readonly ClusterMember[];
  readonly #spaceGuard: DiskSpaceGuard;
  readonly #leaderTasks: LeaderTasks;
  readonly #peers: PeerManager;
  readonly #failover: FastFailover;
  readonly #preferred: PreferredLeader;
  readonly #installation: SnapshotInstallation;
  readonly #publisher: Publisher;
  readonly #witnessBarrier: WitnessBarrier;
  readonly #witness: WitnessManager;
  readonly #compactor: { start(): void; checkSpace?(): void } | null;
  readonly #intervals: Intervals;
  /** The components that have timers or waiting requests, in the order of construction. They stop in reverse. */
  readonly #running: { stop(): void }[] = [];
  #lastLeader: NodeId = NO_NODE;
  /**
   * The end of the initial log of a member that has never heard from a leader; Infinity for any other. It publishes
   * its name only once it has applied a leader's entry. So a published member that starts without one has lost its disk,
   * and is rejected (lifecycle/src/bootstrap/discover-cluster.ts, identity/identity-monitor.ts).
   */
  #publishesAfterIndex = Number.POSITIVE_INFINITY;
  #isPublished = false;
  #isReady = false;
  #isStopping = false;
  /**
   * True after an error interrupted the applying of an entry or snapshot. The in-memory state may be partially updated,
   * and is never flushed.
   */
  #isHalted = false;
  /** True if a long-running entry was still being applied at the last periodic check for timeouts. */
  #wasApplyBlocked = false;

  /**
   * Constructs the components of the write path in order, starting at the WAL, then the components for reads, peers and
   * leadership. A component uses callbacks to reach components that are constructed later.
   */
  constructor(resources: MemberResources, options: MemberOptions, peerDeps: PeerDeps, callbacks: MemberCallbacks) {
    // No closure may capture `resources`. It would keep the first state in memory after a snapshot has replaced it.
    const { id: memberId, ids, wal, databases, logStorage, indexCheckpoint, limits, isObserver } = resources;
    const { clusterId } = resources.state.membership;
    const { clock, timers } = options;
    const requestTimeoutMs = 5000 + 2 * options.electionTicks * options.heartbeatMs;
    const flush = (): void => callbacks.flush();
    const counters = new MemberCounters(clock);
    const own = <Component extends { stop(): void }>(component: Component): Component => {
      this.#running.push(component);
      return component;
    };
    this.id = memberId;
    this.options = options;
    this.limits = limits;
    this.requestTimeoutMs = requestTimeoutMs;
    this.responseHeader = new HeaderEncoder({ clusterId, memberId });
    this.ids = ids;
    this.counters = counters;
    this.#callbacks = callbacks;
    this.#initialPeers = resources.initialPeers;
    this.#intervals = own(new Intervals(timers));

    // The write path: an entry is written to the WAL, committed, and applied to the state.
    const walWriter = new WalWriter(
      wal,
      resources.markerIndex,
      (error) => callbacks.failed(error),
      (entries) => this.#witnessBarrier.beforeSave(entries),
    );
    this.walWriter = walWriter;
    const files = { wal, logStorage, walWriter, databases, indexCheckpoint, counters };
    const state = own(new StateMachine(resources.state, files, { ...options, limits }, this.#stateMachineCallbacks()));
    this.state = state;
    this.#witnessBarrier = new WitnessBarrier({ state, logStorage, log: options.log });
    const volumes = own(
      new VolumeMonitor({ ...resources.volumePaths, wal, state, measured: () => this.#measured() }, options),
    );
    this.volumes = volumes;
    const alarmOf = (id: bigint): Uint8Array => this.proposals.ownEntry(RaftOp.Alarm, noSpaceRequest(id));
    this.#spaceGuard = new DiskSpaceGuard({ memberId, state, volumes, alarmOf }, options);
    const consensus = own(this.#consensusOf(resources));
    this.consensus = consensus;

    // The components for reads, watches and snapshot downloads, which share the event loop with all other work.
    this.appliedIndexWaiters = own(new AppliedIndexWaiters(consensus, clock));
    this.staleness = own(new StalenessTracker({ consensus, state, counters, flush }, options));
    this.leaderWaits = own(new LeaderWaits(consensus, options, flush));
    this.longReads = own(new LongReads(clock, timers, flush, () => this.memory.bufferBytes));
    this.sharedRecords = own(new SharedRecords(timers, options.recordMemory?.cacheBytes));
    this.requestScheduler = own(new RequestScheduler({ clock, timers, counters, flush }, limits.scheduledBytes));
    this.permissionRecheck = own(new PermissionRecheck(timers, flush));
    this.watchReplay = own(
      new SlicedTask(timers, () => {
        const isMore = state.hub.step();
        // Resume compaction. It might have paused so that slow watchers could first receive the events that it will
        // remove.
        state.resumeCompaction();
        flush();
        return isMore;
      }),
    );
    this.clientSnapshots = own(new ClientSnapshots({ databases, state, consensus }, options));

    // Replication: peers get entries, or a snapshot if the Raft log does not reach back far enough.
    this.outgoingSnapshots = own(
      new OutgoingSnapshots(state, {
        databases,
        clock,
        timers,
        sentSeconds: counters.snapshotSeconds,
        holdMs: options.snapshotHoldMs,
      }),
    );
    this.#installation = own(
      new SnapshotInstallation(
        { databases, consensus, walWriter, state, counters },
        { ...options, clusterId },
        {
          stateReplaced: (old) => this.#stateReplaced(old),
          diverged: isObserver ? null : (error) => this.#withdraw(error),
          failed: (error) => this.#halt(error),
        },
      ),
    );
    const network = (owner: PeerNetworkCallbacks): PeerNetwork =>
      this.#networkOf({ isObserver, logStorage }, peerDeps, owner);
    const snapshots = { outgoing: this.outgoingSnapshots, installation: this.#installation };
    this.#peers = own(
      new PeerManager({ memberId, state, consensus, ...snapshots, network }, options, this.#peerCallbacks()),
    );
    this.network = this.#peers.network;
    this.upstream = this.network instanceof Upstream ? this.network : null;

    // Leadership: tracking, confirmation and failover.
    this.leadership = own(new Leadership(consensus, options));
    this.leaderLease = new LeaderLease(consensus, options);
    const peering = { memberId, state, consensus, leadership: this.leadership, network: this.network };
    const fitness = own(new Fitness({ ...peering, walWriter, counters }, options, this.#fitnessCallbacks()));
    this.fitness = fitness;
    this.redirection = new Redirection({ fitness, consensus, counters, clock, flush });
    this.#preferred = new PreferredLeader({ ...peering, volumes, fitness }, options);
    this.#failover = own(new FastFailover({ ...peering, preferred: this.#preferred }, options));

    // Proposals from clients and from this member itself.
    const timeoutOf = (startedMs: number): TimeoutReason =>
      this.leadership.timeoutOf(startedMs, this.#peers.connectivity);
    const proposals = own(
      new Proposals({ ids, state, consensus, timeoutOf, requestTimeoutMs, limits, counters }, options),
    );
    this.proposals = proposals;
    this.memory = new MemoryAccount({ state, proposals }, options.memoryLimits);
    // An observer's storage and memory do not limit writes, because it must not block the cluster with a NOSPACE alarm.
    // Its writes are checked by the member that relays them, against that member's limits.
    const unlimited = { quotaBytes: -1, historyLimitBytes: -1 };
    const quotas = isObserver ? { ...options, ...unlimited } : options;
    const memory = isObserver ? new MemoryAccount({ state, proposals }) : this.memory;
    this.spaceQuota = new SpaceQuota({ memberId, state, proposals, memory, volumes, guard: this.#spaceGuard }, quotas);
    this.replicationSender = own(
      new ReplicationSender(
        { memberId, state, logStorage, consensus, space: this.spaceQuota, network: this.network },
        options,
      ),
    );
    this.largestPrefixes = new LargestPrefixes({ state, longReads: this.longReads, space: this.spaceQuota });
    this.#leaderTasks = new LeaderTasks(
      { state, consensus, leaderLease: this.leaderLease, proposals, counters, longReads: this.longReads },
      { ...options, memberId, fetchVersions: peerDeps.fetchVersions },
    );
    const compactor = this.#compactorOf();
    this.#compactor = compactor && own(compactor);
    const openWitness = isObserver ? undefined : peerDeps.openWitness;
    const storage = { openWitness, witnessRetired: peerDeps.witnessRetired };
    this.#witness = new WitnessManager({ ...peering, proposals, ...storage }, options);
    this.#publisher = new Publisher(
      { ...options, memberId },
      {
        propose: (op, bytes, handler) => proposals.proposeOwn(op, bytes, handler),
        mayPropose: () => !this.#isStopping && !this.#peers.isRemoved,
        published: () => this.#announced(),
      },
    );
  }

  get isLearner(): boolean {
    return this.state.membership.member(this.id)?.isLearner === true;
  }

  get isObserver(): boolean {
    return this.upstream !== null || (this.options.observes && this.isLearner);
  }

  /** True while this member's state or Raft log has a witness, which etcd cannot decode. */
  get requiresWitnessSupport(): boolean {
    return this.#witnessBarrier.isRaised;
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  flush(): void {
    this.#callbacks.flush();
  }

  /**
   * Proposes a nonce for the cluster's history (api/src/history-name.ts), unless this member has ceased to lead in
   * `term`. The entry repeats this member's attributes, so it changes no state, whichever release applies it.
   */
  proposeHistoryNonce(historyNonce: bigint, term: number): void {
    const { name, advertiseClientUrls: clientUrls } = this.options;
    const request = { memberID: this.id, memberAttributes: { name, clientUrls }, historyNonce };
    this.proposals.proposeOwn(RaftOp.ClusterMemberAttrSet, ClusterMemberAttrSetRequest.encode(request), IGNORED, term);
  }

  /** Starts the timers. A sole voter campaigns immediately. */
  start(): void {
    const { heartbeatMs, electionTicks, advanceFirstElection, downgradeCheckMs, tokens } = this.options;
    this.volumes.start(this.walWriter.markerIndex);
    this.#witnessBarrier.start();
    this.#peers.begin(this.#initialPeers);
    this.#witness.membershipChanged();
    this.#intervals.every(heartbeatMs, () => this.#tick(), 0);
    this.#intervals.every(SWEEP_MS, () => this.#sweep());
    this.#intervals.every(REPLAY_MS, () => this.watchReplay.begin(), REPLAY_MS);
    this.#intervals.every(VERSION_CHECK_MS, () => {
      this.#leaderTasks.versions.check();
      this.#leaderTasks.disarmRemoved();
      this.state.followClusterVersion();
    });
    if (downgradeCheckMs > 0)
      this.#intervals.every(downgradeCheckMs, () => this.#leaderTasks.versions.checkDowngrade());
    this.#intervals.every(TOKEN_EXPIRY_MS, () => tokens.expire());
    // First apply the entries that the WAL records as committed. For a new member, those are the initial configuration.
    this.consensus.begin();
    if (this.#isHalted) return;
    const { voters } = this.state.confState;
    if (voters.length === 1 && voters[0] === this.id) this.consensus.campaign();
    // Shortening this member's election timeout does not disrupt an existing leader. The leader's heartbeat arrives
    // well before the shortened timeout expires, and the leader's followers would reject a vote request anyway.
    else if (advanceFirstElection) this.consensus.advanceElection(electionTicks - FIRST_ELECTION_TICKS);
    const { appliedIndex, lastEntry, term } = this.consensus;
    if (term === 1 && this.upstream === null) this.#publishesAfterIndex = lastEntry.index;
    else if (appliedIndex === 0) this.#publishesAfterIndex = 0;
    else this.#announce();
    this.#compactor?.start();
    this.state.followClusterVersion();
    this.state.resumeCompaction();
  }

  /**
   * Prepares a graceful shutdown. A leader transfers leadership to the voter with the highest priority, waiting
   * at most `limitMs`. An observer tells the members that it is stopping. Always calls back; call {@link stop} next.
   */
  prepareStop(limitMs: number, done: () => void): void {
    this.upstream?.announceShutdown();
    this.#preferred.stop();
    if (this.#isStopping) done();
    else this.#failover.handOver(limitMs, done);
  }

  /** Fails pending requests, flushes the applied state, closes everything and calls back. */
  stop(done: (error: Error | null) => void): void {
    this.stopWork();
    // Wait for a snapshot installation in progress: it replaces the state, and the new state is what must be closed.
    this.walWriter.whenIdle(() => {
      if (this.#isHalted) this.#installation.close(() => this.state.drop(done));
      else this.state.close(done);
    });
  }

  /**
   * Call instead of {@link stop} when the member's files are gone. It stops all work and writes nothing more, but still
   * gives clients snapshots of everything that it has applied, which it writes to `files`, until the process exits.
   */
  filesGone(files: SnapshotFiles): void {
    const { state, consensus, options } = this;
    this.areFilesGone = true;
    state.abandon();
    this.stopWork();
    consensus.resign();
    this.clientSnapshots = new ClientSnapshots({ databases: files, state, consensus }, options);
    new Intervals(options.timers).every(TOKEN_EXPIRY_MS, () => options.tokens.expire());
  }

  /** Stops taking part in the cluster. The applied state stays readable until {@link stop}. */
  stopWork(): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    for (const component of this.#running.toReversed()) component.stop();
    this.#callbacks.flush();
  }

  /** Stops the member on a fatal error. It sends no further vote, acknowledgement or response. */
  #withdraw(error: Error): void {
    this.stopWork();
    this.#callbacks.failed(error);
  }

  /** Like {@link #withdraw}, for a member whose state in memory is unusable. */
  #halt(error: Error): void {
    this.#isHalted = true;
    this.state.abandon();
    this.#withdraw(error);
  }

  /**
   * Calls {@link StateMachine.apply}, and halts the member if an entry needs a corrupt record: such an entry can be
   * neither completed nor rolled back.
   */
  #apply(entries: readonly Entry[], first: number): number {
    try {
      return this.state.apply(entries, first);
    } catch (error) {
      if (!(error instanceof StorageCorruptError)) throw error;
      this.#halt(new MemberHalted(error));
      return first;
    }
  }

  #consensusOf({ raft, logStorage }: MemberResources): Consensus {
    const { ids, requestTimeoutMs, limits, counters } = this;
    const { clock, timers, log, electionTicks, heartbeatMs } = this.options;
    const core = { raft, storage: logStorage, wal: this.walWriter, callbacks: this.#consensusCallbacks() };
    const stallMs = electionTicks * heartbeatMs;
    const deps = { ...core, clock, timers, log, ids, requestTimeoutMs, stallMs, limits, counters };
    return new Consensus(deps, this.state.backend.appliedIndex);
  }

  #networkOf(
    { isObserver, logStorage }: Pick<MemberResources, "isObserver" | "logStorage">,
    deps: PeerDeps,
    owner: PeerNetworkCallbacks,
  ): PeerNetwork {
    if (!isObserver) return deps.network(owner);
    assert(deps.upstream !== undefined, "an observer has a link to the members");
    const { id: observerId, state, consensus } = this;
    const upstreamDeps = { observerId, state, logStorage, consensus, link: deps.upstream, snapshots: owner };
    return new Upstream(upstreamDeps, this.options, (error) => this.#callbacks.failed(error));
  }

  #compactorOf(): AutoCompactor | RetentionCompactor | null {
    const { options, state, consensus, proposals, longReads, spaceQuota: space } = this;
    const { autoCompaction } = options;
    if (autoCompaction === null) return null;
    if (autoCompaction.mode === "recent") {
      const { retentionMs } = autoCompaction;
      return new RetentionCompactor({ state, consensus, proposals, longReads, space }, { ...options, retentionMs });
    }
    return new AutoCompactor(autoCompaction, { state, consensus, proposals }, options);
  }

  #fitnessCallbacks(): FitnessCallbacks {
    return {
      oldestRequestMs: () => {
        const [forwarded] = this.leaderRequests;
        return Math.min(this.proposals.oldestStartMs, forwarded?.startedMs ?? Number.POSITIVE_INFINITY);
      },
      replaceLeader: (id) => this.#failover.memberGone(id, "is too slow for a quorum of its followers"),
    };
  }

  #peerCallbacks(): PeerManagerCallbacks {
    const { electionTicks, heartbeatMs } = this.options;
    return {
      admits: (message) => this.fitness.admits(message),
      exchangeVitals: (id, vitals) => this.fitness.exchangeVitals(id, vitals),
      gone: (id, why) => this.#failover.memberGone(id, why),
      heartbeatResponse: (message) => this.#preferred.onHeartbeatResponse(message),
      unreachable: (id) => {
        if (id === this.consensus.leader) this.proposals.leaderUnreachable();
      },
      snapshotFailed: () => {
        if (this.state.corruption.text !== null) this.#failover.transferAfterCorruption(electionTicks * heartbeatMs);
      },
      logDiverged: (error) => this.#withdraw(error),
      removed: () => this.#callbacks.removed(),
    };
  }

  #consensusCallbacks(): ConsensusCallbacks {
    const { state, counters } = this;
    return {
      apply: (entries, first) => this.#apply(entries, first),
      leaderChanged: (leader, role) => this.#leaderChanged(leader, role),
      proposalsDropped: (dropped) => this.proposals.dropped(dropped),
      changeDropped: (change) => this.proposals.changeDropped(change),
      send: (message) => {
        this.#preferred.sending(message);
        this.network.send(message);
      },
      isTransferAutomatic: () => this.#preferred.isTransferring,
      flushPeers: () => this.network.flush(),
      installSnapshot: (snapshot, hardState, done) => this.#installation.install(snapshot, hardState, done),
      get isStorageLagging(): boolean {
        return state.isStorageLagging;
      },
      windowBytes: () => this.volumes.windowBytes,
      walFreeBytes: () => this.volumes.walFreeBytes,
      guard: () => this.#spaceGuard,
      walFailed: (error) => this.#callbacks.failed(error),
      saved: (tookMs) => {
        counters.logWriteSeconds.observe(tookMs / 1000);
        counters.logWrites.observe(tookMs);
      },
      turnEnded: () => {
        this.appliedIndexWaiters.release();
        this.staleness.release();
        this.leaderWaits.release();
        this.options.tokens.applied(this.consensus.appliedIndex);
        // If this event-loop turn had no time to deliver all watch events of the applied entries, deliver the rest in
        // later turns.
        if (state.hub.turnEnded()) this.watchReplay.begin();
        this.volumes.turnEnded();
        this.memory.changed();
        this.spaceQuota.turnEnded();
        this.#compactor?.checkSpace?.();
        if (this.consensus.appliedIndex > this.#publishesAfterIndex) {
          this.#publishesAfterIndex = Number.POSITIVE_INFINITY;
          this.#announce();
        }
        this.#callbacks.flush();
        this.replicationSender.sendEntries();
      },
    };
  }

  #stateMachineCallbacks(): StateMachineCallbacks {
    return {
      isOwn: (idHigh) => idHigh === this.ids.high,
      entryApplied: (idHigh, idLow, outcome) => this.proposals.entryApplied(idHigh, idLow, outcome),
      applyConfChange: (change) => this.consensus.applyConfChange(change),
      membershipChanged: (change) => {
        this.#peers.changed(change);
        this.#witness.membershipChanged();
      },
      clusterVersionSet: (version) => this.#clusterVersionSet(version),
      termBegan: (term) => {
        this.proposals.termBegan(term);
        this.#leaderTasks.termBegan(term);
        this.options.termBegan?.();
      },
      historyNonceCommitted: (nonce) => this.options.historyNonceCommitted?.(nonce),
      loggedIn: (login) => this.options.tokens.loggedIn(login),
      credentialsDropped: (user) => this.#dropCredentials(user),
      permissionsChanged: () => this.#permissionsChanged(),
      hardStateForMarker: () => this.consensus.hardStateForMarker,
      neededIndex: () => Math.min(this.#peers.neededIndex, this.replicationSender.neededIndex),
      isFollowerInactive: () => this.#peers.isFollowerInactive,
      flushed: () => {
        this.consensus.resume();
        this.#callbacks.flush();
      },
      windowBytes: () => this.volumes.windowBytes,
      hasSpaceForCaches: () => this.volumes.hasEnoughSpace,
      flushRejected: (error) => {
        const isFreed = this.volumes.commitRejected(error);
        this.consensus.resume();
        return isFreed;
      },
      failed: (error) => this.#callbacks.failed(error),
      corruptionFound: (error) => this.#callbacks.corruptionFound?.(error),
      corruptionCleared: () => this.#callbacks.corruptionCleared?.(),
    };
  }

  #leaderChanged(leader: NodeId, role: Role): void {
    if (leader !== NO_NODE && leader !== this.#lastLeader) {
      const { term } = this.consensus;
      this.#lastLeader = leader;
      this.counters.leaderChanges++;
      this.options.log.info(`raft.node: ${idText(this.id)} elected leader ${idText(leader)} at term ${term}`);
    }
    this.leadership.changed(leader, role === Role.Leader);
    this.leaderWaits.leaderChanged();
    this.#spaceGuard.leaderChanged();
    this.fitness.leaderChanged(leader);
    this.#preferred.leaderChanged(leader);
    this.replicationSender.broadcastStatus();
    if (role === Role.Leader) return;
    this.leaderLease.deposed();
    this.#leaderTasks.deposed();
  }

  /** Notifies the components that hold parts of the old state, after an installed snapshot has replaced it. */
  #stateReplaced(old: Membership): void {
    const { membership } = this.state;
    this.proposals.stateReplaced();
    this.#peers.replaced(old);
    this.#witnessBarrier.stateReplaced();
    this.#witness.membershipChanged();
    // The entries that the snapshot covers may have invalidated any user's credentials.
    this.#dropCredentials(null);
    this.#permissionsChanged();
    if (membership.clusterVersion !== null) this.#clusterVersionSet(membership.clusterVersion);
    this.#publisher.replaced(membership.member(this.id));
    this.watchReplay.begin();
  }

  #dropCredentials(user: string | null): void {
    const { tokens, passwords } = this.options;
    if (user === null) tokens.dropAll();
    else {
      tokens.dropUser(user);
      passwords.dropUser(user);
    }
  }

  /** Re-authorizes open streams. With authentication disabled, no change can revoke access. */
  #permissionsChanged(): void {
    if (this.state.auth.isEnabled) this.permissionRecheck.changed();
  }

  #clusterVersionSet(version: string): void {
    const tooOld = tooOldMessage(this.options.serverVersion, version);
    if (tooOld !== null) {
      this.#callbacks.failed(new Error(tooOld));
      return;
    }
    // Update the storage version in the next event-loop turn, because an entry is being applied right now.
    this.options.timers.nextTurn(() => this.state.followClusterVersion());
    this.#becomeReady();
  }

  /**
   * Publishes this member's name and client URLs to the cluster. An observer has nothing to publish, and instead uses a
   * linearizable read to confirm that it has caught up.
   */
  #announce(): void {
    if (this.upstream === null) return this.#publisher.begin();
    if (!this.#isStopping)
      this.consensus.read({ readReady: () => this.#announced(), readFailed: () => this.#announce() });
  }

  #announced(): void {
    this.#isPublished = true;
    this.#becomeReady();
  }

  /**
   * Reports that the member is ready for clients. This waits until the cluster version is decided, because client tools
   * request that version first.
   */
  #becomeReady(): void {
    if (this.#isReady || !this.#isPublished || this.state.membership.clusterVersion === null) return;
    this.#isReady = true;
    this.spaceQuota.started();
    this.#callbacks.ready();
  }

  #measured(): void {
    this.#spaceGuard.measured();
    this.spaceQuota.measured();
  }

  #tick(): void {
    const { consensus } = this;
    this.leaderLease.tick();
    const { lastTickMs } = consensus;
    consensus.tick();
    // A leader sends heartbeats on each tick. If this tick is late, the followers have had no heartbeat since the
    // previous tick.
    const isLate = consensus.lastTickMs - lastTickMs > 2 * this.options.heartbeatMs;
    if (isLate && consensus.isLeader) this.counters.heartbeatsLate += this.state.membership.members().length - 1;
    this.leadership.tick();
    if (this.upstream === null) this.fitness.tick(this.#isReady);
    this.redirection.tick();
    if (this.#isReady) this.#preferred.tick();
    this.replicationSender.tick();
    this.upstream?.tick();
    this.appliedIndexWaiters.expire();
    this.staleness.tick();
    this.leaderWaits.tick();
    this.#witness.tick();
    this.#witnessBarrier.tick();
    if (!this.#peers.isRemoved) return;
    // A removed member receives no more entries. Fail client requests now instead of at exit, so that clients move to
    // other members.
    this.proposals.stop();
    this.#callbacks.flush();
  }

  #sweep(): void {
    const nowMs = this.options.clock.monotonicMs();
    // Do not time out proposals while one very slow entry blocks the applying of later entries; they get their
    // responses afterwards. Also skip the timeouts if such an entry was still being applied at the previous check.
    const { isApplyBlocked } = this.consensus;
    if (!isApplyBlocked && !this.#wasApplyBlocked) this.proposals.expire(nowMs);
    this.#wasApplyBlocked = isApplyBlocked;
    this.#leaderTasks.expireLeases();
    this.memory.check();
    // Run the quota check, which may clear a NOSPACE alarm, before measuring the free disk space again. The check then
    // uses the previous measurement, which has already been reported to the leader.
    this.spaceQuota.check();
    this.volumes.measure();
    this.largestPrefixes.check();
    this.#compactor?.checkSpace?.();
    this.options.traffic?.sweep(nowMs);
    if (this.state.releaseIdleMemory(nowMs, this.options.traffic?.lastUsedMs)) this.#callbacks.idle();
    this.#callbacks.flush();
  }
}

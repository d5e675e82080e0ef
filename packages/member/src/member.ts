/**
 * One cluster member: constructs the components, and starts and stops them. event-routing.ts connects them, and
 * periodic-tasks.ts drives them with timers.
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
 *   Readiness                                 publishes the member's name, and says when it can serve clients
 *
 * Services use a member as a MemberView (member-view.ts); only the hosting process calls `start`, `prepareStop` and `stop`.
 *
 * Invariants:
 * - no write is acknowledged before its entry is applied, and no entry is applied before it is durable on a quorum;
 * - the WAL releases only entries whose effects are durable in storage, and only after a snapshot marker has recorded
 *   that;
 * - after a failed write to the WAL or storage the process exits, and sends no response in between.
 */

import { HeaderEncoder, RaftOp } from "@quorate/api";
import { ClusterMemberAttrSetRequest } from "@quorate/api/messages";
import type { Member as ClusterMember } from "@quorate/membership";
import { assert, Intervals, SlicedTask } from "@quorate/platform";
import { Consensus } from "./consensus/consensus.ts";
import type { ConsensusCallbacks } from "./consensus/consensus-callbacks.ts";
import type { PeerNetwork, PeerNetworkCallbacks } from "./consensus/peer-network.ts";
import type { RequestIds } from "./consensus/request-ids.ts";
import { WalWriter } from "./consensus/wal-writer.ts";
import { MemberCounters } from "./counters/member-counters.ts";
import { EventRouting } from "./event-routing.ts";
import { Fitness } from "./fitness/fitness.ts";
import { LeaderWaits } from "./interceptors/leader-waits.ts";
import { PermissionRecheck } from "./interceptors/permission-recheck.ts";
import { Redirection } from "./interceptors/redirection.ts";
import { StalenessTracker } from "./interceptors/staleness-tracker.ts";
import { AutoCompactor } from "./leader/auto-compactor.ts";
import { DiskSpaceGuard } from "./leader/disk-space-guard.ts";
import { LeaderLease } from "./leader/leader-lease.ts";
import { LeaderTasks } from "./leader/leader-tasks.ts";
import { FastFailover, Leadership, type TimeoutReason } from "./leader/leadership-transfer.ts";
import { PreferredLeader } from "./leader/preferred-leader.ts";
import { RetentionCompactor } from "./leader/retention-compactor.ts";
import { UserLimits } from "./limits/user-limits.ts";
import type { MemberCallbacks, PeerDeps } from "./member-host.ts";
import type { MemberOptions } from "./member-options.ts";
import type { MemberParts } from "./member-parts.ts";
import { MemoryAccount } from "./memory/memory-account.ts";
import { ReplicationSender } from "./observer/replication-sender.ts";
import { Upstream } from "./observer/upstream.ts";
import { PeerManager } from "./peer-manager.ts";
import { PeriodicTasks, TOKEN_EXPIRY_MS } from "./periodic-tasks.ts";
import { AppliedIndexWaiters } from "./proposals/applied-index-waiters.ts";
import { IGNORED } from "./proposals/pending-proposals.ts";
import { Proposals } from "./proposals/proposals.ts";
import { SpaceQuota } from "./proposals/space-quota.ts";
import type { QueueLimits } from "./queue-limits.ts";
import { Readiness } from "./readiness.ts";
import { LongReads } from "./responses/long-reads.ts";
import { RequestScheduler } from "./responses/request-scheduler.ts";
import { SharedRecords } from "./responses/shared-records.ts";
import { ClientSnapshots, type SnapshotFiles } from "./snapshots/client-snapshots.ts";
import { OutgoingSnapshots } from "./snapshots/outgoing-snapshots.ts";
import { SnapshotInstallation } from "./snapshots/snapshot-installation.ts";
import type { MemberResources } from "./startup/open-member.ts";
import { noSpaceRequest } from "./state-machine/alarms.ts";
import { LargestPrefixes } from "./state-machine/largest-prefixes.ts";
import { StateMachine } from "./state-machine/state-machine.ts";
import { VolumeMonitor } from "./volumes/volume-monitor.ts";
import { WitnessBarrier } from "./witness-barrier.ts";
import { WitnessManager } from "./witness-manager.ts";

/** A member that starts in a multi-member cluster shortens its first election timeout to this many ticks. */
const FIRST_ELECTION_TICKS = 2;

export class Member implements MemberParts {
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
  readonly userLimits: UserLimits;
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

  readonly callbacks: MemberCallbacks;
  readonly spaceGuard: DiskSpaceGuard;
  readonly leaderTasks: LeaderTasks;
  readonly peers: PeerManager;
  readonly failover: FastFailover;
  readonly preferred: PreferredLeader;
  readonly installation: SnapshotInstallation;
  readonly witnessBarrier: WitnessBarrier;
  readonly witness: WitnessManager;
  readonly compactor: { start(): void; checkSpace?(): void } | null;
  readonly readiness: Readiness;

  readonly #initialPeers: readonly ClusterMember[];
  readonly #periodicTasks: PeriodicTasks;
  /** The components that have timers or waiting requests, in the order of construction. They stop in reverse. */
  readonly #running: { stop(): void }[] = [];
  #isStopping = false;
  /**
   * True after an error interrupted the applying of an entry or snapshot. The in-memory state may be partially updated,
   * and is never flushed.
   */
  #isHalted = false;

  /**
   * Constructs the components of the write path in order, starting at the WAL, then the components for reads, peers and
   * leadership. A component uses the callbacks of event-routing.ts to reach components that are constructed later.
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
    this.callbacks = callbacks;
    this.#initialPeers = resources.initialPeers;
    this.#periodicTasks = own(new PeriodicTasks(this, timers));
    const events = new EventRouting(this);

    // The write path: an entry is written to the WAL, committed, and applied to the state.
    const walWriter = new WalWriter(
      wal,
      resources.markerIndex,
      (error) => callbacks.failed(error),
      (entries) => this.witnessBarrier.beforeSave(entries),
    );
    this.walWriter = walWriter;
    const files = { wal, logStorage, walWriter, databases, indexCheckpoint, counters };
    const state = own(new StateMachine(resources.state, files, { ...options, limits }, events.stateMachineCallbacks()));
    this.state = state;
    this.witnessBarrier = new WitnessBarrier({ state, logStorage, log: options.log });
    const volumes = own(
      new VolumeMonitor({ ...resources.volumePaths, wal, state, measured: () => events.measured() }, options),
    );
    this.volumes = volumes;
    const alarmOf = (id: bigint): Uint8Array => this.proposals.ownEntry(RaftOp.Alarm, noSpaceRequest(id));
    this.spaceGuard = new DiskSpaceGuard({ memberId, state, volumes, alarmOf }, options);
    const consensus = own(this.#consensusOf(resources, events.consensusCallbacks()));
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
    this.installation = own(
      new SnapshotInstallation(
        { databases, consensus, walWriter, state, counters },
        { ...options, clusterId },
        {
          stateReplaced: (old) => events.stateReplaced(old),
          diverged: isObserver ? null : (error) => this.withdraw(error),
          failed: (error) => this.halt(error),
        },
      ),
    );
    const network = (owner: PeerNetworkCallbacks): PeerNetwork =>
      this.#networkOf({ isObserver, logStorage }, peerDeps, owner);
    const snapshots = { outgoing: this.outgoingSnapshots, installation: this.installation };
    this.peers = own(
      new PeerManager({ memberId, state, consensus, ...snapshots, network }, options, events.peerCallbacks()),
    );
    this.network = this.peers.network;
    this.upstream = this.network instanceof Upstream ? this.network : null;

    // Leadership: tracking, confirmation and failover.
    this.leadership = own(new Leadership(consensus, options));
    this.leaderLease = new LeaderLease(consensus, options);
    const peering = { memberId, state, consensus, leadership: this.leadership, network: this.network };
    const fitness = own(new Fitness({ ...peering, walWriter, counters }, options, events.fitnessCallbacks()));
    this.fitness = fitness;
    this.redirection = new Redirection({ fitness, consensus, counters, clock, flush });
    this.preferred = new PreferredLeader({ ...peering, volumes, fitness }, options);
    this.failover = own(new FastFailover({ ...peering, preferred: this.preferred }, options));

    // Proposals from clients and from this member itself.
    const timeoutOf = (startedMs: number): TimeoutReason =>
      this.leadership.timeoutOf(startedMs, this.peers.connectivity);
    const proposals = own(
      new Proposals({ ids, state, consensus, timeoutOf, requestTimeoutMs, limits, counters }, options),
    );
    this.proposals = proposals;
    this.userLimits = own(new UserLimits(state, options, flush));
    this.memory = new MemoryAccount({ state, proposals }, options.memoryLimits);
    // An observer's storage and memory do not limit writes, because it must not block the cluster with a NOSPACE alarm.
    // Its writes are checked by the member that relays them, against that member's limits.
    const unlimited = { quotaBytes: -1, historyLimitBytes: -1 };
    const quotas = isObserver ? { ...options, ...unlimited } : options;
    const memory = isObserver ? new MemoryAccount({ state, proposals }) : this.memory;
    this.spaceQuota = new SpaceQuota({ memberId, state, proposals, memory, volumes, guard: this.spaceGuard }, quotas);
    this.replicationSender = own(
      new ReplicationSender(
        { memberId, state, logStorage, consensus, space: this.spaceQuota, network: this.network },
        options,
      ),
    );
    this.largestPrefixes = new LargestPrefixes({ state, longReads: this.longReads, space: this.spaceQuota });
    this.leaderTasks = new LeaderTasks(
      { state, consensus, leaderLease: this.leaderLease, proposals, counters, longReads: this.longReads },
      { ...options, memberId, fetchVersions: peerDeps.fetchVersions },
    );
    const compactor = this.#compactorOf();
    this.compactor = compactor && own(compactor);
    const openWitness = isObserver ? undefined : peerDeps.openWitness;
    const storage = { openWitness, witnessRetired: peerDeps.witnessRetired };
    this.witness = new WitnessManager({ ...peering, proposals, ...storage }, options);
    this.readiness = new Readiness(this, { isRemoved: () => this.peers.isRemoved, ready: () => callbacks.ready() });
  }

  get isLearner(): boolean {
    return this.state.membership.member(this.id)?.isLearner === true;
  }

  get isObserver(): boolean {
    return this.upstream !== null || (this.options.observes && this.isLearner);
  }

  /** True while this member's state or Raft log has a witness, which etcd cannot decode. */
  get requiresWitnessSupport(): boolean {
    return this.witnessBarrier.isRaised;
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  flush(): void {
    this.callbacks.flush();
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
    const { electionTicks, advanceFirstElection } = this.options;
    this.volumes.start(this.walWriter.markerIndex);
    this.witnessBarrier.start();
    this.peers.begin(this.#initialPeers);
    this.witness.membershipChanged();
    this.#periodicTasks.start();

    // First apply the entries that the WAL records as committed. For a new member, those are the initial configuration.
    this.consensus.begin();
    if (this.#isHalted) return;
    const { voters } = this.state.confState;
    if (voters.length === 1 && voters[0] === this.id) this.consensus.campaign();
    // Shortening this member's election timeout does not disrupt an existing leader. The leader's heartbeat arrives
    // well before the shortened timeout expires, and the leader's followers would reject a vote request anyway.
    else if (advanceFirstElection) this.consensus.advanceElection(electionTicks - FIRST_ELECTION_TICKS);
    this.readiness.start();
    this.compactor?.start();
    this.state.followClusterVersion();
    this.state.resumeCompaction();
  }

  /**
   * Prepares a graceful shutdown. A leader transfers leadership to the voter with the highest priority, waiting
   * at most `limitMs`. An observer tells the members that it is stopping. Always calls back; call {@link stop} next.
   */
  prepareStop(limitMs: number, done: () => void): void {
    this.upstream?.announceShutdown();
    this.preferred.stop();
    if (this.#isStopping) done();
    else this.failover.handOver(limitMs, done);
  }

  /** Fails pending requests, flushes the applied state, closes everything and calls back. */
  stop(done: (error: Error | null) => void): void {
    this.stopWork();
    // Wait for a snapshot installation in progress: it replaces the state, and the new state is what must be closed.
    this.walWriter.whenIdle(() => {
      if (this.#isHalted) this.installation.close(() => this.state.drop(done));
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
    this.callbacks.flush();
  }

  withdraw(error: Error): void {
    this.stopWork();
    this.callbacks.failed(error);
  }

  halt(error: Error): void {
    this.#isHalted = true;
    this.state.abandon();
    this.withdraw(error);
  }

  #consensusOf({ raft, logStorage }: MemberResources, callbacks: ConsensusCallbacks): Consensus {
    const { ids, requestTimeoutMs, limits, counters } = this;
    const { clock, timers, log, electionTicks, heartbeatMs } = this.options;
    const core = { raft, storage: logStorage, wal: this.walWriter, callbacks };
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
    return new Upstream(upstreamDeps, this.options, (error) => this.callbacks.failed(error));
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
}

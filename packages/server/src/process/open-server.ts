/**
 * Creates a member and all components around it, without starting them:
 *
 *   configuration ─▶ certificates ─▶ ports ─▶ directory ─▶ member ─▶ services, metrics, web
 *
 *   ports ─▶ Listeners ─┬─▶ RpcServer ── methods of all services ──▶ Member ◀── CorruptionMonitor
 *                       ├─▶ Endpoints (/health, /metrics, /debug) ──▶ Member
 *                       └─▶ PeerTransport ◀── entries, votes, snapshots ──▶ Member
 */

import { existsSync } from "node:fs";
import type { RequestListener } from "node:http";
import { DivergedPeers, type Interruption } from "@quorate/lifecycle";
import { lineageOf } from "@quorate/lifecycle/disaster-recovery/lineage";
import { positionText, rescuePointOf } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import type { LocalIdentity } from "@quorate/lifecycle/identity/compatibility";
import { IdentityMonitor } from "@quorate/lifecycle/identity/identity-monitor";
import { MemberIdentity } from "@quorate/lifecycle/identity/member-identity";
import { disconnectedFrom, ownClusterOf, SplitDetector } from "@quorate/lifecycle/identity/split-brain-detector";
import type { QuorumGuard } from "@quorate/lifecycle/stateful-set/quorum-guard";
import {
  type Bootstrap,
  CorruptionMonitor,
  corruptionMessage,
  type FetchHash,
  type FindSurvivors,
  type ForceNewClusterPlan,
  Member,
  membersAtLogEnd,
  type Platform,
  type ProcessReport,
  peerRequestsOf,
  type WalIdentity,
} from "@quorate/member";
import { idText, type Member as ListedMember, type Membership, VERSIONS } from "@quorate/membership";
import { assert, type Log } from "@quorate/platform";
import type { RpcServer } from "@quorate/rpc";
import type { AuditLog } from "../audit/audit-log.ts";
import { tokensOf } from "../auth/configured-tokens.ts";
import { type Passwords, passwordsOf } from "../auth/passwords.ts";
import type { BackupController } from "../backups/backup-controller.ts";
import { type Config, electionMsOf, memberOptionsOf } from "../config/config.ts";
import type { HeldFiles } from "../data-directory/held-files.ts";
import { hasObserverState } from "../data-directory/observer-state-file.ts";
import {
  makePrivate,
  openDataDirectory,
  rejectEtcdData,
  rejectLostFiles,
  rejectMissingVolume,
  snapshotDirectoryOf,
} from "../data-directory/open-data-directory.ts";
import { removeMarker } from "../data-directory/staging-and-quarantine.ts";
import type { FindingLog } from "../diagnosis/finding-log.ts";
import { processReportOf } from "../diagnosis/process-report.ts";
import { securityReportOf } from "../diagnosis/security-report.ts";
import { text } from "../http/responses.ts";
import type { JoinController } from "../join/join-controller.ts";
import type { ZapLog } from "../log/zap-log.ts";
import { ServerMetrics } from "../metrics/server-metrics.ts";
import type { ObserverController } from "../observer/observer-controller.ts";
import { FeatureNegotiation } from "../peers/feature-negotiation.ts";
import { identityRoute } from "../peers/identity-route.ts";
import { upstreamLinkOf } from "../peers/observer-streams.ts";
import { hashFetcherOf, PeerClient, versionFetcherOf } from "../peers/peer-client.ts";
import { RequestTracker } from "../peers/request-hooks.ts";
import { type PeerPort, peerRouter } from "../peers/router.ts";
import { exchangeSummary, handleSummary } from "../peers/split-brain-probe.ts";
import { PeerTransport } from "../peers/transport.ts";
import type { ProcessRotation } from "../pki/process-rotation.ts";
import type { RegistryController } from "../pki/registry-controller.ts";
import { recordCorruption, restoreCorruptionState } from "../recovery/corruption-marker.ts";
import { handleDiverged } from "../recovery/diverged-member-route.ts";
import { supersededResponse } from "../recovery/old-member-fencing.ts";
import { recoveryLockRoute } from "../recovery/recovery-lock-route.ts";
import { UnmergedWritesFile } from "../recovery/unmerged-writes-file.ts";
import type { DirectoryLock } from "../system/directory-lock.ts";
import { logTls } from "../tls/credentials.ts";
import type { Tracing } from "../tracing/tracing.ts";
import { WitnessLoader } from "../witness/witness-loader.ts";
import { servicesOf } from "./client-services.ts";
import { Listeners, type TrafficHandlers, trafficHandlers, withBoundPorts } from "./listeners.ts";
import { openTls, probeListenersOf, processResourcesOf, releaseResources } from "./process-resources.ts";
import type { ServerHooks } from "./server-hooks.ts";
import { logStart } from "./startup-log.ts";

/** All components of an opened server, which {@link RunningServer} starts and stops. */
export interface OpenedServer {
  readonly config: Config;
  readonly log: ZapLog;
  readonly platform: Platform;
  readonly locks: readonly DirectoryLock[];
  readonly held: HeldFiles;
  readonly listeners: Listeners;
  /** Creates listeners for --listen-metrics-urls only. */
  readonly probeListeners: () => Listeners;
  readonly handlers: TrafficHandlers;
  readonly tracing: Tracing | null;
  /** Null without --audit-log. The caller of openServer closes it. */
  readonly audit: AuditLog | null;
  readonly member: Member;
  /** True if the member's WAL had entries before this start. */
  readonly isInitialized: boolean;
  readonly passwords: Passwords;
  readonly rpc: RpcServer;
  readonly askHash: FetchHash;
  readonly corruption: CorruptionMonitor;
  readonly findingLog: FindingLog;
  /** Takes the automatic backups. Null without --backup-to. */
  readonly backups: BackupController | null;
  /** Delays shutdown while the quorum needs this member. Null without --keep-quorum. */
  readonly guard: QuorumGuard | null;
  /** Manages joins and certificates. Null unless this is a member of a cluster with a built-in CA. */
  readonly joinController: JoinController | null;
  /**
   * Manages the tasks that are specific to an observer (a read replica). Null unless this process is an observer, in
   * which case it has no `joinController`.
   */
  readonly observerController: ObserverController | null;
  /** Keeps and enforces the certificate registry. Null without the built-in CA. */
  readonly registry: RegistryController | null;
  /** Carries out this machine's part of a CA rotation. Null without the built-in CA. */
  readonly rotation: ProcessRotation | null;
  readonly witness: WitnessLoader;
  readonly client: PeerClient;
  readonly splits: SplitDetector;
  readonly identity: MemberIdentity;
  readonly identityMonitor: IdentityMonitor;
  /**
   * The member list that results from all entries in the WAL, computed at startup. Empty unless this member can change
   * its address.
   */
  readonly listedMembers: readonly ListedMember[];
}

/** Callbacks for the member's life cycle events. None is called before the member is started. */
export interface OpenedServerListener {
  ready(): void;
  failed(error: Error): void;
  /** Called when this process is an observer (a read replica) and its database is corrupt. */
  corrupted(text: string): void;
  removed(): void;
  /** Called when the member must stop taking part in the cluster; see IdentityMonitorOptions.interrupt. */
  fenced(interruption: Interruption): void;
  /**
   * Called when the peer `by` has rejected a Raft stream because a disaster recovery (`cluster rescue` or `cluster
   * restore`) has replaced this member's cluster.
   */
  streamRejected(by: bigint, supersession: string): void;
}

/**
 * Opens the server. If that fails, it releases all ports and directory locks and rejects with the cause. With
 * `mustExist`, a missing WAL is a failure instead of the start of a new member.
 */
export async function openServer(
  wanted: Config,
  log: ZapLog,
  hooks: ServerHooks,
  audit: AuditLog | null,
  mustExist: boolean,
  listener: OpenedServerListener,
): Promise<OpenedServer> {
  const { platform, limiters, held } = processResourcesOf(wanted, log);
  const { clock } = platform;
  logStart(wanted, log);
  const observes = wanted.observes || hasObserverState(wanted.dataDirectory);
  logTls(observes ? { ...wanted, listenPeerUrls: [] } : wanted, log);
  rejectEtcdData(wanted, platform.disk);
  rejectLostFiles(wanted, observes, platform);
  if (!existsSync(`${wanted.dataDirectory}/member`)) await rejectMissingVolume(wanted.dataDirectory);

  // Bind the addresses before writing anything, so that a port conflict leaves the disk untouched. Connections wait
  // until the member is ready. Only generated certificates (--auto-tls, --address) are written earlier, because the
  // listeners need them.
  const observerController = observes
    ? await observerControllerOf(wanted, platform, log.for("observing"), hooks)
    : null;
  const joinController = observes ? null : await joinControllerOf(wanted, platform, log.for("authority"));
  const registry = await registryOf(wanted, platform, log.for("authority"));
  const tls = openTls(wanted, platform, log.for("tls"), registry?.gate);
  const listeners = new Listeners(wanted, tls, limiters, { ...platform, audit }, log.for("http/listener"));
  const followed = new RequestTracker(clock, log.for("rafthttp"), hooks.peers ?? null);
  // The client sends its first requests before the member exists.
  let openedMember: Member | null = null;
  const features = new FeatureNegotiation(() => openedMember?.requiresWitnessSupport === true);
  const client = new PeerClient({
    tls: tls.peer,
    electionTimeoutMs: electionMsOf(wanted),
    timers: platform.timers,
    followed,
    localAddress: wanted.peerLocalAddress,
    isObserver: observes,
    features,
  });
  let locks: readonly DirectoryLock[] = [];
  try {
    const bind = async (withPeers: boolean): Promise<Config> => {
      await listeners.listen({ withPeers });
      return withBoundPorts(wanted, (url) => listeners.portOf(url));
    };
    // An observer (a read replica) needs no peer port, unless it turns out that it must run as a learner.
    let config = await bind(!observes);
    const tokens = await tokensOf(config, { ...platform, log: log.for("auth/tokens") });

    const discoverOthers = async (stored: WalIdentity | null): Promise<Bootstrap> => {
      if (mustExist && stored === null) throw new Error(`the WAL in ${config.walDirectory} was deleted again`);
      listeners.openToEarlyPeers();
      if (joinController !== null || observes) listeners.openToEarlyProbes();
      if (observerController !== null) return observerController.enter(stored, client, () => bind(true));
      const entered = (await joinController?.enter(stored, config.name)) ?? null;
      if (entered !== null) return entered;
      const { discover } = await import("../bootstrap/cluster-discovery.ts");
      return discover(stored, config, platform, client);
    };
    const askSurvivors: FindSurvivors = async (others, membership) => {
      const { Callers, findSurvivors } = await import("@quorate/lifecycle/disaster-recovery/surviving-members");
      const { peerProbesOf } = await import("../bootstrap/peer-probes.ts");
      const callers = new Callers(membership);
      listeners.listenForPeers((headers) => callers.heard(headers));
      const { timers } = platform;
      const deps = { probes: peerProbesOf(client, timers), timers, ownUrls: config.advertisePeerUrls, callers };
      return findSurvivors(others, membership.clusterId, deps);
    };
    const fenceWitness = async (forcing: ForceNewClusterPlan): Promise<void> => {
      if (forcing.witness === null) return;
      const { fenceWitnessOfForcedStart } = await import("../recovery/old-witness.ts");
      await fenceWitnessOfForcedStart(forcing.witness, forcing, config, { ...platform, log: log.for("recovery") });
    };
    const converting = (text: string): void => {
      listeners.openToEarlyProbes();
      hooks.converting?.(text);
    };
    const directory = await openDataDirectory(
      config,
      { ...platform, held },
      discoverOthers,
      askSurvivors,
      converting,
      fenceWitness,
    );
    locks = directory.locks;
    await held.start();
    observerController?.adopt(directory.parts);
    if (!directory.parts.isObserver) config = await bind(true);
    const tracing = await tracingOf(config, platform, log);

    // No closure below may capture `directory`. Otherwise the state loaded at startup would stay in memory after a
    // snapshot has replaced that state.
    const { id: memberId, isInitialized, isObserver } = directory.parts;
    const { clusterId } = directory.parts.state.membership;
    const metrics = new ServerMetrics(config.extensiveMetrics, config.slowRequestMs, clock, log.for("rpc"));
    const passwords = passwordsOf(config, { ...platform, log: log.for("auth/passwords") });
    // The Member constructor creates the transport through the `network` callback.
    let transport: PeerTransport | null = null;
    const unmerged = new UnmergedWritesFile(config.dataDirectory, log.for("recovery"));
    const diverged = new DivergedPeers(config.dataDirectory, (): Membership => member.state.membership, {
      disk: platform.disk,
      log: log.for("recovery"),
    });
    const splits = splitDetectorOf(() => member, client, config, { ...platform, log: log.for("recovery") });
    const ofProcess = (): ProcessReport => ({
      ...(splits.foreignClusters.length === 0 ? {} : { foreignClusters: splits.foreignClusters }),
      ...(diverged.ids.length === 0 ? {} : { divergedPeers: diverged.ids }),
      ...processReportOf({ config, tls, clientLimiter: limiters.client, links: transport?.links ?? [] }),
      ...(unmerged.records.length === 0 ? {} : { unmerged: unmerged.records }),
      ...(unmerged.dismissed.length === 0 ? {} : { dismissedWrites: unmerged.dismissed }),
      security: securityReportOf(config, member),
      ...(audit && { audit: audit.report() }),
      ...registry?.report(),
      ...(!member.isStopping && rotation?.report()),
      rescuedFrom: member.isStopping ? undefined : rescuePointOf(lineageOf(member.state)),
      ...(backups === null
        ? { predecessorBackups: member.isStopping ? undefined : lineageOf(member.state)?.backups }
        : { backups: backups.report() }),
    });
    const canMove = joinController !== null;
    const listedMembers = canMove ? membersAtLogEnd(directory.parts, config.maxLearners) : [];
    const ownUrl = isObserver ? "" : config.advertisePeerUrls[0]!;
    const identityPlatform = { ...platform, log: log.for("identity") };
    const identity = new MemberIdentity(directory.parts, ownUrl, config.dataDirectory, identityPlatform, canMove);
    const identityMonitor = new IdentityMonitor({
      identity,
      member: () => member,
      inquire: (url, question, limitMs) => client.inquire(url, question, limitMs),
      firstPeers: directory.parts.initialPeers,
      canMove,
      unmerged: unmerged.add,
      interrupt: listener.fenced,
    });
    const local: LocalIdentity = {
      memberId,
      clusterId,
      serverVersion: VERSIONS.etcd,
      minClusterVersion: VERSIONS.minCluster,
      peerUrls: isObserver ? [] : config.advertisePeerUrls,
      claim: () => identity.header,
    };
    const snapshotDirectory = snapshotDirectoryOf(config);
    const checkpointPath = directory.parts.indexCheckpoint.path;
    const seeds = (): readonly string[] => observerController?.seeds ?? [];
    const witnessStorage = { log: log.for("witness"), backups: config.backups?.settings };
    const witness = new WitnessLoader(() => member, client.http, witnessStorage, registry?.service);
    const member: Member = new Member(
      directory.parts,
      { ...memberOptionsOf(config, platform, { tokens, passwords }), traffic: metrics.traffic, observes, identity },
      {
        openWitness: (each) => witness.open(clusterId, each),
        witnessRetired: ({ location }) => void witness.deleteRetired(location),
        fetchVersions: versionFetcherOf(client),
        upstream: upstreamLinkOf({ local, seeds, http: client.http, snapshotDirectory }),
        network: (networkOwner, view) => {
          transport = new PeerTransport({
            ...local,
            owner: networkOwner,
            requests: peerRequestsOf(view, ofProcess),
            timers: platform.timers,
            clock,
            log: log.for("rafthttp/transport"),
            metrics: metrics.peers(memberId),
            electionTimeoutMs: electionMsOf(config),
            timeouts: { readMs: config.raftReadTimeoutMs, writeMs: config.raftWriteTimeoutMs },
            tls: tls.peer,
            snapshotDirectory,
            checkpointPath,
            gate: identityMonitor.gate,
            features,
            position: () => positionText(view),
            followerAhead: (id) => diverged.add(id),
            streamRejected: listener.streamRejected,
            followed,
            localAddress: config.peerLocalAddress,
          });
          return transport;
        },
      },
      {
        ready: () => listener.ready(),
        failed: (error) => listener.failed(error),
        corruptionFound: (error) => {
          // A missing file reads as corruption, and the marker could land in a backup that has taken the member's place.
          if (held.findLoss()) return;
          if (isObserver) listener.corrupted(corruptionMessage(error));
          else recordCorruption(corruptionMessage(error), config, log.for("recovery"));
        },
        corruptionCleared: () => removeMarker(config.dataDirectory, "corrupt", log.for("recovery")),
        removed: () => listener.removed(),
        flush: () => rpc.flush(),
        idle: hooks.resting ?? (() => {}),
      },
    );
    openedMember = member;

    const rotation: ProcessRotation | null =
      registry &&
      (await import("../pki/process-rotation.ts")).rotationOf(observerController, {
        config: config.builtInCa!,
        member,
        client,
        registry,
        tls,
        clock,
        log: log.for("authority"),
      });

    restoreCorruptionState(member, config, log);
    // An observer (a read replica) never takes backups, and must not delete backups based on its own view of the
    // cluster.
    const backups: BackupController | null = isObserver
      ? null
      : await backupSchedulerOf(config, member, client, log.for("backups"));
    if (backups !== null) metrics.watchBackups(backups);
    if (audit !== null) metrics.watchAudit(audit);
    if (registry !== null) metrics.watchRegistry(registry);

    const guard = isObserver ? null : await guardOf(config, member, client, { ...platform, log: log.for("gathering") });

    const askHash = hashFetcherOf(client, member.requestTimeoutMs);
    const corruption = new CorruptionMonitor(member, { ...config, fetchHash: askHash, log: log.for("corruption") });

    const serviceDeps = {
      config,
      log,
      platform,
      member,
      client,
      metrics,
      backups,
      guard,
      tracing,
      audit,
      hooks,
      ofProcess,
      registry,
      witness: observes ? undefined : witness.operations,
    };
    const { rpc, http, monitoring, findingLog } = servicesOf({ ...serviceDeps, unmerged });
    metrics.watch(member, { rpc, limiters: Object.values(limiters), features: config.features });
    const answerRecoveryLock = recoveryLockRoute(member, clock);
    const routerOf = (port: PeerPort): RequestListener =>
      peerRouter({
        ...port,
        handlers: {
          ...port.handlers,
          ...joinController?.handlers(),
          ...rotation?.handlers(),
          ...registry?.handlers(member, port.handlers),
          ...(guard && {
            stopState: ({ respond }) => guard.report((state) => respond(text(200, `${idText(member.id)} ${state}`))),
          }),
          diverged: (call) => handleDiverged(diverged, call),
          recoveryLock: answerRecoveryLock,
          witness: (call) => witness.handleProbe(call),
          summary: (call) => handleSummary(splits, call),
          identity: identityRoute((question) => (member.isStopping ? null : identityMonitor.answer(question))),
        },
        hasOwnKey: (request) => joinController?.hasOwnKey(request) === true,
        audit: audit?.peers,
        fence: (call) => supersededResponse(member, unmerged, call),
        ...(joinController && { roleOf: (request) => joinController.roleOf(member, request) }),
      });
    let router: RequestListener | null = null;
    const peers: RequestListener = (request, response) => {
      // The transport is null only on an observer (a read replica). An observer has no peer port, so no peer request
      // can reach this code.
      assert(transport !== null, "a member has its transport before its peer port opens");
      router ??= routerOf(transport.port);
      router(request, response);
    };
    const handlers = trafficHandlers(
      config,
      { rpc, http, monitoring, peers: registry?.guarded(peers) ?? peers, observersLimiter: limiters.client },
      idText(clusterId),
    );

    return {
      config,
      log,
      platform,
      locks,
      held,
      listeners,
      probeListeners: () => probeListenersOf(config, tls, limiters, platform, log),
      handlers,
      tracing,
      audit,
      member,
      isInitialized,
      passwords,
      rpc,
      askHash,
      corruption,
      findingLog,
      backups,
      guard,
      joinController,
      observerController,
      registry,
      rotation,
      witness,
      client,
      splits,
      identity,
      identityMonitor,
      listedMembers,
    };
  } catch (error) {
    releaseResources(listeners, locks, held);
    throw error;
  }
}

function splitDetectorOf(
  member: () => Member,
  client: PeerClient,
  config: Config,
  { clock, log }: Platform,
): SplitDetector {
  const electionTimeoutMs = electionMsOf(config);
  return new SplitDetector({
    own: () => ownClusterOf(member()),
    disconnected: () => disconnectedFrom(member()),
    exchange: (summary) => exchangeSummary(client, summary, electionTimeoutMs),
    electionTimeoutMs,
    clock,
    log,
  });
}

/**
 * Starts the join controller. Returns null, without loading its code, unless --address or --join enables the built-in
 * CA.
 */
async function joinControllerOf(config: Config, platform: Platform, log: Log): Promise<JoinController | null> {
  const { builtInCa } = config;
  if (builtInCa === null) return null;
  const { JoinController } = await import("../join/join-controller.ts");
  return JoinController.begin({ ...config, builtInCa }, (directory) => makePrivate(directory, platform), {
    ...platform,
    log,
  });
}

/** Loads the certificate registry. Returns null, without loading its code, unless the built-in CA is enabled. */
async function registryOf({ builtInCa }: Config, platform: Platform, log: Log): Promise<RegistryController | null> {
  if (builtInCa === null) return null;
  const { RegistryController } = await import("../pki/registry-controller.ts");
  return new RegistryController(builtInCa.directory, { ...platform, log });
}

async function observerControllerOf(
  config: Config,
  platform: Platform,
  log: Log,
  hooks: ServerHooks,
): Promise<ObserverController> {
  const { ObserverController } = await import("../observer/observer-controller.ts");
  return ObserverController.begin(config, { ...platform, log }, (text) => hooks.waiting?.(text));
}

/** Creates the backup controller. Returns null, without loading its code, unless --backup-to is set. */
async function backupSchedulerOf(
  { backups, dataDirectory, forceNewCluster }: Config,
  member: Member,
  client: PeerClient,
  log: Log,
): Promise<BackupController | null> {
  if (backups === null) return null;
  const { BackupController } = await import("../backups/backup-controller.ts");
  return new BackupController({ config: backups, dataDirectory, isForked: forceNewCluster, member, client, log });
}

/** Creates the quorum guard. Returns null, without loading its code, unless --keep-quorum is set. */
async function guardOf(
  config: Config,
  member: Member,
  client: PeerClient,
  platform: Platform,
): Promise<QuorumGuard | null> {
  const { guardedPod: pod } = config;
  if (pod === null) return null;
  const { QuorumGuard } = await import("@quorate/lifecycle/stateful-set/quorum-guard");
  const { StatefulSet } = await import("../kubernetes/stateful-set.ts");
  return new QuorumGuard({
    member,
    client,
    pod,
    set: new StatefulSet(pod.set, platform),
    electionTimeoutMs: electionMsOf(config),
    platform,
  });
}

/** Starts distributed tracing. Returns null, without loading its code, unless tracing is enabled. */
async function tracingOf({ tracing }: Config, platform: Platform, log: ZapLog): Promise<Tracing | null> {
  if (tracing === null) return null;
  const { startTracing } = await import("../tracing/tracing.ts");
  return startTracing(tracing, { ...platform, log: log.for("tracing") });
}

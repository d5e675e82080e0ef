/**
 * Creates a member and all components around it, without starting them:
 *
 *   configuration ─▶ certificates ─▶ ports ─▶ directory ─▶ member ─▶ services, metrics, web
 *
 *   ports ─▶ Listeners ─┬─▶ RpcServer ── methods of all services ──▶ Member ◀── CorruptionMonitor
 *                       ├─▶ Endpoints (/health, /metrics, /debug) ──▶ Member
 *                       └─▶ PeerTransport ◀── entries, votes, snapshots ──▶ Member
 */

import type { RequestListener } from "node:http";
import { type Config, electionMsOf, memberOptionsOf } from "@quorate/host/config/config";
import { hasObserverState } from "@quorate/host/data-directory/observer-state-file";
import {
  makePrivate,
  openDataDirectory,
  rejectEtcdData,
  rejectLostFiles,
  rejectMissingVolume,
  snapshotDirectoryOf,
} from "@quorate/host/data-directory/open-data-directory";
import { text } from "@quorate/host/http/responses";
import type { ZapLog } from "@quorate/host/log/zap-log";
import { FeatureNegotiation } from "@quorate/host/peers/feature-negotiation";
import { hashFetcherOf, PeerClient, versionFetcherOf } from "@quorate/host/peers/peer-client";
import { RequestTracker } from "@quorate/host/peers/request-hooks";
import { memoryLimitsFor } from "@quorate/host/system/cache-sizes";
import type { DirectoryLock } from "@quorate/host/system/directory-lock";
import { NodeDisk } from "@quorate/host/system/disk";
import { exists } from "@quorate/host/system/file-lookup";
import { V8Heap } from "@quorate/host/system/garbage-collection";
import { allocatableBytes, readMemorySync } from "@quorate/host/system/memory-gauge";
import { fences } from "@quorate/host/system/write-fence";
import { logTls, type PortCredentials } from "@quorate/host/tls/credentials";
import { DivergedPeers, type Interruption, removeMarker } from "@quorate/lifecycle";
import { lineageOf, replacedMemberIds } from "@quorate/lifecycle/disaster-recovery/lineage";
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
  type MemberOptions,
  type MemberResources,
  membersAtLogEnd,
  type Platform,
  type ProcessReport,
  peerRequestsOf,
  type WalIdentity,
} from "@quorate/member";
import { idText, type Member as ListedMember, type Membership, VERSIONS } from "@quorate/membership";
import { assert, type Log } from "@quorate/platform";
import type { AuditLog } from "../audit/audit-log.ts";
import { tokensOf } from "../auth/configured-tokens.ts";
import { type Passwords, passwordsOf } from "../auth/passwords.ts";
import type { BackupController } from "../backups/backup-controller.ts";
import { SET_ASIDE_BYTES } from "../backups/memory-guard.ts";
import { processReportOf } from "../diagnosis/process-report.ts";
import { securityReportOf } from "../diagnosis/security-report.ts";
import type { JoinController } from "../join/join-controller.ts";
import { auditMetrics, backupMetrics, registryMetrics } from "../metrics/feature-metrics.ts";
import { ServerMetrics } from "../metrics/server-metrics.ts";
import type { ObserverController } from "../observer/observer-controller.ts";
import { identityHandlers, supersededResponse } from "../peers/identity-routes.ts";
import { upstreamLinkOf } from "../peers/observer-streams.ts";
import { RootPasswordGate } from "../peers/root-password-gate.ts";
import { peerRouter } from "../peers/router.ts";
import { PeerTransport } from "../peers/transport.ts";
import type { ProcessRotation } from "../pki/process-rotation.ts";
import type { RegistryController } from "../pki/registry-controller.ts";
import { recordCorruption, restoreCorruptionState } from "../recovery/corruption-marker.ts";
import { recoveryLockRoute } from "../recovery/recovery-lock-route.ts";
import { UnmergedWritesFile } from "../recovery/unmerged-writes-file.ts";
import type { Tracing } from "../tracing/tracing.ts";
import { WitnessLoader } from "../witness/witness-loader.ts";
import { type Services, servicesOf } from "./client-services.ts";
import { Listeners, type TrafficHandlers, trafficHandlers, withBoundPorts } from "./listeners.ts";
import { openTls, type ProcessResources, processResourcesOf, releaseResources } from "./process-resources.ts";
import type { ServerHooks } from "./server-hooks.ts";
import { logStart } from "./startup-log.ts";

/** What a process has before it has a member. */
interface Host extends ProcessResources {
  /** The configuration before any port is bound. */
  readonly wanted: Config;
  readonly log: ZapLog;
  readonly hooks: ServerHooks;
  /** Null without --audit-log. The caller of openServer closes it. */
  readonly audit: AuditLog | null;
  readonly tls: PortCredentials;
  readonly listeners: Listeners;
  readonly followed: RequestTracker;
  /** What the requests before the member's opening have learned about the peers. */
  readonly earlyFeatures: FeatureNegotiation;
  /** Manages joins and certificates. Null unless this is a member of a cluster with a built-in CA. */
  readonly joinController: JoinController | null;
  /**
   * Manages the tasks that are specific to an observer. Null unless this process is an observer, in which case it has
   * no `joinController`.
   */
  readonly observerController: ObserverController | null;
  /** Keeps and enforces the certificate registry. Null without the built-in CA. */
  readonly registry: RegistryController | null;
}

/** The member, and the components that are built with it. */
interface Core {
  readonly member: Member;
  readonly client: PeerClient;
  readonly metrics: ServerMetrics;
  readonly passwords: Passwords;
  readonly unmerged: UnmergedWritesFile;
  readonly diverged: DivergedPeers;
  readonly splits: SplitDetector;
  readonly identity: MemberIdentity;
  readonly identityMonitor: IdentityMonitor;
  readonly witness: WitnessLoader;
}

/** Everything that the services and the peer port use. */
interface Components extends Host, Core {
  readonly config: Config;
  readonly tracing: Tracing | null;
  /** Carries out this machine's part of a CA rotation. Null without the built-in CA. */
  readonly rotation: ProcessRotation | null;
  /** Takes the automatic backups. Null without --backup-to. */
  readonly backups: BackupController | null;
  /** Delays shutdown while the quorum needs this member. Null without --keep-quorum. */
  readonly guard: QuorumGuard | null;
}

/** All components of an opened server, which {@link RunningServer} starts and stops. */
export interface OpenedServer extends Components, Services {
  readonly locks: readonly DirectoryLock[];
  readonly handlers: TrafficHandlers;
  /** True if the member's WAL had entries before this start. */
  readonly isInitialized: boolean;
  readonly askHash: FetchHash;
  readonly corruption: CorruptionMonitor;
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
  /** Called when this process is an observer and its database is corrupt. */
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

/** Opens the server. If that fails, it releases all ports and directory locks and rejects with the cause. */
export async function openServer(
  wanted: Config,
  log: ZapLog,
  hooks: ServerHooks,
  audit: AuditLog | null,
  listener: OpenedServerListener,
): Promise<OpenedServer> {
  const host = await openHost(wanted, log, hooks, audit);
  let locks: readonly DirectoryLock[] = [];
  try {
    // An observer needs no peer port, unless it turns out that it must run as a learner.
    const early = await bind(host, host.observerController === null);
    const tokens = await tokensOf(early, { ...host.platform, log: log.for("auth/tokens") });
    fences.add(host.held);
    const directory = await openDirectory(host, early);
    locks = directory.locks;
    host.observerController?.adopt(directory.parts);
    const config = directory.parts.isObserver ? early : await bind(host, true);
    const components = await openComponents(host, config, directory.parts, tokens, listener);
    host.held.start(config.builtInCa !== null);
    return { ...components, locks };
  } catch (error) {
    releaseResources(host.listeners, locks, host.held);
    throw error;
  }
}

/** Creates what a process needs before it has a member. It binds no port, and writes only generated certificates. */
async function openHost(wanted: Config, log: ZapLog, hooks: ServerHooks, audit: AuditLog | null): Promise<Host> {
  const resources = processResourcesOf(wanted, log, hooks.timers);
  const { platform, limiters } = resources;
  logStart(wanted, log);
  const observes = wanted.observes || hasObserverState(wanted.dataDirectory);
  logTls(observes ? { ...wanted, listenPeerUrls: [] } : wanted, log);
  rejectEtcdData(wanted, platform.disk);
  rejectLostFiles(wanted, observes, platform);
  if (!exists(`${wanted.dataDirectory}/member`)) await rejectMissingVolume(wanted.dataDirectory);

  const observerController = observes ? await observerControllerOf(wanted, platform, log, hooks) : null;
  const joinController = observes ? null : await joinControllerOf(wanted, platform, log, hooks);
  const registry = await registryOf(wanted, platform, log);
  const tls = openTls(wanted, platform, log.for("tls"), registry?.gate);
  const listeners = new Listeners(wanted, tls, limiters, { ...platform, audit }, log.for("http/listener"));
  const followed = new RequestTracker(platform.clock, log.for("rafthttp"));
  const ports = { tls, listeners, followed, earlyFeatures: new FeatureNegotiation() };
  return { wanted, log, hooks, audit, ...resources, observerController, joinController, registry, ...ports };
}

function peerClientOf(host: Host, features: FeatureNegotiation): PeerClient {
  return new PeerClient({
    tls: host.tls.peer,
    electionTimeoutMs: electionMsOf(host.wanted),
    timers: host.platform.timers,
    followed: host.followed,
    localAddress: host.wanted.peerLocalAddress,
    isObserver: host.observerController !== null,
    rootPassword: host.observerController === null ? undefined : host.wanted.rootPassword,
    features,
  });
}

/**
 * Binds the addresses, and returns the configuration with the bound ports. That precedes any write to the data
 * directory, so that a port conflict leaves the disk untouched. Connections wait until the member is ready.
 */
async function bind({ wanted, listeners }: Host, withPeers: boolean): Promise<Config> {
  await listeners.listen({ withPeers });
  return withBoundPorts(wanted, (url) => listeners.portOf(url));
}

/** Locks and opens the data directory, with the network access that a first or forced start needs. */
function openDirectory(host: Host, config: Config): ReturnType<typeof openDataDirectory> {
  const { log, hooks, platform, held, listeners, joinController, observerController } = host;
  const client = peerClientOf(host, host.earlyFeatures);
  const discoverOthers = async (stored: WalIdentity | null): Promise<Bootstrap> => {
    listeners.openToEarlyPeers();
    if (joinController !== null || observerController !== null) listeners.openToEarlyProbes();
    if (observerController !== null) return observerController.enter(stored, client, () => bind(host, true));
    const entered = (await joinController?.enter(stored, config.name)) ?? null;
    if (entered !== null) return entered;
    const { discover } = await import("../bootstrap/cluster-discovery.ts");
    return discover(stored, config, platform, client);
  };
  const askSurvivors: FindSurvivors = async (others, membership) => {
    const { Callers, findSurvivors } = await import("@quorate/lifecycle/disaster-recovery/surviving-members");
    const { peerProbesOf } = await import("@quorate/host/peers/peer-probes");
    const callers = new Callers(membership);
    listeners.listenForPeers((headers) => callers.heard(headers));
    const { timers } = platform;
    const deps = { probes: peerProbesOf(client, timers), timers, ownUrls: config.advertisePeerUrls, callers };
    return findSurvivors(others, membership.clusterId, deps);
  };
  const onForcing = async (forcing: ForceNewClusterPlan): Promise<void> => {
    const { beginForcedHistory } = await import("../recovery/forced-start.ts");
    await beginForcedHistory(forcing, config, { ...platform, log: log.for("recovery") });
  };
  const converting = (text: string): void => {
    listeners.openToEarlyProbes();
    hooks.converting?.(text);
  };
  return openDataDirectory(config, { ...platform, held }, discoverOthers, askSurvivors, converting, onForcing);
}

/**
 * Builds the member, and then the components that need it. No closure may capture `parts`. Otherwise the state loaded at
 * startup would stay in memory after a snapshot has replaced that state.
 */
async function openComponents(
  host: Host,
  config: Config,
  parts: MemberResources,
  tokens: MemberOptions["tokens"],
  listener: OpenedServerListener,
): Promise<Omit<OpenedServer, "locks">> {
  const { log, platform, audit, registry, tls, limiters, observerController } = host;
  const { hasBootstrapped, isInitialized, isObserver } = parts;
  const tracing = await tracingOf(config, platform, log);
  const listedMembers = host.joinController === null ? [] : membersAtLogEnd(parts, config.maxLearners);
  // A member responds only after its start, when the services exist.
  const core = coreOf(host, config, parts, tokens, listener, () => services.rpc.flush());
  const { member, client, metrics } = core;
  const rotation: ProcessRotation | null =
    registry &&
    (await import("../pki/process-rotation.ts")).rotationOf(observerController, {
      config: config.builtInCa!,
      member,
      client,
      registry,
      tls,
      clock: platform.clock,
      log: log.for("pki"),
    });

  restoreCorruptionState(member, config, log);
  // An observer never takes backups, and must not delete backups based on its own view of the cluster.
  const backups = isObserver ? null : await backupControllerOf(config, core, hasBootstrapped, log.for("backups"));
  if (backups !== null) metrics.registry.collect(() => backupMetrics(backups.report(), backups.failureCount));
  if (audit !== null) metrics.registry.collect(() => auditMetrics(audit.counts, audit.report()));
  if (registry !== null) metrics.registry.collect(() => registryMetrics(registry));

  const guard = isObserver ? null : await guardOf(config, core, { ...platform, log: log.for("bootstrap") });

  const askHash = hashFetcherOf(client, member.requestTimeoutMs);
  const corruption = new CorruptionMonitor(member, { ...config, fetchHash: askHash, log: log.for("corruption") });

  const components = { ...host, ...core, config, tracing, rotation, backups, guard };
  const openedMs = platform.clock.monotonicMs();
  const ofProcess = (): ProcessReport => ({
    ...reportOf(components),
    timeouts: metrics.timeouts?.report,
    uptimeMs: Math.round(platform.clock.monotonicMs() - openedMs),
  });
  const witness = observerController === null ? core.witness.operations : undefined;
  const services: Services = servicesOf({ ...components, ofProcess, witness });
  limiters.client.limitMemory(() => member.memory.bufferBytes);
  metrics.watch(member, { rpc: services.rpc, limiters: Object.values(limiters), features: config.features });
  const peers = peerListenerOf(components, ofProcess);
  const handlers = trafficHandlers(
    config,
    { ...services, peers: registry?.guarded(peers) ?? peers, observersLimiter: limiters.client },
    idText(member.state.membership.clusterId),
  );
  return { ...components, ...services, isInitialized, listedMembers, handlers, askHash, corruption };
}

/**
 * Builds the member together with the components that it calls and that call it. They reach it through a function, and
 * none uses that before the member's start.
 */
function coreOf(
  host: Host,
  config: Config,
  parts: MemberResources,
  tokens: MemberOptions["tokens"],
  listener: OpenedServerListener,
  flush: () => void,
): Core {
  const { log, hooks, platform, held, followed, registry, joinController, observerController } = host;
  const { clock } = platform;
  const { id: memberId, isObserver } = parts;
  const { clusterId } = parts.state.membership;
  const electionTimeoutMs = electionMsOf(config);
  const features = new FeatureNegotiation(() => member.requiresWitnessSupport, host.earlyFeatures.declaresSupport());
  const client = peerClientOf(host, features);
  const metrics = new ServerMetrics(config.extensiveMetrics, config.slowRequestMs, clock, log.for("rpc"));
  const passwords = passwordsOf(config, { ...platform, log: log.for("auth/passwords") });
  const unmerged = new UnmergedWritesFile(config.dataDirectory, log.for("recovery"));
  const diverged = new DivergedPeers(config.dataDirectory, (): Membership => member.state.membership, {
    disk: platform.disk,
    log: log.for("recovery"),
  });
  const canMove = joinController !== null;
  const ownUrl = isObserver ? "" : config.advertisePeerUrls[0]!;
  const identityPlatform = { ...platform, log: log.for("identity") };
  const identity = new MemberIdentity(parts, ownUrl, config.dataDirectory, identityPlatform, canMove);
  const identityMonitor = new IdentityMonitor({
    identity,
    member: () => member,
    inquire: (...request) => client.inquire(...request),
    firstPeers: parts.initialPeers,
    canMove,
    unmerged: unmerged.add,
    interrupt: listener.fenced,
  });
  const splits = new SplitDetector({
    own: () => ownClusterOf(member),
    disconnected: () => disconnectedFrom(member),
    unfenced: () => identityMonitor.unfenced,
    exchange: (summary) => client.summary(summary, electionTimeoutMs),
    electionTimeoutMs,
    clock,
    log: log.for("recovery"),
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
  const checkpointPath = parts.indexCheckpoint.path;
  const seeds = (): readonly string[] => observerController?.seeds ?? [];
  const witnessStorage = { log: log.for("witness"), backups: config.backups?.settings };
  const witness = new WitnessLoader(() => member, {
    ...witnessStorage,
    http: client.http,
    registry: registry?.service,
  });
  const heap = hooks.heap ?? new V8Heap();
  const member: Member = new Member(
    parts,
    {
      ...memberOptionsOf(config, platform, { tokens, passwords }),
      ...memoryLimitsFor(readMemorySync().limitBytes, { setAsideBytes: config.backups === null ? 0 : SET_ASIDE_BYTES }),
      processMemory: { freeBytes: () => allocatableBytes(), collectGarbage: () => heap.releaseNow() },
      traffic: metrics.traffic,
      observes: observerController !== null,
      identity,
      termBegan: () => identityMonitor.nonce.termBegan(),
      historyNonceCommitted: (nonce) => identityMonitor.nonce.committed(nonce),
      observerDiverged: (hello) => identityMonitor.observerDiverged(hello),
      fetchReport: async (learner, done) => {
        const outcome = await client.report(learner, clusterId, member.requestTimeoutMs / 2);
        done(outcome.kind === "reported" ? outcome.report : outcome.kind === "foreign" ? null : outcome.kind);
      },
    },
    {
      openWitness: (each) => witness.open(clusterId, each),
      witnessRetired: ({ location }) => void witness.deleteRetired(location),
      fetchVersions: versionFetcherOf(client),
      upstream: upstreamLinkOf({ local, seeds, http: client.http, snapshotDirectory }),
      network: (owner) =>
        new PeerTransport({
          ...local,
          owner,
          timers: platform.timers,
          clock,
          log: log.for("rafthttp/transport"),
          metrics: metrics.peers(memberId),
          timeouts: { readMs: config.raftReadTimeoutMs, writeMs: config.raftWriteTimeoutMs },
          // A learner that runs with --observer dials its streams as the member that it is.
          dialer: (observerController ? peerClientOf({ ...host, observerController: null }, features) : client).http
            .dialer,
          snapshotDirectory,
          checkpointPath,
          gate: identityMonitor.gate,
          features,
          position: () => positionText(member),
          followerAhead: (id) => diverged.add(id),
          streamRejected: listener.streamRejected,
          followed,
        }),
    },
    {
      ready: () => listener.ready(),
      failed: (error) => listener.failed(error),
      corruptionFound: (error) => {
        // A missing file reads as corruption.
        if (held.findLoss()) return;
        if (isObserver) listener.corrupted(corruptionMessage(error));
        else recordCorruption(corruptionMessage(error), config, log.for("recovery"));
      },
      corruptionCleared: () =>
        removeMarker(config.dataDirectory, "corrupt", { disk: new NodeDisk(), log: log.for("recovery") }),
      removed: () => listener.removed(),
      flush,
      idle: hooks.resting ?? (() => {}),
    },
  );
  return { member, client, metrics, passwords, unmerged, diverged, splits, identity, identityMonitor, witness };
}

/** Returns the process's part of the health report. */
function reportOf(components: Components): ProcessReport {
  const { config, tls, limiters, audit, registry, member, splits, diverged, unmerged, rotation, backups } = components;
  const foreignClusters = [...splits.foreignClusters, ...components.identityMonitor.foreignClusters];
  const links = member.network instanceof PeerTransport ? member.network.links : [];

  unmerged.retryReads();
  const unreadableKeys = member.isStopping ? [] : (rotation?.unreadableFiles?.() ?? []);
  const unreadableRecords = backups?.retryReads() ?? [];
  const unreadableFiles = [...unmerged.unreadableFiles, ...unreadableKeys, ...unreadableRecords];

  return {
    ...(unreadableFiles.length === 0 ? {} : { unreadableFiles }),
    ...(foreignClusters.length === 0 ? {} : { foreignClusters }),
    ...(diverged.ids.length === 0 ? {} : { divergedPeers: diverged.ids }),
    ...processReportOf({ config, tls, clientLimiter: limiters.client, links }),
    ...(unmerged.records.length === 0 ? {} : { unmerged: unmerged.records }),
    ...(unmerged.dismissed.length === 0 ? {} : { dismissedWrites: unmerged.dismissed }),
    security: securityReportOf(config, member),
    settings: { forRoot: config.sharedSettings },
    ...(audit && { audit: audit.report() }),
    ...registry?.report(),
    ...(!member.isStopping && rotation?.report?.()),
    replacedMemberIds: member.isStopping ? undefined : replacedMemberIds(member.state),
    removedMemberIds: member.isStopping ? undefined : member.state.membership.removedIds().map(idText),
    rescuedFrom: member.isStopping ? undefined : rescuePointOf(lineageOf(member.state)),
    ...(backups === null
      ? { predecessorBackups: member.isStopping ? undefined : lineageOf(member.state)?.backups }
      : { backups: backups.report() }),
  };
}

/** Returns the handler of the peer port's routes. */
function peerListenerOf(components: Components, ofProcess: () => ProcessReport): RequestListener {
  const { platform, audit, joinController, registry, member, splits, diverged, witness } = components;
  const { config, identityMonitor, rotation, guard } = components;
  const { network } = member;
  if (!(network instanceof PeerTransport)) return () => assert(false, "an observer has no peer port");
  const passwordGate = new RootPasswordGate(
    member,
    ({ socket }) => config.trustsPeerNetwork || ("encrypted" in socket && config.peerTls.requireClientCertificate),
  );
  const port = network.portWith(peerRequestsOf(member, ofProcess), passwordGate);
  return peerRouter({
    ...port,
    handlers: {
      ...port.handlers,
      ...joinController?.handlers(),
      ...rotation?.handlers?.(),
      ...registry?.handlers(member, port.handlers),
      ...(guard && {
        stopState: ({ respond }) => guard.report((state) => respond(text(200, `${idText(member.id)} ${state}`))),
      }),
      ...identityHandlers(identityMonitor, splits, diverged, port.handlers),
      recoveryLock: recoveryLockRoute(member, platform.clock),
      witness: (call) => witness.handleProbe(call),
    },
    hasOwnKey: (request) => joinController?.hasOwnKey(request) === true,
    audit: audit?.peers,
    fence: (call) => supersededResponse(identityMonitor, call),
    ...(joinController && { roleOf: (request) => joinController.roleOf(member, request) }),
  });
}

/**
 * Starts the join controller. Returns null, without loading its code, unless --address or --join enables the built-in
 * CA.
 */
async function joinControllerOf(
  config: Config,
  platform: Platform,
  log: ZapLog,
  { waiting }: ServerHooks,
): Promise<JoinController | null> {
  const { builtInCa } = config;
  if (builtInCa === null) return null;
  const { JoinController } = await import("../join/join-controller.ts");
  const deps = { ...platform, log: log.for("pki"), waiting };
  return JoinController.begin({ ...config, builtInCa }, (directory) => makePrivate(directory, platform), deps);
}

/** Loads the certificate registry. Returns null, without loading its code, unless the built-in CA is enabled. */
async function registryOf({ builtInCa }: Config, platform: Platform, log: ZapLog): Promise<RegistryController | null> {
  if (builtInCa === null) return null;
  const { RegistryController } = await import("../pki/registry-controller.ts");
  return new RegistryController(builtInCa.directory, { ...platform, log: log.for("pki") });
}

async function observerControllerOf(
  config: Config,
  platform: Platform,
  log: ZapLog,
  hooks: ServerHooks,
): Promise<ObserverController> {
  const { ObserverController } = await import("../observer/observer-controller.ts");
  return ObserverController.begin(config, { ...platform, log: log.for("observer") }, (text) => hooks.waiting?.(text));
}

/** Creates the backup controller. Returns null, without loading its code, unless --backup-to is set. */
async function backupControllerOf(
  config: Config,
  { member, client }: Core,
  hasBootstrapped: boolean,
  log: Log,
): Promise<BackupController | null> {
  const { backups, dataDirectory, forceNewCluster } = config;
  if (backups === null) return null;
  const { BackupController } = await import("../backups/backup-controller.ts");
  return new BackupController({
    config: backups,
    dataDirectory,
    isForked: forceNewCluster,
    hasBootstrapped,
    member,
    client,
    log,
  });
}

/** Creates the quorum guard. Returns null, without loading its code, unless --keep-quorum is set. */
async function guardOf(config: Config, { member, client }: Core, platform: Platform): Promise<QuorumGuard | null> {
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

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
import type { ConnectionLimiters } from "../http/connection-limiter.ts";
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
import { peerRouter } from "../peers/router.ts";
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
import { logTls, type PortCredentials } from "../tls/credentials.ts";
import type { Tracing } from "../tracing/tracing.ts";
import { WitnessLoader } from "../witness/witness-loader.ts";
import { type Services, servicesOf } from "./client-services.ts";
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

/** What a process has before it has a member. */
interface Host
  extends Pick<OpenedServer, "log" | "audit" | "platform" | "held" | "listeners" | "client">,
    Pick<OpenedServer, "observerController" | "joinController" | "registry"> {
  /** The configuration before any port is bound. */
  readonly wanted: Config;
  readonly hooks: ServerHooks;
  readonly tls: PortCredentials;
  readonly limiters: ConnectionLimiters;
  readonly followed: RequestTracker;
  readonly features: FeatureNegotiation;
}

/** The member, and the components that are built with it. */
interface Core
  extends Pick<OpenedServer, "member" | "passwords" | "splits" | "identity" | "identityMonitor" | "witness"> {
  readonly metrics: ServerMetrics;
  readonly unmerged: UnmergedWritesFile;
  readonly diverged: DivergedPeers;
}

type Components = Host & Core & Pick<OpenedServer, "config" | "rotation" | "backups" | "guard">;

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
  const host = await openHost(wanted, log, hooks, audit);
  let locks: readonly DirectoryLock[] = [];
  try {
    // An observer (a read replica) needs no peer port, unless it turns out that it must run as a learner.
    const early = await bind(host, host.observerController === null);
    const tokens = await tokensOf(early, { ...host.platform, log: log.for("auth/tokens") });
    const directory = await openDirectory(host, early, mustExist);
    locks = directory.locks;
    await host.held.start();
    host.observerController?.adopt(directory.parts);
    const config = directory.parts.isObserver ? early : await bind(host, true);
    return { ...(await openComponents(host, config, directory.parts, tokens, listener)), locks };
  } catch (error) {
    releaseResources(host.listeners, locks, host.held);
    throw error;
  }
}

/** Creates what a process needs before it has a member. It binds no port, and writes only generated certificates. */
async function openHost(wanted: Config, log: ZapLog, hooks: ServerHooks, audit: AuditLog | null): Promise<Host> {
  const { platform, limiters, held } = processResourcesOf(wanted, log);
  const { clock } = platform;
  logStart(wanted, log);
  const observes = wanted.observes || hasObserverState(wanted.dataDirectory);
  logTls(observes ? { ...wanted, listenPeerUrls: [] } : wanted, log);
  rejectEtcdData(wanted, platform.disk);
  rejectLostFiles(wanted, observes, platform);
  if (!existsSync(`${wanted.dataDirectory}/member`)) await rejectMissingVolume(wanted.dataDirectory);

  const observerController = observes
    ? await observerControllerOf(wanted, platform, log.for("observing"), hooks)
    : null;
  const joinController = observes ? null : await joinControllerOf(wanted, platform, log.for("authority"), hooks);
  const registry = await registryOf(wanted, platform, log.for("authority"));
  const tls = openTls(wanted, platform, log.for("tls"), registry?.gate);
  const listeners = new Listeners(wanted, tls, limiters, { ...platform, audit }, log.for("http/listener"));
  const followed = new RequestTracker(clock, log.for("rafthttp"), hooks.peers ?? null);
  const features = new FeatureNegotiation();
  const client = new PeerClient({
    tls: tls.peer,
    electionTimeoutMs: electionMsOf(wanted),
    timers: platform.timers,
    followed,
    localAddress: wanted.peerLocalAddress,
    isObserver: observes,
    features,
  });
  const ports = { tls, limiters, listeners, client, followed, features };
  return { wanted, log, hooks, audit, platform, held, observerController, joinController, registry, ...ports };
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
function openDirectory(host: Host, config: Config, mustExist: boolean): ReturnType<typeof openDataDirectory> {
  const { log, hooks, platform, held, listeners, client, joinController, observerController } = host;
  const discoverOthers = async (stored: WalIdentity | null): Promise<Bootstrap> => {
    if (mustExist && stored === null) throw new Error(`the WAL in ${config.walDirectory} was deleted again`);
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
  return openDataDirectory(config, { ...platform, held }, discoverOthers, askSurvivors, converting, fenceWitness);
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
  const { log, platform, audit, client, registry, tls, limiters, observerController } = host;
  const { clock } = platform;
  const { isInitialized, isObserver } = parts;
  const tracing = await tracingOf(config, platform, log);
  const listedMembers = host.joinController === null ? [] : membersAtLogEnd(parts, config.maxLearners);
  // A member responds only after its start, when the services exist.
  const core = coreOf(host, config, parts, tokens, listener, () => rpc.flush());
  const { member, metrics } = core;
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

  const components = { ...host, ...core, config, tracing, rotation, backups, guard };
  const ofProcess = (): ProcessReport => reportOf(components);
  const witness = observerController === null ? core.witness.operations : undefined;
  const { rpc, http, monitoring, findingLog }: Services = servicesOf({ ...components, ofProcess, witness });
  metrics.watch(member, { rpc, limiters: Object.values(limiters), features: config.features });
  const peers = peerListenerOf(components, ofProcess);
  const handlers = trafficHandlers(
    config,
    { rpc, http, monitoring, peers: registry?.guarded(peers) ?? peers, observersLimiter: limiters.client },
    idText(member.state.membership.clusterId),
  );
  const probeListeners = (): Listeners => probeListenersOf(config, tls, limiters, platform, log);
  return {
    ...components,
    isInitialized,
    listedMembers,
    rpc,
    handlers,
    probeListeners,
    askHash,
    corruption,
    findingLog,
  };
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
  const { log, hooks, platform, held, client, tls, features, followed, registry, joinController, observerController } =
    host;
  const { clock } = platform;
  const { id: memberId, isObserver } = parts;
  const { clusterId } = parts.state.membership;
  const metrics = new ServerMetrics(config.extensiveMetrics, config.slowRequestMs, clock, log.for("rpc"));
  const passwords = passwordsOf(config, { ...platform, log: log.for("auth/passwords") });
  const unmerged = new UnmergedWritesFile(config.dataDirectory, log.for("recovery"));
  const diverged = new DivergedPeers(config.dataDirectory, (): Membership => member.state.membership, {
    disk: platform.disk,
    log: log.for("recovery"),
  });
  const splits = splitDetectorOf(() => member, client, config, { ...platform, log: log.for("recovery") });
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
  const witness = new WitnessLoader(() => member, client.http, witnessStorage, registry?.service);
  const member: Member = new Member(
    parts,
    {
      ...memberOptionsOf(config, platform, { tokens, passwords }),
      traffic: metrics.traffic,
      observes: observerController !== null,
      identity,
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
          electionTimeoutMs: electionMsOf(config),
          timeouts: { readMs: config.raftReadTimeoutMs, writeMs: config.raftWriteTimeoutMs },
          tls: tls.peer,
          snapshotDirectory,
          checkpointPath,
          gate: identityMonitor.gate,
          features,
          position: () => positionText(member),
          followerAhead: (id) => diverged.add(id),
          streamRejected: listener.streamRejected,
          followed,
          localAddress: config.peerLocalAddress,
        }),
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
      flush,
      idle: hooks.resting ?? (() => {}),
    },
  );
  features.isRequiredLocally = () => member.requiresWitnessSupport;
  return { member, metrics, passwords, unmerged, diverged, splits, identity, identityMonitor, witness };
}

/** Returns the process's part of the health report. */
function reportOf(components: Components): ProcessReport {
  const { config, tls, limiters, audit, registry, member, splits, diverged, unmerged, rotation, backups } = components;
  const foreignClusters = [...splits.foreignClusters, ...components.identityMonitor.foreignClusters];
  const links = member.network instanceof PeerTransport ? member.network.links : [];
  return {
    ...(foreignClusters.length === 0 ? {} : { foreignClusters }),
    ...(diverged.ids.length === 0 ? {} : { divergedPeers: diverged.ids }),
    ...processReportOf({ config, tls, clientLimiter: limiters.client, links }),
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
  };
}

/** Returns the handler of the peer port's routes. */
function peerListenerOf(components: Components, ofProcess: () => ProcessReport): RequestListener {
  const { platform, audit, joinController, registry, member, splits, diverged, witness } = components;
  const { identityMonitor, rotation, guard } = components;
  const { network } = member;
  if (!(network instanceof PeerTransport)) return () => assert(false, "an observer has no peer port");
  const port = network.portWith(peerRequestsOf(member, ofProcess));
  return peerRouter({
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
      recoveryLock: recoveryLockRoute(member, platform.clock),
      witness: (call) => witness.handleProbe(call),
      summary: (call) => handleSummary(splits, call),
      identity: identityRoute((question) => (member.isStopping ? null : identityMonitor.answer(question))),
    },
    hasOwnKey: (request) => joinController?.hasOwnKey(request) === true,
    audit: audit?.peers,
    fence: (call) => supersededResponse(identityMonitor, call),
    ...(joinController && { roleOf: (request) => joinController.roleOf(member, request) }),
  });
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
async function joinControllerOf(
  config: Config,
  platform: Platform,
  log: Log,
  { waiting }: ServerHooks,
): Promise<JoinController | null> {
  const { builtInCa } = config;
  if (builtInCa === null) return null;
  const { JoinController } = await import("../join/join-controller.ts");
  return JoinController.begin({ ...config, builtInCa }, (directory) => makePrivate(directory, platform), {
    ...platform,
    log,
    waiting,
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

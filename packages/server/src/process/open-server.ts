/**
 * Opens a member with everything around it, up to the point where it would begin to work:
 *
 *   configuration ─▶ certificates ─▶ ports ─▶ directory ─▶ member ─▶ services, metrics, web
 *
 *   ports ─▶ Listeners ─┬─▶ RpcServer ── methods of all services ──▶ Member ◀── CorruptionMonitor
 *                       ├─▶ Endpoints (/health, /metrics, /debug) ──▶ Member
 *                       └─▶ PeerTransport ◀── entries, votes, snapshots ──▶ Member
 */

import type { RequestListener } from "node:http";
import { DivergedPeers, type Interruption } from "@quorate/lifecycle";
import { lineageOf } from "@quorate/lifecycle/disaster-recovery/lineage";
import { positionText, rescuePointOf } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import type { LocalIdentity } from "@quorate/lifecycle/identity/compatibility";
import { IdentityMonitor } from "@quorate/lifecycle/identity/identity-monitor";
import { MemberIdentity } from "@quorate/lifecycle/identity/member-identity";
import { disconnectedFrom, ownClusterOf, SplitDetector } from "@quorate/lifecycle/identity/split-detector";
import type { QuorumGuard } from "@quorate/lifecycle/stateful-set/quorum-guard";
import {
  type AskHash,
  type Bootstrap,
  CorruptionMonitor,
  damageText,
  type FindSurvivors,
  type LogIdentity,
  Member,
  membersAtLogEnd,
  type Platform,
  type ProcessReport,
  peerRequestsOf,
} from "@quorate/member";
import { idText, type Member as ListedMember, type Membership, VERSIONS } from "@quorate/membership";
import { assert, type Log } from "@quorate/platform";
import type { RpcServer } from "@quorate/rpc";
import { tokensOf } from "../auth/configured-tokens.ts";
import { type Passwords, passwordsOf } from "../auth/passwords.ts";
import type { BackupDuty } from "../backups/backup-controller.ts";
import { type Config, electionMsOf, memberOptionsOf } from "../config/config.ts";
import { hasObserverNote } from "../data-directory/observer-state-file.ts";
import {
  makePrivate,
  openDataDirectory,
  refuseForeign,
  snapshotDirectoryOf,
} from "../data-directory/open-data-directory.ts";
import { removeMarker } from "../data-directory/staging-and-quarantine.ts";
import type { FindingLog } from "../diagnosis/finding-log.ts";
import { processReportOf } from "../diagnosis/process-report.ts";
import { text } from "../http/responses.ts";
import type { AuthorityDuties } from "../join/join-controller.ts";
import type { ZapLog } from "../log/zap-log.ts";
import { ServerMetrics } from "../metrics/server-metrics.ts";
import type { ObserverDuties } from "../observer/observer-controller.ts";
import { identityRoute } from "../peers/identity-route.ts";
import { upstreamLinkOf } from "../peers/observer-streams.ts";
import { askHashOf, askVersionsOf, PeerClient } from "../peers/peer-client.ts";
import { FollowedRequests } from "../peers/request-hooks.ts";
import { type PeerPort, peerRouter } from "../peers/router.ts";
import { answerSummary, exchangeSummary } from "../peers/split-brain-probe.ts";
import { PeerTransport } from "../peers/transport.ts";
import { noteDamage, recallDamage } from "../recovery/corruption-marker.ts";
import { answerDiverged } from "../recovery/diverged-member-route.ts";
import { supersededResponse } from "../recovery/old-member-fencing.ts";
import { recoveryLockRoute } from "../recovery/recovery-lock-route.ts";
import { UnmergedFile } from "../recovery/unmerged-writes-file.ts";
import type { DirectoryLock } from "../system/directory-lock.ts";
import { NodeDisk } from "../system/disk.ts";
import { logTls } from "../tls/credentials.ts";
import type { Tracing } from "../tracing/tracing.ts";
import { servicesOf } from "./client-services.ts";
import { Listeners, type TrafficHandlers, trafficHandlers, withBoundPorts } from "./listeners.ts";
import { letGo, machineOf, openTls, probeListenersOf } from "./process-resources.ts";
import type { ServerHooks } from "./server-hooks.ts";
import { logStart } from "./startup-log.ts";

/** Everything that has been opened, and that is started and stopped. */
export interface Opened {
  readonly config: Config;
  readonly log: ZapLog;
  readonly world: Platform;
  readonly locks: readonly DirectoryLock[];
  readonly listeners: Listeners;
  /** Makes listeners for --listen-metrics-urls alone. */
  readonly probeListeners: () => Listeners;
  readonly handlers: TrafficHandlers;
  readonly tracing: Tracing | null;
  readonly member: Member;
  /** The member's log had entries before this start. */
  readonly isInitialized: boolean;
  readonly passwords: Passwords;
  readonly rpc: RpcServer;
  readonly askHash: AskHash;
  readonly corruption: CorruptionMonitor;
  readonly findingLog: FindingLog;
  /** Null without --backup-to. */
  readonly backups: BackupDuty | null;
  /** Null without --keep-quorum. */
  readonly guard: QuorumGuard | null;
  /** Null unless this is a member of a cluster with an authority of its own. */
  readonly duties: AuthorityDuties | null;
  /** Null unless this is an observer. It has no `duties` then. */
  readonly observing: ObserverDuties | null;
  readonly client: PeerClient;
  readonly splits: SplitDetector;
  readonly identity: MemberIdentity;
  readonly identityMonitor: IdentityMonitor;
  /** The members once the log is applied, as it was at the start; none unless this member can move to another address. */
  readonly listedMembers: readonly ListedMember[];
}

/** Hears from the member, which says nothing before it is started. */
export interface OpenedOwner {
  ready(): void;
  failed(error: Error): void;
  /** An observer's database is damaged. */
  damaged(text: string): void;
  removed(): void;
  /** As IdentityMonitorOptions.interrupt. */
  fenced(interruption: Interruption): void;
  /** As PeerNews.streamRejected. */
  streamRejected(by: bigint, supersession: string): void;
}

/** Rejects with the reason if the start is refused; ports and directories are free then. */
export async function openServer(wanted: Config, log: ZapLog, hooks: ServerHooks, owner: OpenedOwner): Promise<Opened> {
  const { world, doors } = machineOf(wanted, log);
  const { clock } = world;
  logStart(wanted, log);
  const observes = wanted.observes || hasObserverNote(wanted.dataDirectory);
  logTls(observes ? { ...wanted, listenPeerUrls: [] } : wanted, log);
  refuseForeign(wanted, world.disk);

  // Addresses are bound before anything is written, so that a port in use is known by then. Connections wait until the member is
  // ready. Only certificates of our own, as for --auto-tls and --address, are written earlier, because listeners need them.
  const observing = observes ? await observerDutiesOf(wanted, world, log.for("observing"), hooks) : null;
  const duties = observes ? null : await dutiesOf(wanted, world, log.for("authority"));
  const tls = openTls(wanted, world, log.for("tls"));
  const listeners = new Listeners(wanted, tls, doors, world, log.for("http/listener"));
  const followed = new FollowedRequests(clock, log.for("rafthttp"), hooks.peers ?? null);
  const client = new PeerClient({
    tls: tls.peer,
    electionTimeoutMs: electionMsOf(wanted),
    timers: world.timers,
    followed,
    localAddress: wanted.peerLocalAddress,
    isObserver: observes,
  });
  let locks: readonly DirectoryLock[] = [];
  try {
    const bind = async (withPeers: boolean): Promise<Config> => {
      await listeners.listen({ withPeers });
      return withBoundPorts(wanted, (url) => listeners.portOf(url));
    };
    // Nobody dials an observer, unless it turns out that it has to be a learner.
    let config = await bind(!observes);
    const tokens = await tokensOf(config, { ...world, log: log.for("auth/tokens") });

    const discoverOthers = async (stored: LogIdentity | null): Promise<Bootstrap> => {
      listeners.openToEarlyPeers();
      if (duties !== null || observes) listeners.openToEarlyProbes();
      if (observing !== null) return observing.enter(stored, client, () => bind(true));
      const entered = (await duties?.enter(stored, config.name)) ?? null;
      if (entered !== null) return entered;
      const { discover } = await import("../bootstrap/cluster-discovery.ts");
      return discover(stored, config, world, client);
    };
    const askSurvivors: FindSurvivors = async (others, membership) => {
      const { Callers, findSurvivors } = await import("@quorate/lifecycle/disaster-recovery/survivors");
      const { peerProbesOf } = await import("../bootstrap/peer-probes.ts");
      const callers = new Callers(membership);
      listeners.listenForPeers((headers) => callers.heard(headers));
      const { timers } = world;
      const around = { probes: peerProbesOf(client, timers), timers, ownUrls: config.advertisePeerUrls, callers };
      return findSurvivors(others, membership.clusterId, around);
    };
    const directory = await openDataDirectory(config, world, discoverOthers, askSurvivors, (text) => {
      listeners.openToEarlyProbes();
      hooks.converting?.(text);
    });
    locks = directory.locks;
    observing?.adopt(directory.parts);
    if (!directory.parts.isObserver) config = await bind(true);
    const tracing = await tracingOf(config, world, log);

    // No function below may use `directory`: its state would stay in memory when a snapshot has taken its place.
    const { id: memberId, isInitialized, isObserver } = directory.parts;
    const { clusterId } = directory.parts.state.membership;
    const metrics = new ServerMetrics(config.extensiveMetrics, config.slowRequestMs, clock, log.for("rpc"));
    const passwords = passwordsOf(config, { ...world, log: log.for("auth/passwords") });
    // The member makes it while it is built.
    let transport: PeerTransport | null = null;
    const unmerged = new UnmergedFile(config.dataDirectory, log.for("recovery"));
    const diverged = new DivergedPeers(config.dataDirectory, (): Membership => member.state.membership, {
      disk: new NodeDisk(),
      log: log.for("recovery"),
    });
    const splits = splitDetectorOf(() => member, client, config, { ...world, log: log.for("recovery") });
    const ofProcess = (): ProcessReport => ({
      ...(splits.foreignClusters.length === 0 ? {} : { foreignClusters: splits.foreignClusters }),
      ...(diverged.ids.length === 0 ? {} : { divergedPeers: diverged.ids }),
      ...processReportOf({ config, tls, clientDoor: doors.client, links: transport?.links ?? [] }),
      ...(unmerged.records.length === 0 ? {} : { unmerged: unmerged.records }),
      ...(unmerged.dismissed.length === 0 ? {} : { dismissedWrites: unmerged.dismissed }),
      rescuedFrom: member.isStopping ? undefined : rescuePointOf(lineageOf(member.state)),
      ...(backups === null
        ? { predecessorBackups: member.isStopping ? undefined : lineageOf(member.state)?.backups }
        : { backups: backups.report() }),
    });
    const canMove = duties !== null;
    const listedMembers = canMove ? membersAtLogEnd(directory.parts, config.maxLearners) : [];
    const ownUrl = isObserver ? "" : config.advertisePeerUrls[0]!;
    const identityWorld = { ...world, log: log.for("identity") };
    const identity = new MemberIdentity(directory.parts, ownUrl, config.dataDirectory, identityWorld, canMove);
    const identityMonitor = new IdentityMonitor({
      identity,
      member: () => member,
      inquire: (url, question, limitMs) => client.inquire(url, question, limitMs),
      firstPeers: directory.parts.firstPeers,
      canMove,
      unmerged: unmerged.add,
      interrupt: owner.fenced,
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
    const checkpointPath = directory.parts.indexFile.path;
    const seeds = (): readonly string[] => observing?.seeds ?? [];
    const member: Member = new Member(
      directory.parts,
      { ...memberOptionsOf(config, world, { tokens, passwords }), traffic: metrics.traffic, observes, identity },
      {
        askVersions: askVersionsOf(client),
        upstream: upstreamLinkOf({ local, seeds, http: client.http, snapshotDirectory }),
        network: (networkOwner, view) => {
          transport = new PeerTransport({
            ...local,
            owner: networkOwner,
            requests: peerRequestsOf(view, ofProcess),
            timers: world.timers,
            clock,
            log: log.for("rafthttp/transport"),
            metrics: metrics.peers(memberId),
            electionTimeoutMs: electionMsOf(config),
            timeouts: { readMs: config.raftReadTimeoutMs, writeMs: config.raftWriteTimeoutMs },
            tls: tls.peer,
            snapshotDirectory,
            checkpointPath,
            gate: identityMonitor.gate,
            position: () => positionText(view),
            followerAhead: (id) => diverged.add(id),
            streamRejected: owner.streamRejected,
            followed,
            localAddress: config.peerLocalAddress,
          });
          return transport;
        },
      },
      {
        ready: () => owner.ready(),
        failed: (error) => owner.failed(error),
        damaged: (error) =>
          isObserver ? owner.damaged(damageText(error)) : noteDamage(damageText(error), config, log.for("recovery")),
        damageGone: () => removeMarker(config.dataDirectory, "corrupt", log.for("recovery")),
        removed: () => owner.removed(),
        flush: () => rpc.flush(),
        resting: hooks.resting ?? (() => {}),
      },
    );

    recallDamage(member, config, log);
    // It is never an observer's turn, and it must not remove backups by what it knows.
    const backups: BackupDuty | null = isObserver
      ? null
      : await backupDutyOf(config, member, client, log.for("backups"));
    if (backups !== null) metrics.watchBackups(backups);

    const guard = isObserver ? null : await guardOf(config, member, client, { ...world, log: log.for("gathering") });

    const askHash = askHashOf(client, member.requestTimeoutMs);
    const corruption = new CorruptionMonitor(member, { ...config, askHash, log: log.for("corruption") });

    const serviceParts = { config, log, world, member, client, metrics, backups, guard, tracing, hooks, ofProcess };
    const { rpc, endpoints, web, findingLog } = servicesOf({ ...serviceParts, unmerged });
    metrics.watch(member, { rpc, doors: Object.values(doors), features: config.features });
    const answerRecoveryLock = recoveryLockRoute(member, clock);
    const routerOf = (port: PeerPort): RequestListener =>
      peerRouter({
        ...port,
        handlers: {
          ...port.handlers,
          ...duties?.handlers(),
          ...(guard && {
            stopState: ({ respond }) => guard.report((state) => respond(text(200, `${idText(member.id)} ${state}`))),
          }),
          diverged: (call) => answerDiverged(diverged, call),
          recoveryLock: answerRecoveryLock,
          summary: (call) => answerSummary(splits, call),
          identity: identityRoute((question) => (member.isStopping ? null : identityMonitor.answer(question))),
        },
        fence: (call) => supersededResponse(member, unmerged, call),
        ...(duties && { roleOf: (request) => duties.roleOf(member, request) }),
      });
    let router: RequestListener | null = null;
    const peers: RequestListener = (request, response) => {
      // An observer has neither.
      assert(transport !== null, "a member has its transport before its peer port opens");
      router ??= routerOf(transport.port);
      router(request, response);
    };
    const handlers = trafficHandlers(
      config,
      { rpc, endpoints, web, peers, observersDoor: doors.client },
      idText(clusterId),
    );

    return {
      config,
      log,
      world,
      locks,
      listeners,
      probeListeners: () => probeListenersOf(config, tls, doors, world, log),
      handlers,
      tracing,
      member,
      isInitialized,
      passwords,
      rpc,
      askHash,
      corruption,
      findingLog,
      backups,
      guard,
      duties,
      observing,
      client,
      splits,
      identity,
      identityMonitor,
      listedMembers,
    };
  } catch (error) {
    letGo(listeners, locks);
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

/** Null, and nothing loaded, unless --address or --join asks for an authority of the cluster's own. */
async function dutiesOf(config: Config, world: Platform, log: Log): Promise<AuthorityDuties | null> {
  const { authority } = config;
  if (authority === null) return null;
  const { AuthorityDuties } = await import("../join/join-controller.ts");
  return AuthorityDuties.begin({ ...config, authority }, (directory) => makePrivate(directory, world), {
    ...world,
    log,
  });
}

async function observerDutiesOf(
  config: Config,
  world: Platform,
  log: Log,
  hooks: ServerHooks,
): Promise<ObserverDuties> {
  const { ObserverDuties } = await import("../observer/observer-controller.ts");
  return ObserverDuties.begin(config, { ...world, log }, (text) => hooks.waiting?.(text));
}

/** Null, and nothing loaded, without --backup-to. */
async function backupDutyOf(
  { backups, dataDirectory, forceNewCluster }: Config,
  member: Member,
  client: PeerClient,
  log: Log,
): Promise<BackupDuty | null> {
  if (backups === null) return null;
  const { BackupDuty } = await import("../backups/backup-controller.ts");
  return new BackupDuty({ config: backups, dataDirectory, isForked: forceNewCluster, member, client, log });
}

/** Null, and nothing loaded, without --keep-quorum. */
async function guardOf(
  config: Config,
  member: Member,
  client: PeerClient,
  world: Platform,
): Promise<QuorumGuard | null> {
  const { guardedPod: pod } = config;
  if (pod === null) return null;
  const { QuorumGuard } = await import("@quorate/lifecycle/stateful-set/quorum-guard");
  const { StatefulSet } = await import("../kubernetes/stateful-set.ts");
  return new QuorumGuard({
    member,
    client,
    pod,
    set: new StatefulSet(pod.set, world),
    electionTimeoutMs: electionMsOf(config),
    world,
  });
}

/** Null, and nothing loaded, unless the configuration asks for tracing. */
async function tracingOf({ tracing }: Config, world: Platform, log: ZapLog): Promise<Tracing | null> {
  if (tracing === null) return null;
  const { startTracing } = await import("../tracing/tracing.ts");
  return startTracing(tracing, { ...world, log: log.for("tracing") });
}

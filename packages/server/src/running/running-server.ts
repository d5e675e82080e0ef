/**
 * One member with everything around it, in the order of events:
 *
 *   open    configuration ─▶ ports ─▶ directory ─▶ member ─▶ services, metrics, web
 *   serve   corruption check ─▶ member elects itself, or waits for others, and publishes ─▶ "ready to serve"
 *   stop    listeners close ─▶ calls drain ─▶ waiters fail ─▶ flush, mark, checkpoint ─▶ locks released
 *
 *   ports ─▶ Listeners ─┬─▶ RpcServer ── methods of all services ──▶ Member ◀── CorruptionMonitor
 *                       ├─▶ Endpoints (/health, /metrics, /debug) ──▶ Member
 *                       └─▶ PeerTransport ◀── entries, votes, snapshots ──▶ Member
 *
 * An opened server can be stopped at any time, even while it waits for a quorum.
 */
import { existsSync, readFileSync } from "node:fs";
import {
  type AdmissionOptions,
  type AskHash,
  allMethods,
  type Bootstrap,
  CorruptionMonitor,
  checkBeforeServing,
  conditionOf,
  damageText,
  type FindSurvivors,
  gatewayMethods,
  type LogIdentity,
  Member,
  MemberHalted,
  type ProcessReport,
  peerRequestsOf,
  selfReportOf,
  type World,
} from "@quorate/member";
import { type Member as ClusterMember, idText, isTls, VERSIONS } from "@quorate/membership";
import { RpcServer } from "@quorate/rpc";
import { assert, type Clock, Intervals, type Log } from "@quorate/world";
import { tokensOf } from "../auth/configured-tokens.ts";
import { type Passwords, passwordsOf } from "../auth/passwords.ts";
import type { AuthorityDuties } from "../authority/duties.ts";
import type { BackupDuty } from "../backups/duty.ts";
import { type Config, electionMsOf, memberOptionsOf } from "../config/config.ts";
import type { TlsConfig } from "../config/tls.ts";
import { askCluster, sharedReports } from "../diagnosis/ask-cluster.ts";
import { FindingLog } from "../diagnosis/finding-log.ts";
import { processReportOf } from "../diagnosis/process-report.ts";
import { debugRoutesOf } from "../http/debug-routes.ts";
import { type Doors, makeDoors } from "../http/door.ts";
import { Endpoints } from "../http/endpoints.ts";
import {
  Listeners,
  type PortCredentials,
  type TrafficHandlers,
  trafficHandlers,
  withBoundPorts,
} from "../http/listeners.ts";
import type { ZapLog } from "../log/zap-log.ts";
import { ServerMetrics } from "../metrics/server-metrics.ts";
import { makePrivate, openDataDirectory, refuseForeign, snapshotDirectoryOf } from "../opening/data-directory.ts";
import type { LocalIdentity } from "../peers/compatibility.ts";
import { upstreamLinkOf } from "../peers/observer-lines.ts";
import { askHashOf, askVersionsOf, leaderLinkOf, PeerClient } from "../peers/peer-client.ts";
import { FollowedRequests } from "../peers/peer-hooks.ts";
import { PeerTransport } from "../peers/transport.ts";
import { markPath, removeMark, writeMark } from "../recovery/directories.ts";
import { answerSuperseded } from "../recovery/lineage-requests.ts";
import { RecoveryWatch, type Replacement } from "../recovery/watch.ts";
import { Credentials, logTls } from "../tls/credentials.ts";
import { ensureSelfSigned } from "../tls/self-signed.ts";
import type { Tracing } from "../tracing/tracing.ts";
import { loadFaces } from "../web/faces.ts";
import { Web } from "../web/web.ts";
import { Access, Origins, PageNames } from "../web/web-pages.ts";
import { MachineClock, MachineTimers } from "../world/clock.ts";
import type { DirectoryLock } from "../world/directory-lock.ts";
import { NodeDisk, openingWith } from "../world/disk.ts";
import { descriptorLimit, watchDescriptors } from "../world/process-figures.ts";
import { MachineRandom } from "../world/random.ts";
import { bothOf, nowServing, type ServerHooks } from "./hooks.ts";
import { StartWait } from "./start-wait.ts";

/** When the server stops, calls under way get this long to end; watches and keep-alives do not end by themselves. */
const DRAIN_MS = 1000;
/** A start waits for the warm-up no longer than this; a quiet machine needs half of it. */
const WARM_UP_MS = 300;
/** The warm-up begins after this time, in which the member connects: its leader can prepare what it has missed meanwhile. */
const CONNECT_MS = 30;
/**
 * Segments of the log are filled before they are used, so that each sync costs less. Without syncs that only makes the start
 * slower, and a test's folder larger.
 */
const UNSYNCED_SEGMENT_BYTES = 4 * 1024 * 1024;
/** A leader that stops waits no longer than this for another member to lead. */
const HAND_OVER_MS = 1000;
const VOTE_LOOK_MS = 50;
/** For the log, another member has as long to tell how it is as for `cluster status`. */
const REPORT_LIMIT_MS = 2000;
/** A message has room for a request of the greatest size and what is around it. */
const MESSAGE_EXTRA_BYTES = 512 * 1024;

/** Everything that has been opened, and that is started and stopped. */
interface Opened {
  readonly config: Config;
  readonly log: ZapLog;
  readonly world: World;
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
  /** Null unless the cluster has an authority of its own. */
  readonly duties: AuthorityDuties | null;
  readonly client: PeerClient;
}

export class RunningServer {
  /** Called when the member cannot go on; the process must end. */
  onFailure: (error: Error) => void = () => {};
  /** Called when the member was removed from the cluster; the process should end. */
  onRemoved: () => void = () => {};
  /** Called once when a rescue, a restore or damage has made this member obsolete; it should be stopped. */
  onReplaced: (replacement: Replacement) => void = () => {};
  /** Called every now and then while the start waits, with a line for people that says for what. */
  onWaiting: (text: string) => void = () => {};
  readonly #opened: Opened;
  readonly #intervals: Intervals;
  readonly #watch: RecoveryWatch;
  /** The member was removed or replaced, or is being stopped: a start under way ends, and no client is served. */
  #isEnding = false;
  /** Settles when the member is ready, is ending, or has failed. */
  readonly #ready: Promise<void>;
  #becameReady: () => void = () => {};
  /** Has no effect once the start has succeeded. */
  #failedStart: (error: Error) => void = () => {};

  /** Does everything up to the point where the member would begin to work. Rejects with the reason if the start is refused. */
  static async open(wanted: Config, log: ZapLog, hooks: ServerHooks = {}): Promise<RunningServer> {
    const clock = new MachineClock();
    const doors = makeDoors(descriptorLimit(), wanted.maxClientConnections, clock, log.for("http/door"));
    const world = worldOf(wanted, clock, doors, log);
    logStart(wanted, log);
    logTls(wanted, log);
    refuseForeign(wanted, world.disk);

    // Addresses are bound before anything is written, so that a port in use is known by then. Connections wait until the member is
    // ready. Only certificates of our own, as for --auto-tls and --address, are written earlier, because listeners need them.
    const duties = await dutiesOf(wanted, world, log.for("authority"));
    const tls = openTls(wanted, world, log.for("tls"));
    const listeners = new Listeners(wanted, tls, doors, world, log.for("http/listener"));
    const followed = new FollowedRequests(clock, log.for("rafthttp"), hooks.peers ?? null);
    const client = new PeerClient({
      tls: tls.peer,
      electionTimeoutMs: electionMsOf(wanted),
      timers: world.timers,
      followed,
      localAddress: wanted.peerLocalAddress,
    });
    let locks: readonly DirectoryLock[] = [];
    try {
      await listeners.listen();
      const config = withBoundPorts(wanted, (url) => listeners.portOf(url));
      const tokens = await tokensOf(config, { ...world, log: log.for("auth/tokens") });

      const discoverOthers = async (stored: LogIdentity | null): Promise<Bootstrap> => {
        listeners.openToEarlyPeers();
        if (duties !== null) listeners.openToEarlyProbes();
        const entered = (await duties?.enter(stored, config.name)) ?? null;
        if (entered !== null) return entered;
        const { discover } = await import("../bootstrap/discover-cluster.ts");
        return discover(stored, config, world, client);
      };
      const askSurvivors: FindSurvivors = async (others, membership) => {
        const { Callers, findSurvivors } = await import("../bootstrap/survivors.ts");
        const callers = new Callers(membership);
        listeners.listenForPeers((headers) => callers.heard(headers));
        const { timers } = world;
        const around = { client, timers, ownUrls: config.advertisePeerUrls, callers };
        return findSurvivors(others, membership.clusterId, around);
      };
      const directory = await openDataDirectory(config, world, discoverOthers, askSurvivors, (text) => {
        listeners.openToEarlyProbes();
        hooks.converting?.(text);
      });
      locks = directory.locks;
      const tracing = await tracingOf(config, world, log);

      // No function below may use `directory`: its state would stay in memory when a snapshot has taken its place.
      const { id: memberId, isInitialized, isObserver } = directory.parts;
      const { clusterId } = directory.parts.state.membership;
      const metrics = new ServerMetrics(config.extensiveMetrics, config.slowRequestMs, clock, log.for("rpc"));
      const passwords = passwordsOf(config, { ...world, log: log.for("auth/passwords") });
      // The member makes it while it is built.
      let transport: PeerTransport | null = null;
      const ofProcess = (): ProcessReport => ({
        ...processReportOf({ config, tls, clientDoor: doors.client, links: transport?.links ?? [] }),
        ...(backups === null ? {} : { backups: backups.report() }),
      });
      const local: LocalIdentity = {
        memberId,
        clusterId,
        serverVersion: VERSIONS.etcd,
        minClusterVersion: VERSIONS.minCluster,
        peerUrls: config.advertisePeerUrls,
      };
      const snapshotDirectory = snapshotDirectoryOf(config);
      const seeds = config.initialCluster
        .flatMap(({ peerUrls }) => peerUrls)
        .filter((url) => !local.peerUrls.includes(url));
      const member: Member = new Member(
        directory.parts,
        { ...memberOptionsOf(config, world, { tokens, passwords }), traffic: metrics.traffic },
        {
          askVersions: askVersionsOf(client),
          upstream: upstreamLinkOf({ local, seeds, client, snapshotDirectory }),
          network: (owner, view) => {
            transport = new PeerTransport({
              ...local,
              owner,
              requests: peerRequestsOf(view, ofProcess),
              timers: world.timers,
              clock,
              log: log.for("rafthttp/transport"),
              metrics: metrics.peers(memberId),
              electionTimeoutMs: electionMsOf(config),
              timeouts: { readMs: config.raftReadTimeoutMs, writeMs: config.raftWriteTimeoutMs },
              tls: tls.peer,
              snapshotDirectory,
              hasForgotten: () => writeMark(config.dataDirectory, "forgetful", "", log.for("recovery")),
              followed,
              localAddress: config.peerLocalAddress,
            });
            return transport;
          },
        },
        {
          ready: () => server.#becameReady(),
          failed: (error) => server.#failed(error),
          damaged: (error) => noteDamage(damageText(error), config, log.for("recovery")),
          damageGone: () => removeMark(config.dataDirectory, "damaged", log.for("recovery")),
          removed: () => void server.#removed(),
          flush: () => rpc.flush(),
          resting: hooks.resting ?? (() => {}),
        },
      );

      recallDamage(member, config, log);
      const backups: BackupDuty | null = await backupDutyOf(config, member, client, log.for("backups"));
      if (backups !== null) metrics.watchBackups(backups);

      const counting: AdmissionOptions = { clientRequests: (type, version) => metrics.clientRequests(type, version) };
      const leaderLink = leaderLinkOf(client, member.requestTimeoutMs);
      const reports = {
        member,
        selfReport: () => selfReportOf(member, ofProcess()),
        askReport: (other: ClusterMember, limitMs: number) => client.report(other, clusterId, limitMs),
      };
      const clusterReport = sharedReports(reports, clock);
      const methods = allMethods(member, {
        ...counting,
        leaderLink,
        listBackups: backups?.list,
        ofProcess,
        askCluster: (done) => void clusterReport().then(done),
      });
      const askHash = askHashOf(client, member.requestTimeoutMs);
      const corruption = new CorruptionMonitor(member, { ...config, askHash, log: log.for("corruption") });

      const access = new Access(config);
      const endpoints = new Endpoints(conditionOf(member, metrics), access, debugRoutesOf(member, config, world));
      const observer = bothOf(bothOf(metrics.observer, tracing?.calls), hooks.calls);
      const maxMessageBytes = config.maxRequestBytes + MESSAGE_EXTRA_BYTES;
      const look = async () => (isObserver ? reports.selfReport() : askCluster(reports, REPORT_LIMIT_MS, clock));
      const findingLog = new FindingLog(look, { ...world, log: log.for("diagnosis") });
      metrics.watchDiagnosis({ selfReport: reports.selfReport, findings: () => findingLog.findings });
      const web = new Web({
        endpoints,
        access,
        names: new PageNames(config.pageHosts),
        origins: new Origins(config.keyOrigins),
        isAuthEnabled: () => member.state.auth.isEnabled,
        log: log.for("http"),
        loadFaces: config.servesGateway
          ? () => {
              const innerMethods = gatewayMethods(member, counting);
              return loadFaces(config, { methods, innerMethods, observer, maxMessageBytes, reports, world });
            }
          : null,
      });
      const rpc = new RpcServer({
        methods: new Map(methods),
        limits: {
          maxMessageBytes,
          maxConcurrentStreams: config.maxConcurrentStreams,
          keepaliveMinTimeMs: config.keepaliveMinTimeMs,
          keepaliveIntervalMs: orNever(config.keepaliveIntervalMs),
          keepaliveTimeoutMs: orNever(config.keepaliveTimeoutMs),
        },
        clock,
        timers: world.timers,
        log: log.for("rpc"),
        observer,
        plainHandler: (exchange) => web.handle(exchange),
      });
      metrics.watch(member, { rpc, doors: Object.values(doors), features: config.features });
      const peers = (...[request, response]: Parameters<PeerTransport["handle"]>): void => {
        if (isObserver) return void response.writeHead(404).end("an observer is no member\n");
        assert(transport !== null, "a member has its transport before its peer port opens");
        if (answerSuperseded(member, request, response) || duties?.answer(member, request, response)) return;
        transport.handle(request, response);
      };
      const handlers = trafficHandlers(config, { rpc, endpoints, web, peers }, idText(clusterId));

      const server: RunningServer = new RunningServer({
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
        duties,
        client,
      });
      return server;
    } catch (error) {
      letGo(listeners, locks);
      throw error;
    }
  }

  private constructor(opened: Opened) {
    this.#opened = opened;
    this.#intervals = new Intervals(opened.world.timers);
    this.#watch = new RecoveryWatch({
      member: opened.member,
      client: opened.client,
      dataDirectory: opened.config.dataDirectory,
      log: opened.log.for("recovery"),
      replaced: (replacement) => this.#end(() => this.onReplaced(replacement)),
    });
    this.#ready = new Promise((resolve, reject) => {
      this.#becameReady = resolve;
      this.#failedStart = reject;
    });
  }

  /** With the ports that the system has chosen. */
  get config(): Config {
    return this.#opened.config;
  }

  get world(): World {
    return this.#opened.world;
  }

  /** Keeps the member from being stopped for mending before this monotonic time. */
  set mendsFromMs(atMs: number) {
    this.#watch.mendsFromMs = atMs;
  }

  /** The other members of the cluster, as far as this one knows. */
  get otherMembers(): readonly ClusterMember[] {
    const { id, state } = this.#opened.member;
    return state.membership.members().filter((each) => each.id !== id);
  }

  /** Whether this member's own log says that it was removed; after `onRemoved` it may be that only others say so. */
  get isRemoved(): boolean {
    const { id, state } = this.#opened.member;
    return state.membership.isRemoved(id);
  }

  /**
   * Resolves with true when clients may come, and with false if the member is to end instead. Rejects with the reason if the
   * start is refused.
   */
  async serve(): Promise<boolean> {
    try {
      return await this.#serve();
    } catch (error) {
      // Then {@link stop} is under way, which needs the locks until the files are in order, and releases them itself.
      if (this.#isEnding) return false;
      letGo(this.#opened.listeners, this.#opened.locks);
      throw error;
    }
  }

  async #serve(): Promise<boolean> {
    const { config, log, world, member, corruption, listeners, handlers, duties, client } = this.#opened;
    watchDescriptors(this.#intervals, log.for("main"));
    if (config.initialCorruptCheck && this.#opened.isInitialized) await this.#checkBeforeServing();
    if (this.#isEnding) return false;
    // Makes the other members known here. If they were let in before, their requests would be refused as those of strangers.
    member.start();
    if (this.#isEnding) return false;
    // The other members are needed to become ready at all; clients come afterwards.
    listeners.openToPeers(handlers);
    duties?.start(member, client, this.#intervals, () => void this.#removed());
    if (config.authority?.gathering) this.#openToNewcomers();
    corruption.start();
    this.#watch.start(this.#intervals);
    const waiting = new StartWait(member, world.timers, log, (text) => this.onWaiting(text));
    await Promise.all([this.#ready, this.#warmUp()]).finally(() => waiting.end());
    // Members that return after a rescue may have elected a leader among themselves. No client must find them.
    if (!this.#isEnding) await this.#watch.askOthers();
    if (this.#isEnding) return false;
    this.#watch.keepRoster();
    listeners.openToClients(handlers);
    if (!config.authority?.gathering) this.#openToNewcomers();
    duties?.serve(member, client, this.#intervals);
    this.#opened.backups?.start();
    this.#opened.findingLog.start();
    logReady(config, log);
    nowServing();
    return true;
  }

  #openToNewcomers(): void {
    const { member, listeners, duties, client } = this.#opened;
    const reception = duties?.reception(member, client);
    if (reception !== undefined) listeners.openToNewcomers((socket) => reception.accept(socket));
  }

  /** Resolves when a member that has come by an invitation has its vote, and so takes writes, or is ending. */
  async untilVoter(): Promise<void> {
    const { member, duties, world } = this.#opened;
    const isVoter = (): boolean => member.state.membership.voters().some(({ id }) => id === member.id);
    while (duties !== null && !this.#isEnding && !isVoter()) {
      await new Promise<void>((resolve) => world.timers.after(VOTE_LOOK_MS, resolve));
    }
  }

  /** Call before the last {@link stop}. Leaves the cluster if the member's StatefulSet has shrunk; `onRemoved` is called then. */
  async leave(): Promise<void> {
    const { duties, log } = this.#opened;
    if (this.#isEnding || duties === null || !(await duties.leave())) return;
    log.info("this member has left the cluster");
    duties.removed();
    this.#end(() => this.onRemoved());
  }

  /** Rejects if this member's keys differ from those of the other members. */
  #checkBeforeServing(): Promise<void> {
    const { member, askHash, log } = this.#opened;
    return new Promise((resolve, reject) => {
      checkBeforeServing(member, askHash, log.for("corruption"), (problem) => {
        if (problem === null) resolve();
        else reject(problem);
      });
    });
  }

  /**
   * Compiles hot code while the member waits for a leader. A lone member waits for nobody, and would only start later. So would
   * one that does not sync: it is there for a test, which wants it soon and asks little of it.
   */
  async #warmUp(): Promise<void> {
    const { config, log, world, rpc, member } = this.#opened;
    if (config.initialCluster.length < 2 || !config.isSynced) return;
    const { clock, timers } = world;
    await new Promise<void>((resolve) => timers.after(CONNECT_MS, resolve));
    const { warmUp } = await import("../warm-up/warm-up.ts");
    const isIdle = (): boolean => rpc.connectionCount === 0;
    const isCatchingUp = (): boolean => member.isCatchingUp;
    await warmUp({ clock, timers, waitMs: WARM_UP_MS - CONNECT_MS, isIdle, isCatchingUp, log });
  }

  #failed(error: Error): void {
    if (error instanceof MemberHalted) {
      // Its state may hold a part of an entry, which no client must read.
      this.#opened.listeners.abandon();
      return this.#end(() => this.onReplaced({ kind: "halted", error }));
    }
    this.#failedStart(error);
    this.onFailure(error);
  }

  async #removed(): Promise<void> {
    // A cluster that has taken the place of this member's says "removed", too, and may expect it under another id.
    if (!this.isRemoved) await this.#watch.askOthers();
    this.#end(() => {
      if (this.isRemoved) this.#opened.duties?.removed();
      this.onRemoved();
    });
  }

  #end(tell: () => void): void {
    if (this.#isEnding) return;
    this.#isEnding = true;
    this.#becameReady();
    tell();
  }

  /** Call after {@link stop}. Tells probes that the process lives for as long as `work` takes, so that it is not ended for being slow. */
  answeringProbes<T>(work: () => Promise<T>): Promise<T> {
    return answerProbesDuring(this.#opened.probeListeners(), work);
  }

  /** The same after {@link open} has failed at the data directory. */
  static answeringProbes<T>(config: Config, log: ZapLog, work: () => Promise<T>): Promise<T> {
    const clock = new MachineClock();
    const doors = makeDoors(descriptorLimit(), config.maxClientConnections, clock, log.for("http/door"));
    const world = worldOf(config, clock, doors, log);
    const tls = openTls(config, world, log.for("tls"));
    return answerProbesDuring(probeListenersOf(config, tls, doors, world, log), work);
  }

  /** Resolves when everything acknowledged is where the next start finds it. A start under way ends. */
  async stop(): Promise<void> {
    const { config, log, locks, listeners, tracing, member, corruption, passwords, rpc } = this.#opened;
    this.#isEnding = true;
    this.#becameReady();
    this.#intervals.stop();
    corruption.stop();
    this.#opened.findingLog.stop();
    listeners.stopClients();
    await Promise.all([
      this.#opened.backups?.stop(),
      new Promise<void>((resolve) => rpc.drain(DRAIN_MS, resolve)),
      new Promise<void>((resolve) => member.prepareStop(HAND_OVER_MS, resolve)),
    ]);
    listeners.abandon();
    passwords.stop();
    await tracing?.stop();
    await new Promise<void>((resolve, reject) => {
      member.stop((error) => (error === null ? resolve() : reject(error)));
    });
    for (const lock of locks) lock.release();
    log.info("closed etcd server", { name: config.name, "data-dir": config.dataDirectory });
  }
}

function probeListenersOf(config: Config, tls: PortCredentials, doors: Doors, world: World, log: ZapLog): Listeners {
  const onlyMetrics = { ...config, listenClientUrls: [], listenClientHttpUrls: [], listenPeerUrls: [] };
  return new Listeners(onlyMetrics, tls, doors, world, log.for("http/listener"));
}

async function answerProbesDuring<T>(listeners: Listeners, work: () => Promise<T>): Promise<T> {
  try {
    await listeners.listen();
    listeners.openToEarlyProbes();
    return await work();
  } finally {
    listeners.abandon();
  }
}

/** A start may have to read what a running member does not: the keys of leases, or all records after a compaction. */
const COPY_ADVICE =
  "if no other member has a whole database, copy the keys out now, before any restart: this member may not start again";

function noteDamage(text: string, { dataDirectory }: Config, log: Log): void {
  writeMark(dataDirectory, "damaged", text, log);
  log.warn(COPY_ADVICE);
}

/** Tells the member of damage that an earlier run has found, and that it might not come upon again for long. */
function recallDamage(member: Member, { dataDirectory }: Config, log: Log): void {
  const path = markPath(dataDirectory, "damaged");
  if (!existsSync(path)) return;
  const text = readFileSync(path, "utf8");
  member.state.damage.recall(text);
  log.warn(`${text}; it serves the rest until another member can give it a whole one, or a backup is restored`);
  log.warn(COPY_ADVICE);
}

/** Frees ports and directories after a start that was refused. */
function letGo(listeners: Listeners, locks: readonly DirectoryLock[]): void {
  listeners.abandon();
  for (const lock of locks) lock.release();
}

/** The machine as the member sees it. A disk that finds no free file descriptor takes one from a client. */
function worldOf({ isSynced }: Config, clock: Clock, doors: Doors, log: ZapLog): World {
  return {
    disk: new NodeDisk({
      openFile: openingWith(() => doors.client.giveUpOne()),
      ...(isSynced ? {} : { durableWriteMethod: "none" }),
    }),
    ...(isSynced ? {} : { segmentBytes: UNSYNCED_SEGMENT_BYTES }),
    clock,
    timers: new MachineTimers(),
    random: new MachineRandom(),
    log: log.for("member"),
    raftLog: log.for("raft/raft.ts", "raft"),
  };
}

/** Null, and nothing loaded, unless --address or --join asks for an authority of the cluster's own. */
async function dutiesOf(config: Config, world: World, log: Log): Promise<AuthorityDuties | null> {
  const { authority } = config;
  if (authority === null) return null;
  const { AuthorityDuties } = await import("../authority/duties.ts");
  return AuthorityDuties.begin({ ...config, authority }, (directory) => makePrivate(directory, world), {
    ...world,
    log,
  });
}

/** Reads the certificates, or makes them for --auto-tls. Throws the reason if a file is refused. */
function openTls(config: Config, world: World, log: Log): PortCredentials {
  const { clock } = world;
  const open = (tls: TlsConfig): Credentials => {
    ensureSelfSigned(tls, { makePrivate: (directory) => makePrivate(directory, world), clock, log });
    return new Credentials(tls, clock, log);
  };
  return { client: open(config.tls), peer: open(config.peerTls) };
}

/** Null, and nothing loaded, without --backup-to. */
async function backupDutyOf(
  { backups, dataDirectory }: Config,
  member: Member,
  client: PeerClient,
  log: Log,
): Promise<BackupDuty | null> {
  if (backups === null) return null;
  const { BackupDuty } = await import("../backups/duty.ts");
  return new BackupDuty({ config: backups, dataDirectory, member, client, log });
}

/** Null, and nothing loaded, unless the configuration asks for tracing. */
async function tracingOf({ tracing }: Config, world: World, log: ZapLog): Promise<Tracing | null> {
  if (tracing === null) return null;
  const { startTracing } = await import("../tracing/tracing.ts");
  return startTracing(tracing, { ...world, log: log.for("tracing") });
}

/** Flags say "never" by 0, as etcd's do. */
function orNever(durationMs: number): number {
  return durationMs === 0 ? Number.POSITIVE_INFINITY : durationMs;
}

/** Logs the versions and the settings that matter most, under etcd's names. */
function logStart(config: Config, log: Log): void {
  log.info("starting an etcd server", {
    "etcd-version": VERSIONS.etcd,
    "quorate-version": VERSIONS.own,
    name: config.name,
    "data-dir": config.dataDirectory,
    "wal-dir": config.walDirectory,
    "heartbeat-interval": `${config.heartbeatMs}ms`,
    "election-timeout": `${electionMsOf(config)}ms`,
    "snapshot-count": config.snapshotCount,
    "snapshot-catchup-entries": config.snapshotCatchupEntries,
    "listen-peer-urls": config.listenPeerUrls.map((url) => url.text),
    "listen-client-urls": config.listenClientUrls.map((url) => url.text),
    "advertise-client-urls": config.advertiseClientUrls,
    "initial-cluster-token": config.initialClusterToken,
    "quota-backend-bytes": config.quotaBytes,
    "max-request-bytes": config.maxRequestBytes,
  });
}

function logReady({ listenClientHttpUrls, listenClientUrls }: Config, log: Log): void {
  log.info("ready to serve client requests");
  const traffic = listenClientHttpUrls.length === 0 ? "grpc+http" : "grpc";
  for (const url of listenClientUrls) {
    const message = isTls(url)
      ? "serving client traffic securely"
      : "serving client traffic insecurely; this is strongly discouraged!";
    log.info(message, { traffic, address: url.text });
  }
}

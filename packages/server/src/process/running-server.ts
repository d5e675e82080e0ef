/**
 * One member with everything around it, in the order of events:
 *
 *   open    configuration ─▶ ports ─▶ directory ─▶ member ─▶ services, metrics, web (open-server.ts)
 *   serve   corruption check ─▶ member elects itself, or waits for others, and publishes ─▶ "ready to serve"
 *   stop    listeners close ─▶ calls drain ─▶ waiters fail ─▶ flush, mark, checkpoint ─▶ locks released
 *
 * An opened server can be stopped at any time, even while it waits for a quorum.
 */
import { type Interruption, interruptionOf, type ResyncCause } from "@quorate/lifecycle";
import type { Move } from "@quorate/lifecycle/address/move";
import { CHECK_EVERY_MS } from "@quorate/lifecycle/identity/split-detector";
import { checkBeforeServing } from "@quorate/member";
import type { Member as ClusterMember } from "@quorate/membership";
import { Intervals, sleep } from "@quorate/platform";
import type { Config } from "../config/config.ts";

import type { ZapLog } from "../log/zap-log.ts";
import { RecoveryMonitor } from "../recovery/recovery-monitor.ts";
import { watchDescriptors } from "../system/process-stats.ts";
import { type OpenedServer, openServer } from "./open-server.ts";
import {
  answerProbesDuring,
  openTls,
  probeListenersOf,
  processResourcesOf,
  releaseResources,
} from "./process-resources.ts";
import { publishServing, type ServerHooks } from "./server-hooks.ts";
import { logReady } from "./startup-log.ts";
import { StartupProgress } from "./startup-progress.ts";

/** When the server stops, calls under way get this long to end; watches and keep-alives do not end by themselves. */
const DRAIN_MS = 1000;
/** A start waits for the warm-up no longer than this; a quiet machine needs half of it. */
const WARM_UP_MS = 300;
/** The warm-up begins after this time, in which the member connects: its leader can prepare what it has missed meanwhile. */
const CONNECT_MS = 30;
/** A leader that stops waits no longer than this for another member to lead. */
const LEADER_TRANSFER_MS = 1000;
const VOTER_POLL_MS = 50;
const IDENTITY_TICK_MS = 500;

export class RunningServer {
  /** Called when the member cannot go on; the process must end. */
  onFailure: (error: Error) => void = () => {};
  /** Called at most once, when the member cannot go on as it is; it should be stopped. */
  onInterrupted: (interruption: Interruption) => void = () => {};
  /** Called every now and then while the start waits, with a line for people that says for what. */
  onWaiting: (text: string) => void = () => {};
  readonly #opened: OpenedServer;
  readonly #intervals: Intervals;
  readonly #recovery: RecoveryMonitor;
  /** The member was removed or replaced, or is being stopped: a start under way ends, and no client is served. */
  #isStopping = false;
  #hasStarted = false;
  /** Settles when the member is ready, is ending, or has failed. */
  readonly #ready: Promise<void>;
  #becameReady: () => void = () => {};
  /** Has no effect once the start has succeeded. */
  #failedStart: (error: Error) => void = () => {};

  /** Does everything up to the point where the member would begin to work. Rejects with the reason if the start is refused. */
  static async open(wanted: Config, log: ZapLog, hooks: ServerHooks = {}): Promise<RunningServer> {
    const opened = await openServer(wanted, log, hooks, {
      ready: () => server.#becameReady(),
      failed: (error) => server.#failed(error),
      corrupted: (why) => server.#obsolete("damaged", why),
      removed: () => void server.#removed(),
      fenced: (interruption) => server.#fenced(interruption),
      streamRejected: (by, supersession) => server.#recovery.streamRejected(by, supersession),
    });
    const server: RunningServer = new RunningServer(opened);
    return server;
  }

  private constructor(opened: OpenedServer) {
    this.#opened = opened;
    this.#intervals = new Intervals(opened.platform.timers);
    this.#recovery = new RecoveryMonitor({
      member: opened.member,
      client: opened.client,
      dataDirectory: opened.config.dataDirectory,
      log: opened.log.for("recovery"),
      replaced: (interruption) =>
        interruption.kind === "superseded" ? this.#fenced(interruption) : this.#interrupt(interruption),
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

  /** Keeps the member from being stopped for a repair during this time. */
  delayRepair(delayMs: number): void {
    this.#recovery.repairs.backOff(delayMs);
  }

  /** Where the other members reach this one. Empty for an observer that is no learner. */
  get peerUrls(): readonly string[] {
    const { member, config } = this.#opened;
    return member.upstream === null ? config.advertisePeerUrls : [];
  }

  /** The other members of the cluster, as far as this one knows. */
  get otherMembers(): readonly ClusterMember[] {
    const { id, state } = this.#opened.member;
    return state.membership.members().filter((each) => each.id !== id);
  }

  /** Whether this member's own log says that it was removed; after the interruption "removed" it may be that only others say so. */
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
      if (this.#isStopping) return false;
      releaseResources(this.#opened.listeners, this.#opened.locks);
      throw error;
    }
  }

  async #serve(): Promise<boolean> {
    const {
      config,
      log,
      platform,
      member,
      corruption,
      listeners,
      handlers,
      joinController,
      observerController,
      client,
    } = this.#opened;
    const isMember = member.upstream === null;
    const { identityMonitor } = this.#opened;
    watchDescriptors(this.#intervals, log.for("main"));
    const move = await this.#fenceOldAddress();
    if (this.#isStopping) return false;
    if (config.initialCorruptCheck && this.#opened.isInitialized) await this.#checkBeforeServing();
    if (this.#isStopping) return false;
    // Makes the other members known here. If they were let in before, their requests would be refused as those of strangers.
    member.start();
    this.#hasStarted = true;
    if (this.#isStopping) return false;
    // The other members are needed to become ready at all; clients come afterwards.
    listeners.openToPeers(handlers);
    joinController?.start(member, client, this.#intervals, () => void this.#removed());
    if (config.builtInCa?.autoBootstrap) this.#openToJoiners();
    corruption.start();
    this.#intervals.every(IDENTITY_TICK_MS, () => identityMonitor.tick());
    if (isMember) this.#recovery.start(this.#intervals);
    if (isMember) this.#intervals.every(CHECK_EVERY_MS, () => void this.#opened.splits.check());
    observerController?.start(member, client, this.#intervals, ({ cause, why }) => this.#obsolete(cause, why));
    const waiting = new StartupProgress(member, platform.timers, log, (text) => this.onWaiting(text));
    await Promise.all([this.#ready, this.#warmUp(), move?.updateMemberList()]).finally(() => waiting.end());
    // Members that return after a rescue may have elected a leader among themselves. No client must find them.
    if (!this.#isStopping) await Promise.all([isMember && this.#recovery.askOthers(), identityMonitor.ready()]);
    if (this.#isStopping) return false;
    if (isMember) this.#recovery.saveMemberList();
    listeners.openToClients(handlers);
    if (!config.builtInCa?.autoBootstrap) this.#openToJoiners();
    joinController?.serve(member, client, this.#intervals);
    this.#opened.backups?.start();
    this.#opened.findingLog.start(isMember && !this.#opened.isInitialized && this.otherMembers.length > 0);
    logReady(config, log);
    publishServing();
    return true;
  }

  /** Resolves when the member may take part in Raft at the address that it has now, or is ending. Null: it cannot move. */
  async #fenceOldAddress(): Promise<Move | null> {
    const { config, joinController, member, identity, identityMonitor, listedMembers, listeners, handlers, log } =
      this.#opened;
    const { incarnation } = identity.record;
    const isAtListedAddress = incarnation?.peerUrl === identity.peerUrl && incarnation.stage === "listed";
    if (joinController === null || isAtListedAddress) return null;
    const { moveOf } = await import("./address-change.ts");
    let lastLogged: string | null = null;
    const move = moveOf(config.builtInCa!, {
      member,
      identity,
      monitor: identityMonitor,
      members: listedMembers,
      isEnding: () => this.#isStopping,
      begins: () => {
        listeners.openToIdentityRequests(handlers);
        listeners.openToEarlyProbes();
      },
      waiting: (text) => {
        // A rescue may have replaced the cluster, here or on another machine.
        this.#recovery.checkForStagedDirectory();
        void this.#recovery.askOthers();
        if (text === lastLogged) return;
        lastLogged = text;
        log.warn(text);
        this.onWaiting(text);
      },
    });
    const refusal = await move.fenceOldAddress();
    if (refusal !== null) this.#fenced(refusal);
    return move;
  }

  #openToJoiners(): void {
    const { member, listeners, joinController, client, splits } = this.#opened;
    const joinService = joinController?.createJoinListener(member, client, splits);
    if (joinService !== undefined) listeners.openToJoiners((socket) => joinService.accept(socket));
  }

  /** Resolves when a member that has come by an invitation has its vote, and so takes writes, or is ending. */
  async untilVoter(): Promise<void> {
    const { member, joinController, platform } = this.#opened;
    const isVoter = (): boolean => member.state.membership.voters().some(({ id }) => id === member.id);
    while (joinController !== null && !this.#isStopping && !isVoter()) {
      await sleep(platform.timers, VOTER_POLL_MS);
    }
  }

  /**
   * Call before the last {@link stop}. Leaves the cluster if the member's StatefulSet has shrunk; that interrupts the member. With
   * --keep-quorum it resolves only when the quorum does not need this member, or `isUrgent` returns true.
   */
  async prepareStop(isUrgent: () => boolean): Promise<void> {
    const { guard } = this.#opened;
    // The StatefulSet may shrink during the wait.
    do await this.#leave();
    while (guard !== null && this.#hasStarted && !this.#isStopping && !isUrgent() && !(await guard.tryToStop()));
  }

  async #leave(): Promise<void> {
    const { joinController, log } = this.#opened;
    if (this.#isStopping || joinController === null || !(await joinController.leave())) return;
    log.info("this member has left the cluster");
    joinController.removed();
    this.#interrupt({ kind: "removed" });
  }

  /** Rejects if this member's keys differ from those of the other members. An observer begins anew instead. */
  #checkBeforeServing(): Promise<void> {
    const { member, askHash, log } = this.#opened;
    return new Promise((resolve, reject) => {
      checkBeforeServing(member, askHash, log.for("corruption"), (problem) => {
        if (problem !== null && member.upstream === null) return reject(problem);
        if (problem !== null) this.#obsolete("diverged", "its keys differ from those of the members");
        resolve();
      });
    });
  }

  /**
   * Compiles hot code while the member waits for a leader. A lone member or an observer waits for nobody, and would only start
   * later. So would one that does not sync: it is there for a test, which wants it soon and asks little of it.
   */
  async #warmUp(): Promise<void> {
    const { config, log, platform, rpc, member } = this.#opened;
    if (config.initialCluster.length < 2 || member.options.observes || !config.isSynced) return;
    // Test suites that start many members save half of each start's CPU time with this.
    if (process.env.QUORATE_WARM_UP === "0") return;
    const { clock, timers } = platform;
    await sleep(timers, CONNECT_MS);
    const { warmUp } = await import("../warm-up/warm-up.ts");
    const isIdle = (): boolean => rpc.connectionCount === 0;
    const isCatchingUp = (): boolean => member.isCatchingUp;
    await warmUp({ clock, timers, waitMs: WARM_UP_MS - CONNECT_MS, isIdle, isCatchingUp, log });
  }

  #failed(error: Error): void {
    const interruption = interruptionOf(error, this.#opened.member.upstream !== null);
    if (interruption !== null) {
      // Its state may hold a part of an entry, or another history, which no client must read.
      this.#opened.listeners.abandon();
      if (interruption.kind === "diverged") this.#recovery.saveMemberList();
      if (interruption.kind === "rolledBack") {
        this.#opened.log.warn(
          "the leader counts on entries that this member has acknowledged and no longer has, as after a revert of its VM or disk; it stops taking part",
        );
      }
      return this.#interrupt(interruption);
    }
    this.#failedStart(error);
    this.onFailure(error);
  }

  /** An observer's clients are cut off at once: what it has is not what its cluster has. */
  #obsolete(cause: ResyncCause, why: string): void {
    this.#opened.listeners.abandon();
    this.#interrupt({ kind: "obsolete", cause, why });
  }

  /** No client gets another answer, because the cluster goes on elsewhere. */
  #fenced(interruption: Interruption): void {
    if (this.#isStopping) return;
    this.#opened.listeners.abandon();
    this.#interrupt(interruption);
  }

  async #removed(): Promise<void> {
    // A cluster that has taken the place of this member's says "removed", too, and may expect it under another id.
    if (!this.isRemoved) await Promise.all([this.#recovery.askOthers(), this.#opened.identityMonitor.settled()]);
    if (!this.#isStopping && this.isRemoved) this.#opened.joinController?.removed();
    this.#interrupt({ kind: "removed" });
  }

  #interrupt(interruption: Interruption): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    this.#becameReady();
    this.onInterrupted(interruption);
  }

  /** Call after {@link stop}. Tells probes that the process lives for as long as `work` takes, so that it is not ended for being slow. */
  answeringProbes<T>(work: () => Promise<T>): Promise<T> {
    return answerProbesDuring(this.#opened.probeListeners(), work);
  }

  /** The same after {@link open} has failed at the data directory. */
  static answeringProbes<T>(config: Config, log: ZapLog, work: () => Promise<T>): Promise<T> {
    const { platform, limiters } = processResourcesOf(config, log);
    const tls = openTls(config, platform, log.for("tls"));
    return answerProbesDuring(probeListenersOf(config, tls, limiters, platform, log), work);
  }

  /** Resolves when everything acknowledged is where the next start finds it. A start under way ends. */
  async stop(): Promise<void> {
    const { config, log, locks, listeners, tracing, member, corruption, passwords, rpc } = this.#opened;
    this.#isStopping = true;
    this.#becameReady();
    this.#intervals.stop();
    corruption.stop();
    this.#opened.findingLog.stop();
    listeners.stopClients();
    await Promise.all([
      this.#opened.backups?.stop(),
      this.#opened.identityMonitor.reported(),
      this.#recovery.reported(),
      new Promise<void>((resolve) => rpc.drain(DRAIN_MS, resolve)),
      new Promise<void>((resolve) => member.prepareStop(LEADER_TRANSFER_MS, resolve)),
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

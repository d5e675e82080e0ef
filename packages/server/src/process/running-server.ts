/**
 * Runs a member and its surrounding components through three phases:
 *
 *   open    configuration ─▶ ports ─▶ directory ─▶ member ─▶ services, metrics, web (open-server.ts)
 *   serve   corruption check ─▶ leader election ─▶ the member publishes its attributes ─▶ "ready to serve"
 *   stop    listeners close ─▶ calls drain ─▶ last increment ─▶ waiters fail ─▶ flush, snapshot marker, checkpoint
 *           ─▶ locks released
 *
 * An opened server can be stopped at any time, even while it waits for a quorum. If its files are deleted, moved or
 * replaced, it serves nothing but snapshots until it is stopped.
 */

import { resolve as absolutePath } from "node:path";
import type { Config } from "@quorate/host/config/config";
import { temporarySnapshotFiles } from "@quorate/host/data-directory/database-directories";
import type { ZapLog } from "@quorate/host/log/zap-log";
import { watchDescriptors } from "@quorate/host/system/process-stats";
import { RECHECK_MS } from "@quorate/host/tls/credentials";
import { type Interruption, interruptionOf, type ResyncCause } from "@quorate/lifecycle";
import type { Move } from "@quorate/lifecycle/address/address-change";
import { supersessionIn } from "@quorate/lifecycle/identity/identity-protocol";
import { CHECK_EVERY_MS } from "@quorate/lifecycle/identity/split-brain-detector";
import { checkBeforeServing } from "@quorate/member";
import type { Member as ClusterMember } from "@quorate/membership";
import { Intervals, sleep, throwIfBroken } from "@quorate/platform";
import type { AuditLog } from "../audit/audit-log.ts";
import { logInsecureSettings } from "../diagnosis/security-report.ts";
import { formerPeerAcceptor } from "../peers/identity-routes.ts";
import { RecoveryMonitor } from "../recovery/recovery-monitor.ts";
import { type OpenedServer, openServer } from "./open-server.ts";
import { answerProbesDuring, releaseResources } from "./process-resources.ts";
import { publishServing, type ServerHooks } from "./server-hooks.ts";
import { logReady } from "./startup-log.ts";
import { StartupProgress } from "./startup-progress.ts";

/**
 * The time that in-flight calls have to finish at shutdown. Watches and keep-alive streams never finish on their own.
 */
const DRAIN_MS = 1000;
/** The longest time that a stopping leader waits for the leadership transfer. */
const LEADER_TRANSFER_MS = 1000;
const VOTER_POLL_MS = 50;
const IDENTITY_TICK_MS = 500;
/** How often the member checks that its files and locks are still in place. */
const FILE_CHECK_MS = 500;
/** The interruptions that cast no doubt on the member's data, so that it still stores its last increment. */
const SOUND_INTERRUPTIONS: readonly Interruption["kind"][] = ["staged", "superseded", "removed"];

export interface ServeCallbacks {
  /** Called on a fatal error of the member. The process must exit. */
  readonly onFailure: (error: Error) => void;
  /** Called at most once, when the member cannot continue in its current state and should be stopped. */
  readonly onInterrupted: (interruption: Interruption) => void;
}

export class RunningServer {
  /** The callbacks that were passed to {@link serve}, or null until it is called. */
  #callbacks: ServeCallbacks | null = null;
  readonly #opened: OpenedServer;
  readonly #intervals: Intervals;
  readonly #recovery: RecoveryMonitor;
  /**
   * True once the member has been removed or replaced, or is shutting down. Startup is then aborted, and no client is
   * served.
   */
  #isStopping = false;
  #isInterrupted = false;
  #hasStarted = false;
  #isCheckingFiles = false;
  #keyDeletion: Promise<void> | null = null;
  /** Settles when the member is ready, is stopping, or has failed. */
  readonly #ready = Promise.withResolvers<void>();

  /** Opens the server without starting the member. Rejects with the cause if that fails. */
  static async open(wanted: Config, log: ZapLog, hooks: ServerHooks, audit: AuditLog | null): Promise<RunningServer> {
    const opened: OpenedServer = await openServer(wanted, log, hooks, audit, {
      ready: () => {
        opened.registry?.service.caughtUp();
        server.#ready.resolve();
      },
      failed: (error) => server.#failed(error),
      corrupted: (why) => server.#obsolete("damaged", why),
      removed: () => void server.#removed(),
      fenced: (interruption) => server.#fenced(interruption),
      streamRejected: (by, supersession) => opened.identityMonitor.rejectedBy(by, supersessionIn(supersession)),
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
      replaced: (interruption) => this.#interrupt(interruption),
    });
  }

  /** The configuration, with port 0 replaced by the bound ports. */
  get config(): Config {
    return this.#opened.config;
  }

  /** Prevents the member from being stopped for a repair during the next `delayMs`. */
  delayRepair(delayMs: number): void {
    this.#recovery.repairs.backOff(delayMs);
  }

  /** The advertised peer URLs. Empty for an observer, unless it runs as a learner. */
  get peerUrls(): readonly string[] {
    const { member, config } = this.#opened;
    return member.upstream === null ? config.advertisePeerUrls : [];
  }

  get isAuthEnabled(): boolean {
    return this.#opened.member.state.auth.isEnabled;
  }

  /** The other members of the cluster, according to the local member list. */
  get otherMembers(): readonly ClusterMember[] {
    const { id, state } = this.#opened.member;
    return state.membership.members().filter((each) => each.id !== id);
  }

  /**
   * True if this member's own Raft log contains the entry that removes it from the cluster. It may be false for a
   * member that was stopped as "removed", if only its peers reported the removal.
   */
  get isRemoved(): boolean {
    const { id, state } = this.#opened.member;
    return state.membership.isRemoved(id);
  }

  /** The file that was first found deleted, moved or replaced, or null. */
  get lostPath(): string | null {
    return this.#opened.held.lostPath;
  }

  /** True if the data directory holds the built-in CA's key. A removed member keeps it if it may be the last copy. */
  get hasCaKey(): boolean {
    return this.#opened.joinController?.hasCaKey ?? false;
  }

  /**
   * Starts the member. Resolves with true when it serves clients, or with false if it has to stop instead. Rejects with
   * the cause if startup fails.
   */
  async serve(callbacks: ServeCallbacks): Promise<boolean> {
    this.#callbacks = callbacks;
    void this.#opened.held.lost.then(() => this.#filesGone());
    try {
      return await this.#serve();
    } catch (error) {
      // Startup failed while {@link stop} is in progress. Keep the directory locks: `stop` needs them until the files
      // are consistent, and then releases them.
      if (this.#isStopping || this.#opened.held.findLoss()) return false;
      await this.#opened.registry?.stop();
      releaseResources(this.#opened.listeners, this.#opened.locks, this.#opened.held);
      throw error;
    }
  }

  async #serve(): Promise<boolean> {
    const { config, log, platform, member, client, listeners, handlers } = this.#opened;
    const { corruption, identityMonitor, joinController, observerController, registry } = this.#opened;
    const isMember = member.upstream === null;
    watchDescriptors(this.#intervals, log.for("main"));
    this.#intervals.every(FILE_CHECK_MS, () => void this.#checkFiles());
    // A revocation has to reach open connections, even if no handshake makes the member read the list.
    for (const credentials of [this.#opened.tls.client, this.#opened.tls.peer])
      if (credentials.config.crlFile !== null) this.#intervals.every(RECHECK_MS, () => void credentials.current());
    const move = await this.#fenceOldAddress();
    if (this.#isStopping) return false;
    if (config.initialCorruptCheck && this.#opened.isInitialized) await this.#checkBeforeServing();
    if (this.#isStopping) return false;
    // Start the member before opening the peer port, because starting registers the peers. Otherwise their requests
    // would be rejected as coming from unknown members.
    member.start();
    this.#hasStarted = true;
    if (this.#isStopping) return false;
    this.#opened.rotation?.start(this.#intervals);
    registry?.start(member, client, (error) => this.#failed(error));
    // Open the peer port first, because the member needs its peers to become ready. The client ports open afterwards.
    listeners.openToPeers(handlers);
    listeners.openToFormerPeers(formerPeerAcceptor(identityMonitor, platform.timers));
    joinController?.start(member, client, this.#intervals, () => void this.#removed());
    if (config.builtInCa?.autoBootstrap) this.#openToJoiners();
    corruption.start();
    this.#intervals.every(IDENTITY_TICK_MS, () => identityMonitor.tick());
    if (isMember) this.#recovery.start(this.#intervals);
    if (isMember) this.#intervals.every(CHECK_EVERY_MS, () => void this.#opened.splits.check());
    observerController?.start(member, client, this.#intervals, ({ cause, why }) => this.#obsolete(cause, why));
    const waiting = new StartupProgress(member, platform.timers, log, (text) => this.#opened.hooks.waiting?.(text));
    await Promise.all([this.#ready.promise, move?.updateMemberList()]).finally(() => waiting.end());
    // The others count this member as started from now on, so its directory must say which member it holds.
    if (isMember && !this.#isStopping) this.#recovery.saveMemberList();
    // After a disaster recovery, returning old members may have elected their own leader (split brain). Check for that
    // before serving clients.
    if (!this.#isStopping) await identityMonitor.ready();
    if (config.rootPassword !== undefined && !this.#isStopping) {
      const { enableAuthentication } = await import("../auth/root-password.ts");
      await enableAuthentication(member, config.rootPassword, log.for("auth"));
    }
    if (this.#isStopping) return false;
    listeners.openToClients(handlers);
    if (!config.builtInCa?.autoBootstrap) this.#openToJoiners();
    joinController?.serve(member, client, this.#intervals, () => registry!.service.isSynced);
    this.#opened.backups?.start();
    this.#opened.findingLog.start(isMember && !this.#opened.isInitialized && this.otherMembers.length > 0);
    logInsecureSettings(config, member, log.for("diagnosis"));
    logReady(config, log);
    publishServing();
    return true;
  }

  /**
   * Resolves when the member is allowed to take part in Raft at its current address, or when the member is stopping.
   * The result is the address change in progress, or null if there is no address change to perform.
   */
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
        // While the member waits to change its address, a disaster recovery might replace the cluster. Check for a
        // recovery on this host, and ask the other members about a recovery on another host.
        this.#recovery.checkForStagedDirectory();
        void identityMonitor.askOthers();
        if (text === lastLogged) return;
        lastLogged = text;
        log.warn(text);
        this.#opened.hooks.waiting?.(text);
      },
    });
    const refusal = await move.fenceOldAddress();
    if (refusal !== null) this.#fenced(refusal);
    return move;
  }

  #openToJoiners(): void {
    const { member, listeners, joinController, client, splits, registry, audit } = this.#opened;
    if (joinController !== null)
      listeners.openToJoiners(joinController.acceptor(member, client, splits, registry!, audit?.peers));
  }

  /**
   * Resolves when a member that joined with a join token has been promoted to voter, and so accepts writes, or when it
   * is stopping.
   */
  async untilVoter(): Promise<void> {
    const { member, joinController, platform } = this.#opened;
    const isVoter = (): boolean => member.state.membership.voters().some(({ id }) => id === member.id);
    while (joinController !== null && !this.#isStopping && !isVoter()) {
      await sleep(platform.timers, VOTER_POLL_MS);
    }
  }

  /**
   * Prepares the member for shutdown. Call it before the final {@link stop}. If the member's StatefulSet was scaled
   * down, the member leaves the cluster, which triggers the `onInterrupted` callback. With --keep-quorum, the promise
   * resolves only when the quorum no longer needs the member, or when `isUrgent` returns true.
   */
  async prepareStop(isUrgent: () => boolean): Promise<void> {
    const { guard } = this.#opened;
    // Check in each iteration whether the member must leave the cluster, because its StatefulSet may be scaled down
    // while it waits to stop.
    do await this.#leave();
    while (guard !== null && this.#hasStarted && !this.#isStopping && !isUrgent() && !(await guard.tryToStop()));
  }

  async #leave(): Promise<void> {
    const { joinController, log } = this.#opened;
    if (this.#isStopping || joinController === null || !(await joinController.leave())) return;
    log.info("this member has left the cluster");
    await this.#giveUpKeys(true);
    this.#interrupt({ kind: "removed" });
  }

  /**
   * Runs the initial corruption check. Rejects if this member's keys differ from its peers' keys. An observer whose
   * keys differ downloads the cluster's data again instead.
   */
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

  async #checkFiles(): Promise<void> {
    if (this.#isCheckingFiles) return;
    const { held, locks, log } = this.#opened;
    this.#isCheckingFiles = true;
    try {
      // A lock is restored only when its directory is quiet, so that it does not get in the way of an `rm -r`.
      if (!(await held.check())) return;
      for (const lock of locks) {
        for (const path of await lock.renew()) log.warn("a lock file in use was deleted, and is restored", { path });
      }
    } catch (error) {
      throwIfBroken(error);
      this.#failed(error as Error);
    } finally {
      this.#isCheckingFiles = false;
    }
  }

  /**
   * Stops a member whose files were deleted, moved or replaced, before it promises anything more. The supervisor is not
   * told: the process may have the only copy of the data, and whatever it did next would change their place.
   */
  #filesGone(): void {
    const { config, log, hooks, member, listeners, handlers, backups } = this.#opened;
    const path = absolutePath(this.lostPath!);
    const wasStopping = this.#isStopping;
    this.#stopTasks();
    void backups?.stop();
    listeners.disconnect();
    member.filesGone(temporarySnapshotFiles());
    const advice =
      'if no other member has its data, run "quorate ctl snapshot save FILE" before you stop it. It writes nothing back, and serves nothing else';
    log
      .for("recovery")
      .error("a file in use was deleted, moved or replaced", { path, ...(!wasStopping && { advice }) });
    if (wasStopping) return;
    hooks.waiting?.(`${path} was deleted, moved or replaced; ${advice}`);
    listeners.openToPeers(handlers);
    // A member that is still starting may have to apply its WAL, or to enable authentication.
    if (this.#hasStarted && (config.rootPassword === undefined || member.state.auth.isEnabled))
      listeners.openToClients(handlers);
  }

  #failed(error: Error): void {
    // A deleted file shows up as any disk error or as corruption, and exiting would lose what the process still holds.
    if (this.#opened.held.findLoss()) return;
    const interruption = interruptionOf(error, this.#opened.member.upstream !== null);
    if (interruption !== null) {
      // Disconnect all clients: the state may contain a partly applied entry or a diverged history.
      this.#opened.listeners.abandon();
      if (interruption.kind === "diverged") this.#recovery.saveMemberList();
      if (interruption.kind === "rolledBack") {
        this.#opened.log.warn(
          "the leader counts on entries that this member has acknowledged and no longer has, as after a revert of its VM or disk; it stops taking part",
        );
      }
      return this.#interrupt(interruption);
    }
    void this.#opened.backups?.stop();
    this.#ready.reject(error);
    this.#callbacks?.onFailure(error);
  }

  /** Stops an observer whose data differs from its cluster's, and disconnects its clients immediately. */
  #obsolete(cause: ResyncCause, why: string): void {
    if (this.#opened.held.findLoss()) return;
    this.#opened.listeners.abandon();
    this.#interrupt({ kind: "obsolete", cause, why });
  }

  /**
   * Stops a member that must no longer take part in the cluster, and disconnects its clients, because the cluster
   * continues without it.
   */
  #fenced(interruption: Interruption): void {
    // A member that is stopping already must not stay in the cluster for its last increment.
    if (this.#isStopping && !this.#isInterrupted) void this.#opened.backups?.stop();
    if (this.#isStopping || this.#opened.held.findLoss()) return;
    this.#opened.listeners.abandon();
    this.#interrupt(interruption);
  }

  async #removed(): Promise<void> {
    // Peers also respond "removed" if a disaster recovery has replaced this member's cluster. The new cluster may then
    // expect this member under another ID. So ask the peers first, unless the member's own Raft log contains its
    // removal.
    if (!this.isRemoved) await this.#opened.identityMonitor.askOthers();
    if (!this.#isStopping) await this.#giveUpKeys(this.isRemoved);
    this.#interrupt({ kind: "removed" });
  }

  /**
   * Deletes a removed member's keys, unless the cluster would lose the CA key. A member that leaves in a scale-down
   * learns of its removal twice, and the second call waits for the first.
   */
  #giveUpKeys(isRemovalCertain: boolean): Promise<void> {
    this.#keyDeletion ??= this.#deleteKeysIfSafe(isRemovalCertain);
    return this.#keyDeletion;
  }

  async #deleteKeysIfSafe(isRemovalCertain: boolean): Promise<void> {
    const { joinController, rotation } = this.#opened;
    if ((await rotation?.mayDeleteKeys?.(isRemovalCertain)) !== true || this.#isStopping) return;
    joinController?.removed();
    await rotation?.confirmDeletion?.();
  }

  #interrupt(interruption: Interruption): void {
    if (!SOUND_INTERRUPTIONS.includes(interruption.kind)) void this.#opened.backups?.stop();
    if (this.#isStopping || this.#opened.held.findLoss()) return;

    this.#isInterrupted = true;
    this.#isStopping = true;
    this.#ready.resolve();
    this.#callbacks?.onInterrupted(interruption);
  }

  /**
   * Responds to liveness probes while `work` runs, so that the process is not killed for being slow. Call it after
   * {@link stop}.
   */
  answeringProbes<T>(work: () => Promise<T>): Promise<T> {
    return answerProbesDuring(this.#opened.config, this.#opened.log, this.#opened, work);
  }

  /**
   * Shuts down gracefully, aborting a startup in progress. Resolves when all acknowledged writes are on disk for the
   * next start, unless the member's files are gone: then it writes nothing.
   */
  async stop(): Promise<void> {
    const { config, log, held, locks, listeners, tracing, member, passwords, rpc } = this.#opened;
    // Work on files that are gone may never complete.
    const unlessGone = <Result>(work: Result) => Promise.race([work, held.lost]);
    // A member whose files have just gone must not acknowledge writes while it drains.
    held.findLoss();
    this.#stopTasks();
    listeners.stopClients();
    await unlessGone(
      Promise.all([
        this.#opened.backups?.prepareStop(),
        this.#opened.identityMonitor.reported(),
        new Promise<void>((resolve) => rpc.drain(DRAIN_MS, resolve)),
        new Promise<void>((resolve) => member.prepareStop(LEADER_TRANSFER_MS, resolve)),
      ]),
    );
    await unlessGone(this.#drainBackups());
    listeners.abandon();
    this.#opened.witness.stop();
    passwords.stop();
    await unlessGone(this.#opened.registry?.stop());
    await tracing?.stop();
    const error = !held.findLoss() && (await unlessGone(new Promise<Error | null>((resolve) => member.stop(resolve))));
    if (!held.findLoss() && error) throw error;
    releaseResources(listeners, locks, held);
    log.info("closed etcd server", { name: config.name, "data-dir": config.dataDirectory });
  }

  /** Frees the keys and leases of a stopped member, so that its successor in this process has their memory. */
  releaseState(): void {
    const { state, options } = this.#opened.member;
    state.state.release();
    options.processMemory?.collectGarbage();
  }

  /**
   * Stores the last increment, after the last client is disconnected. The member follows its cluster meanwhile, because
   * other members that are stopping too rely on it for their last writes.
   */
  async #drainBackups(): Promise<void> {
    const { backups, held, listeners, member } = this.#opened;
    if (backups === null || held.findLoss()) return;

    // A member that is being replaced must not help its old cluster to commit anything more.
    if (this.#isInterrupted) {
      listeners.abandon();
      member.stopWork();
    }
    await backups.drain();
  }

  #stopTasks(): void {
    this.#isStopping = true;
    this.#ready.resolve();
    this.#intervals.stop();
    this.#opened.corruption.stop();
    this.#opened.findingLog.stop();
  }
}

/**
 * Runs the member of one data directory for the lifetime of its process or thread. The supervisor in packages/lifecycle
 * decides on each action (open, repair, rejoin, …); this file performs the actions with real files, locks and sockets.
 */

import { rmSync } from "node:fs";
import type { Config } from "@quorate/host/config/config";
import { adoptStaged, stageFollower } from "@quorate/host/data-directory/staging-and-quarantine";
import type { ZapLog } from "@quorate/host/log/zap-log";
import { MachineClock, MachineTimers } from "@quorate/host/system/clock";
import { NodeDisk } from "@quorate/host/system/disk";
import { MachineRandom } from "@quorate/host/system/random";
import { WaitNotice } from "@quorate/host/system/wait-notice";
import {
  type Action,
  type Admission,
  type Exit,
  type Host,
  type Outcome,
  Supervisor,
  writeMarker,
} from "@quorate/lifecycle";
import { MemberHalted, type Platform } from "@quorate/member";
import { assert, type Disk } from "@quorate/platform";
import type { AuditLog } from "../audit/audit-log.ts";
import { ClusterWait } from "./cluster-wait.ts";
import { answerProbesDuring } from "./process-resources.ts";
import { RunningServer, type ServeCallbacks } from "./running-server.ts";
import type { ServerHooks } from "./server-hooks.ts";

/**
 * Callbacks for the member's state. `opened` and `serving` are called again each time the member is reopened or
 * replaced.
 */
export interface ServerListener {
  /**
   * Called when the member is open. It now has files to flush, so the process should exit through
   * {@link SupervisedServer.stop}.
   */
  opened(): void;
  /** Called when the member is ready to serve clients. */
  serving(): void;
  /** Called when the running member has failed. The process must exit before it sends another response. */
  failed(error: Error): void;
}

/**
 * The reason why the process should exit. A failed start is not one of these reasons: {@link SupervisedServer.run}
 * rejects in that case.
 */
export type ServerExit = Extract<Exit, { kind: "stopped" | "removed" | "superseded" }>;

type ActionOf<Kind extends Action["kind"]> = Extract<Action, { kind: Kind }>;

const DONE: Outcome = { kind: "done" };
const DECLINED: Outcome = { kind: "declined" };

export class SupervisedServer implements Host {
  readonly disk: Disk = new NodeDisk();
  readonly #log: ZapLog;
  readonly #hooks: ServerHooks;
  readonly #listener: ServerListener;
  readonly #platform: Platform;
  readonly #supervisor: Supervisor;
  readonly #wait: ClusterWait;
  readonly #notice = new WaitNotice();
  /** The configuration. Once a member has been opened, it contains the bound ports. */
  #config: Config;
  /** The most recently opened server, or null before the first. */
  #server: RunningServer | null = null;
  /** Settles when the most recently opened server has stopped. Null until its shutdown begins. */
  #closed: Promise<void> | null = null;
  /** Null without --audit-log, and until the first member is opened. */
  #audit: AuditLog | null = null;
  #isExiting = false;

  constructor(config: Config, log: ZapLog, hooks: ServerHooks, listener: ServerListener) {
    this.#config = config;
    this.#log = log;
    const posting = (hook: ServerHooks["waiting"]) => (text: string) => {
      this.#post(text);
      hook?.(text);
    };
    this.#hooks = { ...hooks, waiting: posting(hooks.waiting), converting: posting(hooks.converting) };
    this.#listener = listener;
    const machine = { clock: new MachineClock(), timers: new MachineTimers(), random: new MachineRandom() };
    this.#platform = { ...machine, disk: this.disk, log: log.for("recovery"), raftLog: log };
    this.#wait = new ClusterWait(
      this.#platform,
      (text) => this.#hooks.waiting?.(text),
      (work) => this.#answeringProbes(work),
    );
    this.#supervisor = new Supervisor(this, admissionOf(config));
  }

  get paths(): Config {
    return this.#config;
  }

  get importsEtcd(): boolean {
    return this.#config.importsEtcd;
  }

  /** The most recently opened server. */
  get current(): RunningServer {
    assert(this.#server !== null, "a member has been opened");
    return this.#server;
  }

  /**
   * Runs the supervisor; call it once. Resolves when the process should exit. The caller then calls {@link stop} and
   * exits. Once `stop` has been called, the promise might never settle. Rejects with the cause if no member can be
   * started.
   */
  async run(): Promise<ServerExit> {
    const exit = await this.#supervisor.run().finally(() => {
      this.#notice.withdraw();
      return this.#wait.end();
    });
    if (exit.kind === "stopped" || exit.kind === "removed") return exit;
    if (exit.kind === "failed") throw exit.error;
    const { rejoinAdvice } = await import("../recovery/member-rejoin.ts");
    if (exit.kind === "superseded") return { ...exit, text: `${exit.text}; ${rejoinAdvice(this.#config, exit.kind)}` };
    const { error, cause } = exit;
    const advice = `${error.message}; ${rejoinAdvice(this.#config, cause)}`;
    throw Object.assign(new Error(error.message, { cause: error }), { advice });
  }

  /**
   * Like {@link RunningServer.stop}. It does not wait for a member that is still opening, which has nothing to flush.
   * For `isUrgent`, see {@link RunningServer.prepareStop}.
   */
  async stop(isUrgent: () => boolean = () => true): Promise<void> {
    this.#isExiting = true;
    this.#supervisor.stop();
    this.#notice.withdraw();
    await this.#wait.end();
    await this.#server?.prepareStop(isUrgent);
    await this.#close().finally(() => this.#audit?.close());
  }

  async perform(action: Exclude<Action, { kind: "exit" }>): Promise<Outcome> {
    const config = this.#config;
    const platform = this.#platform;
    // The files went while the member was closing for another reason. What is in their place now is not this process's.
    if (this.#server?.lostPath) throw new Error(`${this.#server.lostPath} was deleted, moved or replaced`);
    if (!["wait", "rejoin", "announce"].includes(action.kind)) {
      this.#post("it is starting, or repairing its files; its log output has the details");
      await this.#wait.end();
    }
    switch (action.kind) {
      case "serve":
        return this.#serve(action);
      case "repair":
        return this.#repair(action);
      case "rejoin":
        return this.#rejoin(action);
      case "switchCluster":
        return this.#switchCluster(action);
      case "announce": {
        const { announceDivergence } = await import("../recovery/member-rejoin.ts");
        await this.#wait.begin();
        return (await announceDivergence(config, action.isMerged, platform)) ? DONE : DECLINED;
      }
      case "wait":
        await this.#wait.pause(action);
        break;
      case "open":
        await this.#open();
        break;
      case "close":
        await this.#closeForSuccessor();
        break;
      case "adopt":
        await this.#adopt(action);
        break;
      case "resync":
        await this.#resync(action);
        break;
      case "convert":
      case "finishConversion":
        await this.#convert(action);
        break;
      case "finishRepair":
        await (await import("../recovery/database-repair.ts")).finishRepair(config, platform);
        break;
      case "follow":
        stageFollower(config.dataDirectory, action, platform);
        break;
      case "mark":
        writeMarker(config.dataDirectory, action.marker, action.text, platform);
        break;
      case "discard":
        rmSync(config.dataDirectory, { recursive: true, force: true });
        break;
      default:
        action satisfies never;
    }
    return DONE;
  }

  /** Tells `cluster status` why the member does not serve. */
  #post(why: string): void {
    const { listenClientUrls, name } = this.#config;
    if (!this.#isExiting) this.#notice.post(listenClientUrls[0]?.port ?? 0, `${name} does not serve clients: ${why}`);
  }

  async #open(): Promise<void> {
    const { audit, name } = this.#config;
    if (audit !== null && this.#audit === null) {
      // Imported lazily, so that a member without --audit-log runs none of its code.
      const { AuditLog } = await import("../audit/audit-log.ts");
      this.#audit = await AuditLog.open(audit, name, { ...this.#platform, log: this.#log.for("audit") });
    }
    this.#server = await RunningServer.open(this.#config, this.#log, this.#hooks, this.#audit);
    this.#config = this.#server.config;
    this.#closed = null;
    this.#listener.opened();
  }

  #serve({ repairDelayMs }: ActionOf<"serve">): Promise<Outcome> {
    const server = this.current;
    let hasServed = false;
    return new Promise((resolve, reject) => {
      const callbacks: ServeCallbacks = {
        // An error during startup rejects this promise, just as it rejects serve(). The listener is notified only of
        // errors that occur after the member has started serving.
        onFailure: (error) => (hasServed ? this.#listener.failed(error) : reject(error)),
        onInterrupted: (interruption) => resolve({ kind: "interrupted", interruption, hasServed }),
      };
      server.delayRepair(repairDelayMs);
      server.serve(callbacks).then((isServing) => {
        hasServed = isServing;
        if (!isServing) return;
        this.#notice.withdraw();
        this.#listener.serving();
      }, reject);
    });
  }

  #close(): Promise<void> {
    if (this.#server === null) return Promise.resolve();
    this.#closed ??= this.#server.stop();
    return this.#closed;
  }

  async #closeForSuccessor(): Promise<void> {
    await this.#close();
    // A member whose files are gone has no successor, and may not have finished closing.
    if (this.#server?.lostPath === null) this.#server.releaseState();
  }

  async #adopt({ staged }: ActionOf<"adopt">): Promise<void> {
    const config = this.#config;
    if (this.#server !== null) {
      this.#log.warn("a rescue or a restore has made a new cluster; this member starts again as one of that");
      // Drop the original join token, because the new cluster may have a different CA.
      this.#config = { ...config, builtInCa: config.builtInCa && { ...config.builtInCa, joinToken: null } };
    }
    if (staged === "rescued")
      await (await import("../recovery/obsolete-rescue-check.ts")).cancelRescueIfObsolete(config, this.#platform);
    await adoptStaged(config, this.#platform);
  }

  async #convert({ kind }: ActionOf<"convert" | "finishConversion">): Promise<void> {
    const config = this.#config;
    const log = this.#log.for("conversion");
    const { checkImport, finishInPlace, importInPlace } = await import(
      "@quorate/host/offline-tools/in-place-conversion"
    );
    if (kind === "convert") checkImport(config, log);
    else if (config.builtInCa !== null) return this.#answeringProbes(() => finishInPlace(config, log));
    const onProgress = (text: string): void => this.#hooks.converting?.(text);
    // Respond to health probes on the client port too during the conversion, because Kubernetes manifests written for
    // etcd may probe that port.
    const listenMetricsUrls = [...config.listenMetricsUrls, ...config.listenClientUrls, ...config.listenClientHttpUrls];
    await answerProbesDuring({ ...config, listenMetricsUrls }, this.#log, null, () =>
      kind === "convert" ? importInPlace(config, log, onProgress) : finishInPlace(config, log),
    );
  }

  async #repair({ error }: ActionOf<"repair">): Promise<Outcome> {
    const log = this.#log;
    if (error === null) log.warn("this member is stopping briefly to fetch an intact database from a peer");
    else if (error instanceof MemberHalted) log.warn("this member cannot continue with its database", { error });
    else this.#platform.log.error("the database is corrupt", { error });
    const { repairDatabase } = await import("../recovery/database-repair.ts");
    const repair = (): Promise<boolean> => repairDatabase(this.#config, this.#platform, { canRun: error === null });
    const isRepaired = await this.#answeringProbes(repair);
    return isRepaired ? DONE : DECLINED;
  }

  #answeringProbes<T>(work: () => Promise<T>): Promise<T> {
    return this.#server?.answeringProbes(work) ?? answerProbesDuring(this.#config, this.#log, null, work);
  }

  async #rejoin({ cause, error }: ActionOf<"rejoin">): Promise<Outcome> {
    const { log } = this.#platform;
    const { rejoin } = await import("../recovery/member-rejoin.ts");
    // With a join secret the process waits to rejoin its cluster instead of exiting with the error, so log the error
    // now.
    if (error !== null && this.#config.builtInCa?.autoBootstrap) {
      const text = `this member was ${cause}, and is waiting to rejoin; if no cluster is left, "quorate cluster rescue" or "restore" makes one`;
      log.warn(text, { error });
    }
    // Respond to health probes during the rejoin, because contacting the peers might take a long time. Do not do so
    // here if the member has a join secret: the code that waits for a join token then opens its own listeners.
    await (error === null || this.#config.builtInCa?.autoBootstrap ? this.#wait.end() : this.#wait.begin());
    const admitted = await rejoin(this.#config, cause, this.#platform, () => this.#closeForSuccessor());
    if (admitted === null) return DECLINED;
    if (admitted === "leaderless") return { kind: admitted };
    if (error !== null) log.warn("this member gets its data from the others", { error });
    this.#config = admitted;
    return DONE;
  }

  async #switchCluster({ error }: ActionOf<"switchCluster">): Promise<Outcome> {
    const { switchAsRequested, switchAtStart } = await import("../recovery/cluster-switch.ts");
    const admitted = await (error === null
      ? this.#answeringProbes(() => switchAsRequested(this.#config, this.#platform))
      : switchAtStart(this.#config, error, this.#platform));
    if (admitted === null) return DECLINED;
    this.#config = admitted;
    return DONE;
  }

  async #resync(action: ActionOf<"resync">): Promise<void> {
    const { quarantineForResync } = await import("../observer/resync.ts");
    const resync = (): Promise<void> => quarantineForResync(this.#config, action, this.#platform);
    await (this.#server?.answeringProbes(resync) ?? resync());
  }
}

function admissionOf({ builtInCa }: Config): Admission {
  if (builtInCa?.autoBootstrap) return "secret";
  return builtInCa?.joinToken ? "token" : "flags";
}

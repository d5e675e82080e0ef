/**
 * Executes the actions of the production Supervisor (the state machine that opens, repairs and closes a member) for one
 * simulated process, from start to exit. server/src/process/supervised-server.ts does the same for a real process.
 *
 * A SimProcess object lasts only until the member is closed, so each reopening of the member uses a new one. Once a
 * fault has terminated the current SimProcess, no action's promise settles, and the supervisor never runs again.
 */
import {
  type Action,
  type Admission,
  adopt,
  beginConversion,
  buildFollower,
  commitConversion,
  type Files,
  finishConversion,
  type Host,
  type Interruption,
  inspect,
  interruptionOf,
  type MemberPaths,
  type Outcome,
  observerFilePath,
  quarantine,
  type RejoinCause,
  RepairMonitor,
  recallCorruption,
  removeMarker,
  Supervisor,
  stage,
  writeMarker,
} from "@quorate/lifecycle";
import { type ReadmissionHost, readmit } from "@quorate/lifecycle/repair/readmission";
import { corruptionMessage } from "@quorate/member";
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import { type Disk, silentLog, sleep, throwIfBroken } from "@quorate/platform";
import { filesOn, makeDurably, writeFile } from "../recovery/file-operations.ts";
import { type NodeHost, type Repairs, type SimNode, type SimNodeListener, SNAPSHOT_DIRECTORY } from "./node.ts";
import type { SimProcess } from "./process.ts";

/**
 * The extra dependencies that a simulated process needs if its machine can become a different member or join a
 * different cluster (lifecycle/machine.ts).
 */
export interface HostEnvironment {
  readonly admission: Admission;
  /**
   * Writes a member's files into a directory. It stands in for the real server's conversion of etcd's data files. Null
   * unless --import-etcd is set.
   */
  readonly buildFromEtcd: ((directory: string) => void) | null;
  /** Runs file operations. The process may crash before any of their disk calls, which then throw ProcessEnded. */
  onFiles(work: (files: Files) => void): void;
  /** The operations through which the machine obtains a join token. */
  readonly readmission: Omit<ReadmissionHost, "close" | "quarantine">;
  /**
   * Consumes the operator's pending request to switch this machine to another cluster. Returns null if the request is
   * rejected. Otherwise returns a function to call once the member's old files have been moved aside.
   */
  switchCluster(): (() => void) | null;
  /**
   * Tells the other members that this member's history has diverged from theirs. Resolves with whether the cluster
   * still lists this member.
   */
  announce(isMerged: boolean): Promise<boolean>;
}

export const DATA = "/data";
const CHECK_EVERY_MS = 500;
const NOT_OPENED = ["conversionUnfinished", "staged", "diverged", "superseded", "rolledBack", "repairUnfinished"];
const DONE: Outcome = { kind: "done" };
const DECLINED: Outcome = { kind: "declined" };

export class SimHost implements Host, NodeHost {
  isInterrupted = false;
  readonly #node: SimNode;
  readonly #listener: SimNodeListener;
  readonly #repairs: Repairs;
  readonly #environment: HostEnvironment;
  readonly #supervisor: Supervisor;
  #process: SimProcess;
  /** The state of the "serve" action, or null if another action is in progress. */
  #serving: { readonly monitor: RepairMonitor; readonly end: (outcome: Outcome) => void; isChecking: boolean } | null =
    null;
  /** Completes the "close" action immediately. Null unless that action is in progress. */
  #abortClose: (() => void) | null = null;
  /**
   * True if the member has failed or could not be opened. Such a member writes nothing more, so closing it only has to
   * release its files.
   */
  #hasFailed = false;

  constructor(
    node: SimNode,
    listener: SimNodeListener,
    repairs: Repairs,
    environment: HostEnvironment = fixedIdentity(node),
  ) {
    this.#environment = environment;
    this.#supervisor = new Supervisor(this, environment.admission);
    this.#node = node;
    this.#listener = listener;
    this.#repairs = repairs;
    this.#process = node.process;
  }

  get disk(): Disk {
    return this.#node.disk;
  }

  get importsEtcd(): boolean {
    return this.#environment.buildFromEtcd !== null;
  }

  get paths(): MemberPaths {
    return { dataDirectory: DATA, walDirectory: this.#node.machine.settings.walDirectory };
  }

  run(): void {
    const node = this.#node;
    this.#process = node.process;
    if (node.isObserver && !node.disk.exists(observerFilePath(DATA)))
      writeFile(node.disk, observerFilePath(DATA), new Uint8Array(0));
    this.#watch(this.#supervisor.run().then((exit) => this.#listener.exited(node, exit)));
  }

  stop(): void {
    this.#supervisor.stop();
  }

  poll(): void {
    const node = this.#node;
    const { isRemoved, failure } = node.machine;
    if (isRemoved) return this.#endServing({ kind: "removed" });
    if (failure !== null) {
      this.#listener.failed(node, "members do not fail without an injected fault", failure);
      this.#hasFailed = true;
      const interruption = interruptionOf(failure, node.isObserver);
      if (interruption === null) this.#listener.exited(node, { kind: "failed", error: failure });
      else this.#endServing(interruption);
      return;
    }
    const serving = this.#serving;
    // Start the periodic repair check only for a member with a corrupt database. A timer for every member would slow
    // down all runs.
    if (serving === null || serving.isChecking || node.member.state.corruption.text === null) return;
    serving.isChecking = true;
    this.#process.after(CHECK_EVERY_MS, () => {
      serving.isChecking = false;
      this.#listener.sim.time.wantMicrotasks();
      if (this.#serving === serving) this.#watch(serving.monitor.check());
    });
  }

  interrupt(interruption: Interruption): boolean {
    if (this.#serving === null || this.#node.state !== "up" || this.#process.isEnded) return false;
    this.#endServing(interruption);
    return true;
  }

  async perform(action: Exclude<Action, { kind: "exit" }>): Promise<Outcome> {
    const { time, trace, coverage } = this.#listener.sim;
    this.isInterrupted = false;
    if (action.kind !== "open" && action.kind !== "serve") {
      trace.line(this.#node.name, () => `supervisor action: ${action.kind}`);
      coverage.reach(`a supervisor asks for ${action.kind}`);
    }
    time.wantMicrotasks();
    const outcome = await this.#execute(action).catch((error: Error) => this.#failed(action, error));
    time.wantMicrotasks();
    return this.#process.isEnded ? new Promise(() => {}) : outcome;
  }

  async #execute(action: Exclude<Action, { kind: "exit" }>): Promise<Outcome> {
    const node = this.#node;
    const { paths } = this;
    const environment = this.#environment;
    switch (action.kind) {
      case "open":
        await this.#open();
        return DONE;
      case "serve":
        return this.#serve(action.repairDelayMs);
      case "close":
        await this.#close();
        return DONE;
      case "repair":
        if (this.#hasFailed) this.#release();
        return (await this.#repairs.repair(node, { canRun: action.error === null })) ? DONE : DECLINED;
      case "finishRepair":
        await this.#repairs.repair(node, null);
        return DONE;
      case "mark":
        environment.onFiles((files) => writeMarker(DATA, action.marker, action.text, files));
        return DONE;
      case "rejoin":
        return this.#rejoin(action.cause);
      case "announce":
        return (await environment.announce(action.isMerged)) ? DONE : DECLINED;
      case "wait":
        if (this.#hasFailed) this.#release();
        await sleep(this.#process, action.delayMs);
        return DONE;
      case "resync":
        environment.onFiles((files) => quarantine(paths, `observer-${action.cause}`, files));
        makeDurably(node.disk, SNAPSHOT_DIRECTORY);
        return DONE;
      case "follow": {
        const platform = node.machine.platformOf({ clock: this.#process, timers: this.#process });
        environment.onFiles((files) => stage(buildFollower(DATA, action, files, platform), DATA, "following", files));
        return DONE;
      }
      case "adopt":
        environment.onFiles((files) => {
          files.makeDurably(MEMBER_DIRECTORY);
          adopt(paths, action.staged, files);
        });
        return DONE;
      case "convert":
        environment.onFiles((files) => {
          environment.buildFromEtcd!(beginConversion(paths, files));
          commitConversion(paths, "etcd", files, () => {});
          finishConversion(paths, files);
        });
        return DONE;
      case "finishConversion":
        environment.onFiles((files) => finishConversion(paths, files));
        return DONE;
      case "switchCluster": {
        const enter = environment.switchCluster();
        if (enter === null) return DECLINED;
        environment.onFiles((files) => quarantine(paths, "split", files));
        enter();
        return DONE;
      }
      case "discard":
        throw new Error(`no simulated fault gives a reason for the action ${action.kind}`);
    }
  }

  async #rejoin(cause: RejoinCause): Promise<Outcome> {
    if (this.#hasFailed) this.#release();
    const outcome = await readmit(cause, {
      ...this.#environment.readmission,
      close: async () => void (this.#node.state === "up" && (await this.#close())),
      quarantine: async () => this.#environment.onFiles((files) => quarantine(this.paths, cause, files)),
    });
    return { kind: outcome === "admitted" ? "done" : outcome };
  }

  /**
   * Reports that an action has failed. The report runs as an event of the simulated process. A failed repair has the
   * outcome "declined", as in the real server.
   */
  #failed({ kind }: Action, error: Error): Promise<Outcome> {
    const process = this.#process;
    return new Promise((resolve) => {
      process.deliver(() => {
        const rule = kind === "close" ? "members stop cleanly" : "members restart from their stored data";
        this.#listener.failed(this.#node, rule, error);
        throwIfBroken(error);
        this.#hasFailed = true;
        this.#listener.sim.time.wantMicrotasks();
        resolve(kind === "repair" ? DECLINED : { kind: "failed", error });
      });
    });
  }

  async #open(): Promise<void> {
    const node = this.#node;
    if (this.#hasFailed) this.#release();
    const process = this.#process;
    const { kind } = node.diskCalls.unwatched(() => inspect(this.disk, this.paths));
    if (NOT_OPENED.includes(kind)) {
      const rule = "no member is opened on files that are barred or half replaced";
      throw this.#listener.sim.verdict.violate("nothing-lost", rule, `${node.name}: ${kind}`);
    }
    // Write marker files, such as the file that records corruption, only while the member is open. A checker might also
    // find corruption while it reads a closed member's database, and no marker must be written in that case.
    const whileOpen = (work: (platform: MarkerDeps) => void): void => void (process.isEnded || this.#onMarkers(work));
    await node.open({
      corruptionFound: (error) =>
        whileOpen((platform) => writeMarker(DATA, "corrupt", corruptionMessage(error), platform)),
      corruptionCleared: () => whileOpen((platform) => removeMarker(DATA, "corrupt", platform)),
    });
    this.#listener.sim.time.wantMicrotasks();
    if (!process.isEnded) recallCorruption(node.member, DATA, node.disk);
  }

  #serve(repairDelayMs: number): Promise<Outcome> {
    const node = this.#node;
    const monitor = new RepairMonitor({
      member: node.member,
      askForOffer: ({ id }, leastIndex) => this.#repairs.offer(node, id, leastIndex),
      offered: () => void (this.#serving?.monitor === monitor && this.interrupt({ kind: "repairOffered" })),
    });
    monitor.backOff(repairDelayMs);
    if (repairDelayMs > 0) this.#listener.sim.count("repairBackoffs");
    return new Promise((end) => {
      this.#serving = { monitor, end, isChecking: false };
    });
  }

  #endServing(interruption: Interruption): void {
    this.isInterrupted = true;
    this.#listener.sim.time.wantMicrotasks();
    this.#abortClose?.();
    this.#serving?.end({ kind: "interrupted", interruption, hasServed: this.#node.machine.isReady });
    this.#serving = null;
  }

  async #close(): Promise<void> {
    const { time } = this.#listener.sim;
    if (!this.#hasFailed) {
      const error = await new Promise<Error | null>((resolve) => {
        this.#abortClose = () => resolve(null);
        this.#node.close((error) => {
          time.wantMicrotasks();
          resolve(error);
        });
      });
      this.#abortClose = null;
      if (error !== null) throw error;
    }
    this.#release();
  }

  #release(): void {
    if (this.#process.isEnded) return;
    this.#hasFailed = false;
    this.#node.release();
    this.#process = this.#node.process;
  }

  /**
   * Updates the member's marker files, such as the one that records corruption, with fault injection turned off. This
   * may run inside a checker's callback, where the simulated process must not crash.
   */
  #onMarkers(work: (platform: MarkerDeps) => void): void {
    this.#node.diskCalls.unwatched(() => work({ disk: this.disk, log: silentLog }));
  }

  #watch(work: Promise<void>): void {
    const { verdict } = this.#listener.sim;
    work.catch((cause: unknown) => {
      if (verdict.violation !== null) return;
      verdict.violate("no-failure", "a supervisor keeps its invariants", `${this.#node.name}: ${cause}`, { cause });
    });
  }
}

/**
 * Returns the environment of a machine whose identity never changes. The operator gives each new member a new machine,
 * so no cluster expects a new member at this address. No faults are injected into these file operations.
 */
function fixedIdentity(node: SimNode): HostEnvironment {
  return {
    admission: "flags",
    buildFromEtcd: null,
    switchCluster: () => null,
    onFiles: (work) => node.diskCalls.unwatched(() => work(filesOn(node.disk))),
    readmission: {
      mode: "flags",
      isAwaited: async () => false,
      issueToken: async () => "never",
      hasUnusedToken: () => false,
      redeemToken: async () => false,
    },
    announce: () => Promise.reject(new Error("no fault of this run loses committed entries")),
  };
}

type MarkerDeps = Parameters<typeof writeMarker>[3];

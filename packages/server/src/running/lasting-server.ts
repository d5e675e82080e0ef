/**
 * The member of one data directory, for as long as its process or thread lives. Mostly that is one {@link RunningServer}. But a rescue, a
 * restore or damaged files put another member in its place (recovery/), which is opened here without anybody having to start it.
 *
 *   ┌▶ a successor takes over ─▶ open ─▶ serve ─┬─ a successor waits, or a new cluster expects this member ─▶ stop ─┐
 *   │     damaged database: mend ◀────┤         ├─ its database is damaged, and another can be had ─▶ stop ─▶ mend ─┤
 *   │     files of no use: come back ◀┘         └─ a new cluster goes on without it: `onSuperseded`                 │
 *   └───────────────────────────────────────────────────────────────────────────────────────────────────────────────┘
 *
 * An observer has nothing that the members lack. Whatever is wrong with its data, it puts that aside and begins anew.
 */
import { existsSync, readFileSync, rmSync } from "node:fs";
import { BootstrapError, isDatabaseDamage, isMendingUnfinished, type World } from "@quorate/member";
import { Wal } from "@quorate/wal";
import { throwIfBroken } from "@quorate/world";
import type { RemovedNewcomer } from "../authority/reception-caller.ts";
import { sleep } from "../bootstrap/discovery-world.ts";
import type { Config } from "../config/config.ts";
import type { ZapLog } from "../log/zap-log.ts";
import { hasObserverNote } from "../observing/note.ts";
import { isDamage } from "../opening/data-directory.ts";
import { holdDatabase } from "../opening/database-directories.ts";
import type { Trouble } from "../recovery/comeback.ts";
import { buildFollower, markPath, offer, successorIn, takeOver, writeMark } from "../recovery/directories.ts";
import type { Obsolete, Replacement } from "../recovery/watch.ts";
import { MachineClock, MachineTimers } from "../world/clock.ts";
import { NodeDisk } from "../world/disk.ts";
import { MachineRandom } from "../world/random.ts";
import type { ServerHooks } from "./hooks.ts";
import { RunningServer } from "./running-server.ts";

/** After a mending that has failed, the member runs this long before it stops for the next: twice as long each time, up to a limit. */
const MEND_PAUSE_FIRST_MS = 5000;
const MEND_PAUSE_LAST_MS = 60 * 60 * 1000;

export class LastingServer {
  /** These three are called as those of {@link RunningServer} are. */
  onFailure: (error: Error) => void = () => {};
  onRemoved: () => void = () => {};
  onWaiting: (text: string) => void = () => {};
  /** Called, with sentences for people, when another cluster has taken the place of this member's; the process should end. */
  onSuperseded: (text: string) => void = () => {};
  readonly #log: ZapLog;
  readonly #hooks: ServerHooks;
  #current: RunningServer;
  /** Settles when the next server is the current one, or there will be none; null while no change is under way. */
  #reopening: Promise<void> | null = null;
  /** Null until the current one is told to stop. */
  #stopped: Promise<void> | null = null;
  #hasServed = false;
  #isStopping = false;
  #mendPauseMs = 0;

  /** Rejects with the reason if the start is refused. */
  static async open(config: Config, log: ZapLog, hooks: ServerHooks = {}): Promise<LastingServer> {
    return new LastingServer(await openUsable(config, log, hooks), log, hooks);
  }

  private constructor(first: RunningServer, log: ZapLog, hooks: ServerHooks) {
    this.#log = log;
    this.#hooks = hooks;
    this.#current = this.#listenTo(first);
  }

  get current(): RunningServer {
    return this.#current;
  }

  /** As {@link RunningServer.serve}. */
  async serve(): Promise<boolean> {
    for (;;) {
      const server = this.#current;
      const serves = await server.serve();
      await this.#reopening;
      if (this.#isStopping) return false;
      if (server !== this.#current) continue;
      this.#hasServed ||= serves;
      return serves;
    }
  }

  /**
   * As {@link RunningServer.stop}. The next one is not waited for: while it is being opened it has nothing to put in order.
   * `isUrgent`: see {@link RunningServer.prepareStop}.
   */
  async stop(isUrgent: () => boolean = () => true): Promise<void> {
    this.#isStopping = true;
    await this.#current.prepareStop(isUrgent);
    return this.#stopCurrent();
  }

  #stopCurrent(): Promise<void> {
    this.#stopped ??= this.#current.stop();
    return this.#stopped;
  }

  #listenTo(server: RunningServer): RunningServer {
    server.onFailure = (error) => this.onFailure(error);
    server.onWaiting = (text) => this.onWaiting(text);
    server.onRemoved = () => this.#leftOut("removed", "", () => this.onRemoved());
    server.onReplaced = (replacement) => void this.#replaced(replacement);
    return server;
  }

  async #replaced(replacement: Replacement): Promise<void> {
    if (replacement.kind === "superseded" && replacement.memberId === null) {
      const { by, atMs, peerUrl } = replacement;
      const why = `the cluster was ${by === "rescue" ? "rescued" : "restored"} at ${new Date(atMs).toISOString()}`;
      if (hasObserverNote(this.#current.config.dataDirectory))
        return this.#replaced({ kind: "obsolete", reason: "superseded", why });
      const text =
        `${why}, as ${peerUrl} says, and goes on without this member. ` +
        "Keep its data directory, which may have writes that the cluster lacks";
      return this.#leftOut("superseded", text, async () => {
        const { comebackAdvice } = await import("../recovery/comeback.ts");
        this.onSuperseded(`${text}; ${comebackAdvice(this.#current.config, "superseded")}`);
      });
    }
    const isServeWaiting = !this.#hasServed;
    this.#hasServed = false;
    const { kind } = replacement;
    this.#reopening =
      kind === "obsolete"
        ? this.#beginAnew(replacement)
        : kind === "mendable" || kind === "halted"
          ? this.#mend(kind === "halted" ? replacement.error : null)
          : this.#reopen(replacement);
    if (isServeWaiting) return;
    try {
      await this.#reopening;
      if (!this.#isStopping) await this.serve();
    } catch (error) {
      throwIfBroken(error);
      const { advice } = error as { advice?: string };
      this.onFailure(advice === undefined ? (error as Error) : new Error(advice, { cause: error }));
    }
  }

  /** `halt`: why the member cannot go on as it is; null if it can. */
  async #mend(halt: Error | null): Promise<void> {
    const { config, world } = this.#current;
    if (halt === null) this.#log.warn("this member stops for a moment, to get a whole database from another one");
    else this.#log.warn("this member cannot go on with its database", { error: halt });
    await this.#stopCurrent();
    const { mend } = await import("../recovery/mending.ts");
    const mending = (): Promise<boolean> => mend(config, worldOf(this.#log), { canRun: halt === null });
    const isMended = !this.#isStopping && (await this.#current.answeringProbes(mending));
    if (this.#isStopping) return;
    const pauseMs = Math.min(Math.max(2 * this.#mendPauseMs, MEND_PAUSE_FIRST_MS), MEND_PAUSE_LAST_MS);
    this.#mendPauseMs = isMended ? 0 : pauseMs;
    const next = await openUsable(config, this.#log, this.#hooks, isMended ? {} : { halt });
    next.mendsFromMs = world.clock.monotonicMs() + this.#mendPauseMs;
    this.#goOnWith(next);
  }

  async #beginAnew(obsolete: Obsolete): Promise<void> {
    const { config, world } = this.#current;
    // The error is found in the middle of the member's work, which has to end first.
    await sleep(world.timers, 0);
    await this.#stopCurrent();
    const { beginAnew } = await import("../observing/fresh-start.ts");
    await this.#current.answeringProbes(() => beginAnew(config, obsolete, worldOf(this.#log)));
    if (!this.#isStopping) this.#goOnWith(await openUsable(config, this.#log, this.#hooks));
  }

  async #reopen(replacement: Replacement): Promise<void> {
    const { config, world } = this.#current;
    this.#log.warn("a rescue or a restore has made a new cluster; this member starts again as one of that");
    await this.#stopCurrent();
    if (replacement.kind === "superseded") {
      const ids = { clusterId: BigInt(`0x${replacement.clusterId}`), memberId: BigInt(`0x${replacement.memberId}`) };
      offer(buildFollower(config.dataDirectory, ids, world), config.dataDirectory, "following", world);
    }
    // The new cluster may have another authority than the invitation by which this machine once came.
    const authority = config.authority && { ...config.authority, invitation: null };
    if (!this.#isStopping) this.#goOnWith(await openUsable({ ...config, authority }, this.#log, this.#hooks));
  }

  /** Calls `end`, unless the member hears it at its start, and was started in order to come back. */
  #leftOut(trouble: "superseded" | "removed", text: string, end: () => void): void {
    const { config, world } = this.#current;
    writeMark(config.dataDirectory, trouble, text, world.log);
    if (this.#hasServed || this.#isStopping) return end();
    this.#reopening = import("../recovery/comeback.ts").then(async ({ comeBack }) => {
      const anew = await comeBack(config, trouble, world, () => this.#stopCurrent());
      if (anew === null) end();
      else if (!this.#isStopping) this.#goOnWith(await RunningServer.open(anew, this.#log, this.#hooks));
    });
  }

  #goOnWith(next: RunningServer): void {
    this.#current = this.#listenTo(next);
    this.#stopped = null;
    this.#reopening = null;
  }
}

function worldOf(log: ZapLog): World {
  return {
    disk: new NodeDisk(),
    clock: new MachineClock(),
    timers: new MachineTimers(),
    random: new MachineRandom(),
    log: log.for("recovery"),
    raftLog: log,
  };
}

interface Damaged {
  /** The member has halted for this reason, and could not be mended. Default null. */
  readonly halt?: Error | null;
  /** Mending has been tried, and is not tried again. Default false. */
  readonly wasMended?: boolean;
}

/** Opens the member that the directory has, or the one that takes its place. */
async function openUsable(
  config: Config,
  log: ZapLog,
  hooks: ServerHooks,
  { halt = null, wasMended = false }: Damaged = {},
): Promise<RunningServer> {
  const world = worldOf(log);
  if (successorIn(config.dataDirectory) === "rescued") {
    const { callOffIfObsolete } = await import("../recovery/late-rescue.ts");
    await callOffIfObsolete(config, world);
  }
  await takeOver(config, world);
  /** Without `problem` the member starts as it is, if there is no way back. */
  const comingBack = async (trouble: Trouble, problem: Error | null): Promise<RunningServer> => {
    if (hasObserverNote(config.dataDirectory)) {
      const { beginAnew } = await import("../observing/fresh-start.ts");
      await beginAnew(config, { reason: trouble, why: problem?.message ?? "it was removed from the cluster" }, world);
      return RunningServer.open(config, log, hooks);
    }
    const { comeBack, comebackAdvice } = await import("../recovery/comeback.ts");
    // With a secret the machine waits for its cluster instead of ending, so this is the time to tell.
    if (problem !== null && config.authority?.gathering) {
      world.log.warn(
        `this member was ${trouble}, and waits to be let in anew; if no cluster is left, "quorate cluster rescue" or "restore" makes one`,
        { error: problem },
      );
    }
    const anew = await comeBack(config, trouble, world);
    if (anew === null && problem !== null) {
      const advice = `${problem.message}; ${comebackAdvice(config, trouble)}`;
      throw new BootstrapError(problem.message, { cause: problem, advice });
    }
    if (problem !== null) world.log.warn("this member gets its data from the others", { error: problem });
    return RunningServer.open(anew ?? config, log, hooks);
  };
  const superseded = markPath(config.dataDirectory, "superseded");
  if (existsSync(superseded)) return comingBack("superseded", new Error(readFileSync(superseded, "utf8")));
  if (existsSync(markPath(config.dataDirectory, "removed"))) return comingBack("removed", null);
  const forgetful = markPath(config.dataDirectory, "forgetful");
  // Its vote could make a leader of a member that lacks acknowledged writes as well.
  if (existsSync(forgetful)) {
    const text = `this member's log lacks entries that it had confirmed, as an old copy does (only if all members were put back, delete ${forgetful})`;
    return comingBack("damaged", new Error(text));
  }
  if (halt !== null) return comingBack("damaged", halt);
  const hasLog = (): boolean => Wal.exists({ disk: world.disk, directory: config.walDirectory });
  if (hasObserverNote(config.dataDirectory) && !hasLog() && holdDatabase(`${config.dataDirectory}/member`)) {
    return comingBack("damaged", new Error("it has a database but no log"));
  }
  const isFirstStart = !existsSync(config.dataDirectory);
  try {
    if (isMendingUnfinished(world.disk, `${config.dataDirectory}/member`)) {
      const { finishMending } = await import("../recovery/mending.ts");
      await finishMending(config, world);
    }
    return await RunningServer.open(config, log, hooks);
  } catch (error) {
    const hasBegun = error instanceof BootstrapError && hasLog();
    // It was removed before it had any data, which another invitation mends.
    if ((error as Partial<RemovedNewcomer>).wasRemoved && (hasBegun || config.authority?.gathering))
      return comingBack("removed", null);
    // A machine whose invitation is refused keeps no key and no code, by which a later start would try again.
    const isRefused = error instanceof BootstrapError && config.authority?.invitation && !config.authority.gathering;
    if (isRefused && isFirstStart && !hasBegun) rmSync(config.dataDirectory, { recursive: true, force: true });
    if (!isDamage(error)) throw error;
    if (isDatabaseDamage(error) && !wasMended && !hasObserverNote(config.dataDirectory)) {
      world.log.error("the database is damaged", { error });
      const { mend } = await import("../recovery/mending.ts");
      const isMended = await RunningServer.answeringProbes(config, log, () => mend(config, world, { canRun: false }));
      if (isMended) return openUsable(config, log, hooks, { wasMended: true });
    }
    return comingBack("damaged", error);
  }
}

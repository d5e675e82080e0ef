/**
 * Runs a cluster on this machine under one command: starts the members, prints what happens to them, and stops them all.
 *
 *   starting ──all ready──▶ running ──signal──▶ stopping ──▶ over
 *      └─a member ends, or a signal──────────────▲
 *
 * If a member ends during the start, the command ends, because a wrong flag, port or directory will not mend itself. But a cluster
 * that has formed before goes on while a majority is left, because only a running cluster can replace a member. If a member ends
 * later, that is reported, and it is started again only with --restart or by `quorate cluster start`: a user who kills a member
 * wants to see what the others do.
 *
 * Observers are started when the members are ready. They end and come back as members do, and count for nothing.
 *
 * Other commands add and remove members through the cluster's API. This one asks for the cluster's list whenever that may have
 * happened, and makes its processes and its plan agree with it (member-slots.ts), so nothing depends on those commands coming to their end.
 */

import { PER_MEMBER_FLAGS } from "@quorate/local-cluster/member-flags";
import { isServing, type ListedMember, membersAt } from "@quorate/local-cluster/member-probes";
import { type MemberExit, MemberProcess, STOP_TIMEOUT_MS } from "@quorate/local-cluster/member-process";
import { Backoff, throwIfBroken } from "@quorate/platform";
import { ignoresHangup } from "../../launcher-environment.ts";
import { shownDirectory as shown } from "../suggested-commands.ts";
import {
  type ClusterConfig,
  clientUrl,
  endpointsOf,
  flagsOf,
  hasData,
  MEMBERS_MAX,
  type MemberConfig,
  observerFlagsOf,
  peerUrl,
  writeClusterConfig,
} from "./cluster-config.ts";
import { type ControlHandler, ControlServer, type Outcome } from "./control-api.ts";
import { MemberLogFilter } from "./member-log-filter.ts";
import { listedAt, quarantine, slotsOf, withMember, withVacancy } from "./member-slots.ts";

export interface ClusterSupervisorOptions {
  readonly config: ClusterConfig;
  readonly directory: string;
  /** The directory as the user would type it. */
  readonly shownDirectory: string;
  /** What the user has to type for a command about this cluster: `quorate cluster start m2`. */
  commandFor(words: string): string;
  readonly program: string;
  /** Arguments before the member's flags. */
  readonly programArgs: readonly string[];
  /** The user's flags for every member, after its own. */
  readonly serveFlags: readonly string[];
  readonly restarts: boolean;
  readonly isVerbose: boolean;
}

/** For this long a repeated signal is the same one: npm hands on the Ctrl-C that the terminal has sent to all its processes. */
const SAME_SIGNAL_MS = 1000;
const HEALTH_EVERY_MS = 100;
/** An alarm is the cluster's trouble, and mending it may take the commands that need this one. */
const DESPITE_ALARMS = "?exclude=NOSPACE&exclude=CORRUPT";
const STILL_WAITING_EVERY_MS = 10_000;
const RESTART_BACKOFF = new Backoff({ minMs: 1000, maxMs: 30_000 });
/** After a member has run for this long, the delay before its next restart begins anew at the least one. */
const BACKOFF_RESET_MS = 10_000;
const COLORS = [36, 33, 35, 32, 34, 31, 96] as const;

interface Member {
  readonly config: MemberConfig;
  readonly prefix: string;
  readonly lines: MemberLogFilter;
  process: MemberProcess;
  startedMs: number;
  restartCount: number;
  isReady: boolean;
  /** It was stopped by name. */
  isStoppedByUser: boolean;
  /** The cluster has removed it. */
  isRemoved: boolean;
}

export class ClusterSupervisor implements ControlHandler {
  readonly #options: ClusterSupervisorOptions;
  #config: ClusterConfig;
  #members: Member[];
  readonly #observers: readonly Member[];
  /** Settles when the last change of the plan that was asked for is made. */
  #changing: Promise<unknown> = Promise.resolve();
  #control: ControlServer | null = null;
  /** Resolves when the command that has asked for the cluster's end has its answer. This one ends only then. */
  #controlClosed: Promise<void> = Promise.resolve();
  readonly #startedMs = performance.now();
  #state: "starting" | "running" | "stopping" = "starting";
  #signaledMs = 0;
  #exitCode = 0;
  #finish!: () => void;
  readonly #finished = new Promise<void>((resolve) => {
    this.#finish = resolve;
  });

  constructor(options: ClusterSupervisorOptions) {
    this.#options = options;
    this.#config = options.config;
    this.#members = options.config.members.map(memberOf);
    this.#observers = (options.config.observers ?? []).map((config, i) => memberOf(config, this.#members.length + i));
  }

  /** Resolves with the exit code when every member has ended. */
  async run(): Promise<number> {
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
      if (signal !== "SIGHUP" || !ignoresHangup) process.on(signal, () => this.#onSignal(signal));
    }
    // The reader of our output is gone (`| head`, a closed terminal), so nobody needs the cluster any more.
    process.stdout.on("error", () => this.#stop());
    const { config, shownDirectory, serveFlags } = this.#options;
    const extra = serveFlags.length === 0 ? "" : ` with ${serveFlags.join(" ")}`;
    this.#print(
      `${config.hasFormed ? "restarting" : "starting"} ${count(this.#members.length)} in ${shownDirectory}${extra}`,
    );
    for (const member of this.#members) {
      if (this.#isLost(member)) this.#printFor(member, this.#lostText(member));
      else void this.#start(member);
    }
    this.#printWhileWaiting();
    await this.#finished;
    await this.#controlClosed;
    return this.#exitCode;
  }

  exitedMembers(): readonly string[] {
    return this.#all.filter((member) => member.process.hasExited).map((member) => member.config.name);
  }

  async restartMembers(names: readonly string[]): Promise<readonly Outcome[]> {
    const asked = this.#all.filter(({ config }) => names.includes(config.name));
    // All are started before the first is waited for, because they may need each other for a majority.
    const starts = asked.map((member) => {
      if (this.#state !== "running" || !member.process.hasExited || this.#isLost(member)) return null;
      this.#printFor(member, "is started again");
      return this.#start(member);
    });
    return Promise.all(asked.map((member, i) => this.#outcomeOf(member, starts[i]!)));
  }

  /** A member that was stopped by name stays away until it is started by name, also with --restart. */
  async stopMembers(names: readonly string[]): Promise<readonly Outcome[]> {
    const isAll = names.length === 0;
    const asked = this.#all.filter(({ config }) => isAll || names.includes(config.name));
    if (isAll) {
      this.#print("quorate cluster stop: stopping all members");
      this.#stop();
    }
    return Promise.all(
      asked.map(async (member) => {
        const { name } = member.config;
        if (!isAll && member.process.hasExited) return { name, isDone: true, text: "has already exited" };
        member.isStoppedByUser = true;
        await (isAll ? member.process.ended() : this.#stopOne(member));
        return { name, isDone: true, text: "has stopped" };
      }),
    );
  }

  reserve(slot: MemberConfig): Promise<Outcome> {
    const { name } = slot;
    return this.#serialize(async () => {
      const member = this.#config.members.find((each) => each.name === name);
      if (member === undefined) {
        // A directory of this name is not the new member's, whoever has put it there.
        quarantine(this.#options.directory, name);
        this.#saveConfig(withVacancy(this.#config, slot));
      }
      const isDone = member === undefined || member.peerPort === slot.peerPort;
      return { name, isDone, text: isDone ? "is expected" : "was added by another command meanwhile" };
    });
  }

  admit(name: string): Promise<Outcome> {
    return this.#serialize(async () => {
      const listed = await this.#reconcile();
      const slot = slotsOf(this.#config).find((each) => each.name === name);
      const memberState = listed === null || slot === undefined ? undefined : listedAt(listed, slot);
      let member = this.#members.find(({ config }) => config.name === name);
      if (member?.process.hasExited === false) return { name, isDone: true, text: "runs already" };
      const isFull = member === undefined && this.#members.length === MEMBERS_MAX;
      if (!this.#isRunning() || memberState?.name !== "" || isFull) {
        return { name, isDone: false, text: "cannot start: the cluster does not await it" };
      }
      this.#saveConfig(withMember(this.#config, slot!, memberState.isLearner));
      if (member === undefined) {
        member = memberOf(slot!, this.#members.length);
        this.#members.push(member);
      }
      this.#printFor(member, "joins the cluster");
      void this.#start(member, listed!);
      return { name, isDone: true, text: "is started" };
    });
  }

  settle(): Promise<readonly Outcome[] | null> {
    return this.#serialize(async () => {
      if ((await this.#reconcile()) === null) return null;
      return this.#members.map(({ config: { name }, process: { hasExited: hasEnded, exitReason: lastWords } }) => {
        return { name, isDone: !hasEnded, text: hasEnded ? `has exited: ${lastWords}` : "runs" };
      });
    });
  }

  get #all(): readonly Member[] {
    return [...this.#members, ...this.#observers];
  }

  #serialize<Result>(change: () => Promise<Result>): Promise<Result> {
    const result = this.#changing.then(change);
    this.#changing = result.catch(() => {});
    return result;
  }

  /** As {@link settle}, when no command has asked for it. */
  async #reconcileInBackground(): Promise<void> {
    await this.settle().catch((error: Error) => {
      throwIfBroken(error);
      this.#print(`cannot write the cached member list: ${error.message}`);
    });
  }

  /** Makes the members and the plan agree with the cluster's list, and resolves with that; with null if there is none to be had. */
  async #reconcile(): Promise<readonly ListedMember[] | null> {
    const listed = await this.#list();
    if (listed === null || this.#state === "stopping") return null;
    for (const member of this.#members) {
      // Somebody may have given it another peer URL, which is no removal.
      const memberState = listedAt(listed, member.config) ?? listed.find(({ name }) => name === member.config.name);
      if (memberState === undefined) await this.#dropMember(member);
      else if (memberState.isLearner !== this.#isLearner(member)) {
        this.#saveConfig(withMember(this.#config, member.config, memberState.isLearner));
        if (!memberState.isLearner) this.#printFor(member, "votes now");
      }
    }
    return listed;
  }

  /** A member that has just served a read has applied every change that was made before, so its list is not an old one. */
  async #list(): Promise<readonly ListedMember[] | null> {
    const lists = this.#members
      .filter(({ isReady }) => isReady)
      .map(async ({ config }) => {
        const listed = (await isServing(clientUrl(config), DESPITE_ALARMS)) ? await membersAt(peerUrl(config)) : null;
        if (listed === null || listedAt(listed, config) === undefined) throw new Error("no list");
        return listed;
      });
    return Promise.any(lists).catch(() => null);
  }

  async #dropMember(member: Member): Promise<void> {
    member.isRemoved = true;
    await this.#stopOne(member);
    const kept = quarantine(this.#options.directory, member.config.name);
    this.#saveConfig(withVacancy(this.#config, member.config));
    this.#members = this.#members.filter((each) => each !== member);
    this.#printFor(
      member,
      `was removed from the cluster${kept === null ? "" : `; its data is kept in ${shown(kept)}`}`,
    );
  }

  #saveConfig(config: ClusterConfig): void {
    writeClusterConfig(this.#options.directory, config);
    this.#config = config;
  }

  #isLearner({ config }: Member): boolean {
    return this.#config.members.some(({ name, isLearner }) => name === config.name && isLearner === true);
  }

  #isLost(member: Member): boolean {
    return (
      this.#config.hasFormed && !this.#observers.includes(member) && !hasData(this.#options.directory, member.config)
    );
  }

  #lostText({ config: { name } }: Member): string {
    const replace = this.#options.commandFor(`cluster replace ${name}`);
    return `cannot start: its data is gone. Put its directory back, or let it get the data from the others: ${replace}`;
  }

  /** `start`: as {@link #start} answered; null if it was not called. */
  async #outcomeOf(member: Member, start: Promise<boolean> | null): Promise<Outcome> {
    const { name } = member.config;
    const { pid } = member.process;
    if (this.#state !== "running") return { name, isDone: false, text: "cannot start: the cluster is stopping" };
    if (start === null && member.process.hasExited) return { name, isDone: false, text: this.#lostText(member) };
    if (start === null) return { name, isDone: true, text: `runs already, pid ${pid}` };
    const { running, needed, all } = this.#counts();
    if (running < needed) {
      const text = `is started, pid ${pid}, and waits for others: ${running} of ${all} run, ${needed} are needed`;
      return { name, isDone: false, text };
    }
    if (await start) return { name, isDone: true, text: readyText(member) };
    return { name, isDone: false, text: "has exited again; the terminal of quorate cluster up shows why" };
  }

  /** Resolves with whether the member has become ready; if not, it has ended, or the cluster stops. `listed`: for one that joins. */
  #start(member: Member, listed?: readonly ListedMember[]): Promise<boolean> {
    const { directory, program, programArgs, serveFlags } = this.#options;
    const started = new MemberProcess(member.config.name, {
      onLine: (line) => this.#onLogLine(member, line),
      onExit: (end) => this.#exited(member, end),
    });
    member.process = started;
    const flags = this.#observers.includes(member)
      ? observerFlagsOf(this.#config, member.config, directory)
      : flagsOf(this.#config, member.config, directory, listed);
    started.launch({
      program,
      args: [...programArgs, ...flags, ...serveFlags],
      environment: environmentOfMembers(),
      // Ctrl-C in the terminal reaches this command alone, which then stops the members.
      hasOwnSession: true,
    });
    member.startedMs = performance.now();
    member.isReady = false;
    member.isStoppedByUser = false;
    return this.#awaitReady(member, started);
  }

  async #awaitReady(member: Member, started: MemberProcess): Promise<boolean> {
    while (!(await isServing(clientUrl(member.config), DESPITE_ALARMS))) {
      if (started.hasExited || this.#state === "stopping") return false;
      await new Promise((resolve) => setTimeout(resolve, HEALTH_EVERY_MS));
    }
    // If the member has ended, another process may have answered on its port.
    if (started.hasExited || this.#state === "stopping") return false;
    member.isReady = true;
    this.#printFor(member, readyText(member));
    await this.#formIfReady();
    return true;
  }

  async #formIfReady(): Promise<void> {
    // A change of members may have been cut short when the cluster last ran.
    if (this.#state === "starting" && this.#config.hasFormed) await this.#reconcileInBackground();
    const running = this.#members.filter((each) => !each.process.hasExited);
    if (this.#state !== "starting" || running.length === 0 || !running.every(({ isReady }) => isReady)) return;
    this.#state = "running";
    const { directory, shownDirectory, commandFor } = this.#options;
    if (!this.#config.hasFormed) this.#saveConfig({ ...this.#config, hasFormed: true });
    const observerStarts = Promise.all(this.#observers.map((observer) => this.#start(observer)));
    for (const member of running.filter((each) => this.#isLearner(each))) {
      this.#printFor(
        member,
        `has no vote yet; in another terminal: ${commandFor(`cluster add ${member.config.name}`)}`,
      );
    }
    try {
      const control = await ControlServer.open(directory, this);
      if (this.#isRunning()) this.#control = control;
      else void control.close();
    } catch (error) {
      this.#print(
        `other commands cannot reach this one, so members that exit cannot be restarted: ${(error as Error).message}`,
      );
    }
    await observerStarts;
    if (!this.#isRunning()) return;
    const serving = this.#observers.filter(({ isReady }) => isReady).map(({ config }) => config);
    const observed =
      serving.length === 0 ? "" : `  ${commandFor(`get greeting --endpoints=${endpointsOf({ members: serving })}`)}\n`;
    const and = serving.length === 0 ? "" : ` and ${count(serving.length, "observer")}`;
    const seconds = ((performance.now() - this.#startedMs) / 1000).toFixed(1);
    const endpoints = endpointsOf(this.#config);
    const some = running.length < this.#members.length ? `${running.length} of ` : "";
    process.stdout.write(
      `\n${some}${count(this.#members.length)}${and} ready after ${seconds} s. Ctrl-C stops them; the data stays in ${shownDirectory}.\n\n` +
        `  export ETCDCTL_ENDPOINTS=${endpoints}\n` +
        `  ${commandFor("put greeting hello")}\n${observed}` +
        `  ${commandFor("cluster status")}\n\n`,
    );
  }

  #isRunning(): boolean {
    return this.#state === "running";
  }

  #printWhileWaiting(): void {
    const timer = setInterval(() => {
      const waiting = this.#members
        .filter((each) => !each.isReady && !each.process.hasExited)
        .map((each) => each.config.name);
      if (this.#state === "starting")
        this.#print(`still waiting for ${waiting.join(", ")}; --verbose shows all they log`);
      else clearInterval(timer);
    }, STILL_WAITING_EVERY_MS);
    timer.unref();
  }

  #onLogLine(member: Member, line: string): void {
    if (this.#options.isVerbose) {
      this.#printFor(member, line);
      return;
    }
    const filtered = member.lines.read(line, performance.now());
    // While all members stop, their warnings about each other are of no use, and neither are those of one that was removed.
    if (filtered !== null && this.#state !== "stopping" && !member.isRemoved)
      this.#printFor(member, this.#withNames(filtered));
  }

  #exited(member: Member, { code, reason }: MemberExit): void {
    const isClean = code === 0 || code === "SIGTERM";
    member.isReady = false;
    switch (this.#state) {
      case "starting":
        if (!member.isRemoved) this.#exitedDuringStartup(member, code, reason);
        break;
      case "running":
        if (member.isRemoved) break;
        // A member that has heard of its removal ends in order, and is no loss.
        if (code === 0 && !member.isStoppedByUser && this.#members.some(({ isReady }) => isReady)) {
          void this.#reconcileInBackground().then(() => {
            if (!member.isRemoved && this.#isRunning() && member.process.hasExited)
              this.#exitedWhileRunning(member, reason);
          });
        } else this.#exitedWhileRunning(member, reason);
        break;
      case "stopping":
        this.#printFor(member, isClean ? "stopped" : `exited: ${reason}`);
        if (!isClean) this.#exitCode = 1;
        break;
      default:
        this.#state satisfies never;
    }
    if (this.#members.some((each) => !each.process.hasExited) || this.#awaitsRestart()) return;
    if (this.#state === "running") {
      this.#print("no member is left; the data stays, and the same command starts the cluster again");
      this.#stop(1);
    }
    if (this.#observers.every((each) => each.process.hasExited)) this.#finish();
  }

  #exitedDuringStartup(member: Member, code: MemberExit["code"], reason: string): void {
    const { name } = member.config;
    const { commandFor } = this.#options;
    this.#printFor(member, `EXITED before the cluster was ready: ${reason}`);
    const { running, needed } = this.#counts();
    // One that ends in order was removed, so the others may need fewer than the plan says.
    if (!this.#config.hasFormed || running < (code === 0 ? 1 : needed)) {
      if (this.#config.hasFormed)
        this.#print(`too few members are left; if their data is corrupt: ${commandFor("cluster rescue")}`);
      this.#stop(1);
      return;
    }
    if (code !== 0)
      this.#printFor(
        member,
        `if its data is corrupt, when the others are ready: ${commandFor(`cluster replace ${name}`)}`,
      );
    void this.#formIfReady();
  }

  #exitedWhileRunning(member: Member, reason: string): void {
    this.#printFor(
      member,
      `EXITED: ${reason}. ${this.#observers.includes(member) ? "The members keep running" : this.#quorumText()}`,
    );
    if (this.#isLost(member)) {
      this.#printFor(member, this.#lostText(member));
      return;
    }
    if (!this.#options.restarts || member.isStoppedByUser) {
      const { name } = member.config;
      if (this.#counts().running > 0 && this.#control !== null) {
        this.#printFor(
          member,
          `to bring it back, in another terminal: ${this.#options.commandFor(`cluster start ${name}`)}`,
        );
      }
      return;
    }
    const lived = performance.now() - member.startedMs > BACKOFF_RESET_MS;
    member.restartCount = lived ? 1 : member.restartCount + 1;
    const delayMs = RESTART_BACKOFF.delayMs(member.restartCount);
    this.#printFor(member, `is started again in ${delayMs / 1000} s`);
    setTimeout(() => {
      // `quorate cluster start` may have been quicker.
      if (this.#state !== "running" || !member.process.hasExited || member.isStoppedByUser || member.isRemoved) return;
      if (this.#isLost(member)) this.#printFor(member, this.#lostText(member));
      else void this.#start(member);
    }, delayMs);
  }

  #awaitsRestart(): boolean {
    return this.#options.restarts && this.#state === "running";
  }

  /** What the loss of a member means for the others. */
  #quorumText(): string {
    const { running, needed, all } = this.#counts();
    if (running < needed) {
      const missing = needed - running === 1 ? "one is" : `${needed - running} are`;
      return `${running} of ${all} run, ${needed} are needed: nothing can be written until ${missing} back`;
    }
    const spare = running - needed;
    const rest = spare === 0 ? "one more loss stops it" : `it survives ${spare} more`;
    return `${running} of ${all} run, the cluster keeps serving; ${rest}`;
  }

  #counts(): { readonly running: number; readonly needed: number; readonly all: number } {
    const voters = this.#members.filter((member) => !this.#isLearner(member));
    const running = voters.filter((member) => !member.process.hasExited).length;
    return { running, needed: Math.floor(voters.length / 2) + 1, all: voters.length };
  }

  #onSignal(signal: NodeJS.Signals): void {
    if (this.#state !== "stopping") {
      this.#signaledMs = performance.now();
      this.#print(`${signal}: stopping all members`);
      this.#stop();
      return;
    }
    if (performance.now() - this.#signaledMs < SAME_SIGNAL_MS) return;
    this.#print(`${signal} again: killing what still runs`);
    this.#exitCode = 1;
    for (const member of this.#all) void member.process.end("SIGKILL");
  }

  #stop(exitCode = 0): void {
    if (this.#state === "stopping") return;
    this.#state = "stopping";
    this.#controlClosed = this.#control?.close() ?? this.#controlClosed;
    this.#exitCode = exitCode;
    for (const member of this.#all) void this.#stopOne(member);
    if (this.#all.every((member) => member.process.hasExited)) this.#finish();
  }

  #stopOne(member: Member): Promise<void> {
    return member.process.stop(() => {
      this.#printFor(member, `DID NOT STOP within ${STOP_TIMEOUT_MS / 1000} s: KILLED (SIGKILL)`);
    });
  }

  /** Replaces the ids of members, which log lines have, by their names. */
  #withNames(text: string): string {
    let named = text;
    for (const { lines, config } of this.#members) {
      if (lines.memberId !== null) named = named.replaceAll(lines.memberId, config.name);
    }
    return named;
  }

  #printFor(member: Member, text: string): void {
    process.stdout.write(`${member.prefix}${text}\n`);
  }

  #print(text: string): void {
    process.stdout.write(`cluster | ${text}\n`);
  }
}

/** `i`: for its colour. */
function memberOf(config: MemberConfig, i: number): Member {
  return {
    config,
    prefix: prefixOf(config.name, i),
    lines: new MemberLogFilter(),
    process: new MemberProcess(config.name),
    startedMs: 0,
    restartCount: 0,
    isReady: false,
    isStoppedByUser: false,
    isRemoved: false,
  };
}

function count(many: number, what = "member"): string {
  return many === 1 ? `1 ${what}` : `${many} ${what}s`;
}

function readyText({ config, process: started }: Member): string {
  return `is ready on ${clientUrl(config)}, pid ${started.pid}`;
}

function prefixOf(name: string, i: number): string {
  const hasColor = process.stdout.isTTY === true && (process.env.NO_COLOR ?? "") === "";
  const padded = name.padEnd("cluster".length);
  return hasColor ? `\x1b[${COLORS[i % COLORS.length]}m${padded} |\x1b[0m ` : `${padded} | `;
}

/**
 * The user's environment without the variables of flags that this command sets, because a member refuses to start with both. All
 * other ETCD_* variables reach every member.
 */
function environmentOfMembers(): NodeJS.ProcessEnv {
  const environment = { ...process.env };
  for (const flag of PER_MEMBER_FLAGS) delete environment[`ETCD_${flag.toUpperCase().replaceAll("-", "_")}`];
  return environment;
}

/**
 * The supervisor's front end for `quorate cluster up`, which runs a whole cluster on one machine. It starts the member
 * processes, prints their events, and stops them all.
 *
 *   starting ──all ready──▶ running ──signal──▶ stopping ──▶ finished
 *      └─a member exits, or a signal─────────────▲
 *
 * If a member exits during startup, the command fails, because the user has to fix a wrong flag, port or directory. The
 * exception is a cluster that has run before and still has a quorum. It keeps running, because a member can be replaced
 * only in a running cluster.
 *
 * If a member exits after startup, the exit is reported. The member is restarted only with --restart or by `quorate
 * cluster start`, because a user who kills a member wants to see how the others react.
 *
 * Observers are started when the members are ready.
 *
 * Other commands add and remove members through the cluster's API. The supervisor fetches the member list whenever it
 * may have changed, and updates its processes and `cluster.json` to match (member-slots.ts). It is therefore safe to
 * interrupt those commands at any point.
 */

import { setTimeout as delay } from "node:timers/promises";
import { countVotes, PRESUMED_WITNESS } from "@quorate/health";
import { isServing, type ListedMember, membersAt, servesConsole } from "@quorate/local-cluster/member-probes";
import {
  type MemberExit,
  MemberProcess,
  type MemberProcessOptions,
  STOP_TIMEOUT_MS,
} from "@quorate/local-cluster/member-process";
import { Supervisor } from "@quorate/local-cluster/supervisor";
import { Backoff, throwIfBroken } from "@quorate/platform";
import { printable } from "@quorate/platform/terminal-text";
import { onSignals } from "../command/signals.ts";
import { localMemberList } from "../connection/cached-members.ts";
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
} from "../connection/cluster-config.ts";
import { type ControlHandler, type Outcome, serveControl } from "../connection/control-api.ts";
import { directoryFlag, ownCommand, shownDirectory } from "../connection/suggested-commands.ts";
import { counted } from "../session/output-format.ts";
import { isAboutUnstoredChanges, MemberLogFilter } from "./member-log-filter.ts";
import { listedAt, quarantine, slotsOf, withMember, withVacancy } from "./member-slots.ts";

export interface ClusterSupervisorOptions {
  readonly config: ClusterConfig;
  readonly directory: string;
  /** The user's extra flags, appended to every member's own flags. */
  readonly serveFlags: readonly string[];
  readonly restarts: boolean;
  readonly isVerbose: boolean;
}

/**
 * A second stop signal within this time is treated as a duplicate of the first. Under npm, one Ctrl-C arrives twice:
 * the terminal sends it to the whole process group, and npm forwards it as well.
 */
const SAME_SIGNAL_MS = 1000;
const HEALTH_EVERY_MS = 100;
/**
 * The query string that makes a member's health check ignore alarms. The cluster must be able to start despite an
 * alarm, because the commands that clear the alarm may need `cluster up` to be running.
 */
const DESPITE_ALARMS = "?exclude=NOSPACE&exclude=CORRUPT";
const STILL_WAITING_EVERY_MS = 10_000;
/** How long `cluster start` waits for a member that needs the witness, which may never vote for it. */
const WITNESS_VOTE_MS = 15_000;
const RESTART_BACKOFF = new Backoff({ minMs: 1000, maxMs: 30_000 });
/** The restart backoff is reset after a member has run for this long. */
const BACKOFF_RESET_MS = 10_000;
const COLORS = [36, 33, 35, 32, 34, 31, 96] as const;

class Member extends MemberProcess {
  readonly config: MemberConfig;
  readonly prefix: string;
  readonly lines: MemberLogFilter = new MemberLogFilter();
  startedMs = 0;
  restartCount = 0;
  isReady = false;
  /** True if the process has last exited by itself before it was ready, as with corrupt data. A taken port does not count. */
  hasFailedStart = false;
  /** True if `cluster stop NAME` has stopped the member. */
  isStoppedByUser = false;
  /** True from `cluster stop NAME` until the member is ready again, or has failed to start. */
  isAbsenceExpected = false;
  /** True if the member was removed from the cluster. */
  isRemoved = false;

  /** The index `i` selects the color of the member's output prefix. */
  constructor(config: MemberConfig, i: number, options: MemberProcessOptions) {
    super(config.name, options);
    this.config = config;
    const hasColor = process.stdout.isTTY === true && (process.env.NO_COLOR ?? "") === "";
    const padded = config.name.padEnd("cluster".length);
    this.prefix = hasColor ? `\x1b[${COLORS[i % COLORS.length]}m${padded} |\x1b[0m ` : `${padded} | `;
  }

  /** Prints a line about this member. */
  print(text: string): void {
    process.stdout.write(`${this.prefix}${text}\n`);
  }

  get readyText(): string {
    return `is ready on ${clientUrl(this.config)}, pid ${this.pid}`;
  }

  override stop(): Promise<void> {
    return super.stop(() => this.print(`DID NOT STOP within ${STOP_TIMEOUT_MS / 1000} s: KILLED (SIGKILL)`));
  }
}

export class ClusterSupervisor extends Supervisor<Member> implements ControlHandler {
  readonly #options: ClusterSupervisorOptions;
  readonly #ownCommand = ownCommand();
  #config: ClusterConfig;
  /** Settles when the last queued change of `cluster.json` has finished. */
  #changing: Promise<unknown> = Promise.resolve();
  /** Closes the control API; null unless that is open. */
  #closeControl: (() => Promise<void>) | null = null;
  /**
   * Resolves when the control API has responded to all requests, including a stop request. The supervisor exits only
   * after that.
   */
  #controlClosed: Promise<void> = Promise.resolve();
  readonly #startedMs = performance.now();
  #state: "starting" | "running" | "stopping" = "starting";
  #signaledMs = 0;
  #exitCode = 0;
  readonly #finished = Promise.withResolvers<void>();

  constructor(command: readonly string[], options: ClusterSupervisorOptions) {
    super(command);
    this.#options = options;
    this.#config = options.config;
    for (const config of options.config.members) this.members.push(this.#memberOf(config, this.all.length));
    for (const config of options.config.observers ?? []) this.observers.push(this.#memberOf(config, this.all.length));
  }

  /** Runs the cluster. Resolves with the exit code when every member has exited. */
  async run(): Promise<number> {
    onSignals(["SIGINT", "SIGTERM", "SIGHUP"], (signal) => this.#onSignal(signal));
    // Standard output was closed (`| head`, a closed terminal), so the cluster is no longer needed.
    process.stdout.on("error", () => this.#stop());
    const { config, directory, serveFlags } = this.#options;
    const extra = serveFlags.length === 0 ? "" : ` with ${serveFlags.join(" ")}`;
    this.#print(
      `${config.hasFormed ? "restarting" : "starting"} ${counted(this.members.length, "member")} in ${shownDirectory(directory)}${extra}`,
    );
    for (const member of this.members) this.#startUnlessLost(member);
    this.#printWhileWaiting();
    await this.#finished.promise;
    await this.#controlClosed;
    return this.#exitCode;
  }

  async exitedMembers(): Promise<readonly string[]> {
    return this.all.filter((member) => member.hasExited).map((member) => member.name);
  }

  async failedMembers(): Promise<readonly string[]> {
    return this.members.filter((member) => member.hasFailedStart).map((member) => member.name);
  }

  async restartMembers(names: readonly string[]): Promise<readonly Outcome[]> {
    const asked = this.all.filter(({ config }) => names.includes(config.name));
    // Start all members before waiting for any, because they may need each other for a quorum.
    const starts = asked.map((member) => {
      if (this.#state !== "running" || !member.hasExited || this.#isLost(member)) return null;
      member.print("is started again");
      return this.#start(member);
    });
    return Promise.all(asked.map((member, i) => this.#outcomeOf(member, starts[i]!)));
  }

  /** Stops the named members. They stay down until `cluster start` restarts them, even with --restart. */
  async stopMembers(names: readonly string[]): Promise<readonly Outcome[]> {
    const isAll = names.length === 0;
    const asked = this.all.filter(({ config }) => isAll || names.includes(config.name));
    if (isAll) {
      this.#print("quorate cluster stop: stopping all members");
      this.#stop();
    }
    return Promise.all(
      asked.map(async (member) => {
        const { name } = member;
        if (!isAll && member.hasExited) return { name, isDone: true, text: "has already exited" };
        member.isStoppedByUser = true;
        member.isAbsenceExpected = true;
        await (isAll ? member.ended() : member.stop());
        return { name, isDone: true, text: "has stopped" };
      }),
    );
  }

  reserve(slot: MemberConfig): Promise<Outcome> {
    const { name } = slot;
    return this.#serialize(async () => {
      const member = this.#config.members.find((each) => each.name === name);
      if (member === undefined) {
        // A new member must start without data. So if a data directory with its name exists, move that directory out of
        // the way.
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
      let member = this.members.find(({ config }) => config.name === name);
      if (member?.hasExited === false) return { name, isDone: true, text: "runs already" };
      const isFull = member === undefined && this.members.length === MEMBERS_MAX;
      if (!this.#isRunning() || memberState?.name !== "" || isFull) {
        return { name, isDone: false, text: "cannot start: the cluster is not waiting for it to join" };
      }
      this.#saveConfig(withMember(this.#config, slot!, memberState.isLearner));
      if (member === undefined) {
        member = this.#memberOf(slot!, this.members.length);
        this.members.push(member);
      }
      member.print("joins the cluster");
      void this.#start(member, listed!);
      return { name, isDone: true, text: "is started" };
    });
  }

  settle(): Promise<readonly Outcome[] | null> {
    return this.#serialize(async () => {
      if ((await this.#reconcile()) === null) return null;
      return this.members.map(({ name, hasExited, exitReason }) => {
        return { name, isDone: !hasExited, text: hasExited ? `has exited: ${exitReason}` : "runs" };
      });
    });
  }

  #memberOf(config: MemberConfig, i: number): Member {
    const member: Member = new Member(config, i, {
      onLine: (line) => this.#onLogLine(member, line),
      onExit: (end) => this.#exited(member, end),
    });
    return member;
  }

  /** Returns the command line that the user must type for `quorate cluster WORDS` to reach this cluster. */
  #command(words: string): string {
    return `${this.#ownCommand} cluster ${words}${directoryFlag(this.#options.directory)}`;
  }

  #serialize<Result>(change: () => Promise<Result>): Promise<Result> {
    const result = this.#changing.then(change);
    this.#changing = result.catch(() => {});
    return result;
  }

  /**
   * Updates the member processes to match the cluster's member list, like {@link settle}. This variant runs on the
   * supervisor's own initiative, so it prints errors instead of throwing them.
   */
  async #reconcileInBackground(): Promise<void> {
    await this.settle().catch((error: Error) => {
      throwIfBroken(error);
      this.#print(`cannot save the member list in cluster.json: ${error.message}`);
    });
  }

  /**
   * Reconciles the processes and `cluster.json` with the cluster's member list. Resolves with that list, or with null
   * if it is unavailable.
   */
  async #reconcile(): Promise<readonly ListedMember[] | null> {
    const listed = await this.#list();
    if (listed === null || this.#state === "stopping") return null;
    for (const member of this.members) {
      // Match the member by peer URL, or else by name, so that a member whose peer URL was updated is not mistaken for
      // a removed member.
      const memberState = listedAt(listed, member.config) ?? listed.find(({ name }) => name === member.name);
      if (memberState === undefined) await this.#dropMember(member);
      else if (memberState.isLearner !== this.#isLearner(member)) {
        this.#saveConfig(withMember(this.#config, member.config, memberState.isLearner));
        if (!memberState.isLearner) member.print("votes now");
      }
    }
    return listed;
  }

  /**
   * Fetches an up-to-date member list. A member that has just served a linearizable read has applied every earlier
   * membership change.
   */
  async #list(): Promise<readonly ListedMember[] | null> {
    const lists = this.members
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
    await member.stop();
    const kept = quarantine(this.#options.directory, member.name);
    this.#saveConfig(withVacancy(this.#config, member.config));
    this.members = this.members.filter((each) => each !== member);
    member.print(`was removed from the cluster${kept === null ? "" : `; its data is kept in ${shownDirectory(kept)}`}`);
  }

  #saveConfig(config: ClusterConfig): void {
    writeClusterConfig(this.#options.directory, config);
    this.#config = config;
  }

  #isLearner({ config }: Member): boolean {
    return this.#config.members.some(({ name, isLearner }) => name === config.name && isLearner === true);
  }

  #startUnlessLost(member: Member): void {
    if (this.#isLost(member)) member.print(this.#lostText(member));
    else void this.#start(member);
  }

  #isLost(member: Member): boolean {
    return (
      this.#config.hasFormed && !this.observers.includes(member) && !hasData(this.#options.directory, member.config)
    );
  }

  #lostText({ name }: Member): string {
    const replace = this.#command(`replace ${name}`);
    return `cannot start: its data is gone. Put its directory back, or let it get the data from the others: ${replace}`;
  }

  /**
   * Returns the outcome of a restart request. `start` is the result of {@link #start}, or null if the member was not
   * started.
   */
  async #outcomeOf(member: Member, start: Promise<boolean> | null): Promise<Outcome> {
    const { name, pid } = member;
    if (this.#state !== "running") return { name, isDone: false, text: "cannot start: the cluster is stopping" };
    if (start === null && member.hasExited) return { name, isDone: false, text: this.#lostText(member) };
    if (start === null) return { name, isDone: true, text: `runs already, pid ${pid}` };
    const { running, needed, all, hasWitness } = this.#counts();
    if (running < needed) {
      const text = `is started, pid ${pid}, and waits for others: ${running} of ${all} run, ${needed} are needed`;
      return { name, isDone: false, text };
    }
    const needsWitness = hasWitness && running === needed;
    if (needsWitness && (await Promise.race([start, delay(WITNESS_VOTE_MS, null, { ref: false })])) === null) {
      const status = `${this.#ownCommand} cluster status`;
      return {
        name,
        isDone: false,
        text: `is started, pid ${pid}, and waits for the witness or another member: ${status}`,
      };
    }
    if (await start) return { name, isDone: true, text: member.readyText };
    return { name, isDone: false, text: "has exited again; the terminal of quorate cluster up shows why" };
  }

  /**
   * Starts a member's process. Resolves with true when it is ready, or false if it exits or the cluster stops first.
   * `listed` is the member list for a joining member.
   */
  async #start(member: Member, listed?: readonly ListedMember[]): Promise<boolean> {
    const { directory, serveFlags } = this.#options;
    const flags = this.observers.includes(member)
      ? observerFlagsOf(this.#config, member.config, directory)
      : flagsOf(this.#config, member.config, directory, listed);
    // Ctrl-C in the terminal reaches only the supervisor, which then stops the members.
    this.launch(member, [...flags, ...serveFlags], { hasOwnSession: true });
    member.startedMs = performance.now();
    member.isStoppedByUser = false;
    const { pid } = member;
    for (; ; await delay(HEALTH_EVERY_MS)) {
      const isReady = await isServing(clientUrl(member.config), DESPITE_ALARMS);
      // If this process has exited, the health response may have come from another process on its port.
      if (member.hasExited || member.pid !== pid || this.#state === "stopping") return false;
      if (isReady) break;
    }
    member.isReady = true;
    member.isAbsenceExpected = false;
    member.print(member.readyText);
    await this.#formIfReady();
    return true;
  }

  async #formIfReady(): Promise<void> {
    // Reconcile with the member list at startup, because a membership change may have been interrupted when the cluster
    // last ran.
    if (this.#state === "starting" && this.#config.hasFormed) await this.#reconcileInBackground();
    const running = this.members.filter((each) => !each.hasExited);
    if (this.#state !== "starting" || running.length === 0 || !running.every(({ isReady }) => isReady)) return;
    this.#state = "running";
    const { directory } = this.#options;
    if (!this.#config.hasFormed) this.#saveConfig({ ...this.#config, hasFormed: true });
    const observerStarts = Promise.all(this.observers.map((observer) => this.#start(observer)));
    for (const member of running.filter((each) => this.#isLearner(each))) {
      member.print(`has no vote yet; in another terminal: ${this.#command(`add ${member.name}`)}`);
    }
    try {
      const closeControl = await serveControl(directory, this);
      if (this.#isRunning()) this.#closeControl = closeControl;
      else void closeControl();
    } catch (error) {
      this.#print(
        `other commands cannot reach this one, so members that exit cannot be restarted: ${(error as Error).message}`,
      );
    }

    const consoleUrl = clientUrl(running[0]!.config);
    const [hasConsole] = await Promise.all([servesConsole(consoleUrl), observerStarts]);
    if (!this.#isRunning()) return;
    const serving = this.observers.filter(({ isReady }) => isReady).map(({ config }) => config);
    const observed =
      serving.length === 0
        ? ""
        : `  ${this.#ownCommand} get greeting --endpoints=${endpointsOf({ members: serving })}\n`;
    const and = serving.length === 0 ? "" : ` and ${counted(serving.length, "observer")}`;
    const seconds = ((performance.now() - this.#startedMs) / 1000).toFixed(1);
    const endpoints = endpointsOf(this.#config);
    const some = running.length < this.members.length ? `${running.length} of ` : "";
    process.stdout.write(
      `\n${some}${counted(this.members.length, "member")}${and} ready after ${seconds} s. Ctrl-C stops them; the data stays in ${shownDirectory(directory)}.\n\n` +
        `  export ETCDCTL_ENDPOINTS=${endpoints}\n` +
        `  ${this.#ownCommand} put greeting hello\n${observed}` +
        `  ${this.#ownCommand} cluster status\n\n` +
        (hasConsole ? `Console: ${consoleUrl}/\n\n` : ""),
    );
  }

  #isRunning(): boolean {
    return this.#state === "running";
  }

  #printWhileWaiting(): void {
    const timer = setInterval(() => {
      const waiting = this.members.filter((each) => !each.isReady && !each.hasExited).map((each) => each.name);
      if (this.#state === "starting")
        this.#print(`still waiting for ${waiting.join(", ")}; --verbose shows all they log`);
      else clearInterval(timer);
    }, STILL_WAITING_EVERY_MS);
    timer.unref();
  }

  #onLogLine(member: Member, line: string): void {
    if (this.#options.isVerbose) {
      member.print(line);
      return;
    }

    const mustShow = isAboutUnstoredChanges(line);
    if (!mustShow && this.#isAboutAbsence(member, line)) return;

    const filtered = member.lines.read(line, performance.now());
    // Hide warnings about unreachable peers while the cluster shuts down, and the warnings of a removed member.
    const isLeaving = this.#state === "stopping" || member.isRemoved;
    if (filtered !== null && (mustShow || !isLeaving)) member.print(printable(this.#withNames(filtered)));
  }

  /** True for a warning about a member whose exit is reported anyway, or by one that is stopped on purpose. */
  #isAboutAbsence(source: Member, line: string): boolean {
    const isMeant = ({ name, lines, hasExited, isAbsenceExpected }: Member): boolean =>
      name === source.name
        ? isAbsenceExpected
        : (isAbsenceExpected || (hasExited && this.#isRunning())) &&
          ((lines.memberId !== null && line.includes(lines.memberId)) || line.includes(`"${name} `));
    return line.startsWith('{"level":"warn"') && this.all.some(isMeant);
  }

  #exited(member: Member, { code, reason }: MemberExit): void {
    const isClean = code === 0 || code === "SIGTERM";
    member.hasFailedStart = !member.isReady && typeof code === "number" && !/ is taken by /.test(member.exitReason);
    member.isReady = false;
    switch (this.#state) {
      case "starting":
        if (!member.isRemoved) this.#exitedDuringStartup(member, code, reason);
        break;
      case "running":
        if (member.isRemoved) break;
        // A member that learns of its removal exits with 0, so check the member list before reporting a failure.
        if (code === 0 && !member.isStoppedByUser && this.members.some(({ isReady }) => isReady)) {
          void this.#reconcileInBackground().then(() => {
            if (!member.isRemoved && this.#isRunning() && member.hasExited) this.#exitedWhileRunning(member, reason);
          });
        } else this.#exitedWhileRunning(member, member.isStoppedByUser && isClean ? null : reason);
        break;
      case "stopping":
        member.print(isClean ? "stopped" : `exited: ${reason}`);
        if (!isClean) this.#exitCode = 1;
        break;
      default:
        this.#state satisfies never;
    }
    if (this.members.some((each) => !each.hasExited) || (this.#options.restarts && this.#isRunning())) return;
    if (this.#state === "running") {
      this.#print("no member is left; the data stays, and the same command starts the cluster again");
      this.#stop(1);
    }
    if (this.observers.every((each) => each.hasExited)) this.#finished.resolve();
  }

  #exitedDuringStartup(member: Member, code: MemberExit["code"], reason: string): void {
    const { name } = member;
    member.print(`EXITED before the cluster was ready: ${reason}`);
    const { running, needed } = this.#counts();
    // Stop the cluster if too few members are left. If this member exited with 0, it was removed from the cluster, and
    // `cluster.json` may overstate the quorum size. In that case one running member is enough.
    if (!this.#config.hasFormed || running < (code === 0 ? 1 : needed)) {
      if (this.#config.hasFormed)
        this.#print(`too few members are left; if their data is corrupt: ${this.#command("rescue")}`);
      this.#stop(1);
      return;
    }
    if (code !== 0)
      member.print(`if its data is corrupt, when the others are ready: ${this.#command(`replace ${name}`)}`);
    void this.#formIfReady();
  }

  /** `reason` is null after a planned stop. */
  #exitedWhileRunning(member: Member, reason: string | null): void {
    member.isAbsenceExpected = reason === null;
    const others = this.observers.includes(member) ? "The members keep running" : this.#quorumText();
    member.print(`${reason === null ? "stopped" : `EXITED: ${reason}`}. ${others}`);
    if (this.#isLost(member)) {
      member.print(this.#lostText(member));
      return;
    }
    if (!this.#options.restarts || member.isStoppedByUser) {
      const { name } = member;
      if (this.#counts().running > 0 && this.#closeControl !== null) {
        member.print(`to bring it back, in another terminal: ${this.#command(`start ${name}`)}`);
      }
      return;
    }
    const lived = performance.now() - member.startedMs > BACKOFF_RESET_MS;
    member.restartCount = lived ? 1 : member.restartCount + 1;
    const delayMs = RESTART_BACKOFF.delayMs(member.restartCount);
    member.print(`is started again in ${delayMs / 1000} s`);
    setTimeout(() => {
      // `quorate cluster start` may have restarted the member during the delay.
      if (this.#state !== "running" || !member.hasExited || member.isStoppedByUser || member.isRemoved) return;
      this.#startUnlessLost(member);
    }, delayMs);
  }

  /** Describes whether the running members still have a quorum, and how many more failures they tolerate. */
  #quorumText(): string {
    const { running, needed, all, hasWitness } = this.#counts();
    if (running < needed) {
      const missing = needed - running === 1 ? "one is" : `${needed - running} are`;
      return `${running} of ${all} run, ${needed} are needed: nothing can be written until ${missing} back`;
    }
    const spare = running - needed;
    if (hasWitness)
      return `${running} of ${all} run, the cluster keeps serving${spare === 0 ? " if the witness votes" : ""}`;
    const rest = spare === 0 ? "one more loss stops it" : `it survives ${spare} more`;
    return `${running} of ${all} run, the cluster keeps serving; ${rest}`;
  }

  /** `needed` presumes that a witness votes, which only the members can find out. */
  #counts(): Readonly<Record<"running" | "needed" | "all", number> & { hasWitness: boolean }> {
    // The files of a member that has exited may be out of date.
    const configs = this.members.flatMap(({ config, hasExited }) => (hasExited ? [] : config));
    const hasWitness = localMemberList(this.#options.directory, configs)?.witness !== undefined;
    const { reachable, needed, voters } = countVotes(
      this.members.map((member) => ({
        isLearner: this.#isLearner(member),
        isReachable: !member.hasExited,
        witness: hasWitness ? PRESUMED_WITNESS : undefined,
      })),
    );
    return { running: reachable, needed, all: voters, hasWitness };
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
    void this.killAll();
  }

  #stop(exitCode = 0): void {
    if (this.#state === "stopping") return;
    this.#state = "stopping";
    this.#controlClosed = this.#closeControl?.() ?? this.#controlClosed;
    this.#exitCode = exitCode;
    for (const member of this.all) void member.stop();
    if (this.all.every((member) => member.hasExited)) this.#finished.resolve();
  }

  /** Replaces the member IDs in a log line with the members' names. */
  #withNames(text: string): string {
    let named = text;
    for (const { lines, config } of this.members) {
      if (lines.memberId !== null) named = named.replaceAll(lines.memberId, config.name);
    }
    return named;
  }

  #print(text: string): void {
    process.stdout.write(`cluster | ${text}\n`);
  }
}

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

import { PLACE_FLAGS } from "@quorate/local-cluster/member-flags";
import { isServing, type Listed, membersAt } from "@quorate/local-cluster/member-probes";
import { type MemberEnd, MemberProcess, STOP_LIMIT_MS } from "@quorate/local-cluster/member-process";
import { Backoff, throwIfBroken } from "@quorate/platform";
import { ignoresHangup } from "../../launcher-environment.ts";
import { shownDirectory as shown } from "../suggested-commands.ts";
import {
  type ClusterPlan,
  clientUrl,
  endpointsOf,
  flagsOf,
  hasData,
  MEMBERS_MOST,
  type MemberPlan,
  observerFlagsOf,
  peerUrl,
  writePlan,
} from "./cluster-config.ts";
import { type Controlled, ControlServer, type Outcome } from "./control-api.ts";
import { MemberLines } from "./member-log-filter.ts";
import { listedAt, placesOf, setAside, withMember, withVacancy } from "./member-slots.ts";

export interface LocalClusterOptions {
  readonly plan: ClusterPlan;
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
const LIVED_MS = 10_000;
const COLOURS = [36, 33, 35, 32, 34, 31, 96] as const;

interface Member {
  readonly plan: MemberPlan;
  readonly prefix: string;
  readonly lines: MemberLines;
  process: MemberProcess;
  startedMs: number;
  restartCount: number;
  isReady: boolean;
  /** It was stopped by name. */
  isHeld: boolean;
  /** The cluster has removed it. */
  isGone: boolean;
}

export class LocalCluster implements Controlled {
  readonly #options: LocalClusterOptions;
  #plan: ClusterPlan;
  #members: Member[];
  readonly #observers: readonly Member[];
  /** Settles when the last change of the plan that was asked for is made. */
  #changing: Promise<unknown> = Promise.resolve();
  #control: ControlServer | null = null;
  /** Resolves when the command that has asked for the cluster's end has its answer. This one ends only then. */
  #answered: Promise<void> = Promise.resolve();
  readonly #startedMs = performance.now();
  #state: "starting" | "running" | "stopping" = "starting";
  #signalledMs = 0;
  #exitCode = 0;
  #end!: () => void;
  readonly #over = new Promise<void>((resolve) => {
    this.#end = resolve;
  });

  constructor(options: LocalClusterOptions) {
    this.#options = options;
    this.#plan = options.plan;
    this.#members = options.plan.members.map(memberOf);
    this.#observers = (options.plan.observers ?? []).map((plan, i) => memberOf(plan, this.#members.length + i));
  }

  /** Resolves with the exit code when every member has ended. */
  async run(): Promise<number> {
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
      if (signal !== "SIGHUP" || !ignoresHangup) process.on(signal, () => this.#signalled(signal));
    }
    // The reader of our output is gone (`| head`, a closed terminal), so nobody needs the cluster any more.
    process.stdout.on("error", () => this.#stop());
    const { plan, shownDirectory, serveFlags } = this.#options;
    const extra = serveFlags.length === 0 ? "" : ` with ${serveFlags.join(" ")}`;
    this.#say(
      `${plan.hasFormed ? "restarting" : "starting"} ${count(this.#members.length)} in ${shownDirectory}${extra}`,
    );
    for (const member of this.#members) {
      if (this.#isLost(member)) this.#tell(member, this.#lostText(member));
      else void this.#start(member);
    }
    this.#sayWhileWaiting();
    await this.#over;
    await this.#answered;
    return this.#exitCode;
  }

  endedMembers(): readonly string[] {
    return this.#all.filter((member) => member.process.hasEnded).map((member) => member.plan.name);
  }

  async startAgain(names: readonly string[]): Promise<readonly Outcome[]> {
    const asked = this.#all.filter(({ plan }) => names.includes(plan.name));
    // All are started before the first is waited for, because they may need each other for a majority.
    const starts = asked.map((member) => {
      if (this.#state !== "running" || !member.process.hasEnded || this.#isLost(member)) return null;
      this.#tell(member, "is started again");
      return this.#start(member);
    });
    return Promise.all(asked.map((member, i) => this.#outcomeOf(member, starts[i]!)));
  }

  /** A member that was stopped by name stays away until it is started by name, also with --restart. */
  async stopMembers(names: readonly string[]): Promise<readonly Outcome[]> {
    const isAll = names.length === 0;
    const asked = this.#all.filter(({ plan }) => isAll || names.includes(plan.name));
    if (isAll) {
      this.#say("quorate cluster stop: stopping all members");
      this.#stop();
    }
    return Promise.all(
      asked.map(async (member) => {
        const { name } = member.plan;
        if (!isAll && member.process.hasEnded) return { name, isDone: true, text: "has ended already" };
        member.isHeld = true;
        await (isAll ? member.process.ended() : this.#stopOne(member));
        return { name, isDone: true, text: "has stopped" };
      }),
    );
  }

  reserve(place: MemberPlan): Promise<Outcome> {
    const { name } = place;
    return this.#inTurn(async () => {
      const member = this.#plan.members.find((each) => each.name === name);
      if (member === undefined) {
        // A directory of this name is not the new member's, whoever has put it there.
        setAside(this.#options.directory, name);
        this.#keep(withVacancy(this.#plan, place));
      }
      const isDone = member === undefined || member.peerPort === place.peerPort;
      return { name, isDone, text: isDone ? "is expected" : "was added by another command meanwhile" };
    });
  }

  admit(name: string): Promise<Outcome> {
    return this.#inTurn(async () => {
      const listed = await this.#follow();
      const place = placesOf(this.#plan).find((each) => each.name === name);
      const seat = listed === null || place === undefined ? undefined : listedAt(listed, place);
      let member = this.#members.find(({ plan }) => plan.name === name);
      if (member?.process.hasEnded === false) return { name, isDone: true, text: "runs already" };
      const isFull = member === undefined && this.#members.length === MEMBERS_MOST;
      if (!this.#isRunning() || seat?.name !== "" || isFull) {
        return { name, isDone: false, text: "cannot start: the cluster does not await it" };
      }
      this.#keep(withMember(this.#plan, place!, seat.isLearner));
      if (member === undefined) {
        member = memberOf(place!, this.#members.length);
        this.#members.push(member);
      }
      this.#tell(member, "joins the cluster");
      void this.#start(member, listed!);
      return { name, isDone: true, text: "is started" };
    });
  }

  settle(): Promise<readonly Outcome[] | null> {
    return this.#inTurn(async () => {
      if ((await this.#follow()) === null) return null;
      return this.#members.map(({ plan: { name }, process: { hasEnded, lastWords } }) => {
        return { name, isDone: !hasEnded, text: hasEnded ? `has ended: ${lastWords}` : "runs" };
      });
    });
  }

  get #all(): readonly Member[] {
    return [...this.#members, ...this.#observers];
  }

  #inTurn<Result>(change: () => Promise<Result>): Promise<Result> {
    const result = this.#changing.then(change);
    this.#changing = result.catch(() => {});
    return result;
  }

  /** As {@link settle}, when no command has asked for it. */
  async #settleAlone(): Promise<void> {
    await this.settle().catch((error: Error) => {
      throwIfBroken(error);
      this.#say(`cannot write down who the members are: ${error.message}`);
    });
  }

  /** Makes the members and the plan agree with the cluster's list, and resolves with that; with null if there is none to be had. */
  async #follow(): Promise<readonly Listed[] | null> {
    const listed = await this.#list();
    if (listed === null || this.#state === "stopping") return null;
    for (const member of this.#members) {
      // Somebody may have given it another peer URL, which is no removal.
      const seat = listedAt(listed, member.plan) ?? listed.find(({ name }) => name === member.plan.name);
      if (seat === undefined) await this.#letGo(member);
      else if (seat.isLearner !== this.#isLearner(member)) {
        this.#keep(withMember(this.#plan, member.plan, seat.isLearner));
        if (!seat.isLearner) this.#tell(member, "votes now");
      }
    }
    return listed;
  }

  /** A member that has just served a read has applied every change that was made before, so its list is not an old one. */
  async #list(): Promise<readonly Listed[] | null> {
    const lists = this.#members
      .filter(({ isReady }) => isReady)
      .map(async ({ plan }) => {
        const listed = (await isServing(clientUrl(plan), DESPITE_ALARMS)) ? await membersAt(peerUrl(plan)) : null;
        if (listed === null || listedAt(listed, plan) === undefined) throw new Error("no list");
        return listed;
      });
    return Promise.any(lists).catch(() => null);
  }

  async #letGo(member: Member): Promise<void> {
    member.isGone = true;
    await this.#stopOne(member);
    const kept = setAside(this.#options.directory, member.plan.name);
    this.#keep(withVacancy(this.#plan, member.plan));
    this.#members = this.#members.filter((each) => each !== member);
    this.#tell(member, `was removed from the cluster${kept === null ? "" : `; its data is kept in ${shown(kept)}`}`);
  }

  #keep(plan: ClusterPlan): void {
    writePlan(this.#options.directory, plan);
    this.#plan = plan;
  }

  #isLearner({ plan }: Member): boolean {
    return this.#plan.members.some(({ name, isLearner }) => name === plan.name && isLearner === true);
  }

  #isLost(member: Member): boolean {
    return this.#plan.hasFormed && !this.#observers.includes(member) && !hasData(this.#options.directory, member.plan);
  }

  #lostText({ plan: { name } }: Member): string {
    const replace = this.#options.commandFor(`cluster replace ${name}`);
    return `cannot start: its data is gone. Put its directory back, or let it get the data from the others: ${replace}`;
  }

  /** `start`: as {@link #start} answered; null if it was not called. */
  async #outcomeOf(member: Member, start: Promise<boolean> | null): Promise<Outcome> {
    const { name } = member.plan;
    const { pid } = member.process;
    if (this.#state !== "running") return { name, isDone: false, text: "cannot start: the cluster is stopping" };
    if (start === null && member.process.hasEnded) return { name, isDone: false, text: this.#lostText(member) };
    if (start === null) return { name, isDone: true, text: `runs already, pid ${pid}` };
    const { running, needed, all } = this.#counts();
    if (running < needed) {
      const text = `is started, pid ${pid}, and waits for others: ${running} of ${all} run, ${needed} are needed`;
      return { name, isDone: false, text };
    }
    if (await start) return { name, isDone: true, text: readyText(member) };
    return { name, isDone: false, text: "has ended again; the terminal of quorate cluster up shows why" };
  }

  /** Resolves with whether the member has become ready; if not, it has ended, or the cluster stops. `listed`: for one that joins. */
  #start(member: Member, listed?: readonly Listed[]): Promise<boolean> {
    const { directory, program, programArgs, serveFlags } = this.#options;
    const started = new MemberProcess(member.plan.name, {
      onLine: (line) => this.#line(member, line),
      onEnd: (end) => this.#ended(member, end),
    });
    member.process = started;
    const flags = this.#observers.includes(member)
      ? observerFlagsOf(this.#plan, member.plan, directory)
      : flagsOf(this.#plan, member.plan, directory, listed);
    started.launch({
      program,
      args: [...programArgs, ...flags, ...serveFlags],
      environment: environmentOfMembers(),
      // Ctrl-C in the terminal reaches this command alone, which then stops the members.
      hasOwnSession: true,
    });
    member.startedMs = performance.now();
    member.isReady = false;
    member.isHeld = false;
    return this.#awaitReady(member, started);
  }

  async #awaitReady(member: Member, started: MemberProcess): Promise<boolean> {
    while (!(await isServing(clientUrl(member.plan), DESPITE_ALARMS))) {
      if (started.hasEnded || this.#state === "stopping") return false;
      await new Promise((resolve) => setTimeout(resolve, HEALTH_EVERY_MS));
    }
    // If the member has ended, another process may have answered on its port.
    if (started.hasEnded || this.#state === "stopping") return false;
    member.isReady = true;
    this.#tell(member, readyText(member));
    await this.#formIfReady();
    return true;
  }

  async #formIfReady(): Promise<void> {
    // A change of members may have been cut short when the cluster last ran.
    if (this.#state === "starting" && this.#plan.hasFormed) await this.#settleAlone();
    const running = this.#members.filter((each) => !each.process.hasEnded);
    if (this.#state !== "starting" || running.length === 0 || !running.every(({ isReady }) => isReady)) return;
    this.#state = "running";
    const { directory, shownDirectory, commandFor } = this.#options;
    if (!this.#plan.hasFormed) this.#keep({ ...this.#plan, hasFormed: true });
    const observerStarts = Promise.all(this.#observers.map((observer) => this.#start(observer)));
    for (const member of running.filter((each) => this.#isLearner(each))) {
      this.#tell(member, `has no vote yet; in another terminal: ${commandFor(`cluster add ${member.plan.name}`)}`);
    }
    try {
      const control = await ControlServer.open(directory, this);
      if (this.#isRunning()) this.#control = control;
      else void control.close();
    } catch (error) {
      this.#say(`other commands cannot reach this one, so members that end stay away: ${(error as Error).message}`);
    }
    await observerStarts;
    if (!this.#isRunning()) return;
    const serving = this.#observers.filter(({ isReady }) => isReady).map(({ plan }) => plan);
    const observed =
      serving.length === 0 ? "" : `  ${commandFor(`get greeting --endpoints=${endpointsOf({ members: serving })}`)}\n`;
    const and = serving.length === 0 ? "" : ` and ${count(serving.length, "observer")}`;
    const seconds = ((performance.now() - this.#startedMs) / 1000).toFixed(1);
    const endpoints = endpointsOf(this.#plan);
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

  #sayWhileWaiting(): void {
    const timer = setInterval(() => {
      const waiting = this.#members
        .filter((each) => !each.isReady && !each.process.hasEnded)
        .map((each) => each.plan.name);
      if (this.#state === "starting")
        this.#say(`still waiting for ${waiting.join(", ")}; --verbose shows all they log`);
      else clearInterval(timer);
    }, STILL_WAITING_EVERY_MS);
    timer.unref();
  }

  #line(member: Member, line: string): void {
    if (this.#options.isVerbose) {
      this.#tell(member, line);
      return;
    }
    const told = member.lines.read(line, performance.now());
    // While all members stop, their warnings about each other are of no use, and neither are those of one that was removed.
    if (told !== null && this.#state !== "stopping" && !member.isGone) this.#tell(member, this.#withNames(told));
  }

  #ended(member: Member, { code, reason }: MemberEnd): void {
    const isClean = code === 0 || code === "SIGTERM";
    member.isReady = false;
    switch (this.#state) {
      case "starting":
        if (!member.isGone) this.#endedEarly(member, code, reason);
        break;
      case "running":
        if (member.isGone) break;
        // A member that has heard of its removal ends in order, and is no loss.
        if (code === 0 && !member.isHeld && this.#members.some(({ isReady }) => isReady)) {
          void this.#settleAlone().then(() => {
            if (!member.isGone && this.#isRunning() && member.process.hasEnded) this.#endedAlone(member, reason);
          });
        } else this.#endedAlone(member, reason);
        break;
      case "stopping":
        this.#tell(member, isClean ? "stopped" : `ended: ${reason}`);
        if (!isClean) this.#exitCode = 1;
        break;
      default:
        this.#state satisfies never;
    }
    if (this.#members.some((each) => !each.process.hasEnded) || this.#awaitsRestart()) return;
    if (this.#state === "running") {
      this.#say("no member is left; the data stays, and the same command starts the cluster again");
      this.#stop(1);
    }
    if (this.#observers.every((each) => each.process.hasEnded)) this.#end();
  }

  #endedEarly(member: Member, code: MemberEnd["code"], reason: string): void {
    const { name } = member.plan;
    const { commandFor } = this.#options;
    this.#tell(member, `ENDED before the cluster was ready: ${reason}`);
    const { running, needed } = this.#counts();
    // One that ends in order was removed, so the others may need fewer than the plan says.
    if (!this.#plan.hasFormed || running < (code === 0 ? 1 : needed)) {
      if (this.#plan.hasFormed)
        this.#say(`too few members are left; if their data is damaged: ${commandFor("cluster rescue")}`);
      this.#stop(1);
      return;
    }
    if (code !== 0)
      this.#tell(member, `if its data is damaged, when the others are ready: ${commandFor(`cluster replace ${name}`)}`);
    void this.#formIfReady();
  }

  #endedAlone(member: Member, reason: string): void {
    this.#tell(member, `ENDED: ${reason}. ${this.#observers.includes(member) ? "The members go on" : this.#outlook()}`);
    if (this.#isLost(member)) {
      this.#tell(member, this.#lostText(member));
      return;
    }
    if (!this.#options.restarts || member.isHeld) {
      const { name } = member.plan;
      if (this.#counts().running > 0 && this.#control !== null) {
        this.#tell(
          member,
          `to bring it back, in another terminal: ${this.#options.commandFor(`cluster start ${name}`)}`,
        );
      }
      return;
    }
    const lived = performance.now() - member.startedMs > LIVED_MS;
    member.restartCount = lived ? 1 : member.restartCount + 1;
    const delayMs = RESTART_BACKOFF.delayMs(member.restartCount);
    this.#tell(member, `is started again in ${delayMs / 1000} s`);
    setTimeout(() => {
      // `quorate cluster start` may have been quicker.
      if (this.#state !== "running" || !member.process.hasEnded || member.isHeld || member.isGone) return;
      if (this.#isLost(member)) this.#tell(member, this.#lostText(member));
      else void this.#start(member);
    }, delayMs);
  }

  #awaitsRestart(): boolean {
    return this.#options.restarts && this.#state === "running";
  }

  /** What the loss of a member means for the others. */
  #outlook(): string {
    const { running, needed, all } = this.#counts();
    if (running < needed) {
      const missing = needed - running === 1 ? "one is" : `${needed - running} are`;
      return `${running} of ${all} run, ${needed} are needed: nothing can be written until ${missing} back`;
    }
    const spare = running - needed;
    const rest = spare === 0 ? "one more loss stops it" : `it survives ${spare} more`;
    return `${running} of ${all} run, the cluster goes on; ${rest}`;
  }

  #counts(): { readonly running: number; readonly needed: number; readonly all: number } {
    const voters = this.#members.filter((member) => !this.#isLearner(member));
    const running = voters.filter((member) => !member.process.hasEnded).length;
    return { running, needed: Math.floor(voters.length / 2) + 1, all: voters.length };
  }

  #signalled(signal: NodeJS.Signals): void {
    if (this.#state !== "stopping") {
      this.#signalledMs = performance.now();
      this.#say(`${signal}: stopping all members`);
      this.#stop();
      return;
    }
    if (performance.now() - this.#signalledMs < SAME_SIGNAL_MS) return;
    this.#say(`${signal} again: killing what still runs`);
    this.#exitCode = 1;
    for (const member of this.#all) void member.process.end("SIGKILL");
  }

  #stop(exitCode = 0): void {
    if (this.#state === "stopping") return;
    this.#state = "stopping";
    this.#answered = this.#control?.close() ?? this.#answered;
    this.#exitCode = exitCode;
    for (const member of this.#all) void this.#stopOne(member);
    if (this.#all.every((member) => member.process.hasEnded)) this.#end();
  }

  #stopOne(member: Member): Promise<void> {
    return member.process.stop(() => {
      this.#tell(member, `DID NOT STOP within ${STOP_LIMIT_MS / 1000} s: KILLED (SIGKILL)`);
    });
  }

  /** Replaces the ids of members, which log lines have, by their names. */
  #withNames(text: string): string {
    let named = text;
    for (const { lines, plan } of this.#members) {
      if (lines.memberId !== null) named = named.replaceAll(lines.memberId, plan.name);
    }
    return named;
  }

  #tell(member: Member, text: string): void {
    process.stdout.write(`${member.prefix}${text}\n`);
  }

  #say(text: string): void {
    process.stdout.write(`cluster | ${text}\n`);
  }
}

/** `i`: for its colour. */
function memberOf(plan: MemberPlan, i: number): Member {
  return {
    plan,
    prefix: prefixOf(plan.name, i),
    lines: new MemberLines(),
    process: new MemberProcess(plan.name),
    startedMs: 0,
    restartCount: 0,
    isReady: false,
    isHeld: false,
    isGone: false,
  };
}

function count(many: number, what = "member"): string {
  return many === 1 ? `1 ${what}` : `${many} ${what}s`;
}

function readyText({ plan, process: started }: Member): string {
  return `is ready on ${clientUrl(plan)}, pid ${started.pid}`;
}

function prefixOf(name: string, i: number): string {
  const hasColour = process.stdout.isTTY === true && (process.env.NO_COLOR ?? "") === "";
  const padded = name.padEnd("cluster".length);
  return hasColour ? `\x1b[${COLOURS[i % COLOURS.length]}m${padded} |\x1b[0m ` : `${padded} | `;
}

/**
 * The user's environment without the variables of flags that this command sets, because a member refuses to start with both. All
 * other ETCD_* variables reach every member.
 */
function environmentOfMembers(): NodeJS.ProcessEnv {
  const environment = { ...process.env };
  for (const flag of PLACE_FLAGS) delete environment[`ETCD_${flag.toUpperCase().replaceAll("-", "_")}`];
  return environment;
}

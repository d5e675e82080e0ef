/**
 * Runs a cluster on this machine under one command: starts the members, prints what happens to them, and stops them all.
 *
 *   starting ──all ready──▶ running ──signal──▶ stopping ──▶ over
 *      └─a member ends, or a signal──────────────▲
 *
 * If a member ends during the start, the command ends, because a wrong flag, port or directory will not mend itself. If a
 * member ends later, that is reported, and it is started again only with --restart or by `quorate cluster start`: a user who
 * kills a member wants to see what the others do.
 */
import { isServing } from "@quorate/local-cluster/answers";
import { PLACE_FLAGS } from "@quorate/local-cluster/flags";
import { type MemberEnd, MemberProcess, STOP_LIMIT_MS } from "@quorate/local-cluster/member-process";
import { ignoresHangup } from "../head.ts";
import { type Controlled, ControlServer, type Outcome } from "./control.ts";
import { MemberLines } from "./member-lines.ts";
import { type ClusterPlan, clientUrl, endpointsOf, flagsOf, type MemberPlan, writePlan } from "./plan.ts";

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
const STILL_WAITING_EVERY_MS = 10_000;
const RESTART_LEAST_MS = 1000;
const RESTART_MOST_MS = 30_000;
/** After a member has run for this long, the delay before its next restart begins anew at the least one. */
const LIVED_MS = 10_000;
const COLOURS = [36, 33, 35, 32, 34, 31, 96] as const;

interface Member {
  readonly plan: MemberPlan;
  readonly prefix: string;
  readonly lines: MemberLines;
  process: MemberProcess | null;
  startedMs: number;
  restartDelayMs: number;
  isReady: boolean;
  /** It was stopped by name. */
  isHeld: boolean;
}

export class LocalCluster implements Controlled {
  readonly #options: LocalClusterOptions;
  readonly #members: Member[];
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
    this.#members = options.plan.members.map((plan, i) => ({
      plan,
      prefix: prefixOf(plan.name, i),
      lines: new MemberLines(),
      process: null,
      startedMs: 0,
      restartDelayMs: RESTART_LEAST_MS,
      isReady: false,
      isHeld: false,
    }));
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
    for (const member of this.#members) void this.#start(member);
    this.#sayWhileWaiting();
    await this.#over;
    await this.#answered;
    return this.#exitCode;
  }

  endedMembers(): readonly string[] {
    return this.#members.filter((member) => member.process!.hasEnded).map((member) => member.plan.name);
  }

  async startAgain(names: readonly string[]): Promise<readonly Outcome[]> {
    const asked = this.#members.filter(({ plan }) => names.includes(plan.name));
    // All are started before the first is waited for, because they may need each other for a majority.
    const starts = asked.map((member) => {
      if (this.#state !== "running" || !member.process!.hasEnded) return null;
      this.#tell(member, "is started again");
      return this.#start(member);
    });
    return Promise.all(asked.map((member, i) => this.#outcomeOf(member, starts[i]!)));
  }

  /** A member that was stopped by name stays away until it is started by name, also with --restart. */
  async stopMembers(names: readonly string[]): Promise<readonly Outcome[]> {
    const isAll = names.length === 0;
    const asked = this.#members.filter(({ plan }) => isAll || names.includes(plan.name));
    if (isAll) {
      this.#say("quorate cluster stop: stopping all members");
      this.#stop();
    }
    return Promise.all(
      asked.map(async (member) => {
        const { name } = member.plan;
        if (!isAll && member.process!.hasEnded) return { name, isDone: true, text: "has ended already" };
        member.isHeld = true;
        await (isAll ? member.process!.ended() : this.#stopOne(member));
        return { name, isDone: true, text: "has stopped" };
      }),
    );
  }

  /** `start`: as {@link #start} answered; null if it was not called. */
  async #outcomeOf(member: Member, start: Promise<boolean> | null): Promise<Outcome> {
    const { name } = member.plan;
    const { pid } = member.process!;
    if (this.#state !== "running") return { name, isDone: false, text: "cannot start: the cluster is stopping" };
    if (start === null) return { name, isDone: true, text: `runs already, pid ${pid}` };
    const { running, needed, all } = this.#counts();
    if (running < needed) {
      const text = `is started, pid ${pid}, and waits for others: ${running} of ${all} run, ${needed} are needed`;
      return { name, isDone: false, text };
    }
    if (await start) return { name, isDone: true, text: readyText(member) };
    return { name, isDone: false, text: "has ended again; the terminal of quorate cluster up shows why" };
  }

  /** Resolves with whether the member has become ready; if not, it has ended, or the cluster stops. */
  #start(member: Member): Promise<boolean> {
    const { plan, directory, program, programArgs, serveFlags } = this.#options;
    const started = new MemberProcess(member.plan.name, {
      onLine: (line) => this.#line(member, line),
      onEnd: (end) => this.#ended(member, end),
    });
    member.process = started;
    started.launch({
      program,
      args: [...programArgs, ...flagsOf(plan, member.plan, directory), ...serveFlags],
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
    while (!(await isServing(clientUrl(member.plan)))) {
      if (started.hasEnded || this.#state === "stopping") return false;
      await new Promise((resolve) => setTimeout(resolve, HEALTH_EVERY_MS));
    }
    // If the member has ended, another process may have answered on its port.
    if (started.hasEnded || this.#state === "stopping") return false;
    member.isReady = true;
    this.#tell(member, readyText(member));
    if (this.#state === "starting" && this.#members.every((each) => each.isReady)) await this.#formed();
    return true;
  }

  async #formed(): Promise<void> {
    this.#state = "running";
    const { plan, directory, shownDirectory, commandFor } = this.#options;
    if (!plan.hasFormed) writePlan(directory, { ...plan, hasFormed: true });
    try {
      const control = await ControlServer.open(directory, this);
      if (this.#isRunning()) this.#control = control;
      else void control.close();
    } catch (error) {
      this.#say(`other commands cannot reach this one, so members that end stay away: ${(error as Error).message}`);
    }
    const seconds = ((performance.now() - this.#startedMs) / 1000).toFixed(1);
    const endpoints = endpointsOf(plan);
    process.stdout.write(
      `\n${count(this.#members.length)} ready after ${seconds} s. Ctrl-C stops them; the data stays in ${shownDirectory}.\n\n` +
        `  export ETCDCTL_ENDPOINTS=${endpoints}\n` +
        `  ${commandFor("put greeting hello")}\n` +
        `  ${commandFor("cluster status")}\n\n`,
    );
  }

  #isRunning(): boolean {
    return this.#state === "running";
  }

  #sayWhileWaiting(): void {
    const timer = setInterval(() => {
      const waiting = this.#members.filter((member) => !member.isReady).map((member) => member.plan.name);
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
    // While all members stop, their warnings about each other are of no use.
    if (told !== null && this.#state !== "stopping") this.#tell(member, this.#withNames(told));
  }

  #ended(member: Member, { code, reason }: MemberEnd): void {
    const isClean = code === 0 || code === "SIGTERM";
    member.isReady = false;
    switch (this.#state) {
      case "starting":
        this.#tell(member, `ENDED before the cluster was ready: ${reason}`);
        this.#stop(1);
        break;
      case "running":
        this.#endedAlone(member, reason);
        break;
      case "stopping":
        this.#tell(member, isClean ? "stopped" : `ended: ${reason}`);
        if (!isClean) this.#exitCode = 1;
        break;
      default:
        this.#state satisfies never;
    }
    if (this.#members.every((each) => each.process!.hasEnded) && !this.#awaitsRestart()) {
      if (this.#state === "running") {
        this.#say("no member is left; the data stays, and the same command starts the cluster again");
        void this.#control?.close();
        this.#exitCode = 1;
      }
      this.#end();
    }
  }

  #endedAlone(member: Member, reason: string): void {
    this.#tell(member, `ENDED: ${reason}. ${this.#outlook()}`);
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
    const delayMs = lived ? RESTART_LEAST_MS : member.restartDelayMs;
    member.restartDelayMs = Math.min(2 * delayMs, RESTART_MOST_MS);
    this.#tell(member, `is started again in ${delayMs / 1000} s`);
    setTimeout(() => {
      // `quorate cluster start` may have been quicker.
      if (this.#state === "running" && member.process!.hasEnded && !member.isHeld) void this.#start(member);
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
    const all = this.#members.length;
    return { running: all - this.endedMembers().length, needed: Math.floor(all / 2) + 1, all };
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
    for (const member of this.#members) void member.process!.end("SIGKILL");
  }

  #stop(exitCode = 0): void {
    if (this.#state === "stopping") return;
    this.#state = "stopping";
    this.#answered = this.#control?.close() ?? this.#answered;
    this.#exitCode = exitCode;
    for (const member of this.#members) void this.#stopOne(member);
    if (this.#members.every((member) => member.process!.hasEnded)) this.#end();
  }

  #stopOne(member: Member): Promise<void> {
    return member.process!.stop(() => {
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

function count(members: number): string {
  return members === 1 ? "1 member" : `${members} members`;
}

function readyText({ plan, process: started }: Member): string {
  return `is ready on ${clientUrl(plan)}, pid ${started!.pid}`;
}

function prefixOf(name: string, i: number): string {
  const hasColour = process.stdout.isTTY === true && (process.env.NO_COLOR ?? "") === "";
  const padded = name.padEnd("cluster".length);
  return hasColour ? `\x1b[${COLOURS[i]}m${padded} |\x1b[0m ` : `${padded} | `;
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

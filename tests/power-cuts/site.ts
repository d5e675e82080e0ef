/**
 * A cluster whose members sync for real, each on a volume of its own, and whose machines can lose power.
 *
 * A cut stops every process of the machines, kills them, and only then shuts their volumes down. So no process
 * acknowledges anything after its disk is gone, and none reacts to another's exit. A kill flushes nothing.
 *
 * What a volume keeps changes only with a sync. So the middle of an operation is one of its syncs, at which breakpoint.cjs
 * holds it. With QUORATE_POWER_CUTS=all, the tests cut at every sync, and not only at those that they name.
 */
import assert from "node:assert/strict";
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { sweep } from "@quorate/platform/testing";
import { Cluster, type ClusterMember, type Program } from "../harness/cluster.ts";
import { MAIN, NODE, RunningCommand, until, WAIT_TIMEOUT_MS } from "../harness/processes.ts";
import { Volume } from "../harness/volume.ts";
import { killTree, signal } from "../runner/process-tree.ts";

/** A process that outlived a killed test would keep the test's mounts. */
export const DIES_WITH_TEST: Program = ["setpriv", "--pdeathsig=KILL"];
/** These override the harness's flags. */
const FLAGS = ["--unsafe-no-fsync=false"];
const STEPS_SHOWN = 15;
const CUTS_AT_EVERY_SYNC = process.env.QUORATE_POWER_CUTS === "all";

/**
 * The first step that matches `after`, or the `syncCount`th sync from there on. A step is `sync PATH`, `rename FROM TO`,
 * `link FROM TO` or `unlink PATH`, and a path begins with the name of its machine.
 */
interface Breakpoint {
  readonly after: RegExp;
  readonly syncCount: number;
  readonly isOptional?: boolean;
}

export function at(step: RegExp): Breakpoint {
  return { after: step, syncCount: 0 };
}

/** The first sync after a step. It commits the journal, and so the step is durable. */
export function onceDurable(step: RegExp): Breakpoint {
  return { after: step, syncCount: 1 };
}

/** Leaves a moment to `npm run test:all`. */
export function optional(moment: Breakpoint): Breakpoint {
  return { ...moment, isOptional: true };
}

export type Moment = Breakpoint | "success";

export interface Operation {
  /** Starts the operation, and returns a function that says whether it has reported success. */
  begin(): Promise<() => boolean | Promise<boolean>>;
  /** The machines that lose power in the middle of the operation. Default: all, as after its success. */
  readonly victims?: readonly Machine[];
}

/** A member, or storage that the members share. */
type Machine = ClusterMember | Volume;

export interface SiteOptions {
  readonly size: number;
  readonly flags?: readonly string[];
}

/** Runs `test` with members that are not started yet. A failure names the last cut, and has the members' log output. */
export async function withSite({ size, flags = [] }: SiteOptions, test: (site: Site) => Promise<void>): Promise<void> {
  const program: Program = [...DIES_WITH_TEST, NODE, MAIN, "serve"];
  const site = new Site(await Cluster.make({ size, program, flags: [...FLAGS, ...flags] }));
  try {
    site.mountVolumes();
    await test(site);
  } catch (error) {
    throw new Error(`${(error as Error).message}\n${site.describe()}`, { cause: error });
  } finally {
    await site.dispose();
  }
}

export class Site {
  readonly cluster: Cluster;
  /** A directory that never loses power. */
  readonly directory: string;
  readonly #volumes = new Map<Machine, Volume>();
  readonly #commands = new Map<RunningCommand, ClusterMember>();
  readonly #breakpoint: string;
  #lastMoment: Moment | null = null;
  #wasReached = false;
  #turn = 0;

  constructor(cluster: Cluster) {
    this.cluster = cluster;
    this.directory = realpathSync(dirname(cluster.members[0]!.directory));
    this.#breakpoint = join(this.directory, "breakpoint");
    mkdirSync(this.#breakpoint);
    const preload = `--require ${JSON.stringify(join(import.meta.dirname, "breakpoint.cjs"))}`;
    for (const member of cluster.members) {
      member.environment = {
        NODE_OPTIONS: preload,
        BREAKPOINT_DIRECTORY: this.#breakpoint,
        BREAKPOINT_MACHINE: member.name,
      };
    }
  }

  mountVolumes(): void {
    for (const member of this.cluster.members) this.#volumes.set(member, new Volume(member.directory));
  }

  /** Adds a machine that only stores files. */
  addStorage(name: string): Volume {
    mkdirSync(join(this.directory, name));
    const volume = new Volume(join(this.directory, name));
    this.#volumes.set(volume, volume);
    return volume;
  }

  /** Starts the members that do not run, and waits until they are healthy. Fails at once if one exits. */
  async start(members: readonly ClusterMember[] = this.cluster.members, flags: readonly string[] = []): Promise<void> {
    for (const member of members) if (member.hasExited) await member.start(flags);
    for (const member of members) {
      await until(`${member.name} is healthy`, () => {
        for (const { name, hasExited, exitReason } of members) assert.ok(!hasExited, `${name} exited: ${exitReason}`);
        return member.isHealthy();
      });
    }
  }

  /** Starts `quorate` on a member's machine. Returns whether it has succeeded, and throws once it has failed. */
  command(member: ClusterMember, ...args: string[]): () => boolean {
    const [program, ...before] = DIES_WITH_TEST;
    const options = { cwd: member.directory, env: { ...process.env, ...member.environment } };
    const command = new RunningCommand(program, [...before, NODE, MAIN, ...args], options);
    this.#commands.set(command, member);
    let code: number | string | undefined;
    void command.end().then((result) => {
      this.#commands.delete(command);
      code = result.code;
    });
    return () => {
      if (code !== undefined) assert.equal(code, 0, `quorate ${args.join(" ")} failed:\n${command.output}`);
      return code === 0;
    };
  }

  async run(member: ClusterMember, ...args: string[]): Promise<void> {
    await until(`quorate ${args.join(" ")} succeeds`, this.command(member, ...args));
  }

  /** Cuts the power of these machines at once. Their volumes are mounted again, but nothing is started. */
  async cut(victims: readonly Machine[] = [...this.#volumes.keys()]): Promise<void> {
    const exits = this.#kill(victims);
    await Promise.all([...victims.map((victim) => this.#volumes.get(victim)!.losePower()), exits]);
  }

  /** Yields these moments, and then "success". To cut at every sync, it counts from the first one. */
  *moments(...named: Breakpoint[]): Generator<Moment> {
    const quick = named.filter(({ isOptional }) => CUTS_AT_EVERY_SYNC || !isOptional);
    yield* sweep({ quick, thorough: named });
    for (let syncCount = 2; CUTS_AT_EVERY_SYNC && this.#wasReached; syncCount++) yield { ...named[0]!, syncCount };
    yield "success";
  }

  /** Returns this machine alone and all machines, in turn. */
  oneOrAll(one: Machine): Machine[] {
    return this.#turn++ % 2 === 0 ? [one] : [...this.#volumes.keys()];
  }

  /** Begins an operation, and cuts the power when it has come to the moment. */
  async cutAt(moment: Moment, { begin, victims }: Operation): Promise<void> {
    const path = (name: string): string => join(this.#breakpoint, name);
    this.#lastMoment = moment;
    for (const name of readdirSync(this.#breakpoint)) rmSync(path(name));
    const { after, syncCount } = moment === "success" ? at(/^never$/) : moment;
    const text = JSON.stringify({ after: after.source, syncCount, root: this.directory, testPid: process.pid });
    writeFileSync(path("moment.new"), text);
    renameSync(path("moment.new"), path("moment"));
    const hasSucceeded = await begin();
    await until("the moment has come", () => existsSync(path("reached")) || hasSucceeded());
    this.#wasReached = existsSync(path("reached"));
    await this.cut(moment === "success" ? undefined : victims);
    rmSync(path("moment"));
    if (moment !== "success" && syncCount <= 1) assert.ok(this.#wasReached, "the cut interrupts the operation");
  }

  /** Cuts all power, and keeps the state of the volumes for {@link revert}. */
  async save(): Promise<void> {
    await this.cut();
    for (const volume of this.#volumes.values()) await volume.save();
  }

  async revert(): Promise<void> {
    await this.#kill([...this.#volumes.keys()]);
    for (const volume of this.#volumes.values()) await volume.revert();
  }

  describe(): string {
    const moment = this.#lastMoment;
    const when = typeof moment === "object" && moment ? `sync ${moment.syncCount} from ${moment.after}` : moment;
    const files = readdirSync(this.#breakpoint).filter((name) => name.endsWith(".steps"));
    const steps = files
      .map((name) => readFileSync(join(this.#breakpoint, name), "utf8").split(/^/m).slice(-STEPS_SHOWN).join(""))
      .join("");
    return `${when === null ? "" : `--- the last moment was ${when}, after these steps:\n${steps}`}${this.cluster.logs()}`;
  }

  async dispose(): Promise<void> {
    this.cluster.abandonClients();
    await this.#kill(this.cluster.members);
    for (const volume of this.#volumes.values()) volume.dispose();
    await this.cluster.dispose();
  }

  /** Kills the machines' processes with their workers before it returns. Resolves when they have exited. */
  #kill(victims: readonly Machine[]): Promise<unknown> {
    const members = this.cluster.running.filter((member) => victims.includes(member));
    const commands = [...this.#commands].filter(([, member]) => victims.includes(member)).map(([command]) => command);
    const pids = [...members, ...commands.map(({ child }) => child)].map(({ pid }) => pid!);
    for (const pid of pids) signal(pid, "SIGSTOP");
    for (const pid of pids) killTree(pid);
    return Promise.all([...members.map((member) => member.end("SIGKILL")), ...commands.map((each) => each.end())]);
  }
}

export function dataOf({ directory }: ClusterMember): string {
  return join(directory, "data");
}

/** Returns a function that returns what the member has logged since this call. */
export function logFromNow(member: ClusterMember): () => string {
  // The member's log is trimmed at its start, so a position would move.
  const tail = member.log.slice(-1000);
  return () => member.log.slice(member.log.indexOf(tail) + tail.length);
}

/** Returns the arguments that save a member's snapshot, with timeouts that a pause of the machine does not reach. */
export function snapshotSave({ clientUrl }: ClusterMember, path: string): string[] {
  const timeouts = ["dial", "command"].map((name) => `--${name}-timeout=${WAIT_TIMEOUT_MS}ms`);
  return ["ctl", "snapshot", "save", path, `--endpoints=${clientUrl}`, ...timeouts];
}

/** Returns the arguments, apart from --data-dir, that restore a snapshot as a cluster of this one member. */
export function snapshotRestore({ name, peerUrl }: ClusterMember, path: string): string[] {
  const identity = [
    `--name=${name}`,
    `--initial-cluster=${name}=${peerUrl}`,
    `--initial-advertise-peer-urls=${peerUrl}`,
  ];
  return ["utl", "snapshot", "restore", path, ...identity];
}

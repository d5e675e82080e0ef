/**
 * Simulated machines for operational tests, each with its own network namespace and working directory. A background
 * writer puts numbered keys and records which writes were acknowledged.
 */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { get as getPlain, type IncomingMessage } from "node:http";
import { get as getSecure } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { type ConnectOptions, connect, type Store } from "@quorate/client";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { invite } from "../../packages/host/src/pki/local-ca.ts";
import { type Host, NamespacedNetwork } from "../harness/network.ts";
import { CTL_TIMEOUTS, MAIN, NODE, RunningCommand, sleep, until, WAIT_TIMEOUT_MS } from "../harness/processes.ts";
import { oneLine, untilReported } from "./commands.ts";

/**
 * fsync is unnecessary because only processes are killed. The election timeout is long because tests count elections,
 * and a leader on a busy machine may stall for two seconds.
 */
const SETTINGS = { ETCD_UNSAFE_NO_FSYNC: "true", ETCD_ELECTION_TIMEOUT: "3000" };
/** The default ratio. Heartbeats are half of the CPU time of an idle member. */
const HEARTBEATS_PER_ELECTION = 10;
export const QUORATE: readonly string[] = [NODE, MAIN, "serve"];
export const READY: RegExp = /ready to serve client requests/;
export const VOTES: RegExp = /this member votes now/;
const LOG_CHARACTERS_SHOWN = 1500;

export class Machine {
  readonly host: Host;
  readonly directory: string;
  member: MemberProcess = new MemberProcess("nobody");
  /** The command that starts the member. */
  server: readonly string[] = QUORATE;
  /** The environment variables that the member gets besides this process's. */
  settings: Readonly<Record<string, string>> = SETTINGS;
  /** The flags of the most recent start. */
  flags: readonly string[] = [];
  readonly #commands: RunningCommand[] = [];

  constructor(host: Host, directory: string) {
    this.host = host;
    this.directory = directory;
    mkdirSync(directory);
  }

  get address(): string {
    return this.host.address;
  }

  /** Client TLS options that present this member's certificate. */
  get certificates(): ConnectOptions {
    const file = (name: string): string => readFileSync(join(this.dataDirectory, "authority", name), "latin1");
    return { tls: { ca: file("authority.pem"), cert: file("member.pem"), key: file("member.key") } };
  }

  get dataDirectory(): string {
    return join(this.directory, readdirSync(this.directory).find((name) => name.endsWith(".etcd"))!);
  }

  /** Issues a join token from this voter's files, without the CPU time that `cluster invite` takes. */
  token(issue: typeof invite = invite): string {
    return issue(this.dataDirectory, [`https://${this.address}:2380`], Date.now() + 3_600_000);
  }

  /** Starts the member. By default it reuses the previous flags, as a systemd unit would. */
  serve(flags: readonly string[] = this.flags): this {
    this.flags = flags;
    this.member = new MemberProcess(this.address, { keptLogCharacters: 300_000 });
    const [program, args] = this.host.command(this.server[0]!, [...this.server.slice(1), ...flags]);
    const heartbeatMs = Number(this.settings.ETCD_ELECTION_TIMEOUT ?? 1000) / HEARTBEATS_PER_ELECTION;
    const environment = { ...process.env, ETCD_HEARTBEAT_INTERVAL: String(heartbeatMs), ...this.settings };
    this.member.launch({ program, args, directory: this.directory, environment });
    return this;
  }

  /**
   * Starts the member with the `serve` command line that `command` prints for this machine or for "the new machine".
   */
  async serveWithPrintedCommand(command: RunningCommand): Promise<this> {
    const line = await command.until(`it says what to run on ${this.address}`, () =>
      command.printed.find((each) => new RegExp(`^On (${this.address}|the new machine)[,:]`).test(each)),
    );
    return this.serve(line.replace(/^.* serve /, "").split(" "));
  }

  /** Waits until the member's log output matches `text`. Throws if the member exits first. */
  async untilLogged(text: RegExp): Promise<void> {
    await until(`${this.address} logs ${text}`, () => {
      const { hasExited: hasEnded, log } = this.member;
      if (hasEnded && !text.test(log)) throw new Error(`${this.address} has ended without logging ${text}`);
      return text.test(log);
    });
  }

  /** Waits until the member passes its health check, which needs a leader that a quorum confirms. */
  async untilServing(): Promise<void> {
    const hasCa = existsSync(join(this.dataDirectory, "authority"));
    const options = { host: this.address, port: 2379, path: "/health", agent: false };
    const isHealthy = (resolve: (isOk: boolean) => void): void => {
      const read = (response: IncomingMessage): void => resolve(response.resume().statusCode === 200);
      const sent = hasCa
        ? getSecure({ ...options, ...(this.certificates.tls as object) }, read)
        : getPlain(options, read);
      sent.on("error", () => resolve(false));
    };
    await until(`${this.address} serves`, () => new Promise(isHealthy));
  }

  /** Waits until `cluster status` here prints `text` and exits with `code`. Resolves with its output on one line. */
  async untilStatus(text: RegExp, code?: number): Promise<string> {
    return oneLine(await untilReported(() => this.type("cluster", "status").end(), text, code));
  }

  async untilExited(): Promise<string> {
    await until(`${this.address} ends`, () => this.member.hasExited);
    return this.member.log;
  }

  /** Starts `quorate` with these arguments on this machine. */
  type(...words: string[]): RunningCommand {
    const command = new RunningCommand(...this.host.command(NODE, [MAIN, ...words]), { cwd: this.directory });
    this.#commands.push(command);
    return command;
  }

  /** Resolves with the command's output. Throws unless it exits with `code`. */
  async run(words: string, code = 0): Promise<string> {
    const isPatient = code === 0 && /^(ctl|put|get|del|snapshot) /.test(words);
    const timeout = isPatient ? CTL_TIMEOUTS : [];
    return expectExit(this.type(...words.split(" "), ...timeout), code);
  }

  async kill(): Promise<void> {
    for (const command of this.#commands.splice(0)) await command.stop();
    if (!this.member.hasExited) await this.member.end("SIGKILL");
  }

  async loseDisk(): Promise<void> {
    await this.kill();
    rmSync(this.dataDirectory, { recursive: true });
  }
}

/** Resolves with the command's output. Throws unless it exits with `code`. */
export async function expectExit(command: RunningCommand, code = 0): Promise<string> {
  assert.equal((await command.end()).code, code, command.output);
  return command.output;
}

export class Machines {
  readonly network: NamespacedNetwork = new NamespacedNetwork();
  readonly #root: string = mkdtempSync(join(tmpdir(), "quorate-days-"));
  readonly #all: Machine[] = [];
  readonly #writers: Writer[] = [];

  async add(): Promise<Machine> {
    const machine = new Machine(await this.network.addHost(), join(this.#root, String(this.#all.length + 1)));
    this.#all.push(machine);
    return machine;
  }

  /** Starts concurrent writes of new keys that go only to the machines `at`, and continue while those are down. */
  load(at: readonly Machine[], credentials: ConnectOptions): Writer {
    const urls = at.map(({ address }) => `https://${address}:2379`);
    const options = { ...credentials, discover: false };
    const writer = new Writer(urls, options, `load${this.#writers.length}/`, LOAD_CONCURRENCY);
    this.#writers.push(writer);
    return writer;
  }

  /** Asserts that the cluster of `current` accepts writes, and has every acknowledged write of every {@link load}. */
  async verifyLoad(t: TestContext, current: Writer): Promise<void> {
    await current.untilWritten();
    const counts = await Promise.all(this.#writers.map((each) => each.verifyAt(current.store)));
    t.diagnostic(`${counts.join(" + ")} acknowledged writes are there`);
  }

  /** Simulates the loss of a machine: its processes are killed and packets to it are silently dropped. */
  async destroy(machine: Machine): Promise<void> {
    for (const other of this.#all) if (other !== machine) this.network.cutBothWays(machine.host, other.host);
    await machine.kill();
  }

  /** Runs a scenario. On failure, appends the tail of each member's log output to the error. */
  async during(scenario: () => Promise<void>): Promise<void> {
    try {
      await scenario();
    } catch (error) {
      const logs = this.#all.map(
        ({ address, member }) => `--- ${address} wrote:\n${member.log.slice(-LOG_CHARACTERS_SHOWN)}`,
      );
      throw new Error(`${(error as Error).stack}\n${logs.join("\n")}`, { cause: error });
    }
  }

  async dispose(): Promise<void> {
    await Promise.all(this.#writers.map((writer) => writer.stop()));
    await Promise.all(this.#all.map((machine) => machine.kill()));
    this.network.dispose();
    rmSync(this.#root, { recursive: true, force: true });
  }
}

/** Runs a scenario on machines of its own. */
export async function withMachines(t: TestContext, scenario: (machines: Machines) => Promise<void>): Promise<void> {
  const machines = new Machines();
  t.after(() => machines.dispose());
  await machines.during(() => scenario(machines));
}

/** Starts a cluster with the built-in CA on the first machine, and lets the others join it. All get `flags`. */
export async function formCluster(
  [first, ...others]: readonly Machine[],
  flags: readonly string[] = [],
): Promise<void> {
  await first!.serve(["--address", first!.address, ...flags]).untilLogged(READY);
  for (const each of others) await each.serve(["--join", first!.token(), ...flags]).untilLogged(VOTES);
}

/** Returns etcd's flags for a member of the initial cluster `among`. The first six words also suit `utl snapshot restore`. */
export function etcdFlagsOf({ address }: Machine, among: readonly Machine[]): string[] {
  const cluster = among.map((each) => `${each.address}=http://${each.address}:2380`).join();
  return [
    ...["--name", address, "--initial-cluster", cluster, "--initial-advertise-peer-urls", `http://${address}:2380`],
    ...["--listen-peer-urls", "http://0.0.0.0:2380", "--listen-client-urls", "http://0.0.0.0:2379"],
    ...["--advertise-client-urls", `http://${address}:2379`],
  ];
}

/** The timeout of the calls that a {@link Writer} repeats anyway. */
const ATTEMPT_TIMEOUT = "2s";
/** The pause between writes. A write costs new members 8 ms of CPU time, and a writer runs for minutes. */
const PAUSE_MS = 500;
/** The pause between writes while a test waits for them. */
const AWAITED_PAUSE_MS = 5;
/** The number of concurrent writes of {@link Machines.load}. */
const LOAD_CONCURRENCY = 4;

/** A client that writes continuously and stays connected through all scenarios. */
export class Writer {
  readonly store: Store;
  readonly #prefix: string;
  #acknowledged: string[] = [];
  readonly #revisions = new Map<string, number>();
  #longestPauseMs = 0;
  /** The number of acknowledged writes that a test is waiting for. */
  #goal = 0;
  #isStopped = false;
  #isPaused = false;
  #keyCount = 0;
  /** The latest write of each loop. */
  readonly #writing: Promise<unknown>[] = [];

  /** `prefix` is the prefix of the keys to write, and `concurrency` the number of loops that write them. */
  constructor(urls: readonly string[], options: ConnectOptions = {}, prefix = "load/", concurrency = 1) {
    this.#prefix = prefix;
    this.store = connect(urls.join(), { timeout: WAIT_TIMEOUT_MS, ...options });
    for (let loop = 0; loop < concurrency; loop++) void this.#write(loop);
  }

  async #write(loop: number): Promise<void> {
    for (let lastMs = performance.now(); !this.#isStopped;) {
      const key = `${this.#prefix}${this.#keyCount++}`;
      if (this.#isPaused) lastMs = performance.now();
      else {
        this.#writing[loop] = this.store.put(key, "", { timeout: ATTEMPT_TIMEOUT }).then(
          ({ revision }) => {
            this.#acknowledged.push(key);
            this.#revisions.set(key, revision);
            this.#longestPauseMs = Math.max(this.#longestPauseMs, performance.now() - lastMs);
            lastMs = performance.now();
          },
          () => {},
        );
        await this.#writing[loop];
      }
      await sleep(this.#acknowledged.length < this.#goal ? AWAITED_PAUSE_MS : PAUSE_MS);
    }
  }

  get acknowledged(): readonly string[] {
    return this.#acknowledged;
  }

  /** The default exceeds the number of writes in flight, so some of them have begun after this call. */
  async untilWritten(count: number = 2 * LOAD_CONCURRENCY): Promise<void> {
    const goal = this.#acknowledged.length + count;
    this.#goal = goal;
    await until("writes are acknowledged", () => this.#acknowledged.length >= goal);
    this.#goal = 0;
  }

  /** Runs `work` with writes paused. Afterwards, only the keys then in the store are expected. */
  async whilePaused(work: () => Promise<void>): Promise<void> {
    this.#isPaused = true;
    await Promise.all(this.#writing);
    await work();
    this.#acknowledged = await until("the store answers", () => this.#stored().catch(() => null));
    this.#isPaused = false;
  }

  /**
   * Stops expecting the writes that a restore discarded: those between the backup's revision and the new cluster's
   * first revision. `said` is the restore's output. Call this once no old member is serving.
   */
  restored(said: string): void {
    const [backup, first] = [/The backup is .*?revision (\d+)/, /raise the revision to (\d+)/].map((each) =>
      Number(each.exec(said)![1]),
    );
    const isGivenUp = (revision: number): boolean => revision > backup! && revision < first!;
    this.#acknowledged = this.#acknowledged.filter((key) => !isGivenUp(this.#revisions.get(key) ?? 0));
  }

  /**
   * Asserts that writes still succeed and that no acknowledged write is lost. Reports the longest write pause since the
   * last call.
   */
  async verify(t: TestContext): Promise<void> {
    await this.untilWritten();
    const count = await this.verifyAt(this.store);
    t.diagnostic(
      `${count} acknowledged writes are there; the longest pause was ${Math.round(this.#longestPauseMs)} ms`,
    );
    this.#longestPauseMs = 0;
  }

  /** Asserts that `store` has every write acknowledged so far, and resolves with their count. */
  async verifyAt(store: Store): Promise<number> {
    const expected = [...this.#acknowledged];
    const stored = new Set(await until("the store answers", () => this.#stored(store).catch(() => null)));
    assert.deepEqual(
      expected.filter((key) => !stored.has(key)),
      [],
    );
    return expected.length;
  }

  async #stored(store: Store = this.store): Promise<string[]> {
    const keys: string[] = [];
    for await (const { key } of store.entries(this.#prefix, { keysOnly: true, timeout: ATTEMPT_TIMEOUT }))
      keys.push(key);
    return keys;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.store.close();
  }
}

export interface ClusterState {
  /** The addresses of the voters, sorted. */
  readonly voters: readonly string[];
  readonly leader: string;
  readonly term: number;
}

interface MemberReport {
  readonly endpoint: string;
  readonly role: string;
  readonly isLearner: boolean;
  readonly raftTerm: number;
}

/** Waits until `cluster status` on this machine reports a healthy cluster. */
export async function untilHealthy(machine: Machine, ...flags: string[]): Promise<ClusterState> {
  const status = () => machine.type("cluster", "status", "-w", "json", ...flags).end();
  const { members }: { members: MemberReport[] } = JSON.parse(await untilReported(status, /"members"/, 0));
  const addressOf = ({ endpoint }: MemberReport): string =>
    endpoint.replace("127.0.0.1", machine.address).replace(/:\d+$/, "");
  const leader = members.find(({ role }) => role === "leader")!;
  const voters = members.filter(({ isLearner }) => !isLearner).map(addressOf);
  return { voters: voters.sort(), leader: addressOf(leader), term: leader.raftTerm };
}

export function addressesOf(machines: readonly Machine[]): string[] {
  return machines.map(({ address }) => address).sort();
}

/**
 * A cluster of real processes for fault tests, whose members can be started, stopped, killed, paused, wiped, added and
 * removed under load. The program is Quorate, or etcd if FAULTS_PROGRAM=etcd (ETCD names the binary, 3.6 or newer).
 * Both take the same flags, and nothing else here depends on the choice.
 */
import { execFileSync } from "node:child_process";
import {
  closeSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  statfsSync,
  writeSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  type Member,
  MemberAddRequest,
  MemberAddResponse,
  MemberListRequest,
  MemberListResponse,
  MemberPromoteRequest,
  MemberPromoteResponse,
  MemberRemoveRequest,
  MemberRemoveResponse,
  MoveLeaderRequest,
  MoveLeaderResponse,
  StatusRequest,
  StatusResponse,
} from "@quorate/api/messages";
import { initialClusterOf, memberFlags } from "@quorate/local-cluster/member-flags";
import { isServing } from "@quorate/local-cluster/member-probes";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import type { CallOptions } from "@quorate/rpc";
import { type Host, LoopbackNetwork, type Network } from "./network.ts";
import { CHEAP_PASSWORDS, MAIN, NODE, repeatWhile, until, WAIT_TIMEOUT_MS } from "./processes.ts";
import { pathOf, unless } from "./programs.ts";
import { Calls, isTransient, LEARNER_LAGS } from "./rpc.ts";

/** A program that takes etcd's flags, and the arguments before them. */
export type Program = readonly [string, ...string[]];

/** The program under test. Nothing else depends on which it is. */
export const THIS_PROGRAM: Program = process.env.FAULTS_PROGRAM === "etcd" ? [pathOf("etcd")] : [NODE, MAIN, "serve"];

export const ELECTION_TIMEOUT_MS = 500;
export const STABLE_ELECTION_TIMEOUT_MS = 3000;

/**
 * Short election timeouts, and a Raft log so short that a member that was down needs a snapshot. fsync is off, which
 * saves a third of the CPU time and is safe because only processes are killed, never the machine.
 */
const FLAGS: readonly string[] = [
  "--unsafe-no-fsync",
  `--election-timeout=${ELECTION_TIMEOUT_MS}`,
  "--snapshot-count=200",
  "--snapshot-catchup-entries=50",
  CHEAP_PASSWORDS,
];

/**
 * The flag for tests that send many writes at once and expect a response to each. With the short Raft log, a burst of
 * 60 writes can make a healthy follower need a snapshot. A follower that receives its clients' writes in a snapshot
 * never applies them one by one, so it cannot respond to them. The value is etcd's default.
 */
export const LONG_RAFT_LOG = "--snapshot-catchup-entries=5000";

/**
 * The flag for tests that expect the leader to stay, and seldom wait for an election. With the short election timeout,
 * a leader that a busy machine stalls for half a second is replaced, and the writes in flight fail.
 */
export const STABLE_LEADER: string = `--election-timeout=${STABLE_ELECTION_TIMEOUT_MS}`;

/** The timeout of a status request that is repeated anyway, and may go to a paused member. */
const POLL_TIMEOUT_MS = 2000;

/** The timeout of a call that changes the cluster. A lost proposal gets no response. */
const CALL_TIMEOUT_MS = 5000;

/** The errors of a change that came too early, or met an election, to which etcd gives no transient status code. */
const NOT_YET =
  /not enough started members|not leader|not supported for learner|raft proposal dropped|timed out|deadline exceeded/;

/** Where a member with TLS serves its health checks and metrics in plain HTTP, as under kubeadm. */
const METRICS_PORT = 2381;

/** How much of each member's log the message of a failure shows. */
const LOG_CHARACTERS_SHOWN = 4000;
const LOG_CHARACTERS_KEPT = 200_000;

export interface ClusterOptions {
  readonly size: number;
  /** Default: ports of 127.0.0.1. Disposed of with the cluster. */
  readonly network?: Network;
  /** Extra flags for every member, appended to the defaults. */
  readonly flags?: readonly string[];
  /** What the members run first. Default: {@link THIS_PROGRAM}. */
  readonly program?: Program;
  /** The environment variables that every member gets besides this process's. */
  readonly environment?: Readonly<Record<string, string>>;
  /** True to run with the program's own timeouts, Raft log and fsync, instead of the tests'. Default: false. */
  readonly hasProductionDefaults?: boolean;
  /** For TLS on the client and peer ports. Each host must have an address of its own. Default: no TLS. */
  readonly certificate?: SelfSignedCertificate | undefined;
}

/** A certificate for the addresses of all members, which is also their CA. */
export interface SelfSignedCertificate {
  readonly certificateFile: string;
  readonly keyFile: string;
}

/**
 * Runs `test` with a started, healthy cluster, then disposes of it. On failure, the error includes the tail of each
 * member's log output.
 */
export async function withCluster(options: ClusterOptions, test: (cluster: Cluster) => Promise<void>): Promise<void> {
  const cluster = new SharedCluster(() => options);
  try {
    await cluster.with(test);
  } finally {
    await cluster.dispose();
  }
}

/**
 * A cluster shared by consecutive tests, because starting a member costs a second or two of CPU time. Each test gets it
 * complete and healthy, and a failed test causes a new one to be created. Dispose of it in an `after` hook.
 */
export class SharedCluster {
  readonly #options: () => ClusterOptions;
  #cluster: Cluster | null = null;

  /** `options` is called whenever a new cluster has to be made. */
  constructor(options: () => ClusterOptions) {
    this.#options = options;
  }

  async with(test: (cluster: Cluster) => Promise<void>): Promise<void> {
    try {
      await test(await this.#restored());
      this.#cluster!.abandonClients();
    } catch (error) {
      const logs = this.#cluster?.logs();
      await this.dispose();
      throw new Error(`${error instanceof Error ? error.message : error}\n${logs}`, { cause: error });
    }
  }

  /** The cluster with its original number of members, all running: the test before may have stopped or removed some. */
  async #restored(): Promise<Cluster> {
    this.#cluster ??= await Cluster.make(this.#options());
    const cluster = this.#cluster;
    await Promise.all(cluster.members.filter((member) => member.hasExited).map((member) => member.start()));
    await cluster.untilHealthy();
    while (cluster.members.length < cluster.size) {
      await cluster.add();
      await cluster.untilHealthy();
    }
    return cluster;
  }

  async dispose(): Promise<void> {
    const cluster = this.#cluster;
    this.#cluster = null;
    await cluster?.dispose();
  }
}

export class Cluster {
  /** The initial number of members. */
  readonly size: number;
  /** The current members, running or not, including learners. */
  readonly members: ClusterMember[] = [];
  /** The observers started by {@link observe}, running or not. */
  readonly observers: ClusterMember[] = [];
  readonly network: Network;
  readonly #root: string;
  readonly #flags: readonly string[];
  readonly #program: Program;
  readonly #certificate: SelfSignedCertificate | undefined;
  readonly #environment: Readonly<Record<string, string>>;
  /** All members and observers ever created, including removed ones. */
  readonly #all: ClusterMember[] = [];
  readonly #clients: { abandon(): void }[] = [];
  /** Kills what is left when the test process ends, because a test that times out does not clean up. */
  readonly #atExit = (): void => {
    for (const member of this.#all) void member.end("SIGKILL");
  };

  private constructor(options: ClusterOptions) {
    const { size, network, flags = [], program, environment = {}, hasProductionDefaults = false } = options;
    this.#certificate = options.certificate;
    this.#environment = environment;
    this.#program = program ?? THIS_PROGRAM;
    this.size = size;
    this.network = network ?? new LoopbackNetwork();
    this.#flags = hasProductionDefaults ? flags : [...FLAGS, ...flags];
    // Avoid the temporary directory, which may be a tmpfs and so would not test a real disk.
    const disk = join(import.meta.dirname, "../../node_modules/.cache");
    mkdirSync(disk, { recursive: true });
    this.#root = mkdtempSync(join(disk, "faults-"));
    process.once("exit", this.#atExit);
  }

  /** Makes the members without starting them. */
  static async make(options: ClusterOptions): Promise<Cluster> {
    const cluster = new Cluster(options);
    for (let i = 0; i < options.size; i++) cluster.members.push(await cluster.#newMember());
    const initialCluster = initialClusterOf(cluster.members);
    for (const member of cluster.members) member.joins(initialCluster, "new");
    return cluster;
  }

  async #newMember(prefix = "m", moreFlags: readonly string[] = []): Promise<ClusterMember> {
    const name = `${prefix}${this.#all.length + 1}`;
    const flags = [...this.#flags, ...moreFlags];
    const member = new ClusterMember(
      name,
      await this.network.addHost(),
      join(this.#root, name),
      flags,
      this.#certificate,
    );
    member.program = this.#program;
    member.environment = this.#environment;
    this.#all.push(member);
    return member;
  }

  /** Registers a client to be abandoned when the cluster is disposed of, so that a failed test does not hang. */
  attach(guest: { abandon(): void }): void {
    this.#clients.push(guest);
  }

  /** Abandons all registered clients before the next test uses the cluster. */
  abandonClients(): void {
    for (const guest of this.#clients.splice(0)) guest.abandon();
  }

  get running(): ClusterMember[] {
    return this.members.filter((member) => !member.hasExited);
  }

  /** Waits until every running member is healthy and all agree on the leader. */
  async untilHealthy(): Promise<void> {
    await until("all running members are healthy", async () => {
      const healthy = await Promise.all(this.running.map((member) => member.isHealthy()));
      if (healthy.includes(false)) return false;
      const statuses = await Promise.all(
        this.running.map((member) => member.status(POLL_TIMEOUT_MS).catch(() => null)),
      );
      return statuses.every(
        (status) => status !== null && status.leader === statuses[0]!.leader && status.leader !== 0n,
      );
    });
  }

  /** Waits for a leader and returns it. Ignores `except`, which may be a stale leader. */
  async leader(except?: ClusterMember): Promise<ClusterMember> {
    let leader: ClusterMember | undefined;
    await until("there is a leader", async () => {
      let term = -1;
      for (const member of this.running) {
        if (member === except) continue;
        const status = await member.status(POLL_TIMEOUT_MS).catch(() => null);
        if (status === null || status.leader !== status.header!.memberId || status.raftTerm < term) continue;
        term = status.raftTerm;
        leader = member;
      }
      return leader !== undefined;
    });
    return leader!;
  }

  /** Transfers leadership to `member`, and waits until the cluster is healthy. */
  async lead(member: ClusterMember): Promise<void> {
    await this.moveLeader(member);
    await this.untilHealthy();
  }

  /** Transfers leadership to `member`. The request is repeated if an election overtakes it. */
  async moveLeader(member: ClusterMember): Promise<void> {
    const method = "etcdserverpb.Maintenance/MoveLeader";
    const request = { targetID: await member.id() };
    await until(`${member.name} leads`, async () => {
      const leader = await this.leader();
      if (leader === member) return true;
      const options = { deadlineMs: performance.now() + 10_000 };
      await leader.calls.unary(method, MoveLeaderRequest, MoveLeaderResponse, request, options).catch((error) => {
        if (!mayPassLater(error)) throw error;
      });
      return false;
    });
  }

  /** A running member that does not lead. */
  async follower(): Promise<ClusterMember> {
    const leader = await this.leader();
    return this.running.find((member) => member !== leader)!;
  }

  /** Adds a member and starts it. Retries while the cluster says it is not healthy enough for that. */
  async add(options: { readonly isLearner?: boolean; readonly program?: Program } = {}): Promise<ClusterMember> {
    const member = await this.#newMember();
    member.program = options.program ?? member.program;
    return this.#join(member, options.isLearner ?? false);
  }

  /** Starts an observer of the current members, without waiting for readiness. `flags` also apply to its restarts. */
  async observe(flags: readonly string[] = [], program: Program = [NODE, MAIN, "serve"]): Promise<ClusterMember> {
    const observer = await this.#newMember("o", ["--observer", ...flags]);
    observer.program = program;
    observer.joins(initialClusterOf(this.members), "existing");
    this.observers.push(observer);
    await observer.start();
    return observer;
  }

  /** Adds a member again that was removed and has ended: same name and addresses, empty directory. */
  async addAgain(member: ClusterMember): Promise<void> {
    member.wipe();
    await this.#join(member, false);
  }

  async #join(member: ClusterMember, isLearner: boolean): Promise<ClusterMember> {
    const request = { peerURLs: [member.peerUrl], isLearner };
    const isAdded = ({ peerURLs }: Member): boolean => peerURLs.includes(member.peerUrl);
    const members = await this.#change({
      name: `${member.name} is added`,
      ask: async (calls, options) =>
        (await calls.unary("etcdserverpb.Cluster/MemberAdd", MemberAddRequest, MemberAddResponse, request, options))
          .members,
      isDone: (members) => members.some(isAdded),
    });
    // The new member has no name in the member list yet.
    const initialCluster = members
      .map((other) => `${isAdded(other) ? member.name : other.name}=${other.peerURLs[0]}`)
      .join(",");
    member.joins(initialCluster, "existing");
    this.members.push(member);
    await member.start();
    return member;
  }

  /** Promotes a learner to a voter, as soon as the cluster allows it. */
  async promote(member: ClusterMember): Promise<void> {
    const request = { ID: await member.id() };
    const method = "etcdserverpb.Cluster/MemberPromote";
    await this.#change({
      name: `${member.name} is promoted`,
      ask: async (calls, options) =>
        (await calls.unary(method, MemberPromoteRequest, MemberPromoteResponse, request, options)).members,
      isDone: (members) => members.some(({ ID, isLearner }) => ID === request.ID && !isLearner),
    });
  }

  /** Removes a member from the cluster without stopping its process. */
  async remove(member: ClusterMember): Promise<void> {
    const request = { ID: await member.id() };
    const method = "etcdserverpb.Cluster/MemberRemove";
    await this.#change({
      name: `${member.name} is removed`,
      ask: async (calls, options) =>
        (await calls.unary(method, MemberRemoveRequest, MemberRemoveResponse, request, options)).members,
      isDone: (members) => members.every(({ ID }) => ID !== request.ID),
      // The removed member may exit before it can respond.
      except: member,
    });
    this.members.splice(this.members.indexOf(member), 1);
  }

  /**
   * Makes a membership change, and returns the resulting members. It is repeated only after an election, and while the
   * cluster says that it is too early. A change may be applied even though its response is lost.
   */
  #change({ name, ask, isDone, except }: Change): Promise<readonly Member[]> {
    return repeatWhile(mayPassLater, name, async () => {
      const leader = await this.leader();
      const { calls } = leader !== except ? leader : this.running.find((member) => member !== except)!;
      return ask(calls, { deadlineMs: performance.now() + CALL_TIMEOUT_MS }).catch(async (error) => {
        const members = await this.#list(calls);
        if (!isDone(members)) throw error;
        return members;
      });
    });
  }

  async #list(calls: Calls): Promise<readonly Member[]> {
    const options = { deadlineMs: performance.now() + CALL_TIMEOUT_MS };
    const method = "etcdserverpb.Cluster/MemberList";
    return (await calls.unary(method, MemberListRequest, MemberListResponse, { linearizable: true }, options)).members;
  }

  /** Returns the tail of each member's log output. */
  logs(): string {
    return this.#all.map(({ name, log }) => `--- ${name} wrote:\n${log.slice(-LOG_CHARACTERS_SHOWN)}`).join("\n");
  }

  async dispose(): Promise<void> {
    process.off("exit", this.#atExit);
    this.abandonClients();
    await Promise.all(this.#all.map((member) => member.dispose()));
    this.network.dispose();
    rmSync(this.#root, { recursive: true, force: true });
  }
}

export class ClusterMember extends MemberProcess {
  readonly host: Host;
  readonly directory: string;
  /** The RPC client for the test's own requests. Workloads have their own connections. */
  readonly calls: Calls;
  /** The program to run from the next start on. */
  program: Program = THIS_PROGRAM;
  /** The additional environment variables from the next start on. */
  environment: Readonly<Record<string, string>> = {};
  readonly #flags: readonly string[];
  readonly #scheme: "http" | "https";
  #initialCluster = "";
  #clusterState: "new" | "existing" = "new";
  #id: bigint | null = null;
  #isDiskLimited = false;

  constructor(
    name: string,
    host: Host,
    directory: string,
    flags: readonly string[],
    certificate?: SelfSignedCertificate,
  ) {
    super(name, { keptLogCharacters: LOG_CHARACTERS_KEPT });
    this.host = host;
    this.directory = directory;
    this.#scheme = certificate === undefined ? "http" : "https";
    this.#flags = certificate === undefined ? flags : [...tlsFlags(certificate, this.metricsUrl), ...flags];
    const tls = certificate && { ca: readFileSync(certificate.certificateFile) };
    this.calls = new Calls(host.ports.client, host.address, {}, tls);
    mkdirSync(directory);
  }

  get peerUrl(): string {
    return `${this.#scheme}://${this.host.address}:${this.host.ports.peer}`;
  }
  get clientUrl(): string {
    return `${this.#scheme}://${this.host.address}:${this.host.ports.client}`;
  }
  /** Serves the health checks and metrics without TLS. */
  get metricsUrl(): string {
    return this.#scheme === "http" ? this.clientUrl : `http://${this.host.address}:${METRICS_PORT}`;
  }

  /** Sets the initial cluster and cluster state for the member's first start. */
  joins(initialCluster: string, state: "new" | "existing"): void {
    this.#id = null;
    this.#initialCluster = initialCluster;
    this.#clusterState = state;
  }

  /** Starts or restarts the member, without waiting for readiness. `flags` apply to this start only. */
  async start(flags: readonly string[] = []): Promise<void> {
    const { name, directory, clientUrl, peerUrl, host } = this;
    const peerListenUrl = `${this.#scheme}://${host.address}:${host.ports.peerListen}`;
    const place = { name, dataDirectory: join(directory, "data"), clientUrl, peerUrl, peerListenUrl };
    const own = memberFlags(place, this.#initialCluster, this.#clusterState);
    const [given, ...before] = this.program;
    const [program, args] = host.command(given, [...before, ...own, ...this.#flags, ...flags]);
    this.launch({ program, args, environment: { ...process.env, ...this.environment } });
    if (this.pid === undefined) throw new Error((await this.ended()).reason);
  }

  /** Deletes the member's data directory. The member must be stopped. */
  wipe(): void {
    rmSync(join(this.directory, "data"), { recursive: true, force: true });
  }

  /**
   * Moves the member's data to a tmpfs of this size, so that a test can fill it. The member must be stopped. Throws if
   * mounting is not permitted.
   */
  limitDisk(megabytes: number): void {
    const data = join(this.directory, "data");
    const aside = `${this.directory}-aside`;
    renameSync(data, aside);
    execFileSync("mount", ["-t", "tmpfs", "-o", `size=${megabytes}m`, "tmpfs", this.directory]);
    this.#isDiskLimited = true;
    cpSync(aside, data, { recursive: true });
    rmSync(aside, { recursive: true });
  }

  /** Enlarges the disk that {@link limitDisk} moved the member to. */
  enlargeDisk(bytes: number): void {
    const { blocks, bsize } = statfsSync(this.directory);
    execFileSync("mount", ["-o", `remount,size=${blocks * bsize + bytes}`, this.directory]);
  }

  /** Fills the disk that {@link limitDisk} moved the member to. */
  fillDisk(): void {
    const ballast = openSync(join(this.directory, "ballast"), "w");
    const block = Buffer.alloc(64 * 1024, 1);
    try {
      for (;;) writeSync(ballast, block);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
    } finally {
      closeSync(ballast);
    }
  }

  freeDisk(): void {
    rmSync(join(this.directory, "ballast"));
  }

  isHealthy(): Promise<boolean> {
    return isServing(this.metricsUrl);
  }

  async untilHealthy(): Promise<void> {
    await until(`${this.name} is healthy`, () => this.isHealthy());
  }

  /** Rejects with RpcError, after `timeoutMs` at most. */
  status(timeoutMs: number = WAIT_TIMEOUT_MS): Promise<StatusResponse> {
    return this.calls.unary(
      "etcdserverpb.Maintenance/Status",
      StatusRequest,
      StatusResponse,
      {},
      { deadlineMs: performance.now() + timeoutMs },
    );
  }

  /** Returns the member ID. The first call fetches it, and waits if the member is still starting. */
  async id(): Promise<bigint> {
    if (this.#id === null) {
      await until(`${this.name} tells its id`, async () => {
        const status = await this.status(POLL_TIMEOUT_MS).catch(() => null);
        this.#id = status === null ? null : status.header!.memberId;
        return this.#id !== null;
      });
    }
    return this.#id!;
  }

  async dispose(): Promise<void> {
    this.calls.close();
    await this.end("SIGKILL");
    if (this.#isDiskLimited) execFileSync("umount", [this.directory]);
  }
}

/** For the option `skip`: false if file systems can be mounted here, else why not. */
export function withoutMounts(): string | false {
  const directory = mkdtempSync(join(tmpdir(), "quorate-mount-"));
  try {
    return unless(() => {
      execFileSync("mount", ["-t", "tmpfs", "-o", "size=1m", "tmpfs", directory], { stdio: "pipe" });
      execFileSync("umount", [directory], { stdio: "pipe" });
    }, "no file system can be mounted here");
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

function tlsFlags({ certificateFile, keyFile }: SelfSignedCertificate, metricsUrl: string): string[] {
  return [
    `--cert-file=${certificateFile}`,
    `--key-file=${keyFile}`,
    `--peer-cert-file=${certificateFile}`,
    `--peer-key-file=${keyFile}`,
    `--peer-trusted-ca-file=${certificateFile}`,
    `--listen-metrics-urls=${metricsUrl}`,
  ];
}

function mayPassLater(error: Error): boolean {
  return isTransient(error) || LEARNER_LAGS.test(error.message) || NOT_YET.test(error.message);
}

interface Change {
  /** Describes the completed change, for the timeout message. */
  readonly name: string;
  ask(calls: Calls, options: CallOptions): Promise<readonly Member[]>;
  isDone(members: readonly Member[]): boolean;
  /** A member to which the request must not be sent. */
  readonly except?: ClusterMember;
}

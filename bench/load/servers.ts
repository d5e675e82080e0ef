/**
 * Manages the servers under test: a single member, or a cluster with default timings. It starts them on a fresh or
 * given data directory, waits until they respond, reads their CPU time and memory from /proc, and stops them. In a
 * cluster it also finds the leader, and kills, restarts, wipes and re-adds members.
 *
 * `ETCD` names the etcd binary (default: `etcd` on PATH); `ETCD=none` leaves etcd out. `QUORATE` names the Quorate
 * build (default: this checkout's). `BEFORE` names another Quorate build to measure as well.
 */

import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { MemberAddRequest, MemberListResponse, MemberRemoveRequest, StatusResponse } from "@quorate/api/messages";
import { freePort } from "@quorate/local-cluster/free-ports";
import { initialClusterOf, type MemberLocation, memberFlags } from "@quorate/local-cluster/member-flags";
import { isServing } from "@quorate/local-cluster/member-probes";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { usePinnedTools } from "../../packaging/tools.ts";
import { sleep } from "./closed-loop.ts";
import { callOnce } from "./connection.ts";
import { distantPort } from "./latency-proxy.ts";
import { type Call, NO_FIELDS, PATHS, randomPut } from "./requests.ts";

export type ServerKind = "etcd" | "before" | "quorate";

export interface ServerOptions {
  /** True if clients use TLS, and in a cluster the peers too. Default: false. */
  readonly isTls?: boolean;
  /** True if TLS clients must present the server's own certificate, which `status` does not. Default: false. */
  readonly requiresClientCertificate?: boolean;
  /** Default: 8 GiB. */
  readonly quotaBytes?: number;
  /** Additional command-line flags, appended to the usual ones. Default: none. */
  readonly flags?: readonly string[];
  /** The round-trip time that a proxy adds in front of the peer port. Default: 0, no proxy. */
  readonly peerRoundTripMs?: number;
}

usePinnedTools();
export const ETCD: string = process.env.ETCD ?? "etcd";
export const QUORATE: string = process.env.QUORATE ?? join(import.meta.dirname, "../../dist/quorate.js");
export const BEFORE: string = process.env.BEFORE ? mainFileOf(process.env.BEFORE) : "";

/** The servers measured in this run, in the order in which they are interleaved. */
export const KINDS: readonly ServerKind[] = [
  ...(ETCD === "none" ? [] : ["etcd" as const]),
  ...(BEFORE === "" ? [] : ["before" as const]),
  "quorate",
];

const QUOTA_BYTES = 2 ** 33;
const CLOCK_TICKS_PER_SECOND = 100;
const MEMBERS = 3;
const POLL_MS = 5;
/** A start with ten million keys takes minutes. */
const READY_LIMIT_MS = 600_000;
const LEADER_LIMIT_MS = 60_000;
const STATUS_LIMIT_MS = 5000;
/**
 * How long a membership change is retried. etcd rejects changes until it has been connected to all peers for its health
 * interval, 5 s.
 */
const CHANGE_LIMIT_MS = 30_000;
const ETCD_RETRIES = 10;

export class MeasuredServer extends MemberProcess {
  readonly kind: ServerKind;
  readonly port: number;
  readonly place: MemberLocation;
  readonly isTls: boolean;
  /** The time from the start of the process to the first successful linearizable read. */
  readyMs: number = Number.NaN;
  readonly #healthUrl: string;
  readonly #flags: readonly string[];
  #startedMs = 0;

  private constructor(
    kind: ServerKind,
    port: number,
    place: MemberLocation,
    healthUrl: string,
    flags: readonly string[],
  ) {
    super(place.name, kind === "etcd" ? {} : { onLine: (line) => console.error(line) });
    this.kind = kind;
    this.port = port;
    this.place = place;
    this.isTls = place.clientUrl.startsWith("https:");
    this.#healthUrl = healthUrl;
    this.#flags = flags;
  }

  /**
   * Prepares a server without starting it. With TLS, HTTP/1.1 gets a separate port, which makes etcd's gRPC four times
   * faster and does not affect Quorate. Members with the same `keyDirectory` present and trust the same certificate.
   */
  static async make(
    kind: ServerKind,
    name: string,
    dataDirectory: string,
    keyDirectory: string,
    {
      isTls = false,
      requiresClientCertificate = false,
      quotaBytes = QUOTA_BYTES,
      flags = [],
      peerRoundTripMs = 0,
    }: ServerOptions,
  ): Promise<MeasuredServer> {
    const port = await freePort();
    const host = `${isTls ? "https" : "http"}://127.0.0.1`;
    const peerPort = await freePort();
    const peerUrl = `${host}:${peerRoundTripMs === 0 ? peerPort : await distantPort(peerPort, peerRoundTripMs)}`;
    const place = { name, dataDirectory, clientUrl: `${host}:${port}`, peerUrl, peerListenUrl: `${host}:${peerPort}` };
    const own = [`--quota-backend-bytes=${quotaBytes}`, ...flags];
    if (!isTls) return new MeasuredServer(kind, port, place, place.clientUrl, own);
    if (requiresClientCertificate)
      own.push("--client-cert-auth", `--trusted-ca-file=${join(keyDirectory, "server.crt")}`);
    const healthUrl = `http://127.0.0.1:${await freePort()}`;
    return new MeasuredServer(kind, port, place, healthUrl, [...own, ...tlsFlags(keyDirectory, healthUrl)]);
  }

  /** Starts a single member, and resolves once it serves. */
  static async start(
    kind: ServerKind,
    directory: string = newDirectory(kind),
    options: ServerOptions = {},
  ): Promise<MeasuredServer> {
    const server = await MeasuredServer.make(kind, "default", directory, directory, options);
    server.begin(initialClusterOf([server.place]), "new");
    await server.untilReady();
    return server;
  }

  /** Starts the process and does not wait for it. */
  begin(initialCluster: string, state: "new" | "existing"): void {
    const own = memberFlags(this.place, initialCluster, state);
    const flags = [...own, ...this.#flags, "--log-level=error"];
    this.#startedMs = performance.now();
    if (this.kind === "etcd") this.launch({ program: ETCD, args: flags });
    else
      this.launch({ program: process.execPath, args: [this.kind === "before" ? BEFORE : QUORATE, "serve", ...flags] });
  }

  async untilReady(): Promise<void> {
    while (!(await isServing(this.#healthUrl))) {
      if (this.hasExited) throw new Error(`${this.kind} ${this.name} ended before it was ready: ${this.exitReason}`);
      if (performance.now() > this.#startedMs + READY_LIMIT_MS)
        throw new Error(`${this.kind} ${this.name} is not ready`);
      await sleep(POLL_MS);
    }
    this.readyMs = performance.now() - this.#startedMs;
  }

  /**
   * Waits until this server has reached the current revision of `leader`. An etcd learner never reports ready, but does
   * report its revision. After its snapshot the learner often does not respond until the next write, so etcd's leader
   * gets a put before each retry.
   */
  async untilFollowing(leader: MeasuredServer): Promise<void> {
    const { revision } = (await leader.status()).header!;
    while (((await this.status().catch(() => null))?.header?.revision ?? 0) < revision) {
      if (this.hasExited || this.uptimeMs > READY_LIMIT_MS)
        throw new Error(`${this.kind} ${this.name} does not follow: ${this.exitReason}`);
      if (this.kind === "etcd") await callOnce(leader.port, randomPut());
      await sleep(10 * POLL_MS);
    }
  }

  async status(): Promise<StatusResponse> {
    const call = { path: PATHS.status, message: NO_FIELDS };
    return StatusResponse.decode(await callOnce(this.port, call, { limitMs: STATUS_LIMIT_MS, isTls: this.isTls }));
  }

  /** Scrapes `/metrics`, and returns the text. */
  async metrics(): Promise<string> {
    const response = await fetch(`${this.#healthUrl}/metrics`);
    if (!response.ok) throw new Error(`${this.kind} ${this.name} answers a scrape with ${response.status}`);
    return response.text();
  }

  /** Stops the server gracefully and restarts it on the same directory and ports. Resolves once it serves. */
  async restart(): Promise<void> {
    await this.stop();
    this.begin(initialClusterOf([this.place]), "new");
    await this.untilReady();
  }

  /** The time since the server's process started. */
  get uptimeMs(): number {
    return performance.now() - this.#startedMs;
  }

  /** User and system seconds of all threads so far; 0 if it does not run. */
  cpuSeconds(): number {
    return this.#cpuSecondsIn("stat");
  }

  /** The main thread's part of {@link cpuSeconds}. In Quorate, that thread runs the event loop. */
  mainThreadSeconds(): number {
    return this.#cpuSecondsIn(`task/${this.pid}/stat`);
  }

  #cpuSecondsIn(file: string): number {
    if (this.pid === undefined) return 0;
    const stat = readFileSync(`/proc/${this.pid}/${file}`, "utf8");
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return (Number(fields[11]) + Number(fields[12])) / CLOCK_TICKS_PER_SECOND;
  }

  /** Returns the process's RSS, the anonymous (not file-backed) part of it, and its peak RSS, in bytes. */
  memory(): { rssBytes: number; anonymousBytes: number; peakBytes: number } {
    const status = readFileSync(`/proc/${this.pid}/status`, "utf8");
    const kilobytes = (name: string): number => Number(new RegExp(`${name}:\\s+(\\d+)`).exec(status)?.[1] ?? 0);
    return {
      rssBytes: kilobytes("VmRSS") * 1024,
      anonymousBytes: kilobytes("RssAnon") * 1024,
      peakBytes: kilobytes("VmHWM") * 1024,
    };
  }

  /** Kills it and removes its data. */
  async dispose(): Promise<void> {
    await this.end("SIGKILL");
    rmSync(this.place.dataDirectory, { recursive: true, force: true });
  }
}

/** Runs `use` with one member on a fresh directory, which is deleted afterwards. */
export async function withServer<T>(
  kind: ServerKind,
  use: (server: MeasuredServer) => Promise<T>,
  options: ServerOptions = {},
): Promise<T> {
  const server = await MeasuredServer.start(kind, undefined, options);
  try {
    return await use(server);
  } finally {
    await server.dispose();
  }
}

export class MeasuredCluster {
  readonly kind: ServerKind;
  readonly members: readonly MeasuredServer[];
  /** The observers started by {@link observe}. */
  readonly observers: MeasuredServer[] = [];
  readonly #initialCluster: string;
  readonly #directory: string;
  readonly #options: ServerOptions;

  private constructor(kind: ServerKind, members: readonly MeasuredServer[], directory: string, options: ServerOptions) {
    this.kind = kind;
    this.#directory = directory;
    this.#options = options;
    this.members = members;
    this.#initialCluster = initialClusterOf(members.map(({ place }) => place));
  }

  /** Runs `use` with a serving cluster of `size` members (default: 3), then stops them and deletes their data. */
  static async with<T>(
    kind: ServerKind,
    use: (cluster: MeasuredCluster) => Promise<T>,
    { size = MEMBERS, ...options }: ServerOptions & { readonly size?: number } = {},
  ): Promise<T> {
    const directory = newDirectory(kind);
    const members: MeasuredServer[] = [];
    for (let i = 1; i <= size; i++)
      members.push(await MeasuredServer.make(kind, `m${i}`, join(directory, `m${i}`), directory, options));
    const cluster = new MeasuredCluster(kind, members, directory, options);
    try {
      for (const member of members) cluster.begin(member, "new");
      for (const member of members) await member.untilReady();
      return await use(cluster);
    } finally {
      await Promise.all([...cluster.observers, ...members].map((each) => each.end("SIGKILL")));
      rmSync(directory, { recursive: true, force: true });
    }
  }

  /** With TLS: the self-signed certificate of all members. */
  get certificateFile(): string {
    return join(this.#directory, "server.crt");
  }

  /** Starts the member's process and does not wait for it. */
  begin(member: MeasuredServer, state: "new" | "existing" = "existing"): void {
    member.begin(this.#initialCluster, state);
  }

  /** Starts an observer and does not wait for it. etcd gets a learner, which has all keys too, but serves no watchers. */
  async observe(): Promise<MeasuredServer> {
    const { kind, members, observers } = this;
    const name = `o${observers.length + 1}`;
    const flags = [...(this.#options.flags ?? []), ...(kind === "etcd" ? [] : ["--observer"])];
    const options = { ...this.#options, flags };
    const observer = await MeasuredServer.make(kind, name, join(this.#directory, name), this.#directory, options);
    observers.push(observer);
    if (kind !== "etcd") {
      this.begin(observer);
      return observer;
    }
    const message = MemberAddRequest.encode({ peerURLs: [observer.place.peerUrl], isLearner: true });
    const leader = await this.leader();
    await this.#change(leader.port, { path: PATHS.memberAdd, message });
    observer.begin(initialClusterOf([...members, ...observers].map(({ place }) => place)), "existing");
    // A learner fails to start if the next one is added before it has fetched the member list.
    await observer.untilFollowing(leader);
    return observer;
  }

  /** Returns the leader, waiting for an election if necessary. */
  async leader(): Promise<MeasuredServer> {
    const deadlineMs = performance.now() + LEADER_LIMIT_MS;
    while (performance.now() < deadlineMs) {
      for (const member of this.members) {
        const status = member.hasExited ? null : await member.status().catch(() => null);
        if (status !== null && status.leader === status.header!.memberId) return member;
      }
      await sleep(POLL_MS);
    }
    throw new Error(`${this.kind}: no leader`);
  }

  async aFollower(): Promise<MeasuredServer> {
    const leader = await this.leader();
    return this.members.find((member) => member !== leader)!;
  }

  /**
   * Replaces a follower with a member that has no data, and passes it to `use`, which starts it. In an idle cluster,
   * etcd's new member often does not serve after its snapshot until the next write. So if `use` throws, etcd gets
   * another attempt.
   */
  async withNewMember<T>(use: (member: MeasuredServer) => Promise<T>): Promise<T> {
    const member = await this.aFollower();
    for (let attemptsLeft = this.kind === "etcd" ? ETCD_RETRIES : 0; ; attemptsLeft--) {
      await this.#replace(member);
      try {
        return await use(member);
      } catch (error) {
        if (attemptsLeft === 0) throw error;
        console.error(`${error}; trying again`);
        await member.end("SIGKILL");
      }
    }
  }

  /** Stops the member, removes it, deletes its data and adds it again, without starting it. */
  async #replace(member: MeasuredServer): Promise<void> {
    await member.stop();
    await member.dispose();
    const { port } = await this.leader();
    const { peerUrl } = member.place;
    const { members } = MemberListResponse.decode(await callOnce(port, { path: PATHS.memberList, message: NO_FIELDS }));
    const { ID } = members.find(({ peerURLs }) => peerURLs.includes(peerUrl))!;
    await this.#change(port, { path: PATHS.memberRemove, message: MemberRemoveRequest.encode({ ID }) });
    await this.#change(port, { path: PATHS.memberAdd, message: MemberAddRequest.encode({ peerURLs: [peerUrl] }) });
  }

  /** Returns the total CPU seconds of all members so far. */
  cpuSeconds(): number {
    return this.members.reduce((sum, member) => sum + member.cpuSeconds(), 0);
  }

  async #change(port: number, call: Call): Promise<void> {
    const deadlineMs = performance.now() + CHANGE_LIMIT_MS;
    for (;;) {
      try {
        await callOnce(port, call);
        return;
      } catch (error) {
        if (performance.now() > deadlineMs) throw new Error(`${this.kind} refuses the change`, { cause: error });
        await sleep(200);
      }
    }
  }
}

/** `build` is a main file, or a checkout that has been built. */
function mainFileOf(build: string): string {
  const inCheckout = resolve(build, "dist/quorate.js");
  return existsSync(inCheckout) ? inCheckout : resolve(build);
}

function tlsFlags(directory: string, httpUrl: string): string[] {
  const [key, certificate] = [join(directory, "server.key"), join(directory, "server.crt")];
  const kind = ["-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"];
  const subject = ["-subj", "/CN=bench", "-addext", "subjectAltName=IP:127.0.0.1"];
  if (!existsSync(key)) {
    execFileSync("openssl", ["req", ...kind, "-keyout", key, "-out", certificate, ...subject], { stdio: "pipe" });
  }
  return [
    `--listen-client-http-urls=${httpUrl}`,
    `--cert-file=${certificate}`,
    `--key-file=${key}`,
    `--peer-cert-file=${certificate}`,
    `--peer-key-file=${key}`,
    `--peer-trusted-ca-file=${certificate}`,
  ];
}

/** Returns a version string, such as "etcd 3.7.1", or null if etcd is not measured. */
export function etcdVersion(): string | null {
  if (!KINDS.includes("etcd")) return null;
  return execFileSync(ETCD, ["--version"], { encoding: "utf8" }).split("\n")[0]!.replace(" Version:", "");
}

/**
 * Returns the parent of the data directories, which must be on a real disk. `/tmp` may be a tmpfs, where fdatasync is
 * free.
 */
export function dataRoot(): string {
  const root = process.env.BENCH_DIR ?? tmpdir();
  readdirSync(root);
  return root;
}

export function newDirectory(kind: ServerKind): string {
  return mkdtempSync(join(dataRoot(), `bench-${kind}-`));
}

/**
 * The cluster of the soak: members of the built package that join by tokens, with the built-in CA, client certificates
 * and passwords. All listen on free ports of 127.0.0.1.
 */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { type ConnectionOptions, createSecureContext } from "node:tls";
import type { Init, RpcMethod } from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import { freePort } from "@quorate/local-cluster/free-ports";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { BuiltInCa } from "../../packages/host/src/pki/built-in-ca.ts";
import { invite, inviteObservers } from "../../packages/host/src/pki/local-ca.ts";
import { STABLE_LEADER } from "../harness/cluster.ts";
import { type Host, LoopbackNetwork, RelayedNetwork } from "../harness/network.ts";
import { CHEAP_PASSWORDS, sleep, until } from "../harness/processes.ts";
import { unless } from "../harness/programs.ts";
import { Calls, machineClock, throughElections } from "../harness/rpc.ts";

export const DAY_MS = 86_400_000;
export const ROOT = { name: "root", password: "the soak's password" } as const;
/** A member that lags by more entries than this needs a snapshot. */
export const RAFT_LOG_ENTRIES = 50;
/** The most backups that `--backup-keep` below allows: the newest one, and the last of each of two days. */
export const BACKUPS_KEPT = 3;

/** These flags make a member reach its limits soon, and stay the leader through a pause of the machine. */
const SHORT_CYCLES: readonly string[] = [
  ...["--unsafe-no-fsync", CHEAP_PASSWORDS, STABLE_LEADER, "--heartbeat-interval=300"],
  ...[`--snapshot-count=${RAFT_LOG_ENTRIES}`, `--snapshot-catchup-entries=${RAFT_LOG_ENTRIES}`],
];
/** With these flags of Node, no compiler or collector works in the background, and no code is dropped between two measurements. */
const PROBE: readonly string[] = [
  ...["--expose-gc", "--single-threaded-gc", "--no-opt", "--no-maglev", "--no-flush-bytecode"],
  ...["--require", join(import.meta.dirname, "probe.cjs")],
];
const LOG_CHARACTERS_SHOWN = 3000;
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n/;

/** For the `skip` option: false if the soak can measure a process here, else the reason. */
export function withoutMallinfo(): string | false {
  return unless(() => createRequire(import.meta.url)("./libc.cjs"), "the soak needs Linux with glibc 2.33 or newer");
}

/** The Node, and the `dist/quorate.js` that it runs. */
export type Build = readonly [node: string, main: string];

/** What a member uses, in bytes but for the last two. */
export type Usage = Readonly<
  Record<"RSS" | "native heap" | "JavaScript heap" | "disk use" | "files" | "descriptors", number>
>;

export class SoakMember {
  readonly name: string;
  readonly host: Host;
  /** The ports besides those of `host`, whose client port has TLS. */
  readonly ports: { readonly plain: number; readonly metrics: number };
  readonly dataDirectory: string;
  readonly process: MemberProcess;
  /** The lines of its output that are warnings of Node. */
  readonly nodeWarnings: string[] = [];
  readonly #probePath: string;
  readonly #messageCounts = new Map<string, number>();
  #calls: Calls | null = null;

  constructor(name: string, root: string, host: Host, ports: SoakMember["ports"]) {
    this.name = name;
    this.host = host;
    this.ports = ports;
    this.dataDirectory = join(root, name);
    this.#probePath = join(root, `${name}.probe`);
    this.process = new MemberProcess(name, { onLine: (line) => this.#read(line) });
  }

  get ca(): BuiltInCa {
    return new BuiltInCa(join(this.dataDirectory, "authority"));
  }

  get peerUrl(): string {
    return `https://127.0.0.1:${this.host.ports.peer}`;
  }

  /** A lasting connection as root. */
  get calls(): Calls {
    return this.#calls!;
  }

  /** Starts the process, with the probe if `isProbed`. */
  start([node, main]: Build, flags: readonly string[], isProbed: boolean): void {
    const { client, peerListen } = this.host.ports;
    const { directory } = this.ca;
    const own = {
      name: this.name,
      address: "127.0.0.1",
      "data-dir": this.dataDirectory,
      "listen-peer-urls": `https://127.0.0.1:${peerListen}`,
      "initial-advertise-peer-urls": this.peerUrl,
      "listen-metrics-urls": `http://127.0.0.1:${this.ports.metrics}`,
      // These are the client ports that --address sets up at any address but a loopback one.
      "listen-client-urls": `https://127.0.0.1:${client},http://127.0.0.1:${this.ports.plain}`,
      "advertise-client-urls": `https://127.0.0.1:${client}`,
      "cert-file": join(directory, "member.pem"),
      "key-file": join(directory, "member.key"),
      "trusted-ca-file": join(directory, "authority.pem"),
      "client-cert-auth": "true",
    };
    const preload = isProbed ? PROBE : [];
    // glibc counts the chunks in its per-thread caches as allocated.
    const probing = isProbed ? { SOAK_PROBE: this.#probePath, GLIBC_TUNABLES: "glibc.malloc.tcache_count=0" } : {};
    this.process.launch({
      program: node,
      args: [...preload, main, "serve", ...Object.entries(own).map(([name, value]) => `--${name}=${value}`), ...flags],
      environment: { ...process.env, ...probing, ETCD_ROOT_PASSWORD: ROOT.password },
    });
  }

  connectAs(root: ConnectionOptions): void {
    this.#calls = new Calls(this.host.ports.client, "127.0.0.1", {}, root);
  }

  /** Calls a unary method as root. The call is repeated if it meets an election, so it may take effect twice. */
  call<Request extends object, Response extends object>(
    { path, request: requestType, response: responseType }: RpcMethod<Request, Response>,
    request: Init<Request>,
  ): Promise<Response> {
    return throughElections(`${this.name} serves ${path}`, (options) =>
      this.calls.unary(path.slice(1), requestType, responseType, request, options),
    );
  }

  /** Returns how often it has logged this message. */
  countOf(message: string): number {
    return this.#messageCounts.get(message) ?? 0;
  }

  async untilLogged(message: string): Promise<void> {
    await until(`${this.name} logs "${message}"`, () => this.process.hasExited || this.countOf(message) > 0);
    if (this.process.hasExited) throw new Error(`${this.name} has exited: ${this.process.exitReason}`);
  }

  /** Sends a command to probe.cjs, and resolves with its answer. */
  probe(command: string): Promise<unknown> {
    const socket = connect(this.#probePath);
    socket.write(command);
    return json(socket);
  }

  /** Measures the member after a garbage collection. */
  async usage(): Promise<Usage> {
    const memory = (await this.probe("measure")) as Usage;
    const sizes = readdirSync(this.dataDirectory, { recursive: true, encoding: "utf8" }).map(
      (name) => statSync(join(this.dataDirectory, name), { throwIfNoEntry: false })?.size ?? 0,
    );
    return {
      ...memory,
      "disk use": sizes.reduce((sum, size) => sum + size, 0),
      files: sizes.length,
      descriptors: await this.#lastingDescriptors(),
    };
  }

  /** Returns the fewest of several counts, because peers open short connections at any time. */
  async #lastingDescriptors(): Promise<number> {
    let least = Number.POSITIVE_INFINITY;
    for (let i = 0; i < 5; i++, await sleep(40))
      least = Math.min(least, readdirSync(`/proc/${this.process.pid}/fd`).length);
    return least;
  }

  /** Returns the anonymous part of its RSS, without disturbing it. The kernel drops and rereads the rest as it likes. */
  rssBytes(): number {
    return (
      1024 * Number(/^Anonymous: +(\d+) kB/m.exec(readFileSync(`/proc/${this.process.pid}/smaps_rollup`, "latin1"))![1])
    );
  }

  async stop(): Promise<void> {
    this.#calls?.close();
    await this.process.end("SIGKILL");
  }

  #read(line: string): void {
    const message = /"msg":"([^"]*)"/.exec(line)?.[1];
    if (message !== undefined) this.#messageCounts.set(message, this.countOf(message) + 1);
    else if (/^\(node:\d+\)/.test(line)) this.nodeWarnings.push(line);
  }
}

/** What a client presents in a TLS handshake. */
export interface ClientCertificate {
  readonly leafAlone: ConnectionOptions;
  readonly wholeChain: ConnectionOptions;
}

export class SoakCluster {
  readonly voters: SoakMember[] = [];
  /** The voters, and the observer if there is one. */
  readonly members: SoakMember[] = [];
  /** Carries the connections between members that have a probe. */
  readonly relays: RelayedNetwork = new RelayedNetwork();
  readonly directory: string = mkdtempSync(join(tmpdir(), "quorate-soak-"));
  readonly backupDirectory: string = join(this.directory, "backups");
  #root: ClientCertificate | null = null;
  #skippedMs = 0;
  /** Kills the members when this process ends, because a test that times out does not clean up. */
  readonly #atExit = (): void => {
    for (const member of this.members) void member.stop();
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 3 });
  };

  /**
   * Starts three voters with the default settings, and with nothing in or between their processes. Their clocks cannot be
   * moved, and only their RSS can be measured.
   */
  async startPlain(build: Build): Promise<void> {
    for (let i = 0; i < 3; i++) await this.#add(build, "voter", [], false);
  }

  /** Starts three voters that make daily backups, and an observer. All have the probe. */
  async startProbed(build: Build): Promise<void> {
    mkdirSync(this.backupDirectory);
    const backups = [`--backup-to=${this.backupDirectory}`, "--backup-every=24h", "--backup-keep=24h,2d"];
    for (let i = 0; i < 3; i++) await this.#add(build, "voter", [...SHORT_CYCLES, ...backups], true);
    await this.#add(build, "observer", SHORT_CYCLES, true);
  }

  /** Starts the fewest members that have a follower and an observer. All have the probe, and none makes backups. */
  async startSmall(build: Build): Promise<void> {
    for (const role of ["voter", "voter", "observer"] as const) await this.#add(build, role, SHORT_CYCLES, true);
  }

  /** The voter to which clients connect. */
  get first(): SoakMember {
    return this.voters[0]!;
  }

  get observer(): SoakMember {
    return this.members[this.voters.length]!;
  }

  /** The certificate of the user root, which outlasts the soak. */
  get root(): ClientCertificate {
    this.#root ??= this.issue(ROOT.name, 10_000 * DAY_MS);
    return this.#root;
  }

  /** The time by the members' clocks. */
  get wallMs(): number {
    return Date.now() + this.#skippedMs;
  }

  issue(name: string, validMs: number): ClientCertificate {
    const { ca } = this.first;
    return clientCertificateOf(ca.identify(name, validMs, { ...machineClock, wallMs: () => this.wallMs }), ca);
  }

  /** Moves the clocks of all members forward. */
  async skip(ms: number): Promise<void> {
    this.#skippedMs += ms;
    await Promise.all(this.members.map((member) => member.probe(`skip ${ms}`)));
  }

  leader(): Promise<SoakMember> {
    return until("there is a leader", async () => {
      const statuses = await Promise.all(this.voters.map((voter) => voter.call(methods.status, {})));
      const { leader } = statuses[0]!;
      const isAgreed = statuses.every((status) => status.leader === leader);
      return isAgreed && this.voters[statuses.findIndex(({ header }) => header!.memberId === leader)];
    });
  }

  /** Waits until every member has applied all writes so far, and resolves with the revision. */
  async untilCaughtUp(): Promise<number> {
    const read = (member: SoakMember) => member.call(methods.range, { key: Buffer.from("any") });
    return Math.min(...(await Promise.all(this.members.map(read))).map(({ header }) => header!.revision));
  }

  /** Runs `work`. On failure, appends the tail of each member's log to the error. */
  async during<Result>(work: () => Promise<Result>): Promise<Result> {
    try {
      return await work();
    } catch (error) {
      const logs = this.members.map(
        ({ name, process }) => `--- ${name} wrote:\n${process.log.slice(-LOG_CHARACTERS_SHOWN)}`,
      );
      throw new Error(`${(error as Error).stack}\n${logs.join("\n")}`, { cause: error });
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    process.off("exit", this.#atExit);
    await Promise.all(this.members.map((member) => member.stop()));
    this.relays.dispose();
    rmSync(this.directory, { recursive: true, force: true });
  }

  async #add(build: Build, role: "voter" | "observer", flags: readonly string[], isProbed: boolean): Promise<void> {
    const isFirst = this.members.length === 0;
    if (isFirst) process.once("exit", this.#atExit);
    const host = await (isProbed ? this.relays : new LoopbackNetwork()).addHost();
    const name = role === "voter" ? `m${this.voters.length + 1}` : role;
    const member = new SoakMember(name, this.directory, host, { plain: await freePort(), metrics: await freePort() });
    const token = (issue: typeof invite): string =>
      `--join=${issue(this.first.dataDirectory, [this.first.peerUrl], Date.now() + DAY_MS)}`;
    const joining = isFirst ? [] : role === "voter" ? [token(invite)] : [token(inviteObservers), "--observer"];
    member.start(build, [...joining, ...flags], isProbed);
    this.members.push(member);
    if (role === "voter") this.voters.push(member);
    await member.untilLogged("ready to serve client requests");
    if (role === "voter" && !isFirst) await member.untilLogged("this member votes now, and can invite others");
    member.connectAs(this.root.leafAlone);
  }
}

/**
 * `pem` begins with a key and its certificate. The clients do not verify the member: OpenSSL would add the CA that it
 * trusts to the chain that it sends.
 */
export function clientCertificateOf(pem: string, ca: BuiltInCa): ClientCertificate {
  const leaf = CERTIFICATE.exec(pem)![0];
  const presenting = (cert: string): ConnectionOptions => ({
    secureContext: createSecureContext({ key: pem, cert, ca: [] }),
    rejectUnauthorized: false,
  });
  return { leafAlone: presenting(leaf), wholeChain: presenting(leaf + ca.certificatePem) };
}

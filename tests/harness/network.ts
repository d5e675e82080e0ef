/**
 * Networks for test clusters. Members listen on ports of 127.0.0.1, optionally behind TCP relays, or each runs in its
 * own Linux network namespace, where packets can be dropped and delayed. No partition keeps the test from a member.
 *
 *      the test                     10.x.y.254
 *         └───────────── bridge ───────┬────────────┬────────────┐
 *                                    eth0         eth0         eth0
 *                                  10.x.y.1     10.x.y.2     10.x.y.3       a namespace each
 *
 * To block traffic from a to b, a gets a neighbor entry for b with an unused MAC address, so its packets are silently
 * lost. This needs no packet filter in the kernel, and affects one direction only.
 */
import { execFileSync } from "node:child_process";
import { connect, createServer, type Server, type Socket } from "node:net";
import { freePort } from "@quorate/local-cluster/free-ports";
import { unless } from "./programs.ts";

export interface Network {
  addHost(): Promise<Host>;
  dispose(): void;
}

/** The network location of one member. */
export interface Host {
  readonly address: string;
  /** Other members connect to `peer`, while the member listens on `peerListen`. */
  readonly ports: { readonly client: number; readonly peer: number; readonly peerListen: number };
  /** Wraps a command line so that it runs on this host. */
  command(program: string, args: readonly string[]): [program: string, args: readonly string[]];
}

export class LoopbackNetwork implements Network {
  async addHost(): Promise<Host> {
    const [client, peer] = [await freePort(), await freePort()];
    return loopbackHost({ client, peer, peerListen: peer });
  }

  dispose(): void {}
}

function loopbackHost(ports: Host["ports"]): Host {
  return { address: "127.0.0.1", ports, command: (program, args) => [program, args] };
}

export interface LinkConditions {
  /** Every chunk of bytes takes this long, plus up to `jitterMs`. Order is kept. */
  readonly delayMs: number;
  readonly jitterMs: number;
  /** The fraction of chunks, in [0, 1], that are delayed by an extra `stallMs`, to simulate TCP retransmission. */
  readonly stallShare: number;
  readonly stallMs: number;
}

const NO_DELAY: LinkConditions = { delayMs: 0, jitterMs: 0, stallShare: 0, stallMs: 0 };

/**
 * A loopback network in which peers connect through TCP relays, one per member, that can delay bytes and break
 * connections. It needs no privileges or kernel support. Relays cannot drop single packets, so they simulate loss by
 * stalling the connection, as a TCP retransmission would.
 */
export class RelayedNetwork implements Network {
  conditions: LinkConditions = NO_DELAY;
  /** The relays before these hosts close each new connection, as a proxy does that cannot reach its backend. */
  unreachable: readonly Host[] = [];
  readonly #servers: Server[] = [];
  readonly #connections: Set<Socket> = new Set();

  /** Peers connect to `ports.peer`, where the relay is; the member listens elsewhere. */
  async addHost(): Promise<Host> {
    const [client, peerListen] = [await freePort(), await freePort()];
    const peer = await this.relayTo(peerListen);
    return loopbackHost({ client, peer, peerListen });
  }

  /** The port of a new relay, which passes everything on to `port`, as an SSH tunnel does. */
  async relayTo(port: number): Promise<number> {
    const relay = await freePort();
    const server = createServer((socket) => this.#relay(socket, port));
    await new Promise<void>((resolve) => server.listen(relay, "127.0.0.1", resolve));
    this.#servers.push(server);
    return relay;
  }

  /** Breaks all current peer connections. Peers may reconnect. */
  breakConnections(): void {
    for (const socket of this.#connections) {
      // Resetting a socket that is already ending never completes, and keeps the process alive.
      if (socket.writableEnded) socket.destroy();
      else socket.resetAndDestroy();
    }
  }

  heal(): void {
    this.conditions = NO_DELAY;
    this.unreachable = [];
  }

  dispose(): void {
    for (const server of this.#servers) server.close();
    this.breakConnections();
  }

  #relay(from: Socket, port: number): void {
    if (this.unreachable.some(({ ports }) => ports.peerListen === port)) return void from.destroy();
    const to = connect({ host: "127.0.0.1", port, noDelay: true });
    this.#carry(from, to);
    this.#carry(to, from);
  }

  #carry(from: Socket, to: Socket): void {
    this.#connections.add(from);
    from.setNoDelay(true);
    const line = new DelayQueue(() => this.#delay());
    from.on("data", (chunk) => line.send(() => to.write(chunk)));
    from.on("end", () => line.send(() => to.end()));
    from.on("error", () => to.destroy());
    from.on("close", () => {
      this.#connections.delete(from);
      line.send(() => to.destroy());
    });
  }

  #delay(): number {
    const { delayMs, jitterMs, stallShare, stallMs } = this.conditions;
    return delayMs + Math.random() * jitterMs + (Math.random() < stallShare ? stallMs : 0);
  }
}

/**
 * Delays one direction of a connection while preserving order: each item is delivered after its own delay and after all
 * earlier items. Timers alone would reorder items, because they have millisecond resolution.
 */
class DelayQueue {
  readonly #delay: () => number;
  readonly #underway: { readonly due: number; readonly arrive: () => void }[] = [];

  constructor(delay: () => number) {
    this.#delay = delay;
  }

  send(arrive: () => void): void {
    this.#underway.push({ due: performance.now() + this.#delay(), arrive });
    if (this.#underway.length === 1) this.#waitForFirst();
  }

  #waitForFirst(): void {
    const { due, arrive } = this.#underway[0]!;
    const arrives = (): void => {
      arrive();
      this.#underway.shift();
      if (this.#underway.length > 0) this.#waitForFirst();
    };
    setTimeout(arrives, Math.max(0, due - performance.now()));
  }
}

const UNUSED_MAC_ADDRESS = "02:00:00:00:00:01";

export class NamespacedNetwork implements Network {
  readonly #name: string;
  readonly #subnet: string;
  readonly #hosts: NamespacedHost[] = [];
  static #count = 0;
  readonly #atExit = (): void => this.dispose();

  /** Throws if network namespaces cannot be created here. */
  constructor() {
    // Names and subnets must be unique, even across concurrent test files, because deleted interfaces may linger.
    const number = NamespacedNetwork.#count++;
    // Interface names have room for 15 characters.
    this.#name = `qf${process.pid.toString(36)}x${number}`;
    const taken = execFileSync("ip", ["-4", "addr"], { encoding: "utf8" });
    const subnets = Array.from({ length: 250 }, (_, i) => `10.${200 + (process.pid % 50)}.${(number + i) % 250}`);
    this.#subnet = subnets.find((subnet) => !taken.includes(` ${subnet}.`))!;
    process.once("exit", this.#atExit);
    // Fix the bridge's MAC address. Otherwise it adopts the lowest address of its ports, and adding a host could
    // disconnect the others from the test.
    ip("link", "add", this.#name, "address", "02:00:00:00:00:fe", "type", "bridge");
    ip("addr", "add", `${this.ownAddress}/24`, "dev", this.#name);
    ip("link", "set", this.#name, "up");
  }

  /** The address at which hosts reach the test process. */
  get ownAddress(): string {
    return `${this.#subnet}.254`;
  }

  async addHost(): Promise<NamespacedHost> {
    const number = this.#hosts.length + 1;
    const host = new NamespacedHost(`${this.#name}n${number}`, `${this.#subnet}.${number}`);
    this.#hosts.push(host);
    const cable = this.#vethName(number);
    ip("netns", "add", host.namespace);
    ip("link", "add", cable, "type", "veth", "peer", "name", "eth0", "netns", host.namespace);
    ip("link", "set", cable, "master", this.#name, "up");
    ip("-n", host.namespace, "addr", "add", `${host.address}/24`, "dev", "eth0");
    ip("-n", host.namespace, "link", "set", "eth0", "up");
    ip("-n", host.namespace, "link", "set", "lo", "up");
    return host;
  }

  /** Drops all packets from `from` to `to`. */
  cut(from: Host, to: Host): void {
    ip(
      "-n",
      namespaceOf(from),
      "neigh",
      "replace",
      to.address,
      "lladdr",
      UNUSED_MAC_ADDRESS,
      "dev",
      "eth0",
      "nud",
      "permanent",
    );
  }

  /** Makes connections from `from` to `to` fail at once with "no route to host", until {@link heal}. */
  removeRoute(from: Host, to: Host): void {
    ip("-n", namespaceOf(from), "route", "replace", "unreachable", to.address);
  }

  /** Undoes one {@link cut}. */
  reconnect(from: Host, to: Host): void {
    ip("-n", namespaceOf(from), "neigh", "flush", "to", to.address, "dev", "eth0", "nud", "permanent");
  }

  cutBothWays(a: Host, b: Host): void {
    this.cut(a, b);
    this.cut(b, a);
  }

  /** Silently drops all packets from and to the host, including the test's own, until {@link plugIn}. */
  unplug(host: Host): void {
    ip("link", "set", this.#vethOf(host), "nomaster");
  }

  plugIn(host: Host): void {
    ip("link", "set", this.#vethOf(host), "master", this.#name);
  }

  /** Adds latency, jitter and packet loss to every host's outgoing traffic. */
  disturb(options: { readonly delayMs: number; readonly jitterMs: number; readonly lossPercent: number }): void {
    for (const { namespace } of this.#hosts) {
      const delay = ["delay", `${options.delayMs}ms`, `${options.jitterMs}ms`, "loss", `${options.lossPercent}%`];
      run("tc", ["-n", namespace, "qdisc", "replace", "dev", "eth0", "root", "netem", ...delay]);
    }
  }

  /** Removes all partitions, delays and packet loss. */
  heal(): void {
    for (const { namespace } of this.#hosts) {
      ip("-n", namespace, "neigh", "flush", "dev", "eth0", "nud", "permanent");
      ip("-n", namespace, "route", "flush", "type", "unreachable");
      try {
        run("tc", ["-n", namespace, "qdisc", "del", "dev", "eth0", "root"]);
      } catch {
        // There was no disturbance.
      }
    }
  }

  dispose(): void {
    process.off("exit", this.#atExit);
    this.#hosts.forEach(({ namespace }, i) => {
      attempt("ip", ["link", "del", this.#vethName(i + 1)]);
      attempt("ip", ["netns", "del", namespace]);
    });
    attempt("ip", ["link", "del", this.#name]);
  }

  #vethOf(host: Host): string {
    return this.#vethName(this.#hosts.indexOf(host as NamespacedHost) + 1);
  }

  /** Returns the name of the bridge-side end of a host's veth pair. */
  #vethName(number: number): string {
    return `${this.#name}v${number}`;
  }
}

export class NamespacedHost implements Host {
  readonly namespace: string;
  readonly address: string;
  readonly ports: Host["ports"] = { client: 2379, peer: 2380, peerListen: 2380 };

  constructor(namespace: string, address: string) {
    this.namespace = namespace;
    this.address = address;
  }

  command(program: string, args: readonly string[]): [string, readonly string[]] {
    return ["ip", ["netns", "exec", this.namespace, program, ...args]];
  }
}

/** For the `skip` option: false if network namespaces can be created here, else the reason. */
export function withoutNamespaces(): string | false {
  return unless(() => new NamespacedNetwork().dispose(), "no network can be made here");
}

/** For the `skip` option: false if netem can delay and drop packets here, else the reason. */
export async function withoutNetem(): Promise<string | false> {
  const missing = withoutNamespaces();
  if (missing !== false) return missing;
  const network = new NamespacedNetwork();
  try {
    await network.addHost();
    return unless(() => network.disturb({ delayMs: 1, jitterMs: 0, lossPercent: 0 }), "no packet can be delayed here");
  } finally {
    network.dispose();
  }
}

function namespaceOf(host: Host): string {
  if (!(host instanceof NamespacedHost)) throw new Error(`${host.address} is not in a namespace`);
  return host.namespace;
}

export function ip(...args: readonly string[]): void {
  run("ip", args);
}

function run(program: string, args: readonly string[]): void {
  execFileSync(program, args, { stdio: ["ignore", "ignore", "pipe"] });
}

function attempt(program: string, args: readonly string[]): void {
  try {
    run(program, args);
  } catch {
    // The interface or namespace did not exist.
  }
}

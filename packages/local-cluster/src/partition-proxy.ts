/**
 * A proxy for the peer traffic of a test cluster. It simulates network partitions by blocking connections. Each name
 * that ends in ".peers" is a Unix socket in a member's directory:
 *
 *   m1 ──connects to──▶ m1/m2.peers ──proxy──▶ m2/own.peers ◀──listens── m2
 *
 * All members know m2 by the same address, unix://m2.peers. That path is relative, so each member connects to a socket
 * in its own directory. The socket's path thus tells the proxy both the source and the target of the connection. Client
 * traffic does not pass through the proxy.
 */
import { connect, createServer, type Server, type Socket } from "node:net";

export class PartitionProxy {
  readonly #names: readonly string[];
  readonly #servers: Server[] = [];
  readonly #connections = new Set<Connection>();
  /**
   * The groups of the simulated network partition: two members can communicate if some group contains both. Null if
   * there is no partition.
   */
  #groups: readonly ReadonlySet<string>[] | null = null;

  constructor(names: readonly string[]) {
    this.#names = names;
  }

  /** Creates the proxy's sockets in the members' directories, which must be in the working directory. */
  async listen(): Promise<void> {
    const listening: Promise<void>[] = [];
    for (const from of this.#names) {
      for (const to of this.#names) {
        if (from === to) continue;
        const server = createServer({ allowHalfOpen: true }, (socket) => this.#accept(from, to, socket));
        this.#servers.push(server);
        listening.push(
          new Promise((resolve, reject) => {
            server.once("error", reject);
            server.listen(`${from}/${to}.peers`, resolve);
          }),
        );
      }
    }
    await Promise.all(listening);
  }

  get isPartitioned(): boolean {
    return this.#groups !== null;
  }

  connects(a: string, b: string): boolean {
    return a === b || this.#groups === null || this.#groups.some((group) => group.has(a) && group.has(b));
  }

  /** Partitions the network into `groups`. Members that are in no group form one more group. */
  partition(groups: readonly (readonly string[])[]): void {
    const named = new Set(groups.flat());
    this.#groups = [...groups, this.#names.filter((name) => !named.has(name))].map((group) => new Set(group));
    this.#apply();
  }

  heal(): void {
    this.#groups = null;
    this.#apply();
  }

  close(): void {
    for (const server of this.#servers) server.close();
    for (const connection of this.#connections) connection.destroy();
  }

  #apply(): void {
    for (const connection of this.#connections) connection.isBlocked = !this.connects(connection.from, connection.to);
  }

  #accept(from: string, to: string, socket: Socket): void {
    const connection = new Connection(from, to, socket, () => this.#connections.delete(connection));
    this.#connections.add(connection);
    connection.isBlocked = !this.connects(from, to);
  }
}

/**
 * One proxied connection between two members. While a partition blocks the connection, nothing passes, not even a
 * close. Data sent in the meantime is delivered afterwards, as with TCP retransmission.
 */
class Connection {
  readonly from: string;
  readonly to: string;
  readonly #inbound: Socket;
  readonly #closed: () => void;
  /** The connection to the target member. Null until the connection is unblocked for the first time. */
  #outbound: Socket | null = null;
  #isBlocked = true;

  constructor(from: string, to: string, inbound: Socket, closed: () => void) {
    this.from = from;
    this.to = to;
    this.#inbound = inbound;
    this.#closed = closed;
    inbound.pause();
    inbound.on("error", ignore);
    inbound.on("close", () => {
      if (this.#outbound === null) closed();
    });
  }

  set isBlocked(isBlocked: boolean) {
    if (isBlocked === this.#isBlocked) return;
    this.#isBlocked = isBlocked;
    if (isBlocked) {
      this.#inbound.pause();
      this.#outbound?.pause();
    } else {
      this.#outbound ??= this.#connectOutbound();
      this.#inbound.resume();
      this.#outbound.resume();
    }
  }

  destroy(): void {
    this.#inbound.destroy();
    this.#outbound?.destroy();
  }

  #connectOutbound(): Socket {
    const outbound = connect({ path: `${this.to}/own.peers`, allowHalfOpen: true });
    outbound.on("error", ignore);
    outbound.on("close", this.#closed);
    this.#pipe(this.#inbound, outbound);
    this.#pipe(outbound, this.#inbound);
    return outbound;
  }

  #pipe(source: Socket, sink: Socket): void {
    source.on("data", (chunk) => {
      if (!sink.write(chunk)) source.pause();
    });
    sink.on("drain", () => {
      if (!this.#isBlocked) source.resume();
    });
    source.on("end", () => sink.end());
    // `destroySoon` first flushes the data that was already read from the source.
    source.on("close", () => sink.destroySoon());
  }
}

/** Socket errors need no handling, because a "close" event follows. */
function ignore(): void {}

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

import { once } from "node:events";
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
    for (const from of this.#names) {
      for (const to of this.#names.filter((name) => name !== from)) {
        const server = createServer({ allowHalfOpen: true }, (socket) => this.#accept(from, to, socket));
        this.#servers.push(server);
        await once(server.listen(`${from}/${to}.peers`), "listening");
      }
    }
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
    for (const connection of this.#connections) this.#apply(connection);
  }

  heal(): void {
    this.#groups = null;
    for (const connection of this.#connections) this.#apply(connection);
  }

  close(): void {
    for (const server of this.#servers) server.close();
    for (const { sockets } of this.#connections) for (const socket of sockets) socket.destroy();
  }

  #accept(from: string, to: string, inbound: Socket): void {
    const connection: Connection = { from, to, sockets: [inbound] };
    this.#connections.add(connection);
    inbound.pause();
    inbound.on("error", ignore);
    inbound.on("close", () => {
      if (connection.sockets.length === 1) this.#connections.delete(connection);
    });
    this.#apply(connection);
  }

  /** Blocks or unblocks the connection, as the partition requires. */
  #apply(connection: Connection): void {
    const { from, to, sockets } = connection;
    const isBlocked = !this.connects(from, to);
    if (!isBlocked && sockets.length === 1) {
      const outbound = connect({ path: `${to}/own.peers`, allowHalfOpen: true });
      outbound.on("error", ignore);
      outbound.on("close", () => this.#connections.delete(connection));
      this.#pipe(connection, sockets[0]!, outbound);
      this.#pipe(connection, outbound, sockets[0]!);
      sockets.push(outbound);
    }
    for (const socket of sockets) socket[isBlocked ? "pause" : "resume"]();
  }

  #pipe({ from, to }: Connection, source: Socket, sink: Socket): void {
    source.on("data", (chunk) => {
      if (!sink.write(chunk)) source.pause();
    });
    sink.on("drain", () => {
      if (this.connects(from, to)) source.resume();
    });
    source.on("end", () => sink.end());
    // `destroySoon` first flushes the data that was already read from the source.
    source.on("close", () => sink.destroySoon());
  }
}

/**
 * One proxied connection between two members. While a partition blocks the connection, nothing passes, not even a
 * close. Data sent in the meantime is delivered afterwards, as with TCP retransmission.
 */
interface Connection {
  readonly from: string;
  readonly to: string;
  /** The socket of the source and, once the connection has been unblocked, that of the target. */
  readonly sockets: Socket[];
}

/** Socket errors need no handling, because a "close" event follows. */
function ignore(): void {}

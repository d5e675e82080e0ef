/**
 * A large pool of watchers in one process, spread over connections with one watch stream each, as etcd's clients
 * multiplex them. From each message it reads only the watch ID and the value's last four bytes, the put's sequence
 * number. That cheaply verifies that each watcher receives each put exactly once and in order.
 */
import { WatchRequest } from "@quorate/api/messages";
import { LoadConnection, MessageReader } from "./connection.ts";
import { type Call, noiseOf, PATHS, putCall } from "./requests.ts";

export interface WatcherPoolOptions {
  /** The server ports, assigned to the connections round-robin. */
  readonly ports: readonly number[];
  readonly connections: number;
  /** The total number of watchers over all connections. */
  readonly watchers: number;
  /** Returns the key or range that a watcher watches, by its zero-based index. */
  keysOf(watcher: number): { readonly key: Buffer; readonly rangeEnd?: Buffer };
}

const VALUE_BYTES = 256;
const NUMBER_BYTES = 4;
/** The limit on concurrent connection attempts. More would overflow the server's listen backlog. */
const OPENED_AT_ONCE = 100;
const PATIENCE_MS = 120_000;
const [WATCH_ID_TAG, CREATED_TAG, EVENTS_TAG] = [0x10, 0x18, 0x5a];

export class WatcherPool {
  readonly #options: WatcherPoolOptions;
  readonly #connections: LoadConnection[] = [];
  /** The sequence number of the last put that each watcher has received, by watch ID. */
  readonly #lastSeen: Int32Array;
  #putCount = 0;
  #awaitedCount = 0;
  #allCame: () => void = () => {};

  private constructor(options: WatcherPoolOptions) {
    this.#options = options;
    this.#lastSeen = new Int32Array(options.watchers + 1);
  }

  /** Runs `use` when all watchers have been created, and closes their connections afterwards. */
  static async with<T>(options: WatcherPoolOptions, use: (watcherPool: WatcherPool) => Promise<T>): Promise<T> {
    const watcherPool = new WatcherPool(options);
    try {
      await Promise.all([watcherPool.#everyone(), watcherPool.#open()]);
      return await use(watcherPool);
    } finally {
      for (const connection of watcherPool.#connections) connection.close();
    }
  }

  /**
   * Puts the key that all watchers watch. Returns the milliseconds from calling `send` until the last watcher's event
   * was read.
   */
  async time(key: Buffer, send: (put: Call) => void): Promise<number> {
    const value = Buffer.from(noiseOf(++this.#putCount, VALUE_BYTES));
    value.writeInt32LE(this.#putCount, VALUE_BYTES - NUMBER_BYTES);
    const put = putCall(key, value);
    const allCame = this.#everyone();
    const startedMs = performance.now();
    send(put);
    await allCame;
    return performance.now() - startedMs;
  }

  async #open(): Promise<void> {
    const { connections } = this.#options;
    for (let first = 0; first < connections; first += OPENED_AT_ONCE) {
      const length = Math.min(OPENED_AT_ONCE, connections - first);
      await Promise.all(Array.from({ length }, (_, i) => this.#connect(first + i)));
    }
  }

  async #connect(number: number): Promise<void> {
    const { ports, connections, watchers, keysOf } = this.#options;
    const reader = new MessageReader();
    const connection = await LoadConnection.open(ports[number % ports.length]!, {
      data: (_streamId, buffer, start, end) => reader.push(buffer, start, end, this.#received),
      ended: () => {
        throw new Error("a watch stream has ended");
      },
    });
    this.#connections.push(connection);
    const first = Math.floor((number * watchers) / connections);
    const end = Math.floor(((number + 1) * watchers) / connections);
    const requestOf = (watcher: number): Uint8Array =>
      WatchRequest.encode({ createRequest: { ...keysOf(watcher), watchId: BigInt(watcher + 1) } });
    const streamId = connection.call(PATHS.watch, requestOf(first), false);
    for (let watcher = first + 1; watcher < end; watcher++) connection.send(streamId, requestOf(watcher), false);
    connection.flush();
  }

  /** Resolves when every watcher has received one more message. */
  #everyone(): Promise<void> {
    this.#awaitedCount = this.#options.watchers;
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error(`${this.#awaitedCount} watchers got nothing`)), PATIENCE_MS);
      this.#allCame = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  /** A WatchResponse begins with its header, which is shorter than 128 bytes, and the watcher's id. */
  readonly #received = (buffer: Buffer, start: number, end: number): void => {
    let at = start + 2 + buffer[start + 1]!;
    if (buffer[at++] !== WATCH_ID_TAG) throw new Error("a message names no watcher");
    let id = 0;
    for (let shift = 0, byte = 0x80; byte >= 0x80; shift += 7) {
      byte = buffer[at++]!;
      id |= (byte & 0x7f) << shift;
    }
    const put = this.#putCount;
    const isExpected =
      put === 0
        ? buffer[at] === CREATED_TAG && at + 2 === end
        : buffer[at] === EVENTS_TAG && buffer.readInt32LE(end - NUMBER_BYTES) === put && this.#lastSeen[id] === put - 1;
    if (!isExpected) throw new Error(`watcher ${id} got ${buffer.toString("hex", start, end)} after ${put} puts`);
    this.#lastSeen[id] = put;
    if (--this.#awaitedCount === 0) this.#allCame();
  };
}

/**
 * Empties a listening socket's accept queue while the event loop is busy. Node accepts one connection per turn
 * (libuv/libuv#3696). If turns take 20 ms, the last of a thousand clients that fail over to this member would wait for
 * 20 s, and so would a health check behind them.
 *
 * Once Node has accepted a connection in every turn for a while, each turn accepts a batch with accept4(2). That needs
 * Linux and `koffi`'s optional native module. Without them, only Node accepts connections.
 */
import { type Server, Socket } from "node:net";

/** The queue counts as backed up when it was not empty for this many turns and this long. Only then is `koffi` loaded. */
const BACKLOG_TURNS = 8;
const BACKLOG_MS = 100;
/** The most connections accepted in one turn, so that established connections keep getting their responses. */
const BATCH_MAX = 64;

interface BatchCallbacks {
  /** Returns true if the batch may take another connection. */
  hasRoom(): boolean;
  /** Takes over a connection, which has TCP_NODELAY set. */
  accepted(socket: Socket): void;
}

export class BatchAcceptor {
  readonly #server: Server;
  readonly #callbacks: BatchCallbacks;
  #acceptNext: ((listening: number) => number | null) | null = null;
  #mayLoad: boolean = process.platform === "linux";
  #hasAcceptedInTurn = false;
  /** The number of consecutive turns in which Node has accepted a connection, and when the first of them did. */
  #turnCount = 0;
  #sinceMs = 0;

  constructor(server: Server, callbacks: BatchCallbacks) {
    this.#server = server;
    this.#callbacks = callbacks;
  }

  /** Call for each "connection" event of the server. */
  acceptedByNode(): void {
    this.#hasAcceptedInTurn = true;
    if (this.#turnCount++ > 0) return;
    this.#sinceMs = performance.now();
    setImmediate(this.#turnEnded);
  }

  readonly #turnEnded = (): void => {
    if (!this.#hasAcceptedInTurn) {
      this.#turnCount = 0;
      return;
    }
    this.#hasAcceptedInTurn = false;
    setImmediate(this.#turnEnded);
    if (this.#turnCount >= BACKLOG_TURNS && performance.now() - this.#sinceMs >= BACKLOG_MS) this.#acceptBatch();
  };

  #acceptBatch(): void {
    for (let i = 0; i < BATCH_MAX && this.#callbacks.hasRoom(); i++) {
      if (this.#acceptNext === null) return this.#load();
      // A closed server has no handle. Its former descriptor may belong to another socket.
      const listening = (this.#server as { _handle?: { fd?: number } | null })._handle?.fd ?? -1;
      const fd = listening < 0 ? null : this.#acceptNext(listening);
      if (fd === null) return;
      this.#callbacks.accepted(new Socket({ fd, readable: true, writable: true }).setNoDelay());
    }
  }

  #load(): void {
    if (!this.#mayLoad) return;
    this.#mayLoad = false;
    import("./libc.ts")
      .then(({ connectionAcceptor }) => {
        this.#acceptNext = connectionAcceptor();
      })
      .catch(() => {});
  }
}

/**
 * Empties a listening socket's accept queue while the event loop is busy. Node accepts one connection per turn
 * (libuv/libuv#3696). If turns take 20 ms, the last of a thousand clients that fail over to this member would wait for
 * 20 s, and so would a health check behind them.
 *
 * Once Node has accepted a connection in every turn for a while, each turn accepts a batch with accept4(2). That needs
 * Linux and FFI. Without them, only Node accepts connections.
 */
import { type Server, Socket } from "node:net";
import { nullOnError } from "@quorate/platform";
import { libc } from "./libc.ts";

/** The queue counts as backed up when it was not empty for this many turns and this long. */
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
  /** Null if there is no such call, and undefined until it is needed. */
  #accept: Accept | null | undefined = process.platform === "linux" ? undefined : null;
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
    if (this.#accept === undefined) this.#accept = nullOnError(bindAccept);
    if (this.#accept === null) return;

    for (let i = 0; i < BATCH_MAX && this.#callbacks.hasRoom(); i++) {
      // A closed server has no handle. Its former descriptor may belong to another socket.
      const listening = (this.#server as { _handle?: { fd?: number } | null })._handle?.fd ?? -1;
      const fd = listening < 0 ? -1 : this.#accept(listening);
      if (fd < 0) return;

      this.#callbacks.accepted(new Socket({ fd, readable: true, writable: true }).setNoDelay());
    }
  }
}

/** Takes the next connection, and returns its descriptor, or -1 if the queue is empty or the call fails. */
type Accept = (listening: number) => number;

const SOCK_CLOEXEC = 0o2000000;
const SOCK_NONBLOCK = 0o4000;

function bindAccept(): Accept {
  const { accept4 } = libc({ accept4: { arguments: ["int32", "pointer", "pointer", "int32"], return: "int32" } });
  return (listening) => accept4(listening, null, null, SOCK_CLOEXEC | SOCK_NONBLOCK);
}

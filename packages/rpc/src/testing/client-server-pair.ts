/** An RPC client and server connected by fake sockets that tests control. */

import { EventEmitter } from "node:events";
import type { Duplex } from "node:stream";
import type { Clock, Timers } from "@quorate/platform";
import { RpcClient } from "../client/client.ts";
import type { RpcLimits } from "../limits.ts";
import type { Method, RpcHooks } from "../server/method.ts";
import { RpcServer } from "../server/server.ts";

export interface Joined {
  readonly client: RpcClient;
  readonly server: RpcServer;
  /** The socket pairs created so far, as [client side, server side]. */
  readonly wires: [FakeSocket, FakeSocket][];
}

/** Splits written bytes into the chunks in which they arrive. */
export type Cut = (bytes: Buffer) => Buffer[];

export function joined(
  platform: Clock & Timers,
  methods: ReadonlyMap<string, Method>,
  options: {
    client?: Partial<RpcLimits>;
    server?: Partial<RpcLimits>;
    hooks?: RpcHooks;
    cut?: Cut;
    /** Deliver synchronously within the write, so that client and server run reentrantly. */
    isSynchronous?: boolean;
  } = {},
): Joined {
  const wires: [FakeSocket, FakeSocket][] = [];
  const server = new RpcServer({
    methods,
    clock: platform,
    timers: platform,
    ...(options.server === undefined ? {} : { limits: options.server }),
    ...(options.hooks === undefined ? {} : { hooks: options.hooks }),
  });
  const cut: Cut = options.cut ?? ((bytes) => [bytes]);
  const deliver = (to: FakeSocket) => (bytes: Buffer) => {
    const arrive = () => {
      for (const piece of cut(bytes)) if (!to.destroyed) to.emit("data", piece);
    };
    if (options.isSynchronous === true) arrive();
    else platform.nextTurn(arrive);
  };
  const client = new RpcClient({
    connect() {
      const near = new FakeSocket();
      const far = new FakeSocket();
      near.peer = deliver(far);
      far.peer = deliver(near);
      wires.push([near, far]);
      for (const [one, other] of [
        [near, far],
        [far, near],
      ] as const) {
        one.once("close", () => platform.nextTurn(() => other.destroy()));
      }
      // As with a real connection, the server accepts it slightly later.
      platform.nextTurn(() => {
        if (!far.destroyed) server.accept(far.asDuplex());
      });
      return near.asDuplex();
    },
    authority: "test",
    clock: platform,
    timers: platform,
    ...(options.client === undefined ? {} : { limits: options.client }),
  });
  return { client, server, wires };
}

/**
 * A fake socket that records writes in an array. Writes succeed immediately, or accumulate while `isStalled`, as if the
 * peer were not reading. Nothing happens asynchronously, so a test sees exactly what was written when.
 */
export class FakeSocket extends EventEmitter {
  isStalled = false;
  destroyed = false;
  isEnded = false;
  writableLength = 0;
  /** How often `write` was called. */
  writes = 0;
  #isPaused = false;
  #written: Buffer[] = [];
  #piled: Buffer[] = [];
  /** If set, this function receives each write immediately, and the write is not recorded for `take`. */
  peer: ((bytes: Buffer) => void) | null = null;

  asDuplex(): Duplex {
    return this as unknown as Duplex;
  }

  write(bytes: Buffer): boolean {
    this.writes++;
    // Like a real socket, keep the bytes without copying them, so that tests detect a write buffer that is reused too
    // early.
    if (this.isStalled) {
      this.#piled.push(bytes);
      this.writableLength += bytes.length;
      return false;
    }
    if (this.peer !== null) this.peer(Buffer.from(bytes));
    else this.#written.push(bytes);
    return true;
  }
  /** Only records that the socket is paused. A test may still send data to a paused socket. */
  pause(): void {
    this.#isPaused = true;
  }
  resume(): void {
    this.#isPaused = false;
  }
  isPaused(): boolean {
    return this.#isPaused;
  }
  cork(): void {}
  uncork(): void {}
  end(finished?: () => void): void {
    this.isEnded = true;
    finished?.();
  }
  destroy(error?: Error): void {
    if (this.destroyed) return;
    this.destroyed = true;
    if (error !== undefined) this.emit("error", error);
    this.emit("close");
  }

  /** Simulates the peer resuming to read. */
  release(): void {
    this.isStalled = false;
    const piled = this.#piled;
    this.#piled = [];
    this.writableLength = 0;
    for (const bytes of piled) {
      if (this.peer !== null) this.peer(Buffer.from(bytes));
      else this.#written.push(bytes);
    }
    this.emit("drain");
  }

  /** Returns all bytes written to the socket since the last `take` call. */
  take(): Buffer {
    const bytes = Buffer.concat(this.#written);
    this.#written = [];
    return bytes;
  }
}

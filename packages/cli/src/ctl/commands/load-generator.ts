/**
 * The load that `quorate ctl check` puts on a cluster: clients of their own connections, each of which writes one key at a time, when
 * each request may be sent, and how long they took.
 */
import { prefixEnd } from "@quorate/api";
import { StoreError } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import type { Clock, Timers } from "@quorate/platform";
import { CommandError, EXIT } from "../../command-line/command-tree.ts";
import { quoted } from "../../command-line/go-formatting.ts";
import { textOf } from "../command.ts";
import type { Connection, Session } from "../session.ts";
import type { Range } from "./key-value.ts";

/** Checks last a minute or more. Tests set this variable to the part of the load that they want, such as 0.05. */
const SHARE_VARIABLE = "QUORATE_CHECK_SHARE";
/** How long one request may take. */
const REQUEST_MS = 30_000;

const SIZES: Readonly<Record<string, string>> = { small: "s", medium: "m", large: "l", xLarge: "xl" };

/** The load that the flag --load names. Throws CommandError. */
export function loadOf<Load>(session: Session, loads: Readonly<Record<string, Load>>): Load {
  const name = session.values.text("load");
  const size = Object.hasOwn(SIZES, name) ? SIZES[name]! : name;
  if (!Object.hasOwn(loads, size)) throw new CommandError(EXIT.badFeature, `unknown load option ${name}`);
  return loads[size]!;
}

export function shareOf(session: Session): number {
  return Number(session.io.environment[SHARE_VARIABLE] ?? 1);
}

export interface KeyShape {
  readonly prefix: string;
  /** The size of a key without the prefix, which begins with random bytes. */
  readonly keyBytes: number;
  readonly valueBytes: number;
}

export class Load {
  readonly #connections: readonly Connection[];
  readonly #shape: KeyShape;
  readonly measurements: Measurements = new Measurements();
  /** Requests that were answered or have failed. */
  completedCount = 0;

  private constructor(connections: readonly Connection[], shape: KeyShape) {
    this.#connections = connections;
    this.#shape = shape;
  }

  /** Connects all clients. Rejects with CommandError if there are keys with the prefix; `hint` is how to delete them. */
  static async prepare(
    session: Session,
    clientCount: number,
    shape: KeyShape,
    hint: (command: string) => string,
  ): Promise<Load> {
    const { prefix } = shape;
    await session.connect();
    const endpoints = session.values.text("endpoints");
    const connections = await Promise.all(Array.from({ length: clientCount }, () => session.connectTo(endpoints)));
    const load = new Load(connections, shape);
    try {
      const request = { ...prefixRange(prefix), limit: 1, keysOnly: true };
      const answers = await Promise.all(connections.map((each) => each.call(methods.range, request)));
      if (answers[0]!.kvs.length > 0) {
        // Programs that read the output get etcdctl's words.
        const program = session.io.showsHints ? "quorate ctl" : "etcdctl";
        const text = `prefix ${quoted(prefix)} has keys. Delete with ${hint(`${program} del --prefix ${prefix}`)} first`;
        throw new CommandError(EXIT.badInput, text);
      }
      return load;
    } catch (error) {
      load.close();
      throw error;
    }
  }

  /**
   * Writes as long as the admission lets it, or until Ctrl-C, so that the keys can be deleted then as well. Resolves with how long it
   * took.
   */
  async run(limiter: RequestLimiter): Promise<{ readonly tookMs: number; readonly isInterrupted: boolean }> {
    const startedMs = performance.now();
    let isInterrupted = false;
    const interrupt = (): void => {
      isInterrupted = true;
      limiter.end();
    };
    process.once("SIGINT", interrupt);
    try {
      await Promise.all(this.#connections.map((connection) => this.#writeOn(connection, limiter)));
    } finally {
      process.off("SIGINT", interrupt);
    }
    return { tookMs: performance.now() - startedMs, isInterrupted };
  }

  async #writeOn(connection: Connection, limiter: RequestLimiter): Promise<void> {
    const { randomBytes } = process.getBuiltinModule("node:crypto");
    const { prefix, keyBytes, valueBytes } = this.#shape;
    const start = Buffer.from(prefix);
    const value = Buffer.alloc(valueBytes);
    while (await limiter.next()) {
      const key = Buffer.concat([start, randomBytes(8)], start.length + keyBytes);
      const sentMs = performance.now();
      try {
        await connection.call(methods.put, { key, value }, { timeoutMs: REQUEST_MS });
        this.measurements.add(performance.now() - sentMs);
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
        this.measurements.addError(textOf(error));
      }
      this.completedCount++;
    }
  }

  /** Deletes all keys that were written, and returns the revision of that. Rejects with StoreError. */
  async clean(): Promise<number> {
    const request = prefixRange(this.#shape.prefix);
    const { header } = await this.#connections[0]!.call(methods.deleteRange, request, { timeoutMs: REQUEST_MS });
    return header!.revision;
  }

  close(): void {
    for (const { cluster } of this.#connections) cluster.close();
  }
}

function prefixRange(prefix: string): Range {
  const key = Buffer.from(prefix);
  return { key: key.length === 0 ? Buffer.alloc(1) : key, rangeEnd: prefixEnd(key) };
}

/** Says when each request of a check may be sent. */
export interface RequestLimiter {
  /** Resolves when the next request may be sent; with false if there are to be no more. */
  next(): Promise<boolean>;
  /** No more requests. */
  end(): void;
}

/** A number of requests, as fast as they are answered. */
export class CountLimiter implements RequestLimiter {
  #left: number;

  constructor(count: number) {
    this.#left = count;
  }

  next(): Promise<boolean> {
    return Promise.resolve(this.#left-- > 0);
  }

  end(): void {
    this.#left = 0;
  }
}

/** So many requests a second. While all clients wait for answers, at most `backlogMax` are put off; the others are never made. */
export class RateLimiter implements RequestLimiter {
  readonly #perMs: number;
  readonly #backlogMax: number;
  readonly #clock: Clock;
  readonly #timers: Timers;
  #waiters: ((mayGo: boolean) => void)[] = [];
  /** Requests that are due. */
  #due = 1;
  #countedMs: number;
  #isOver = false;

  constructor(perSecond: number, backlogMax: number, platform: { clock: Clock; timers: Timers }) {
    this.#perMs = perSecond / 1000;
    this.#backlogMax = backlogMax;
    this.#clock = platform.clock;
    this.#timers = platform.timers;
    this.#countedMs = this.#clock.monotonicMs();
    this.#admit();
  }

  next(): Promise<boolean> {
    if (this.#isOver) return Promise.resolve(false);
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  end(): void {
    this.#isOver = true;
    for (const resolve of this.#waiters) resolve(false);
    this.#waiters = [];
  }

  readonly #admit = (): void => {
    if (this.#isOver) return;
    const nowMs = this.#clock.monotonicMs();
    this.#due = Math.min(this.#due + (nowMs - this.#countedMs) * this.#perMs, this.#backlogMax);
    this.#countedMs = nowMs;
    const count = Math.min(Math.floor(this.#due), this.#waiters.length);
    this.#due -= count;
    for (const resolve of this.#waiters.splice(0, count)) resolve(true);
    this.#timers.after(1, this.#admit);
  };
}

/** How long requests took, and why some failed: in constant space, as there may be millions. */
export class Measurements {
  /** Requests that succeeded. */
  count = 0;
  slowestMs = 0;
  /** How many requests failed, by the reason. */
  readonly errors: Map<string, number> = new Map();
  #meanMs = 0;
  /** The sum of the squares of all distances from the mean, which is kept by Welford's method. */
  #squares = 0;

  add(tookMs: number): void {
    this.count++;
    this.slowestMs = Math.max(this.slowestMs, tookMs);
    const distance = tookMs - this.#meanMs;
    this.#meanMs += distance / this.count;
    this.#squares += distance * (tookMs - this.#meanMs);
  }

  addError(reason: string): void {
    this.errors.set(reason, (this.errors.get(reason) ?? 0) + 1);
  }

  /** The standard deviation; NaN if none succeeded. */
  get deviationMs(): number {
    return Math.sqrt(this.#squares / this.count);
  }
}

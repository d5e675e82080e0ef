/**
 * The load generator of `quorate ctl check`: clients that each write one key at a time on their own connection,
 * limiters that decide when a request may be sent, and latency statistics.
 */
import { type Cluster, methods } from "@quorate/client/cluster";
import type { Clock, Timers } from "@quorate/platform";
import { CommandError, EXIT } from "../../command/errors.ts";
import { quoted } from "../../command/go-formatting.ts";
import { rangeOfPrefix } from "../../command/input-parsing.ts";
import { stopSignal } from "../../command/signals.ts";
import type { Session } from "../../session/session.ts";
import { failureOf } from "../../session/session-command.ts";

/**
 * An environment variable that scales down the load of `quorate ctl check`. Tests set it to a fraction, such as 0.05,
 * because a full check takes a minute or more.
 */
const SHARE_VARIABLE = "QUORATE_CHECK_SHARE";
/** The timeout of one request. */
const REQUEST_MS = 30_000;

const SIZES: Readonly<Record<string, string>> = { small: "s", medium: "m", large: "l", xLarge: "xl" };

/** Returns the workload that --load selects. Throws CommandError. */
export function loadOf<Load>(session: Session, loads: Readonly<Record<string, Load>>): Load {
  const name = session.values.text("load");
  const size = Object.hasOwn(SIZES, name) ? SIZES[name]! : name;
  if (!Object.hasOwn(loads, size)) throw new CommandError(`unknown load option ${name}`, { code: EXIT.badFeature });
  return loads[size]!;
}

export function shareOf(session: Session): number {
  return Number(session.io.environment[SHARE_VARIABLE] ?? 1);
}

export interface KeyShape {
  readonly prefix: string;
  /** The key size in bytes, without the prefix. The part after the prefix starts with random bytes. */
  readonly keyBytes: number;
  readonly valueBytes: number;
}

export class Load {
  readonly #connections: readonly Cluster[];
  readonly #shape: KeyShape;
  readonly measurements: Measurements = new Measurements();
  /** The number of requests that have succeeded or failed. */
  completedCount = 0;

  private constructor(connections: readonly Cluster[], shape: KeyShape) {
    this.#connections = connections;
    this.#shape = shape;
  }

  /**
   * Connects all clients. Rejects with CommandError if keys with the prefix exist; `hint` formats the delete command
   * that the error suggests.
   */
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
      const request = { ...rangeOfPrefix(Buffer.from(prefix)), limit: 1, keysOnly: true };
      const answers = await Promise.all(connections.map((each) => each.call(methods.range, request)));
      if (answers[0]!.kvs.length > 0) {
        // Name the program "etcdctl" when the output goes to a script, so that the script gets etcdctl's exact text.
        const program = session.io.showsHints ? "quorate ctl" : "etcdctl";
        const text = `prefix ${quoted(prefix)} has keys. Delete with ${hint(`${program} del --prefix ${prefix}`)} first`;
        throw new CommandError(text, { code: EXIT.badInput });
      }
      return load;
    } catch (error) {
      load.close();
      throw error;
    }
  }

  /**
   * Writes until the limiter stops or a signal arrives. The signal is caught so that the keys can still be deleted.
   * Resolves with the elapsed time.
   */
  async run(limiter: RequestLimiter): Promise<{ readonly tookMs: number; readonly isInterrupted: boolean }> {
    const startedMs = performance.now();
    using stop = stopSignal();
    stop.addEventListener("abort", () => limiter.end());

    await Promise.all(this.#connections.map((connection) => this.#writeOn(connection, limiter)));
    return { tookMs: performance.now() - startedMs, isInterrupted: stop.aborted };
  }

  async #writeOn(connection: Cluster, limiter: RequestLimiter): Promise<void> {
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
        this.measurements.addError(failureOf(error).message);
      }
      this.completedCount++;
    }
  }

  /** Deletes all keys that were written, and returns the revision of the deletion. Rejects with StoreError. */
  async clean(): Promise<number> {
    const request = rangeOfPrefix(Buffer.from(this.#shape.prefix));
    const { header } = await this.#connections[0]!.call(methods.deleteRange, request, { timeoutMs: REQUEST_MS });
    return header!.revision;
  }

  close(): void {
    for (const cluster of this.#connections) cluster.close();
  }
}

/** Decides when each request of a check may be sent. */
export interface RequestLimiter {
  /** Resolves with true when the next request may be sent, or with false if the run is over. */
  next(): Promise<boolean>;
  /** Ends the run: no more requests are admitted. */
  end(): void;
}

/** Admits a fixed number of requests, without a rate limit. */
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

/**
 * Admits a fixed number of requests per second. While all clients are busy, at most `backlogMax` requests accumulate;
 * the rest are dropped.
 */
export class RateLimiter implements RequestLimiter {
  readonly #perMs: number;
  readonly #backlogMax: number;
  readonly #clock: Clock;
  readonly #timers: Timers;
  #waiters: ((mayGo: boolean) => void)[] = [];
  /** The number of requests that may be sent now (a token bucket). */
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

/** Latency statistics and error counts. Uses constant memory, since there may be millions of requests. */
export class Measurements {
  /** The number of successful requests. */
  count = 0;
  slowestMs = 0;
  /** The number of failed requests, by error text. */
  readonly errors: Map<string, number> = new Map();
  #meanMs = 0;
  /** The sum of squared deviations from the mean, maintained by Welford's algorithm. */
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

  /** The standard deviation of the latency; NaN if no request succeeded. */
  get deviationMs(): number {
    return Math.sqrt(this.#squares / this.count);
  }
}

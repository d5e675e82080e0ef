/**
 * An open-loop load generator: sends puts at a fixed rate regardless of responses, which reveals how long no write was
 * acknowledged. It keeps running while members die: a failed connection is reopened, and a failed put is counted but
 * not retried.
 */
import { sleep } from "./closed-loop.ts";
import { LoadConnection, type StreamSink, Verdicts } from "./connection.ts";
import { type Call, randomPut } from "./requests.ts";

const TICK_MS = 5;
const RECONNECT_MS = 20;
const WRITE_LIMIT_MS = 30_000;
/** The limit on puts in flight per connection. That many pile up only while there is no leader. */
const IN_FLIGHT_MOST = 20_000;

export interface Acknowledged {
  readonly begunMs: number;
  readonly atMs: number;
}

export interface OpenLoopOptions {
  /** The auth token sent with every call. Default: none. */
  readonly token?: string;
  /** Default: false. */
  readonly isTls?: boolean;
  /** The next write, whose message is copied at once. Default: a put of 256 B to a random key. */
  readonly next?: () => Call;
}

export class OpenLoop {
  /** The puts answered since {@link forget}, in the order of their answers. */
  acknowledged: Acknowledged[] = [];
  failed = 0;
  readonly #lines: PortConnection[];
  readonly #timer: NodeJS.Timeout;
  readonly #startedMs = performance.now();
  readonly #perSecond: number;
  readonly options: OpenLoopOptions;
  #sent = 0;
  #isClosed = false;

  /**
   * Starts the load immediately. `perSecond` is the total rate; each port gets one connection and an equal share of the
   * puts.
   */
  constructor(ports: readonly number[], perSecond: number, options: OpenLoopOptions = {}) {
    this.options = options;
    this.#perSecond = perSecond;
    this.#lines = ports.map((port) => new PortConnection(port, this));
    this.#timer = setInterval(() => this.#tick(), TICK_MS);
  }

  forget(): void {
    this.acknowledged = [];
  }

  /** Resolves with the time from `sinceMs` to the first response to a put that was sent later. Rejects after 30 s. */
  async untilWritten(sinceMs: number): Promise<number> {
    for (;;) {
      const first = this.acknowledged.find(({ begunMs }) => begunMs > sinceMs);
      if (first !== undefined) return first.atMs - sinceMs;
      if (performance.now() - sinceMs > WRITE_LIMIT_MS) throw new Error("nothing was acknowledged any more");
      await sleep(TICK_MS);
    }
  }

  stop(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
    for (const line of this.#lines) line.close();
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  #tick(): void {
    const due = Math.floor(((performance.now() - this.#startedMs) / 1000) * this.#perSecond);
    for (; this.#sent < due; this.#sent++) {
      const line = this.#lines[this.#sent % this.#lines.length]!;
      line.put(this.options.next ?? randomPut);
    }
    for (const line of this.#lines) line.flush();
  }
}

/** The connection to one port, which is reopened whenever it fails. */
class PortConnection {
  readonly #port: number;
  readonly #loop: OpenLoop;
  #connection: LoadConnection | null = null;
  #begunMs = new Map<number, number>();
  #verdicts = new Verdicts();

  constructor(port: number, loop: OpenLoop) {
    this.#port = port;
    this.#loop = loop;
    this.#open();
  }

  put(next: () => Call): void {
    if (this.#connection === null || this.#begunMs.size >= IN_FLIGHT_MOST) return;
    const call = next();
    const streamId = this.#connection.call(call.path, call.message, true);
    this.#begunMs.set(streamId, performance.now());
    this.#verdicts.begun(streamId, call);
  }

  flush(): void {
    this.#connection?.flush();
  }

  close(): void {
    this.#connection?.close();
    this.#connection = null;
  }

  #open(): void {
    if (this.#loop.isClosed) return;
    // Each connection counts its streams from 1.
    const begunMs = new Map<number, number>();
    const verdicts = new Verdicts();
    const sink: StreamSink = {
      data: (streamId, buffer, start, end) => verdicts.data(streamId, buffer, start, end),
      ended: (streamId, hadData) => {
        const begun = begunMs.get(streamId)!;
        begunMs.delete(streamId);
        if (verdicts.ended(streamId, hadData))
          this.#loop.acknowledged.push({ begunMs: begun, atMs: performance.now() });
        else this.#loop.failed++;
      },
      lost: () => {
        this.#loop.failed += begunMs.size;
        this.#connection = null;
        setTimeout(() => this.#open(), RECONNECT_MS);
      },
    };
    LoadConnection.open(this.#port, sink, this.#loop.options.isTls, this.#loop.options.token).then(
      (connection) => {
        if (this.#loop.isClosed) {
          connection.close();
          return;
        }
        this.#begunMs = begunMs;
        this.#verdicts = verdicts;
        this.#connection = connection;
      },
      () => setTimeout(() => this.#open(), RECONNECT_MS),
    );
  }
}

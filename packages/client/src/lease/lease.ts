/**
 * A lease: keys written with it end with it. The client renews it until it is closed.
 *
 *             no renewal for half of its time              its time is up, or the store says so
 *     safe ─────────────────────────────────▶ jeopardy ─────────────────────────────────────────▶ lost
 *       │  ◀───────────────────────────────── renewed │                                           ▲
 *       └─────────────────────────────────────────────┴── this program closes it or its store ────┘
 *
 * The client counts the time from before it asked, the store from after that. So the client never takes a lease for alive that the
 * store has ended for lack of renewal.
 */
import type { Timer } from "@quorate/platform";
import { leaseGrant, leaseRevoke } from "../cluster/rpc-methods.ts";
import { repeatable } from "../cluster/unary-call.ts";
import type { ClientCore } from "../core.ts";
import { ClosedError, LeaseLostError, NotFoundError, StoreError } from "../errors.ts";
import { atCaller, type CallOptions, type Duration, durationMs, limitsOf } from "../keys/options.ts";
import type { RenewableLease } from "./lease-keepalive.ts";

/**
 * "safe": renewed as planned. "jeopardy": a renewal is overdue, and the lease may still be saved: begin nothing that cannot be
 * undone. "lost": its keys are gone, or will be, also because this program has closed the lease or its store. In that case
 * `signal.reason` is a ClosedError.
 *
 * No state is ever "closed": a second final state would keep `while (lock.state !== "lost")` running without the lock. The word is in
 * the type so that programs which compare with it compile.
 */
export type LeaseState = "safe" | "jeopardy" | "lost" | "closed";

export interface LeaseOptions extends CallOptions {
  /** How long the lease outlives its last renewal: whole seconds, 1 at least. A larger one survives longer pauses. */
  readonly ttl: Duration;
  /** Called when the state has changed, with the new one, unless this program has closed the lease or its store. */
  readonly onState?: ((state: LeaseState) => void) | undefined;
  /** Called when the store has answered a renewal, with the seconds it has granted. @internal */
  readonly onRenewed?: ((ttlSeconds: number) => void) | undefined;
  /** How much longer the store keeps the lease than the client believes in it. For `lockDelay`. @internal */
  readonly delayMs?: number | undefined;
}

/** Members that are only busy should not be left. */
const RENEWAL_TIMEOUT_MIN_MS = 500;

/** Keys written with a lease end with it. It is renewed until it is closed. Made by `store.lease`. */
export class Lease implements RenewableLease {
  readonly id: bigint;
  /** The keys in the store that this lease has in lines for locks and the like, a character for each byte. @internal */
  readonly waitQueueKeys: Set<string> = new Set();
  readonly #core: ClientCore;
  readonly #controller: AbortController = new AbortController();
  readonly #delayMs: number;
  readonly #onState: ((state: LeaseState) => void) | undefined;
  readonly #onRenewed: ((ttlSeconds: number) => void) | undefined;
  #ttlMs: number;
  #expiresMs = 0;
  #renewMs = 0;
  #timer: Timer | null = null;
  #notifiedState: LeaseState = "safe";
  #isOver = false;
  #closing: Promise<void> | null = null;

  /** @internal */
  constructor(core: ClientCore, id: bigint, ttlSeconds: number, requestedMs: number, options: LeaseOptions) {
    this.#core = core;
    this.id = id;
    this.#delayMs = options.delayMs ?? 0;
    this.#onState = options.onState;
    this.#onRenewed = options.onRenewed;
    this.#ttlMs = this.#trusted(ttlSeconds);
    checkOnRead(this.#controller.signal, () => this.#checkTime());
    core.leases.add(this);
    this.renewed(ttlSeconds, requestedMs);
  }

  /** Aborts when the lease is lost, with a LeaseLostError as its reason, or closed. Hand it to whatever must not go on without. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** How long the lease lives without another renewal, in milliseconds, as the store has granted it: it may be more than asked for. */
  get ttlMs(): number {
    return this.#ttlMs;
  }

  /** How long the lease lives for certain if it is not renewed any more. */
  get remainingMs(): number {
    this.#checkTime();
    return this.#isOver ? 0 : this.#expiresMs - this.#nowMs();
  }

  /** How safe the lease is now. Right also when the process was paused a moment ago. */
  get state(): LeaseState {
    const { remainingMs } = this;
    if (remainingMs === 0) return "lost";
    return remainingMs < this.#ttlMs / 2 ? "jeopardy" : "safe";
  }

  /** Lets the lease run out: it is not renewed any more, and its keys end when the time is up. */
  release(): void {
    this.#end(new ClosedError(`the lease ${this.#name} was released`));
  }

  /**
   * Ends the lease, and with it its keys. If no member can be asked, they end when the time is up, since nobody renews the lease any
   * more.
   */
  close(options: CallOptions = {}): Promise<void> {
    this.#closing ??= this.#close(options);
    return this.#closing;
  }

  async #close(options: CallOptions): Promise<void> {
    this.#end(new ClosedError(`the lease ${this.#name} was closed`));
    try {
      await this.#core.cluster.call(REPEATABLE_REVOKE, { ID: this.id }, limitsOf(options));
    } catch (error) {
      const isHarmless = error instanceof StoreError && (error.retryable || error instanceof ClosedError);
      if (!isHarmless && !(error instanceof NotFoundError)) throw error;
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Asks for a renewal at once, because something has shown that the store may have ended the lease. @internal */
  verify(): void {
    if (!this.#isOver) this.#core.leases.renew(this);
  }

  // Called by the keeper.

  /** @internal */
  get renewalTimeoutMs(): number {
    return Math.max(RENEWAL_TIMEOUT_MIN_MS, this.#ttlMs / 6);
  }

  /** @internal */
  renewed(ttlSeconds: number, requestedMs: number): void {
    if (this.#isOver) return;
    if (ttlSeconds <= 0) {
      this.#lose("the store has ended it");
      return;
    }
    this.#ttlMs = this.#trusted(ttlSeconds);
    this.#expiresMs = requestedMs + this.#ttlMs;
    this.#renewMs = requestedMs + this.#ttlMs / 3;
    this.#plan();
    this.#onRenewed?.(ttlSeconds);
  }

  /** @internal */
  refused(error: StoreError): void {
    if (error instanceof ClosedError) this.#end(error);
    else this.#lose(error.message, error);
  }

  get #name(): string {
    return this.id.toString(16);
  }

  #nowMs(): number {
    return this.#core.cluster.platform.clock.monotonicMs();
  }

  /** How long the client relies on a lease that the store has granted for `ttlSeconds`. */
  #trusted(ttlSeconds: number): number {
    return Math.max(ttlSeconds * 1000 - this.#delayMs, 0);
  }

  /** Sets the timer for whatever comes next: a renewal, another state, or the end. */
  #plan(): void {
    this.#checkTime();
    if (this.#isOver) return;
    const { state } = this;
    this.#notify(state);
    const nextMs = Math.min(this.#renewMs, state === "safe" ? this.#expiresMs - this.#ttlMs / 2 + 1 : this.#expiresMs);
    this.#timer?.cancel();
    this.#timer = this.#core.cluster.platform.timers.after(Math.max(0, nextMs - this.#nowMs()), () => this.#due());
  }

  #due(): void {
    const nowMs = this.#nowMs();
    if (nowMs >= this.#renewMs && nowMs < this.#expiresMs) {
      this.#renewMs = nowMs + this.renewalTimeoutMs;
      this.#core.leases.renew(this);
    }
    this.#plan();
  }

  #checkTime(): void {
    if (!this.#isOver && this.#nowMs() >= this.#expiresMs) this.#lose("no member has renewed it in time");
  }

  #lose(reason: string, cause?: unknown): void {
    this.#end(new LeaseLostError(`the lease ${this.#name} is lost: ${reason}`, { code: "NOT_FOUND", cause }));
  }

  #end(reason: StoreError): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#timer?.cancel();
    this.#core.leases.remove(this);
    this.#controller.abort(reason);
    if (reason instanceof LeaseLostError) this.#notify("lost");
  }

  /** In a turn of its own, so that nothing here depends on what the program does then. */
  #notify(state: LeaseState): void {
    if (this.#notifiedState === state) return;
    this.#notifiedState = state;
    const onState = this.#onState;
    if (onState !== undefined) this.#core.cluster.platform.timers.nextTurn(() => onState(state));
  }
}

// Both may be made twice: the second attempt finds that the lease exists, or that it does not.
const REPEATABLE_GRANT: typeof leaseGrant = repeatable(leaseGrant);
const REPEATABLE_REVOKE: typeof leaseRevoke = repeatable(leaseRevoke);

export async function grantLease(core: ClientCore, options: LeaseOptions): Promise<Lease> {
  const ttlMs = durationMs(options?.ttl, "ttl");
  if (ttlMs < 1000) {
    const text = `ttl is ${JSON.stringify(options.ttl)}: a lease lives for a second at least (numbers are milliseconds)`;
    throw new RangeError(text);
  }
  const { clock } = core.cluster.platform;
  for (let attempts = 1; ; attempts++) {
    const requestedMs = clock.monotonicMs();
    const lease = await grantOnce(core, requestedMs, ttlMs, options);
    // If members had to be searched for, it is not known how much of its time has gone. A new one takes a moment.
    if (lease.state === "safe" || attempts === ATTEMPTS) return lease;
    lease.close().catch(() => {});
  }
}

const ATTEMPTS = 3;

async function grantOnce(core: ClientCore, requestedMs: number, ttlMs: number, options: LeaseOptions): Promise<Lease> {
  const { random } = core.cluster.platform;
  // An id of our own lets the grant be repeated when its answer is lost. It has 63 bits and is not 0.
  const id = (BigInt(random.below(2 ** 31)) << 32n) | BigInt(1 + random.below(2 ** 32 - 1));
  const ttlSeconds = Math.ceil((ttlMs + (options.delayMs ?? 0)) / 1000);
  let granted = ttlSeconds;
  try {
    granted = (await core.cluster.call(REPEATABLE_GRANT, { ID: id, TTL: ttlSeconds }, limitsOf(options))).TTL;
  } catch (error) {
    // The lease exists if an attempt whose answer was lost has made it. Its first renewal tells whether it was granted more time.
    if (!(error instanceof StoreError && error.code === "FAILED_PRECONDITION")) throw atCaller(error, [options.signal]);
  }
  return new Lease(core, id, granted, requestedMs, options);
}

/**
 * Makes `signal` call `check` first, which may abort it, whenever its state is read. Returns the signal.
 *
 * A process that was paused for longer than its lease lives runs the callbacks of its sockets first when it wakes, and its timers
 * after that. So the timer that aborts the signal may come too late for a callback that asks `signal.aborted` before it goes on.
 */
export function checkOnRead(signal: AbortSignal, check: () => void): AbortSignal {
  return Object.defineProperties(signal, {
    aborted: {
      get(): boolean {
        check();
        return isAborted.call(signal);
      },
    },
    throwIfAborted: {
      value(): void {
        check();
        throwIfAborted.call(signal);
      },
    },
  });
}

const isAborted: () => boolean = Object.getOwnPropertyDescriptor(AbortSignal.prototype, "aborted")!.get!;
const { throwIfAborted } = AbortSignal.prototype;

/**
 * A lease: keys attached to it are deleted when it expires. The client renews the lease until it is closed. Its states:
 *
 *             not renewed for half of its TTL              TTL elapsed, or the store reports it gone
 *     safe ─────────────────────────────────▶ jeopardy ─────────────────────────────────────────▶ lost
 *       │  ◀───────────────────────────────── renewed │                                           ▲
 *       └─────────────────────────────────────────────┴── the program closes the lease or store ──┘
 *
 * The client starts counting the TTL before it sends the request, and the store starts later. So the client never
 * treats a lease as alive after the store has expired it.
 */

import { oneWriteLeaseId } from "@quorate/api";
import type { Timer } from "@quorate/platform";
import { RpcError } from "@quorate/rpc";
import { kindOf } from "../cluster/error-mapping.ts";
import { leaseGrant, leaseRevoke } from "../cluster/rpc-methods.ts";
import { repeatable } from "../cluster/unary-call.ts";
import type { ClientCore } from "../core.ts";
import { ClosedError, LeaseLostError, NotFoundError, StoreError } from "../errors.ts";
import { atCaller, CALL_OPTIONS, type CallOptions, type Duration, durationMs, limitsOf } from "../keys/options.ts";
import { checkOptions } from "../keys/unknown-options.ts";
import { showGetters } from "../visible-fields.ts";
import type { RenewableLease } from "./lease-keepalive.ts";

/**
 * Whether a lease is safe, in jeopardy or lost.
 *
 * - "safe": the lease is renewed on schedule.
 * - "jeopardy": half of the TTL has passed without a renewal, which may still succeed. Start nothing irreversible.
 * - "lost": the lease's keys are deleted, or will be. A lease is also "lost" after this program closes the lease or its
 *   store; `signal.reason` is then a ClosedError.
 *
 * The state is never "closed". If it could be, a loop like `while (lock.state !== "lost")` would keep running without
 * the lock. "closed" is in the type only so that programs that compare with it still compile.
 */
export type LeaseState = "safe" | "jeopardy" | "lost" | "closed";

/** The options of `store.lease`: the TTL, and a callback for changes of state. */
export interface LeaseOptions extends CallOptions {
  /**
   * How long the lease lives after its last renewal, such as "10s". A number means milliseconds. The TTL must be at
   * least a second, and is rounded up to whole seconds. A longer TTL survives longer pauses.
   */
  readonly ttl: Duration;
  /** Called with the new state on each change, except when this program closes the lease or its store. */
  readonly onState?: ((state: LeaseState) => void) | undefined;
  /** Called after each renewal, with the granted TTL in seconds. @internal */
  readonly onRenewed?: ((ttlSeconds: number) => void) | undefined;
  /**
   * How much longer the store keeps the lease than the client considers it valid. It implements `lockDelay`, the extra
   * wait before a lost lock passes to the next waiter. @internal
   */
  readonly delayMs?: number | undefined;
}

/** The minimum timeout of a lease renewal, so that the client does not fail over from a member that is merely busy. */
const RENEWAL_TIMEOUT_MIN_MS = 500;

/**
 * A lease that is renewed until it is closed. Its keys are deleted when it expires. Created by `store.lease`. A copy,
 * as from structuredClone, has its `id`, `ttlMs` and `state` at that moment.
 */
export class Lease implements RenewableLease {
  readonly id: bigint;
  readonly #waitQueueKeys: Set<string> = new Set();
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
    showGetters<Lease>(this, "ttlMs", "state");
    checkOnRead(this.#controller.signal, () => this.#checkTime());
    core.leases.add(this);
    this.renewed(ttlSeconds, requestedMs);
  }

  /**
   * A signal that is aborted when the lease is lost or closed. If the lease is lost, the abort reason is a
   * LeaseLostError. Pass the signal to work that must stop when the lease ends.
   */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /**
   * The TTL that the store granted, in milliseconds. It may exceed the requested TTL, unless the grant's response was
   * lost. A renewal never increases it.
   */
  get ttlMs(): number {
    return this.#ttlMs;
  }

  /**
   * The keys that this lease owns in the wait queues of locks, elections and semaphores. Each key includes its
   * namespace prefix and is decoded as Latin-1. @internal
   */
  get waitQueueKeys(): Set<string> {
    return this.#waitQueueKeys;
  }

  /** Returns the ID in decimal digits, because JSON has no bigints, with the TTL and the state. */
  toJSON(): object {
    return { id: String(this.id), ttlMs: this.ttlMs, state: this.state };
  }

  /** How long the lease is guaranteed to live without another renewal, in milliseconds. */
  get remainingMs(): number {
    this.#checkTime();
    return this.#isOver ? 0 : this.#expiresMs - this.#nowMs();
  }

  /** The current state. It is accurate even immediately after a process pause. */
  get state(): LeaseState {
    const { remainingMs } = this;
    if (remainingMs === 0) return "lost";
    return remainingMs < this.#ttlMs / 2 ? "jeopardy" : "safe";
  }

  /** Stops renewing the lease. Its keys are deleted when it expires. */
  release(): void {
    this.#end(new ClosedError(`the lease ${this.#name} was released`));
  }

  /** Revokes the lease, which deletes its keys. If no member is reachable, they are deleted when the lease expires. */
  close(options: CallOptions = {}): Promise<void> {
    checkOptions("close()", options, CALL_OPTIONS);
    this.#closing ??= this.#close(options);
    return this.#closing;
  }

  async #close(options: CallOptions): Promise<void> {
    this.#end(new ClosedError(`the lease ${this.#name} was closed`));
    await revokeId(this.#core, this.id, options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Requests an immediate renewal, to check whether the store still has the lease. @internal */
  verify(): void {
    if (!this.#isOver) this.#core.leases.renew(this);
  }

  // Callbacks for LeaseKeepAlive, which sends the renewals.

  /** @internal */
  get renewalTimeoutMs(): number {
    return Math.max(RENEWAL_TIMEOUT_MIN_MS, this.#ttlMs / 6);
  }

  /** @internal */
  renewed(ttlSeconds: number, requestedMs: number): void {
    if (this.#isOver) return;
    if (ttlSeconds <= 0) {
      this.#lose("it has expired or was revoked");
      return;
    }
    // A longer TTL than the grant's is the minimum TTL of this leader alone, which the next leader may not honor.
    this.#ttlMs = Math.min(this.#ttlMs, this.#trusted(ttlSeconds));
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

  /** Returns how long the client relies on a lease that was granted for `ttlSeconds`, in milliseconds. */
  #trusted(ttlSeconds: number): number {
    return Math.max(ttlSeconds * 1000 - this.#delayMs, 0);
  }

  /** Sets the timer for the next renewal, state change or expiry. */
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
      this.#core.leases.renew(this);
      // Count from after the request, and round up. A check just before the timeout would double the wait.
      this.#renewMs = Math.ceil(this.#nowMs() + this.renewalTimeoutMs);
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

  /** Calls `onState` in a later event-loop turn, so that the callback cannot reenter this class. */
  #notify(state: LeaseState): void {
    if (this.#notifiedState === state) return;
    this.#notifiedState = state;
    const onState = this.#onState;
    if (onState !== undefined) this.#core.cluster.platform.timers.nextTurn(() => onState(state));
  }
}

// Granting and revoking a lease are safe to retry: a second attempt finds that the lease already exists, or is already
// gone.
const REPEATABLE_GRANT: typeof leaseGrant = repeatable(leaseGrant);
const REPEATABLE_REVOKE: typeof leaseRevoke = repeatable(leaseRevoke);

export async function grantLease(core: ClientCore, options: LeaseOptions): Promise<Lease> {
  const ttlMs = ttlMsOf(options?.ttl);
  const { clock } = core.cluster.platform;
  for (let attempts = 1; ; attempts++) {
    const requestedMs = clock.monotonicMs();
    const lease = await grantOnce(core, requestedMs, ttlMs, options);
    // If the grant was slow because of a failover, an unknown part of the TTL is used up. In that case grant a new
    // lease, which is cheap.
    if (lease.state === "safe" || attempts === ATTEMPTS) return lease;
    lease.close().catch(() => {});
  }
}

const ATTEMPTS = 3;

async function grantOnce(core: ClientCore, requestedMs: number, ttlMs: number, options: LeaseOptions): Promise<Lease> {
  const { id, granted } = await grantId(core, Math.ceil((ttlMs + (options.delayMs ?? 0)) / 1000), options);
  return new Lease(core, id, granted, requestedMs, options);
}

/** Converts the option `ttl` to milliseconds. Throws RangeError if it is under a second, as when seconds were meant. */
export function ttlMsOf(ttl: Duration): number {
  const ttlMs = durationMs(ttl, "ttl");
  if (ttlMs >= 1000) return ttlMs;
  throw new RangeError(`ttl is ${JSON.stringify(ttl)}: a lease lives for a second at least (numbers are milliseconds)`);
}

/** Resolves with the ID of a new lease, and its TTL in seconds. */
async function grantId(
  core: ClientCore,
  ttlSeconds: number,
  options: CallOptions,
): Promise<{ readonly id: bigint; readonly granted: number }> {
  const { random } = core.cluster.platform;
  // A client-chosen ID makes the grant safe to retry after a lost response. It has 63 bits and is not 0.
  const id = (BigInt(random.below(2 ** 31)) << 32n) | BigInt(1 + random.below(2 ** 32 - 1));
  let granted = ttlSeconds;
  try {
    granted = (await core.cluster.call(REPEATABLE_GRANT, { ID: id, TTL: ttlSeconds }, limitsOf(options))).TTL;
  } catch (error) {
    // "Lease already exists" means that an earlier attempt, whose response was lost, created the lease. It has at
    // least the requested TTL.
    if (!(error instanceof StoreError && error.code === "FAILED_PRECONDITION")) throw atCaller(error, [options.signal]);
  }
  return { id, granted };
}

/** Grants a lease that nobody renews, and that Quorate's leader ends when no key needs it. Resolves with its ID. */
export async function grantForOneWrite(core: ClientCore, ttlSeconds: number, options: CallOptions): Promise<bigint> {
  for (;;) {
    const id = oneWriteLeaseId(core.cluster.platform.random.below(2 ** 32));
    try {
      await core.cluster.call(REPEATABLE_GRANT, { ID: id, TTL: ttlSeconds }, limitsOf(options));
      return id;
    } catch (error) {
      // With only 32 random bits, the lease may be another write's, and not that of an attempt whose response was lost.
      if (!isIdTaken(error)) throw atCaller(error, [options.signal]);
    }
  }
}

function isIdTaken(error: unknown): boolean {
  return error instanceof StoreError && error.cause instanceof RpcError && kindOf(error.cause) === "LeaseExists";
}

/** Revokes a lease. Also resolves if it is gone already, or if no member is reachable, since it then expires. */
export async function revokeId(core: ClientCore, id: bigint, options: CallOptions): Promise<void> {
  try {
    await core.cluster.call(REPEATABLE_REVOKE, { ID: id }, limitsOf(options));
  } catch (error) {
    const isHarmless = error instanceof StoreError && (error.retryable || error instanceof ClosedError);
    if (!isHarmless && !(error instanceof NotFoundError)) throw error;
  }
}

/**
 * Wraps `signal` so that reading its state first calls `check`, which may abort the signal. Returns the signal.
 *
 * This matters after the process was paused for longer than the lease's TTL. Node then runs socket callbacks before
 * timers. Without `check`, such a callback would see `signal.aborted` as false, because the expiry timer has not fired
 * yet.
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

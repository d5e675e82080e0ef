/** Leases, whose keys are deleted when they expire: `client.lease(10).put("hosts/a").value("")`. */
import { EventEmitter } from "node:events";
import { grantLease, LeaseLostError, type Lease as RenewingLease } from "@quorate/client/internal-api";
import type { CallOptions } from "./calls.ts";
import { castGrpcError, EtcdLeaseInvalidError, GRPCDeadlineExceededError } from "./errors.ts";
import { emitSafely, type Pool } from "./pool.ts";
import type { ByteSpace, KeyCalls } from "./range.ts";
import { PutBuilder } from "./request-builders.ts";
import { KVClient } from "./services/kv.ts";
import { type ILeaseKeepAliveResponse, LeaseClient } from "./services/lease.ts";

export const LeaseState = { Pending: 0, Alive: 1, Revoked: 2 } as const;
export type LeaseState = (typeof LeaseState)[keyof typeof LeaseState];

export interface ILeaseOptions extends CallOptions {
  /** Whether the lease is renewed until it is released or revoked. Default: true. */
  autoKeepAlive?: boolean | undefined;
}

/**
 * A lease that is granted immediately, and renewed until it is released or revoked. If renewal fails, `lost` is emitted
 * before the store deletes the lease's keys.
 */
export class Lease extends EventEmitter {
  readonly #pool: Pool;
  readonly #client: LeaseClient;
  readonly #space: ByteSpace;
  readonly #ttl: number;
  readonly #options: CallOptions;
  /** The lease ID, or the error of the grant. */
  readonly #granted: Promise<string | Error>;
  #state: LeaseState = LeaseState.Pending;
  /** The lease object of Quorate's client, which renews itself. Null if automatic keepalive is off. */
  #kept: RenewingLease | null = null;

  /** @internal */
  constructor(pool: Pool, space: ByteSpace, ttl: number, { autoKeepAlive = true, ...options }: ILeaseOptions = {}) {
    super();
    if (!(ttl >= 1)) throw new RangeError(`a lease lives for a second at least, not ${ttl}`);
    this.#pool = pool;
    this.#client = new LeaseClient(pool);
    this.#space = space;
    this.#ttl = Math.ceil(ttl);
    // The caller's deadline is an absolute time, so it applies only to the grant. Later calls keep only the abort
    // signal.
    this.#options = { signal: options.signal };
    this.#granted = this.#begin(autoKeepAlive && !pool.isMocked, options);
  }

  get state(): LeaseState {
    return this.#state;
  }

  /** Resolves with the lease ID once it is granted. Rejects if the grant failed. */
  async grant(): Promise<string> {
    const id = await this.#granted;
    if (typeof id !== "string") throw id;
    return id;
  }

  /** Revokes the lease, which deletes its keys. */
  async revoke(options: CallOptions = this.#options): Promise<void> {
    this.release();
    const id = await this.#granted;
    if (typeof id !== "string") return;
    try {
      await this.#client.leaseRevoke({ ID: id }, options);
    } catch (error) {
      if (!(error instanceof EtcdLeaseInvalidError)) throw error;
    }
  }

  /** Stops renewing the lease. Its keys are deleted when it expires. */
  release(): void {
    this.#state = LeaseState.Revoked;
    this.#kept?.release();
  }

  /** Builds a write of a key that is attached to the lease. */
  put(key: string | Buffer): PutBuilder {
    const id = this.grant();
    // Ignore a failed grant here: the error is reported when the put builder is awaited.
    id.catch(() => {});
    return new PutBuilder(this.#calls(), this.#space, key).lease(id);
  }

  /** Renews the lease now. */
  async keepaliveOnce(options: CallOptions = this.#options): Promise<ILeaseKeepAliveResponse> {
    const id = await this.grant();
    const response = await this.#renewOnce(id, options);
    if (response.TTL !== "0") return response;
    const error = new EtcdLeaseInvalidError(id);
    this.#lose(error);
    throw error;
  }

  /** True if the lease is lost, revoked or released. */
  revoked(): boolean {
    return this.#state === LeaseState.Revoked;
  }

  /**
   * The grant failed, or the lease expired or was revoked by another client. Not emitted after `revoke()` or
   * `release()`.
   */
  override on(event: "lost", handler: (err: Error) => void): this;
  /** A renewal was sent and acknowledged. */
  override on(event: "keepaliveFired", handler: () => void): this;
  override on(event: "keepaliveSucceeded", handler: (res: ILeaseKeepAliveResponse) => void): this;
  /** Emitted when half of the TTL has passed without a renewal. A renewal might still succeed. */
  override on(event: "keepaliveFailed", handler: (err: Error) => void): this;
  /** The lease was granted, and is renewed from now on. */
  override on(event: "keepaliveEstablished", handler: () => void): this;
  override on(event: string, handler: (...args: never[]) => void): this {
    return super.on(event, handler as () => void);
  }

  async #begin(isKept: boolean, options: CallOptions): Promise<string | Error> {
    try {
      const id = isKept ? await this.#keep(options) : (await this.#client.leaseGrant({ TTL: this.#ttl }, options)).ID;
      if (this.#state === LeaseState.Pending) this.#state = LeaseState.Alive;
      return id;
    } catch (error) {
      this.#lose(error as Error);
      return error as Error;
    }
  }

  async #keep(options: CallOptions): Promise<string> {
    const { core } = this.#pool;
    const request = { TTL: this.#ttl };
    const { signal, timeoutMs } = this.#pool.limits(
      { service: "Lease", method: "leaseGrant", isStream: false, params: request },
      options,
    );
    this.#pool.eventLoopRefs.begin();
    const granting = grantLease(core, {
      ttl: this.#ttl * 1000,
      signal,
      timeout: timeoutMs,
      onRenewed: (ttlSeconds) => this.#renewed(ttlSeconds),
      onState: (state) => {
        if (state === "jeopardy") this.#emit("keepaliveFailed", new GRPCDeadlineExceededError("a renewal is overdue"));
      },
    });
    const kept = await granting
      .catch((error: Error) => {
        throw castGrpcError(error, "Lease.leaseGrant");
      })
      .finally(() => this.#pool.eventLoopRefs.end());
    const id = String(kept.id);
    this.#kept = kept;
    if (this.#state === LeaseState.Revoked) {
      kept.release();
      return id;
    }
    this.#pool.eventLoopRefs.begin();
    kept.signal.addEventListener("abort", () => {
      this.#pool.eventLoopRefs.end();
      const { reason } = kept.signal;
      if (reason instanceof LeaseLostError) this.#lose(new EtcdLeaseInvalidError(id, { cause: reason }));
    });
    core.leases.renew(kept);
    this.#emit("keepaliveEstablished");
    return id;
  }

  #renewed(ttlSeconds: number): void {
    // Quorate's client calls this renewal callback for the initial grant too, before `#kept` is set. Emit no keepalive
    // events for the grant.
    if (this.#kept === null) return;
    this.#emit("keepaliveFired");
    this.#emit("keepaliveSucceeded", { header: null, ID: String(this.#kept.id), TTL: String(ttlSeconds) });
  }

  async #renewOnce(id: string, options: CallOptions): Promise<ILeaseKeepAliveResponse> {
    const stream = await this.#client.leaseKeepAlive(options);
    try {
      return await new Promise((resolve, reject) => {
        const late = this.#pool.platform.timers.after(this.#ttl * 1000, () => {
          reject(new GRPCDeadlineExceededError(`no member has renewed the lease ${id} in time`));
        });
        stream.on("data", (response) => {
          late.cancel();
          resolve(response);
        });
        stream.on("error", (error) => {
          late.cancel();
          reject(error);
        });
        stream.write({ ID: id });
      });
    } finally {
      stream.cancel();
    }
  }

  /**
   * Returns the KV calls for `lease.put`. The returned `put` also marks this lease as lost if it fails with "lease not
   * found".
   */
  #calls(): KeyCalls {
    const kv = new KVClient(this.#pool);
    return {
      range: (request, options) => kv.range(request, options),
      deleteRange: (request, options) => kv.deleteRange(request, options),
      txn: (request, options) => kv.txn(request, options),
      put: async (request, options) => {
        try {
          return await kv.put(request, options);
        } catch (error) {
          if (error instanceof EtcdLeaseInvalidError) this.#lose(error);
          throw error;
        }
      },
    };
  }

  #lose(error: Error): void {
    if (this.#state === LeaseState.Revoked) return;
    this.release();
    this.#emit("lost", error);
  }

  #emit(event: string, ...args: readonly unknown[]): void {
    emitSafely(this.#pool.platform, this, event, ...args);
  }
}

/**
 * A key that is there while its process is. It lives by a lease, so it ends with a process that dies. If the lease is lost although
 * the process lives, because it was paused or cut off, the key is written again with a new lease, as often as it takes. So it is if
 * somebody deletes it.
 *
 * The object holds what the store should say, and one loop at a time writes that until the store has confirmed it. Each write
 * replaces only what was seen last, so one that was held up on its way cannot undo a newer one.
 */
import { type Abortable, listen, stopListening } from "../cluster/abortable-wait.ts";
import { ClosedError, LeaseLostError, NotFoundError } from "../errors.ts";
import type { Key } from "../key.ts";
import type { CallOptions } from "../keys/options.ts";
import type { Lease, LeaseState } from "../lease/lease.ts";
import type { Store } from "../store.ts";
import { get, put, remove, type TypedKey } from "../txn/operation.ts";
import {
  endLease,
  leaseFor,
  lifetimeOf,
  type SharedLeaseOptions,
  withinTimeout,
  withRetries,
} from "./timeouts-and-retries.ts";

/** What a process tells others of itself while it lives. Made by `joinGroup` and `registerService`. */
export class Registration<Value> {
  /** What others know this process by. */
  readonly id: string;
  readonly #store: Store;
  readonly #key: TypedKey<Value> & Key<Value>;
  readonly #options: SharedLeaseOptions;
  readonly #lost: AbortController = new AbortController();
  readonly #closing: AbortController;
  #value: Value;
  /** What the program wants. */
  #isWanted = true;
  #isHealthy = true;
  #lease: Lease | null = null;
  /** The revision of the key's last change that this process has seen; 0: there is no such key. */
  #revision = 0;
  /** Counts the changes to what the store should say. */
  #desiredVersion = 0;
  #reconciling: Promise<void> | null = null;
  #closed: Promise<void> | null = null;

  /** @internal */
  constructor(store: Store, id: string, key: Key<Value>, value: Value, options: SharedLeaseOptions) {
    this.#store = store;
    this.#closing = lifetimeOf(store);
    this.#closing.signal.addEventListener("abort", () => {
      if (this.#closed === null) this.#lost.abort(this.#closing.signal.reason);
    });
    this.id = id;
    this.#key = key;
    this.#value = value;
    this.#options = options;
  }

  /** Called once, by the recipe. @internal */
  async begin(options: CallOptions, isHealthy = true): Promise<this> {
    this.#isHealthy = isHealthy;
    try {
      await this.#change(options);
      void this.#watchOver();
    } catch (error) {
      this.close().catch(() => {});
      throw error;
    }
    return this;
  }

  /**
   * Whether others see this process: "safe" if so, "jeopardy" if the lease has to be renewed soon, "lost" until the process is
   * registered again, which it is by itself. "lost" for good after the registration or its store was closed.
   */
  get state(): LeaseState {
    return this.#lease === null || this.#closing.signal.aborted ? "lost" : this.#lease.state;
  }

  /** Aborts when the process cannot be registered any more: the shared lease is lost, the store refuses its user, or was closed. */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /** Aborts when the registration or its store is closed. @internal */
  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /** Whether others are to see this process: it is wanted, and it is healthy if somebody checks that. */
  get isListed(): boolean {
    return this.#isWanted && this.#isHealthy;
  }

  /** Tells others something else. If that takes too long, the call rejects, and the change is made as soon as the store answers. */
  update(value: Value, options: CallOptions = {}): Promise<void> {
    this.#value = value;
    return this.#change(options);
  }

  /** Takes the process off the list, or puts it back: for one that lives and should get no work. */
  list(isListed: boolean, options: CallOptions = {}): Promise<void> {
    this.#isWanted = isListed;
    return this.#change(options);
  }

  /** Called after each check of the process. The store is told when it can be, however long that takes. @internal */
  checked(isHealthy: boolean): void {
    if (isHealthy === this.#isHealthy) return;
    this.#isHealthy = isHealthy;
    this.#change({}).catch(() => {});
  }

  /** Ends the registration. If no member can be asked, it ends when the lease does. */
  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    this.#closing.abort(new ClosedError("the registration was closed"));
    // A write under way could otherwise come after the key's end.
    await this.#reconciling?.catch(() => {});
    const lease = this.#lease;
    if (lease === null) return;
    stopListening(lease.signal, this.#leaseLost);
    if (lease === this.#options.lease && !lease.signal.aborted) await this.#remove();
    await endLease(lease, this.#options);
  }

  /** Writes the key again when it was deleted, by whomever. */
  async #watchOver(): Promise<void> {
    const from = this.#revision === 0 ? undefined : this.#revision + 1;
    try {
      for await (const _ of this.#key.watch({ from, only: "delete", resync: true, signal: this.#closing.signal })) {
        if (this.isListed) this.#change({}).catch(() => {});
      }
    } catch {
      // The registration was closed, or its user may not watch the key.
    }
  }

  async #change(options: CallOptions): Promise<void> {
    this.#desiredVersion++;
    this.#reconciling ??= this.#reconcile().finally(() => {
      this.#reconciling = null;
    });
    const reconciling = this.#reconciling;
    await withinTimeout(this.#store, options, () => reconciling);
  }

  /** Makes the store say what it should, until it does. */
  async #reconcile(): Promise<void> {
    try {
      for (let granted = 0; granted < this.#desiredVersion; ) {
        const desiredVersion = this.#desiredVersion;
        await withRetries(this.#store, this.#closing.signal, () => this.#write());
        granted = desiredVersion;
      }
    } catch (error) {
      if (!this.#closing.signal.aborted) this.#lost.abort(error);
      throw error;
    }
  }

  async #write(): Promise<void> {
    if (!this.isListed) {
      await this.#remove();
      return;
    }
    for (;;) {
      this.#closing.signal.throwIfAborted();
      const lease = await this.#liveLease();
      try {
        const result = await this.#store
          .txn()
          .if(this.#key.unchangedSince(this.#revision))
          .then(put(this.#key, this.#value, { lease }))
          .else(get(this.#key))
          .commit();
        this.#revision = result.succeeded ? result.revision : result.results[0].revision;
        if (result.succeeded) return;
      } catch (error) {
        // The store has ended the lease, and this process has not heard of it.
        if (!(error instanceof NotFoundError)) throw error;
        if (lease === this.#options.lease) throw new LeaseLostError(error.message, { code: "NOT_FOUND", cause: error });
        this.#forget(lease);
      }
    }
  }

  /** Deletes the key unless somebody else has written it since. */
  async #remove(): Promise<void> {
    await this.#store.txn().if(this.#key.unchangedSince(this.#revision)).then(remove(this.#key)).commit();
  }

  async #liveLease(): Promise<Lease> {
    if (this.#lease !== null) return this.#lease;
    const lease = await leaseFor(this.#store, this.#options);
    lease.signal.throwIfAborted();
    listen(lease.signal, this.#leaseLost);
    this.#lease = lease;
    return lease;
  }

  readonly #leaseLost: Abortable = {
    aborted: (reason) => {
      const lease = this.#lease!;
      if (lease === this.#options.lease) {
        this.#lost.abort(reason);
        return;
      }
      this.#forget(lease);
      this.#change({}).catch(() => {});
    },
  };

  #forget(lease: Lease): void {
    stopListening(lease.signal, this.#leaseLost);
    lease.close().catch(() => {});
    this.#lease = null;
  }
}

/**
 * A key that exists while its process runs. The key is attached to a lease, so it expires when the process dies. If the
 * lease is lost during a pause or a partition, the key is rewritten with a new lease. A deleted key is rewritten too.
 *
 * A Registration holds the key's desired state. A single reconcile loop writes that state until the store confirms the
 * write. Each write is a compare-and-swap, so a delayed write cannot overwrite a newer one.
 */

import { type Abortable, listen, stopListening } from "../cluster/abortable-wait.ts";
import { ClosedError, LeaseLostError, NotFoundError, UnknownOutcomeError } from "../errors.ts";
import type { Key } from "../key.ts";
import { bytes, encodeValue } from "../keys/codec.ts";
import { CALL_OPTIONS, type CallOptions } from "../keys/options.ts";
import { checkOptions } from "../keys/unknown-options.ts";
import type { Lease, LeaseState } from "../lease/lease.ts";
import type { Store } from "../store.ts";
import { get, put, remove, type TypedKey } from "../txn/operation.ts";
import { showGetters } from "../visible-fields.ts";
import {
  leaseFor,
  lifetimeOf,
  removeFromSharedLease,
  type SharedLeaseOptions,
  withinTimeout,
  withRetries,
} from "./timeouts-and-retries.ts";

/**
 * This process's entry in a group or service. Created by `joinGroup` and `registerService`. A copy, as from
 * structuredClone, has its `id`, `state` and `isListed` at that moment.
 */
export class Registration<Value> {
  /** The ID under which this process is listed. */
  readonly id: string;
  readonly #store: Store;
  readonly #key: TypedKey<Value> & Key<Value>;
  readonly #options: SharedLeaseOptions;
  readonly #lost: AbortController = new AbortController();
  readonly #closing: AbortController;
  #value: Value;
  /** True if the program wants this process to be listed: the argument of the last call to `list`. */
  #isWanted = true;
  #isHealthy = true;
  #lease: Lease | null = null;
  /** The last known modification revision of the key; 0 if it does not exist. */
  #revision = 0;
  /** True if a write has got no response since the last confirmed one, so that `#revision` may be out of date. */
  #isDoubtful = false;
  /** Incremented on each change of the desired state. */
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
    showGetters<Registration<Value>>(this, "state", "isListed");
  }

  /** Starts the registration. Called once, by `joinGroup` or `registerService`. @internal */
  async begin(options: CallOptions, isHealthy = true): Promise<this> {
    this.#isHealthy = isHealthy;
    try {
      // A registration that fails to start is withdrawn, so its timeout leaves nothing behind.
      await withinTimeout(this.#store, options, () => this.#reconciled());
      void this.#watchOver();
    } catch (error) {
      this.close().catch(() => {});
      throw error;
    }
    return this;
  }

  /**
   * The state of the registration. It is "safe" while the process is registered, and "jeopardy" if a lease renewal is
   * overdue. It is "lost" after the lease is lost, until the process has automatically registered again. It stays
   * "lost" after the registration or its store is closed.
   */
  get state(): LeaseState {
    return this.#lease === null || this.#closing.signal.aborted ? "lost" : this.#lease.state;
  }

  /**
   * A signal that is aborted when the registration fails permanently: the shared lease is lost, permission is denied,
   * or the store is closed.
   */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /** A signal that is aborted when the registration or its store is closed. @internal */
  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /**
   * True if the process should be listed in its group or service: the program has not removed it with `list(false)`,
   * and the process passes its health check, if it has one.
   */
  get isListed(): boolean {
    return this.#isWanted && this.#isHealthy;
  }

  /**
   * Publishes a new value. On timeout the call rejects with UnknownOutcomeError, and the value is written as soon as
   * the store responds. After a CodecError the registration keeps its previous value.
   */
  async update(value: Value, options: CallOptions = {}): Promise<void> {
    checkOptions("update()", options, CALL_OPTIONS);
    encodeValue(this.#key.codec, value, this.#key.name);
    this.#value = value;
    await this.#change(options);
  }

  /**
   * Adds this process to the list of its group or service, or removes it from the list, for example to drain traffic.
   */
  list(isListed: boolean, options: CallOptions = {}): Promise<void> {
    checkOptions("list()", options, CALL_OPTIONS);
    this.#isWanted = isListed;
    return this.#change(options);
  }

  /**
   * Called with the result of each health check. If the result has changed, writes or deletes the key, and retries
   * without a time limit. @internal
   */
  checked(isHealthy: boolean): void {
    if (isHealthy === this.#isHealthy) return;
    this.#isHealthy = isHealthy;
    this.#change({}).catch(() => {});
  }

  /** Deregisters the process. If no member is reachable, the entry expires with its lease, at the latest. */
  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    this.#closing.abort(new ClosedError("the registration was closed"));
    // Wait for the reconcile loop to finish, because an in-flight write could recreate the key after its deletion.
    await this.#reconciling?.catch(() => {});
    const lease = this.#lease;
    if (lease === null) return;
    stopListening(lease.signal, this.#leaseLost);
    if (lease === this.#options.lease) await removeFromSharedLease(this.#store, lease, () => this.#remove());
    else await lease.close();
  }

  /** Rewrites the key whenever it is deleted. */
  async #watchOver(): Promise<void> {
    const from = this.#revision === 0 ? undefined : this.#revision + 1;
    try {
      for await (const _ of this.#key.watch({ from, only: "delete", resync: true, signal: this.#closing.signal })) {
        if (this.isListed) this.#change({}).catch(() => {});
      }
    } catch {
      // The watch has ended because the registration was closed, or because the user lacks permission to watch the key.
    }
  }

  async #change(options: CallOptions): Promise<void> {
    const reconciled = this.#reconciled();
    // A call whose signal is already aborted never awaits the write.
    reconciled.catch(() => {});
    await withinTimeout(this.#store, { ...options, mayBeApplied: () => true }, () => reconciled);
  }

  /** Resolves when the store has the current desired state. */
  #reconciled(): Promise<void> {
    this.#desiredVersion++;
    this.#reconciling ??= this.#reconcile().finally(() => {
      this.#reconciling = null;
    });
    return this.#reconciling;
  }

  /** Writes the desired state of the key, and repeats until the store has the latest desired state. */
  async #reconcile(): Promise<void> {
    try {
      for (let granted = 0; granted < this.#desiredVersion;) {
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
      const { name, codec } = this.#key;
      const stored = encodeValue(codec, this.#value, name);
      try {
        const result = await this.#store
          .txn()
          .if(this.#key.unchangedSince(this.#revision))
          .then(put(name, stored, { codec: bytes, lease }))
          .else(get(this.#key))
          .commit();
        this.#revision = result.succeeded ? result.revision : result.results[0].revision;
        this.#isDoubtful &&= !result.succeeded;
        if (result.succeeded) return;
      } catch (error) {
        this.#isDoubtful ||= error instanceof UnknownOutcomeError;
        // NotFoundError means that the lease has expired before this process noticed.
        if (!(error instanceof NotFoundError)) throw error;
        if (lease === this.#options.lease) throw new LeaseLostError(error.message, { code: "NOT_FOUND", cause: error });
        this.#forget(lease);
      }
    }
  }

  /** Deletes the key, unless another process has written it since. */
  async #remove(): Promise<void> {
    for (;;) {
      const result = await this.#store
        .txn()
        .if(this.#key.unchangedSince(this.#revision))
        .then(remove(this.#key))
        .else(get(this.#key))
        .commit();
      if (result.succeeded) return;

      const [found] = result.results;
      const isOwnWrite = this.#isDoubtful && found.lease === this.#lease?.id;
      if (!isOwnWrite) return;
      this.#revision = found.revision;
    }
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

/**
 * A FIFO wait queue of keys, on which locks, elections and semaphores are built. The keys are those of etcd's Go
 * package `concurrency`: `NAME/<lease in hex>`, ordered by create revision.
 *
 *     NAME/3c01  created at 17   the holder
 *     NAME/3c07  created at 21   watches NAME/3c01
 *     NAME/3c04  created at 30   watches NAME/3c07
 *
 * Each waiter watches only its predecessor, so a deletion wakes one client. That client reads the queue again, since
 * its predecessor may have left without ever being the holder.
 *
 * Every key under the prefix counts as a waiter, as in Go, except the state of recipes with nested names (state-prefixes.ts).
 */
import { CompareResult, CompareTarget, SortOrder, SortTarget } from "@quorate/api";
import type { Compare, Init, KeyValue, RangeRequest, TxnRequest, TxnResponse } from "@quorate/api/messages";
import { Backoff, NO_BYTES } from "@quorate/platform";
import { latin1Text } from "@quorate/platform/bytes";
import { type Abortable, listen, stopListening } from "../cluster/abortable-wait.ts";
import { txn } from "../cluster/rpc-methods.ts";
import { repeatable } from "../cluster/unary-call.ts";
import { ClosedError, LeaseLostError, NotFoundError, UnknownOutcomeError } from "../errors.ts";
import { bytes } from "../keys/codec.ts";
import { type CallOptions, limitsOf, upToDate } from "../keys/options.ts";
import { checkOnRead, type Lease } from "../lease/lease.ts";
import type { Store } from "../store.ts";
import type { Condition } from "../txn/operation.ts";
import { isStateKey } from "./state-keys.ts";
import { pause, untilChanged, withRetries, withWaitLimits } from "./timeouts-and-retries.ts";

export interface WaitQueueOptions extends CallOptions {
  /**
   * The prefix of the keys that this waiter must wait for. Only keys created before the waiter's own key count.
   * Default: the prefix of the queue.
   */
  readonly behind?: string | undefined;
  /** The number of concurrent holders. Default: 1. */
  readonly width?: number | undefined;
  /** Reports which key blocks this waiter. Default: none. */
  readonly blockerMonitor?: BlockerMonitor | undefined;
}

/**
 * Joins the wait queue under `prefix`, such as "jobs/". `value` is the value of the waiter's key. Waiters that share a
 * lease get separate keys.
 */
export async function joinWaitQueue(
  store: Store,
  prefix: string,
  lease: Lease,
  value: Uint8Array = NO_BYTES,
  options: WaitQueueOptions = {},
): Promise<QueuePosition> {
  const position = new QueuePosition(store, prefix, lease, value, options);
  try {
    await position.join(options);
  } catch (error) {
    // The key may have been created even though no response arrived.
    position.leave().catch(() => {});
    throw error;
  }
  return position;
}

/** The state of the wait queue at one revision. */
interface QueueSnapshot {
  readonly revision: number;
  /**
   * The keys ahead of this waiter, newest first. The list is limited to the nearest few keys, which are enough to
   * decide whether the waiter must wait.
   */
  readonly before: readonly KeyValue[];
}

/**
 * The Txn method marked as safe to retry, for idempotent transactions: a second attempt finds the result of the first.
 */
const REPEATABLE: typeof txn = repeatable(txn);

/**
 * How long to watch for a delayed request that creates the waiter's key after the waiter has left. A member is assumed
 * to apply a request within this time or never.
 */
const SWEEP_MS = 60_000;

export class QueuePosition {
  readonly key: string;
  readonly lease: Lease;
  /** The create revision of the key. Later waiters have a greater one, so it serves as a fencing token. */
  revision = 0;
  readonly #store: Store;
  readonly #keyBytes: Uint8Array;
  #value: Uint8Array;
  /** The last known modification revision of the key. */
  #modRevision = 0;
  #written: Promise<void> = Promise.resolve();
  readonly #behind: string;
  readonly #width: number;
  readonly #blockerMonitor: BlockerMonitor | undefined;
  /** Aborts when this position in the wait queue is lost or released. */
  readonly #lost: AbortController = new AbortController();
  #firstSnapshot: QueueSnapshot | null = null;
  #leaving: Promise<void> | null = null;
  /**
   * True if an attempt to create this waiter's key got no response, so that the store may still create the key, even
   * after `leave`.
   */
  #isDoubtful = false;

  constructor(store: Store, prefix: string, lease: Lease, value: Uint8Array, options: WaitQueueOptions) {
    const { behind = prefix, width = 1, blockerMonitor } = options;
    this.#store = store;
    this.lease = lease;
    this.key = takeName(store, lease, `${prefix}${lease.id.toString(16)}`);
    this.#keyBytes = store.space.key(this.key);
    this.#value = value;
    this.#behind = behind;
    this.#width = width;
    this.#blockerMonitor = blockerMonitor;
    checkOnRead(this.#lost.signal, () => lease.state);
    if (lease.signal.aborted) this.#lose(lease.signal.reason);
    else listen(lease.signal, this.#leaseLost);
  }

  /** Aborts when the position is lost, because its lease expired or its key was deleted. */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /** A transaction condition that is true only while this waiter's key exists. */
  get kept(): Condition {
    return { compare: () => this.#isKept() };
  }

  /** Aborts `signal`, but keeps this position in the wait queue until {@link leave} is called. */
  interrupt(reason: unknown): void {
    this.#lost.abort(reason);
  }

  /** True if this waiter is already a holder. */
  async isFirst(signal?: AbortSignal): Promise<boolean> {
    this.#firstSnapshot ??= await this.#look(signal);
    return this.#firstSnapshot.before.length < this.#width;
  }

  /** Creates this waiter's key. Called once, by {@link joinWaitQueue}. */
  async join(options: CallOptions): Promise<void> {
    this.signal.throwIfAborted();
    const key = this.#keyBytes;
    const put = { requestPut: { key, value: this.#value, lease: this.lease.id } };
    const request = {
      compare: [compare(key, CompareTarget.CREATE, { createRevision: 0 })],
      success: [put, { requestRange: this.#keysBefore(0) }],
      failure: [{ requestRange: { key } }],
    };
    let answer: TxnResponse;
    try {
      answer = await this.#change(request, options, txn);
    } catch (error) {
      this.#isDoubtful = error instanceof UnknownOutcomeError || options.signal?.aborted === true;
      if (!(error instanceof UnknownOutcomeError)) throw error;
      answer = await this.#change(request, options, txn);
    }
    const { header, succeeded, responses } = answer;
    if (succeeded) {
      this.revision = header!.revision;
      const before = responses[1]!.responseRange!.kvs.filter((kv) => kv.createRevision < this.revision);
      if (!before.some(this.#isState)) this.#firstSnapshot = { revision: this.revision, before };
    } else this.revision = responses[0]!.responseRange!.kvs[0]!.createRevision;
    this.#modRevision = this.revision;
  }

  /**
   * Resolves when this waiter becomes a holder. On abort or LeaseLostError, leaves the queue and rejects. Keeps waiting
   * while no member is reachable, since the lease limits the wait.
   */
  async turn(signal?: AbortSignal): Promise<void> {
    try {
      await withWaitLimits(this.#store, { signal }, [this.signal], (either) => this.#untilTurn(either));
      // Reading the signal also checks the lease's expiry against the clock, in case the process was paused.
      this.signal.throwIfAborted();
    } catch (error) {
      this.leave().catch(() => {});
      throw error;
    }
    void this.#guard();
  }

  async #untilTurn(signal: AbortSignal): Promise<void> {
    let look = this.#firstSnapshot;
    this.#firstSnapshot = null;
    if (look !== null && look.before.length < this.#width) return;
    let isWatched = false;
    for (;;) {
      look ??= await withRetries(this.#store, signal, () => this.#look(signal));
      const { before, revision } = look;
      if (before.length < this.#width) break;
      if (!isWatched) void this.#blockerMonitor?.watch(before, this.revision, signal);
      isWatched = true;
      look = null;
      // In a semaphore, the first waiter watches all holders. Each later waiter watches only the waiter ahead of it.
      // That is enough, because a waiter rewrites its own key when it acquires a permit, and that write wakes the
      // waiter behind it.
      const isNext = this.#width > 1 && before.length === this.#width;
      const keys = isNext ? this.#behind : { key: this.#store.space.nameBytes(before[0]!.key) };
      const awaited = isNext || this.#width === 1 ? "delete" : undefined;
      await withRetries(this.#store, signal, () => untilChanged(this.#store, keys, revision + 1, signal, awaited));
    }
    if (this.#width > 1) await withRetries(this.#store, signal, () => this.#write(this.#value, { signal }));
  }

  /** Updates the key's value; writes are applied in call order. Rejects with LeaseLostError if the position is lost. */
  write(value: Uint8Array, options: CallOptions = {}): Promise<void> {
    this.#value = value;
    return this.#write(this.#value, options);
  }

  #write(value: Uint8Array, options: CallOptions): Promise<void> {
    const written = this.#written.then(() => this.#writeNext(value, options));
    this.#written = written.catch(() => {});
    return written;
  }

  /** Writes by compare-and-swap, so that a delayed attempt cannot overwrite a later write. */
  async #writeNext(value: Uint8Array, options: CallOptions): Promise<void> {
    const key = this.#keyBytes;
    for (;;) {
      this.signal.throwIfAborted();
      const request = {
        compare: [compare(key, CompareTarget.MOD, { modRevision: this.#modRevision })],
        success: [{ requestPut: { key, value, lease: this.lease.id } }],
        failure: [{ requestRange: { key } }],
      };
      const { header, succeeded, responses } = await this.#change(request, options);
      const found = succeeded ? undefined : responses[0]!.responseRange!.kvs[0];
      if (!succeeded && found?.createRevision !== this.revision) throw this.#deleted();
      this.#modRevision = found?.modRevision ?? header!.revision;
      if (found === undefined || Buffer.compare(found.value, value) === 0) return;
    }
  }

  /** Runs a transaction that writes with the lease, and converts "lease not found" to LeaseLostError. */
  async #change(request: Init<TxnRequest>, options: CallOptions, method = REPEATABLE): Promise<TxnResponse> {
    try {
      return await this.#store.core.cluster.call(method, request, limitsOf(options));
    } catch (error) {
      if (!(error instanceof NotFoundError)) throw error;
      this.lease.verify();
      const text = `the lease ${this.lease.id.toString(16)} has expired or was revoked`;
      throw new LeaseLostError(text, { code: "NOT_FOUND", endpoint: error.endpoint, cause: error });
    }
  }

  /** Leaves the queue. Retries until the key is deleted or the lease has expired. */
  leave(): Promise<void> {
    this.#leaving ??= this.#leave();
    return this.#leaving;
  }

  async #leave(): Promise<void> {
    const { lease } = this;
    stopListening(lease.signal, this.#leaseLost);
    this.#lost.abort(new ClosedError(`${JSON.stringify(this.key)} was given up`));
    try {
      const revision = await this.#deleteKey();
      if (this.#isDoubtful) void this.#sweep(revision);
      else freeName(this.#keyBytes, lease);
    } catch (error) {
      if (!lease.signal.aborted) throw error;
    }
  }

  /**
   * Deletes this waiter's key, and returns a revision at which the key did not exist. The delete is conditional on the
   * create revision: the same lease may rejoin the queue under the same key name, and a delayed delete must not remove
   * that new key.
   */
  async #deleteKey(): Promise<number> {
    const key = this.#keyBytes;
    const { signal } = this.lease;
    for (let createRevision = this.revision; ;) {
      const request = {
        compare: [compare(key, CompareTarget.CREATE, { createRevision })],
        success: [{ requestDeleteRange: { key } }],
        failure: [{ requestRange: { key } }],
      };
      const { header, succeeded, responses } = await withRetries(this.#store, signal, () =>
        this.#store.core.cluster.call(REPEATABLE, request, { signal }),
      );
      const found = succeeded ? undefined : responses[0]!.responseRange!.kvs[0];
      if (found === undefined) return header!.revision;
      ({ createRevision } = found);
    }
  }

  /**
   * Deletes this waiter's key again if a delayed join request creates it after `revision`. Such a key would otherwise
   * block the queue.
   */
  async #sweep(revision: number): Promise<void> {
    const { lease, key } = this;
    try {
      await withWaitLimits(this.#store, { timeout: SWEEP_MS }, [lease.signal], async (signal) => {
        for (let deleted = revision; ; deleted = await this.#deleteKey()) {
          await withRetries(this.#store, signal, () => untilChanged(this.#store, { key }, deleted + 1, signal));
        }
      });
    } catch {
      // Stop watching: the lease has expired, or enough time has passed that no join request can still be in flight.
    }
    freeName(this.#keyBytes, lease);
  }

  /** Reads this waiter's key and the keys ahead of it, at one revision. */
  async #look(signal: AbortSignal | undefined): Promise<QueueSnapshot> {
    for (let skippedCount = 0; ;) {
      const reads = [{ key: this.#keyBytes }, this.#keysBefore(this.revision - 1, skippedCount)];
      const request = { success: reads.map((requestRange) => ({ requestRange })) };
      const { header, responses } = await this.#store.core.cluster.call(REPEATABLE, request, { signal });
      if (responses[0]!.responseRange!.kvs[0]?.createRevision !== this.revision) throw this.#deleted();

      const { kvs } = responses[1]!.responseRange!;
      const before = kvs.filter((kv) => !this.#isState(kv));
      const isComplete = kvs.length < this.#width + 2 + skippedCount;
      if (isComplete || before.length > this.#width) return { revision: header!.revision, before };
      skippedCount = 2 * kvs.length;
    }
  }

  readonly #isState = ({ key }: KeyValue): boolean =>
    isStateKey(this.#store.space.name(key).slice(this.#behind.length));

  /**
   * Returns the request for the queue's newest keys that were created at or before `revision`; 0 means any revision.
   */
  #keysBefore(revision: number, skippedCount = 0): Init<RangeRequest> {
    return {
      ...this.#store.space.range(this.#behind),
      sortOrder: SortOrder.DESCEND,
      sortTarget: SortTarget.CREATE,
      maxCreateRevision: revision,
      keysOnly: true,
      // Read two more keys than the number of holders (`width`). One extra key shows whether this is the first waiter
      // or a later one. The other is needed because the result may include this waiter's own new key.
      limit: this.#width + 2 + skippedCount,
    };
  }

  /** Aborts the signal when the key is deleted, which is how an operator breaks a lock. */
  async #guard(): Promise<void> {
    const { signal } = this;
    try {
      let { revision } = this;
      for (;;) {
        await untilChanged(this.#store, { key: this.key }, revision + 1, signal, "delete");
        ({ revision } = await withRetries(this.#store, signal, () => this.#look(signal)));
      }
    } catch (error) {
      this.#lose(error);
    }
  }

  #isKept(): Init<Compare> {
    return compare(this.#keyBytes, CompareTarget.CREATE, { createRevision: this.revision });
  }

  /**
   * Returns the error for a waiter whose key was deleted. Also renews the lease immediately, so that other users of the
   * lease learn whether it has expired.
   */
  #deleted(): LeaseLostError {
    this.lease.verify();
    return new LeaseLostError(`the key ${JSON.stringify(this.key)} was deleted`, { code: "NOT_FOUND" });
  }

  readonly #leaseLost: Abortable = { aborted: (reason) => this.#lose(reason) };

  #lose(reason: unknown): void {
    stopListening(this.lease.signal, this.#leaseLost);
    this.#lost.abort(reason);
  }
}

/**
 * Returns a transaction comparison that holds if the key has exactly this revision. With 0, it holds if the key does
 * not exist.
 */
function compare(
  key: Uint8Array,
  target: number,
  revision: { readonly createRevision: number } | { readonly modRevision: number },
): Init<Compare> {
  return { key, target, result: CompareResult.EQUAL, ...revision };
}

/**
 * Reserves and returns a key name for a waiter. The name is `name`, unless the same lease already uses that key in a
 * wait queue, in any namespace. It is then `name-2`, `name-3` and so on.
 */
function takeName({ space }: Store, { waitQueueKeys }: Lease, name: string): string {
  let free = name;
  for (let i = 2; waitQueueKeys.has(latin1Text(space.key(free))); i++) free = `${name}-${i}`;
  waitQueueKeys.add(latin1Text(space.key(free)));
  return free;
}

/** True if the key is a waiter's or a holder's: it is named after its own lease, as by {@link takeName}. */
export function isWaiterKey({ key, lease }: { readonly key: string; readonly lease: bigint }): boolean {
  if (lease === 0n) return false;
  const name = key.slice(key.lastIndexOf("/") + 1);
  return name.replace(/-\d+$/, "") === lease.toString(16);
}

function freeName(key: Uint8Array, { waitQueueKeys }: Lease): void {
  waitQueueKeys.delete(latin1Text(key));
}

/**
 * The key that blocks a waiter for a lock or election. It is either a holder's key, or unrelated data stored under the
 * lock's prefix.
 */
export interface Ahead {
  /** The blocking key. */
  readonly key: string;
  /** The revision at which the key was created. */
  readonly createRevision: number;
  /**
   * True if the key has a lease, and therefore expires when the program that created it dies. A key without a lease
   * stays until it is deleted.
   */
  readonly hasLease: boolean;
  /** The holder's value; "" if unknown. */
  readonly value: string;
  /** A human-readable description, for logs. */
  readonly text: string;
}

/**
 * The backoff between lookups of the key that blocks a waiter. A wait shorter than the first delay causes no lookup.
 */
const LOOK_BACKOFF = new Backoff({ minMs: 250, maxMs: 30_000 });
/** Only this many keys at the head of the queue are examined. */
const KEYS_MAX = 100;
const VALUE_SHOWN = 200;

/**
 * Reports which key blocks a waiter for a lock or election. As in etcd's Go package, every key under the lock's prefix
 * is part of the wait queue, even unrelated data. A key with unrelated data has no lease, so it blocks the queue until
 * someone deletes it. Such keys are therefore reported first.
 */
export class BlockerMonitor {
  readonly #store: Store;
  readonly #prefix: string;
  readonly #onWait: ((ahead: Ahead) => void) | undefined;
  #ahead: Ahead | null = null;
  /** The create revision of the last reported key. */
  #toldRevision = 0;

  /** `waitQueue` is the prefix of the keys to wait for. */
  constructor(store: Store, waitQueue: string, onWait: ((ahead: Ahead) => void) | undefined) {
    this.#store = store;
    this.#prefix = waitQueue;
    this.#onWait = onWait;
  }

  /** The blocking key; null while unknown. */
  get ahead(): Ahead | null {
    return this.#ahead;
  }

  /**
   * Periodically looks up the keys created before `revision`, which are ahead of the waiter, until `signal` aborts.
   * `known` has the keys last seen ahead of the waiter, newest first.
   */
  async watch(known: readonly KeyValue[], revision: number, signal: AbortSignal): Promise<void> {
    const { key, createRevision } = known.at(-1)!;
    // Until the first lookup, assume that the blocking key has a lease.
    this.#ahead = aheadOf({ key: this.#store.space.name(key), createRevision }, true, "");
    for (let count = 1; ; count++) {
      await pause(this.#store, LOOK_BACKOFF.delayMs(count), signal);
      if (signal.aborted) return;
      await this.look(revision, signal);
    }
  }

  /**
   * Looks up the key that blocks the waiter created at `revision`, and reports that key if it has changed. Keeps the
   * last result if the read fails.
   */
  async look(revision: number, signal: AbortSignal): Promise<void> {
    const found = await this.#find(revision, signal).catch(() => null);
    if (found === null || signal.aborted) return;
    this.#ahead = found;
    if (found.createRevision === this.#toldRevision) return;
    this.#toldRevision = found.createRevision;
    this.#onWait?.(found);
  }

  async #find(revision: number, signal: AbortSignal): Promise<Ahead | null> {
    const options = upToDate({ keysOnly: true, signal } as const);
    const oldest = await this.#store.getAll(this.#prefix, {
      ...options,
      maxCreateRevision: revision - 1,
      sortBy: "createRevision",
      limit: KEYS_MAX,
    });
    const first = oldest.filter(({ key }) => !isStateKey(key.slice(this.#prefix.length)));
    if (first.length === 0) return null;
    // Read the same keys again, sorted by value, to learn their leases. Since 3.7, etcd returns lease IDs in a
    // keys-only read only if the read is sorted by value.
    const same = { maxCreateRevision: first.at(-1)!.createRevision, sortBy: "value" } as const;
    const withLeases = await this.#store.getAll(this.#prefix, { ...options, ...same });
    const lasting = new Set(withLeases.filter(({ lease }) => lease === 0n).map(({ key }) => key));
    const found = first.find(({ key }) => lasting.has(key)) ?? first[0]!;
    const hasLease = !lasting.has(found.key);
    // Read the value only if the key has a lease, as lock keys do. A key without a lease is unrelated data under the
    // lock's prefix, and its value must not be exposed.
    const value = hasLease ? (await this.#store.key(found.key, bytes).get(upToDate({ signal }))).bytes : NO_BYTES;
    return aheadOf(found, hasLease, Buffer.from(value).toString("utf8").slice(0, VALUE_SHOWN));
  }
}

function aheadOf(
  { key, createRevision }: { readonly key: string; readonly createRevision: number },
  hasLease: boolean,
  value: string,
): Ahead {
  const position = `${JSON.stringify(key)} is ahead since revision ${createRevision}`;
  const text = hasLease
    ? `${position}${value === "" ? "" : ` (${JSON.stringify(value).slice(1, -1)})`}`
    : `the key ${position}. It has no lease, so it stays until somebody deletes it`;
  return { key, createRevision, hasLease, value, text };
}

/**
 * A line of keys, in which every lease that wants something has a place. Locks, elections and semaphores are lines. The keys are
 * those of etcd's Go package `concurrency`: `NAME/<lease in hex>`, and whose key has the smallest create revision is first.
 *
 *     NAME/3c01  created at 17   has its turn
 *     NAME/3c07  created at 21   watches NAME/3c01
 *     NAME/3c04  created at 30   watches NAME/3c07
 *
 * Everybody watches the key before the own one alone, so one key that goes wakes one client. Whoever is woken looks again, since the
 * one before may have given up in the middle of the line.
 */
import { CompareResult, CompareTarget, SortOrder, SortTarget } from "@quorate/api";
import type { Compare, Init, KeyValue, RangeRequest, TxnRequest, TxnResponse } from "@quorate/api/messages";
import { Backoff, NO_BYTES } from "@quorate/platform";
import { type Abortable, listen, stopListening } from "../cluster/abortable-wait.ts";
import { txn } from "../cluster/rpc-methods.ts";
import { repeatable } from "../cluster/unary-call.ts";
import { ClosedError, LeaseLostError, NotFoundError, UnknownOutcomeError } from "../errors.ts";
import { bytes } from "../keys/codec.ts";
import { type CallOptions, limitsOf, upToDate } from "../keys/options.ts";
import { checkOnRead, type Lease } from "../lease/lease.ts";
import type { Store } from "../store.ts";
import type { Condition } from "../txn/operation.ts";
import { pause, untilChanged, withRetries, withWaitLimits } from "./timeouts-and-retries.ts";

export interface WaitQueueOptions extends CallOptions {
  /** The keys that have to go first if they were created before, by their prefix. Default: all of the line. */
  readonly behind?: string | undefined;
  /** How many may have their turn at once. Default: 1. */
  readonly width?: number | undefined;
  /** Finds out for whom the place waits. Default: nobody asks. */
  readonly lookout?: BlockerMonitor | undefined;
}

/**
 * Takes a place at the end of the line whose keys begin with `prefix`, such as "jobs/". `value` is for others to read. Those who
 * share a lease get a place each.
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
    // The place may have been taken although no answer came.
    position.leave().catch(() => {});
    throw error;
  }
  return position;
}

/** What was found in the line at some revision. */
interface QueueSnapshot {
  readonly revision: number;
  /** The keys before the own one, the latest first, and not more than matter. */
  readonly before: readonly KeyValue[];
}

/** A transaction that does no harm if it is made twice: the second attempt finds what the first has done. */
const REPEATABLE: typeof txn = repeatable(txn);

/** How long a member may sleep on a request and carry it out all the same. */
const SWEEP_MS = 60_000;

export class QueuePosition {
  readonly key: string;
  readonly lease: Lease;
  /** The store's revision at which the place was taken. Whoever comes later has a greater one, so it serves as a fencing token. */
  revision = 0;
  readonly #store: Store;
  readonly #keyBytes: Uint8Array;
  #value: Uint8Array;
  /** The revision of the last write of the key that is known of. */
  #modRevision = 0;
  #written: Promise<void> = Promise.resolve();
  readonly #behind: string;
  readonly #width: number;
  readonly #blockerMonitor: BlockerMonitor | undefined;
  /** Aborts when the place is lost or was left. */
  readonly #lost: AbortController = new AbortController();
  #firstSnapshot: QueueSnapshot | null = null;
  #leaving: Promise<void> | null = null;
  /** An attempt to take the place was not answered, so the store may still carry it out, even after the place was given up. */
  #isDoubtful = false;

  constructor(store: Store, prefix: string, lease: Lease, value: Uint8Array, options: WaitQueueOptions) {
    const { behind = prefix, width = 1, lookout } = options;
    this.#store = store;
    this.lease = lease;
    this.key = takeName(store, lease, `${prefix}${lease.id.toString(16)}`);
    this.#keyBytes = store.space.key(this.key);
    this.#value = value;
    this.#behind = behind;
    this.#width = width;
    this.#blockerMonitor = lookout;
    checkOnRead(this.#lost.signal, () => lease.state);
    if (lease.signal.aborted) this.#lose(lease.signal.reason);
    else listen(lease.signal, this.#leaseLost);
  }

  /** Aborts when the place is lost: with its lease, or because somebody has deleted its key. */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /** The condition for transactions that may only happen while the place is kept. */
  get kept(): Condition {
    return { compare: () => this.#isKept() };
  }

  /** Aborts the signal, and keeps the place until {@link leave}. */
  interrupt(reason: unknown): void {
    this.#lost.abort(reason);
  }

  /** Whether this place has its turn already. */
  async isFirst(signal?: AbortSignal): Promise<boolean> {
    this.#firstSnapshot ??= await this.#look(signal);
    return this.#firstSnapshot.before.length < this.#width;
  }

  /** Called once, by {@link joinWaitQueue}. */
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
      this.#firstSnapshot = { revision: this.revision, before };
    } else this.revision = responses[0]!.responseRange!.kvs[0]!.createRevision;
    this.#modRevision = this.revision;
  }

  /**
   * Resolves when this place has its turn. Rejects with the reason of `signal`, or with LeaseLostError, and leaves the line then.
   * While no member can be asked it waits on, since the lease is the limit.
   */
  async turn(signal?: AbortSignal): Promise<void> {
    try {
      await withWaitLimits(this.#store, { signal }, [this.signal], (either) => this.#untilTurn(either));
      // Looks at the clock, too: the process may have been paused.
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
      // The first who waits for one of several turns has to know of each that is given back. Those behind watch the one before,
      // who writes its key again when it gets its turn.
      const isNext = this.#width > 1 && before.length === this.#width;
      const keys = isNext ? this.#behind : { key: this.#store.space.nameBytes(before[0]!.key) };
      const awaited = isNext || this.#width === 1 ? "delete" : undefined;
      await withRetries(this.#store, signal, () => untilChanged(this.#store, keys, revision + 1, signal, awaited));
    }
    if (this.#width > 1) await withRetries(this.#store, signal, () => this.#write(this.#value, { signal }));
  }

  /** Writes another value for others to read, after those before. Rejects with LeaseLostError if the place is lost. */
  write(value: Uint8Array, options: CallOptions = {}): Promise<void> {
    this.#value = value;
    return this.#write(this.#value, options);
  }

  #write(value: Uint8Array, options: CallOptions): Promise<void> {
    const written = this.#written.then(() => this.#writeNext(value, options));
    this.#written = written.catch(() => {});
    return written;
  }

  /** Replaces only what it has seen, so that an attempt that arrives late cannot undo a later write. */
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

  /** A transaction that writes with the lease. */
  async #change(request: Init<TxnRequest>, options: CallOptions, method = REPEATABLE): Promise<TxnResponse> {
    try {
      return await this.#store.core.cluster.call(method, request, limitsOf(options));
    } catch (error) {
      if (!(error instanceof NotFoundError)) throw error;
      this.lease.verify();
      const text = `the lease ${this.lease.id.toString(16)} has ended`;
      throw new LeaseLostError(text, { code: "NOT_FOUND", endpoint: error.endpoint, cause: error });
    }
  }

  /** Gives the place up. Goes on until the store has deleted the key, or the lease has ended, and the key with it. */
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
   * Deletes the key, and returns a revision at which there was none. It deletes only what it has seen: this lease may soon have
   * another place with the same key, and an attempt that arrives late must not take that one away.
   */
  async #deleteKey(): Promise<number> {
    const key = this.#keyBytes;
    const { signal } = this.lease;
    for (let createRevision = this.revision; ; ) {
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

  /** Deletes the key again if a late attempt to take the place writes it after `revision`: nobody would give it up. */
  async #sweep(revision: number): Promise<void> {
    const { lease, key } = this;
    try {
      await withWaitLimits(this.#store, { timeout: SWEEP_MS }, [lease.signal], async (signal) => {
        for (let deleted = revision; ; deleted = await this.#deleteKey()) {
          await withRetries(this.#store, signal, () => untilChanged(this.#store, { key }, deleted + 1, signal));
        }
      });
    } catch {
      // The lease has ended, or no attempt is under way any more.
    }
    freeName(this.#keyBytes, lease);
  }

  /** The own key and those before it, at one revision. */
  async #look(signal: AbortSignal | undefined): Promise<QueueSnapshot> {
    const { header, responses } = await this.#store.core.cluster.call(
      REPEATABLE,
      { success: [{ requestRange: { key: this.#keyBytes } }, { requestRange: this.#keysBefore(this.revision - 1) }] },
      { signal },
    );
    if (responses[0]!.responseRange!.kvs[0]?.createRevision !== this.revision) throw this.#deleted();
    return { revision: header!.revision, before: responses[1]!.responseRange!.kvs };
  }

  /** The latest keys that were created by `revision`; 0 for all. */
  #keysBefore(revision: number): Init<RangeRequest> {
    return {
      ...this.#store.space.range(this.#behind),
      sortOrder: SortOrder.DESCEND,
      sortTarget: SortTarget.CREATE,
      maxCreateRevision: revision,
      keysOnly: true,
      // One more than can have their turn tells the first who waits from the others. A new key may be among them itself.
      limit: this.#width + 2,
    };
  }

  /** Aborts the signal when somebody deletes the key, which is how a lock is taken away by hand. */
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

  /** The key is gone. If the lease has taken it along, all who share that should know. */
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

/** The key has exactly this revision; 0 if there is none. */
function compare(
  key: Uint8Array,
  target: number,
  revision: { readonly createRevision: number } | { readonly modRevision: number },
): Init<Compare> {
  return { key, target, result: CompareResult.EQUAL, ...revision };
}

/** `name`, or `name-2` and so on if the lease has that in a line already, be it through another namespace. */
function takeName({ space }: Store, { waitQueueKeys: keysInLines }: Lease, name: string): string {
  let free = name;
  for (let i = 2; keysInLines.has(characters(space.key(free))); i++) free = `${name}-${i}`;
  keysInLines.add(characters(space.key(free)));
  return free;
}

function freeName(key: Uint8Array, { waitQueueKeys: keysInLines }: Lease): void {
  keysInLines.delete(characters(key));
}

/** One for each byte, so that different keys are different texts. */
function characters(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.length).toString("latin1");
}

/** Somebody, or something, that others in a line wait for. */
export interface Ahead {
  /** Its key in the store. */
  readonly key: string;
  /** The store's revision at which the key was created. */
  readonly createRevision: number;
  /** Whether the key ends with its program. One without a lease stays until somebody deletes it. */
  readonly hasLease: boolean;
  /** What the holder says of itself; "" if nothing is known. */
  readonly value: string;
  /** All of this in words, for a log or a person. */
  readonly text: string;
}

/** Waits that end sooner cost no further request. */
const LOOK_BACKOFF = new Backoff({ minMs: 250, maxMs: 30_000 });
/** Longer lines are only known by their beginning. */
const KEYS_MAX = 100;
const VALUE_SHOWN = 200;

/**
 * Tells those who wait in a line for whom. The line of a name is all keys below it, as in etcd's Go package, so ordinary data that lies
 * there stands in it, too. It has no lease and never leaves: whoever comes after it waits until somebody deletes it, and has to hear
 * that first.
 */
export class BlockerMonitor {
  readonly #store: Store;
  readonly #prefix: string;
  readonly #onWait: ((ahead: Ahead) => void) | undefined;
  #ahead: Ahead | null = null;
  /** The create revision of the one that was told last. */
  #toldRevision = 0;

  /** `waitQueue`: the prefix of the keys that have to go first. */
  constructor(store: Store, waitQueue: string, onWait: ((ahead: Ahead) => void) | undefined) {
    this.#store = store;
    this.#prefix = waitQueue;
    this.#onWait = onWait;
  }

  /** The holder that this place waits for; null while none is known. */
  get ahead(): Ahead | null {
    return this.#ahead;
  }

  /** Looks now and again who is there before `revision`, until `signal` aborts. `known`: the keys seen last, the latest first. */
  async watch(known: readonly KeyValue[], revision: number, signal: AbortSignal): Promise<void> {
    const { key, createRevision } = known.at(-1)!;
    // Whether it has a lease is not known yet.
    this.#ahead = aheadOf({ key: this.#store.space.name(key), createRevision }, true, "");
    for (let count = 1; ; count++) {
      await pause(this.#store, LOOK_BACKOFF.delayMs(count), signal);
      if (signal.aborted) return;
      await this.look(revision, signal);
    }
  }

  /** Looks once who is there before `revision`, and tells it. While nobody can be asked, the last answer has to do. */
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
    const first = await this.#store.getAll(this.#prefix, {
      ...options,
      maxCreateRevision: revision - 1,
      sortBy: "createRevision",
      limit: KEYS_MAX,
    });
    if (first.length === 0) return null;
    // From 3.7 on, etcd tells of leases without values only in this order.
    const same = { maxCreateRevision: first.at(-1)!.createRevision, sortBy: "value" } as const;
    const withLeases = await this.#store.getAll(this.#prefix, { ...options, ...same });
    const lasting = new Set(withLeases.filter(({ lease }) => lease === 0n).map(({ key }) => key));
    const found = first.find(({ key }) => lasting.has(key)) ?? first[0]!;
    const hasLease = !lasting.has(found.key);
    // The value of ordinary data is nobody's business here.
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

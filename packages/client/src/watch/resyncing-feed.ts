/**
 * An endless feed of the changes to a key range. By default, the feed fails if the history that it needs is compacted.
 * With the `resync` option it recovers instead: it lists the keys again, and delivers the differences as changes. To
 * compute those differences, it remembers each key with its modification revision.
 *
 *     initial listing ──▶ watching ──▶ compacted ──▶ listing again ──▶ watching
 */
import { type Bound, EventType, keyAfter } from "@quorate/api";
import type { Event, KeyValue } from "@quorate/api/messages";
import { NO_BYTES } from "@quorate/platform";
import { pause } from "../cluster/abortable-wait.ts";
import { toStoreError } from "../cluster/error-mapping.ts";
import { futureRevision, UNBOUNDED } from "../cluster/staleness-bounds.ts";
import type { ClientCore } from "../core.ts";
import { CompactedError, type StoreError } from "../errors.ts";
import type { ByteRange } from "../keys/key-space.ts";
import { isBefore, isOtherStore, readFromStore, type StoreHeader } from "./store-identity.ts";
import { type Receiver, Subscription } from "./subscription.ts";

/** Events that arrived together. */
export interface Changes {
  readonly events: readonly Event[];
  /**
   * The revision at which the keys were listed, if these events were computed by comparing a fresh key listing with the
   * known keys. 0 for ordinary watch events.
   */
  readonly listedAt: number;
  /**
   * True if the events cover every existing key, not only the changed keys. The feed sends all keys when it does not
   * know which keys the receiver already has. The flag is set only on the last batch of such a key listing.
   */
  readonly isWhole: boolean;
  /**
   * True if this batch completes its last revision, which means that no more events of that revision follow. For events
   * that come from listing the keys, true if this batch completes the listing.
   */
  readonly endsRevision: boolean;
  readonly sizeBytes: number;
}

export interface FeedReceiver {
  /** Called with each batch of changes. `changes.events` may be empty. */
  changed(changes: Changes): void;
  /**
   * Called when all changes up to `revision` have been delivered. `isListed` is true if the changes were found by
   * listing the keys. In that case the store might have been restored or recreated.
   */
  progressed(revision: number, isListed: boolean): void;
  failed(error: StoreError): void;
}

export interface FeedOptions {
  /** The first revision to deliver; 0 for the next revision. */
  readonly from: number;
  readonly prevKv?: boolean | undefined;
  readonly only?: "put" | "delete" | undefined;
  /**
   * If true, the feed recovers from a compaction by listing the keys again and delivering the differences. With the
   * value "from nothing", the feed recovers in the same way, and also begins by delivering all existing keys.
   */
  readonly resync?: boolean | "from nothing" | undefined;
  /**
   * Limits how stale the data of the member that serves the watch may be. If `from` is 0, the bound also sets the
   * minimum revision at which the watch starts. The bound does not apply to listing the keys, which always uses
   * linearizable reads.
   */
  readonly bound?: Bound | undefined;
}

/** A revision, with the response header that identifies the store in which it was read. */
interface Position {
  readonly revision: number;
  readonly store: StoreHeader | null;
}

const { PUT, DELETE } = EventType;
const PAGE_SIZE = 500;
/** The delay before a failed listing is retried. */
const PAUSE_MS = 250;

export class Feed implements Receiver {
  readonly #core: ClientCore;
  readonly #keys: ByteRange;
  readonly #options: FeedOptions;
  readonly #receiver: FeedReceiver;
  readonly #subscription: Subscription;
  /**
   * The modification revision of each existing key, indexed by the key decoded as Latin-1. It is used to find what
   * changed after a compaction. Null if the `resync` option is off.
   */
  readonly #known: Map<string, number> | null;
  /**
   * True if the feed does not know which keys the receiver has, so that the receiver needs a list of all keys to detect
   * deletions.
   */
  #needsFullListing: boolean;
  #isPaused = false;
  #isListing = false;
  #isClosed = false;
  /** Resumes a listing that is paused by backpressure. */
  #resumed: (() => void) | null = null;

  constructor(core: ClientCore, keys: ByteRange, options: FeedOptions, receiver: FeedReceiver) {
    const { from, prevKv, only, resync = false, bound = UNBOUNDED } = options;
    this.#core = core;
    this.#keys = keys;
    this.#options = options;
    this.#receiver = receiver;
    this.#known = resync === false ? null : new Map();
    this.#needsFullListing = resync === "from nothing";
    // With `resync`, the feed needs both puts and deletions to track which keys exist. So it asks the member for all
    // events, and filters them on the client.
    const filters = resync !== false || only === undefined ? [] : [only === "put" ? DELETE : PUT];
    this.#subscription = new Subscription(
      core.watches.within(bound.maxAgeMs),
      keys,
      from,
      { prevKv, filters },
      this,
      bound,
    );
    if (resync === false) this.#subscription.start();
    else void this.#list(resync === true ? () => this.#learn() : () => this.#compare());
  }

  /** Stops requesting changes. Those in flight may still be delivered. */
  pause(): void {
    this.#isPaused = true;
    if (!this.#isListing) this.#subscription.stop();
  }

  resume(): void {
    if (!this.#isPaused || this.#isClosed) return;
    this.#isPaused = false;
    if (!this.#isListing) this.#subscription.start();
    const resumed = this.#resumed;
    this.#resumed = null;
    resumed?.();
  }

  askProgress(): void {
    this.#subscription.askProgress();
  }

  /**
   * False if the response `header` certainly comes from a different store (restored or recreated) than the changes
   * delivered so far.
   */
  isIn(header: StoreHeader): boolean {
    return this.#subscription.isIn(header);
  }

  close(): void {
    this.#isClosed = true;
    this.#subscription.stop();
    this.#resumed?.();
  }

  // Callbacks for the Subscription, which delivers the watch events.

  received(events: readonly Event[], endsRevision: boolean, sizeBytes: number): void {
    if (this.#known !== null) for (const event of events) this.#remember(event);
    this.#deliver({ events, listedAt: 0, isWhole: false, endsRevision, sizeBytes });
  }

  progressed(revision: number): void {
    this.#receiver.progressed(revision, false);
  }

  lost(error: CompactedError, isReplaced: boolean): void {
    if (this.#known === null) {
      this.failed(error);
      return;
    }
    // The revisions of a restored or recreated store are not comparable with the known revisions, so every key counts
    // as changed.
    if (isReplaced) for (const key of this.#known.keys()) this.#known.set(key, 0);
    void this.#list(() => this.#compare());
  }

  failed(error: StoreError): void {
    this.close();
    this.#receiver.failed(error);
  }

  /**
   * True during the initial key listing of a feed that starts "from nothing", as the feed of a client-side replica
   * does. A failure of that listing is not retried, because the caller should get an error rather than wait forever.
   */
  get #isOpening(): boolean {
    return this.#options.resync === "from nothing" && this.#subscription.next === 0;
  }

  /**
   * Calls `read`, which lists the keys, until it succeeds. Then starts watching from the revision that `read` returned.
   */
  async #list(read: () => Promise<Position>): Promise<void> {
    this.#isListing = true;
    let attempt = read;
    while (!this.#isClosed) {
      try {
        const { revision, store } = await attempt();
        if (this.#isClosed) return;
        const least = this.#subscription.next === 0 ? (this.#options.bound?.minRevision ?? 0) : 0;
        if (revision < least) return this.failed(toStoreError(futureRevision(least, revision), "", false));
        this.#subscription.moveTo(revision + 1, store);
        this.#isListing = false;
        this.#receiver.progressed(revision, true);
        if (!this.#isPaused) this.#subscription.start();
        return;
      } catch (thrown) {
        const error = thrown as StoreError;
        if (this.#isClosed) return;
        // The revision was compacted before or during the listing, or the store has never reached it.
        if (error.code === "OUT_OF_RANGE") attempt = () => this.#compare();
        else if (!error.retryable || this.#isOpening) {
          this.failed(error);
          return;
        }
        await pause(this.#core.cluster.platform.timers, PAUSE_MS);
      }
    }
  }

  /** Lists the keys that exist just before the first revision to deliver. */
  async #learn(): Promise<Position> {
    const { from } = this.#options;
    if (from === 1) return { revision: 0, store: null };
    const learned = new Map<string, number>();
    // If reading the initial keys fails, no key counts as known, and the next listing must deliver all keys.
    this.#needsFullListing = from > 0;
    const position = await this.#read(from === 0 ? 0 : from - 1, true, ({ key, modRevision }) => {
      learned.set(nameOf(key), modRevision);
    });
    for (const [name, revision] of learned) this.#known!.set(name, revision);
    this.#needsFullListing = false;
    return position;
  }

  /** Lists all keys, and delivers the differences from the known keys as events. */
  async #compare(): Promise<Position> {
    const known = this.#known!;
    const gone = new Set(known.keys());
    let events: Event[] = [];
    let sizeBytes = 0;
    const position = await this.#read(
      0,
      false,
      (kv) => {
        const name = nameOf(kv.key);
        gone.delete(name);
        if (known.get(name) === kv.modRevision) return;
        known.set(name, kv.modRevision);
        events.push({ type: PUT, kv, prevKv: undefined });
        sizeBytes += kv.key.length + kv.value.length;
      },
      async (listedAt) => {
        this.#deliver({ events, listedAt, isWhole: false, endsRevision: false, sizeBytes });
        events = [];
        sizeBytes = 0;
        if (this.#isPaused) await new Promise<void>((resolve) => (this.#resumed = resolve));
      },
    );
    // An interrupted listing is incomplete, so unlisted keys must not be reported as deleted.
    if (this.#isClosed) return position;
    const { revision } = position;
    for (const name of gone) {
      known.delete(name);
      events.push({ type: DELETE, kv: deleted(name, revision), prevKv: undefined });
    }
    this.#deliver({ events, listedAt: revision, isWhole: this.#needsFullListing, endsRevision: true, sizeBytes });
    this.#needsFullListing = false;
    return position;
  }

  /** Reads all keys at one revision, 0 for the newest, page by page. */
  async #read(
    at: number,
    keysOnly: boolean,
    each: (kv: KeyValue) => void,
    pageEnded?: (revision: number) => Promise<void>,
  ): Promise<Position> {
    let { key } = this.#keys;
    let revision = at;
    let store: StoreHeader | null = null;
    for (;;) {
      const request = { ...this.#keys, key, revision, limit: PAGE_SIZE, keysOnly };
      const { header, kvs, more } = await readFromStore(this.#core.cluster, request);
      if (isOtherStore(header, store) || isBefore(header, store)) {
        throw new CompactedError("the store was replaced while its keys were listed", { code: "OUT_OF_RANGE" });
      }
      store = header;
      if (revision === 0) revision = store.revision;
      if (this.#isClosed) return { revision, store };
      for (const kv of kvs) each(kv);
      await pageEnded?.(revision);
      if (!more || this.#isClosed) return { revision, store };
      key = keyAfter(kvs.at(-1)!.key);
    }
  }

  #remember({ type, kv }: Event): void {
    const name = nameOf(kv!.key);
    if (type === PUT) this.#known!.set(name, kv!.modRevision);
    else this.#known!.delete(name);
  }

  #deliver(changes: Changes): void {
    const { only } = this.#options;
    if (this.#known === null || only === undefined) this.#receiver.changed(changes);
    else {
      const wanted = only === "put" ? PUT : DELETE;
      this.#receiver.changed({ ...changes, events: changes.events.filter(({ type }) => type === wanted) });
    }
  }
}

function nameOf(key: Uint8Array): string {
  return (key as Buffer).toString("latin1");
}

function deleted(name: string, revision: number): KeyValue {
  const key = Buffer.from(name, "latin1");
  return { key, value: NO_BYTES, createRevision: 0, modRevision: revision, version: 0, lease: 0n };
}

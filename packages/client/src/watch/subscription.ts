/**
 * The events of some keys from one revision on, each once and in order, whichever members tell them. It knows the position up to
 * which events were passed on, and each new watcher begins there.
 *
 * A transaction changes many keys at one revision, and its events may come in several messages. If the stream is lost between
 * them, the next watcher begins with that revision again, and as many events are left out as were passed on.
 *
 * A member that has seen less than the position is behind the others, or the store was restored from a backup or made anew. A
 * linearizable read tells these apart: in the second case the position means nothing any more, and a watcher would wait in vain.
 *
 * `awaitsStart` allows for a position that no store has reached. Its watcher begins with the next change, and what comes before the
 * position is left out: one that began in the future would keep the others on its stream from hearing of their progress.
 */
import { watchCancelReasons } from "@quorate/api";
import type { Event, Init, ResponseHeader, WatchCreateRequest, WatchResponse } from "@quorate/api/messages";
import { range } from "../cluster/rpc-methods.ts";
import { UNBOUNDED } from "../cluster/staleness-bounds.ts";
import { AccessError, CompactedError, StoreError, TimeoutError, UnavailableError } from "../errors.ts";
import type { ByteRange } from "../keys/key-space.ts";
import type { Subscriber, Watcher, WatchStreams } from "./watch-streams.ts";

export interface Receiver {
  /** `endsRevision`: no more events of the last one's revision will come. There may be no events if that is all there is to say. */
  received(events: readonly Event[], endsRevision: boolean, sizeBytes: number): void;
  /** Everything up to this revision was received. */
  progressed(revision: number): void;
  /** The history from the position on is gone. `isOtherStore`: so is the store that the position was in. */
  lost(error: CompactedError, isOtherStore: boolean): void;
  failed(error: StoreError): void;
}

export interface SubscriptionOptions {
  readonly prevKv?: boolean | undefined;
  /** FilterType: what the member leaves out. */
  readonly filters?: readonly number[] | undefined;
}

export interface SubscriptionStart {
  /** The position may be one that the store has yet to reach, instead of one that was reached in another store. Default: false. */
  readonly awaitsStart?: boolean | undefined;
  /** A subscription to the next changes does not begin before this revision, and fails if the store lacks it. Default: 0. */
  readonly minRevision?: number | undefined;
}

/** Tokens that are refused one after the other, before the client gives up. */
const TOKEN_RETRIES_MAX = 3;
/** The pause after a member has ended the watcher without a reason, as a proxy may do again and again. */
const PAUSE_MS = 100;

export class Subscription implements Subscriber {
  readonly #streams: WatchStreams;
  readonly #keys: ByteRange;
  readonly #options: SubscriptionOptions;
  readonly #receiver: Receiver;
  #watcher: Watcher | null = null;
  /** The first revision that was not passed on completely; 0 for the next one there will be. */
  #next: number;
  /** How many events of revision `#next` were passed on. */
  #passed = 0;
  /** How many of them this watcher has told. */
  #told = 0;
  /** The store and term in which the position was reached; null for a position that the caller gave. */
  #store: ResponseHeader | null = null;
  /** The next watcher is to begin one revision sooner, whose events are left out. */
  #overlaps = false;
  #tokensRefused = 0;
  #isRunning = false;
  /** The first events tell where the watch began: the member may have seen changes before it answered that the watcher is there. */
  #isBeginning = false;
  /** The position may be one that the store has yet to reach. */
  #awaitsStart: boolean;
  /** The store has not reached the position, and the next watcher is to begin with the next change. */
  #isEarly = false;
  readonly #minRevision: number;
  /** To a member that is behind this revision, the next changes would include some that the client knows to be past. */
  #pastRevision: number;

  constructor(
    streams: WatchStreams,
    keys: ByteRange,
    next: number,
    options: SubscriptionOptions,
    receiver: Receiver,
    { awaitsStart = false, minRevision = 0 }: SubscriptionStart = {},
  ) {
    this.#streams = streams;
    this.#keys = keys;
    this.#next = next;
    this.#options = options;
    this.#receiver = receiver;
    this.#awaitsStart = awaitsStart;
    this.#minRevision = minRevision;
    this.#pastRevision = next === 0 ? Math.max(minRevision, streams.cluster.seenRevision) : 0;
  }

  /** Everything before this revision was passed on; 0 while the first watcher is not created. */
  get next(): number {
    return this.#next;
  }

  start(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#watch();
  }

  /** Nothing is left on the member. `start` goes on from the same position. */
  stop(): void {
    this.#isRunning = false;
    this.#watcher?.close();
    this.#watcher = null;
  }

  /** Goes on from another position, which was read in `store`. */
  moveTo(next: number, store: ResponseHeader | null): void {
    this.#next = next;
    this.#passed = 0;
    this.#store = store;
  }

  askProgress(): void {
    this.#watcher?.askProgress();
  }

  /** False if `header` comes certainly from another store than the position. */
  isIn(header: ResponseHeader): boolean {
    return !isOtherCluster(header, this.#store) && !isBefore(header, this.#store);
  }

  // Called by the stream.

  get request(): Init<WatchCreateRequest> {
    const startRevision = this.#isEarly ? 0 : this.#overlaps ? this.#next - 1 : this.#next;
    return { ...this.#keys, ...this.#options, startRevision, fragment: true, progressNotify: true };
  }

  /** Returns whether the watcher is one to go on with: it is closed if its member or its start is the wrong one. */
  created(header: ResponseHeader): boolean {
    this.#tokensRefused = 0;
    this.#told = 0;
    const isEarly = this.#awaitsStart && header.revision < this.#next - 1;
    // If the store has passed the position meanwhile, it may have done so before an early watcher began.
    if (isEarly ? !this.#isEarly : this.#isEarly && header.revision >= this.#next) {
      this.#isEarly = isEarly;
      this.#replace();
      return false;
    }
    if (isEarly) {
      this.#store = header;
      return true;
    }
    this.#reached();
    if (this.#next === 0 && header.revision >= this.#pastRevision) {
      this.#next = header.revision + 1;
      this.#isBeginning = true;
      this.#store = header;
      this.#receiver.progressed(header.revision);
    } else if (isOtherCluster(header, this.#store)) {
      this.stop();
      this.#lost(header);
      return false;
    } else if (this.#next === 0 || header.revision < this.#next - 1 || isBefore(header, this.#store)) {
      this.#watcher!.close();
      this.#watcher = null;
      void this.#checkStore();
      return false;
    } else this.#store = header;
    return true;
  }

  events({ events, fragment }: WatchResponse, sizeBytes: number): void {
    if (this.#isBeginning) this.#next = Math.min(this.#next, revisionOf(events, 0));
    this.#isBeginning = false;
    const next = this.#next;
    const endsRevision = !fragment;
    const last = revisionOf(events, events.length - 1);
    if (last < next) return;
    this.#reached();
    let first = 0;
    while (revisionOf(events, first) < next) first++;
    let following = first;
    while (following < events.length && revisionOf(events, following) === next) following++;
    const repeated = Math.min(following - first, Math.max(this.#passed - this.#told, 0));
    this.#told += following - first;
    this.#passed = Math.max(this.#passed, this.#told);
    if (endsRevision) {
      this.#next = last + 1;
      this.#passed = 0;
      this.#told = 0;
    } else if (last > next) {
      let of = events.length - 1;
      while (revisionOf(events, of - 1) === last) of--;
      this.#next = last;
      this.#passed = events.length - of;
      this.#told = this.#passed;
    }
    first += repeated;
    // Even if all its events are repeated, the end of a revision is news.
    this.#receiver.received(first === 0 ? events : events.slice(first), endsRevision, sizeBytes);
  }

  progressed(revision: number): void {
    if (revision < this.#next) return;
    this.#reached();
    this.#isBeginning = false;
    this.#next = revision + 1;
    this.#passed = 0;
    this.#told = 0;
    this.#receiver.progressed(revision);
  }

  canceled(response: WatchResponse, endpoint: string): void {
    this.#watcher = null;
    const { compactRevision } = response;
    if (compactRevision > 0) {
      if (this.#overlaps && compactRevision <= this.#next) {
        this.#overlaps = false;
        this.#watch();
        return;
      }
      this.#isRunning = false;
      const text = `the history from revision ${this.#next} on is gone: it begins at ${compactRevision}`;
      const error = new CompactedError(text, { code: "OUT_OF_RANGE", endpoint }, compactRevision);
      this.#receiver.lost(error, false);
    } else this.#ended(response.cancelReason, endpoint);
  }

  refused({ cancelReason }: WatchResponse, endpoint: string): void {
    const { stream } = this.#watcher!;
    this.#watcher = null;
    const isTokenStale = STALE_TOKEN.has(cancelReason);
    if (isTokenStale) stream!.tokenRefused();
    if (isTokenStale && ++this.#tokensRefused < TOKEN_RETRIES_MAX) this.#watch();
    else this.#ended(cancelReason, endpoint);
  }

  interrupted(): void {
    this.#isBeginning = false;
    this.#overlaps = false;
    this.#watch();
  }

  hinders(): void {
    this.#overlaps = this.#next > 1;
    this.#replace();
  }

  failed(error: StoreError): void {
    this.stop();
    this.#receiver.failed(error);
  }

  #watch(): void {
    if (this.#isRunning) this.#watcher = this.#streams.watch(this);
  }

  #replace(): void {
    const watcher = this.#watcher;
    // First the new one, as the stream ends without any.
    this.#watch();
    watcher!.close();
  }

  /** The store has reached the position. From now on, one that has not is another. */
  #reached(): void {
    this.#awaitsStart = false;
    this.#isEarly = false;
  }

  /** The member has ended the watcher for a reason of its own. Without a reason, another watcher may do. */
  #ended(reason: string, endpoint: string): void {
    if (reason === "") {
      this.#streams.cluster.platform.timers.after(PAUSE_MS, () => {
        if (this.#watcher === null) this.#watch();
      });
      return;
    }
    const message = reason.replace(/^rpc error: code = \w+ desc = /, "");
    const isRefused = reason === watchCancelReasons.PermissionDenied || STALE_TOKEN.has(reason);
    if (isRefused) this.failed(new AccessError(message, { code: "PERMISSION_DENIED", endpoint }));
    else if (reason === watchCancelReasons.EmptyWatcherRange) {
      this.failed(new StoreError("the range is empty: its end is not after its start", { code: "INVALID_ARGUMENT" }));
    } else this.failed(new StoreError(message, { code: "UNKNOWN", endpoint }));
  }

  /** Finds out whether the member is behind the others or the store is another one. */
  async #checkStore(): Promise<void> {
    try {
      const limits = this.#next === 0 ? { bound: { ...UNBOUNDED, minRevision: this.#minRevision } } : {};
      const { header } = await this.#streams.cluster.call(range, { key: this.#keys.key, keysOnly: true }, limits);
      if (!this.#isRunning || this.#watcher !== null) return;
      this.#pastRevision = Math.min(this.#pastRevision, header!.revision);
      const isOlder = header!.revision < this.#next - 1 || isBefore(header!, this.#store);
      if (isOlder || isOtherCluster(header!, this.#store)) {
        this.#isRunning = false;
        this.#lost(header!);
      } else this.#watch();
    } catch (error) {
      if (!this.#isRunning || this.#watcher !== null) return;
      // Without an answer the question stays open, and comes up again with the next watcher.
      if (error instanceof TimeoutError || error instanceof UnavailableError) this.#watch();
      else this.failed(error as StoreError);
    }
  }

  #lost({ revision }: ResponseHeader): void {
    const text = `revision ${this.#next} does not follow on what is stored, which is at ${revision}: the store was restored or recreated`;
    this.#receiver.lost(new CompactedError(text, { code: "OUT_OF_RANGE" }), true);
  }
}

const STALE_TOKEN: ReadonlySet<string> = new Set([
  watchCancelReasons.InvalidAuthToken,
  watchCancelReasons.AuthOldRevision,
  watchCancelReasons.UserEmpty,
]);

/** Whether a position in `store` means nothing where `header` comes from. */
export function isOtherCluster({ clusterId }: ResponseHeader, store: ResponseHeader | null): boolean {
  return store !== null && store.clusterId !== clusterId;
}

/** Whether the term is lower, which means a member that is behind or, in the answer to a linearizable read, another store. */
export function isBefore({ raftTerm }: ResponseHeader, store: ResponseHeader | null): boolean {
  return store !== null && raftTerm < store.raftTerm;
}

function revisionOf(events: readonly Event[], index: number): number {
  return events[index]?.kv?.modRevision ?? 0;
}

/**
 * Delivers the events of a key range exactly once and in order, across member failures. The subscription tracks its
 * position: the next revision to deliver. After a failure, it creates a new watcher that starts at this position.
 *
 * The events of one transaction may span several messages. If the stream is lost between those messages, the next
 * watcher restarts at the same revision, and the events already delivered are skipped.
 *
 * A member may report a revision below the position. Either the member is lagging, or the store was restored from a
 * backup or recreated. A linearizable read tells which. In a restored or recreated store the position is meaningless,
 * and a watcher would wait forever.
 *
 * The option `awaitsStart` allows a position that the store has not reached yet. A watcher with a future start revision
 * would block progress notifications for its whole stream. So the watcher starts at the next change instead, and the
 * subscription skips the events before the position.
 */
import { TOO_MANY_WATCH_EVENTS, watchCancelReasons } from "@quorate/api";
import type { Event, Init, WatchCreateRequest, WatchResponse } from "@quorate/api/messages";
import type { Timer } from "@quorate/platform";
import { RpcError, StatusCode } from "@quorate/rpc";
import { jitteredBackoffMs } from "../cluster/abortable-wait.ts";
import { withDeniedRead } from "../cluster/denied-keys.ts";
import { toStoreError } from "../cluster/error-mapping.ts";
import { UNBOUNDED } from "../cluster/staleness-bounds.ts";
import { AccessError, CompactedError, LimitError, StoreError, TimeoutError, UnavailableError } from "../errors.ts";
import type { ByteRange } from "../keys/key-space.ts";
import { isBefore, isOtherStore, readFromStore, type StoreHeader } from "./store-identity.ts";
import type { Subscriber, Watcher, WatchStreams } from "./watch-streams.ts";

export interface Receiver {
  /**
   * Delivers events. `endsRevision` is true if no more events follow for the last revision delivered. `events` may be
   * empty if the call only signals the end of a revision.
   */
  received(events: readonly Event[], endsRevision: boolean, sizeBytes: number): void;
  /** Called when all events up to `revision` have been delivered. */
  progressed(revision: number): void;
  /**
   * Called when the history from the next revision to deliver is unavailable. `isReplaced` is true if the reason is
   * that the store was restored or recreated.
   */
  lost(error: CompactedError, isReplaced: boolean): void;
  failed(error: StoreError): void;
}

export interface SubscriptionOptions {
  readonly prevKv?: boolean | undefined;
  /** The FilterType values of the events that the member should omit. */
  readonly filters?: readonly number[] | undefined;
}

export interface SubscriptionStart {
  /**
   * Treat a start revision beyond the store's revision as a future revision, rather than as a sign that the store was
   * restored or recreated. Default: false.
   */
  readonly awaitsStart?: boolean | undefined;
  /**
   * The lowest revision at which the watch may start. The watch fails if the store has not reached this revision.
   * Applies only if no start revision is given. Default: 0.
   */
  readonly minRevision?: number | undefined;
}

/** The number of consecutive rejected tokens after which the watch fails. */
const TOKEN_RETRIES_MAX = 3;
/**
 * How often a watch that has been running tries again when it is refused for its user's number of watches. The member
 * may still count the watcher that the new one replaces.
 */
const REPLACEMENT_RETRIES_MAX = 3;
/** The delay before recreating a watcher that was canceled without a reason, which a proxy may do repeatedly. */
const PAUSE_MS = 100;

export class Subscription implements Subscriber {
  readonly #streams: WatchStreams;
  readonly #keys: ByteRange;
  readonly #options: SubscriptionOptions;
  readonly #receiver: Receiver;
  #watcher: Watcher | null = null;
  #pause: Timer | null = null;
  /** The first revision that has not been delivered completely; 0 for the store's next revision. */
  #next: number;
  /** The number of events of revision `#next` that were delivered to the receiver. */
  #passed = 0;
  /** The number of events of revision `#next` that the current watcher has received. */
  #told = 0;
  /**
   * The response header (cluster ID, history and Raft term) that identifies the store from which the resume revision `#next`
   * came. It is used to detect a restored or recreated store. Null if the caller chose that revision.
   */
  #store: StoreHeader | null = null;
  /** True if the next watcher starts one revision early, and skips that revision's events. */
  #overlaps = false;
  #tokensRefused = 0;
  /** The number of consecutive refusals for a limit of the user's role. */
  #limitRefusalCount = 0;
  #wasCreated = false;
  #isRunning = false;
  /**
   * True until the first events arrive. The first events determine the real start revision. The revision in the
   * member's "created" response may be too high, because the watcher can see changes before that response is sent.
   */
  #isBeginning = false;
  /** True while the requested start revision might be one that the store has not reached yet. */
  #awaitsStart: boolean;
  /**
   * True if the store has not reached the requested start revision yet. The next watcher is then created without a
   * start revision, so it starts at the next change.
   */
  #isEarly = false;
  readonly #minRevision: number;
  /**
   * A revision that the client knows to be committed. A watcher must not start on a member that has not reached this
   * revision, since that member would deliver old changes.
   */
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

  /** The next revision to deliver; all earlier revisions were delivered. 0 until the first watcher is created. */
  get next(): number {
    return this.#next;
  }

  start(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#watch();
  }

  /** Cancels the watcher. A later `start` resumes after the last delivered event. */
  stop(): void {
    this.#isRunning = false;
    this.#pause?.cancel();
    this.#watcher?.close();
    this.#watcher = null;
  }

  /**
   * Sets the next revision to deliver. `store` is a response header that identifies the store to which the revision
   * belongs.
   */
  moveTo(next: number, store: StoreHeader | null): void {
    this.#next = next;
    this.#passed = 0;
    this.#store = store;
  }

  askProgress(): void {
    this.#watcher?.askProgress();
  }

  /**
   * False if the response `header` certainly comes from a different store (restored or recreated) than the events
   * delivered so far.
   */
  isIn(header: StoreHeader): boolean {
    return !isOtherStore(header, this.#store) && !isBefore(header, this.#store);
  }

  // Callbacks for the watch stream (watch-streams.ts).

  get request(): Init<WatchCreateRequest> {
    const startRevision = this.#isEarly ? 0 : this.#overlaps ? this.#next - 1 : this.#next;
    return { ...this.#keys, ...this.#options, startRevision, fragment: true, progressNotify: true };
  }

  /**
   * Handles the "created" response. Returns false, and closes the watcher, if its member or its start revision is
   * unsuitable.
   */
  created(header: StoreHeader): boolean {
    this.#tokensRefused = 0;
    this.#limitRefusalCount = 0;
    this.#wasCreated = true;
    this.#told = 0;
    const isEarly = this.#awaitsStart && header.revision < this.#next - 1;
    // Replace the watcher in two cases. In the first, it was created with a start revision that the store has not
    // reached yet. In the second, it was created without a start revision, and the store has reached the requested
    // start revision in the meantime, so the watcher might have missed events.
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
    } else if (isOtherStore(header, this.#store)) {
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
    // Report the end of the revision even if all its events were duplicates.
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
    // Authentication was enabled, or the user's password was set again. The client's own may well be right.
    if (STALE_TOKEN.has(response.cancelReason)) return this.refused(response, endpoint);

    this.#watcher = null;
    const { compactRevision } = response;
    if (compactRevision > 0) {
      if (this.#overlaps && compactRevision <= this.#next) {
        this.#overlaps = false;
        this.#watch();
        return;
      }
      this.#isRunning = false;
      const isOverflow = response.cancelReason.startsWith(TOO_MANY_WATCH_EVENTS);
      const text = isOverflow
        ? `the member has ${response.cancelReason}`
        : `the history from revision ${this.#next} on is gone: it begins at ${compactRevision}`;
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
    // Create the new watcher before closing the old one, since a stream closes when it has no watchers.
    this.#watch();
    watcher!.close();
  }

  /**
   * Records that the store has reached the start revision. From now on, a lower store revision means that the store was
   * restored or recreated.
   */
  #reached(): void {
    this.#awaitsStart = false;
    this.#isEarly = false;
  }

  /**
   * Handles a watcher that the member canceled. If the member gave no reason, or a limit that may pass, the watcher is
   * recreated; otherwise the subscription fails.
   */
  #ended(reason: string, endpoint: string): void {
    if (reason === "") return this.#watchAfter(PAUSE_MS);

    const message = reason.replace(/^rpc error: code = \w+ desc = /, "");
    const exhausted = toStoreError(new RpcError(StatusCode.ResourceExhausted, message), endpoint, false);
    if (exhausted instanceof LimitError) return this.#limited(exhausted);

    const isRefused = reason === watchCancelReasons.PermissionDenied || STALE_TOKEN.has(reason);
    if (isRefused)
      this.failed(withDeniedRead(new AccessError(message, { code: "PERMISSION_DENIED", endpoint }), this.#keys));
    else if (reason === watchCancelReasons.EmptyWatcherRange) {
      this.failed(new StoreError("the range is empty: its end is not after its start", { code: "INVALID_ARGUMENT" }));
    } else this.failed(new StoreError(message, { code: "UNKNOWN", endpoint }));
  }

  #limited(error: LimitError): void {
    const mayPass = error.retryable || (this.#wasCreated && this.#limitRefusalCount < REPLACEMENT_RETRIES_MAX);
    if (mayPass) this.#watchAfter(jitteredBackoffMs(this.#streams.cluster.platform.random, this.#limitRefusalCount++));
    else this.failed(error);
  }

  #watchAfter(delayMs: number): void {
    this.#pause?.cancel();
    this.#pause = this.#streams.cluster.platform.timers.after(delayMs, () => {
      if (this.#watcher === null) this.#watch();
    });
  }

  /** Determines by a linearizable read whether the member is lagging or the store was replaced. */
  async #checkStore(): Promise<void> {
    try {
      const limits = this.#next === 0 ? { bound: { ...UNBOUNDED, minRevision: this.#minRevision } } : {};
      const { header } = await readFromStore(this.#streams.cluster, { key: this.#keys.key, keysOnly: true }, limits);
      if (!this.#isRunning || this.#watcher !== null) return;
      this.#pastRevision = Math.min(this.#pastRevision, header.revision);
      const isOlder = header.revision < this.#next - 1 || isBefore(header, this.#store);
      if (isOlder || isOtherStore(header, this.#store)) {
        this.#isRunning = false;
        this.#lost(header);
      } else this.#watch();
    } catch (error) {
      if (!this.#isRunning || this.#watcher !== null) return;
      // If the linearizable read timed out or found no member, create a new watcher, which triggers the same check
      // again.
      if (error instanceof TimeoutError || error instanceof UnavailableError) this.#watch();
      else if (error instanceof LimitError) this.#limited(error);
      else this.failed(error as StoreError);
    }
  }

  #lost({ revision }: StoreHeader): void {
    const text = `revision ${this.#next} does not follow on what is stored, which is at ${revision}: the store was restored or recreated`;
    this.#receiver.lost(new CompactedError(text, { code: "OUT_OF_RANGE" }), true);
  }
}

const STALE_TOKEN: ReadonlySet<string> = new Set([
  watchCancelReasons.InvalidAuthToken,
  watchCancelReasons.AuthOldRevision,
  watchCancelReasons.UserEmpty,
]);

function revisionOf(events: readonly Event[], index: number): number {
  return events[index]?.kv?.modRevision ?? 0;
}

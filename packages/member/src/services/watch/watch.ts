/**
 * Implements etcdserverpb.Watch/Watch: one stream that multiplexes many watchers. Requests are handled in order. Events
 * come from the watch hub and are framed here: a per-watcher prefix, then event bytes that all watchers of the change
 * share.
 *
 *   client ── create, cancel, progress ──▶ WatchStreamCall ──▶ WatchHub
 *          ◀── head │ shared events ─────       ▲ deliver, compacted ┘
 *
 * Flow control: a delivery is rejected while the stream's send queue is at its limit (watch-backlog.ts). The hub then
 * keeps the watcher's position in the history, and is notified when the client has read. So nothing is dropped,
 * reordered or buffered without limit. The response to a create always precedes the watcher's events, because both use
 * the same queue and the hub delivers only after `create`.
 *
 * After an auth change, a stream's permissions are rechecked (interceptors/permission-recheck.ts). The hub holds its
 * events back until then; they stay in the history and are not lost. --recheck-watch-permissions=false exempts the
 * streams that did not request that.
 *
 * A half-close by the client does not end the stream: as in etcd, events continue until the call is cancelled.
 *
 * Hot path: bench/watch.ts, one put to ten thousand watchers.
 */

import {
  type ErrorKind,
  FilterType,
  TOO_MANY_WATCH_EVENTS,
  TOO_MANY_WATCHERS,
  watchCancelReasons,
  watchedKeyOf,
} from "@quorate/api";
import type { WatchCreateRequest } from "@quorate/api/messages";
import { WatchRequest } from "@quorate/api/messages";
import type { ControlFields } from "@quorate/mvcc";
import {
  DuplicateWatchIdError,
  EmptyWatcherRangeError,
  FRAGMENT_OVERHEAD_SIZE_BYTES,
  fragmentEnds,
  NO_WATCH_ID,
  type SharedEvents,
  type StorageCorruptError,
  type Watcher,
  WatchFilter,
  type WatchSink,
  type WatchStream,
  watcherBytes,
  watchIdSizeBytes,
  writeControl,
  writeEventsHead,
} from "@quorate/mvcc";
import { NO_BYTES, type WorkBudget } from "@quorate/platform";
import { MESSAGE_SIZE_MAX } from "@quorate/protobuf";
import type { CallOwner, Method, ServerCall, StreamHandler } from "@quorate/rpc";
import { auditOf } from "../../audit/request-audit.ts";
import { requiresPermissions, StreamCaller } from "../../interceptors/authenticator.ts";
import { holderOf } from "../../interceptors/caller-identity.ts";
import type { RecheckedStream } from "../../interceptors/permission-recheck.ts";
import type { MemberView } from "../../member-view.ts";
import {
  failCorrupt,
  failStreamThrown,
  failTooLarge,
  failWith,
  responseWriter,
  sendWith,
} from "../../responses/respond.ts";
import type { HistoryReader } from "../../state-machine/corruption-tracker.ts";
import { checkWatch } from "../../state-machine/key-permissions.ts";
import { FanOutMessage } from "./fan-out-message.ts";
import {
  HAD_EVENTS,
  ProgressNotifications,
  type ProgressSender,
  WANTS_FRAGMENTS,
  WANTS_PROGRESS,
} from "./progress-notifications.ts";
import { UnreadResponses, WatchBacklog } from "./watch-backlog.ts";

/** The range end that means all keys from the start key on. */
const OPEN_END = Buffer.from([0]);

/** Creates the Watch method. `backlog` limits the events queued for the clients of all streams. */
export function watchMethods(
  member: MemberView,
  backlog: WatchBacklog = new WatchBacklog(member.memory, member.options.watchLimits?.backlogBytes),
): [string, Method][] {
  const responses = new WatchBacklog(member.memory);
  const fanOut = new FanOutMessage();
  return [
    [
      "/etcdserverpb.Watch/Watch",
      { kind: "stream", open: (call) => new WatchStreamCall(member, call, backlog, responses, fanOut) },
    ],
  ];
}

class WatchStreamCall implements StreamHandler, CallOwner, WatchSink, ProgressSender, RecheckedStream, HistoryReader {
  readonly #member: MemberView;
  readonly #call: ServerCall;
  readonly #backlog: WatchBacklog;
  /**
   * Limits the unread responses to create, cancel and progress requests, across all streams. A single stream may queue
   * 7 MiB, about 200,000 responses. Unlike events, responses cannot be replayed from the history, so a client that
   * keeps sending requests without reading is paused until it reads.
   */
  readonly #responses: WatchBacklog;
  /** Caches the last WatchResponse that was sent to many watchers. All streams share the cache. */
  readonly #fanOut: FanOutMessage;
  readonly #stream: WatchStream;
  /** Null until a watcher requests progress notifications. */
  #notifications: ProgressNotifications | null = null;
  /** The size of the send queue, as last reported to `#backlog`. */
  #queuedBytes = 0;
  /** The total size of all messages sent on this stream, without gRPC framing. */
  #sentBytes = 0;
  readonly #unreadResponses = new UnreadResponses();
  /** The bytes of unread responses, as last reported to `#responses`. */
  #unreadBytes = 0;
  /** True while the client's requests are paused until it reads its responses. */
  #isPaused = false;
  /** The caller whose permissions are rechecked. Null until a watcher is created, and for streams without rechecks. */
  #caller: StreamCaller | null = null;
  /** True while events are held back, from a change of permissions until every watcher has been rechecked. */
  #isHeld = false;
  /** The watchers whose permissions remain to be rechecked. */
  #unchecked: Iterator<Watcher> | null = null;

  constructor(
    member: MemberView,
    call: ServerCall,
    backlog: WatchBacklog,
    responses: WatchBacklog,
    fanOut: FanOutMessage,
  ) {
    this.#member = member;
    this.#call = call;
    this.#backlog = backlog;
    this.#responses = responses;
    this.#fanOut = fanOut;
    this.#stream = member.state.hub.openStream(this);
    member.state.corruption.readers.add(this);
    call.owner = this;
  }

  message(call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    const sentBefore = this.#sentBytes;
    try {
      const request = WatchRequest.decodeRequest(buffer, start, end);
      if (request.createRequest !== undefined) this.#create(request.createRequest);
      else if (request.cancelRequest !== undefined) this.#cancel(request.cancelRequest.watchId);
      else if (request.progressRequest !== undefined) this.#progress();
      const sentBytes = this.#sentBytes;
      const unreadBytes = this.#unreadResponses.responded(sentBytes - sentBefore, sentBytes, call.queuedBytes);
      this.#accountResponses(unreadBytes);
      if (this.#isPaused || this.#canQueueResponses) return;
      this.#isPaused = true;
      call.pauseMessages();
    } catch (error) {
      this.#close();
      failStreamThrown(call, error);
    }
  }

  halfClosed(): void {}

  cancelled(): void {
    this.#close();
  }

  drained(): void {
    this.#account();
    this.#resume();
    if (!this.#isPaused || !this.#canQueueResponses) return;
    this.#isPaused = false;
    this.#call.resumeMessages();
  }

  /**
   * True if the stream may queue more responses. A client that has read everything is never paused, however much other
   * clients have queued.
   */
  get #canQueueResponses(): boolean {
    return this.#unreadBytes === 0 || this.#unreadBytes <= this.#responses.shareBytes;
  }

  /**
   * Lets the watch hub (which dispatches events to all watchers) deliver to this stream again, if a full send queue had
   * blocked deliveries and has drained enough.
   */
  #resume(): void {
    if (this.#isHeld || !this.#stream.isBlocked || this.#queuedBytes > this.#backlog.shareBytes / 2) return;
    this.#member.state.hub.drained(this.#stream);
    this.#member.watchReplay.begin();
  }

  /**
   * Creates a watcher and responds. If the watcher starts at a past revision, the background task `watchReplay` then
   * sends it the past events.
   */
  #create(request: WatchCreateRequest): void {
    if (request.startRevision < 0) {
      this.#reject(request, watchCancelReasons.Compacted);
      return;
    }
    const key = watchedKeyOf(request.key);
    const refusal = this.#admit(key, request.rangeEnd);
    if (refusal !== null) {
      this.#reject(request, refusal);
      return;
    }
    try {
      const watcher = this.#member.state.hub.create(this.#stream, {
        id: request.watchId,
        key,
        rangeEnd: boundOf(request.rangeEnd),
        startRevision: request.startRevision,
        filters: filtersOf(request.filters),
        prevKv: request.prevKv,
      });
      watcher.sinkFlags = (request.progressNotify ? WANTS_PROGRESS : 0) | (request.fragment ? WANTS_FRAGMENTS : 0);
      this.#member.options.traffic?.setWatchedKeys(this.#call, watcher.group);
      auditOf(this.#call)?.watchDecided(key, request.rangeEnd, "");
      this.#control(watcher.id, { created: true });
      this.#enableRecheck();
      if (request.progressNotify) this.#notifications ??= new ProgressNotifications(this.#member, this.#stream, this);
      this.#member.watchReplay.begin();
      this.#member.memory.changed();
    } catch (error) {
      if (error instanceof EmptyWatcherRangeError) this.#reject(request, watchCancelReasons.EmptyWatcherRange);
      else if (error instanceof DuplicateWatchIdError) this.#reject(request, watchCancelReasons.DuplicateWatchId);
      else throw error;
    }
  }

  /** Admits a new watcher of these keys and returns null, or returns the cancel reason with which it is refused. */
  #admit(key: Uint8Array, rangeEnd: Uint8Array): string | null {
    const { state, userLimits, memory } = this.#member;
    const rejection = checkWatch(state.auth, this.#call, key, rangeEnd);
    if (rejection !== null) return reasonOf(rejection);
    if (userLimits.isBarred(this.#call)) return reasonOf("PermissionDenied");

    // The caller is known only from the first message on, and has no user until authentication is enabled.
    state.hub.setHolder(this.#stream, holderOf(this.#call));
    const overLimit = userLimits.refuseWatch(this.#call);
    return overLimit ?? (memory.admitsWatcher(watcherBytes(key.length + rangeEnd.length)) ? null : TOO_MANY_WATCHERS);
  }

  /**
   * Responds to a failed request to create a watcher as etcd does: with one message that has both `created` and
   * `canceled` set, and no watch ID.
   */
  #reject({ key, rangeEnd }: WatchCreateRequest, cancelReason: string): void {
    auditOf(this.#call)?.watchDecided(watchedKeyOf(key), rangeEnd, cancelReason);
    this.#control(NO_WATCH_ID, { created: true, canceled: true, cancelReason });
  }

  /**
   * Cancels a watcher and responds, with a reason if the server initiated the cancellation. An unknown ID gets no
   * response.
   */
  #cancel(id: bigint, cancelReason = ""): void {
    const watcher = this.#stream.watchers.get(id);
    if (watcher === undefined) return;
    this.#member.state.hub.cancel(watcher);
    this.#control(id, { canceled: true, cancelReason });
  }

  /**
   * Responds to a progress request, but only if every watcher of the stream is synced: the response guarantees that all
   * events up to its revision have been sent before it. There is also no response if the send queue is too long.
   */
  #progress(): void {
    const revision = this.#member.state.hub.streamProgress(this.#stream);
    if (revision > 0 && this.canSendProgress) this.#control(NO_WATCH_ID, { revision });
  }

  /**
   * Handles corruption in the history. Only a stream with an unsynced watcher that needs the lost revisions gets a
   * data-loss error. Other streams get a retryable error, so that their clients resume where they were.
   */
  historyLost(error: StorageCorruptError, revision: number): void {
    const isHit = ({ state, next }: Watcher): boolean => state === "unsynced" && next <= revision;
    if ([...this.#stream.watchers.values()].some(isHit)) failCorrupt(this.#call, error);
    else failWith(this.#call, "LeaderChanged");
    this.#member.state.corruption.readers.delete(this);
    this.#member.options.timers.nextTurn(() => this.#close());
  }

  #close(): void {
    this.#member.state.corruption.readers.delete(this);
    if (this.#caller !== null) this.#member.permissionRecheck.remove(this);
    this.#notifications?.end();
    this.#backlog.changed(-this.#queuedBytes);
    this.#queuedBytes = 0;
    this.#accountResponses(0);
    const { hub } = this.#member.state;
    hub.closeStream(this.#stream);
    if (hub.needsStep) this.#member.watchReplay.begin();
  }

  #enableRecheck(): void {
    if (this.#caller !== null) return;
    if (!this.#member.options.reviewsWatches && !requiresPermissions(this.#call)) return;
    this.#caller = new StreamCaller(this.#member, this.#call);
    this.#member.permissionRecheck.add(this);
  }

  hold(): void {
    this.#isHeld = true;
    this.#unchecked = null;
    this.#member.state.hub.hold(this.#stream);
  }

  recheck(pace: WorkBudget): boolean {
    const caller = this.#caller!;
    const { auth } = this.#member.state;
    const unknown = caller.refusal();
    this.#unchecked ??= this.#stream.watchers.values();
    for (let next = this.#unchecked.next(); next.done !== true; next = this.#unchecked.next()) {
      const { group, state } = next.value;
      if (state === "compacted") continue;
      const rejection = unknown ?? caller.refusalOf(group.key, rangeEndOf(group.rangeEnd));
      if (rejection !== null && requiresPermissions(this.#call)) {
        this.#close();
        failWith(this.#call, rejection);
        return true;
      }
      if (rejection !== null) {
        auditOf(this.#call)?.watchDecided(group.key, rangeEndOf(group.rangeEnd), reasonOf(rejection));
        this.#cancel(next.value.id, reasonOf(rejection));
      }
      // Subtract this check's cost from the work allowed in this event-loop turn: one unit for the watcher, plus the
      // steps spent on combining the permissions of the user's roles.
      pace.left -= 1 + auth.takeSteps();
      if (pace.left <= 0) return false;
    }
    this.#unchecked = null;
    this.#isHeld = false;
    pace.left--;
    this.#resume();
    return true;
  }

  #canQueue(bytes: number): boolean {
    const { queuedBytes } = this.#call;
    return queuedBytes === 0 || queuedBytes + bytes <= this.#backlog.shareBytes;
  }

  /**
   * Reports the size of this stream's send queue to the shared WatchBacklog, and asks to be notified when the queue
   * drains. Call after a send and after the client has read.
   */
  #account(): void {
    const { queuedBytes } = this.#call;
    if (queuedBytes > 0) this.#call.awaitDrain();
    this.#backlog.changed(queuedBytes - this.#queuedBytes);
    this.#queuedBytes = queuedBytes;
    if (this.#unreadBytes > queuedBytes) this.#accountResponses(queuedBytes);
  }

  #accountResponses(unreadBytes: number): void {
    if (unreadBytes === this.#unreadBytes) return;
    this.#responses.changed(unreadBytes - this.#unreadBytes);
    this.#unreadBytes = unreadBytes;
  }

  get canSendProgress(): boolean {
    const { queuedBytes } = this.#call;
    return queuedBytes === 0 || queuedBytes <= this.#backlog.progressShareBytes;
  }

  sendProgress(watcher: Watcher, revision: number): void {
    this.#control(watcher.id, { revision });
  }

  /** Sends events to a watcher. Returns false if the send queue is full; the hub then redelivers them later. */
  deliver(watcher: Watcher, revision: number, events: SharedEvents): boolean {
    if (!this.#canQueue(events.sizeBytes)) return false;
    watcher.sinkFlags |= HAD_EVENTS;
    this.#member.options.traffic?.setWatchedKeys(this.#call, watcher.group);
    if ((watcher.sinkFlags & WANTS_FRAGMENTS) === 0 || !this.#deliverFragments(watcher, revision, events)) {
      this.#send(watcher, revision, events, 0, events.count, false);
    }
    if (this.#call.queuedBytes !== this.#queuedBytes) this.#account();
    return true;
  }

  /**
   * Notifies the client that revisions which the watcher needed were compacted. The watch ID stays in use until the
   * client cancels it.
   */
  compacted(watcher: Watcher, compactRevision: number, isOverflow = false): void {
    const cancelReason = isOverflow ? `${TOO_MANY_WATCH_EVENTS} up to revision ${compactRevision - 1}` : "";
    // As in etcd, this is the only response whose header has no revision.
    this.#control(watcher.id, { canceled: true, compactRevision, cancelReason, revision: 0 });
  }

  /**
   * Sends events in fragments, each about as large as the maximum request size. If the events fit into one message,
   * sends nothing and returns false.
   */
  #deliverFragments(watcher: Watcher, revision: number, events: SharedEvents): boolean {
    const { responseHeader: header } = this.#member;
    const { appliedTerm } = this.#member.state;
    const { maxRequestBytes, watchLimits } = this.#member.options;
    const headBytes = header.sizeBytes(revision, appliedTerm) + watchIdSizeBytes(watcher.id);
    const ends = fragmentEnds(
      headBytes,
      events,
      watchLimits?.fragmentBytes ?? maxRequestBytes + FRAGMENT_OVERHEAD_SIZE_BYTES,
    );
    if (ends.length === 1) return false;
    let from = 0;
    for (const [i, to] of ends.entries()) {
      this.#send(watcher, revision, events, from, to, i < ends.length - 1);
      from = to;
    }
    return true;
  }

  #send(watcher: Watcher, revision: number, events: SharedEvents, from: number, to: number, isFragment: boolean): void {
    const { counters, responseHeader: header, state } = this.#member;
    const startedMs = counters.deliveries.begin();
    const isCopiedWhole = to - from === events.count && events.sizeBytes < (this.#call.sharedTailBytesMin ?? 0);
    const message = isCopiedWhole ? this.#fanOut.of(watcher, header, revision, state.appliedTerm, events) : null;
    if (message !== null) {
      this.#call.send(message, 0, message.length);
      this.#sentBytes += message.length;
    } else if (!this.#compose(watcher, revision, events, from, to, isFragment)) return;
    counters.watchEvents += to - from;
    counters.deliveries.end(startedMs, to - from);
  }

  /**
   * Sends the watcher's own message prefix followed by the shared event bytes. Returns false, and fails the stream, if
   * the message is too large.
   */
  #compose(
    watcher: Watcher,
    revision: number,
    events: SharedEvents,
    from: number,
    to: number,
    isFragment: boolean,
  ): boolean {
    const writer = responseWriter;
    writer.reset();
    this.#member.responseHeader.write(writer, revision, this.#member.state.appliedTerm);
    writeEventsHead(writer, watcher, isFragment);
    const pieces = events.pieces(from, to);
    const tailBytes = events.endOf(to) - events.endOf(from);
    if (writer.position + tailBytes > MESSAGE_SIZE_MAX) {
      failTooLarge(this.#call, writer.position + tailBytes);
      // Close the stream in the next event-loop turn, because the watch hub is in the middle of a delivery.
      this.#member.options.timers.nextTurn(() => this.#close());
      return false;
    }
    if (pieces.length === 1) this.#call.sendShared(writer.buffer, 0, writer.position, pieces[0]!);
    else this.#call.sendPieces(writer.buffer, 0, writer.position, pieces, tailBytes);
    this.#sentBytes += writer.position + tailBytes;
    return true;
  }

  /** Sends a WatchResponse without events. `revision` is for its header, and defaults to the store's revision. */
  #control(watchId: bigint, fields: Partial<Omit<ControlFields, "watchId">> & { readonly revision?: number }): void {
    const { watchResponseSeconds: watchAnswerSeconds } = this.#member.counters;
    const startedMs = watchAnswerSeconds.begin();
    const writer = responseWriter;
    writer.reset();
    this.#member.responseHeader.write(
      writer,
      fields.revision ?? this.#member.state.store.revision,
      this.#member.state.appliedTerm,
    );
    writeControl(writer, {
      watchId,
      created: fields.created ?? false,
      canceled: fields.canceled ?? false,
      compactRevision: fields.compactRevision ?? 0,
      cancelReason: fields.cancelReason ?? "",
    });
    this.#sentBytes += writer.position;
    sendWith(this.#call, writer);
    if (this.#call.queuedBytes > 0 || this.#queuedBytes > 0) this.#account();
    watchAnswerSeconds.end(startedMs);
  }
}

/**
 * Returns the cancel reason for a watcher rejected by auth. As in etcd, all other errors become "permission denied".
 */
function reasonOf(rejection: ErrorKind): string {
  switch (rejection) {
    case "InvalidAuthToken":
    case "AuthOldRevision":
    case "UserEmpty":
      return watchCancelReasons[rejection];
    default:
      return watchCancelReasons.PermissionDenied;
  }
}

/**
 * Converts a range end to the watch hub's form. An empty range end, which selects a single key, becomes null. A single
 * zero byte, which selects all keys from the start key on, becomes "open".
 */
function boundOf(rangeEnd: Uint8Array): Uint8Array | "open" | null {
  if (rangeEnd.length === 0) return null;
  return rangeEnd.length === 1 && rangeEnd[0] === 0 ? "open" : rangeEnd;
}

/** The inverse of {@link boundOf}. */
function rangeEndOf(bound: Uint8Array | "open" | null): Uint8Array {
  return bound === null ? NO_BYTES : bound === "open" ? OPEN_END : bound;
}

/** Converts the watch filters to a bit mask. Unknown filters are ignored. */
function filtersOf(filters: readonly number[]): number {
  let bits = 0;
  for (const filter of filters) {
    if (filter === FilterType.NOPUT) bits |= WatchFilter.NoPut;
    else if (filter === FilterType.NODELETE) bits |= WatchFilter.NoDelete;
  }
  return bits;
}

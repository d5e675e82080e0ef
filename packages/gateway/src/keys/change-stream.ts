/**
 * Streams the changes to one key or prefix from a given revision. Changes are delivered in batches, and only as fast as
 * the listener consumes them.
 */

import { ERRORS, TOO_MANY_WATCH_EVENTS, watchCancelReasons } from "@quorate/api";
import { Event, WatchRequest, WatchResponse } from "@quorate/api/messages";
import { StatusCode } from "@quorate/rpc";
import type { CallFailure, RunningCall, StreamReader } from "../context.ts";
import { boundedOrigin } from "./bounded-staleness.ts";
import type { KeyRequest, KeySpan } from "./key-request.ts";
import { ElementBatcher, splitRepeatedField, type ViewContext } from "./streaming-reads.ts";

const WATCH = "/etcdserverpb.Watch/Watch";
/** The field number of `events` in WatchResponse. */
const EVENTS = 11;
interface WatchedKeys extends KeySpan {
  /** Only changes after this revision are delivered. */
  readonly after: number;
  /** If true, events include the previous key-value pair in `prevKv`. */
  readonly withPrevious: boolean;
}

export interface Change {
  readonly event: Event;
  /** True if no other change of the same revision follows. */
  readonly isLastOfRevision: boolean;
}

export interface ChangeListener {
  /** Called when the watch has been created, which implies that the client may read all of its keys. */
  started(): void;
  /** Called with each batch of changes. Returns false to pause delivery until `resume` is called. */
  changed(changes: readonly Change[]): boolean;
  /** Called when all changes up to `revision` have been delivered. */
  progressed(revision: number): void;
  /**
   * Called if changes were compacted before delivery. Changes after `revision` are still available. No callback
   * follows.
   */
  compacted(revision: number): void;
  /** Called when the stream closes for any reason other than a compaction. No callback follows. */
  ended(failure: CallFailure | null): void;
}

export class ChangeStream implements StreamReader {
  /**
   * True if the stream fails when the member has no leader. A partitioned member sees no changes, so the client should
   * try another member. If the request has `max-age`, that staleness bound applies instead.
   */
  readonly requiresLeader: boolean;
  readonly requiresPermissions = true;
  readonly #reader: ChangeListener;
  readonly #call: RunningCall;
  readonly #batcher: ElementBatcher;
  /** True if the current message is a fragment that ends in the middle of a revision. */
  #isFragment = false;
  /**
   * The most recent watch event. It is held back until the next event shows whether the held event was the last of its
   * revision.
   */
  #held: Event | null = null;

  constructor(
    { services, turns }: ViewContext,
    request: KeyRequest,
    { key, rangeEnd, after, withPrevious }: WatchedKeys,
    reader: ChangeListener,
  ) {
    this.requiresLeader = !request.parameters.has("max-age");
    this.#reader = reader;
    this.#batcher = new ElementBatcher(turns, (events, isEnd) => this.#pass(events, isEnd));
    const startRevision = after + 1;
    const createRequest = { key, rangeEnd, startRevision, prevKv: withPrevious, progressNotify: true, fragment: true };
    this.#call = services.open(boundedOrigin(request), WATCH, WatchRequest, [{ createRequest }], this);
  }

  abandon(): void {
    this.#batcher.stop();
    this.#call.abandon();
  }

  /** Resumes delivery after `changed` has returned false. */
  resume(): void {
    this.#batcher.resume();
  }

  received(message: Buffer): void {
    const { rest, elements } = splitRepeatedField(message, EVENTS);
    const response = WatchResponse.decode(rest);
    if (response.canceled) {
      this.abandon();
      // A reader resumes after the revision that it is given.
      const isOverflow = response.cancelReason.startsWith(TOO_MANY_WATCH_EVENTS);
      if (response.compactRevision > 0) this.#reader.compacted(response.compactRevision - (isOverflow ? 1 : 0));
      else this.#reader.ended(failureOf(response.cancelReason));
    } else if (response.created) this.#reader.started();
    else if (elements.length === 0) this.#reader.progressed(response.header!.revision);
    else {
      this.#isFragment = response.fragment;
      this.#batcher.begin(this.#call, elements);
    }
  }

  ended(failure: CallFailure | null): void {
    this.#batcher.stop();
    this.#reader.ended(failure);
  }

  #pass(events: readonly Buffer[], isEnd: boolean): boolean {
    const changes: Change[] = [];
    for (const encoded of events) this.#hold(Event.decode(encoded), changes);
    if (isEnd && !this.#isFragment) this.#hold(null, changes);
    return changes.length === 0 || this.#reader.changed(changes);
  }

  /**
   * Holds back `event`, and appends the previously held event to `changes`, because `event` shows whether the previous
   * event was the last of its revision.
   */
  #hold(event: Event | null, changes: Change[]): void {
    const held = this.#held;
    this.#held = event;
    if (held === null) return;
    changes.push({ event: held, isLastOfRevision: event?.kv?.modRevision !== held.kv!.modRevision });
  }
}

const KINDS = ["PermissionDenied", "InvalidAuthToken", "AuthOldRevision", "UserEmpty"] as const;

/**
 * Converts a watch's cancel reason to the status that a unary call would fail with. The Watch service reports errors as
 * text, whereas other services use a gRPC status.
 */
function failureOf(cancelReason: string): CallFailure {
  const kind = KINDS.find((each) => watchCancelReasons[each] === cancelReason);
  // Any other cancel reason means that the member has reached one of its resource limits.
  return kind === undefined ? { code: StatusCode.ResourceExhausted, message: cancelReason } : ERRORS[kind];
}

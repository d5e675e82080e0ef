/**
 * The changes of one key, or of all keys below a prefix, from some revision on. They come in portions, and only as fast as their
 * reader takes them.
 */

import { ERRORS, watchCancelReasons } from "@quorate/api";
import { Event, WatchRequest, WatchResponse } from "@quorate/api/messages";
import { StatusCode } from "@quorate/rpc";
import type { CallFailure, RunningCall, StreamReader } from "../context.ts";
import { boundedOrigin } from "./bounded-staleness.ts";
import type { KeyRequest, KeySpan } from "./key-request.ts";
import { ElementBatcher, splitRepeatedField, type ViewContext } from "./streaming-reads.ts";

const WATCH = "/etcdserverpb.Watch/Watch";
/** Number of the field `events` in WatchResponse. */
const EVENTS = 11;
interface WatchedKeys extends KeySpan {
  /** The changes after this revision are wanted. */
  readonly after: number;
  /** Events have the record that they replace, in `prevKv`. */
  readonly withPrevious: boolean;
}

export interface Change {
  readonly event: Event;
  /** No other change of the same revision follows. */
  readonly isLastOfRevision: boolean;
}

export interface ChangeListener {
  /** The watch has begun, and the client may read all of these keys. */
  started(): void;
  /** Returns false if no more can be taken until `resume` is called. */
  changed(changes: readonly Change[]): boolean;
  /** Everything up to this revision has been passed on. */
  progressed(revision: number): void;
  /** Changes were compacted before they could be passed on. Those after `revision` are still there. Called last. */
  compacted(revision: number): void;
  /** Called last, if it was not `compacted`. */
  ended(failure: CallFailure | null): void;
}

export class ChangeStream implements StreamReader {
  /** A member that is cut off sees no changes, so the client had better ask another one. With `max-age` it has said when. */
  readonly requiresLeader: boolean;
  readonly requiresRights = true;
  readonly #reader: ChangeListener;
  readonly #call: RunningCall;
  readonly #batcher: ElementBatcher;
  /** The message under way ends in the middle of a revision. */
  #isFragment = false;
  /** The last event that was read. It is held until the next one shows whether its revision goes on. */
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

  /** Call when more can be taken again, after `changed` has returned false. */
  resume(): void {
    this.#batcher.resume();
  }

  received(message: Buffer): void {
    const { rest, elements } = splitRepeatedField(message, EVENTS);
    const response = WatchResponse.decode(rest);
    if (response.canceled) {
      this.abandon();
      if (response.compactRevision > 0) this.#reader.compacted(response.compactRevision);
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

  /** Holds `event` in place of the one before, which is now known to be or not to be the last of its revision. */
  #hold(event: Event | null, changes: Change[]): void {
    const held = this.#held;
    this.#held = event;
    if (held === null) return;
    changes.push({ event: held, isLastOfRevision: event?.kv?.modRevision !== held.kv!.modRevision });
  }
}

const KINDS = ["PermissionDenied", "InvalidAuthToken", "AuthOldRevision", "UserEmpty"] as const;

/**
 * Why a watch was refused, as the status that a unary call ends with for the same reason. The Watch service says it in a text, where
 * other services end with a status.
 */
function failureOf(cancelReason: string): CallFailure {
  const kind = KINDS.find((each) => watchCancelReasons[each] === cancelReason);
  // Any other reason is that this member has reached one of its limits.
  return kind === undefined ? { code: StatusCode.ResourceExhausted, message: cancelReason } : ERRORS[kind];
}

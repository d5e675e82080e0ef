/**
 * Shared code for list, history, watch and wait requests: they first read the current revision, and then stream their
 * results in batches, as fast as the client reads.
 */

import { Reader, WireType } from "@quorate/protobuf";
import type { HeaderFields, HttpExchange, ReadScheduler, Reader as TurnReader } from "@quorate/rpc";
import type { GatewayContext, RunningCall, Services } from "../context.ts";
import { boundedOrigin, isBounded } from "./bounded-staleness.ts";
import { respondWithProblem } from "./error-responses.ts";
import { RANGE, readFor } from "./get-value.ts";
import { type KeyRequest, spanBelow } from "./key-request.ts";

/** The dependencies of the list, history, watch and wait handlers. */
export interface ViewContext extends GatewayContext {
  readonly turns: ReadScheduler;
}

interface RevisionCheck {
  /** A revision that the client has seen, or null. The request fails if the store has not reached that revision. */
  readonly known: number | null;
  /**
   * A revision from which the client resumes. The request does not fail if the store has not reached that revision.
   * Default: null.
   */
  readonly resumed?: number | null;
  /** If true, the member's local revision is acceptable, and no leader is needed. Default: false. */
  readonly isSerializable?: boolean;
}

/**
 * Performs the first read of a list, watch or wait request, and passes the current revision to `go`. Later reads use
 * that revision. The first read also checks read permission before the response starts. If the read fails, an error
 * response is sent.
 *
 * The request also fails if the client has seen a later revision than the store's, which happens after a restore from a
 * backup. The client would otherwise miss all changes up to that revision. Throws BadRequest for a malformed staleness
 * bound.
 */
export function readCurrentRevision(
  services: Services,
  request: KeyRequest,
  { known, resumed = null, isSerializable = false }: RevisionCheck,
  go: (newest: number) => void,
): void {
  const { exchange } = request;
  const { key } = spanBelow(request.key);
  const range = { key, keysOnly: true, serializable: isSerializable || isBounded(request) };
  const read = (isCurrent: boolean): void => {
    const origin = boundedOrigin(request, isCurrent ? { maxAgeMs: 0 } : {});
    readFor(request, services, origin, RANGE, range, ({ header }) => {
      const newest = header!.revision;
      // The client has seen a later revision than this member returned. Either the cluster was restored from a backup,
      // or this member merely lags behind the one that the client used before. The request allows stale reads, so
      // repeat the read with up-to-date data to find out which.
      if (newest < (resumed ?? known ?? 0) && !isCurrent && isBounded(request)) return read(true);
      if (known === null || known <= newest) return go(newest);
      respondWithProblem(exchange, {
        status: 400,
        error: `the store is at revision ${newest} and has not reached ${known} yet`,
        hint: "after a restore from a backup, read the keys again",
        headers: { "store-revision": `${newest}` },
      });
    });
  };
  read(false);
}

/** The maximum size of a batch, in elements and in bytes. */
const BATCH_ELEMENTS = 100;
const BATCH_BYTES = 64 * 1024;

/**
 * Consumes a batch of encoded elements. `isEnd` is true for the last batch of a message. Returns false to pause
 * delivery until {@link ElementBatcher.resume} is called.
 */
type TakeElements = (elements: readonly Buffer[], isEnd: boolean) => boolean;

/**
 * Delivers the elements of large messages in batches, with backpressure. A message may hold 1,000 keys, or the events
 * of a million deletions, and decoding it at once would block the event loop. The call that produced the message is
 * paused in the meantime.
 *
 *     message ─▶ elements ─▶ batch ─▶ take ─▶ true: next batch, when the scheduler has time
 *                                          └─▶ false: next batch after `resume`
 */
export class ElementBatcher implements TurnReader {
  readonly #turns: ReadScheduler;
  readonly #take: TakeElements;
  #call: RunningCall | null = null;
  #elements: readonly Buffer[] = [];
  /** The number of `#elements` that have been delivered. */
  #passed = 0;
  /** True if the consumer has paused delivery. */
  #isBlocked = false;

  constructor(turns: ReadScheduler, take: TakeElements) {
    this.#turns = turns;
    this.#take = take;
  }

  /** Pauses `call` and delivers the elements of its latest message, starting in a later event-loop turn. */
  begin(call: RunningCall, elements: readonly Buffer[]): void {
    call.pause();
    this.#call = call;
    this.#elements = elements;
    this.#passed = 0;
    this.#turns.wait(this);
  }

  /** Resumes delivery after the consumer has paused it. */
  resume(): void {
    if (!this.#isBlocked) return;
    this.#isBlocked = false;
    this.#passLater();
  }

  /** Stops delivery, and drops the remaining elements. */
  stop(): void {
    this.#call = null;
    this.#elements = [];
  }

  readOn(): void {
    if (this.#call === null) return;
    const from = this.#passed;
    const stop = Math.min(this.#elements.length, from + BATCH_ELEMENTS);
    let to = from;
    for (let bytes = 0; to < stop && bytes < BATCH_BYTES; to++) bytes += this.#elements[to]!.length;
    this.#passed = to;
    this.#isBlocked = !this.#take(this.#elements.slice(from, to), to === this.#elements.length);
    if (!this.#isBlocked) this.#passLater();
  }

  #passLater(): void {
    if (this.#passed < this.#elements.length) this.#turns.wait(this);
    else this.#call?.unpause();
  }
}

interface SplitMessage {
  /** The encoded message without the repeated field. */
  readonly rest: Buffer;
  /** The encoded elements, which share the message's memory. */
  readonly elements: readonly Buffer[];
}

/**
 * Splits a repeated field out of an encoded message without decoding it. `listField` is the number of a repeated field
 * of message type.
 */
export function splitRepeatedField(message: Buffer, listField: number): SplitMessage {
  const reader = new Reader();
  reader.reset(message, 0, message.length);
  const listTag = listField * 8 + WireType.LengthDelimited;
  const others: Buffer[] = [];
  const elements: Buffer[] = [];
  while (reader.position < reader.end) {
    const start = reader.position;
    const tag = reader.tag();
    if (tag === listTag) {
      const length = reader.length();
      elements.push(message.subarray(reader.position, reader.position + length));
      reader.position += length;
    } else {
      reader.skip(tag);
      others.push(message.subarray(start, reader.position));
    }
  }
  return { rest: Buffer.concat(others), elements };
}

/**
 * Responds to a HEAD request whose GET response would be streamed. It sends no Content-Length, because the length is
 * unknown and 0 would be wrong.
 */
export function respondToHead(exchange: HttpExchange, headers: HeaderFields): void {
  exchange.begin(200, headers);
  exchange.end();
}

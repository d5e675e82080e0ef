/**
 * What lists, histories, watches and waits have in common: they learn the newest revision first, and pass on what they find in portions,
 * as fast as the client reads.
 */

import { Reader, WireType } from "@quorate/protobuf";
import type { HeaderFields, HttpExchange, ReadingTurns, Reader as TurnReader } from "@quorate/rpc";
import type { GatewayContext, RunningCall, Services } from "../context.ts";
import { boundedOrigin, isBounded } from "./bounded-staleness.ts";
import { respondWithFailure, respondWithProblem } from "./error-responses.ts";
import { RANGE } from "./get-value.ts";
import { type KeyRequest, spanBelow } from "./key-request.ts";

/** What lists, histories and watches are given. */
export interface ViewContext extends GatewayContext {
  readonly turns: ReadingTurns;
}

interface RevisionCheck {
  /** A revision that the client has seen, or null. */
  readonly known: number | null;
  /** A revision that the client has seen, and that the store may lack without an error. Default: null. */
  readonly resumed?: number | null;
  /** The newest revision of this member alone will do, and no leader is needed. Default false. */
  readonly isSerializable?: boolean;
}

/**
 * The first read of every list, watch and wait. It learns the newest revision, so that whatever follows has a fixed one, and it
 * finds out whether the client may read at all, before an answer is begun. Answers the request if it fails. If the store has not come to the revision
 * that the client knows, as after a restore from a backup, that is an error: whoever waited for what follows would miss everything
 * until then. Throws BadRequest for a malformed bound.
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
    const call = services.unary(origin, RANGE, range, (failure, response) => {
      if (failure !== null) return respondWithFailure(request, failure);
      const newest = response!.header!.revision;
      // Within its bound this member may be behind the one that the client comes from. Only a current one can tell a restore.
      if (newest < (resumed ?? known ?? 0) && !isCurrent && isBounded(request)) return read(true);
      if (known === null || known <= newest) return go(newest);
      respondWithProblem(exchange, {
        status: 400,
        error: `the store is at revision ${newest} and has not reached ${known} yet`,
        hint: "after a restore from a backup, read the keys again",
        headers: { "store-revision": `${newest}` },
      });
    });
    exchange.owner = { cancelled: () => call.abandon() };
  };
  read(false);
}

/** A portion ends after this many elements, or this many bytes. */
const BATCH_ELEMENTS = 100;
const BATCH_BYTES = 64 * 1024;

/**
 * Gets encoded elements; `isEnd` with the last ones of a message. Returns false if no more can be taken until
 * {@link Portions.resume}.
 */
type TakeElements = (elements: readonly Buffer[], isEnd: boolean) => boolean;

/**
 * Passes on the elements of long messages in portions, for as long as their reader takes them. A message may list a thousand keys,
 * or the events of a deletion of a million: decoded at once, they would hold up everybody else. The call that they come from is
 * paused meanwhile.
 *
 *     message ─▶ elements ─▶ portion ─▶ take ─▶ true: the next portion, when there is time (ReadingTurns)
 *                                            └─▶ false: the next portion after `resume`
 */
export class ElementBatcher implements TurnReader {
  readonly #turns: ReadingTurns;
  readonly #take: TakeElements;
  #call: RunningCall | null = null;
  #elements: readonly Buffer[] = [];
  /** How many of `#elements` have been passed on. */
  #passed = 0;
  /** The reader could take no more. */
  #isBlocked = false;

  constructor(turns: ReadingTurns, take: TakeElements) {
    this.#turns = turns;
    this.#take = take;
  }

  /** Passes on the elements of a message that `call` has brought, the first of them in a later turn. */
  begin(call: RunningCall, elements: readonly Buffer[]): void {
    call.pause();
    this.#call = call;
    this.#elements = elements;
    this.#passed = 0;
    this.#turns.wait(this);
  }

  /** Call when more can be taken again. */
  resume(): void {
    if (!this.#isBlocked) return;
    this.#isBlocked = false;
    this.#passLater();
  }

  /** Nothing is taken any more. */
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
  /** The message without the list. */
  readonly rest: Buffer;
  /** The encoded elements, which share the message's memory. */
  readonly elements: readonly Buffer[];
}

/** Takes a list out of a message; `listField` is the number of a repeated field that holds messages. */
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

/** Answers a HEAD request for what GET sends in pieces. How long that is nobody knows, and a length of 0 would be wrong. */
export function respondToHead(exchange: HttpExchange, headers: HeaderFields): void {
  exchange.begin(200, headers);
  exchange.end();
}

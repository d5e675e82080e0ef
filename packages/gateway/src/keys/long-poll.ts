/**
 * GET /kv/KEY?wait&revision=N: long polling, for clients that cannot read an event stream. It returns the first change
 * after revision N, immediately if there already is one. A client that repeats the request with the response's
 * `store-revision` misses no change.
 *
 *     one key                       the new value, as for a GET; 404 if the key was deleted
 *     all keys under a prefix       all changes of that revision, as lines of JSON; also for one key if the client accepts JSON
 *     no change until the timeout   204
 */
import { EventType } from "@quorate/api";
import type { Timer, Timers } from "@quorate/platform";
import type { ExchangeOwner, HttpExchange } from "@quorate/rpc";
import type { CallFailure } from "../context.ts";
import { BOUND_PARAMETERS } from "./bounded-staleness.ts";
import { type Change, type ChangeListener, ChangeStream } from "./change-stream.ts";
import { abortWithError, BadRequest, prefersJson, respondWithFailure, respondWithProblem } from "./error-responses.ts";
import { headersOf, respondWithValue } from "./get-value.ts";
import { JSON_LINES, jsonChangeOf } from "./key-json.ts";
import type { KeyRequest } from "./key-request.ts";
import { watchedSpan } from "./key-request.ts";
import { checkParameters, isGiven, revisionOf, secondsOf } from "./query-parameters.ts";
import type { ViewContext } from "./streaming-reads.ts";
import { readCurrentRevision } from "./streaming-reads.ts";

/**
 * The default and the maximum duration of a long poll. The default is short because many proxies time out after one
 * minute.
 */
const TIMEOUT_SECONDS = 30;
const TIMEOUT_SECONDS_MAX = 3600;

/** Handles GET /kv/KEY?wait. Throws BadRequest. */
export function handleWait(context: ViewContext, request: KeyRequest): void {
  const { exchange, parameters } = request;
  checkParameters(parameters, ["wait", "revision", "timeout", ...BOUND_PARAMETERS]);
  isGiven(parameters, "wait");
  const known = revisionOf(parameters) ?? null;
  const timeoutMs = timeoutSeconds(parameters) * 1000;
  readCurrentRevision(context.services, request, { known }, (newest) => {
    exchange.owner = new Wait(context, request, known ?? newest, timeoutMs);
  });
}

function timeoutSeconds(parameters: URLSearchParams): number {
  const text = parameters.get("timeout");
  const seconds = text === null ? TIMEOUT_SECONDS : secondsOf(text, "timeout");
  if (seconds <= TIMEOUT_SECONDS_MAX) return seconds;
  throw new BadRequest(`timeout is at most ${TIMEOUT_SECONDS_MAX} seconds`, "repeat the request after the timeout");
}

class Wait implements ExchangeOwner, ChangeListener {
  readonly #timers: Timers;
  readonly #request: KeyRequest;
  readonly #exchange: HttpExchange;
  readonly #isForValue: boolean;
  readonly #changes: ChangeStream;
  readonly #timeout: Timer;
  #isResponding = false;

  constructor(context: ViewContext, request: KeyRequest, after: number, timeoutMs: number) {
    this.#timers = context.timers;
    this.#request = request;
    this.#exchange = request.exchange;
    const span = watchedSpan(request.key);
    this.#isForValue = span.rangeEnd.length === 0 && !prefersJson(request.exchange);
    this.#changes = new ChangeStream(context, request, { ...span, after, withPrevious: false }, this);
    this.#timeout = context.timers.after(timeoutMs, () => {
      if (this.#isResponding) return;
      this.#changes.abandon();
      this.#exchange.respond(204, { "store-revision": `${after}`, "cache-control": "no-store" }, "");
    });
  }

  cancelled(): void {
    this.#timeout.cancel();
    this.#changes.abandon();
  }

  /** Called when the client half-closes the connection, which nearly always means that the client has disconnected. */
  sideClosed(): void {
    this.cancelled();
    this.#exchange.cutOff();
  }

  drained(): void {
    this.#changes.resume();
  }

  started(): void {}

  changed(changes: readonly Change[]): boolean {
    const last = changes.findIndex(({ isLastOfRevision }) => isLastOfRevision);
    const wanted = last < 0 ? changes : changes.slice(0, last + 1);
    const { kv, type } = wanted.at(-1)!.event;
    const headers = { "store-revision": `${kv!.modRevision}`, "cache-control": "no-store" };
    if (this.#isForValue) {
      // Wait for the last event of the revision: a transaction may delete the key and then put it again.
      if (last < 0) return true;
      if (type === EventType.DELETE) {
        respondWithProblem(this.#exchange, {
          status: 404,
          error: `the key was deleted in revision ${kv!.modRevision}`,
          headers,
        });
      } else respondWithValue(this.#exchange, kv!, { ...headersOf(kv!), ...headers });
      this.cancelled();
      return true;
    }
    if (!this.#isResponding) this.#exchange.begin(200, { ...headers, ...JSON_LINES });
    this.#isResponding = true;
    const hasCapacity = this.#exchange.send(
      wanted.map(({ event }) => `${JSON.stringify(jsonChangeOf(event))}\n`).join(""),
    );
    if (last < 0) return hasCapacity;
    this.#exchange.end();
    this.cancelled();
    return true;
  }

  progressed(): void {}

  compacted(revision: number): void {
    this.#timeout.cancel();
    if (this.#isResponding) return this.#exchange.cutOff();
    respondWithProblem(this.#exchange, {
      status: 410,
      error: `some changes up to revision ${revision} were removed by a compaction`,
      hint: `read the keys again, then wait with their revision`,
      headers: { "store-revision": `${revision}` },
    });
  }

  ended(failure: CallFailure | null): void {
    this.#timeout.cancel();
    if (failure === null) this.#exchange.cutOff();
    else if (this.#isResponding) abortWithError(this.#timers, this.#request, failure);
    else respondWithFailure(this.#request, failure);
  }
}

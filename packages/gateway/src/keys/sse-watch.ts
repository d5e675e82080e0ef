/**
 * GET /kv/KEY?watch: streams changes as Server-Sent Events. A path that is empty or ends with "/" watches all keys with
 * that prefix.
 *
 *     retry: 1000
 *     id: 17                                                       the resume point if the connection fails before any change
 *
 *     id: 18
 *     data: {"type":"put","key":"app/config","value":"…","revision":18,…}
 *
 * If the stream fails, its last event has the reason:
 *
 *     event: ended
 *     data: {"type":"ended","error":"the user \"alice\" may not read …","hint":"…"}
 *
 * A reconnecting client sends the last event ID, and receives the changes after that revision. So only the last change
 * of a revision has an ID; otherwise a reconnect in the middle of a revision would lose its remaining changes.
 */

import type { Timer } from "@quorate/platform";
import type { ExchangeOwner, HttpExchange } from "@quorate/rpc";
import type { CallFailure } from "../context.ts";
import { BOUND_PARAMETERS } from "./bounded-staleness.ts";
import { type Change, type ChangeListener, ChangeStream } from "./change-stream.ts";
import { BadRequest, EVENT_STREAM, problemOf, RETRY_MS, respondWithFailure } from "./error-responses.ts";
import { jsonChangeOf } from "./key-json.ts";
import type { KeyRequest } from "./key-request.ts";
import { watchedSpan } from "./key-request.ts";
import { checkParameters, isGiven, revisionOf } from "./query-parameters.ts";
import type { ViewContext } from "./streaming-reads.ts";
import { readCurrentRevision, respondToHead } from "./streaming-reads.ts";

/**
 * The interval between heartbeats on the event stream. Proxies close idle connections, many of them after one minute.
 */
const HEARTBEAT_MS = 15_000;

/** Handles GET /kv/KEY?watch. Throws BadRequest. */
export function handleWatch(context: ViewContext, request: KeyRequest): void {
  const { exchange, parameters } = request;
  checkParameters(parameters, ["watch", "revision", "previous", ...BOUND_PARAMETERS]);
  isGiven(parameters, "watch");
  const withPrevious = isGiven(parameters, "previous");
  // A browser reconnects with the original URL, so the Last-Event-ID header takes precedence over ?revision.
  const resumed = lastEventId(exchange);
  const requested = revisionOf(parameters) ?? null;
  readCurrentRevision(context.services, request, { known: resumed === null ? requested : null, resumed }, (newest) => {
    const stream = new EventStream(context, request, withPrevious);
    exchange.owner = stream;
    if (resumed !== null && resumed > newest) stream.watchRestored(newest);
    else stream.watch(resumed ?? requested ?? newest);
  });
}

function lastEventId({ request }: HttpExchange): number | null {
  const id = request.header("last-event-id") ?? "";
  if (id === "") return null;
  if (/^\d+$/.test(id) && Number.isSafeInteger(Number(id))) return Number(id);
  throw new BadRequest("the header Last-Event-ID is not the id of an event", "an id is a revision, such as 17");
}

class EventStream implements ExchangeOwner, ChangeListener {
  readonly #context: ViewContext;
  readonly #request: KeyRequest;
  readonly #exchange: HttpExchange;
  readonly #withPrevious: boolean;
  #changes: ChangeStream | null = null;
  #after = 0;
  /**
   * True if the client has seen revisions beyond the store's current revision. That happens after the cluster is
   * restored from a backup.
   */
  #isRestored = false;
  #heartbeat: Timer | null = null;

  constructor(context: ViewContext, request: KeyRequest, withPrevious: boolean) {
    this.#context = context;
    this.#request = request;
    this.#exchange = request.exchange;
    this.#withPrevious = withPrevious;
  }

  watch(after: number): void {
    this.#after = after;
    const keys = { ...watchedSpan(this.#request.key), after, withPrevious: this.#withPrevious };
    this.#changes = new ChangeStream(this.#context, this.#request, keys, this);
  }

  /**
   * Starts the watch at the store's current revision, `newest`. It is used for a client that has already seen later
   * revisions, which happens after a restore from a backup. Such a client is not rejected, because an error response
   * would stop a browser's EventSource permanently.
   */
  watchRestored(newest: number): void {
    this.#isRestored = true;
    this.watch(newest);
  }

  cancelled(): void {
    this.#heartbeat?.cancel();
    this.#changes?.abandon();
  }

  /** Called when the client half-closes the connection, which nearly always means that the client has disconnected. */
  sideClosed(): void {
    this.cancelled();
    this.#exchange.cutOff();
  }

  drained(): void {
    this.#changes?.resume();
  }

  started(): void {
    if (this.#heartbeat !== null) return;
    if (this.#exchange.request.method === "HEAD") {
      this.#changes?.abandon();
      return respondToHead(this.#exchange, EVENT_STREAM);
    }
    this.#exchange.begin(200, EVENT_STREAM);
    // Schedule the heartbeat before sending: a send may synchronously call `cancelled`, which must be able to cancel
    // the heartbeat timer.
    this.#scheduleHeartbeat();
    this.#exchange.send(`retry: ${RETRY_MS}\nid: ${this.#after}\n\n`);
    if (this.#isRestored) this.#sendGap(this.#after, `the store was set back to revision ${this.#after}`);
  }

  changed(changes: readonly Change[]): boolean {
    let text = "";
    for (const { event, isLastOfRevision } of changes) {
      if (isLastOfRevision) text += `id: ${event.kv!.modRevision}\n`;
      text += `data: ${JSON.stringify(jsonChangeOf(event))}\n\n`;
    }
    return this.#exchange.send(text);
  }

  /**
   * Sends an event ID without data. That fires no event in the client, but advances the revision at which the client
   * would resume after a reconnect. For a rarely changed key, that revision would otherwise be compacted eventually.
   */
  progressed(revision: number): void {
    this.#exchange.send(`id: ${revision}\n\n`);
  }

  /**
   * Notifies the client that it has missed compacted changes, and continues the watch after the compacted revision.
   * Only the client knows which keys it has to read again.
   */
  compacted(revision: number): void {
    this.#sendGap(revision, `some changes up to revision ${revision} were removed by a compaction`);
    if (this.#exchange.isOpen) this.watch(revision);
  }

  ended(failure: CallFailure | null): void {
    this.#heartbeat?.cancel();
    // End the event stream if it has begun. A browser then reconnects automatically, perhaps to another member. If the
    // user lacks permission, that reconnect request gets an HTTP error status.
    if (this.#heartbeat !== null) {
      if (failure !== null) this.#exchange.send(`event: ended\ndata: ${this.#endOf(failure)}\n\n`);
      this.#exchange.end();
    } else if (failure !== null) respondWithFailure(this.#request, failure);
    else this.#exchange.cutOff();
  }

  #endOf(failure: CallFailure): string {
    const { error, hint } = problemOf(failure, this.#request);
    return JSON.stringify({ type: "ended", error, hint });
  }

  #sendGap(revision: number, error: string): void {
    const hint = "read the keys again; the changes after that revision follow";
    const data = JSON.stringify({ type: "compacted", revision, error, hint });
    this.#exchange.send(`event: compacted\nid: ${revision}\ndata: ${data}\n\n`);
  }

  #scheduleHeartbeat(): void {
    this.#heartbeat = this.#context.timers.after(HEARTBEAT_MS, () => {
      this.#scheduleHeartbeat();
      if (this.#exchange.queuedBytes === 0) this.#exchange.send(":\n\n");
    });
  }
}

/**
 * GET /kv/KEY?history: the retained versions of a key, newest first, as newline-delimited JSON:
 *
 *     {"type":"delete","key":"app/config","revision":19,"time":"2026-12-24T17:00:00.000Z","user":"ann","address":"10.0.0.7","request":"txn"}
 *     {"type":"put","key":"app/config","value":"…","revision":18,"createRevision":3,"version":2,"time":…}
 *
 * The member first returns the list of versions, with the time and caller of each. The values are then read one at a
 * time, as fast as the client consumes them, so that a history of large values is never fully in memory.
 */

import { ERRORS, KEY_VERSIONS } from "@quorate/api";
import { type KeyValue, rpcOf, STAMPS_MAX, type Stamp } from "@quorate/api/messages";
import type { ExchangeOwner, HeaderFields, HttpExchange } from "@quorate/rpc";
import type { CallFailure, RunningCall } from "../context.ts";
import { BOUND_PARAMETERS, consistencyQuery } from "./bounded-staleness.ts";
import { abortWithError, BadRequest, respondWithProblem } from "./error-responses.ts";
import { RANGE, readFor } from "./get-value.ts";
import { JSON_LINES, type JsonChange, jsonKeyOf, jsonVersionOf } from "./key-json.ts";
import type { KeyRequest } from "./key-request.ts";
import { checkParameters, isGiven, limitOf, revisionOf } from "./query-parameters.ts";
import type { ViewContext } from "./streaming-reads.ts";
import { readCurrentRevision, respondToHead } from "./streaming-reads.ts";

const VERSIONS = { ...RANGE, path: KEY_VERSIONS } as const;
const STAMPS = rpcOf("quorate.History", "Stamps");

/** The default and maximum number of versions per page. */
const LIMIT = 100;
const LIMIT_MAX = STAMPS_MAX;

/** Handles GET /kv/KEY?history. Throws BadRequest. */
export function handleHistory(context: ViewContext, request: KeyRequest): void {
  const { services } = context;
  const { exchange, key, parameters } = request;
  checkParameters(parameters, ["history", "limit", "revision", "serializable", ...BOUND_PARAMETERS]);
  isGiven(parameters, "history");
  if (key.length === 0) throw new BadRequest("the URL names no key", "a history is that of one key");
  const limit = limitOf(parameters, LIMIT_MAX) ?? LIMIT;
  const requested = revisionOf(parameters) ?? null;
  const isSerializable = isGiven(parameters, "serializable");
  readCurrentRevision(services, request, { known: requested, isSerializable }, (newest) => {
    const revision = requested ?? newest;
    readFor(
      request,
      services,
      request,
      VERSIONS,
      { key, revision, limit, serializable: true },
      ({ kvs: versions, more }) => {
        if (versions.length === 0) {
          return respondWithProblem(exchange, {
            status: 404,
            error: "nothing is kept of such a key",
            headers: stateOf(newest),
          });
        }
        const older = `?history&limit=${limit}&revision=${versions.at(-1)!.modRevision - 1}`;
        const next = more ? `${older}${consistencyQuery(request, newest)}` : null;
        const headers = {
          ...stateOf(newest),
          ...JSON_LINES,
          ...(next === null ? {} : { link: `<${next}>; rel="next"` }),
        };
        if (exchange.request.method === "HEAD") return respondToHead(exchange, headers);
        const revisions = versions.map(({ modRevision }) => modRevision);
        readFor(request, services, request, STAMPS, { revisions }, ({ stamps }) => {
          exchange.begin(200, headers);
          const byRevision = new Map(stamps.map((stamp) => [stamp.revision, stamp]));
          new VersionLines(context, request, versions, byRevision, revision).sendNext();
        });
      },
    );
  });
}

/** Formats revision metadata as JSON fields. Omits fields that are unknown or hidden from this user. */
function jsonStampOf(stamp: Stamp | undefined): Readonly<Record<string, string>> {
  if (stamp === undefined) return {};
  const { timeMs, user, address, request } = stamp;
  // biome-ignore lint/style/noRestrictedGlobals: it writes a time that is given, and asks for none.
  const time = timeMs === 0 ? "" : new Date(timeMs).toISOString();
  return Object.fromEntries(Object.entries({ time, user, address, request }).filter(([, text]) => text !== ""));
}

function stateOf(newest: number): HeaderFields {
  return { "store-revision": `${newest}`, "cache-control": "no-cache" };
}

class VersionLines implements ExchangeOwner {
  readonly #context: ViewContext;
  readonly #request: KeyRequest;
  readonly #exchange: HttpExchange;
  readonly #versions: readonly KeyValue[];
  readonly #stamps: ReadonlyMap<number, Stamp>;
  #next = 0;
  /**
   * The revision at which to read the next version to send. At this revision, that version is the key's current value.
   */
  #readAt: number;
  #call: RunningCall | null = null;

  /** `revision` is the revision at which the versions were listed. */
  constructor(
    context: ViewContext,
    request: KeyRequest,
    versions: readonly KeyValue[],
    stamps: ReadonlyMap<number, Stamp>,
    revision: number,
  ) {
    this.#context = context;
    this.#request = request;
    this.#exchange = request.exchange;
    this.#versions = versions;
    this.#stamps = stamps;
    this.#readAt = revision;
    request.exchange.owner = this;
  }

  cancelled(): void {
    this.#call?.abandon();
  }

  drained(): void {
    if (this.#call === null) this.sendNext();
  }

  /** Sends versions until the send queue is full. */
  sendNext(): void {
    const version = this.#versions[this.#next++];
    if (version === undefined) return this.#exchange.end();
    const { key } = this.#request;
    const revision = this.#readAt;
    this.#readAt = version.modRevision - 1;
    if (version.version === 0) return this.#send({ type: "delete", ...jsonKeyOf(key), revision: version.modRevision });
    // Do not read at the version's own mod revision, which may be compacted even though the version is retained.
    this.#call = this.#context.services.unary(
      this.#request,
      RANGE,
      { key, revision, serializable: true },
      (failure, response) => {
        this.#call = null;
        if (failure !== null) this.#fail(failure);
        else this.#send({ type: "put", ...jsonKeyOf(key), ...jsonVersionOf(response!.kvs[0]!) });
      },
    );
  }

  #send(change: JsonChange): void {
    const line = { ...change, ...jsonStampOf(this.#stamps.get(change.revision)) };
    if (this.#exchange.send(`${JSON.stringify(line)}\n`)) this.sendNext();
  }

  /**
   * Handles a failed read of a key version. If a concurrent compaction removed this version, all older versions are
   * gone too, and the response ends normally.
   */
  #fail(failure: CallFailure): void {
    if (failure.message === ERRORS.Compacted.message) this.#exchange.end();
    else abortWithError(this.#context.timers, this.#request, failure);
  }
}

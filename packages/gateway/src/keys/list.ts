/**
 * GET /kv/PREFIX?list: the names of the keys below a prefix, page by page. A page is lines of text, or one JSON object for those
 * who accept JSON:
 *
 *     {"revision":17,"keys":[{"name":"app/a",...}],"groups":[{"name":"app/b/"}],"next":"?list&..."}
 *
 * All pages of a list show the keys at the same revision: the first page learns it, and the link to the next one carries it on.
 */
import { keyAfter, prefixEnd } from "@quorate/api";
import { KeyValue, RangeRequest, RangeStreamResponse } from "@quorate/api/messages";
import type { Timers } from "@quorate/platform";
import type { ExchangeOwner, HeaderFields, HttpExchange } from "@quorate/rpc";
import type { CallFailure, CallOrigin, RunningCall, Services, StreamReader } from "../context.ts";
import { BOUND_PARAMETERS, consistencyQuery } from "./bounded-staleness.ts";
import { abortWithError, BadRequest, prefersJson, respondWithFailure } from "./error-responses.ts";
import {
  bufferOf,
  JSON_LINES,
  type JsonKeyFacts,
  type JsonName,
  jsonFactsOf,
  jsonKeyOf,
  jsonNameOf,
  jsonVersionOf,
  nameOf,
} from "./key-json.ts";
import { type KeyRequest, type KeySpan, spanBelow } from "./key-request.ts";
import { bytesGiven, checkParameters, isGiven, limitOf, revisionOf } from "./query-parameters.ts";
import {
  ElementBatcher,
  readCurrentRevision,
  respondToHead,
  splitRepeatedField,
  type ViewContext,
} from "./streaming-reads.ts";

/** Entries on a page: if nothing is said, and at most. */
const LIMIT = 1000;
const LIMIT_MAX = 5000;

/** A page as JSON. */
export interface JsonList {
  readonly revision: number;
  readonly keys: readonly (JsonName & JsonKeyFacts)[];
  /** What the delimiter has grouped: each stands for all keys that begin with its name. */
  readonly groups: readonly JsonName[];
  /** The query that asks for the next page; null on the last one. */
  readonly next: string | null;
}

interface ListQuery {
  readonly list: ListRequest;
  readonly wantsValues: boolean;
  /** The page has a limit that the client has set. */
  readonly isLimited: boolean;
}

/** Throws BadRequest. */
export function handleList(context: ViewContext, request: KeyRequest): void {
  const { services } = context;
  const { exchange } = request;
  const { list: requested, wantsValues, isLimited } = listQueryOf(request);
  const { revision, isSerializable } = requested;
  readCurrentRevision(services, request, { known: revision === 0 ? null : revision, isSerializable }, (newest) => {
    const list = revision === 0 ? { ...requested, revision: newest } : requested;
    if (wantsValues && !isLimited) return respondWithValues(context, request, list, null);
    const reader = new ListPageReader(services, request, list, (failure, page) => {
      if (failure !== null) respondWithFailure(request, failure);
      else if (wantsValues) respondWithValues(context, request, list, page!);
      else respondWithNames(request, list, page!);
    });
    exchange.owner = { cancelled: () => reader.abandon() };
    reader.read();
  });
}

function listQueryOf(request: KeyRequest): ListQuery {
  const { key: prefix, parameters } = request;
  checkParameters(parameters, [
    "list",
    "values",
    "delimiter",
    "contains",
    "limit",
    "after",
    "revision",
    "serializable",
    ...BOUND_PARAMETERS,
  ]);
  isGiven(parameters, "list");
  const wantsValues = isGiven(parameters, "values");
  const delimiter = bytesGiven(request, "delimiter");
  const contains = bytesGiven(request, "contains");
  const after = bytesGiven(request, "after");
  const limit = limitOf(parameters, LIMIT_MAX);
  if (delimiter !== null && wantsValues) throw new BadRequest("groups have no values", "leave out delimiter or values");
  if (contains !== null && wantsValues) throw new BadRequest("a search finds names", "leave out contains or values");
  if (contains?.length === 0) throw new BadRequest("contains is empty", "leave it out to list all keys");
  if (delimiter?.length === 0) throw new BadRequest("the delimiter is empty", "most keys are grouped by delimiter=/");
  if (after !== null && !after.subarray(0, prefix.length).equals(prefix)) {
    throw new BadRequest("after is not one of the keys that are listed", "it begins with the same path");
  }
  const revision = revisionOf(parameters) ?? 0;
  const isSerializable = isGiven(parameters, "serializable");
  const list = { prefix, delimiter, contains, after, limit: limit ?? LIMIT, revision, isSerializable };
  return { list, wantsValues, isLimited: limit !== null };
}

/** `page` says which keys the page has; null: all of them. */
function respondWithValues(context: ViewContext, request: KeyRequest, list: ListRequest, page: ListPage | null): void {
  const { exchange } = request;
  const { prefix, after, revision } = list;
  const last = page?.entries.at(-1);
  const next = page?.next ?? null;
  const headers = headersOf(list, next === null ? null : queryAfter(request, list, next, "&values"));
  const isEmpty = page !== null && last === undefined;
  if (exchange.request.method === "HEAD") return respondToHead(exchange, { ...headers, ...JSON_LINES });
  if (isEmpty) return exchange.respond(200, { ...headers, ...JSON_LINES }, "");
  const key = after === null ? spanBelow(prefix).key : keyAfter(after);
  const rangeEnd = last === undefined ? prefixEnd(prefix) : keyAfter(last.name);
  sendValues(context, request, { key, rangeEnd, revision }, headers);
}

function respondWithNames(request: KeyRequest, list: ListRequest, { entries, next: last }: ListPage): void {
  const { exchange } = request;
  const next = last === null ? null : queryAfter(request, list, last, "");
  const isJson = prefersJson(exchange);
  const headers = {
    ...headersOf(list, next),
    "content-type": isJson ? "application/json" : "text/plain; charset=utf-8",
    "x-content-type-options": "nosniff",
  };
  exchange.respond(200, headers, isJson ? jsonOf(list.revision, entries, next) : textOf(entries));
}

/** `next` is the query for the next page. */
function headersOf({ revision }: ListRequest, next: string | null): HeaderFields {
  const headers = { "store-revision": `${revision}`, "cache-control": "no-cache" };
  return next === null ? headers : { ...headers, link: `<${next}>; rel="next"` };
}

function textOf(entries: readonly ListEntry[]): string {
  return entries.map(({ name }) => `${nameOf(name)}\n`).join("");
}

function jsonOf(revision: number, entries: readonly ListEntry[], next: string | null): string {
  const keys: JsonList["keys"][number][] = [];
  const groups: JsonName[] = [];
  for (const { name, kv } of entries) {
    if (kv === null) groups.push(jsonNameOf(name));
    else keys.push({ ...jsonNameOf(name), ...jsonFactsOf(kv) });
  }
  const list: JsonList = { revision, keys, groups, next };
  return `${JSON.stringify(list)}\n`;
}

/** Asks for the page that begins behind `last`. */
function queryAfter(request: KeyRequest, list: ListRequest, last: Buffer, flags: "" | "&values"): string {
  const { delimiter, contains, limit, revision } = list;
  const grouping = delimiter === null ? "" : `&delimiter=${nameOf(delimiter)}`;
  const search = contains === null ? "" : `&contains=${nameOf(contains)}`;
  return `?list${flags}${grouping}${search}&limit=${limit}&after=${nameOf(last)}&revision=${revision}${consistencyQuery(request, revision)}`;
}

const RANGE_STREAM = "/etcdserverpb.KV/RangeStream";

/** The names on a page together take about this much at most. One key may have more than a megabyte. */
const PAGE_BYTES = 1024 * 1024;
/** A search goes through so much for a page: some ten thousand names, in about a tenth of a second. */
const SEARCHED_BYTES = 4 * 1024 * 1024;

interface ListRequest {
  readonly prefix: Buffer;
  /** null: no groups. Never empty. */
  readonly delimiter: Buffer | null;
  /** Only names that have this behind the prefix; null: all. Never empty. */
  readonly contains: Buffer | null;
  /** The page begins behind this key, and behind its group; null for the first page. */
  readonly after: Buffer | null;
  /** Entries on the page, at most. */
  readonly limit: number;
  readonly revision: number;
  /** This member's own revision will do, and no leader is needed. */
  readonly isSerializable: boolean;
}

interface ListEntry {
  /** The key; of a group what its keys begin with, delimiter included. */
  readonly name: Buffer;
  /** Without its value; null for a group. */
  readonly kv: KeyValue | null;
}

interface ListPage {
  /** In the order of their names. */
  readonly entries: readonly ListEntry[];
  /** The next page begins behind this key or group; null: this is the last one. */
  readonly next: Buffer | null;
}

/**
 * Reads one page of the keys below a prefix. With a delimiter, all keys that have it behind the prefix form groups by what stands
 * before it, and a group is one entry however many keys it has:
 *
 *     prefix "app/", delimiter "/"     app/a   app/b/1  app/b/2  …  app/b/999999   app/c
 *                                      key     group app/b/                        key
 *                                              └─ a new stream begins behind the group ─┘
 *
 * Keys come from RangeStream, since Range counts all keys up to the end of the range. Its first chunk has few keys and each
 * later one about twice as many. So a page costs little more than its entries, whatever lies below them.
 *
 * A search for names that contain a text has to go through all of them. It ends after so many bytes, with or without entries, and the
 * next page goes on from there. With a delimiter, groups then end at the first one behind the text.
 */
class ListPageReader implements StreamReader {
  /** The stream pauses after each chunk, for the next one may not be needed. */
  readonly highWaterBytes = 1;
  readonly requiresRights = true;
  readonly #services: Services;
  readonly #origin: CallOrigin;
  readonly #request: ListRequest;
  readonly #done: (failure: CallFailure | null, page: ListPage | null) => void;
  readonly #entries: ListEntry[] = [];
  readonly #end: Buffer;
  #nameBytes = 0;
  #searchedBytes = 0;
  #call: RunningCall | null = null;

  constructor(
    services: Services,
    origin: CallOrigin,
    request: ListRequest,
    done: (failure: CallFailure | null, page: ListPage | null) => void,
  ) {
    this.#services = services;
    this.#origin = origin;
    this.#request = request;
    this.#done = done;
    this.#end = prefixEnd(request.prefix);
  }

  /** Calls `done` once, perhaps at once, unless the page is abandoned. */
  read(): void {
    const { prefix, after } = this.#request;
    const group = after === null ? null : this.#groupOf(after);
    if (group !== null) this.#readAfter(group);
    else if (after !== null) this.#readFrom(keyAfter(after));
    else this.#readFrom(prefix.length === 0 ? keyAfter(prefix) : prefix);
  }

  abandon(): void {
    this.#call?.abandon();
  }

  received(message: Buffer): void {
    const { contains, limit, prefix } = this.#request;
    this.#searchedBytes += message.length;
    const mustStop = contains !== null && this.#searchedBytes >= SEARCHED_BYTES;
    // Most messages of a search have nothing for it, and finding that out takes no decoding.
    if (contains !== null && !mustStop && message.indexOf(contains) < 0) return;
    const { header, kvs } = RangeStreamResponse.decode(message).rangeResponse!;
    /** How many keys of this chunk belong to the last entry. */
    let inLast = 0;
    for (const kv of kvs) {
      const key = bufferOf(kv.key);
      if (contains !== null && key.indexOf(contains, prefix.length) < 0) {
        inLast = 0;
        continue;
      }
      const group = this.#groupOf(key);
      if (group !== null && this.#entries.at(-1)?.name.equals(group)) {
        inLast++;
        continue;
      }
      if (this.#entries.length === limit || this.#nameBytes >= PAGE_BYTES) {
        return this.#finish(this.#entries.at(-1)!.name);
      }
      this.#entries.push(group === null ? { name: key, kv } : { name: group, kv: null });
      this.#nameBytes += (group ?? key).length;
      inLast = 1;
    }
    const last = this.#entries.at(-1);
    const isLastChunk = header !== undefined;
    if (mustStop && !isLastChunk && kvs.length > 0) {
      const key = bufferOf(kvs.at(-1)!.key);
      return this.#finish(this.#groupOf(key) ?? key);
    }
    if (isLastChunk || last?.kv !== null || inLast * 2 < kvs.length) return;
    // Most of what was read belongs to one group, so its end may be far away.
    this.#call?.abandon();
    this.#readAfter(last.name);
  }

  ended(failure: CallFailure | null): void {
    if (failure === null) this.#finish(null);
    else this.#done(failure, null);
  }

  #readAfter(group: Buffer): void {
    const key = prefixEnd(group);
    // A group whose name ends with the highest byte may be the last that there can be.
    if (key.equals(this.#end)) this.#finish(null);
    else this.#readFrom(key);
  }

  #readFrom(key: Buffer): void {
    const { revision } = this.#request;
    // The caller has learnt the revision from this member, so no other has to be asked.
    const range = { key, rangeEnd: this.#end, revision, keysOnly: true, serializable: true };
    this.#call = this.#services.open(this.#origin, RANGE_STREAM, RangeRequest, [range], this);
  }

  #finish(next: Buffer | null): void {
    this.#call?.abandon();
    this.#done(null, { entries: this.#entries, next });
  }

  #groupOf(key: Buffer): Buffer | null {
    const { prefix, delimiter, contains } = this.#request;
    if (delimiter === null) return null;
    let from = prefix.length;
    if (contains !== null) {
      const found = key.indexOf(contains, from);
      if (found < 0) return null;
      from = found + contains.length;
    }
    const at = key.indexOf(delimiter, from);
    return at < 0 ? null : key.subarray(0, at + delimiter.length);
  }
}

/** Numbers of the fields `range_response` in RangeStreamResponse and `kvs` in RangeResponse. */
const RANGE_RESPONSE = 1;
const KVS = 2;

interface ValuesRange extends KeySpan {
  readonly revision: number;
}

/**
 * Answers GET /kv/PREFIX?list&values with the keys in this range and their values, as lines of JSON. However many there are, they are
 * sent as fast as the client reads, and all show the same revision. `headers` come besides those for the lines.
 *
 *     {"key":"app/config","value":"…","revision":17,"createRevision":3,"version":2}
 */
function sendValues(context: ViewContext, request: KeyRequest, range: ValuesRange, headers: HeaderFields): void {
  request.exchange.owner = new ValueLines(context, request, range, headers);
}

class ValueLines implements StreamReader, ExchangeOwner {
  /** One chunk in each turn of the loop. */
  readonly highWaterBytes = 1;
  readonly requiresRights = true;
  readonly #timers: Timers;
  readonly #request: KeyRequest;
  readonly #exchange: HttpExchange;
  readonly #headers: HeaderFields;
  readonly #batcher: ElementBatcher;
  readonly #call: RunningCall;
  #isBegun = false;

  constructor(
    { services, timers, turns }: ViewContext,
    request: KeyRequest,
    { key, rangeEnd, revision }: ValuesRange,
    headers: HeaderFields,
  ) {
    this.#timers = timers;
    this.#request = request;
    this.#exchange = request.exchange;
    this.#headers = { ...headers, ...JSON_LINES };
    this.#batcher = new ElementBatcher(turns, (kvs) => this.#send(kvs));
    const range = { key, rangeEnd, revision, serializable: true };
    this.#call = services.open(request, RANGE_STREAM, RangeRequest, [range], this);
  }

  received(message: Buffer): void {
    this.#begin();
    const [response] = splitRepeatedField(message, RANGE_RESPONSE).elements;
    this.#batcher.begin(this.#call, splitRepeatedField(response!, KVS).elements);
  }

  ended(failure: CallFailure | null): void {
    this.#batcher.stop();
    if (failure === null) {
      this.#begin();
      this.#exchange.end();
    } else if (this.#isBegun) abortWithError(this.#timers, this.#request, failure);
    else respondWithFailure(this.#request, failure);
  }

  drained(): void {
    this.#batcher.resume();
  }

  cancelled(): void {
    this.#batcher.stop();
    this.#call.abandon();
  }

  #send(kvs: readonly Buffer[]): boolean {
    let lines = "";
    for (const encoded of kvs) {
      const kv = KeyValue.decode(encoded);
      lines += `${JSON.stringify({ ...jsonKeyOf(kv.key), ...jsonVersionOf(kv) })}\n`;
    }
    return lines === "" || this.#exchange.send(lines);
  }

  #begin(): void {
    if (!this.#isBegun) this.#exchange.begin(200, this.#headers);
    this.#isBegun = true;
  }
}

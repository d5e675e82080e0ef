/**
 * GET of a key: its value as it was stored. What else there is to know of the key comes in headers:
 *
 *   etag             the revision of its last change, in quotes
 *   key-created      the revision that made it
 *   key-version      how many times it was written since
 *   key-lease        the lease that it ends with, in hexadecimal as etcdctl has it; missing if there is none
 *   store-revision   the store's revision when it was read: what happens after it is still to be seen
 */

import { isUtf8 } from "node:buffer";
import { RangeRequest, RangeResponse } from "@quorate/api/messages";
import type { HeaderFields, HttpExchange } from "@quorate/rpc";
import type { GatewayContext, UnaryMethod } from "../context.ts";
import { BOUND_PARAMETERS, boundedOrigin, isBounded } from "./bounded-staleness.ts";
import { respondWithFailure, respondWithProblem } from "./error-responses.ts";
import { type EntityTags, entityTag, revisionsOf, tagsIn } from "./etag-conditions.ts";
import type { KeyRequest } from "./key-request.ts";
import { isGiven, revisionOf } from "./query-parameters.ts";

/** What a GET may have. Only the first four get here; who misspells one of the others is told their names, too. */
export const VALUE_PARAMETERS: readonly string[] = [
  "revision",
  "serializable",
  ...BOUND_PARAMETERS,
  "list",
  "history",
  "watch",
  "wait",
];

export const RANGE: UnaryMethod<RangeRequest, RangeResponse> = {
  path: "/etcdserverpb.KV/Range",
  request: RangeRequest,
  response: RangeResponse,
};

type KeyValue = RangeResponse["kvs"][number];

/** Throws BadRequest. */
export function handleGet({ services }: GatewayContext, request: KeyRequest): void {
  const { exchange, key, parameters } = request;
  const revision = revisionOf(parameters) ?? 0;
  const serializable = isGiven(parameters, "serializable") || isBounded(request);
  const ifMatch = tagsIn(exchange, "If-Match");
  const ifNoneMatch = tagsIn(exchange, "If-None-Match");
  const call = services.unary(
    boundedOrigin(request, { minRevision: revision }),
    RANGE,
    { key, revision, serializable },
    (failure, response) => {
      if (failure !== null) return respondWithFailure(request, failure);
      const found = response!.kvs[0];
      const store = { "store-revision": String(response!.header!.revision) };
      if (found === undefined) return respondWithProblem(exchange, { ...missing(request), headers: store });
      const headers = { ...headersOf(found), ...store };
      if (ifMatch !== null && !includes(ifMatch, found, true)) {
        respondWithProblem(exchange, {
          status: 412,
          error: `the key's ETag is ${entityTag(found.modRevision)}`,
          headers,
        });
      } else if (ifNoneMatch !== null && includes(ifNoneMatch, found, false)) exchange.respond(304, headers, "");
      else respondWithValue(exchange, found, headers);
    },
  );
  exchange.owner = { cancelled: () => call.abandon() };
}

/** The headers that describe a key; its value has none. */
export function headersOf({
  modRevision,
  createRevision,
  version,
  lease,
}: Omit<KeyValue, "key" | "value">): HeaderFields {
  const headers = {
    etag: entityTag(modRevision),
    "key-created": String(createRevision),
    "key-version": String(version),
    "cache-control": "no-cache",
  };
  return lease === 0n ? headers : { ...headers, "key-lease": leaseText(lease) };
}

export function leaseText(lease: bigint): string {
  return BigInt.asUintN(64, lease).toString(16);
}

/** Answers with the value, or the part of it that is asked for, whatever the conditions in the request say. */
export function respondWithValue(
  exchange: HttpExchange,
  { value, modRevision }: Pick<KeyValue, "value" | "modRevision">,
  described: HeaderFields,
): void {
  const headers = { ...described, ...SANDBOXED, "content-type": contentTypeOf(value), "accept-ranges": "bytes" };
  const { request } = exchange;
  const unchanged = request.header("if-range") ?? entityTag(modRevision);
  const range =
    request.method === "GET" && unchanged === entityTag(modRevision)
      ? byteRangeOf(request.header("range"), value.length)
      : "whole";
  if (range === "whole") exchange.respond(200, headers, value);
  else if (range === "none") {
    const error = "the value has nothing in that range";
    const hint = `its length in bytes is ${value.length}`;
    respondWithProblem(exchange, { status: 416, error, hint, headers: { "content-range": `bytes */${value.length}` } });
  } else {
    const part = { "content-range": `bytes ${range.start}-${range.end - 1}/${value.length}` };
    exchange.respond(206, { ...headers, ...part }, value.subarray(range.start, range.end));
  }
}

function missing({ key, parameters }: KeyRequest): { status: 404; error: string; hint?: string } {
  const error = parameters.has("revision") ? "there was no such key at that revision" : "there is no such key";
  return key.at(-1) === SLASH ? { status: 404, error, hint: "?list shows the keys below it" } : { status: 404, error };
}

const SLASH = 0x2f;

function includes(tags: EntityTags, { modRevision }: KeyValue, isStrict: boolean): boolean {
  return tags === "*" || revisionsOf(tags, isStrict).includes(modRevision);
}

/** Bytes from `start` on, without the one at `end`. */
interface ByteRange {
  readonly start: number;
  readonly end: number;
}

/**
 * Reads the header Range (RFC 9110, section 14): which part of a value a client wants.
 *
 *   bytes=0-99   the first hundred      bytes=100-   all from there on      bytes=-100   the last hundred
 *
 * A server may answer any such request with the whole value, and does so here for several parts at once, other units and
 * whatever cannot be read: "whole". "none" means that there is no such part.
 */
export function byteRangeOf(header: string | undefined, sizeBytes: number): ByteRange | "whole" | "none" {
  const match = /^bytes=\s*(\d*)-(\d*)\s*$/i.exec(header ?? "");
  const [, first = "", last = ""] = match ?? [];
  if (first === "" && last === "") return "whole";
  if (first === "") {
    if (Number(last) === 0) return "none";
    return sizeBytes === 0 ? "whole" : { start: Math.max(sizeBytes - Number(last), 0), end: sizeBytes };
  }
  const start = Number(first);
  if (last !== "" && Number(last) < start) return "whole";
  if (start >= sizeBytes) return "none";
  return { start, end: last === "" ? sizeBytes : Math.min(Number(last) + 1, sizeBytes) };
}

/** Parsing this much takes about a millisecond. */
const PARSED_BYTES_MAX = 256 * 1024;
const SEARCHED_BYTES = 4096;
/** One character per byte. */
const BEGINNINGS: readonly (readonly [string, string])[] = [
  ["\x89PNG\r\n\x1a\n", "image/png"],
  ["\xff\xd8\xff", "image/jpeg"],
  ["GIF87a", "image/gif"],
  ["GIF89a", "image/gif"],
  ["\x1f\x8b\x08", "application/gzip"],
  ["PK\x03\x04", "application/zip"],
];

/** Sent with every value. A page of another origin cannot embed it, either. */
const SANDBOXED: HeaderFields = {
  "x-content-type-options": "nosniff",
  "content-security-policy": "default-src 'none'; style-src 'unsafe-inline'; sandbox",
  "cross-origin-resource-policy": "same-origin",
};

/**
 * Tells from a value what it is, because its type is not stored. Whatever a browser could run is called plain text: HTML, scripts,
 * SVG. So opening a value shows it, and never runs it in the name of the console, which has the same origin. `nosniff` keeps a
 * browser from guessing otherwise, and SANDBOXED from trusting the page if it does.
 *
 *   PNG, JPEG, GIF, WebP, gzip, ZIP   by their first bytes
 *   JSON objects and arrays           if they can be parsed; above 256 KiB that would take too long, and they are text
 *   text                              UTF-8 without control characters at its beginning
 *   anything else                     application/octet-stream, which a browser saves
 */
export function contentTypeOf(value: Uint8Array): string {
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.length);
  const beginning = bytes.toString("latin1", 0, SEARCHED_BYTES);
  for (const [prefix, type] of BEGINNINGS) if (beginning.startsWith(prefix)) return type;
  if (beginning.startsWith("RIFF") && beginning.startsWith("WEBP", 8)) return "image/webp";
  if (bytes.subarray(0, SEARCHED_BYTES).some(isControl) || !isUtf8(bytes)) return "application/octet-stream";
  return isJson(bytes, beginning) ? "application/json" : "text/plain; charset=utf-8";
}

/** Whether texts have no such byte. They may have tabs, line ends, form feeds, and escapes for colours. */
function isControl(byte: number): boolean {
  return byte < 0x20 && (byte < 0x09 || byte > 0x0d) && byte !== 0x1b;
}

function isJson(bytes: Buffer, beginning: string): boolean {
  if (!/^\s*[[{]/.test(beginning) || bytes.length > PARSED_BYTES_MAX) return false;
  try {
    JSON.parse(bytes.toString());
    return true;
  } catch {
    return false;
  }
}

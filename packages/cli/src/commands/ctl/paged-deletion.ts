/**
 * Decodes and prints the response to `del` page by page. With --prev-kv the response holds all deleted keys. Decoding
 * those at once would take their memory a second time, and several times for short keys.
 */
import { type DeleteRangeRequest, DeleteRangeResponse, type KeyValue } from "@quorate/api/messages";
import { type Method, methods } from "@quorate/client/cluster";
import { Reader } from "@quorate/protobuf";
import type { Printer } from "../../command/result-printer.ts";
import { batchesOf, jsonPieces, simpleLines } from "./paged-range.ts";

/** The keys of `pages` follow those of `prevKvs`. */
export interface PagedDeletion extends DeleteRangeResponse {
  /** Each is a part of the encoded response, which is itself a DeleteRangeResponse. */
  readonly pages?: readonly Uint8Array[];
}

/** The protobuf tag of `DeleteRangeResponse.prev_kvs`. */
const PREV_KVS_TAG = 0x1a;
const PAGE_BYTES = 64 * 1024;

/** DeleteRange, whose response is a {@link PagedDeletion}. */
export const PAGED_DELETE_RANGE: Method<DeleteRangeRequest, DeleteRangeResponse> = {
  ...methods.deleteRange,
  decode: splitIntoPages,
};

/** Decodes all fields but the keys. The pages share the memory of `bytes`. Throws MalformedMessage. */
export function splitIntoPages(bytes: Uint8Array): PagedDeletion {
  const reader = new Reader();
  reader.reset(bytes, 0, bytes.length);

  const otherFields: Uint8Array[] = [];
  const pages: Uint8Array[] = [];
  let pageStart = 0;
  while (reader.position < bytes.length) {
    const fieldStart = reader.position;
    const tag = reader.tag();
    reader.skip(tag);
    const fieldEnd = reader.position;
    if (tag !== PREV_KVS_TAG) otherFields.push(bytes.subarray(fieldStart, fieldEnd));

    const endsPage = fieldEnd - pageStart >= PAGE_BYTES || fieldEnd === bytes.length;
    if (!endsPage) continue;

    pages.push(bytes.subarray(pageStart, fieldEnd));
    pageStart = fieldEnd;
  }

  return { ...DeleteRangeResponse.decode(Buffer.concat(otherFields)), pages };
}

/** Yields in pieces what the printer makes of the response, in the formats simple, fields, json and protobuf. */
export function* deletePiecesOf(response: PagedDeletion, printer: Printer): Generator<string | Uint8Array> {
  const { header, deleted } = response;
  const batches = batchesIn(response);

  if (printer.format === "json") {
    yield* jsonPieces(DeleteRangeResponse, (prevKvs) => ({ header, deleted, prevKvs }), batches);
  } else if (printer.format === "protobuf") {
    yield DeleteRangeResponse.encode({ header, deleted });
    for (const prevKvs of batches) yield DeleteRangeResponse.encode({ prevKvs });
  } else if (printer.format === "fields") {
    yield `${printer.headerFields(header)}"Deleted" : ${deleted}\n`;
    for (const kvs of batches) yield kvs.map((kv) => printer.keyValueFields("Prev", kv)).join("");
  } else {
    yield `${deleted}\n`;
    for (const kvs of batches) yield simpleLines(kvs, printer);
  }
}

function* batchesIn({ prevKvs, pages = [] }: PagedDeletion): Generator<readonly KeyValue[]> {
  yield* batchesOf(prevKvs);
  for (const page of pages) yield* batchesOf(DeleteRangeResponse.decode(page).prevKvs);
}

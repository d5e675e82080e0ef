/**
 * Reads and prints the result of `get` page by page. Decoded and formatted at once, short keys take over ten times their
 * size in memory. All pages are read before the first is printed, so that a failed read leaves no partial output.
 */

import { keyAfter } from "@quorate/api";
import { type Init, KeyValue, type MessageType, type RangeRequest, RangeResponse } from "@quorate/api/messages";
import { type Cluster, methods } from "@quorate/client/cluster";
import { RangeReader } from "@quorate/client/range-reader";
import { checkMemory } from "@quorate/host/system/memory-check";
import { messageJson } from "../../command/go-formatting.ts";
import { fieldLines, type Printer } from "../../command/result-printer.ts";

/** `kvs` has only the first keys. */
export interface PagedRange extends RangeResponse {
  /** Each is an encoded RangeResponse with nothing but keys. */
  readonly laterPages?: readonly Uint8Array[];
}

/** Even with the largest values, this many fit into a small container. */
const FIRST_PAGE_KEYS = 8;
const PRINTED_KEYS_MAX = 200;
const PRINTED_BYTES_MAX = 256 * 1024;

/** True if the request asks for all keys of a range, in their natural order. */
export function isWholeRange(request: Init<RangeRequest>): boolean {
  const { rangeEnd = [], limit, countOnly, sortOrder, sortTarget } = request;
  const filters = [
    request.minCreateRevision,
    request.maxCreateRevision,
    request.minModRevision,
    request.maxModRevision,
  ];
  const options = [limit, countOnly, sortOrder, sortTarget, ...filters];
  return rangeEnd.length > 0 && !options.some(Boolean);
}

/** Reads a request for which {@link isWholeRange} holds, at one revision. Rejects with StoreError. */
export async function readInPages(cluster: Cluster, request: Init<RangeRequest>): Promise<PagedRange> {
  const first = await firstPageOf(cluster, request);

  const laterPages: Uint8Array[] = [];
  for await (const kvs of pagesAfter(cluster, request, first)) {
    checkMemory();
    laterPages.push(encodePage(kvs));
  }
  return { ...first, more: false, laterPages };
}

export function firstPageOf(cluster: Cluster, request: Init<RangeRequest>): Promise<RangeResponse> {
  const limits = { isSerializable: request.serializable ?? false };
  return cluster.call(methods.range, { ...request, limit: FIRST_PAGE_KEYS }, limits);
}

/** Yields the rest of the range, at the revision of its first page. */
export async function* pagesAfter(
  cluster: Cluster,
  request: Init<RangeRequest>,
  first: RangeResponse,
): AsyncGenerator<readonly KeyValue[]> {
  if (!first.more) return;

  const { serializable = false, keysOnly = false } = request;
  const rest = { key: keyAfter(first.kvs.at(-1)!.key), rangeEnd: request.rangeEnd! };
  const revision = request.revision || first.header!.revision;
  const reader = new RangeReader(cluster, rest, { revision, keysOnly, serializable, streamsFromStart: true });
  try {
    while (!reader.isAtEnd) yield await reader.next();
  } finally {
    reader.close();
  }
}

export function encodePage(kvs: readonly KeyValue[]): Uint8Array {
  // The copy has none of the encoder's spare capacity.
  return Buffer.from(RangeResponse.encode({ kvs }));
}

/** Yields all keys in small batches, none of which is empty. */
export function* batchesIn(range: PagedRange): Generator<readonly KeyValue[]> {
  for (const page of [range, ...(range.laterPages ?? [])]) {
    const { kvs } = page instanceof Uint8Array ? RangeResponse.decode(page) : page;

    for (const batch of batchesOf(kvs)) {
      checkMemory();
      yield batch;
    }
  }
}

/** Yields the keys in batches that are small enough to be formatted at once. */
export function* batchesOf(kvs: readonly KeyValue[]): Generator<readonly KeyValue[]> {
  let batch: KeyValue[] = [];
  let sizeBytes = 0;
  for (const kv of kvs) {
    batch.push(kv);
    sizeBytes += kv.key.length + kv.value.length;
    const isFull = batch.length === PRINTED_KEYS_MAX || sizeBytes >= PRINTED_BYTES_MAX;
    if (!isFull) continue;

    yield batch;
    batch = [];
    sizeBytes = 0;
  }
  if (batch.length > 0) yield batch;
}

/** Yields in pieces what the printer makes of a whole response, in the formats simple, fields, json and protobuf. */
export function* piecesOf(
  { header, more, count }: RangeResponse,
  batches: Iterable<readonly KeyValue[]>,
  printer: Printer,
): Generator<string | Uint8Array> {
  if (printer.format === "json") {
    yield* jsonPieces(RangeResponse, (kvs) => ({ header, kvs, more, count }), batches);
  } else if (printer.format === "protobuf") {
    yield RangeResponse.encode({ header });
    for (const kvs of batches) yield RangeResponse.encode({ kvs });
    yield RangeResponse.encode({ more, count });
  } else if (printer.format === "fields") {
    yield printer.headerFields(header);
    for (const kvs of batches) yield kvs.map((kv) => printer.keyValueFields("", kv)).join("");
    yield fieldLines({ More: more, Count: count });
  } else {
    for (const kvs of batches) yield simpleLines(kvs, printer);
  }
}

export function simpleLines(kvs: readonly KeyValue[], printer: Printer): Uint8Array {
  const chunks = kvs.flatMap((kv) => printer.keyValue(kv));
  return Buffer.concat(chunks.map((chunk) => Buffer.from(chunk)));
}

/** Yields in pieces the JSON of the message that `messageWith` builds around a list of keys. */
export function* jsonPieces<Message extends object>(
  type: MessageType<Message>,
  messageWith: (kvs: KeyValue[]) => Message,
  batches: Iterable<readonly KeyValue[]>,
): Generator<string> {
  // An empty key marks the place of the list.
  const [opening, closing] = messageJson(type, messageWith([KeyValue.zero()])).split("[{}]");

  let hasKeys = false;
  for (const kvs of batches) {
    const lead = hasKeys ? "," : `${opening}[`;
    yield lead + kvs.map((kv) => messageJson(KeyValue, kv)).join(",");
    hasKeys = true;
  }
  yield hasKeys ? `]${closing}\n` : `${messageJson(type, messageWith([]))}\n`;
}

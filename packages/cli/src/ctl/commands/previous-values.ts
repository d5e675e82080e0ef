/**
 * `del --prev-kv` of a range, in a member's container. The deleted keys arrive in one response, when it is too late to
 * stop, and are lost if the command is killed. So it reads them beforehand to learn whether they fit.
 */
import { type DeleteRangeRequest, DeleteRangeResponse, type Init, type KeyValue } from "@quorate/api/messages";
import type { Cluster } from "@quorate/client/cluster";
import type { Printer } from "../../command-line/result-printer.ts";
import type { MemoryWatch } from "../../memory/memory-watch.ts";
import { batchesOf, firstPageOf, jsonPieces, pagesAfter, simpleLines } from "./paged-range.ts";

/** The response, and the garbage between two early collections: the chunks read, and the buffers that it has outgrown. */
const RESPONSE_COPIES = 2;
/** The size of a decoded KeyValue, without the bytes of its key and value. */
const DECODED_KEY_BYTES = 500;

/** Exits the process if the keys of the range would not fit into the memory. Rejects with StoreError. */
export async function requireMemoryForKeys(
  cluster: Cluster,
  { key, rangeEnd }: Init<DeleteRangeRequest>,
  memory: MemoryWatch,
): Promise<void> {
  const range = { key, rangeEnd };
  const first = await firstPageOf(cluster, range);
  let neededBytes = memoryBytesOf(first.kvs);
  await memory.require(neededBytes);

  for await (const kvs of pagesAfter(cluster, range, first)) {
    neededBytes += memoryBytesOf(kvs);
    await memory.require(neededBytes);
  }
}

function memoryBytesOf(kvs: readonly KeyValue[]): number {
  let sizeBytes = 0;
  for (const { key, value } of kvs) sizeBytes += RESPONSE_COPIES * (key.length + value.length) + DECODED_KEY_BYTES;
  return sizeBytes;
}

/** Yields in pieces what the printer makes of the response, in the formats simple, fields, json and protobuf. */
export function* deletePiecesOf(response: DeleteRangeResponse, printer: Printer): Generator<string | Uint8Array> {
  const { header, deleted } = response;
  const batches = batchesOf(response.prevKvs);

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

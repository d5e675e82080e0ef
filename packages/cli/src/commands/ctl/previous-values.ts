/**
 * `del --prev-kv` of a range, in a member's container. The deleted keys arrive in one response, when it is too late to
 * stop, and are lost if the command is killed. So it reads them beforehand to learn whether they fit.
 */
import type { DeleteRangeRequest, Init, KeyValue } from "@quorate/api/messages";
import type { Cluster } from "@quorate/client/cluster";
import type { MemoryWatch } from "../../memory/memory-watch.ts";
import { firstPageOf, pagesAfter } from "./paged-range.ts";

/** The response, and the garbage between two early collections: the chunks read, and the buffers that it has outgrown. */
const RESPONSE_COPIES = 2;
/** Covers the other fields of a KeyValue, and what the member takes to delete and send it. */
const KEY_OVERHEAD_BYTES = 500;

/** Exits the process if the keys of the range would not fit into the memory. Rejects with StoreError. */
export async function requireMemoryForKeys(
  cluster: Cluster,
  { key, rangeEnd }: Init<DeleteRangeRequest>,
  memory: MemoryWatch,
): Promise<void> {
  const range = { key, rangeEnd };
  const first = await firstPageOf(cluster, range);
  let neededBytes = memoryBytesOf(first.kvs);
  memory.require(neededBytes);

  for await (const kvs of pagesAfter(cluster, range, first)) {
    neededBytes += memoryBytesOf(kvs);
    memory.require(neededBytes);
  }
}

function memoryBytesOf(kvs: readonly KeyValue[]): number {
  let sizeBytes = 0;
  for (const { key, value } of kvs) sizeBytes += RESPONSE_COPIES * (key.length + value.length) + KEY_OVERHEAD_BYTES;
  return sizeBytes;
}

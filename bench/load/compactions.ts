/**
 * Periodic compactions like Kubernetes', but more frequent: each compacts up to the store's revision at the time of the
 * previous one.
 */
import { RangeResponse } from "@quorate/api/messages";
import { sleep } from "./closed-loop.ts";
import { callOnce } from "./connection.ts";
import { compactionCall, rangeCall } from "./requests.ts";
import type { MeasuredServer } from "./servers.ts";

/**
 * Compacts every `everyMs`, or as soon as the previous compaction has finished, until `endMs` on the
 * `performance.now()` clock. Resolves when the last one has finished. Throws if one fails.
 */
export async function compactRepeatedly(server: MeasuredServer, everyMs: number, endMs: number): Promise<void> {
  let revision = await revisionOf(server);
  for (let dueMs = performance.now() + everyMs; Math.max(dueMs, performance.now()) < endMs;) {
    await sleep(Math.max(0, dueMs - performance.now()));
    dueMs = performance.now() + everyMs;
    const next = await revisionOf(server);
    // The same revision cannot be compacted twice.
    if (next === revision) continue;
    await callOnce(server.port, compactionCall(revision), { isTls: server.isTls });
    revision = next;
  }
}

/** Returns the store's revision, with a long timeout for a busy member. */
export async function revisionOf({ port, isTls }: MeasuredServer): Promise<number> {
  return RangeResponse.decode(await callOnce(port, rangeCall(Buffer.from("bench/none"), true), { isTls })).header!
    .revision;
}

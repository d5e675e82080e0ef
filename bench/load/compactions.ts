/** Compactions as Kubernetes asks for them, only more often: each one up to the revision that the store had at the one before. */
import { RangeResponse } from "@quorate/api/messages";
import { sleep } from "./closed-loop.ts";
import { callOnce } from "./connection.ts";
import { compactionCall, rangeCall } from "./requests.ts";
import type { MeasuredServer } from "./servers.ts";

/**
 * Asks for one every `everyMs`, or when the one before is done, until `endMs` on the clock of `performance.now()`. Resolves when the last is
 * done. Throws if one fails.
 */
export async function compactRepeatedly(server: MeasuredServer, everyMs: number, endMs: number): Promise<void> {
  let revision = await revisionOf(server);
  for (let dueMs = performance.now() + everyMs; Math.max(dueMs, performance.now()) < endMs; ) {
    await sleep(Math.max(0, dueMs - performance.now()));
    dueMs = performance.now() + everyMs;
    const next = await revisionOf(server);
    // The same revision cannot be compacted twice.
    if (next === revision) continue;
    await callOnce(server.port, compactionCall(revision), { isTls: server.isTls });
    revision = next;
  }
}

/** The store's revision, however long a busy member takes to tell it. */
export async function revisionOf({ port, isTls }: MeasuredServer): Promise<number> {
  return RangeResponse.decode(await callOnce(port, rangeCall(Buffer.from("bench/none"), true), { isTls })).header!
    .revision;
}

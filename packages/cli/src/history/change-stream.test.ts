import assert from "node:assert/strict";
import { test } from "node:test";
import { type Init, type WatchRequest, WatchResponse } from "@quorate/api/messages";
import { CompactedError } from "@quorate/client";
import type { StreamHandler } from "@quorate/client/cluster";
import { changesOf } from "./change-stream.ts";
import type { HistoryReader } from "./history-reader.ts";

/**
 * Each stream sends its scripted responses and then fails. Resolves with the keys, and with each stream's start
 * revision.
 */
async function read(...scripts: Init<WatchResponse>[][]): Promise<[string, number[]]> {
  const starts: number[] = [];
  const stream = (_method: unknown, handler: StreamHandler) => ({
    send({ createRequest }: WatchRequest) {
      for (const response of [{ created: true }, ...(scripts[starts.push(createRequest!.startRevision) - 1] ?? [])]) {
        const bytes = WatchResponse.encode({ header: { revision: 9 }, ...response });
        handler.message(bytes, 0, bytes.length);
      }
      handler.ended(null);
    },
    pause() {},
    cancel() {},
  });
  const reader = { cluster: { stream }, range: {}, header: async () => {} } as unknown as HistoryReader;
  let keys = "";
  for await (const changes of changesOf(reader, { firstRevision: 2, lastRevision: 5 })) {
    keys += Buffer.concat(changes.map(({ key }) => key));
  }
  return [keys, starts];
}

/** Builds a watch response. "a2" means a change to the key a at revision 2. */
function events(...changes: string[]): Init<WatchResponse> {
  return {
    events: changes.map((change) => ({ kv: { key: Buffer.from(change[0]!), modRevision: Number(change[1]) } })),
  };
}

test("each change is delivered exactly once if a stream fails in the middle of a revision", async () => {
  const scripts = [[events("a2", "b3", "c3")], [events("b3")], [events("b3"), events("c3", "d3"), events("e5", "f6")]];
  assert.deepEqual(await read(...scripts), ["abcde", [2, 3, 3]]);
});

test("a progress notification ends the stream only if it has reached the last revision", async () => {
  assert.deepEqual(await read([{ header: { revision: 4 } }, events("a5"), {}]), ["a", [2]]);
});

test("a compaction, or repeated streams without progress, fail instead of ending normally", async () => {
  await assert.rejects(read([events("a2"), { canceled: true, compactRevision: 4 }]), CompactedError);
  await assert.rejects(read(), /the watch of the history fails/);
});

test("a response that is decoded in parts delivers each change once, also when it is sent again", async () => {
  const keys = [..."abcdefg".repeat(500)];
  const changes = keys.map((key) => `${key}3`);
  const scripts = [[events(...changes.slice(0, 2000))], [events(...changes), {}]];
  assert.deepEqual(await read(...scripts), [keys.join(""), [2, 3]]);
});

/**
 * Compares overlapping, paginated lists with a model, beside writes and compactions. The lists are large enough to
 * share records (RecordRing) and to reuse counts (PageCounts), unlike those of the simulator's random runs.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ERRORS } from "@quorate/api";
import { CompactionRequest, RangeRequest, RangeResponse, RangeStreamResponse, TxnRequest } from "@quorate/api/messages";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { SimulatedMember } from "../testing/simulated-member.ts";

const KEYS = 500;
const keyOf = (i: number): Buffer => Buffer.from(`k${1000 + i}`);

test("concurrent lists return the records and counts of their revisions", async () => {
  const random = new SeededRandom(1);
  const pick = <T>(...choices: T[]): T => choices[random.below(choices.length)]!;
  const recordMemory = { chunkBytes: 65_536, cacheBytes: 2 ** 18 };
  const simulated = await SimulatedMember.serving({ recordMemory });
  const { state, sharedRecords } = simulated.member;
  /** The model: the records at each revision, by the number of their key. */
  const history: ({ key: Buffer; value: Buffer; modRevision: number } | undefined)[][] = [[], []];
  let compactRevision = 1;
  let pageCount = 0;

  /** Puts `count` neighboring keys and deletes the next one, in one revision. */
  function write(first: number, count: number): void {
    const records = history.at(-1)!.slice();
    const puts = Array.from({ length: count }, (_, i) => {
      const key = keyOf(first + i);
      const value = Buffer.alloc(1000 + random.below(3000), `${key}/${history.length} `);
      records[first + i] = { key, value, modRevision: history.length };
      return { requestPut: { key, value } };
    });
    records[first + count] = undefined;
    history.push(records);
    const success = [...puts, { requestDeleteRange: { key: keyOf(first + count) } }];
    simulated.send("/etcdserverpb.KV/Txn", TxnRequest, { success });
  }

  /** Reads one list slowly, and checks each page. */
  function* list(): Generator<void> {
    const revision = Math.max(compactRevision, state.store.revision - random.below(4));
    const [method, limit, end] = [pick("Range", "RangeStream"), pick(0, 30, 30, 120), pick(KEYS - 100, KEYS)];
    const expected = history[revision]!.slice(0, end).filter((each) => each !== undefined);
    for (let key = keyOf(0); expected.length > 0; pageCount++) {
      const request = { key, rangeEnd: keyOf(end), limit, revision };
      const call = simulated.send(`/etcdserverpb.KV/${method}`, RangeRequest, request);
      call.isReading = false;
      while (call.status === null || (call.status.code === 0 && call.messages.length === 0)) {
        yield;
        assert.equal(call.wasReset, false);
        call.pull(1 + random.below(4));
        call.take();
      }
      if (revision < compactRevision && call.status.message === ERRORS.Compacted.message) return;
      assert.deepEqual(call.status, { code: 0, message: "" });
      const parts = call.messages.map((each) =>
        method === "Range" ? RangeResponse.decode(each) : RangeStreamResponse.decode(each).rangeResponse!,
      );
      const kvs = parts.flatMap((each) => each.kvs);
      assert.equal(parts.at(-1)!.count, expected.length);
      const page = expected.splice(0, limit || KEYS);
      assert.deepEqual([kvs.length, parts.at(-1)!.more], [page.length, expected.length > 0]);
      for (const [i, record] of page.entries()) {
        assert.ok(record.key.equals(kvs[i]!.key) && record.value.equals(kvs[i]!.value), "a record matches the model");
        assert.equal(kvs[i]!.modRevision, record.modRevision);
      }
      key = Buffer.from(`${page.at(-1)!.key}\0`);
    }
  }

  for (let i = 0; i < KEYS; i += 100) write(i, 100);
  simulated.advance(2000);
  const lists = Array.from({ length: 6 }, list);
  for (let step = 0; step < sweep({ quick: 1000, thorough: 2000 }); step++) {
    if (random.below(25) === 0) write(random.below(KEYS - 3), 1 + random.below(3));
    if (random.below(300) === 0) {
      compactRevision = Math.max(compactRevision, state.store.revision - random.below(8));
      simulated.send("/etcdserverpb.KV/Compact", CompactionRequest, { revision: compactRevision });
    }
    simulated.runOneEvent(random.below(4));
    const i = random.below(lists.length);
    if (lists[i]!.next().done) lists[i] = list();
  }
  assert.ok(state.store.counts.compactedRecords > 0, "compactions removed records");
  assert.ok(pageCount > 100, "many pages were checked");
  assert.ok(sharedRecords.of(state.store)!.foundBytes > 2 ** 20, "the lists shared records");
});

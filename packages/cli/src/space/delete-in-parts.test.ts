import assert from "node:assert/strict";
import { test } from "node:test";
import { keyAfter } from "@quorate/api";
import { methods } from "@quorate/client/cluster";
import { DELETE_TOO_LARGE, SMALL_DELETE_BYTES } from "@quorate/health";
import type { Session } from "../session/session.ts";
import { deleteInParts } from "./delete-in-parts.ts";

const LONGEST_NAME = 1_572_842;

/**
 * Deletes `keys`, which ascend, from a stand-in for a member. It refuses range deletes until it has been compacted
 * `neededCompactions` times. Returns the counts at which it was compacted.
 */
async function compactionsFor(keys: Buffer[], neededCompactions = 0): Promise<number[]> {
  let first = 0;
  let revision = 1;
  const call = async (method: unknown, request: { key: Buffer; rangeEnd?: Buffer; limit: number }) => {
    const { key, rangeEnd = keyAfter(key), limit } = request;
    assert.ok(key.compare(keys[first]!) <= 0, "no key is skipped");
    assert.ok(key.length + (request.rangeEnd?.length ?? 0) <= LONGEST_NAME, "the request is not too large");
    if (method === methods.range) {
      const kvs = keys.slice(first, first + limit).map((key) => ({ key }));
      return { kvs, more: first + limit < keys.length, header: { revision } };
    }
    if (request.rangeEnd !== undefined && compactions.length < neededCompactions) throw new Error(DELETE_TOO_LARGE);
    const from = first;
    let costBytes = 0;
    while (first < keys.length && keys[first]!.compare(rangeEnd) < 0) costBytes += keys[first++]!.length + 75;
    assert.ok(costBytes <= SMALL_DELETE_BYTES, `a part of ${costBytes} bytes`);
    return { deleted: first - from, header: { revision: ++revision } };
  };
  const session = { call, values: { isSet: () => false } } as unknown as Session;
  const compactions: number[] = [];
  const range = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
  const result = await deleteInParts(session, range, async (deleted) => {
    assert.deepEqual(deleted, { keyCount: first, revision });
    compactions.push(first);
  });
  assert.deepEqual(result, { keyCount: keys.length, revision });
  return compactions;
}

const keysOf = (count: number, lengthOf: (at: number) => number): Buffer[] =>
  Array.from({ length: count }, (_, at) => Buffer.from(`k${1e6 + at}`.padEnd(lengthOf(at), ".")));

test("every part is a small delete, also where long names follow short ones", async () => {
  assert.deepEqual(await compactionsFor(keysOf(35_020, (at) => (at < 35_000 ? 104 : LONGEST_NAME))), []);
});

test("the tombstones are compacted after 40,000 keys, and then whenever the count has doubled", async () => {
  assert.deepEqual(await compactionsFor(keysOf(500_000, () => 8)), [40_095, 84_095, 172_095, 348_095]);
});

test("a part that is refused for memory is sent once more, after a compaction", async () => {
  const keys = keysOf(100, () => 8);
  assert.deepEqual(await compactionsFor(keys, 1), [1]);
  await assert.rejects(compactionsFor(keys, 2), { message: DELETE_TOO_LARGE });
});

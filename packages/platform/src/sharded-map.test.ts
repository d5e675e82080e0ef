import assert from "node:assert/strict";
import { test } from "node:test";
import { SHARDING_THRESHOLD, ShardedMap } from "./sharded-map.ts";

const COUNT = SHARDING_THRESHOLD + 1000;

for (const [how, keyOf] of [
  ["numbers counted up", (i: number) => BigInt(i + 1)],
  ["numbers below zero", (i: number) => -BigInt(i + 1)],
  ["numbers with low bits of zero", (i: number) => BigInt(i + 1) << 20n],
  ["numbers with high bits alone", (i: number) => BigInt(i + 1) << 44n],
  ["texts counted up", (i: number) => `/registry/pods/${i}`],
] as const) {
  test(`very many entries, ${how}, are found, and no shard grows large enough for a slow rehash`, () => {
    const map = new ShardedMap<bigint | string, number>();
    for (let i = 0; i < COUNT; i++) map.set(keyOf(i), i);
    for (let i = 0; i < COUNT; i++) map.set(keyOf(i), i + 1);
    assert.equal(map.size, COUNT);
    assert.ok(map.largestShardSize < COUNT / 64, `${map.largestShardSize} in one map`);
    for (let i = 0; i < COUNT; i += 97) assert.equal(map.get(keyOf(i)), i + 1);
    assert.equal(map.has(keyOf(COUNT)), false);
    let seen = 0;
    for (const value of map.values()) {
      assert.equal(map.delete(keyOf(value - 1)), true);
      assert.equal(map.delete(keyOf(value - 1)), false);
      seen++;
    }
    assert.deepEqual([seen, map.size], [COUNT, 0]);
  });
}

test("the shards of a very large map do not rehash at the same time", () => {
  const map = new ShardedMap<bigint, null>();
  const fullest = 512;
  for (let i = 1; map.largestShardSize < fullest; i++) for (let j = 0; j < 64; j++) map.set(BigInt(64 * i + j), null);
  assert.ok(map.size < 0.95 * 256 * fullest, `${map.size} entries`);
});

test("an iteration that spans the sharding still sees all original entries", () => {
  const map = new ShardedMap<bigint, number>();
  for (let i = 1; i < SHARDING_THRESHOLD; i++) map.set(BigInt(i), i);
  const seen = new Set<number>();
  for (const value of map.values()) {
    if (seen.size === 10) map.set(BigInt(SHARDING_THRESHOLD), SHARDING_THRESHOLD);
    seen.add(value);
  }
  for (let i = 1; i < SHARDING_THRESHOLD; i++) assert.ok(seen.has(i));
});

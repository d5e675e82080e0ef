import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { scannedHashes } from "./scanned-hash.ts";
import { TestStore } from "./testing/harness.ts";

test("a scan finds the store's own hash, during and after compactions, and whatever is written later", () => {
  const seen = new Set<string>();

  for (let seed = 1; seed <= 40; seed++) {
    const random = new SeededRandom(seed);
    const it = new TestStore();

    for (let step = 0; step < 60; step++) {
      const choice = random.below(20);
      if (choice < 12) it.put(`k${random.below(12)}`, String(step));
      else if (choice < 15) it.delete(`k${random.below(12)}`);
      else if (choice < 16) it.delete("k", "l");
      else if (choice < 18) it.store.compactionStep(1 + random.below(5));
      else if (it.store.revision - 3 > Math.max(0, it.store.compactRevision)) it.store.compact(it.store.revision - 3);

      const expected = it.hashKv();
      if (random.below(4) === 0) it.put(`k${random.below(12)}`, "after the hash");
      it.flush();

      const [withKeys, withoutKeys] = scannedHashes(it.storage, expected.revision, seed);
      const hasKeys = Array.from({ length: 12 }, (_, i) => it.get(`k${i}`, expected.revision)).some(Boolean);
      assert.deepEqual(hasKeys ? withKeys : withoutKeys, expected, `seed ${seed}, step ${step}`);
      if (withKeys.hash !== withoutKeys.hash) seen.add(hasKeys ? "with keys" : "without keys");
    }
  }
  assert.equal(seen.size, 2);
});

test("a database that lacks a record, or has another value, has neither hash", () => {
  const storeWith = (values: readonly string[]): TestStore => {
    const it = new TestStore();
    for (const [i, value] of values.entries()) it.put(`k${i}`, value);
    it.store.compact(3);
    it.compactAll();
    it.flush();
    return it;
  };
  const expected = storeWith(["a", "b", "c"]).hashKv();

  for (const values of [
    ["x", "b", "c"],
    ["a", "b", "x"],
    ["a", "b"],
  ]) {
    const hashes = scannedHashes(storeWith(values).storage, expected.revision, 1);
    assert.ok(
      hashes.every(({ hash }) => hash !== expected.hash),
      values.join(),
    );
  }
});

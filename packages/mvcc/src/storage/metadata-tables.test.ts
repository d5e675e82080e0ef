import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { SectionWriter, Tables } from "./metadata-tables.ts";

const hexOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");

test("after any commits and rewrites, a table has each key's newest value, in key order", () => {
  for (let seed = 1; seed <= 30; seed++) {
    const random = new SeededRandom(seed);
    const someBytes = (length: number): Buffer => Buffer.from(Array.from({ length }, () => 85 * random.below(4)));
    const model = new Map<string, string>();
    let tables = new Tables();
    for (let commit = 0; commit < 30; commit++) {
      const section = new SectionWriter();
      for (let rows = random.below(12); rows > 0; rows--) {
        const key = someBytes(1 + random.below(3));
        const value = random.below(3) === 0 ? null : someBytes([0, 3, 200][random.below(3)]!);
        section.add("lease", key, value);
        if (value === null) model.delete(hexOf(key));
        else model.set(hexOf(key), hexOf(value));
      }
      tables.apply(section.finish());
      if (random.below(8) === 0) tables = new Tables(tables.toSection());
      const scanned: string[][] = [];
      tables.scan("lease", (key, value) => scanned.push([hexOf(key), hexOf(value)]));
      const sorted = [...model].sort(([a], [b]) => (a < b ? -1 : 1));
      assert.deepEqual(scanned, sorted, `seed ${seed}`);
      const key = someBytes(1 + random.below(2));
      const found = tables.get("lease", key);
      assert.equal(found && hexOf(found), model.get(hexOf(key)), `seed ${seed}`);
    }
  }
});

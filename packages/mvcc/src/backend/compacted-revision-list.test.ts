import assert from "node:assert/strict";
import { test } from "node:test";
import { CompactedRevisionList } from "./compacted-revision-list.ts";
import { Rng } from "./testing/records.ts";

test("the list contains exactly the added revisions, across growth and splits", () => {
  for (let seed = 1; seed <= 20; seed++) {
    const rng = new Rng(seed);
    let list = new CompactedRevisionList();
    let reference: string[] = [];
    for (let step = 0; step < 400; step++) {
      const main = rng.below(60) + (rng.below(4) === 0 ? 2 ** 40 : 0);
      const sub = rng.below(4) * (rng.below(5) === 0 ? 2 ** 29 : 1);
      const isTombstone = rng.below(2) === 0;
      const name = `${main}/${sub}/${isTombstone}`;
      assert.equal(list.has(main, sub, isTombstone), reference.includes(name), `seed ${seed}, step ${step}`);
      list.add(main, sub, isTombstone);
      reference.push(name);
      if (rng.below(60) === 0) {
        const count = rng.below(reference.length + 1);
        const first = list.takeFirst(count);
        assert.deepEqual(namesOf(first), reference.slice(0, count));
        for (const gone of new Set(reference.slice(0, count))) {
          assert.equal(hasName(list, gone), reference.slice(count).includes(gone));
          assert.equal(hasName(first, gone), true);
        }
        reference = reference.slice(count);
        if (rng.below(5) === 0) {
          list = new CompactedRevisionList();
          reference = [];
        }
      }
      assert.equal(list.length, reference.length);
    }
    assert.deepEqual(namesOf(list), reference);
  }
});

function namesOf(list: CompactedRevisionList): string[] {
  const pairs = list.toPairs();
  const names: string[] = [];
  for (let i = 0; i < pairs.length; i += 2) {
    names.push(`${pairs[i]}/${Math.floor(pairs[i + 1]! / 2)}/${pairs[i + 1]! % 2 === 1}`);
  }
  return names;
}

function hasName(list: CompactedRevisionList, name: string): boolean {
  const [main, sub, isTombstone] = name.split("/");
  return list.has(Number(main), Number(sub), isTombstone === "true");
}

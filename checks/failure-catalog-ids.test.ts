import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { references } from "./failure-catalog-ids.ts";
import { found } from "./testing.ts";

const PAGE = "docs/internals/failure-catalog.md";
const TEST = "packages/lease/src/lessor.test.ts";

/** Returns a failure catalog with one row. */
function page(guard: string): string {
  return `| id | what went wrong |\n| --- | --- |\n| LE-11 | a \\| b | ${guard} | [lessor](../../${TEST}) |\n`;
}

describe("the rule for failure catalog IDs", () => {
  it("accepts a covers tag whose row has a guard and links the test", () => {
    assert.deepEqual(found(references, { [PAGE]: page("ticks"), [TEST]: "// covers: LE-11\n" }), []);
  });

  it("requires a row for each covers tag", () => {
    assert.deepEqual(found(references, { [PAGE]: page("ticks"), [TEST]: "// covers: LE-11, LE-12\n" }), [
      `${TEST}:1: LE-12 has no row in ${PAGE}: add it, or remove the mark`,
    ]);
  });

  it("allows IDs only in the covers tags of tests", () => {
    const text = "// Why: LE-11.\n";
    const advice = 'write the reason instead of LE-11; only "covers:" marks in tests name ids';
    const files = { [PAGE]: page("ticks"), [TEST]: `// covers: LE-11\n${text}`, "packages/lease/src/lessor.ts": text };
    assert.deepEqual(found(references, files), [`${TEST}:2: ${advice}`, `packages/lease/src/lessor.ts:1: ${advice}`]);
  });

  it("requires a guard in each row, and the covers tag in the linked test", () => {
    assert.deepEqual(found(references, { [PAGE]: page(""), [TEST]: "" }), [
      `${PAGE}:3: say what guards against LE-11`,
      `${PAGE}:3: ../../${TEST} has no mark "covers: LE-11": add it there, or link another test`,
    ]);
  });

  it("requires a test and a unique ID in each row", () => {
    const row = page("ticks").split("\n")[2]!;
    const untested = "| LE-12 | c | leases | none |";
    assert.deepEqual(found(references, { [PAGE]: `${row}\n${row}\n${untested}\n`, [TEST]: "// covers: LE-11\n" }), [
      `${PAGE}:2: LE-11 has two rows: give this one a free id`,
      `${PAGE}:3: link a test that covers LE-12`,
    ]);
  });

  it("rejects section signs", () => {
    assert.deepEqual(found(references, { "README.md": "see\nsemantics §4" }), [
      'README.md:2: write the fact instead of "§"; for a public document, also name its "section"',
    ]);
  });
});

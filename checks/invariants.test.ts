import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { invariants } from "./invariants.ts";
import { found } from "./testing.ts";

const PATH = "packages/wal/src/wal.ts";
const HEADER = "/**\n * A log.\n *\n * Invariants:\n * - indexes rise.\n */\n";

describe("a source file", () => {
  it("that states an invariant must assert, and a mention in a comment does not count", () => {
    assert.deepEqual(found(invariants, { [PATH]: `${HEADER}// The caller has assert(a < b).\n` }), [
      `${PATH}:4: assert the invariant, or head it "Guarantees" and name its test`,
    ]);
    assert.deepEqual(found(invariants, { [PATH]: `${HEADER}assert(a < b, "indexes rise");\n` }), []);
  });

  it("that states guarantees must name their test in the same comment", () => {
    assert.deepEqual(found(invariants, { [PATH]: "/** Guarantees: order. */\n/** See wal.test.ts. */" }), [
      `${PATH}:1: name the test of these guarantees`,
    ]);
    assert.deepEqual(found(invariants, { [PATH]: "/** Guarantees, which wal.test.ts checks: order. */" }), []);
  });

  it("is exempt if it is a test or part of the simulator, or only names BrokenInvariant", () => {
    const files = {
      "packages/wal/src/wal.test.ts": HEADER,
      "packages/sim/src/oracle.ts": HEADER,
      [PATH]: "/** Rethrows a BrokenInvariant. */",
    };
    assert.deepEqual(found(invariants, files), []);
  });
});

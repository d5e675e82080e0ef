/**
 *
 * covers: AP-01, RA-01, RA-02, RA-03, RA-04, RA-08, RA-09, RA-11, RA-12, RA-19, SN-01, WA-08
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { simulate } from "./simulation.ts";
import { recipeOf } from "./world/recipe.ts";

test("a world replays exactly, line by line, however many ran before, and a trace changes nothing", async () => {
  for (const seed of [3, 17]) {
    const traces = [[], []] as [string[], string[]];
    const silent = await simulate(recipeOf(seed, 10));
    for (const lines of traces) {
      const loud = await simulate(recipeOf(seed, 10), { wantsDetails: true, write: (line) => lines.push(line) });
      assert.deepEqual(loud, silent);
    }
    assert.ok(traces[0].length > 100, `${traces[0].length} lines`);
    assert.deepEqual(traces[0], traces[1]);
  }
});

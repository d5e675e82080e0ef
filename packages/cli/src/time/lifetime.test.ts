import assert from "node:assert/strict";
import { test } from "node:test";
import { FlagValues } from "../command/flags.ts";
import { lifetimeOf } from "./lifetime.ts";

test("a join token's lifetime may be given in days, up to its limit", () => {
  const hoursOf = (text: string): number => lifetimeOf(FlagValues.of({ for: text }), "for", 8760) / 3_600_000;
  assert.deepEqual(["90m", "8760h", "365d", "2 Days"].map(hoursOf), [1.5, 8760, 8760, 48]);
  assert.throws(() => hoursOf("1M"), /M may mean months or minutes/);
  for (const text of ["366d", "12", "soon"]) assert.throws(() => hoursOf(text), /must be a duration from 1s to 8760h/);
});

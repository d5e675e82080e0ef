import assert from "node:assert/strict";
import { test } from "node:test";
import { combineHoldings, holdingsText, notableHoldings } from "./holdings.ts";
import { holding } from "./testing/reports.ts";

test("watches and requests are summed over the members, and held against their limit at the busiest", () => {
  const at = (name: string, watches: number, refusedAgoMs: number) => ({
    name,
    holdings: [holding("watches", "ads", watches, 100, { refusals: 2, refusedAgoMs }), holding("leases", "ads", 7)],
  });
  assert.partialDeepStrictEqual(combineHoldings([at("m1", 30, 9000), at("m2", 90, 50), at("m3", 0, -1)]), [
    { limit: "watches", total: 120, used: 90, at: "m2", refusals: 6, refusedAgoMs: 50 },
    { limit: "leases", total: 7, used: 7, at: "" },
  ]);
});

test("a report has the holders nearest to a limit and the largest, and stays small whatever their names", () => {
  const many = ["storage", "requests", "watches", "leases"].flatMap((limit) =>
    Array.from({ length: 120 }, (_, i) => holding(limit, `${i}${"\0".repeat(9000)}`, i, i < 100 ? 100 : -1)),
  );
  const notable = notableHoldings(many);
  assert.deepEqual(
    notable.slice(0, 7).map(({ used }) => used),
    [99, 98, 97, 96, 95, 119, 118],
  );
  assert.ok(JSON.stringify(notable).length < 16 * 1024);
});

test("the summary names those nearest to a limit and large holders, and escapes their names", () => {
  const textOf = (...holdings: ReturnType<typeof holding>[]) =>
    holdingsText(combineHoldings([{ name: "m1", holdings }]));
  assert.equal(textOf(holding("watches", "ads", 999), holding("leases", "ads", 0, 0)), "");
  assert.equal(
    textOf(holding("watches", "ads", 20_000), holding("storage", "pay", 45, 100)),
    "Nearest to a limit: role pay at 45 % of its storage. Most watches: user ads, 20,000.",
  );
  assert.doesNotMatch(textOf(holding("leases", "\x1b[2J", 5000)), /\p{Cc}/u);
});

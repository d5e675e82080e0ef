import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { drawings, IMAGES } from "./drawings.ts";
import { ratesOf } from "./throughput-chart.ts";

test("the committed SVG files are what the scripts draw", () => {
  const drawn = drawings();
  assert.deepEqual(globSync("*.svg", { cwd: IMAGES }).sort(), Object.keys(drawn).sort());
  for (const [name, content] of Object.entries(drawn)) {
    assert.equal(readFileSync(join(IMAGES, name), "utf8"), content, `${name} is stale: npm run docs:images -- --svg`);
  }
});

test("the chart finds a rate by its section, row and column, and rejects a missing row", () => {
  const results = [
    "## One",
    "| benchmark | etcd | Quorate | ratio |",
    "| put | 1/s | 2/s | 2x |",
    "## Three",
    "| benchmark | etcd | before | Quorate | ratio |",
    "| put over TLS | 3/s | 4/s | 5/s | 2x |",
    "| put | 1,000/s; p50 1 ms | 1,500/s | 2,000/s; p50 1 ms | 2x |",
  ].join("\n");
  assert.deepEqual(ratesOf(results, "Three", "put"), { etcd: 1000, quorate: 2000 });
  assert.throws(() => ratesOf(results, "One", "range"), /no rate of etcd for "range" under "One"/);
});

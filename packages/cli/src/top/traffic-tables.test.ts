import assert from "node:assert/strict";
import { test } from "node:test";
import { summedUsage, type TopResponse, Usage } from "@quorate/api/messages";
import { localTimeText } from "@quorate/platform/formats";
import type { TrafficReports } from "./traffic-collector.ts";
import { jsonOf, textOf, type View } from "./traffic-tables.ts";

function topOf(knownMs: number, ...given: Partial<Usage>[]): TopResponse {
  const rows = given.map((row) => ({ ...Usage.zero(), address: "10.0.0.7", ...row }));
  const [details, clients, methods, prefixes] = (["details", "clients", "methods", "prefixes"] as const).map((table) =>
    summedUsage(rows, table, 10),
  );
  return {
    header: undefined,
    coveredMs: Math.min(knownMs, 3_600_000),
    knownMs,
    details: details!,
    clients: clients!,
    methods: methods!,
    prefixes: prefixes!,
  };
}

const reads = { program: "report.py", method: "Range", prefix: "app/*", calls: 100, timeMicros: 2e6, bytesOut: 12e8 };
const puts = {
  program: "a-program-with-a-very-long-name.js",
  method: "Put",
  prefix: "jobs/*",
  calls: 900,
  changes: 900,
};
const ANSWERS: TrafficReports = {
  received: [
    { name: "m1", top: topOf(9e6, reads, puts) },
    { name: "m2", top: topOf(60_000, { ...reads, calls: 200 }) },
  ],
  holdings: [],
  isDenied: false,
  missing: [{ name: "m3", why: "does not answer", hasNoStatistics: false }],
};
const VIEW: View = { nowMs: 1e12, lastMs: 3_600_000, limit: 1, sort: undefined, columns: Infinity };

test("the members' rows are summed, and the text names members that are missing or cover a shorter window", () => {
  assert.deepEqual(textOf(ANSWERS, VIEW).split("\n").slice(0, 7), [
    `Calls at m1, m2 since ${localTimeText(1e12 - 3_600_000)} (60 min)`,
    `m2 has no statistics before ${localTimeText(1e12 - 60_000)}: they are reset at each start, and kept for two days.`,
    "m3 does not answer",
    "",
    "PROGRAM    ADDRESS   METHOD  PREFIX  AT     CALLS   TIME  IN     OUT  SCANNED  CHANGES",
    "report.py  10.0.0.7  Range   app/*   m2,m1    300  4.0 s   -  2.4 GB        -        -",
    "(others)                                      900      -   -       -        -      900",
  ]);
});

test("rows can be sorted by a column, and names are truncated for a terminal but never for a script", () => {
  const view = { ...VIEW, sort: "changes", columns: 90 } as const;
  const row = textOf(ANSWERS, view).split("\n")[5]!;
  assert.match(row, /^a-program-with\S*… /);
  assert.equal(row.length, 90);
  assert.match(textOf(ANSWERS, { ...VIEW, columns: 80 }), /^PROGRAM .* CALLS +TIME +IN +OUT +CHANGES$/m);
  assert.equal(JSON.parse(jsonOf(ANSWERS, view)).clients[0].program, puts.program);
});

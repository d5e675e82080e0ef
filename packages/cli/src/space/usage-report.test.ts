import assert from "node:assert/strict";
import { test } from "node:test";
import type { PrefixSpace } from "@quorate/api/messages";
import { nameText, tableText } from "./usage-report.ts";

function part(name: string, liveBytes: number, more: Partial<PrefixSpace> = {}): PrefixSpace {
  const figures = { keyCount: liveBytes / 100, historyBytes: 0, earlierLiveBytes: liveBytes, writtenBytes: 0 };
  return { prefix: Buffer.from(name), isKey: false, liveBytes, ...figures, ...more };
}

test("the table lists the largest prefixes first, each under its parent, and sums up the small ones", () => {
  const total = part("", 100_000, { historyBytes: 5000, earlierLiveBytes: 103_000 });
  const parts = [
    part("a", 100, { isKey: true, historyBytes: 5000 }),
    part("app/", 90_000, { earlierLiveBytes: 93_000 }),
    part("app/light/", 1000),
    part("app/logs/", 80_000),
  ];
  assert.deepEqual(tableText({ total, parts }).split("\n"), [
    "  LIVE  HISTORY   GROWTH  WRITTEN   KEYS  PREFIX",
    "100 kB   5.0 kB  -3.0 kB      0 B  1,000  (all keys)",
    " 90 kB      0 B  -3.0 kB      0 B    900    app/",
    " 80 kB      0 B      0 B      0 B    800      app/logs/",
    " 100 B   5.0 kB      0 B      0 B      1    a",
    "9.9 kB      0 B      0 B      0 B     99    (others)",
    "",
  ]);
});

test("a name takes one line, and its control characters are escaped", () => {
  const names = ["grün/", "two\nlines", "\x1b[2J", "(all keys)"].map((name) => nameText(Buffer.from(name)));
  assert.deepEqual(names, ["grün/", '"two\\nlines"', '"\\x1b[2J"', '"(all keys)"']);
});

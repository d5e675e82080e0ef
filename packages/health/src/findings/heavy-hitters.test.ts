import assert from "node:assert/strict";
import { test } from "node:test";
import { reportText } from "../clearance.ts";
import type { HeavyHitter } from "../report.ts";
import { diagnoseMembers, member, titles } from "../testing/reports.ts";

const forRoot = { user: "shop", address: "10.0.0.7", program: "report.py", method: "Range", prefix: "app/*" };
const READER: HeavyHitter = { excess: "reads", perSecond: 240e6, forRoot };

test("a heavy hitter is reported with what it reads, and the command that shows details", () => {
  const seen = diagnoseMembers([member(1), member(2, { greedyClients: [READER] }), member(3)]);
  assert.deepEqual(titles(seen), [
    'The client "report.py" of user "shop" at 10.0.0.7 is overloading m2: it reads 240 MB a second, mostly by Range of "app/*".',
  ]);
  assert.deepEqual([seen.health, seen.findings[0]!.ownCommands], ["healthy", ["top --since 5m"]]);
});

test("non-root users see a heavy hitter without its identity, and an unknown kind of overload is skipped", () => {
  const later = { excess: "dreams", perSecond: 1 } as unknown as HeavyHitter;
  const asked = member(1, { greedyClients: [READER, later] });
  const seen = diagnoseMembers([
    { ...asked, report: JSON.parse(reportText(asked.report!, "none")) },
    member(2),
    member(3),
  ]);
  assert.deepEqual(titles(seen), ["A client is overloading m1: it reads 240 MB a second."]);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReportedMember } from "../report.ts";
import type { SpaceReport } from "../space-usage.ts";
import { diagnoseMembers, kinds, member, titles } from "../testing/reports.ts";

const ALARM = { alarms: [{ memberId: "a1", type: "NOSPACE" }] };

function holding(n: number, space: Partial<SpaceReport>): ReportedMember {
  const empty = { liveBytes: 0, quotaBytes: 100, historyBytes: 0, historyLimitBytes: 100, compactsForSpace: false };
  return member(n, { databaseBytes: 150, databaseBytesInUse: 150, space: { ...empty, ...space } });
}

test("each limit is checked separately; no limit and an automatically compacted history cause no finding", () => {
  const kindsAt = (space: Partial<SpaceReport>): string[] => kinds(diagnoseMembers([holding(1, space)]));
  assert.deepEqual(kindsAt({ liveBytes: 79, historyBytes: 79 }), []);
  assert.deepEqual(kindsAt({ liveBytes: 80, historyBytes: 80 }), ["database-nearly-full", "history-nearly-full"]);
  assert.deepEqual(kindsAt({ liveBytes: 999, historyBytes: 999, quotaBytes: -1, historyLimitBytes: -1 }), []);
  assert.deepEqual(kindsAt({ historyBytes: 90, compactsForSpace: true }), []);
  assert.deepEqual(kinds(diagnoseMembers([member(1, { quotaBytes: -1 })])), [], "nor at a member with one limit");
});

test("only the fullest member is reported, with its largest prefix and the command that frees it", () => {
  const forRoot = { live: { prefix: "app/logs/", isKey: false, bytes: 60 } };
  const seen = diagnoseMembers(
    [100, 90, 100].map((quotaBytes, i) => holding(i + 1, { liveBytes: 80, quotaBytes, forRoot })),
  );
  assert.deepEqual(titles(seen), ['At m2, live keys take 89 % of the quota, 75 % of that under "app/logs/".']);
  assert.deepEqual(seen.findings[0]!.ownCommands, ["space", "space free app/logs/"]);
});

test("a command has no prefix that a shell or the command would misread, and no single key", () => {
  for (const [prefix, isKey] of [
    ["a; b", false],
    ["--yes", false],
    ["big", true],
  ] as const) {
    const [finding] = diagnoseMembers([
      holding(1, { liveBytes: 80, forRoot: { live: { prefix, isKey, bytes: 80 } } }),
    ]).findings;
    assert.equal(finding!.ownCommands![1], "space free PREFIX");
  }
});

test("the NOSPACE finding names the limit that was reached, or says that space is free", () => {
  const forRoot = { history: { prefix: "counter", isKey: true, bytes: 101 } };
  const [full, ...others] = diagnoseMembers([holding(1, { historyBytes: 101, forRoot })], ALARM).findings;
  assert.match(full!.advice!, /history takes 101 % of its limit, 100 % of that in the key "counter"/);
  assert.deepEqual([full!.ownCommands, others], [["space", "space free --history"], []]);
  const [roomy] = diagnoseMembers([holding(1, {})], ALARM).findings;
  assert.deepEqual([roomy!.ownCommands, roomy!.commands], [undefined, ["alarm disarm"]]);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { memberStatesOf, nextStep, type Step, stepText } from "../membership-plan.ts";
import type { ReportedMember, SelfReport } from "../report.ts";
import type { SpaceReport } from "../space-usage.ts";
import { cluster, diagnoseMembers, kinds, member, titles } from "../testing/reports.ts";
import { promotionObstacleOf } from "./database-quota.ts";
import type { Finding } from "./finding.ts";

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
  const alike = diagnoseMembers([1, 2, 3].map((n) => holding(n, { liveBytes: 80, forRoot })));
  assert.deepEqual(alike.findings[0]!.ownCommands, ["space", "space free app/logs/"]);
});

test("a member whose limit is smaller than another's is to be restarted, and nothing is to be deleted", () => {
  const large = { quotaBytes: 800, historyLimitBytes: 800 };
  const cases: [ReportedMember, Partial<SpaceReport>, string][] = [
    [holding(1, { liveBytes: 110 }), { liveBytes: 110, ...large }, "--quota-backend-bytes 800"],
    [holding(1, { liveBytes: 99 }), { liveBytes: 99, quotaBytes: -1 }, "--quota-backend-bytes -1"],
    [holding(1, { historyBytes: 110 }), { historyBytes: 110, ...large }, "--quota-backend-bytes 800"],
    [holding(1, { historyBytes: 110 }), { historyBytes: 110, historyLimitBytes: 800 }, "--history-limit-bytes 800"],
  ];
  for (const [small, space, flag] of cases) {
    for (const alarms of [ALARM, {}]) {
      const [{ advice, ownCommands }] = diagnoseMembers([small, holding(2, space)], alarms).findings as [Finding];
      assert.match(advice!, new RegExp(`Delete nothing: .* restart it with ${flag},`));
      assert.equal(ownCommands, undefined);
    }
  }
  const etcd = member(1, { databaseBytes: 101 });
  assert.match(diagnoseMembers([etcd, holding(2, large)], ALARM).findings[0]!.advice!, /Delete nothing/);
  const unknown = member(2, { quotaBytes: 0 });
  for (const full of [holding(1, { liveBytes: 99 }), member(1, { quotaBytes: 0 })]) {
    const { advice } = diagnoseMembers([full, unknown], ALARM).findings[0]!;
    assert.match(advice!, /smaller than the others', raise it and delete nothing\. Otherwise: (Delete keys|Free the)/);
  }
});

test("a learner that cannot hold the data is awaited instead of promoted, and the reason is shown", () => {
  const obstacleOf = (voter: ReportedMember, learner: ReportedMember): string | undefined => {
    const members = [voter, { ...learner, isLearner: true }];
    const step = nextStep(memberStatesOf(cluster(members)), { toAdd: learner.peerUrls, toRemove: [] });
    const note = diagnoseMembers(members).findings.find(({ kind }) => kind === "learner")!;
    if (step.kind === "promote") return void assert.deepEqual(note.commands, ["member promote a2"]);
    const [, obstacle] = /^wait until m2 can hold the data: (.*)/.exec(stepText(step as Step))!;
    assert.deepEqual([note.advice, note.commands], [`It is not promoted: ${obstacle}.`, undefined]);
    return obstacle;
  };
  const large = (liveBytes: number): ReportedMember => holding(1, { liveBytes, quotaBytes: 800 });
  assert.match(obstacleOf(large(110), holding(2, {}))!, /of 100 is too small/, "also before it has applied the data");
  assert.match(obstacleOf(large(790), holding(2, { liveBytes: 790 }))!, /too small/);
  assert.equal(obstacleOf(large(79), holding(2, { liveBytes: 79 })), undefined);
  assert.equal(obstacleOf(holding(1, { liveBytes: 101 }), holding(2, { liveBytes: 101 })), undefined, "all are full");
  assert.equal(obstacleOf(large(110), member(2, { quotaBytes: 0 })), undefined, "its quota is unknown");
  assert.match(obstacleOf(member(1, { quotaBytes: 0 }), holding(2, { liveBytes: 110 }))!, /with a larger one/);
  const sizes = { totalBytes: 1000, freeBytes: 1, databaseBytes: 1, roomBytes: -5, missingBytes: 9 };
  assert.match(obstacleOf(member(1), member(2, { volumes: [{ holds: "data", ...sizes }] }))!, /its volume is full/);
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

test("memory that keys and leases fill is reported before the alarm, and as its cause", () => {
  const at = (memoryShare: number): ReportedMember[] => [holding(1, { memoryShare })];
  assert.deepEqual(titles(diagnoseMembers(at(0.79))), []);
  assert.deepEqual(titles(diagnoseMembers(at(0.8))), [
    "At m1, keys, history, leases and watches take 80 % of their memory.",
  ]);
  const [full, ...others] = diagnoseMembers(at(1), ALARM).findings;
  assert.match(full!.advice!, /take 100 % of their memory\. Restart that member with more memory/);
  assert.deepEqual([full!.commands, others], [undefined, []]);
});

test("a learner whose memory is nearly full is not promoted, unless the voters' is too", () => {
  const at = (memoryShare: number): SelfReport => holding(1, { memoryShare }).report!;
  assert.match(promotionObstacleOf(at(0.9), [at(0.5)])!, /its memory, so restart it with more/);
  assert.equal(promotionObstacleOf(at(0.89), [at(0.5)]), undefined);
  assert.equal(promotionObstacleOf(at(1), [at(1)]), undefined);
});

test("an observer, which has no limits, neither blocks a promotion nor makes a voter's quota too small", () => {
  const { space } = holding(3, { liveBytes: 85, quotaBytes: -1, historyLimitBytes: -1, memoryShare: 0 }).report!;
  const observer = { ...member(3, { space: space!, quotaBytes: 0, isObserver: true }), isLearner: true };
  for (const usage of [{ liveBytes: 85 }, { memoryShare: 0.95 }]) {
    const [voter, learner] = [holding(1, usage), { ...holding(2, usage), isLearner: true }];
    const states = memberStatesOf(cluster([voter, learner, observer]));
    assert.equal(nextStep(states, { toAdd: learner.peerUrls, toRemove: [] }).kind, "promote");
  }
  for (const alarms of [ALARM, {}])
    assert.doesNotMatch(
      JSON.stringify(diagnoseMembers([holding(1, { liveBytes: 99 }), observer], alarms)),
      /too small/,
    );
});

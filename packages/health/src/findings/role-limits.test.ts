import assert from "node:assert/strict";
import { test } from "node:test";
import type { Holding } from "../holdings.ts";
import { diagnoseMembers, holding, kinds, member, titles } from "../testing/reports.ts";

const holding3 = (...forRoot: Holding[]) =>
  diagnoseMembers([1, 2, 3].map((n) => member(n, { limits: { areSet: true, isAuthEnabled: true, forRoot } })));

test("a team near or at its own limit gets one note, and the cluster stays healthy", () => {
  const seen = holding3(
    holding("storage", "pay", 450e6, 500e6),
    holding("requests", "ads", 2000, 2000, { refusals: 9, refusedAgoMs: 5 }),
    holding("leases", "ci", 79, 100, { refusals: 9, refusedAgoMs: 60_000 }),
    holding("watches", "ci", 0, 0),
    holding("watches", "big", 20_000),
  );
  assert.deepEqual(titles(seen), [
    "The user ads has reached its requests limit within the last minute, and is at 2,000/s of 2,000/s at m1.",
    "The role pay uses 90 % of its storage limit: 450 MB of 500 MB.",
  ]);
  assert.equal(seen.health, "healthy");
});

test("a suspended user gets one note", () => {
  const limits = { areSet: true, isAuthEnabled: true, suspended: { forRoot: ["ads"] } };
  const seen = diagnoseMembers([1, 2, 3].map((n) => member(n, { limits })));
  assert.deepEqual([titles(seen), seen.health], [["The user ads is suspended."], "healthy"]);
});

test("limits are reported as unenforced without authentication, and beside a member that ignores them", () => {
  const beside = (version: string, areSet: boolean, isAuthEnabled: boolean) =>
    diagnoseMembers([1, 2, 3].map((n) => member(n, n < 3 ? { limits: { areSet, isAuthEnabled } } : { version })));
  assert.match(titles(beside("3.7.1", true, false)).join(), /authentication is off/);
  assert.match(titles(beside("1.3.0", true, true)).join(), /do not apply to the clients of m3 \(Quorate 1\.3\.0\)/);
  assert.ok(!kinds(beside("1.3.0", false, true)).includes("limits-unenforced"));
  assert.deepEqual(kinds(beside("3.7.1", true, true)), []);
});

test("when leases fill the store, their holder is named, and no key is blamed", () => {
  const space = {
    liveBytes: 95,
    quotaBytes: 100,
    historyBytes: 0,
    historyLimitBytes: 100,
    compactsForSpace: true,
    leases: { count: 20_000, bytes: 90 },
    forRoot: { live: { prefix: "pay/key", isKey: true, bytes: 1 } },
  };
  const heldBy = (name: string) => [
    member(1, { space, limits: { areSet: false, isAuthEnabled: true, forRoot: [holding("leases", name, 19_990)] } }),
  ];
  for (const alarms of [[], [{ memberId: "a1", type: "NOSPACE" }]]) {
    const [found] = diagnoseMembers(heldBy("ads"), { alarms }).findings;
    const text = `${found!.title} ${found!.advice}`;
    assert.match(text, /20,000 leases take 90 % of the quota, 19,990 of them held by user ads\./);
    assert.doesNotMatch(text, /pay\/key|Delete keys/);
    assert.deepEqual(found!.ownCommands, ["access suspend ads"]);
  }
  assert.deepEqual(diagnoseMembers(heldBy("a; rm")).findings[0]!.ownCommands, ["access suspend USER"]);
  assert.deepEqual(diagnoseMembers(heldBy("root")).findings[0]!.ownCommands, ["space"]);
});

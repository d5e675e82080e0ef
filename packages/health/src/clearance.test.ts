import assert from "node:assert/strict";
import { test } from "node:test";
import { adviseFor, type Clearance, clearanceIn, reportText } from "./clearance.ts";
import { finding } from "./findings/finding.ts";
import { cluster, member } from "./testing/reports.ts";

const FULL = finding("database-nearly-full", "Full.", { advice: "Free it:", ownCommands: ["space", "space free a/"] });

test("a reader keeps the commands that it may run, and is told whom to ask for the others", () => {
  const seenBy = (clearance: Clearance) => {
    const { advice, ownCommands } = adviseFor(clearance, FULL);
    return [advice, ownCommands];
  };
  assert.equal(adviseFor("root", FULL), FULL);
  assert.deepEqual(seenBy("observe"), [
    'Free it. Only a user with the role root may run "quorate space free a/", so ask one.',
    ["space"],
  ]);
  assert.deepEqual(seenBy("none"), [
    'Free it. Only a user with the role root may run "quorate space" and "quorate space free a/", so ask one.',
    [],
  ]);
});

test("a command that only observes is asked of a user who may observe, in the short form too", () => {
  const slow = finding("slow", "Slow.", { brief: { advice: "Look." }, ownCommands: ["top --since 5m"] });
  assert.equal(adviseFor("observe", slow), slow);
  assert.equal(
    adviseFor("none", slow).brief?.advice,
    'Look. Only a user who may observe the cluster may run "quorate top --since 5m", so ask one.',
  );
});

test("a command that is quoted, or unknown, needs root; one for a member's machine needs no role", () => {
  const quoting = finding("behind", "Behind.", { advice: 'Run "quorate cluster replace".' });
  assert.match(adviseFor("observe", quoting).advice!, /role root may run "quorate cluster replace", so ask one\.$/);

  const lost = finding("unreachable", "Lost.", { clusterCommand: "new-command", commands: ["member remove 1"] });
  const { clusterCommand, commands, advice } = adviseFor("observe", lost);
  assert.deepEqual([clusterCommand, commands], [undefined, []]);
  assert.match(advice!, /may run "quorate cluster new-command", so ask one\.$/);

  const down = finding("no-quorum", "Down.", { clusterCommand: "rescue" });
  assert.equal(adviseFor("none", down), down);
});

test("names go to those who may observe, and the insecure settings only to root", () => {
  const insecureSettings = [{ id: "peer-plaintext", risk: "", remedy: "" }];
  const forRoot = { user: "shop", address: "", program: "", method: "", prefix: "" };
  const greedyClients = [{ excess: "calls", perSecond: 1, forRoot }] as const;
  const report = cluster([member(1, { greedyClients, security: { forRoot: { insecureSettings } } })]);
  const seenBy = (clearance: Clearance) => {
    const text = reportText(report, clearance);
    return [text.includes("shop"), text.includes("peer-plaintext"), clearanceIn(JSON.parse(text))];
  };
  assert.deepEqual((["root", "observe", "none"] as const).map(seenBy), [
    [true, true, "root"],
    [true, false, "observe"],
    [false, false, "none"],
  ]);
});

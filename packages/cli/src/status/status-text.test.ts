import assert from "node:assert/strict";
import { test } from "node:test";
import { type Diagnosis, finding, sentencesOf } from "@quorate/health";
import { FINDINGS, NOW_MS, PROBLEMS, randomReport } from "@quorate/health/testing";
import { type FuzzRandom, property } from "@quorate/platform/testing";
import { outdatedFileFindings } from "./client-file-endpoints.ts";
import { withRestartHints, withRestarts } from "./restart-advice.ts";
import { diagnoseStatus, waitingFinding } from "./status-collector.ts";
import type { StatusReport } from "./status-report.ts";
import { statusScreen, statusText } from "./status-text.ts";

const command = (words: string): string => `quorate ${words}`;
const FORMATTER = { own: command, ctl: command, cluster: (words: string) => command(`cluster ${words}`) };
const SCREEN = { width: 100, hasColor: false, hasShell: true };
const QUORUM = { voters: 0, needed: 0, reachable: 0, survives: 0 };

function only(...findings: Diagnosis["findings"]): Diagnosis {
  return { health: "degraded", findings, quorum: QUORUM, leadership: "" };
}

test("not everything is well before the first backup has succeeded", () => {
  const pending: Diagnosis = { ...only(finding("backup-pending", "No backup.")), health: "healthy" };
  for (const text of [statusText(null, pending, FORMATTER), statusScreen(null, pending, FORMATTER, SCREEN)]) {
    assert.doesNotMatch(text, /Everything is well/);
    assert.match(text, /Otherwise the cluster is healthy/);
  }
});

test("a pipe gets each ID once, in a line of its own", () => {
  const found = only(finding("unreachable", "m1."), finding("unreachable", "m2."), finding("split", "Split."));
  const lines = statusText(null, found, FORMATTER).split("\n");
  assert.deepEqual(lines.slice(3), ["IDs in docs/reference/findings.md: unreachable, split", ""]);
});

function randomDiagnosis(random: FuzzRandom): Diagnosis {
  const endpoints = (): string[] => (random.oneIn(20) ? ["other:2379"] : []);
  const unreachable = endpoints().map((endpoint) => ({ endpoint, problem: random.pick(PROBLEMS) }));
  const seen = { unreachable, foreign: endpoints(), differing: endpoints() };
  if (random.oneIn(unreachable.length > 0 ? 2 : 100)) return diagnoseStatus({ ...seen, report: null }, NOW_MS);
  const later = randomReport(random);
  const host = random.oneIn(8) ? "127.0.0.1" : "remote";
  const members = later.members.map((each) => ({
    ...each,
    ...{ endpoint: `${host}:2379`, errors: [], apiVersion: null, release: "", isStatusOnly: false },
    ...(random.oneIn(99) ? { relayedFor: "connection refused", reportProblem: "no answer within 2 s" } : {}),
  }));
  const report: StatusReport = { ...later, clusterId: "c1", members, later };
  const notice = `Unverified: "m1 does not serve clients: ${random.pick(["it is starting", "it has moved. Confirm that"])}"`;
  const waiting = random.oneIn(99) ? [waitingFinding(notice, "down")] : [];
  const diagnosis = diagnoseStatus({ ...seen, report }, NOW_MS, waiting);
  const exited = members.filter(({ problem }) => problem === "connection refused").map(({ id }) => id);
  if (random.oneIn(8)) return { ...diagnosis, findings: outdatedFileFindings(report, []) };
  return withRestartHints(withRestarts(diagnosis, random.oneIn(8) ? exited : []), report);
}

property(
  "on a terminal each finding is a headline of one sentence and its ID, at most two more, and its commands",
  (round) => {
    const unseen = new Set(Object.keys(FINDINGS));
    const checked = new Set<string>();
    for (const random of round.cases(5000)) {
      for (const found of randomDiagnosis(random).findings) {
        if (checked.has(sentencesOf(found) + found.brief?.advice)) continue;
        checked.add(sentencesOf(found) + found.brief?.advice);
        unseen.delete(found.kind);
        const screen = statusScreen(null, only(found), FORMATTER, { ...SCREEN, width: Infinity, hasShell: false });
        const [headline = "", advice = "", ...more] = screen.match(/^(?! {4}| {2}Or by hand:).+/gm) ?? [];
        assert.deepEqual(more, [], screen);
        assert.ok(headline.endsWith(` [${found.kind}]`), screen);
        const sentence = headline.slice(0, headline.lastIndexOf(" ["));
        assert.ok(sentence.split(". ").length === 1 && sentence.length <= 220, screen);
        assert.ok(advice.split(". ").length <= 2 && advice.length <= 3 * SCREEN.width, screen);
        // Other commands are left out if the next finding has the same.
        if (advice.endsWith(":")) assert.ok(found.clusterCommand ?? found.brief?.remoteCommand, screen);
      }
    }
    // Other seeds may miss a rare kind.
    if (round.seed === 1) assert.deepEqual([...unseen], [], "random-reports.ts must produce every kind of finding");
  },
);

test("a terminal says how to see what it left out, which a pipe gets", () => {
  const brief = { title: "Short.", advice: "Run this there:", remoteCommand: "cluster merge" };
  const long = only(finding("split", "Long. Very long.", { advice: "One. Two. Three.", brief }));
  assert.match(statusText(null, long, FORMATTER), /^Degraded: Long\. Very long\. One\. Two\. Three\.\n/);
  assert.match(
    statusScreen(null, long, FORMATTER, SCREEN),
    /^Degraded: Short\. \[split\]\n {2}Run this there:\n {4}quorate cluster merge\n\n.*"\| cat".*\n$/,
  );
  const whole = only(finding("split", "Short.", { advice: "One.", brief: { advice: "One." } }));
  assert.equal(statusScreen(null, whole, FORMATTER, SCREEN), "Degraded: Short. [split]\n  One.\n");
});

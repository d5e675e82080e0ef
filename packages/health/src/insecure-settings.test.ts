import assert from "node:assert/strict";
import { test } from "node:test";
import { reportText } from "./clearance.ts";
import { securityChecksOf } from "./insecure-settings.ts";
import type { ClusterReport, ReportedMember, SelfReport } from "./report.ts";

const SETTING = { id: "pprof", risk: "A risk.", remedy: "A remedy." };

function member(id: string, kind: ReportedMember["kind"], own: Partial<SelfReport> | null): ReportedMember {
  const sizes = { databaseBytes: 0, databaseBytesInUse: 0, quotaBytes: 0, isDefragmenting: false };
  const raft = { leader: null, term: 1, committedIndex: 1, appliedIndex: 1, followers: [] };
  const report = own && { id, version: "1.0.0", certificates: [], ...sizes, ...raft, ...own };
  const unknown = { etcdVersion: null, roundTripMs: null, problem: null };
  return { id, name: id, isLearner: false, peerUrls: [], clientUrls: [], kind, report, ...unknown };
}

const REPORT: ClusterReport = {
  askedId: "a",
  revision: 1,
  alarms: [],
  members: [
    member("a", "reported", { security: { forRoot: { insecureSettings: [SETTING] } } }),
    member("b", "reported", { security: { forRoot: { insecureSettings: [] } } }),
    member("c", "reported", {}),
    member("d", "foreign", null),
    member("e", "silent", null),
    member("f", "refusing", null),
  ],
};

function outcomesOf(report: ClusterReport): unknown[] {
  return securityChecksOf(report).map((check) => (check.isChecked ? check.insecureSettings : check.reason));
}

test("etcd, a member that reports no settings and one that does not respond are not checked, and never count as secure", () => {
  const noCheck = "it did not report its settings (etcd does not)";
  assert.deepEqual(outcomesOf(REPORT), [[SETTING], [], noCheck, noCheck, "it is unreachable", "it denies access"]);
});

test("a caller other than root cannot tell a member with insecure settings from one without", () => {
  const text = reportText(REPORT, "none");
  assert.doesNotMatch(text, /pprof|risk/);
  const notRoot = "only a user with the role root may read the list";
  assert.deepEqual(outcomesOf(JSON.parse(text)).slice(0, 2), [notRoot, notRoot]);
});

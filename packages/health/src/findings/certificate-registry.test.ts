import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterReport, SelfReport } from "../report.ts";
import { registryFindings } from "./certificate-registry.ts";

function findingsOf(own: Partial<SelfReport>, as: "member" | "observer" = "member"): unknown[] {
  const report = { id: "1", leader: "1", ...own };
  const cluster =
    as === "member" ? { members: [{ id: "1", name: "m1", report }] } : { members: [], askedObservers: [report] };
  return registryFindings(cluster as unknown as ClusterReport).map(({ severity, kind }) => `${severity} ${kind}`);
}

test("a lost registry degrades the cluster, on a member and on an observer", () => {
  const lost = { registryProblem: { state: "lost", path: "d/authority/registry" } } as const;
  assert.deepEqual(findingsOf(lost), ["degraded registry-lost"]);
  assert.deepEqual(findingsOf(lost, "observer"), ["degraded registry-lost"]);
  assert.deepEqual(findingsOf({}), []);
});

test("a registry that is not synced degrades the cluster, unless the lack of a leader explains it", () => {
  const registryProblem = { state: "unsynced" } as const;
  assert.deepEqual(findingsOf({ registryProblem }), ["degraded registry-unsynced"]);
  assert.deepEqual(findingsOf({ registryProblem, leader: null }), []);
});

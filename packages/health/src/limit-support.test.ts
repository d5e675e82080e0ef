import assert from "node:assert/strict";
import { test } from "node:test";
import { checkLimitSupport } from "./limit-support.ts";
import type { ReportedMember } from "./report.ts";
import { cluster, member, silent } from "./testing/reports.ts";

function verdictOn(one: ReportedMember & { readonly release?: string }): string {
  const { ignoring, unknown } = checkLimitSupport(cluster([one]));
  return ignoring[0]?.release ?? (unknown.length > 0 ? "unknown" : "enforces");
}

test("etcd and Quorate before 2.0.0 ignore limits", () => {
  assert.equal(verdictOn(member(1, { version: "1.3.0" })), "Quorate 1.3.0");
  assert.equal(verdictOn(silent(1, { kind: "foreign", etcdVersion: "3.6.4" })), "etcd 3.6.4");
  assert.equal(verdictOn({ ...member(1, { version: "etcd 3.6.4" }), release: "etcd 3.6.4" }), "etcd 3.6.4");
  assert.equal(verdictOn(member(1, { version: "2.0.0" })), "enforces");
  assert.equal(verdictOn(member(1, { version: "10.1.0" })), "enforces");
});

test("a member that is down, or that tells only the version of its API, is not taken for etcd", () => {
  assert.equal(verdictOn(silent(1)), "unknown");
  for (const release of ["Quorate", "etcd 3.7.0 or Quorate"]) {
    assert.equal(verdictOn({ ...member(1, { version: "etcd 3.7.0" }), release }), "unknown");
  }
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { FILES_GONE } from "@quorate/health";
import { diagnoseMembers, member, silent } from "../../../../health/src/testing/reports.ts";
import type { StatusReport } from "../../status/status-report.ts";
import { BLOCKING_FINDINGS, commandFor, rollOrder } from "./roll.ts";

test("members that are down are restarted first, and the leader last", () => {
  const members = ["a", "b", "c"].map((id) => ({ id, kind: "reported", report: { id, leader: "b", term: 2 } }));
  const order = (report: unknown) => rollOrder(members, report as StatusReport).map(({ id }) => id);
  assert.deepEqual(order({ members }), ["a", "c", "b"]);
  assert.deepEqual(order({ members: [...members.slice(0, 2), { id: "c", kind: "silent", report: null }] }), [
    "c",
    "a",
    "b",
  ]);
});

test("a voter whose files are gone blocks the restart of another, which would cost the quorum", () => {
  const { findings } = diagnoseMembers([member(1), member(2), silent(3, { problem: FILES_GONE })]);
  assert.ok(findings.some(({ kind }) => BLOCKING_FINDINGS.includes(kind)));
});

test("a member's name or host is substituted as a single shell word", () => {
  const member = { id: "1f", name: "a; rm -rf 'x'", peerUrls: ["https://[2001:db8::1]:2380"] };
  assert.equal(
    commandFor("ssh {host} restart {name} {id} {other}", member),
    "ssh 2001:db8::1 restart 'a; rm -rf '\\''x'\\''' 1f {other}",
  );
});

test("a slow cluster and a faulty link block a restart", () => {
  assert.ok(BLOCKING_FINDINGS.includes("slow-cluster"));
  assert.ok(BLOCKING_FINDINGS.includes("faulty-link"));
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { MemberLogFilter } from "./member-log-filter.ts";

function line(fields: object): string {
  return JSON.stringify({ level: "info", ts: "2026-01-01T00:00:00.000000Z", caller: "x/y.go:1", ...fields });
}

test("an election is shown once, by the member that was elected", () => {
  const filtered = (msg: string) => new MemberLogFilter().read(line({ msg }), 0);
  assert.equal(filtered("raft.node: aa elected leader aa at term 2"), "is the leader of term 2");
  assert.equal(filtered("raft.node: bb elected leader aa at term 2"), null);
  assert.equal(filtered("raft.node: bb changed leader from aa to bb at term 3"), "is the leader of term 3");
  assert.equal(filtered("raft.node: cc changed leader from aa to bb at term 3"), null);
  assert.equal(filtered("raft.node: cc lost leader bb at term 3"), "has lost its leader of term 3");
});

test("routine log lines, and warnings that every local member logs, are hidden", () => {
  const lines = new MemberLogFilter();
  assert.equal(lines.read(line({ msg: "started stream reader with remote peer" }), 0), null);
  assert.equal(lines.read(line({ level: "warn", msg: "simple token is not cryptographically signed" }), 0), null);
  assert.equal(lines.read("", 0), null);
});

test("a warning is shown with its fields and without time, level and caller", () => {
  const text = new MemberLogFilter().read(
    line({ level: "warn", msg: "slow", took: "2s", n: 3, stacktrace: "a\nb" }),
    0,
  );
  assert.equal(text, "warning: slow (took: 2s, n: 3)");
});

test("a repeated warning is shown again after ten seconds, with its count", () => {
  const lines = new MemberLogFilter();
  const slow = line({ level: "warn", msg: "slow" });
  assert.equal(lines.read(slow, 0), "warning: slow");
  assert.equal(lines.read(slow, 1), null);
  assert.equal(lines.read(slow, 9_999), null);
  assert.equal(lines.read(slow, 10_000), "warning: slow (3 times)");
});

test("output that is not a JSON log line is shown unchanged", () => {
  const lines = new MemberLogFilter();
  assert.equal(lines.read("    at main (x.ts:1)", 0), "    at main (x.ts:1)");
  assert.equal(lines.read('{"level":"warn", torn', 0), '{"level":"warn", torn');
});

test("a member's ID is taken from its own log lines", () => {
  const lines = new MemberLogFilter();
  assert.equal(lines.memberId, null);
  lines.read(line({ msg: "starting", "local-member-id": "aa" }), 0);
  assert.equal(lines.memberId, "aa");
});

import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { TimelineFile } from "./timeline-file.ts";

test("records that cannot be read are reported and not overwritten, and count once they are repaired", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(directory, { recursive: true }));
  mkdirSync(join(directory, "member"));
  const path = join(directory, "member", "backup-timelines");
  writeFileSync(path, "{");

  const member = { state: { store: { revision: 5 }, membership: { clusterId: 0xc1n } } };
  const file = new TimelineFile(directory, member as never, false);
  await file.save();
  assert.equal(readFileSync(path, "utf8"), "{");
  assert.deepEqual(file.retryRead(), [{ holds: "backup-timelines", path, problem: "it is corrupt" }]);

  const abandoned = { name: "earlier.db", revision: 22 };
  const record = { id: "aaaaaaaa", revision: 3, isOpen: true };
  writeFileSync(path, JSON.stringify({ clusterId: "c1", timelines: [record], abandoned }));
  assert.deepEqual(file.retryRead(), []);
  assert.deepEqual([file.records, file.abandoned], [[{ ...record, isOpen: false }], abandoned]);
});

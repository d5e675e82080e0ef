/** tests/backup-volumes.test.ts mounts and unmounts real volumes. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { checkVolume } from "./destination-volume.ts";

const skip = process.platform !== "linux" && "needs the mount point /proc";

test("checks that first find a volume at the same time all pass, and remember it", { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "volume-"));
  t.after(() => rmSync(directory, { recursive: true }));
  await Promise.all(Array.from({ length: 8 }, () => checkVolume("/proc", directory)));
  assert.equal(readFileSync(join(directory, "backup-volume"), "utf8"), "/proc\n");
});

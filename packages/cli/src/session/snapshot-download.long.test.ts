import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

/** Saves the snapshot of a mock member, until the memory runs out at its second chunk. */
const PROGRAM = `
  import { statSync } from "node:fs";
  import { SnapshotResponse } from ${JSON.stringify(import.meta.resolve("@quorate/api/messages"))};
  import { onMemoryCheck } from ${JSON.stringify(import.meta.resolve("@quorate/host/system/memory-check"))};
  import { saveSnapshot } from ${JSON.stringify(import.meta.resolve("./snapshot-download.ts"))};

  const chunk = SnapshotResponse.encode({ blob: Buffer.alloc(512) });
  const cluster = {
    platform: { timers: { after: () => ({ cancel() {} }) } },
    stream: (_, listener) => ({
      send() {},
      halfClose() {
        for (let i = 0; i < 2; i++) listener.message(chunk, 0, chunk.length);
      },
    }),
  };
  onMemoryCheck(() => {
    if (statSync("saved.db.part").size > 0) process.exit(7);
  });
  await saveSnapshot(cluster, "saved.db", Infinity);
`;

test("a save that exits halfway for lack of memory removes its partial file, and keeps the earlier snapshot", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "snapshot-file-"));
  t.after(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "saved.db"), "the last one");

  const { status, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", PROGRAM], { cwd: directory });

  assert.equal(status, 7, String(stderr));
  assert.deepEqual(readdirSync(directory), ["saved.db"]);
  assert.equal(readFileSync(join(directory, "saved.db"), "utf8"), "the last one");
});

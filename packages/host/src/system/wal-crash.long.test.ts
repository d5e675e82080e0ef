import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { SeededRandom } from "@quorate/platform/simulated";
import { Wal } from "@quorate/wal";
import { NodeDisk } from "./disk.ts";
import { dataOf, SEGMENT_BYTES } from "./testing/wal-appender.ts";

const APPENDER = path.join(import.meta.dirname, "testing/wal-appender.ts");
const KILLS = 15;

/**
 * Runs the appender and kills it `delayMs` after it has acknowledged `saves` saves, so that a slow host makes as much
 * progress as a fast one. Returns the last acknowledged index and the index at its start.
 */
function runAndKill(
  directory: string,
  saves: number,
  delayMs: number,
): Promise<{ opened: number; acknowledged: number }> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [APPENDER, directory], { stdio: ["ignore", "pipe", "pipe"] });
    let output = "";
    let errors = "";
    let isDoomed = false;
    child.stdout.setEncoding("latin1").on("data", (part: string) => {
      output += part;
      // The first line is the index at which the appender started.
      if (isDoomed || output.split("\n").length < saves + 2) return;
      isDoomed = true;
      setTimeout(() => child.kill("SIGKILL"), delayMs);
    });
    child.stderr.setEncoding("utf8").on("data", (part: string) => {
      errors += part;
    });
    child.on("close", (_, signal) => {
      if (signal !== "SIGKILL") {
        reject(new Error(`the appender ended by itself: ${errors}`));
        return;
      }
      const lines = output.slice(0, output.lastIndexOf("\n")).split("\n");
      const opened = Number(lines[0]?.replace("open ", ""));
      resolve({ opened, acknowledged: lines.length > 1 ? Number(lines.at(-1)) : opened });
    });
  });
}

// covers: WA-01, WA-06, WA-07, WA-09
test(`a process killed ${KILLS} times in the middle of its saves loses none that it acknowledged`, async (context) => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), "quorate-log-kill-"));
  context.after(() => fs.rmSync(directory, { recursive: true }));
  const random = new SeededRandom(11);
  let acknowledged = 0;
  for (let kill = 0; kill < KILLS; kill++) {
    const run = await runAndKill(directory, random.below(20), random.below(4));
    assert.ok(run.opened >= acknowledged, `kill ${kill}: ${acknowledged} was acknowledged, ${run.opened} was found`);
    acknowledged = Math.max(acknowledged, run.acknowledged);
  }
  const { wal, replay } = Wal.open({
    disk: new NodeDisk(),
    directory: `${directory}/wal`,
    log: silentLog,
    segmentBytes: SEGMENT_BYTES,
  });
  assert.ok(replay.lastIndex >= acknowledged);
  for (const entry of replay.entries) assert.ok(dataOf(entry.index).equals(entry.data), `entry ${entry.index}`);
  // The position of the last snapshot marker depends on when the last kill happened, but there must be one.
  assert.ok(replay.snapshotMark !== null, "the log was marked and cut on the way");
  wal.close();
});

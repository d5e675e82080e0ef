import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { MachineClock } from "@quorate/host/system/clock";
import { NodeDisk } from "@quorate/host/system/disk";
import { MachineRandom } from "@quorate/host/system/random";
import type { ResyncCause } from "@quorate/lifecycle";
import { createWal, MemberIdFile } from "@quorate/member";
import { silentLog } from "@quorate/platform";
import { ManualTime } from "@quorate/platform/testing";
import { quarantineForResync } from "./resync.ts";

/**
 * Runs one resync per element of `lives`, each with its cause and a database that contains its text. Resolves with the
 * texts left in quarantine, oldest first.
 */
async function keptAfter(t: TestContext, lives: readonly (readonly [ResyncCause, string])[]): Promise<string[]> {
  const dataDirectory = mkdtempSync(join(tmpdir(), "fresh-start-"));
  t.after(() => rmSync(dataDirectory, { recursive: true }));
  const paths = { dataDirectory, walDirectory: join(dataDirectory, "member/wal") };
  let nowMs = Date.now();
  const clock = { wallMs: () => nowMs, monotonicMs: () => 0 };
  for (const [cause, text] of lives) {
    nowMs += 3_600_000;
    mkdirSync(join(dataDirectory, "member/db"), { recursive: true });
    writeFileSync(join(dataDirectory, "member/db/records"), text);
    await quarantineForResync(
      paths,
      { cause, why: "" },
      { clock, disk: new NodeDisk(), log: silentLog, timers: new ManualTime() },
    );
  }
  const quarantineDirectory = join(dataDirectory, "aside");
  return readdirSync(quarantineDirectory)
    .sort()
    .map((name) => readFileSync(join(quarantineDirectory, name, "member/db/records"), "utf8"));
}

test("the only copy of a lost cluster's data outlasts any number of empty ones, of which the last three are kept", async (t) => {
  const empty = ["1", "2", "3", "4", "5"].map((text) => ["diverged", text] as const);
  assert.deepEqual(await keptAfter(t, [["diverged", "all keys"], ...empty]), ["all keys", "3", "4", "5"]);
});

test("files from before a recovery outlast any number of later resyncs", async (t) => {
  const later = ["22", "333", "4444", "55555"].map((text) => ["diverged", text] as const);
  assert.deepEqual(await keptAfter(t, [["superseded", "1"], ...later]), ["1", "333", "4444", "55555"]);
});

test("quarantined corrupt files evict only other corrupt ones", async (t) => {
  const lives = [
    ["superseded", "1"],
    ["damaged", "22"],
    ["damaged", "333"],
  ] as const;
  assert.deepEqual(await keptAfter(t, lives), ["1", "333"]);
});

test("a WAL at --wal-dir is not moved unless the observer has opened it before", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "fresh-start-"));
  t.after(() => rmSync(root, { recursive: true }));
  const paths = { dataDirectory: join(root, "data"), walDirectory: join(root, "log") };
  const directory = join(paths.dataDirectory, "member");
  for (const each of [join(directory, "db"), paths.walDirectory]) mkdirSync(each, { recursive: true });
  const machine = { clock: new MachineClock(), timers: new ManualTime(), random: new MachineRandom() };
  const platform = { ...machine, disk: new NodeDisk(), log: silentLog, raftLog: silentLog, segmentBytes: 1024 * 1024 };
  createWal({ kind: "join", memberId: 1n, clusterId: 2n, members: [], token: "" }, paths.walDirectory, platform);
  const hasLog = (): boolean => readdirSync(paths.walDirectory).some((name) => name.endsWith(".wal"));
  await assert.rejects(quarantineForResync(paths, { cause: "damaged", why: "" }, platform), /may be a member's/);
  assert.ok(hasLog());
  new MemberIdFile({ ...platform, directory }).write(1n);
  await quarantineForResync(paths, { cause: "damaged", why: "" }, platform);
  assert.ok(!hasLog());
});

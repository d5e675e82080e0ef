import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { silentLog } from "@quorate/world";
import { parseKeep } from "../config/backups.ts";
import { attemptBackup, type Made } from "./attempt.ts";
import { backupName, backupOf } from "./names.ts";
import { expiredOf } from "./retention.ts";
import type { Ask, Works } from "./worker-process.ts";

const nameOf = (hour: number): string => `quorate-20260101T0${hour}0000Z-rev${hour}-c1.db`;

/** An attempt at three o'clock that keeps one backup, at a place with those of one and two. `steps` tells what was done. */
function attempt(t: TestContext, changed: Partial<Works>): { made: Promise<Made>; steps: string[]; scratch: string } {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(scratch, { recursive: true }));
  const steps: string[] = [];
  const works = {
    prepare: async () => [1, 2].map((hour) => backupOf(nameOf(hour))),
    try: async () => "same",
    ...changed,
  };
  const ask = async (_limitMs: number, kind: keyof Works, ...args: unknown[]): Promise<unknown> => {
    steps.push(`${kind} ${backupOf(String(args.findLast((arg) => typeof arg === "string")))?.revision ?? ""}`.trim());
    return (works[kind] as (() => unknown) | undefined)?.();
  };
  const viewpoint = { clusterId: "c1", revision: 3, nowMs: Date.UTC(2026, 0, 1, 3) };
  const made = attemptBackup({
    config: { place: "/place", everyMs: 3_600_000, keep: parseKeep("1h") },
    scratch,
    ask: ask as Ask,
    log: silentLog,
    records: [],
    viewpoint: () => viewpoint,
    expired: (listed) => expiredOf(listed, viewpoint, parseKeep("1h"), 3_600_000),
    record: async (snapshot) => backupOf(backupName({ ...snapshot, series: "" }))!,
    capture: async (path) => {
      steps.push("capture");
      writeFileSync(path, "", { flag: "wx" });
      return { revision: 3, sizeBytes: 0, expected: { hash: 0, hashRevision: 3, compactRevision: -1 } };
    },
  });
  return { made, steps, scratch };
}

const refusing = (): Promise<never> => Promise.reject(new Error("refused"));

test("the last backup is removed only after the next is stored", async (t) => {
  const { made, steps, scratch } = attempt(t, {});
  assert.equal((await made).backup.name, nameOf(3));
  assert.deepEqual(steps, ["prepare", "remove 1", "capture", "try", "put 3", "remove 2"]);
  assert.deepEqual(readdirSync(scratch), []);
});

test("whichever step fails, nothing comes after it, and no file stays on the member's disk", async (t) => {
  for (const kind of ["prepare", "try", "put"]) {
    const { made, steps, scratch } = attempt(t, { [kind]: refusing });
    await assert.rejects(made, /refused/);
    assert.match(steps.at(-1)!, new RegExp(`^${kind}`));
    assert.deepEqual(readdirSync(scratch), []);
  }
});

test("a snapshot that a compaction has overtaken is taken again, but not for ever", async (t) => {
  const verdicts = ["overtaken", "same"] as const;
  let count = 0;
  const { made, steps } = attempt(t, { try: async () => verdicts[count++]! });
  await made;
  assert.deepEqual(steps.slice(2, -1), ["capture", "try", "capture", "try", "put 3"]);
  await assert.rejects(attempt(t, { try: async () => "overtaken" }).made, /compactions came between/);
});

test("a place that lets nothing be removed still gets its backup", async (t) => {
  assert.equal((await attempt(t, { remove: refusing }).made).removalProblem, "refused");
});

import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { expiredOf } from "@quorate/backups/catalog/retention";
import { type Backup, backupName, backupOf } from "@quorate/backups/format/backup-names";
import { parseRetention } from "@quorate/host/config/backups";
import { silentLog } from "@quorate/platform";
import { type AttemptResult, attemptBackup } from "./backup-attempt.ts";
import { NO_CA } from "./carried-ca.ts";
import type { CallWorker, WorkerCommands } from "./worker-process.ts";

const nameOf = (hour: number): string => `quorate-20260101T0${hour}0000Z-rev${hour}-c1.db`;

/**
 * Runs an attempt at 3:00 that retains one backup, in a destination with backups from 1:00 and 2:00. `steps` records
 * the actions.
 */
function attempt(
  t: TestContext,
  changed: Partial<WorkerCommands>,
  isMounted: (steps: readonly string[]) => boolean = () => true,
): { made: Promise<AttemptResult>; steps: string[]; scratch: string } {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(scratch, { recursive: true }));
  const steps: string[] = [];
  const works = {
    prepare: async () => [1, 2].map((hour) => backupOf(nameOf(hour))),
    try: async () => "same",
    claim: async () => true,
    expire: async () => true,
    ...changed,
  };
  const callWorker = async (_limitMs: number, kind: keyof WorkerCommands, ...args: unknown[]): Promise<unknown> => {
    const backup = kind === "expire" ? (args[1] as Backup) : kind === "put" ? backupOf(String(args[2])) : null;
    steps.push(`${kind} ${backup?.revision ?? ""}`.trim());
    return (works[kind] as (() => unknown) | undefined)?.();
  };
  const position = { clusterId: "c1", revision: 3, nowMs: Date.UTC(2026, 0, 1, 3) };
  const made = attemptBackup({
    config: {
      destination: "/place",
      everyMs: 3_600_000,
      keep: parseRetention("1h"),
      continuousMs: null,
      encryption: null,
      serverSideEncryption: null,
      settings: { to: "" },
    },
    fitsTestRestore: async () => true,
    carriedCa: () => NO_CA,
    scratch,
    callWorker: callWorker as CallWorker,
    log: silentLog,
    records: [],
    position: () => position,
    checkVolume: async () => (isMounted(steps) ? undefined : refusing()),
    review: (listed) => ({ expired: expiredOf(listed, position, parseRetention("1h"), 3_600_000), released: [] }),
    record: async (snapshot) => backupOf(backupName(snapshot))!,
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
  assert.deepEqual(steps, ["prepare", "expire 1", "capture", "try", "claim", "put 3", "expire 2"]);
  assert.deepEqual(readdirSync(scratch), []);
});

test("a failed step aborts the attempt, and leaves no file on the member's disk", async (t) => {
  for (const kind of ["prepare", "try", "claim", "put"]) {
    const { made, steps, scratch } = attempt(t, { [kind]: refusing });
    await assert.rejects(made, /refused/);
    assert.match(steps.at(-1)!, new RegExp(`^${kind}`));
    assert.deepEqual(readdirSync(scratch), []);
  }
});

test("a snapshot that raced with a compaction is retaken, a limited number of times", async (t) => {
  const verdicts = ["overtaken", "same"] as const;
  let count = 0;
  const { made, steps } = attempt(t, { try: async () => verdicts[count++]! });
  await made;
  assert.deepEqual(steps.slice(2, -1), ["capture", "try", "capture", "try", "claim", "put 3"]);
  await assert.rejects(attempt(t, { try: async () => "overtaken" }).made, /compactions came between/);
});

test("a backup whose name is taken uses the next second, and is never stored under an unclaimed name", async (t) => {
  let count = 0;
  const { backup } = await attempt(t, { claim: async () => ++count === 3 }).made;
  assert.equal(backup.name, nameOf(3).replace("00Z", "02Z"));
  const { made, steps } = attempt(t, { claim: async () => false });
  await assert.rejects(made, /has taken 20 names in a row/);
  assert.equal(steps.at(-1), "claim");
});

test("a destination that forbids deletions still receives the backup", async (t) => {
  assert.equal((await attempt(t, { expire: refusing }).made).removalProblem, "refused");
});

test("an attempt fails before its next write or deletion if the volume is unmounted meanwhile", async (t) => {
  for (const last of [undefined, "try", "put 3"]) {
    const { made, steps } = attempt(t, {}, (done) => done.at(-1) !== last);
    await assert.rejects(made, /refused/);
    assert.equal(steps.at(-1), last);
  }
});

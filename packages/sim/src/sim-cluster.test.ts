/**
 * Simulates whole clusters under faults, one for each seed. A failure names its seed: `npm run sim -- SEED --steps
 * 4000` (or the options that it names) replays it with its trace, and `--shrink` makes it smaller. SIM_SEEDS and SIM_FIRST_SEED choose other seeds.
 *
 *
 * covers: AP-01, RA-01, RA-02, RA-03, RA-04, RA-08, RA-09, RA-11, RA-12, RA-19, SN-01, WA-08
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FAULT_KINDS } from "./scenario.ts";
import { type SimOptions, simulate } from "./sim-cluster.ts";

const SEEDS = Number(process.env.SIM_SEEDS ?? 60);
const FIRST_SEED = Number(process.env.SIM_FIRST_SEED ?? 1);
const STEPS = 4000;

/** Runs so many seeds, none of which may break a promise, and adds up their counts. */
async function totalOf(seeds: number, options: Omit<SimOptions, "seed">): Promise<Record<string, number>> {
  const total: Record<string, number> = {};
  for (let seed = FIRST_SEED; seed < FIRST_SEED + seeds; seed++) {
    const { violation, steps, counts } = await simulate({ ...options, seed });
    if (violation !== null)
      throw new Error(`seed ${seed} with ${JSON.stringify(options)}, after ${steps} steps`, { cause: violation });
    for (const [name, count] of Object.entries(counts)) total[name] = (total[name] ?? 0) + count;
  }
  return total;
}

test(`no promise is broken, and the cluster recovers, in ${SEEDS} simulated worlds`, async () => {
  const total = await totalOf(SEEDS, { steps: STEPS });
  // A world in which nothing happens would break no promise either.
  const atLeast = { elections: 1, applied: 50, answered: 50, watched: 20, reconnects: 2 };
  for (const [name, each] of Object.entries(atLeast)) {
    assert.ok(total[name]! >= each * SEEDS, `${name}: ${total[name]}`);
  }
  assert.ok(total.snapshots! * 20 >= SEEDS, `${total.snapshots} snapshots between members`);
  assert.ok(total.undecided! * 50 <= SEEDS, `${total.undecided} histories too hard to judge`);
  for (const kind of FAULT_KINDS) assert.ok(total[kind]! * 12 >= SEEDS, `${kind}: ${total[kind]}`);
});

test("no promise is broken when members end in the midst of commits, rewrites and starts", async () => {
  const without = FAULT_KINDS.filter((kind) => kind !== "cutShort" && kind !== "badDisk");
  const total = await totalOf(Math.ceil(SEEDS / 2), { steps: 6000, without });
  const storage = ["compactions", "defragmentations", "rewrites", "manifestsReplaced", "manifestsTorn"];
  for (const name of [...storage, "cutsInWriting", "cutsInTidying", "cutsInStarting", "snapshotsAsFiles"]) {
    assert.ok(total[name]! > 0, `no ${name}`);
  }
  assert.ok(total.snapshots! > total.snapshotsAsFiles!, "no snapshots as bbolt");
});

test("a seed replays exactly, line by line, however many ran before", async () => {
  for (const seed of [3, 17]) {
    const traces: string[][] = [];
    for (let i = 0; i < 2; i++) {
      const lines: string[] = [];
      await simulate({ seed, steps: 3000, write: (line) => lines.push(line) });
      traces.push(lines);
    }
    assert.ok(traces[0]!.length > 500, `${traces[0]!.length} lines`);
    assert.deepEqual(traces[0], traces[1]);
  }
});

test("writing the trace does not change what happens", async () => {
  const silent = await simulate({ seed: 5, steps: 3000 });
  const loud = await simulate({ seed: 5, steps: 3000, write: () => {} });
  assert.deepEqual(silent, loud);
});

/**
 * Checks raft's promises under random schedules. A failure names its seed; `new SimulatedGroup(seed)` replays it.
 *
 * covers: AP-12 (etcd#10063), RA-10 (etcd#8525)
 * covers: RA-02, RA-03, RA-04, RA-15, RA-16, RA-17, MB-03, MB-04, MB-15, MB-16
 *
 * Some faults, put in on purpose, survive 150 schedules, so scripted tests look for them: committing an entry of an earlier
 * term by counting (figure_8.txt), a late heartbeat response that confirms a later read (read-only.test.ts), a read that
 * outlives a change of leader, and a configuration change that begins before the last one is applied (raw-node.test.ts).
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { sweep } from "@quorate/platform/testing";
import { SimulatedGroup } from "./testing/simulated-group.ts";

const SEEDS = Number(process.env.RAFT_SEEDS ?? sweep({ quick: 30, thorough: 150 }));
const FIRST_SEED = Number(process.env.RAFT_FIRST_SEED ?? 1);

test(`no safety property is violated, and the group recovers, in ${SEEDS} random schedules`, () => {
  const total = { elections: 0, committed: 0, reads: 0, stranded: 0 };
  for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
    const group = new SimulatedGroup(seed);
    try {
      group.run(5000);
      group.settle();
    } catch (error) {
      throw new Error(`seed ${seed}`, { cause: error });
    }
    total.elections += group.history.counts.elections;
    total.committed += group.history.counts.committed;
    total.reads += group.history.counts.reads;
    total.stranded += group.history.counts.stranded;
  }
  // Guard against vacuous runs: a schedule in which nothing happens would also pass.
  assert.ok(total.elections > SEEDS * 2, `${total.elections} elections`);
  assert.ok(total.committed > SEEDS * 10, `${total.committed} entries committed`);
  assert.ok(total.reads > SEEDS, `${total.reads} reads answered`);
  assert.ok(total.stranded * 50 <= SEEDS, `${total.stranded} groups stranded by losing their last but one voter`);
});

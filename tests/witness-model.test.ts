/**
 * Checks the model of the witness protocol with Spin: the protocol is safe within the bounds, each of its rules is needed,
 * and the model reaches the scenarios that the witness exists for. The model's header explains the settings.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { pathOf, without } from "./harness/programs.ts";

const MODEL = join(import.meta.dirname, "../packages/raft/model/witness.pml");

type Settings = Partial<Record<"TERMS" | "ENTRIES" | "REMOVAL" | "WITHOUT" | "FIND", string>>;

const EXHAUSTIVE_BOUNDS: readonly Settings[] = [
  { TERMS: "3", ENTRIES: "2", REMOVAL: "1" },
  { TERMS: "2", ENTRIES: "3", REMOVAL: "0" },
];

/** The default bounds of a search for a counterexample. They lie within the exhaustive bounds, and keep the search short. */
const SMALL_BOUNDS: Settings = { TERMS: "2", ENTRIES: "2", REMOVAL: "0" };

const REMOVED_RULES: readonly Settings[] = [
  { WITHOUT: "compareAndSwap", FIND: "twoLeaders" },
  { WITHOUT: "oneVotePerTerm", FIND: "twoLeaders" },
  { WITHOUT: "noVoteInEarlierTerm", FIND: "twoLeaders" },
  { WITHOUT: "voteIsConfirmed", FIND: "twoLeaders" },
  { WITHOUT: "candidateHasTerm", FIND: "lostCommit" },
  { WITHOUT: "candidateHasIndex", FIND: "lostCommit" },
  { WITHOUT: "engagedRejectsOthers", FIND: "lostCommit" },
  { WITHOUT: "engagedRejectsOthers", FIND: "staleRead" },
  { WITHOUT: "deposedLeaderStepsDown", FIND: "lostCommit" },
  { WITHOUT: "engagementIsConfirmed", FIND: "lostCommit" },
  { WITHOUT: "engagementEndsWithTerm", FIND: "lostCommit", TERMS: "3" },
  { WITHOUT: "readNeedsEngagement", FIND: "staleRead" },
  { WITHOUT: "silentBeforeRelease", FIND: "lostCommit" },
  { WITHOUT: "engagementIsNewWrite", FIND: "lostCommit" },
  { WITHOUT: "onlyDurableEntries", FIND: "lostCommit" },
  { WITHOUT: "unusedAfterOwnRemoval", FIND: "lostCommit", REMOVAL: "1" },
  { WITHOUT: "releasesOnlyOwnEngagement", FIND: "lostCommit" },
];

const SCENARIOS: readonly Settings[] = [
  { FIND: "commitAlone" },
  { FIND: "readAlone" },
  { FIND: "failoverAfterRelease" },
  { FIND: "reelectionWhileEngaged" },
  { FIND: "failoverAfterRemoval", REMOVAL: "1" },
  { FIND: "lateWrite" },
];

describe("the model of the witness protocol", { skip: without("spin", "gcc") }, () => {
  let cwd: string;

  before(() => {
    cwd = mkdtempSync(join(tmpdir(), "quorate-witness-model-"));
    copyFileSync(MODEL, join(cwd, "witness.pml"));
    execFileSync(pathOf("spin"), ["-a", "witness.pml"], { cwd, encoding: "utf8" });
    execFileSync(pathOf("gcc"), ["-O1", "-w", "-DSAFETY", "-DNOREDUCE", "-DMEMLIM=1024", "-o", "pan", "pan.c"], {
      cwd,
    });
  });

  after(() => rmSync(cwd, { recursive: true, force: true }));

  /** Returns the verifier's report. Its exit code is 0 even after a violation or a truncated search. */
  function search(env: Settings): string {
    return execFileSync(join(cwd, "pan"), ["-n", "-w22"], { cwd, env, encoding: "utf8" });
  }

  function assertFinds(settings: Settings): void {
    assert.match(search({ ...SMALL_BOUNDS, ...settings }), new RegExp(`assertion violated[ !(]+${settings.FIND}&&`));
  }

  for (const bounds of EXHAUSTIVE_BOUNDS) {
    test(`has one leader per term, no lost commit and no stale read within ${JSON.stringify(bounds)}`, (t) => {
      const report = search(bounds);
      assert.match(report, /^Full statespace search/m);
      assert.match(report, /errors: 0$/m);
      assert.doesNotMatch(report, /Search not completed|depth too small|out of memory|MEMLIM/);
      t.diagnostic(/\S+ states, stored/.exec(report)![0]);
    });
  }

  for (const each of REMOVED_RULES) test(`reaches ${each.FIND} without ${each.WITHOUT}`, () => assertFinds(each));

  for (const each of SCENARIOS) test(`reaches ${each.FIND} with all rules`, () => assertFinds(each));

  test("has no rule that these tests do not remove", () => {
    const rules = [...readFileSync(MODEL, "utf8").matchAll(/RULE\((\w+)\);/g)].map(([, name]) => name);
    assert.deepEqual(new Set(rules), new Set(REMOVED_RULES.map(({ WITHOUT }) => WITHOUT)));
  });
});

/**
 * Tests that a mutant counts as found only if its bug violated a guarantee, and that the results table keeps rows that
 * were not rerun.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { Mutant } from "./mutant.ts";
import { searchForMutant, type Verdict } from "./mutant-search.ts";
import { pageWith } from "./results-table.ts";
import type { Exit } from "./workspace-copy.ts";

const MUTANT: Mutant = { id: "first", fault: "It errs.", losesData: true, edits: [] };

function reported(spec: string | null, detail = ""): Exit {
  const report = { world: spec, oracle: spec === null ? null : "one leader", detail, seconds: 2, runs: 1 };
  return { code: spec === null ? 0 : 1, signal: null, stdout: `${JSON.stringify(report)}\n`, stderr: "" };
}

function exited(signal: NodeJS.Signals | null, stderr: string): Exit {
  return { code: signal === null ? 1 : null, signal, stdout: "", stderr };
}

const CASES: readonly [claim: string, patched: Exit, unpatched: Exit, verdict: Verdict][] = [
  ["a violation that only the patched code shows", reported("7"), reported(null), "found"],
  ["a violation that the unpatched code shows too", reported("7"), reported("7"), "CONTROL FAILS"],
  ["a run in which the unpatched code hangs", reported("7"), exited("SIGXCPU", ""), "CONTROL FAILS"],
  ["a search without a violation", reported(null), reported(null), "not found"],
  [
    "a patch that uses an undefined name",
    reported("7", "ReferenceError: x is not defined"),
    reported(null),
    "broken mutant",
  ],
  ["a patch that does not load", exited(null, "SyntaxError: Unexpected token"), reported(null), "broken mutant"],
  ["a search that exceeds its CPU time limit", exited("SIGXCPU", ""), reported(null), "hangs"],
  [
    "a search that exceeds its memory limit",
    exited("SIGABRT", "JavaScript heap out of memory"),
    reported(null),
    "out of memory",
  ],
];

for (const [claim, patched, unpatched, verdict] of CASES) {
  test(`${claim} gets the verdict "${verdict}"`, async () => {
    let isPatched = false;
    const copy = {
      patched: <T>(_mutant: Mutant, work: () => Promise<T>): Promise<T> => {
        isPatched = true;
        return work().finally(() => {
          isPatched = false;
        });
      },
      simulate: async (): Promise<Exit> => (isPatched ? patched : unpatched),
    };
    assert.equal((await searchForMutant(copy, MUTANT, { seconds: 1, from: 1 })).verdict, verdict);
  });
}

test("writing some results keeps the other rows, and counts neither an untested mutant nor an unsimulated bug as found", () => {
  const bugs = [MUTANT, { ...MUTANT, id: "second" }, { ...MUTANT, id: "third" }, { id: "fourth", outside: "Sockets." }];
  const found = { verdict: "found", spec: "7", oracle: "this | that", seconds: 2 } as const;
  let page = readFileSync(join(import.meta.dirname, "RESULTS.md"), "utf8");
  for (const id of ["first", "second"]) page = pageWith(page, bugs, new Map([[id, found]]), `${id} CPU`);
  assert.ok(page.includes("| first | It errs. | yes | found | 7 | 2.0 | this \\| that | first CPU |"));
  assert.ok(page.includes("Found within 60 s: 2 of 3 (66 %); not third."));
});

/**
 * Checks, without running any mutant, that the mutants match the code they patch and the documentation.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { KNOWN_BUGS } from "./known-bugs.ts";
import { isMutant, type Mutant, patchedFiles } from "./mutant.ts";
import { resultsOn } from "./results-table.ts";

const read = (file: string): string => readFileSync(join(import.meta.dirname, "../..", file), "utf8");

const ROWS: readonly string[] =
  read("../docs/internals/failure-catalog.md").match(/(?<=^\| )[A-Z]+-\d+(?= \|)/gm) ?? [];
const IDS = KNOWN_BUGS.map(({ id }) => id);
const ROWS_NAMED = IDS.flatMap((id) => /^[A-Z]+-\d+/.exec(id) ?? []);

test("every edit matches exactly once, and the patched file differs from the original and parses", () => {
  const problems: string[] = [];
  for (const mutant of KNOWN_BUGS.filter(isMutant)) {
    try {
      assert.notEqual(mutant.edits.length, 0, "it has no edits");
      for (const [file, text] of patchedFiles(mutant, read)) {
        assert.ok(text !== read(file), `it does not change ${file}`);
        stripTypeScriptTypes(text);
      }
    } catch (error) {
      problems.push(`${mutant.id}: ${(error as Error).message}`);
    }
  }
  assert.deepEqual(problems, []);
});

test("the overview of the tests has the numbers of the recorded results", () => {
  const results = resultsOn(read("sim/mutants/RESULTS.md"));
  const count = (some: readonly Mutant[]): string => {
    const unsearched = some.filter(({ id }) => !results.has(id)).length;
    const found = some.filter(({ id }) => results.get(id)?.verdict === "found").length;
    return `${some.length} | ${found} | ${some.length - found - unsearched} | ${unsearched} |`;
  };
  const mutants = KNOWN_BUGS.filter(isMutant);
  const page = read("../docs/concepts/how-it-is-tested.md");
  assert.deepEqual(page.match(/^\| (all|those that lose data) \|.*/gm), [
    `| all | ${count(mutants)}`,
    `| those that lose data | ${count(mutants.filter(({ losesData }) => losesData))}`,
  ]);
  const [, either] = [...read("sim/mutants/SAMPLES.md").matchAll(/^\| \*\*all.* (\d+) \|$/gm)].at(-1)!;
  assert.ok(page.includes(`together detect ${either}.`), `the last sample has ${either}`);
});

test("no two bugs have the same ID", () => {
  assert.deepEqual(
    IDS.filter((id, i) => IDS.indexOf(id) !== i),
    [],
  );
});

test("every ID in the failure catalog's format is a row of the catalog", () => {
  assert.deepEqual(
    ROWS_NAMED.filter((row) => !ROWS.includes(row)),
    [],
  );
});

test("every catalog row about applying entries, the WAL, snapshots, storage, Raft, membership and leases is listed", () => {
  const wanted = ROWS.filter((row) => /^(AP|WA|SN|ST|RA|MB|LE|X)-/.test(row));
  assert.equal(wanted.filter((row) => !ROWS_NAMED.includes(row)).join(" "), "");
});

/**
 * Checks, without running any mutant, that the mutants match the code they patch and docs/internals/failure-catalog.md.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { KNOWN_BUGS } from "./known-bugs.ts";
import { isMutant, patchedFiles } from "./mutant.ts";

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

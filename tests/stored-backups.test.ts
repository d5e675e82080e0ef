/**
 * This release's commands return the right data from the backup destinations of earlier releases. Each was recorded by
 * that release (stored-backups/record.ts), together with what its clients saw.
 */
import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { MAIN } from "./harness/processes.ts";
import { Installation } from "./stored-backups/installation.ts";
import { readDestination } from "./stored-backups/read-destination.ts";
import { unpackFolder } from "./stored-data/packed-folder.ts";

const RECORDED = join(import.meta.dirname, "stored-backups");
const names = globSync("*/contents.json", { cwd: RECORDED }).map(dirname).sort();
assert.ok(names.includes("1.2.0"), "1.2.0 was recorded");

for (const name of names) {
  test(`the commands read the destination ${name}`, async (t) => {
    await using quorate = new Installation(MAIN);
    unpackFolder(join(RECORDED, name, "backups"), join(quorate.directory, "backups"));
    await readDestination(t, quorate, JSON.parse(readFileSync(join(RECORDED, name, "contents.json"), "utf8")));
  });
}

import assert from "node:assert/strict";
import { test } from "node:test";
import { backupName, backupOf } from "./backup-names.ts";

const NAME = "quorate-20261224T180000Z-rev4711-cdf818194e3a8c32.db";

test("a backup's name contains the time, the revision and the cluster ID", () => {
  const told = { timeMs: Date.UTC(2026, 11, 24, 18), revision: 4711, clusterId: "cdf818194e3a8c32" };
  assert.equal(backupName({ ...told, timeMs: told.timeMs + 999 }), NAME);
  assert.deepEqual(backupOf(NAME, 7), { name: NAME, ...told, series: "", sizeBytes: 7 });
});

test("a name that only resembles a backup's is not parsed", () => {
  const alike = [`${NAME}.bak`, `old/${NAME}`, `${NAME}\n`, "backup.db", ""];
  const changed = [
    NAME.replace("1224", "0231"),
    NAME.replace("rev4", "rev04"),
    NAME.replace("4711", "9007199254740993"),
  ];
  for (const name of [...alike, ...changed]) assert.equal(backupOf(name), null, name);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Backup, backupOf } from "@quorate/backups/format/backup-names";
import { seriesWarnings } from "./series-warnings.ts";

const OURS = "aaaaaaaa";
const CLONE = "bbbbbbbb";

function at(hour: number, series: string): Backup {
  return { ...backupOf(`quorate-20260101T0${hour}0000Z-rev${hour}-c1.db`)!, series };
}

test("several backup series with one cluster ID produce a warning that says whether they overlap", () => {
  assert.deepEqual(seriesWarnings([at(1, OURS), at(2, OURS)]), []);
  assert.match(seriesWarnings([at(1, OURS), at(2, CLONE)])[0]!, /of 2 series\. A clone begins a new series, and so/);
  const lines = seriesWarnings([at(1, OURS), at(2, CLONE), at(3, OURS)]);
  assert.match(
    lines.join("\n"),
    /overlap in time.*\n {2}aaaaaaaa .* revisions 1 to 3, the latest is \S+-rev3-c1.db\n {2}bbbbbbbb /,
  );
});

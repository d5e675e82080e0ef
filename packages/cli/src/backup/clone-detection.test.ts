import assert from "node:assert/strict";
import { test } from "node:test";
import { type Archive, backupOf } from "@quorate/server/backups";
import { latestHistoryIn, ownAmong, seriesWarnings } from "./clone-detection.ts";
import type { ListedBackup } from "./inventory.ts";

const [OURS, CLONE] = ["aaaaaaaa", "bbbbbbbb"];

function at(hour: number, series: string, isOwn = series === OURS): ListedBackup {
  return { ...backupOf(`quorate-20260101T0${hour}0000Z-rev${hour}-c1.db`)!, series, place: "/b", members: [], isOwn };
}

const hoursOf = (backups: readonly ListedBackup[]): number[] => backups.map(({ revision }) => revision);

test("undelete uses the cluster's own backups and those from before its upgrade, but never a clone's", () => {
  const listed = [at(1, ""), at(2, OURS), at(3, CLONE), at(4, ""), at(5, OURS), at(6, OURS, false)];
  assert.deepEqual(hoursOf(ownAmong(listed, listed)), [1, 2, 5]);
});

test("in a directory that the members do not list, the backup series determines ownership", () => {
  const archive = [at(1, OURS), at(2, CLONE)];
  assert.deepEqual(hoursOf(ownAmong(archive, [at(9, OURS)])), [1]);
  assert.deepEqual(hoursOf(ownAmong(archive, [])), []);
  assert.deepEqual(hoursOf(ownAmong(archive.slice(0, 1), [])), [1]);
});

test("backups copied without owner markers are used, except those that the members list as a clone's", () => {
  const archive = [1, 2, 3, 4].map((hour) => at(hour, ""));
  assert.deepEqual(hoursOf(ownAmong(archive, [at(1, OURS), at(3, CLONE)])), [1, 2, 4]);
});

test("several backup series with one cluster ID produce a warning that says whether they overlap", () => {
  assert.deepEqual(seriesWarnings([at(1, OURS), at(2, OURS)]), []);
  assert.match(seriesWarnings([at(1, OURS), at(2, CLONE)])[0]!, /of 2 series\. A clone begins a new series, and so/);
  const lines = seriesWarnings([at(1, OURS), at(2, CLONE), at(3, OURS)]);
  assert.match(
    lines.join("\n"),
    /overlap in time.*\n {2}aaaaaaaa .* revisions 1 to 3, the latest is \S+-rev3-c1.db\n {2}bbbbbbbb /,
  );
});

test("without a member, a series goes back across reboots, but not across a restore, a reset or a clone", async () => {
  const latest = async (...backups: ListedBackup[]): Promise<number[]> => {
    const names = await latestHistoryIn({ destination: { text: "/b" }, backups, increments: [] } as unknown as Archive);
    return backups.flatMap(({ name }, i) => (names.has(name) ? [i] : []));
  };
  const [first, second, third] = [at(1, OURS), at(2, CLONE), at(3, "cccccccc")];
  assert.deepEqual(await latest(first, second, third), [0, 1, 2]);
  assert.deepEqual(await latest(first, second, { ...third, revision: 1e9 + 2 }), [2]);
  await assert.rejects(latest(first, second, { ...third, revision: 1 }), /several clusters share/);
  assert.deepEqual(await latest(first, second, { ...third, clusterId: "c2", revision: 1e9 + 2 }), [2]);
  await assert.rejects(latest(first, second, { ...third, clusterId: "c2" }), /several clusters share/);
  await assert.rejects(
    latest(first, second, at(3, OURS)),
    /choose one with --from \/b\/\S+-rev3-c1.db or --from \S+-rev2-/,
  );
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import { backupName, backupOf } from "./backup-names.ts";
import { type MarkerFact, markerLookup, markerName, markerOf } from "./markers.ts";

const BACKUP = backupOf("quorate-20261224T180000Z-rev4711-c1.db")!;

property("a marker's name is parsed back, and a changed name is parsed or ignored", (round) => {
  for (const chance of round.cases(300)) {
    const hex = (byteCount: number) => chance.bytes(byteCount).toString("hex");
    const ancestors = chance.list(chance.below(4), () => ({
      id: hex(4),
      revision: chance.oneIn(4) ? Infinity : 1 + chance.below(2 ** 30),
    }));
    const fact = chance.pick<MarkerFact>([
      { kind: "owner", series: `1f${hex(3)}`, digest: hex(8) },
      { kind: "hold", link: { chain: hex(4), sequence: chance.below(2 ** 30) } },
      { kind: "origin", origin: { timeline: hex(4), ancestors, replaces: chance.list(chance.below(3), () => hex(8)) } },
      { kind: "origin", origin: { timeline: hex(4), ancestors, replaces: [], recoveredMs: 1e12, isContested: true } },
    ]);
    const backup = backupOf(backupName({ ...BACKUP, clusterId: hex(chance.pick([4, 8])) }, chance.oneIn(2)))!;

    const name = markerName(backup, fact);
    assert.deepEqual(markerOf(name), { ...fact, name, backup });

    const changed = markerOf(chance.mutated(Buffer.from(name)).toString());
    if (changed !== null) assert.deepEqual(backupOf(changed.backup.name), changed.backup);
  }
});

test("the longest marker is a valid file name", () => {
  const revision = Number.MAX_SAFE_INTEGER;
  const clusterId = "f".repeat(16);
  const ancestors = Array(32).fill({ id: "aaaaaaaa", revision });
  const origin = { timeline: "bbbbbbbb", ancestors, replaces: Array(16).fill(clusterId), recoveredMs: 1e14 };
  const name = backupName({ timeMs: 0, revision, clusterId }, true);
  assert.ok(markerName({ name }, { kind: "origin", origin }).length <= 255);
});

test("markers that disagree say nothing of their backup", () => {
  const facts = ["aaaaaaaa", "bbbbbbbb"].flatMap((id): MarkerFact[] => [
    { kind: "owner", series: id, digest: id + id },
    { kind: "origin", origin: { timeline: id, ancestors: [], replaces: [] } },
  ]);
  assert.deepEqual(markerLookup(facts.map((fact) => markerOf(markerName(BACKUP, fact))!))(BACKUP), BACKUP);
});

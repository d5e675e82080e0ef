import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReportedMember } from "../report.ts";
import type { VolumeReport } from "../space-usage.ts";
import { diagnoseMembers, kinds, member } from "../testing/reports.ts";

const ALARM = { alarms: [{ memberId: "a1", type: "NOSPACE" }] };
const FULL = { freeBytes: 0, roomBytes: -20e6, missingBytes: 28e6 };

function on(volume: Partial<VolumeReport>, historyBytes = 0): ReportedMember {
  const space = { liveBytes: 5e6, quotaBytes: 2e9, historyBytes, historyLimitBytes: 2e9, compactsForSpace: false };
  const roomy = {
    totalBytes: 200e6,
    freeBytes: 100e6,
    databaseBytes: 5e6 + historyBytes,
    roomBytes: 70e6,
    missingBytes: 0,
  };
  return member(1, { space, volumes: [{ holds: "data", ...roomy, ...volume }] });
}

test("a volume is nearly full with less than a tenth of its size free, capped at 1 GiB", () => {
  const kindsAt = (totalBytes: number, roomBytes: number): string[] =>
    kinds(diagnoseMembers([on({ totalBytes, roomBytes })]));
  assert.deepEqual([kindsAt(200e6, 21e6), kindsAt(1e12, 1.1e9)], [[], []]);
  assert.deepEqual([kindsAt(200e6, 19e6), kindsAt(1e12, 1e9)], [["volume-nearly-full"], ["volume-nearly-full"]]);
  assert.equal(diagnoseMembers([on(FULL)]).health, "degraded", "also while the alarm is not raised");
});

test("the alarm advises freeing the history where that is enough, and deleting nothing where other programs fill the volume", () => {
  const [history, ...others] = diagnoseMembers([on(FULL, 140e6)], ALARM).findings;
  assert.match(history!.advice!, /data directory has 0 B of 200 MB free\. History takes about 140 MB/);
  assert.deepEqual([history!.ownCommands, others], [["space free --history"], []]);
  const [keys] = diagnoseMembers([on({ ...FULL, databaseBytes: 150e6 })], ALARM).findings;
  assert.deepEqual(keys!.ownCommands, ["space", "space free PREFIX"]);
  for (const [volume, advice] of [
    [{}, /deleting keys is not enough: enlarge the volume .* by 40 MB or more/],
    [{ holds: "wal", databaseBytes: 0 }, /--wal-dir.*Deleting keys frees nothing there/],
    [{ limitedBy: "inodes" }, /no inodes left.*df -i/],
    [{ limitedBy: "quota" }, /raise the quota and restart the member/],
  ] as const) {
    const [finding] = diagnoseMembers([on({ ...FULL, ...volume })], ALARM).findings;
    assert.match(finding!.advice!, advice);
    assert.equal(finding!.ownCommands, undefined);
  }
});

test("the alarm advises only the space that a blocked compaction needs, and deleting nothing", () => {
  const volume = { ...FULL, databaseBytes: 150e6, compactionMissingBytes: 3.2e6 };
  const [finding] = diagnoseMembers([on(volume)], ALARM).findings;
  assert.match(finding!.advice!, /compaction frees disk space only once .* by 4 MB or more/);
  assert.equal(finding!.ownCommands, undefined);
});

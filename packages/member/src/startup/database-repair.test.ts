import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { MEMBER_DIRECTORY, SimulatedMachine } from "../testing/simulated-machine.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { DatabaseRepair, isRepairUnfinished, mayStopToRepair } from "./database-repair.ts";
import { OfflineWal } from "./offline-wal.ts";
import { createWal } from "./open-member.ts";

const WHOLE = { kind: "offered" } as const;
const DAMAGED = { kind: "failed", message: "this member's database is damaged at revision 4" } as const;
const ETCD = { kind: "failed", message: "404 page not found" } as const;
const THREE = [1n, 2n, 3n];
type Offer = Parameters<typeof mayStopToRepair>[2][number]["offer"];

function stops(memberId: bigint, voters: readonly bigint[], offers: Record<number, Offer>): boolean {
  return mayStopToRepair(
    memberId,
    voters,
    Object.entries(offers).map(([id, offer]) => ({ id: BigInt(id), offer })),
  );
}

test("a member stops for a repair only if a database is offered and a quorum remains without it", () => {
  assert.equal(stops(1n, THREE, { 2: WHOLE, 3: WHOLE }), true);
  assert.equal(stops(3n, THREE, { 1: ETCD, 2: WHOLE }), true);
  assert.equal(stops(1n, THREE, { 2: ETCD, 3: ETCD }), false);
  assert.equal(stops(1n, THREE, { 2: WHOLE }), false);
  assert.equal(stops(1n, THREE, { 2: WHOLE, 4: WHOLE }), false, "a learner does not count");
});

test("of two corrupt members among three, one stops at a time", () => {
  assert.equal(stops(1n, THREE, { 2: DAMAGED, 3: WHOLE }), true);
  assert.equal(stops(2n, THREE, { 1: DAMAGED, 3: WHOLE }), false);
});

test("a learner, or one of two voters, stops for a repair without needing a remaining quorum", () => {
  assert.equal(stops(4n, THREE, { 1: WHOLE }), true);
  assert.equal(stops(1n, [1n, 2n], { 2: WHOLE }), true);
});

test("startup cleans up after a crash at the end of a repair, and no power failure brings back part of mended/", async () => {
  for (let seed = 0; seed < 20; seed++) {
    const machine = new SimulatedMachine({ random: new SeededRandom(seed) });
    const { disk } = machine;
    const time = new SimulatedMember().directories;
    const platform = machine.platformOf({ clock: time.clock, timers: time.timers });
    createWal(machine.identity, machine.settings.walDirectory, platform);
    const left = `${MEMBER_DIRECTORY}/${seed % 2 === 0 ? "mending" : "mended"}`;
    disk.makeDirectory(left);
    for (const name of ["one", "other"]) disk.open(`${left}/${name}`, "create").close();
    for (const directory of [left, MEMBER_DIRECTORY]) disk.syncDirectory(directory);
    assert.ok(isRepairUnfinished(disk, MEMBER_DIRECTORY));
    const log = new OfflineWal(machine.settings.walDirectory, platform);
    await new DatabaseRepair({
      memberDirectory: MEMBER_DIRECTORY,
      wal: log,
      platform,
      databasesAt: () => assert.fail(),
    }).finish();
    assert.deepEqual(disk.readDirectory(MEMBER_DIRECTORY), ["wal"]);
    disk.crash();
    assert.ok(!disk.exists(`${MEMBER_DIRECTORY}/mended`));
  }
});

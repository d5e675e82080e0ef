import assert from "node:assert/strict";
import { property } from "@quorate/platform/testing";
import { WalCorruptError, WalVersionError } from "./errors.ts";
import { createWal, DIRECTORY, described, entry, hardState, newDisk, openWal, save } from "./testing/wal-fixture.ts";

property("a log with any damage is refused, or has all saves but perhaps the last, which looks torn", (round) => {
  for (const chance of round.cases(150)) {
    const disk = newDisk(chance.seed);
    const wal = createWal(disk);
    const saved = chance.list(2 + chance.below(12), (i) => entry(i + 1, 1, chance.pick([0, 40, 600, 4000])));
    for (const each of saved) save(disk, wal, [each], hardState(1, each.index));
    wal.close();
    disk.runPending();
    const path = `${DIRECTORY}/${chance.pick(disk.readDirectory(DIRECTORY))}`;
    const good = disk.contents(path);
    const resized = chance.oneIn(3) ? chance.mutated(good) : good;
    // Two shifts that cancel out may zero the last sector stamps, which makes those saves appear unwritten.
    const bytes = resized.length === good.length ? chance.overwritten(good) : resized;
    // A fully zeroed last segment looks like a spare. Only the caller's `mustReach` can distinguish the two.
    if (bytes.every((byte) => byte === 0)) continue;
    disk.replace(path, bytes);
    const replay = round.attempt(() => openWal(disk).replay, WalCorruptError, WalVersionError);
    if (replay === undefined) continue;
    const count = Math.max(replay.entries.length, saved.length - 1);
    assert.deepEqual(described(replay.entries), described(saved.slice(0, count)));
    assert.deepEqual(replay.hardState, hardState(1, count));
  }
});

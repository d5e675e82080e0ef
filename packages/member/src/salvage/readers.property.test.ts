import assert from "node:assert/strict";
import { StorageVersionError } from "@quorate/mvcc";
import { SeededRandom } from "@quorate/platform/simulated";
import { property, sweep } from "@quorate/platform/testing";
import { WalVersionError } from "@quorate/wal";
import type { MemberFiles } from "./member-files.ts";
import { SalvageFixture } from "./testing/salvage-fixture.ts";

function contentsOf({ database, log }: MemberFiles): string[] {
  const records = [...database.state.records(), ...database.foundRecords()];
  return [
    ...records.map(({ main, sub, bytes }) => `${main}/${sub} ${Buffer.from(bytes).toString("latin1")}`),
    ...log.entries.map(({ index, term, data }) => `${index} ${term} ${Buffer.from(data).toString("latin1")}`),
  ];
}

property("whatever happens to a file, only records and entries that were written are read", async (round) => {
  const fixture = await SalvageFixture.start(round.seed);
  const random = new SeededRandom(round.seed);
  for (let step = 0; step < 80; step++) fixture.randomStep(random, false);
  fixture.end("stop");
  const written = new Set(contentsOf(fixture.read()));
  for (const chance of round.cases(sweep({ quick: 15, thorough: 60 }))) {
    const corrupt = (bytes: Uint8Array): Uint8Array =>
      chance.oneIn(2) ? chance.mutated(bytes) : chance.overwritten(bytes);
    fixture.with(chance.pick(fixture.paths()), corrupt, () => {
      const files = round.attempt(() => fixture.read(), StorageVersionError, WalVersionError);
      if (files === undefined) return;
      const read = contentsOf(files);
      assert.deepEqual(
        read.filter((each) => !written.has(each)),
        [],
      );
      assert.ok(read.length >= written.size - 1 || files.corruptions.length > 0, "a loss is reported");
    });
  }
});

/**
 * A member gets random writes, is stopped or killed, and one of its files is corrupted. The salvaged data is compared
 * with what the member held in memory. SALVAGE_SEEDS=100-200 runs other seeds.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { CompactionRequest } from "@quorate/api/messages";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { MEMBER_DIRECTORY } from "../testing/simulated-member.ts";
import type { Loss } from "./salvage.ts";
import { type Contents, SalvageFixture } from "./testing/salvage-fixture.ts";

const ROUNDS = 12;

/** `quick` is a short range of seeds that reaches all the situations that the test asserts. */
function* scenes(quick: string): Generator<[seed: number, random: SeededRandom]> {
  const seeds = process.env.SALVAGE_SEEDS ?? sweep({ quick, thorough: "1-8" });
  const [first, last] = seeds.split("-").map(Number) as [number, number];
  for (let seed = first; seed <= last; seed++) yield [seed, new SeededRandom(seed)];
}

async function randomScene(
  seed: number,
  random: SeededRandom,
  beforeEnd: (fixture: SalvageFixture) => void = () => {},
): Promise<SalvageFixture> {
  const fixture = await SalvageFixture.start(
    seed,
    { snapshotCount: seed % 3 === 0 ? 10_000 : 20 },
    2 ** [16, 19, 27][random.below(3)]!,
  );
  const stepCount = 150 + random.below(250);
  const [backupAt, restartAt, authAt] = [0, 0, 0].map(() => random.below(stepCount * 2));
  for (let step = 0; step < stepCount; step++) {
    if (step === backupAt) fixture.backUp();
    if (step === restartAt) await fixture.restart();
    if (step === authAt) fixture.enableAuth();
    fixture.randomStep(random, seed % 2 === 0);
  }
  beforeEnd(fixture);
  fixture.end(seed % 4 === 1 || random.below(4) === 0 ? "stop" : "kill");
  return fixture;
}

/** Picks a byte of a file, usually one that is in use. */
function randomPosition(fixture: SalvageFixture, random: SeededRandom): [path: string, position: number] {
  const kind = [".rev", ".rev", "manifest", "manifest", ".wal", ".wal", ""][random.below(7)]!;
  const paths = fixture.paths().filter((path) => path.endsWith(kind));
  const path = paths[random.below(paths.length)]!;
  const bytes = fixture.disk.contents(path);
  const end = bytes.findLastIndex((byte) => byte !== 0) + 1;
  const choice = random.below(8);
  if (choice === 0 || end === 0) return [path, random.below(Math.max(1, bytes.length))];
  for (;;) {
    const position = end - 1 - random.below(choice < 3 ? Math.min(end, 1500) : end);
    if (bytes[position] !== 0) return [path, position];
  }
}

test("one flipped bit anywhere in any file loses nothing", async () => {
  for (const [seed, random] of scenes("2-2")) {
    const fixture = await randomScene(seed, random);
    assert.deepEqual(fixture.read().corruptions, [], `seed ${seed}`);
    for (let round = 0; round < ROUNDS; round++) {
      const [path, position] = randomPosition(fixture, random);
      const bit = random.below(8);
      const what = `seed ${seed}: bit ${bit} at ${position} of ${path}`;
      fixture.with(
        path,
        (bytes) => bytes.fill(bytes[position]! ^ (1 << bit), position, position + 1),
        () => {
          const result = fixture.salvageUnlessNewer();
          if (result !== null) assert.deepEqual([result.loss, result.contents], [null, fixture.expected], what);
        },
      );
    }
  }
});

const HARMS: Record<string, (bytes: Uint8Array, position: number, random: SeededRandom) => Uint8Array | null> = {
  "random bytes": (bytes, position, random) => {
    for (let at = position; at < position + 9; at++) bytes[at] = random.below(256);
    return bytes;
  },
  "a sector of zeroes": (bytes, position) => bytes.fill(0, position & ~511, (position | 511) + 1),
  "cut short": (bytes, position) => bytes.subarray(0, position),
  removed: () => null,
};

test("after wider corruption every key is right or is covered by the report, and nobody gains access", async () => {
  const outcomes = { complete: 0, named: 0, unnamed: 0, lockedDown: 0 };
  for (const [seed, random] of scenes("1-2")) {
    const fixture = await randomScene(seed, random);
    for (let round = 0; round < ROUNDS; round++) {
      const [path, position] = randomPosition(fixture, random);
      const [name, corrupt] = Object.entries(HARMS)[random.below(4)]!;
      // A zeroed or removed end of the WAL is indistinguishable from a write torn by a crash.
      if (name !== "random bytes" && fixture.isInUnflushedEnd(path, name === "removed" ? Infinity : position)) continue;
      const what = `seed ${seed}: ${name} at ${position} of ${path}`;
      fixture.with(
        path,
        (bytes) => corrupt(bytes, position, random),
        () => {
          const result = fixture.salvageUnlessNewer();
          if (result === null) return;
          const { loss, contents } = result;
          if (loss === null) assert.deepEqual(contents, fixture.expected, what);
          else assertCovered(fixture, loss, contents, what);
          outcomes.complete += loss === null ? 1 : 0;
          outcomes.named += loss?.keys.size ? 1 : 0;
          outcomes.unnamed += loss?.unnamed.length ? 1 : 0;
          outcomes.lockedDown += loss?.revokedRoles ? 1 : 0;
        },
      );
    }
  }
  assert.ok(
    Object.values(outcomes).every((count) => count > 0),
    JSON.stringify(outcomes),
  );
});

test("with a corrupt donor that lags or has compacted differently, every key is correct or is covered by the report", async () => {
  let improvedCount = 0;
  for (const [seed, random] of scenes("1-1")) {
    const fixture = await randomScene(seed, random, (fixture) => {
      fixture.flush();
      fixture.copyTo("/earlier");
      for (let left = random.below(3) * 10; left > 0; left--) fixture.randomStep(random, false);
      const revision = fixture.simulated.member.state.store.revision - random.below(100);
      if (random.below(3) > 0) fixture.call("KV/Compact", CompactionRequest, { revision });
      fixture.flush();
    });
    const { lastIndex } = fixture.read().log;
    for (let round = 0; round < ROUNDS / 2; round++) {
      const [own, donor] = round % 2 === 0 ? [MEMBER_DIRECTORY, "/earlier"] : ["/earlier", MEMBER_DIRECTORY];
      const harms: string[] = [];
      const harmed = (directory: string, work: () => void): void => {
        const kind = [".rev", ".rev", ".rev", "manifest", ".wal"][random.below(5)]!;
        const paths = fixture.disk.paths().filter((path) => path.startsWith(directory) && path.endsWith(kind));
        const path = paths[random.below(paths.length)]!;
        const bytes = fixture.disk.contents(path);
        const end = bytes.findLastIndex((byte) => byte !== 0) + 1;
        const position = end - random.below(Math.min(end, 30_000) + 1);
        harms.push(`${position} of ${path}`);
        fixture.with(path, (bytes) => HARMS["random bytes"]!(bytes, Math.max(position, 32), random), work);
      };
      harmed(own, () =>
        harmed(donor, () => {
          const what = `seed ${seed}: random bytes at ${harms.join(" and ")}`;
          const files = fixture.read(own);
          const { loss, contents, lastEntry } = fixture.salvage([], {
            files,
            donors: new Map([[donor, fixture.read(donor)]]),
          });
          // The earlier copy reaches the member's last entry only with the donor's entries.
          if (own !== MEMBER_DIRECTORY && lastEntry.index < lastIndex) return;
          if (loss !== null) return assertCovered(fixture, loss, contents, what);
          assert.deepEqual(contents, fixture.expected, what);
          if (fixture.salvage([], { files }).loss !== null) improvedCount++;
        }),
      );
    }
  }
  assert.ok(improvedCount > 0);
});

function assertCovered(fixture: SalvageFixture, loss: Loss, contents: Contents, what: string): void {
  const { expected } = fixture;
  for (const key of new Set([...expected.keys.keys(), ...contents.keys.keys()])) {
    const [right, found] = [expected.keys.get(key), contents.keys.get(key)];
    if (found !== undefined)
      assert.ok(fixture.wasSent(key, found.value), `${what}: ${key} has a value that nobody wrote`);
    if (right?.value === found?.value && right?.lease === found?.lease) continue;
    const changedAt = fixture.changedAt.get(key) ?? [];
    const isInHole = loss.unnamed.some(
      ({ first, last, mayHideChanges }) =>
        changedAt.some((at) => first <= at && at <= last) && (mayHideChanges || found === undefined),
    );
    const isNamed = loss.keys.has(key) || loss.uncertainKeys.includes(key) || loss.expiredKeys.includes(key);
    const isInLostEntry = loss.entries.some(({ firstIndex }) => firstIndex <= fixture.changedByEntry.get(key)!);
    assert.ok(
      isNamed || isInHole || isInLostEntry,
      `${what}: ${key}, changed at ${changedAt}, is of ${found?.modRevision}: ${inspect(loss)}`,
    );
  }
  for (const { lease } of contents.keys.values()) assert.ok(lease === 0n || contents.leases.includes(lease), what);
  if (!loss.areRowsLost) assert.deepEqual([contents.leases, contents.auth], [expected.leases, expected.auth], what);
  if (loss.revokedRoles !== null) {
    assert.deepEqual([contents.auth.isEnabled, contents.auth.grants], [true, ["root new: root"]], what);
  } else if (expected.auth.isEnabled) {
    assert.deepEqual(contents.auth, expected.auth, what);
  }
}

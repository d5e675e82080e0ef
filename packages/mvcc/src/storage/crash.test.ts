import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { property } from "@quorate/platform/testing";
import { type SimDiskCall, systemError } from "@quorate/wal/testing";
import { type Storage, type StorageBatch, StorageFailedError } from "../backend/storage.ts";
import { collect } from "../backend/testing/records.ts";
import { record, writeSnapshot } from "../backend/testing/snapshot-suite.ts";
import { batchOf, close, commit, defragment, dropsOf } from "../backend/testing/storage-suite.ts";
import { removeDirectory } from "./database-directory.ts";
import { DIRECTORY, SimulatedStorages } from "./testing/simulated-storages.ts";

const CHANGING: readonly SimDiskCall[] = [
  "write",
  "sync",
  "truncate",
  "rename",
  "remove",
  "syncDirectory",
  "open",
  "makeDirectory",
];

/** What a database holds, as texts. */
interface State {
  readonly records: readonly string[];
  readonly rows: Readonly<Record<string, string>>;
}

const EMPTY: State = { records: [], rows: {} };

function stateOf(storage: Storage): State {
  const rows: Record<string, string> = {};
  storage.scan("lease", (key, value) => {
    rows[Buffer.from(key).toString()] = Buffer.from(value).toString();
  });
  return { records: collect(storage), rows };
}

/** A batch that adds records from `main` on, drops a run of old ones and changes a row, and the state after it. */
function nextOf(random: SeededRandom, { records, rows }: State, main: number): [StorageBatch, State] {
  const added = Array.from({ length: random.below(30) }, (_, i) => {
    const noise = Array.from({ length: random.below(40) }, () => random.below(2 ** 30).toString(36)).join("");
    return [`${main + (i >> 1)}/${i & 1}${random.oneIn(9) ? "t" : ""}`, `the same in all of them ${noise}`] as const;
  });
  const all = [...records, ...added.map(([name, text]) => `${name} ${text}`)];
  const [start, count] = [random.below(all.length + 1), random.oneIn(3) ? random.below(120) : 0];
  const dropped = all.filter((_, i) => i >= start && i < start + count && !random.oneIn(8));
  const key = `k${random.below(6)}`;
  const value = random.oneIn(3) ? null : `${main}`;
  const { [key]: _, ...others } = rows;
  const batch = {
    ...batchOf(added),
    drops: dropsOf(...dropped.map((text) => text.split(" ")[0]!)),
    changes: [{ table: "lease", key: Buffer.from(key), value: value === null ? null : Buffer.from(value) } as const],
  };
  return [
    batch,
    {
      records: all.filter((text) => !dropped.includes(text)),
      rows: value === null ? others : { ...others, [key]: value },
    },
  ];
}

/**
 * Lets `count` changing calls pass and fails all after them, as if the process had ended there. Returns whether it came to that.
 * @param failsSync a sync that does not pass has failed, after which the system takes its pages for written. Otherwise it has not
 * begun, and any of them may still reach the disk.
 */
function failAfter({ disk }: SimulatedStorages, count: number, failsSync = false): () => boolean {
  let left = count;
  disk.onCall = (call, path) => {
    if (!CHANGING.includes(call) || left-- > 0) return null;
    if (!failsSync) disk.kill();
    return systemError("EROFS", call, path);
  };
  return () => left < 0;
}

// covers: AP-01 AP-03 AP-04 X-10 WA-07
property(
  "after a kill, a power failure or a failed sync at any call, a database is as its last commit or the one under way left it",
  async (round) => {
    for (const { seed } of round.cases(40)) {
      const random = new SeededRandom(seed);
      const storages = new SimulatedStorages(seed, 8192);
      let possible = [EMPTY];
      let main = 2;
      for (let generation = 0; generation < 25; generation++) {
        const hasEnded = failAfter(storages, random.below(random.pick([12, 60, 200])), random.oneIn(3));
        try {
          const storage = storages.open();
          let state = stateOf(storage);
          assert.deepEqual(
            state,
            possible.find((each) => each.records.join() === state.records.join() && isSame(each.rows, state.rows)),
            `seed ${seed}`,
          );
          // What a start has shown stays: the log may be cut behind it.
          possible = [state];
          for (; !hasEnded() && !random.oneIn(20); main += 20) {
            const [batch, next] = nextOf(random, state, main + 20);
            possible = [state, next];
            await commit(storage, batch);
            state = next;
            possible = [state];
            if (random.oneIn(3)) await storages.idle();
            if (random.oneIn(10)) storage.releaseIdleResources();
            if (random.oneIn(10)) await defragment(storage);
            if (!hasEnded()) assert.deepEqual(stateOf(storage), state, `seed ${seed}`);
          }
        } catch (error) {
          if ((error as NodeJS.ErrnoException).code !== "EROFS") throw error;
        }
        main += 40;
        storages.end(random.pick(["kill", "power"]));
      }
      assert.deepEqual(storages.corruptions, []);
    }
  },
);

function isSame(one: State["rows"], other: State["rows"]): boolean {
  return JSON.stringify(Object.entries(one).sort()) === JSON.stringify(Object.entries(other).sort());
}

test("a failed sync is never tried again", async () => {
  // covers: WA-08
  const storages = new SimulatedStorages(1);
  const storage = storages.open();
  storages.disk.onCall = (call, path) => (call === "sync" ? systemError("EIO", call, path) : null);
  await assert.rejects(commit(storage, batchOf([["2/0", "a"]])), { kind: "StorageFailed", code: "EIO" });
  storages.disk.onCall = (call) => (call === "write" ? assert.fail("something is written") : null);
  await assert.rejects(commit(storage, batchOf([["2/0", "a"]])), StorageFailedError);
  await close(storage);
});

test("a commit whose sync has failed, and which the next start has shown, survives a power failure", async () => {
  const storages = new SimulatedStorages(1);
  const storage = storages.open();
  // It takes several sectors: cutting the manifest at its end writes the last one anyway.
  const value = "1".repeat(2000);
  storages.disk.onCall = (call, path) => (call === "sync" ? systemError("EIO", call, path) : null);
  await assert.rejects(commit(storage, batchOf([], [`lease a=${value}`])), StorageFailedError);
  for (const end of ["kill", "power"] as const) {
    storages.end(end);
    assert.deepEqual(stateOf(storages.open()).rows, { a: value }, end);
  }
});

test("commits to a manifest that a killed process had just renamed survive a power failure", async () => {
  for (let seed = 1; seed <= 8; seed++) {
    const storages = new SimulatedStorages(seed);
    const storage = storages.open();
    storages.disk.onCall = (call, path) => (call === "syncDirectory" ? systemError("EROFS", call, path) : null);
    await assert.rejects(defragment(storage), StorageFailedError);
    storages.end("kill");
    // A row needs no new file, whose name would be synced together with the manifest's.
    await commit(storages.open(), batchOf([], ["lease a=1"]));
    storages.end("power");
    assert.deepEqual(stateOf(storages.open()).rows, { a: "1" }, `seed ${seed}`);
  }
});

for (const form of ["bbolt", "files"] as const) {
  test(`a snapshot as ${form} that the disk fails to write, wherever, leaves no file and a storage that goes on`, async () => {
    const storages = new SimulatedStorages(1);
    const storage = storages.open();
    for (let failAt = 0; !storages.disk.exists("/snapshot"); failAt++) {
      await commit(storage, batchOf([[`${failAt + 2}/0`, record(failAt + 2, "a".repeat(100))]]));
      await storages.idle();
      let calls = 0;
      storages.disk.onCall = (call, path) =>
        call !== "remove" && calls++ === failAt ? systemError("ENOSPC", call, path) : null;
      const code = await writeSnapshot(storage, "/snapshot", { form }).then(
        () => "",
        (error) => error.code,
      );
      storages.disk.onCall = null;
      assert.deepEqual([code, storages.disk.exists("/snapshot")], calls > failAt ? ["ENOSPC", false] : ["", true]);
    }
    assert.deepEqual(storages.corruptions, []);
  });
}

/** A closed database of several files, and what it holds. */
async function filled(storages: SimulatedStorages, form: "bbolt" | "files"): Promise<State> {
  const storage = storages.open();
  const records = Array.from({ length: 200 }, (_, i) => [`${i + 2}/0`, record(i + 2, `${i}`.repeat(50))] as const);
  await commit(storage, batchOf(records, ["lease a=1"]));
  await writeSnapshot(storage, "/snapshot", { form });
  const state = stateOf(storage);
  await close(storage);
  return state;
}

for (const by of ["kill", "power"] as const) {
  for (const form of ["bbolt", "files"] as const) {
    test(`a database that was being built from ${form} at a ${by} is whole or empty`, async () => {
      // covers: SN-04
      for (let count = 0, isComplete = false; !isComplete; count++) {
        const storages = new SimulatedStorages(count);
        const whole = await filled(storages, form);
        failAfter(storages, count);
        isComplete = await storages.readSnapshot("/snapshot", "/copy").read.then(Boolean, () => false);
        storages.end(by);
        const state = stateOf(storages.open("/copy"));
        assert.deepEqual(state, isComplete || state.records.length > 0 ? whole : EMPTY, `after ${count} calls`);
      }
    });
  }

  test(`a database that was being removed at a ${by} is whole or empty`, async () => {
    // covers: SN-04 (etcd#14246)
    for (let seed = 0; seed < 60; seed++) {
      const storages = new SimulatedStorages(seed);
      const whole = await filled(storages, "files");
      const hasEnded = failAfter(storages, seed % 15);
      try {
        removeDirectory(storages.disk, DIRECTORY);
      } catch {
        assert.ok(hasEnded());
      }
      storages.end(by);
      const state = stateOf(storages.open());
      assert.deepEqual(state, state.records.length > 0 ? whole : EMPTY, `seed ${seed}`);
      assert.equal(storages.files().length > 0, state.records.length > 0);
    }
  });
}

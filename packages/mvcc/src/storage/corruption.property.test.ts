/**
 * Fuzzes the manifest, the revision files and native snapshots with arbitrary corruption. corruption.test.ts tests the
 * behavior after detection.
 */
import assert from "node:assert/strict";
import { property, sweep } from "@quorate/platform/testing";
import { InexactInteger, MalformedMessage } from "@quorate/protobuf";
import { SnapshotCorruptError, type Storage, StorageCorruptError } from "../backend/storage.ts";
import { collect } from "../backend/testing/records.ts";
import { record, writeSnapshot } from "../backend/testing/snapshot-suite.ts";
import { batchOf, close, commit, dropsOf } from "../backend/testing/storage-suite.ts";
import { Catalog } from "./file-catalog.ts";
import { DIRECTORY, SimulatedStorages } from "./testing/simulated-storages.ts";

const MANIFEST = `${DIRECTORY}/manifest`;
/** The size of the manifest's header: the confirmed end and its checksum. */
const END_BYTES = 12;
/** The size of a native snapshot's header: the magic and the length of the edit. */
const PACKED_HEAD_BYTES = 12;

function stateOf(storage: Storage): string[] {
  return [...collect(storage), `lease ${storage.get("lease", Buffer.from("last"))}`];
}

/** Creates a closed database with several files and dropped records, and a native snapshot of it at /snapshot. */
async function filled(): Promise<{ storages: SimulatedStorages; state: string[] }> {
  const storages = new SimulatedStorages(1, 400);
  const storage = storages.open();
  for (let from = 2; from < 22; from += 5) {
    const mains = Array.from({ length: 5 }, (_, i) => from + i);
    const records = mains.map(
      (main) => [`${main}/0`, record(main, `much the same in all ${main} `.repeat(4))] as const,
    );
    await commit(storage, batchOf(records, [`lease last=${from}`]));
  }
  await commit(storage, { ...batchOf([]), drops: dropsOf("3/0", "20/0") });
  await writeSnapshot(storage, "/snapshot", { form: "files" });
  const state = stateOf(storage);
  await close(storage);
  return { storages, state };
}

/** Restores /snapshot. Returns a function that returns its state, or throws the error that rejected it. */
async function readSnapshot(storages: SimulatedStorages): Promise<() => string[]> {
  try {
    const storage = await storages.readSnapshot("/snapshot", "/copy").read;
    return () => stateOf(storage);
  } catch (error) {
    return () => {
      throw error;
    };
  }
}

property("a corrupt manifest or revision file is either rejected or read back unchanged", async (round) => {
  for (const chance of round.cases(sweep({ quick: 12, thorough: 60 }))) {
    const { storages, state } = await filled();
    const path = chance.pick([MANIFEST, chance.pick(storages.files())]);
    const good = storages.disk.contents(path);
    const bytes = chance.oneIn(4) ? chance.mutated(good) : chance.overwritten(good);
    storages.disk.replace(path, bytes);
    const read = round.attempt(() => stateOf(storages.open()), StorageCorruptError);
    // A manifest that has lost both its confirmed end and whole trailing edits is indistinguishable from an older
    // manifest.
    const isLikeOlder = bytes.length < good.length && !bytes.subarray(0, END_BYTES).equals(good.subarray(0, END_BYTES));
    if (read !== undefined && !(path === MANIFEST && isLikeOlder)) assert.deepEqual(read, state);
  }
});

property("a corrupt native snapshot is either rejected or read back unchanged", async (round) => {
  for (const chance of round.cases(sweep({ quick: 6, thorough: 30 }))) {
    const { storages, state } = await filled();
    storages.disk.replace("/snapshot", chance.mutated(storages.disk.contents("/snapshot")));
    const read = round.attempt(await readSnapshot(storages), SnapshotCorruptError);
    if (read !== undefined) assert.deepEqual(read, state);
  }
});

property(
  "an invalid catalog with a valid checksum is rejected or read, without trusting its lengths",
  async (round) => {
    const packed = Buffer.from((await filled()).storages.disk.contents("/snapshot"));
    const good = packed.subarray(PACKED_HEAD_BYTES, PACKED_HEAD_BYTES + packed.readUInt32LE(PACKED_HEAD_BYTES - 4));
    for (const chance of round.cases(1000)) {
      const edit = chance.mutated(good);
      round.attempt(() => new Catalog().applyFirst(edit), MalformedMessage, InexactInteger);
    }
  },
);

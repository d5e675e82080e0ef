import assert from "node:assert/strict";
import { test } from "node:test";
import { Membership } from "@quorate/membership";
import { Backend, type Storage, type Table } from "@quorate/mvcc";
import { MemoryImage, MemoryStorage } from "@quorate/mvcc/testing";
import { NO_BYTES } from "@quorate/platform";
import { Entry, EntryType, index, term } from "@quorate/raft";
import { Wal } from "@quorate/wal";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { OfflineWal } from "./offline-wal.ts";
import { createWal } from "./open-member.ts";

const DIRECTORY = "/data/member/wal";
const VOTE = 9n;

/**
 * Returns a member that voted in term 3. Its WAL has a snapshot marker at 2 and entries up to 8, those from 6 on in
 * term 2. The commit index is 4.
 */
function machine(): SimulatedMember {
  const simulated = new SimulatedMember();
  const platform = simulated.directories;
  createWal(simulated.identity, DIRECTORY, platform);
  const { wal } = Wal.open({ ...platform, directory: DIRECTORY });
  const entries = [1, 1, 1, 1, 1, 2, 2, 2].map(
    (each, i) => new Entry(EntryType.Normal, term(each), index(i + 1), NO_BYTES),
  );
  wal.save(entries, { term: term(3), vote: VOTE, commit: index(4) }, assert.ifError);
  simulated.settle();
  wal.saveSnapshotMark({ index: index(2), term: term(1), confState: NO_BYTES }, null, assert.ifError);
  simulated.settle();
  wal.close();
  return simulated;
}

function databaseAt(at: number, ofTerm: number, memberId: bigint): Storage {
  const storage = new MemoryStorage({ image: new MemoryImage() });
  const backend = new Backend({ storage });
  const put = (table: Table, key: Uint8Array, value: Uint8Array | null): void => backend.put(table, key, value);
  new Membership(1n, { put, scan: () => {} }).apply({
    kind: "add",
    member: { id: memberId, peerUrls: ["http://m:2380"], isLearner: false, name: "m", clientUrls: [] },
  });
  backend.applied(at, ofTerm);
  backend.flush(assert.ifError);
  storage.step();
  return storage;
}

/**
 * Returns what startup finds in the WAL after it has adopted a database twice, with a power failure after each time.
 */
async function after(at: number, ofTerm: number): Promise<string> {
  const simulated = machine();
  for (let i = 0; i < 2; i++) {
    const log = new OfflineWal(DIRECTORY, simulated.directories);
    const taken = log.adopt(databaseAt(at, ofTerm, simulated.identity.memberId));
    simulated.settle();
    await taken;
    simulated.crash();
  }
  const { snapshotMark, lastIndex, hardState } = Wal.open({ ...simulated.directories, directory: DIRECTORY }).replay;
  return `from ${snapshotMark!.index} to ${lastIndex}, term ${hardState!.term}, vote ${hardState!.vote}`;
}

//
test("a WAL that has the database's last entry keeps all its acknowledged entries", async () => {
  for (const [at, ofTerm] of [
    [2, 1],
    [4, 1],
    [6, 2],
    [8, 2],
  ] as const) {
    assert.equal(await after(at, ofTerm), "from 2 to 8, term 3, vote 9");
  }
});

test("any other WAL restarts after the database's last entry, and keeps its vote unless the term increases", async () => {
  assert.equal(await after(20, 2), "from 20 to 20, term 3, vote 9");
  assert.equal(await after(7, 3), "from 7 to 7, term 3, vote 9");
  assert.equal(await after(20, 4), "from 20 to 20, term 4, vote 0");
});

test("a database is rejected if it is too old, has a different history, or does not list the member", () => {
  const simulated = machine();
  const { memberId } = simulated.identity;
  const log = new OfflineWal(DIRECTORY, simulated.directories);
  assert.throws(() => log.check(databaseAt(1, 1, memberId)), /at index 1, the WAL starts at 2/);
  assert.throws(() => log.check(databaseAt(4, 2, memberId)), /another history/);
  assert.throws(() => log.check(databaseAt(4, 1, 5n)), /does not list this member/);
});

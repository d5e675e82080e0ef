/**
 * Tests imports of synthetic etcd directories. tests/etcd-import-export.test.ts uses the directories of real etcd servers.
 */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { encodeRaftRequest, RaftOp } from "@quorate/api";
import { PutRequest } from "@quorate/api/messages";
import { BboltWriter } from "@quorate/bbolt";
import { readEtcdLog, readSnapFile, snapFileName, writeEtcdLog, writeSnapFile } from "@quorate/etcd-wal";
import { encodeMember, encodeV2Store, type Member, rolesOf } from "@quorate/membership";
import { TABLES, type Table } from "@quorate/mvcc";
import { NO_BYTES, silentLog } from "@quorate/platform";
import { EMPTY_CONF_STATE, Entry, EntryType, type HardState, index, term } from "@quorate/raft";
import type { MemberResources, Platform } from "../../../member/src/startup/open-member.ts";
import { openDataDirectory } from "../data-directory/open-data-directory.ts";
import { NodeDisk } from "../system/disk.ts";
import { exportEtcd } from "./export-etcd.ts";
import { importEtcd } from "./import-etcd.ts";
import { configOfDirectory, machinePlatform } from "./staging-directory.ts";

const root = mkdtempSync(join(tmpdir(), "import-etcd-"));
after(() => rmSync(root, { recursive: true }));

/** A small WAL segment size, because preallocating the default size is slow. */
const SEGMENT_BYTES = 64 * 1024;
const disk = new NodeDisk();
const IDENTITY = { memberId: 0x8e9e_05c5_2164_694dn, clusterId: 0xcdf8_1819_4e3a_8c32n };
const OTHER = 0x1234n;

function member(id: bigint, isLearner = false): Member {
  return { id, peerUrls: [`http://127.0.0.1:1${id}`], isLearner, name: `m${id}`, clientUrls: ["http://127.0.0.1:1"] };
}

function put(at: number, inTerm: number): Entry {
  const request = PutRequest.encode({ key: Buffer.from(`key${at}`), value: Buffer.from("value") });
  const data = encodeRaftRequest(1, at, NO_BYTES, 0, RaftOp.Put, request, 0, request.length);
  return new Entry(EntryType.Normal, term(inTerm), index(at), data);
}

/** Returns put entries for the indexes `[from, until]`. */
function puts(from: number, until: number, inTerm = 3): Entry[] {
  return Array.from({ length: until - from + 1 }, (_, i) => put(from + i, inTerm));
}

interface Row {
  readonly table: Table;
  readonly key: string;
  readonly value: Uint8Array;
}

interface Made {
  readonly startIndex?: number;
  readonly entries?: readonly Entry[];
  readonly hardState?: HardState;
  /** The storage version in the database, or null for none, as in etcd 3.4. */
  readonly appliedIndex?: number;
  readonly appliedTerm?: number | null;
  readonly members?: readonly Member[];
  /** The members table. Default: `members`, which the snapshot has. */
  readonly table?: readonly Member[];
  readonly version?: string;
  readonly removed?: readonly bigint[];
}

let count = 0;

/** Creates an etcd data directory. By default its applied index is 5, and its Raft log spans 3 to 8. */
function etcdDirectory(staging: Made = {}): string {
  const { startIndex = 2, appliedIndex = 5, appliedTerm = 3, members = [member(IDENTITY.memberId)] } = staging;
  const directory = join(root, `etcd${++count}`);
  const snapDirectory = `${directory}/member/snap`;
  mkdirSync(snapDirectory, { recursive: true });
  mkdirSync(`${directory}/member/wal`);
  const confState = { ...EMPTY_CONF_STATE, ...rolesOf(startIndex === 0 ? [] : members) };
  const metadata = { index: index(startIndex), term: term(startIndex === 0 ? 0 : 3), confState };
  const data = encodeV2Store({ members: () => members, removedIds: () => staging.removed ?? [], clusterVersion: null });
  if (startIndex > 0) writeSnapFile(disk, snapDirectory, { data, metadata });
  writeEtcdLog({
    disk,
    directory: `${directory}/member/wal`,
    identity: IDENTITY,
    start: metadata,
    entries: staging.entries ?? puts(startIndex + 1, 8),
    hardState: staging.hardState ?? { term: term(4), vote: OTHER, commit: index(4) },
  });
  const rows: Row[] = [{ table: "meta", key: "consistent_index", value: eight(appliedIndex) }];
  if (appliedTerm !== null) rows.push({ table: "meta", key: "term", value: eight(appliedTerm) });
  if (staging.version !== undefined)
    rows.push({ table: "cluster", key: "clusterVersion", value: Buffer.from(staging.version) });
  for (const each of staging.table ?? members) {
    rows.push({ table: "members", key: each.id.toString(16), value: Buffer.from(encodeMember(each)) });
  }
  for (const id of staging.removed ?? []) {
    rows.push({ table: "members_removed", key: id.toString(16), value: Buffer.from("removed") });
  }
  database(`${snapDirectory}/db`, rows);
  return directory;
}

function eight(value: number): Uint8Array {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt(value));
  return bytes;
}

/** Writes a database with all of etcd's buckets and these rows. */
function database(path: string, rows: readonly Row[]): void {
  const file = disk.open(path, "create");
  const writer = new BboltWriter({ sink: file });
  for (const bucket of [...TABLES, "key"].sort()) {
    writer.beginBucket(Buffer.from(bucket));
    const own = rows.filter(({ table }) => table === bucket).sort((a, b) => (a.key < b.key ? -1 : 1));
    for (const { key, value } of own) writer.put(Buffer.from(key), 0, key.length, value, 0, value.length);
    writer.endBucket();
  }
  writer.finish();
  file.close();
}

const platform: Platform = { ...machinePlatform(silentLog), segmentBytes: SEGMENT_BYTES };

/** Imports the directory, and opens the result as startup would. */
async function imported(from: string, check: (parts: MemberResources, to: string) => void): Promise<string> {
  const to = join(root, `ours${++count}`);
  await importEtcd({ from, to, segmentBytes: SEGMENT_BYTES, log: silentLog });
  const { parts, locks } = await openDataDirectory(configOfDirectory(to), platform, () => {
    throw new Error("the log says who we are");
  });
  try {
    check(parts, to);
  } finally {
    await new Promise<void>((resolve) => parts.wal.close(resolve));
    await new Promise<void>((resolve) => parts.state.backend.storage.close(() => resolve()));
    for (const lock of locks) lock.release();
  }
  return to;
}

async function refused(from: string, reason: RegExp): Promise<void> {
  const to = join(root, `ours${++count}`);
  await assert.rejects(importEtcd({ from, to, segmentBytes: SEGMENT_BYTES, log: silentLog }), reason);
  assert.equal(existsSync(to), false);
  assert.deepEqual(
    readdirSync(root).filter((name) => name.includes("unfinished")),
    [],
  );
}

test("the identity, term, vote and all entries after etcd's last snapshot marker are imported", async () => {
  await imported(etcdDirectory(), ({ id, state, logStorage, markerIndex: markedIndex }) => {
    assert.equal(id, IDENTITY.memberId);
    assert.equal(state.membership.clusterId, IDENTITY.clusterId);
    assert.equal(state.backend.flushedIndex, 5);
    assert.equal(markedIndex, 2);
    assert.equal(logStorage.firstIndex(), 3);
    assert.equal(logStorage.lastIndex(), 8);
    // Applied entries count as committed, whatever the WAL's hard state says.
    assert.deepEqual(logStorage.initialState().hardState, { term: 4, vote: OTHER, commit: 5 });
    const [entry] = logStorage.entries(index(6), index(7), 1_000_000)!;
    assert.deepEqual(Buffer.from(entry!.data), Buffer.from(put(6, 3).data));
  });
});

test("a Raft log that starts at index 1 is imported from its second entry, or in full if nothing is applied", async () => {
  await imported(etcdDirectory({ startIndex: 0 }), ({ logStorage, markerIndex: markedIndex }) => {
    assert.equal(markedIndex, 1);
    assert.equal(logStorage.firstIndex(), 2);
    assert.equal(logStorage.lastIndex(), 8);
  });
  await imported(
    etcdDirectory({ startIndex: 0, appliedIndex: 0, appliedTerm: null }),
    ({ logStorage, markerIndex: markedIndex }) => {
      assert.equal(markedIndex, 0);
      assert.equal(logStorage.firstIndex(), 1);
    },
  );
});

test("an imported member refuses to start without its database, wherever its Raft log begins", async () => {
  for (const startIndex of [0, 2]) {
    const to = await imported(etcdDirectory({ startIndex }), () => {});
    rmSync(`${to}/member/db`, { recursive: true });
    const neverAsked = (): never => assert.fail("the log says who we are");
    await assert.rejects(openDataDirectory(configOfDirectory(to), platform, neverAsked), {
      kind: "WalSnapshotMissing",
    });
  }
});

test("a WAL that ends with its snapshot marker is imported without entries", async () => {
  const hardState = { term: term(4), vote: OTHER, commit: index(5) };
  await imported(etcdDirectory({ startIndex: 5, entries: [], hardState }), ({ logStorage }) => {
    assert.equal(logStorage.lastIndex(), 5);
    assert.deepEqual(logStorage.initialState().hardState, hardState);
  });
});

test("the members and the configuration come from the snapshot, whatever the table of an etcd before 3.6 contains", async () => {
  const members = [member(IDENTITY.memberId), member(OTHER), member(0x77n, true)];
  const table = [member(IDENTITY.memberId), member(OTHER, true), member(0x99n)];
  await imported(etcdDirectory({ members, table, version: "3.5.0" }), ({ state, logStorage }) => {
    assert.deepEqual(state.membership.members(), members.toReversed());
    const expected = { ...EMPTY_CONF_STATE, voters: [OTHER, IDENTITY.memberId], learners: [0x77n] };
    assert.deepEqual(state.confState, expected);
    assert.deepEqual(logStorage.initialState().confState, expected);
  });
});

test("a database of etcd 3.4, whose term is missing or stale, gets the term of its last applied entry", async () => {
  for (const appliedTerm of [null, 2]) {
    await imported(etcdDirectory({ appliedTerm, version: "3.4.0" }), ({ state }) => {
      assert.equal(state.backend.flushedTerm, 3);
    });
  }
});

test("applied unknown entries are dropped, together with all earlier entries", async () => {
  const unknown = new Entry(EntryType.Normal, term(3), index(4), Buffer.from("c257020801", "hex"));
  const entries = [put(3, 3), unknown, ...puts(5, 8)];
  await imported(etcdDirectory({ entries }), ({ logStorage, markerIndex: markedIndex }) => {
    assert.equal(markedIndex, 4);
    assert.equal(logStorage.firstIndex(), 5);
    assert.equal(logStorage.lastIndex(), 8);
  });
  await refused(etcdDirectory({ entries, appliedIndex: 3 }), /entry 4 of the log is not known here/);
});

// covers: SN-01
test("a database received from the leader is used if etcd crashed before installing it", async () => {
  const members = [member(IDENTITY.memberId), member(OTHER)];
  const directory = etcdDirectory({ members });
  const received = etcdDirectory({ appliedIndex: 2, members });
  database(`${directory}/member/snap/old`, [{ table: "meta", key: "consistent_index", value: eight(1) }]);
  renameSync(`${directory}/member/snap/old`, `${directory}/member/snap/db`);
  await refused(directory, /begins after entry 2, and no database in .* has applied that entry/);
  renameSync(`${received}/member/snap/db`, `${directory}/member/snap/0000000000000002.snap.db`);
  await imported(directory, ({ state }) => {
    assert.equal(state.backend.flushedIndex, 2);
    assert.equal(state.membership.members().length, 2);
  });
});

test("a database and a WAL that do not match are rejected", async () => {
  await refused(etcdDirectory({ appliedIndex: 9 }), /has applied entries up to 9, but the WAL in .* ends at 8/);
  await refused(
    etcdDirectory({ appliedTerm: 2 }),
    /has applied entry 5 of term 2, but in the WAL that entry has term 3/,
  );
  await refused(etcdDirectory({ appliedTerm: 2, version: "3.5.0" }), /they do not belong together/);
  await refused(etcdDirectory({ startIndex: 1, appliedIndex: 1, appliedTerm: 2 }), /they do not belong together/);
  const directory = etcdDirectory();
  const metadata = { index: index(2), term: term(3), confState: EMPTY_CONF_STATE };
  const path = `${directory}/member/snap/${snapFileName(metadata)}`;
  rmSync(path);
  writeSnapFile(disk, `${directory}/member/snap`, { data: NO_BYTES, metadata: { ...metadata, index: index(1) } });
  renameSync(`${directory}/member/snap/${snapFileName({ ...metadata, index: 1 })}`, path);
  await refused(directory, /\.snap is damaged at offset 0: it is of entry 1 of term 3/);
});

test("a .snap file and a WAL that disagree on the voters are rejected", async () => {
  const [directory, other] = [etcdDirectory(), etcdDirectory({ members: [member(OTHER)] })];
  const name = `member/snap/${snapFileName({ index: index(2), term: term(3) })}`;
  renameSync(join(other, name), join(directory, name));
  await refused(directory, /the \.snap file has voters \[1234\] .* but the WAL has voters \[8e9e05c52164694d\]/);
});

test("a directory of a newer cluster version is rejected", async () => {
  await refused(etcdDirectory({ version: "3.8.0" }), /the cluster runs at 3\.8\.0/);
});

test("a removed member, and a member that never ran, are rejected", async () => {
  const removed = etcdDirectory({ members: [member(OTHER)], removed: [IDENTITY.memberId] });
  await refused(removed, /member 8e9e05c52164694d was removed from its cluster/);
  const hardState = { term: term(0), vote: 0n, commit: index(0) };
  const fresh = etcdDirectory({ startIndex: 0, entries: [], hardState, appliedIndex: 0, appliedTerm: null });
  await refused(fresh, /has no entries: this member has never run/);
});

test("a database with an unsupported storage version is rejected", async () => {
  const directory = etcdDirectory();
  const path = `${directory}/member/snap/db`;
  for (const version of ["3.8.0", "3.4.0", "new"]) {
    rmSync(path);
    database(path, [
      { table: "meta", key: "consistent_index", value: eight(5) },
      { table: "meta", key: "storageVersion", value: Buffer.from(version) },
    ]);
    await refused(directory, new RegExp(`snap/db: the database has storage version ${version}, .* up to 3.7.0`));
  }
});

test("rows that startup could not read are rejected before the member is created", async () => {
  const directory = etcdDirectory();
  const path = `${directory}/member/snap/db`;
  rmSync(path);
  database(path, [
    { table: "meta", key: "consistent_index", value: eight(5) },
    { table: "members", key: "77", value: Buffer.from("{") },
  ]);
  await refused(directory, /member is not JSON/);
});

test("an exported WAL starts at the applied index, with the .snap file that older etcd versions need", async () => {
  const members = [member(IDENTITY.memberId), member(OTHER)];
  const ours = await imported(etcdDirectory({ members }), () => {});
  const to = join(root, `back${++count}`);
  const walDirectory = join(to, "log");
  await exportEtcd({ from: ours, to, walDirectory, log: silentLog });
  const { identity, start, entries, hardState } = readEtcdLog({ disk, directory: walDirectory });
  assert.deepEqual(identity, IDENTITY);
  assert.deepEqual([start.index, start.term], [5, 3]);
  assert.deepEqual(start.confState?.voters, [OTHER, IDENTITY.memberId]);
  assert.deepEqual(
    entries.map(({ index }) => index),
    [6, 7, 8],
  );
  assert.deepEqual(hardState, { term: 4, vote: OTHER, commit: 5 });
  const { metadata, data } = readSnapFile(disk, `${to}/member/snap/${snapFileName(start)}`);
  assert.deepEqual(metadata, start);
  assert.match(Buffer.from(data).toString(), /"\/0\/members\/8e9e05c52164694d\/attributes"/);
  // Import the exported directory again, for a full round trip.
  const again = join(root, `ours${++count}`);
  await importEtcd({
    from: to,
    fromWalDirectory: walDirectory,
    to: again,
    segmentBytes: SEGMENT_BYTES,
    log: silentLog,
  });
});

test("a rejected export leaves no files behind", async () => {
  const ours = await imported(etcdDirectory(), () => {});
  const to = join(root, `back${++count}`);
  mkdirSync(to);
  writeFileSync(join(to, "something"), "");
  await assert.rejects(exportEtcd({ from: ours, to, log: silentLog }), { kind: "Refused" });
  await assert.rejects(exportEtcd({ from: to, to: join(root, "nowhere"), log: silentLog }), { kind: "Refused" });
  assert.equal(existsSync(join(root, "nowhere")), false);
  // This succeeds only if the lock was released.
  await exportEtcd({ from: ours, to: join(root, `back${++count}`), log: silentLog });
});

/** Restores moments from archives that are built by hand. The simulator's runs "c42" test them with real members. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyValue } from "@quorate/api/messages";
import {
  compactionRows,
  encodeMetadataRows,
  RevisionMetadataTable,
  writeDatabase,
  writeTrailerSection,
} from "@quorate/mvcc";
import { InexactInteger, MalformedMessage, Writer } from "@quorate/protobuf";
import { Prng } from "../../../sim/src/engine/prng.ts";
import { bytesOf, sourceOf } from "../../../sim/src/recovery/continuous-backups.ts";
import { keysOf, openSnapshot } from "../../../sim/src/recovery/snapshot-file.ts";
import type { Moment } from "../catalog/archive.ts";
import { type CatalogInput, catalogOf } from "../catalog/catalog.ts";
import { caveatLines, refusalLines } from "../catalog/explanations.ts";
import { planReading } from "../catalog/reading-plan.ts";
import { planRestore } from "../catalog/restore-plan.ts";
import { type Backup, backupName, type Origin } from "../format/backup-names.ts";
import {
  type ChangeVisitor,
  readChanges,
  writeRecord,
  writeRequest,
  writeRevision,
  writeRow,
} from "../format/increment-body.ts";
import { type Increment, incrementName, incrementOf, linkOf, linkText } from "../format/increment-names.ts";
import { listingOf } from "../testing/listing.ts";
import { type FileAddress, UnusableFileError } from "./backup-files.ts";
import { type RevisionVisitor, visitRevisions } from "./past-revisions.ts";
import { storeAt } from "./past-store.ts";

const [A, B] = ["aaaaaaaa", "bbbbbbbb"];
const [S, T] = ["55555555", "77777777"];
/** Revision r is written at second r of this clock. */
const at = (seconds: number): number => 1_800_000_000_000 + 1000 * seconds;
const LEASE = { table: "lease", key: Buffer.from("0000000000000007", "hex"), value: Buffer.of(8, 7, 16, 100) } as const;

/** Every fifth revision deletes the key that the revision before it has put. */
function changeOf(revision: number, tag: string): [isTombstone: boolean, record: Buffer] {
  if (revision % 5 === 0) return [true, Buffer.from(KeyValue.encode({ key: Buffer.from(`k${revision - 1}`) }))];
  const [key, value] = [Buffer.from(`k${revision}`), Buffer.from(tag)];
  return [
    false,
    Buffer.from(KeyValue.encode({ key, value, createRevision: revision, modRevision: revision, version: 1 })),
  ];
}

const range = (first: number, last: number): number[] => Array.from({ length: last - first + 1 }, (_, i) => first + i);
const keysAt = (revision: number, tag = "c1"): string[] =>
  range(2, revision)
    .filter((each) => each % 5 !== 0 && (each % 5 !== 4 || each === revision))
    .map((each) => `k${each}=${tag}`)
    .sort();

class Destination {
  backups: Backup[] = [];
  increments: Increment[] = [];
  readonly files = new Map<string, Buffer>();
  readonly unreadable = new Set<string>();
  cluster: CatalogInput["cluster"] = null;

  backup(
    revision: number,
    {
      chain = A,
      sequence = 0,
      compacted = 1,
      clusterId = "c1",
      series = S,
      late = 0,
      isListed = true,
      seconds = 0,
      timeOf = at,
      origin = undefined as Origin | undefined,
    } = {},
  ) {
    const stamps = new RevisionMetadataTable({ scan: () => {} });
    for (const each of range(2, revision)) stamps.add(each, Math.round(timeOf(each)), "", "", "put");
    const rows: [Buffer, Uint8Array][] = [];
    stamps.takeChanges((key, value) => rows.push([Buffer.from(key), value!]));
    const isKept = (each: number) => each >= compacted || (each % 5 !== 0 && each % 5 !== 4);
    const contents: Parameters<typeof writeDatabase>[0] = {
      scan: (table, visit) =>
        table === "meta" && compactionRows(compacted).forEach(({ key, value }) => void visit(key, value!)),
      scanRecords(_main, _sub, visitor) {
        for (const each of range(2, revision).filter(isKept)) {
          const [isTombstone, bytes] = changeOf(each, clusterId);
          visitor.visit(each, 0, isTombstone, bytes, 0, bytes.length);
        }
      },
    };
    const file = bytesOf((sink) => {
      const payload = encodeMetadataRows((visit) => rows.forEach(([key, value]) => void visit(key, value)));
      const end = writeTrailerSection(sink, writeDatabase(contents, sink, () => {}).sizeBytes, "stamps", payload);
      return writeTrailerSection(sink, end, "chain", Buffer.from(linkText({ chain, sequence })));
    });
    const timeMs = at(seconds || revision - late);
    const name = backupName({ clusterId, revision, timeMs });
    const link = isListed ? { chain, sequence } : undefined;
    this.backups.push({ name, clusterId, series, timeMs, revision, link, origin, sizeBytes: 0 });
    this.files.set(name, file);
    return this;
  }

  /** Adds increments that end with these revisions. `extra` may add changes after a revision. */
  chain(
    revisions: number[],
    { chain = A, sequence = 0, clusterId = "c1", extra = (_out: Writer, _revision: number) => {}, timeOf = at } = {},
  ) {
    for (const [i, revision] of revisions.slice(1).entries()) {
      const out = new Writer();
      out.varint(at(revision + 0.9));
      for (const each of range(revisions[i]! + 1, revision)) {
        writeRevision(out, each, { revision: each, timeMs: timeOf(each), user: "u", address: "", request: "put" });
        writeRecord(out, 0, ...changeOf(each, clusterId));
        extra(out, each);
      }
      const place = {
        clusterId,
        chain,
        sequence: sequence + i,
        timeMs: at(revision),
        afterRevision: revisions[i]!,
        revision,
      };
      const name = incrementName(place, false);
      this.increments.push(incrementOf(name)!);
      this.files.set(name, Buffer.from(out.bytes()));
    }
    return this;
  }

  #bytesOf(file: FileAddress) {
    if (this.unreadable.has(file.name)) throw new UnusableFileError(file, "unreadable", "the server answers 503");
    if (!this.files.has(file.name)) throw new UnusableFileError(file, "corrupt", "it is truncated or corrupt");
    return this.files.get(file.name)!;
  }

  open = async (file: FileAddress) => sourceOf(this.#bytesOf(file));

  async *load(files: readonly FileAddress[]) {
    for (const file of files) {
      const body = this.#bytesOf(file);
      yield () => body;
    }
  }

  get catalog() {
    return catalogOf({ sources: [listingOf("/b", this.backups, this.increments)], cluster: this.cluster });
  }

  async read(visit: RevisionVisitor = () => {}) {
    const plan = planReading(this.catalog);
    if (plan.kind === "refusal") throw new Error(refusalLines(plan).join("\n"));
    return visitRevisions(plan, {}, this, visit);
  }

  async restore(moment: Moment, named?: Backup) {
    const plan = planRestore(this.catalog, moment, named?.name);
    const store = plan.kind === "plan" ? await storeAt(plan, this) : plan;
    if (store.kind === "refusal") throw new Error(refusalLines(store).join("\n"));
    const state = openSnapshot(bytesOf((sink) => store.write(sink)));
    assert.equal(state.store.revision, store.revision);
    assert.deepEqual(
      keysOf(state.store)
        .map(({ key, value }) => `${key}=${value}`)
        .sort(),
      keysAt(store.revision, store.backup.clusterId),
    );
    return { ...store, remarks: caveatLines(store.caveats), leases: state.lessor.leases() };
  }
}

test("every revision and every time is restored, from the last backup before it", async () => {
  const archive = new Destination().backup(4).backup(13, { sequence: 1, compacted: 12 }).chain([3, 9, 14, 20]);
  for (const revision of range(4, 20)) {
    const { backup, remarks } = await archive.restore({ revision });
    assert.deepEqual([backup.revision, remarks], [revision <= 13 ? 4 : 13, []]);
    assert.equal((await archive.restore({ timeMs: at(revision + 0.5) })).revision, revision);
    assert.equal((await archive.restore({ timeMs: at(revision) })).revision, revision);
  }
  assert.deepEqual((await archive.restore({})).revision, 20);
  assert.match((await archive.restore({ timeMs: at(99) })).remarks[0]!, /have nothing later/);
  await assert.rejects(archive.restore({ revision: 21 }), /no later increment is stored\n.*revision 20 .*--to 20$/);
});

test("a backup whose snapshot began after the time in its name does not bring later writes along", async () => {
  const archive = new Destination().backup(4).backup(13, { sequence: 1, compacted: 12, late: 5 }).chain([3, 9, 14]);
  assert.equal((await archive.restore({ timeMs: at(10) })).revision, 10);
});

test("a write that a wrong clock dates into the future does not end a restore early", async () => {
  const archive = new Destination().backup(4).chain([4, 9, 14], { timeOf: (each) => at(each === 6 ? 9999 : each) });
  assert.equal((await archive.restore({ timeMs: at(12) })).revision, 12);
});

test("leases are restored as they were, also between two revisions", async () => {
  const extra = (out: Writer, revision: number) => {
    if (revision === 6) writeRequest(out, 1, at(6.5));
    if (revision === 6 || revision === 10) writeRow(out, revision === 6 ? LEASE : { ...LEASE, value: null });
  };
  const archive = new Destination().backup(4).chain([4, 14], { extra });
  const moments = [
    { revision: 6 },
    { timeMs: at(6.4) },
    { timeMs: at(6.5) },
    { revision: 9 },
    { timeMs: at(9.9) },
    { revision: 10 },
  ];
  const leases = await Promise.all(moments.map(async (moment) => (await archive.restore(moment)).leases.length));
  assert.deepEqual(leases, [0, 0, 1, 1, 1, 0]);
});

test("a missing, corrupt, overlapping or misplaced increment is named, with the last moment that can be reached", async () => {
  const faults: Record<string, (archive: Destination) => unknown> = {
    "-00000001-\\* is missing": (archive) => archive.increments.splice(1, 1),
    "rev9-14.inc cannot be used: it is truncated": (archive) => archive.files.delete(archive.increments[1]!.name),
    "rev9-14.inc and \\S+rev9-12.inc overlap": (archive) => archive.chain([9, 12], { sequence: 1 }),
    "rev10-14.inc does not continue at revision 9": (archive) =>
      archive.chain([10, 14], { sequence: 1 }).increments.splice(1, 1),
  };
  for (const [text, spoil] of Object.entries(faults)) {
    const archive = new Destination().backup(4).chain([4, 9, 14, 20]);
    spoil(archive);
    for (const moment of [{}, { revision: 10 }, { timeMs: at(9.5) }, { timeMs: at(99) }])
      await assert.rejects(archive.restore(moment), new RegExp(`${text}.*\\n.*revision 9 .*--to 9$`));
    assert.equal((await archive.restore({ revision: 9 })).revision, 9);
  }
});

test("increments whose backup is missing are named", async () => {
  const archive = new Destination().backup(4).chain([4, 9]).chain([12, 20], { chain: B });
  for (const moment of [{}, { timeMs: at(15) }])
    await assert.rejects(archive.restore(moment), /full backup that \S+bbbbbbbb\S+ follows/);
});

test("a gap between two chains is bridged by the history in the next backup, as far as that is not compacted", async () => {
  const archive = new Destination()
    .backup(4)
    .chain([4, 9])
    .backup(18, { chain: B, compacted: 12 })
    .chain([18, 22], { chain: B });
  for (const moment of [{ revision: 14 }, { timeMs: at(14.5) }]) {
    const { revision, remarks } = await archive.restore(moment);
    assert.equal(revision, 14);
    assert.match(remarks.join(" "), /history in \S+-rev18-c1.db.*users, roles and leases are as of that backup/);
  }
  for (const moment of [{ revision: 11 }, { timeMs: at(11.5) }])
    await assert.rejects(archive.restore(moment), /--to 9\nThe next moment is revision 12/);
  assert.equal((await archive.restore({})).revision, 22);

  const seen: string[] = [];
  const read = await archive.read((record, stamp) => {
    seen.push(
      `${record.modRevision}${record.createRevision === 0 ? ` -${Buffer.from(record.key)}` : ""}${stamp ? "" : " ?"}`,
    );
  });
  assert.equal(seen.join(), "2,3,4,5 -k4,6,7,8,9,11,12,12 -k9 ?,13,14,15 -k14,16,17,18,19,20 -k19,21,22");
  assert.deepEqual([read.revision, read.gaps.map(({ after, until }) => [after, until])], [22, [[9, 12]]]);
});

test("a backup's trailer decides which increments follow it, whatever its marker says", async () => {
  const unmarked = new Destination().backup(4, { isListed: false }).chain([4, 9]);
  assert.equal((await unmarked.restore({})).revision, 9);
  const foreign = new Destination().backup(4, { chain: B }).chain([4, 9]);
  foreign.backups[0] = { ...foreign.backups[0]!, link: { chain: A, sequence: 0 } };
  await assert.rejects(foreign.restore({ revision: 6 }), /--to 4$/);
});

test("of two clusters in one destination, the one that ran at the time is restored, and an overlap is refused", async () => {
  const after = { clusterId: "c2", chain: B, origin: { timeline: B, ancestors: [], replaces: ["c1"] } };
  const archive = new Destination().backup(4).chain([4, 9]).backup(12, after).chain([12, 20], after);
  const clusterAt = async (moment: Moment) => (await archive.restore(moment)).backup.clusterId;
  assert.deepEqual(
    [await clusterAt({ timeMs: at(10) }), await clusterAt({ revision: 8 }), await clusterAt({})],
    ["c1", "c1", "c2"],
  );
  archive.chain([9, 15], { sequence: 1 });
  for (const moment of [{}, { revision: 13 }, { timeMs: at(13) }])
    await assert.rejects(archive.restore(moment), /that you mean:\n {2}\S+-rev12-c2.db .*\n {2}\S+-rev4-c1.db /);
  assert.equal((await archive.restore({}, archive.backups[0])).revision, 15);
});

test("a cluster that was set back or started empty is not taken for the one before it, even without markers", async () => {
  for (const [series, next] of [
    ["", {}],
    [S, { series: T }],
    [S, { clusterId: "c2" }],
  ] as const) {
    const archive = new Destination()
      .backup(4, { series })
      .chain([4, 20])
      .backup(6, { series, chain: B, seconds: 30, ...next });
    for (const moment of [{}, { timeMs: at(40) }])
      await assert.rejects(archive.restore(moment), /you mean:\n.*revision 20 .*\n.*revision 6 /);
    assert.equal((await archive.restore({}, archive.backups[0])).revision, 20);
  }
});

test("a time before a cluster was set back is not taken from the history that it was set back to", async () => {
  const archive = new Destination().backup(4).chain([4, 9]);
  archive.backup(12, { series: T, chain: B, seconds: 50, timeOf: (each) => at(each <= 4 ? each : 40 + each / 10) });
  await assert.rejects(archive.restore({ timeMs: at(20) }), /set back.*\n.*--to 9$/);
});

test("a restore of a named series says that another one has later writes", async () => {
  const archive = new Destination().backup(4).chain([4, 9]).backup(9, { series: T, chain: B });
  archive.chain([9, 20], { chain: B });
  for (const moment of [{}, { timeMs: at(18) }]) {
    const { revision, remarks } = await archive.restore(moment, archive.backups[0]);
    assert.equal(revision, 9);
    assert.match(remarks.join(), /other writes.*-rev9-c1.db +\(up to revision 20 /);
  }
});

test("a time between two chains is refused if the next change is compacted, because users may have changed", async () => {
  const archive = new Destination().backup(9).backup(9, { chain: B, seconds: 100 });
  archive.backup(20, { chain: "cccccccc", compacted: 20, seconds: 200, timeOf: (each) => at(100 + each) });
  await assert.rejects(archive.restore({ timeMs: at(50) }), /--to 9$/m);
});

test("the history goes on with a later backup of the same revision", async () => {
  const archive = new Destination().backup(9, { isListed: false }).backup(9, { sequence: 1, seconds: 10 });
  archive.chain([9, 20], { sequence: 1 });
  const seen: number[] = [];
  const { files, gaps } = await archive.read((each) => seen.push(each.modRevision));
  assert.deepEqual([seen, gaps, files.length], [range(2, 20), [], 2]);
});

test("the history is not continued with a backup that has other writes at the same revisions", async () => {
  const archive = new Destination().backup(4).chain([4, 9]);
  archive.backup(12, { series: T, chain: B, seconds: 50, timeOf: (each) => at(each <= 6 ? each : 40 + each / 10) });
  await assert.rejects(
    archive.read(),
    /rev12-c1.db has another revision 9 than increment-\S+: the cluster's disks were rolled back/,
  );
});

test("nor is it continued with such increments, if the clock was set back with the disks", async () => {
  const archive = new Destination().backup(4).chain([4, 9]).backup(6, { chain: B });
  archive.chain([6, 12], { chain: B, timeOf: (each) => at(each + 0.5) });
  await assert.rejects(archive.read(), /has another revision 9 /);
});

test("a time after a rollback is not restored from the undone write of the same revision", async () => {
  const archive = new Destination().backup(4).chain([4, 9]);
  archive.backup(12, { series: T, chain: B, seconds: 60, timeOf: (each) => at(each <= 6 ? each : 40 + each) });
  const { revision, backup } = await archive.restore({ timeMs: at(49.5) });
  assert.deepEqual([revision, backup.series], [9, T]);
});

test("a wrong clock is not taken for a rollback within a chain, nor within a timeline", async () => {
  assert.equal((await new Destination().backup(4).backup(6, { seconds: 30 }).chain([4, 9]).restore({})).revision, 9);

  const origin = { timeline: A, ancestors: [], replaces: [] };
  const archive = new Destination().backup(4, { origin }).chain([4, 9]).backup(7, { chain: B, seconds: 40, origin });
  const { revision, remarks } = await archive.restore({});
  assert.deepEqual([revision, remarks], [9, []]);
});

test("a recorded rollback keeps undone writes out of every moment, unless their backup is named", async () => {
  const archive = new Destination().backup(4, { origin: { timeline: A, ancestors: [], replaces: [] } }).chain([4, 9]);
  const origin = { timeline: B, ancestors: [{ id: A, revision: 6 }], replaces: [] };
  archive.backup(12, { chain: B, seconds: 60, origin, timeOf: (each) => at(each <= 6 ? each : 40 + each) });
  await assert.rejects(archive.restore({ revision: 8 }), /that you mean/);
  assert.equal((await archive.restore({ revision: 6 })).revision, 6);

  const saved = [{ timelines: [{ id: B, revision: 12, isOpen: true }] }];
  archive.cluster = { clusterId: "c1", replaces: [], members: [], silent: [], saved, isSharedByAll: () => true };
  assert.equal((await archive.restore({ revision: 8 })).timeMs, at(48));
  assert.equal((await archive.restore({ revision: 8 }, archive.backups[0])).timeMs, at(8));
  await assert.rejects(archive.restore({ timeMs: at(8) }), /rollback of its disks.*-rev4-c1.db .*--to 6$/s);

  const times: number[] = [];
  await archive.read((_record, stamp) => times.push(stamp!.timeMs));
  assert.deepEqual(times, [...range(2, 6), ...range(47, 52)].map(at));
});

test("a file that could not be fetched is no gap, and no reason to offer an earlier moment", async () => {
  const archive = new Destination().backup(4).chain([4, 9, 14]).backup(20, { chain: B });
  archive.unreadable.add(archive.backups[1]!.name);
  await assert.rejects(archive.restore({}), { fault: "unreadable" });

  archive.unreadable.clear();
  archive.unreadable.add(archive.increments[1]!.name);
  await assert.rejects(archive.restore({ revision: 12 }), { fault: "unreadable" });
  await assert.rejects(archive.read(), { fault: "unreadable" });
  assert.equal((await archive.restore({ revision: 9 })).revision, 9);
});

test("a backup without increments hides neither a corrupt increment nor a later change of a lease", async () => {
  const extra = (out: Writer, revision: number): void => {
    if (revision !== 20) return;
    writeRequest(out, 1, at(20.5));
    writeRow(out, LEASE);
  };
  const archive = new Destination()
    .backup(4)
    .chain([4, 9, 14, 20], { extra })
    .backup(12, { chain: B, isListed: false });
  archive.backup(20, { chain: B, isListed: false, late: 1 });
  assert.equal((await archive.restore({})).leases.length, 1);
  archive.backups.pop();
  archive.files.delete(archive.increments[1]!.name);
  for (const moment of [{}, { timeMs: at(18) }])
    await assert.rejects(archive.restore(moment), /rev9-14.inc cannot be used.*\n.*--to 12$/);
});

test("a corrupt backup is replaced by an earlier one if its increments reach as far, and is otherwise named", async () => {
  const archive = new Destination().backup(4).backup(13, { sequence: 1 }).chain([3, 9, 14, 20]);
  archive.files.delete(archive.backups[1]!.name);
  const { revision, remarks } = await archive.restore({});
  assert.deepEqual(
    [revision, remarks],
    [20, [`Another backup is used, because ${archive.backups[1]!.name} cannot be read: it is truncated or corrupt.`]],
  );
  archive.backup(22, { chain: B }).files.delete(archive.backups[2]!.name);
  await assert.rejects(archive.restore({}), /rev22-c1.db cannot be read: it is truncated or corrupt/);
});

test("names and links are parsed back, and changed bytes never cause more than a MalformedMessage", () => {
  const rng = new Prng(1);
  const archive = new Destination().chain([4, 9], { extra: (out) => writeRow(out, LEASE) });
  const { name } = archive.increments[0]!;
  assert.deepEqual(linkOf(linkText({ chain: A, sequence: 300 })), { chain: A, sequence: 300 });
  for (const other of [`${name}.1a2b3c4d.partial`, name.replace("-0000", "-00000"), name.replace("2027", "x")])
    assert.equal(incrementOf(other), null);
  const visitor: ChangeVisitor = { revision: () => "visit", request: () => "visit", record() {}, row() {} };
  for (let i = 0; i < 2000; i++) {
    const body = Buffer.from(archive.files.get(name)!.subarray(0, 1 + rng.below(400)));
    body[rng.below(body.length)] = rng.below(256);
    try {
      readChanges(body, visitor);
    } catch (error) {
      assert.ok(error instanceof MalformedMessage || error instanceof InexactInteger, String(error));
    }
  }
});

test("a late write of the original does not prove that its clone had written nothing by then", async () => {
  const original = { timeline: A, ancestors: [], replaces: [] };
  const clone = { timeline: B, ancestors: [{ id: A, revision: 6 }], replaces: [] };
  const archive = new Destination()
    .backup(4, { origin: original })
    .chain([4, 6])
    .chain([6, 7], { sequence: 1, timeOf: () => at(7.8) })
    .backup(9, { chain: B, series: T, origin: clone });
  assert.equal((await archive.restore({ timeMs: at(7.5) }, archive.backups[1])).revision, 7);
});

test("a late backup of a quiet original does not prove that its clone had written nothing by then", async () => {
  const original = { timeline: A, ancestors: [], replaces: [] };
  const clone = { timeline: B, ancestors: [{ id: A, revision: 6 }], replaces: [] };
  const archive = new Destination()
    .backup(6, { origin: original, seconds: 20 })
    .backup(9, { chain: B, series: T, origin: clone });
  assert.equal((await archive.restore({ timeMs: at(7.5) }, archive.backups[1])).revision, 7);
});

test("a time before a restart in a quiet moment is restored, although only increments have later writes", async () => {
  const archive = new Destination().backup(4).chain([4, 9]).backup(9, { chain: B, seconds: 10 });
  archive.chain([9, 14], { chain: B });
  assert.equal((await archive.restore({ timeMs: at(9.5) })).revision, 9);
});

test("the next moment after a gap is not the empty store of a backup that was never compacted", async () => {
  const archive = new Destination().backup(4).backup(18, { chain: B, timeOf: () => 0 });
  await assert.rejects(archive.restore({ timeMs: at(11.5) }), /--to 4\nThe next moment is revision 18,/);
});

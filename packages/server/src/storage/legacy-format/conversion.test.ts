/** The files of format 1 are written by LMDB itself here; tests/stored-data has those that releases have written. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { FORMAT, formatOf, RevisionStorage, StorageCorruptError, singleThreadPlatform, TABLES } from "@quorate/mvcc";
import { withFile } from "@quorate/mvcc/storage-thread";
import type { DiskFile } from "@quorate/platform";
import { SeededRandom } from "@quorate/platform/simulated";
import { property } from "@quorate/platform/testing";
import { SimDisk, systemError } from "@quorate/wal/testing";
import { open } from "lmdb";
import { type ConversionProgress, convertDirectories } from "./conversion.ts";
import { FORMAT_1, needsConversion } from "./format-detection.ts";
import { LmdbFile } from "./lmdb-reader.ts";

interface OldDatabase {
  readonly bytes: Buffer;
  /** What LMDB reads from it, as {@link contentsOf} has it. */
  readonly contents: readonly string[];
}

/** Several commits with removals, so that the file has free pages with stale contents, and values of several pages. */
function makeOld(seed: number, recordCount: number): OldDatabase {
  const random = new SeededRandom(seed);
  const folder = mkdtempSync(join(tmpdir(), "quorate-format-1-"));
  const path = join(folder, "db");
  const binary = { keyEncoding: "binary", encoding: "binary" } as const;
  const records = open<Buffer, Buffer>({ path, name: "key", noSubdir: true, noSync: true, maxDbs: 10, ...binary });
  const tables = TABLES.map((name) => records.openDB<Buffer, Buffer>(name, binary));
  const value = (): Buffer =>
    Buffer.alloc(random.below(20) === 0 ? random.below(20_000) : random.below(300), `${random.below(1e9)}`);
  const keys: Buffer[] = [];
  while (keys.length < recordCount) {
    records.transactionSync(() => {
      for (let i = 0; i < recordCount / 5; i++) {
        const key = Buffer.from(`\0\0\0\0\0\0\0\0_\0\0\0\0\0\0\0\0${random.below(9) === 0 ? "t" : ""}`);
        key.writeUInt32BE(2 + Math.floor(keys.length / 3), 4);
        key.writeUInt32BE(keys.length % 3, 13);
        keys.push(key);
        records.putSync(key, value());
        if (i % 3 === 0) records.removeSync(keys[random.below(keys.length)]!);
        if (i % 4 === 0)
          tables[random.below(tables.length - 1)]!.putSync(Buffer.from(`row ${random.below(99)}`), value());
      }
    });
  }
  const contents: string[] = [];
  for (const { key, value } of records.getRange({})) {
    contents.push(`${key.readUInt32BE(4)}/${key.readUInt32BE(13)} ${key.length > 17} ${value}`);
  }
  for (const [i, table] of tables.entries()) {
    for (const { key, value } of table.getRange({})) contents.push(`${TABLES[i]} ${key} ${value}`);
  }
  void records.close();
  const bytes = readFileSync(path);
  rmSync(folder, { recursive: true });
  return { bytes, contents };
}

const SMALL = makeOld(1, 60);
const OTHER = makeOld(2, 30);

/** A disk with durable directories of format 1; null stands for one without `db`. */
function diskWith(seed: number, databases: Readonly<Record<string, Buffer | null>>): SimDisk {
  const disk = new SimDisk({ random: new SeededRandom(seed) });
  for (const [directory, bytes] of Object.entries(databases)) {
    disk.makeDirectory(directory);
    put(disk, `${directory}/version`, Buffer.from(`${FORMAT_1}\n`));
    if (bytes !== null) put(disk, `${directory}/db`, bytes);
    for (const name of ["db-lock", "db.new", "db.new-lock", "db.defragmented", "db.defragmented-lock", "space.new"]) {
      put(disk, `${directory}/${name}`, Buffer.from("left over"));
    }
    disk.syncDirectory(directory);
  }
  disk.syncDirectory("/");
  return disk;
}

function put(disk: SimDisk, path: string, bytes: Buffer): void {
  if (disk.exists(path)) disk.remove(path);
  withFile(disk.open(path, "create"), (file) => {
    file.write(bytes, 0, bytes.length, 0);
    file.sync();
  });
}

/** Does what a start does. */
function convert(disk: SimDisk, freeBytes = Number.POSITIVE_INFINITY): ConversionProgress[] {
  const reports: ConversionProgress[] = [];
  const directories = disk.readDirectory("/").map((name) => `/${name}`);
  const needy = directories.filter((directory) => needsConversion(disk, directory));
  convertDirectories({ disk, freeBytes: () => freeBytes }, needy, (progress) => reports.push(progress));
  return reports;
}

function contentsOf(disk: SimDisk, directory: string): string[] {
  const storage = new RevisionStorage({ platform: singleThreadPlatform({ disk, schedule: () => {} }), directory });
  const contents: string[] = [];
  storage.scanRecords(0, 0, {
    visit: (main, sub, isTombstone, bytes, start, end) =>
      contents.push(`${main}/${sub} ${isTombstone} ${Buffer.from(bytes.subarray(start, end))}`) > 0,
  });
  for (const table of TABLES) {
    storage.scan(table, (key, value) => contents.push(`${table} ${Buffer.from(key)} ${Buffer.from(value)}`));
  }
  return contents;
}

function assertConverted(disk: SimDisk, directory: string, { contents }: OldDatabase): void {
  assert.deepEqual(contentsOf(disk, directory), contents);
  const others = disk.readDirectory(directory).filter((name) => !name.endsWith(".rev"));
  assert.deepEqual(others, ["manifest", "version"]);
}

function assertAsBefore(disk: SimDisk, directory: string, bytes: Buffer): void {
  assert.equal(formatOf(disk, directory), FORMAT_1);
  assert.ok(bytes.equals(disk.contents(`${directory}/db`)));
}

/** Lets `count` calls that change something pass and fails all later ones, as if the process had ended. False: it ended first. */
function isInterruptedAfter(disk: SimDisk, count: number): boolean {
  let calls = 0;
  disk.onCall = (call, path) => {
    if (call !== "read" && call !== "readDirectory") calls++;
    return calls > count ? systemError("EIO", call, path) : null;
  };
  try {
    convert(disk);
    return false;
  } catch (error) {
    assert.match((error as Error).message, /simulated/);
    return true;
  } finally {
    disk.onCall = null;
  }
}

test("the new database has what LMDB reads from the old one, whose trees have three levels", () => {
  const old = makeOld(3, 20_000);
  const disk = diskWith(1, { "/db": old.bytes });
  const reports = convert(disk);
  assertConverted(disk, "/db", old);
  const steps = reports.map(({ step, doneBytes }) => `${step} ${doneBytes === 0 ? "begins" : "goes on"}`);
  assert.deepEqual([...new Set(steps)], ["copy begins", "copy goes on", "compare begins", "compare goes on"]);
  assert.equal(reports[0]!.writtenBytes, 0);
  assert.ok(
    reports.every(({ writtenBytes, doneBytes, totalBytes }) => Math.max(writtenBytes, doneBytes) <= totalBytes),
  );
  assert.equal(needsConversion(disk, "/db"), false);
});

test("a directory that a crash has left without its file becomes an empty database", () => {
  const disk = diskWith(1, { "/db": null });
  convert(disk);
  assertConverted(disk, "/db", { bytes: Buffer.alloc(0), contents: [] });
});

test("after a kill or a power failure at any call, and another in the next attempt, the data is whole", () => {
  const random = new SeededRandom(4);
  for (let count = 0, isInterrupted = true; isInterrupted; count++) {
    for (const end of ["kill", "crash", "crash"] as const) {
      const disk = diskWith(random.below(1e9), { "/db": SMALL.bytes, "/db.1": OTHER.bytes });
      isInterrupted = isInterruptedAfter(disk, count);
      disk[end]();
      if (formatOf(disk, "/db") !== FORMAT) assertAsBefore(disk, "/db", SMALL.bytes);
      isInterruptedAfter(disk, random.below(30));
      disk.crash();
      convert(disk);
      disk.crash();
      assertConverted(disk, "/db", SMALL);
      assertConverted(disk, "/db.1", OTHER);
    }
  }
});

test("what the earlier release has written after an attempt is converted, and not that attempt's copy", () => {
  for (let count = 0; ; count++) {
    const disk = diskWith(count, { "/db": SMALL.bytes });
    isInterruptedAfter(disk, count);
    disk.kill();
    if (formatOf(disk, "/db") === FORMAT) break;
    put(disk, "/db/db", OTHER.bytes);
    convert(disk);
    assertConverted(disk, "/db", OTHER);
  }
});

test("without room for all directories none is switched, and the copies are removed", () => {
  const disk = diskWith(1, { "/db": SMALL.bytes, "/db.1": OTHER.bytes });
  assert.throws(() => convert(disk, 1000), { code: "ENOSPC" });
  disk.onCall = (call, path) =>
    call === "write" && path.startsWith("/db.1/") ? systemError("ENOSPC", call, path) : null;
  assert.throws(() => convert(disk), { code: "ENOSPC" });
  assertAsBefore(disk, "/db", SMALL.bytes);
  assertAsBefore(disk, "/db.1", OTHER.bytes);
  for (const directory of ["/db", "/db.1"]) assert.deepEqual(disk.readDirectory(directory), ["db", "version"]);
});

test("new files that do not read back are not switched to, and the old one does not count as damaged", () => {
  const disk = diskWith(1, { "/db": SMALL.bytes });
  disk.onCall = (call, path) => {
    if (call === "read" && path.endsWith(".rev")) disk.damage(path, 0, Buffer.from("rotten"));
    return null;
  };
  assert.throws(() => convert(disk), { name: "Error", message: /the new files do not read back/ });
  assertAsBefore(disk, "/db", SMALL.bytes);
});

test("a file that is cut short, or has lost a page, is refused as damaged unless it does without that part", () => {
  const pageBytes = SMALL.bytes.readUInt32LE(48);
  let refusals = 0;
  for (let at = 0; at < SMALL.bytes.length; at += pageBytes) {
    // Only the head is overwritten: the inside of a value has no checksum, and further pages of a value have no head.
    const isHead = SMALL.bytes.readUInt32LE(at) === at / pageBytes;
    const spoiled = isHead ? [0, 0xff].map((byte) => Buffer.from(SMALL.bytes).fill(byte, at, at + 32)) : [];
    for (const bytes of [SMALL.bytes.subarray(0, at), ...spoiled]) {
      const disk = diskWith(1, { "/db": bytes });
      try {
        convert(disk);
      } catch (error) {
        assert.equal((error as { kind?: string }).kind, "StorageDamaged", String(error));
        assertAsBefore(disk, "/db", bytes);
        refusals++;
        continue;
      }
      assertConverted(disk, "/db", SMALL);
    }
  }
  assert.ok(refusals > 20);
});

property("a damaged file is refused, or its keys ascend and their values lie within it", (round) => {
  const pageBytes = OTHER.bytes.readUInt32LE(48);
  const disk = diskWith(1, { "/db": OTHER.bytes });
  const scanAll = (file: DiskFile): void => {
    const lmdb = new LmdbFile(file);
    for (const name of ["key", ...TABLES]) {
      let last = Buffer.alloc(0);
      lmdb.scan(name, (key, keyStart, keyEnd, value, _start, end) => {
        assert.ok(last.compare(key, keyStart, keyEnd) < 0 && end <= value.length);
        last = Buffer.from(key.subarray(keyStart, keyEnd));
      });
    }
  };
  for (const chance of round.cases(500)) {
    // The structure is at the start of a page, and the first nodes at its end.
    const at = chance.below(OTHER.bytes.length / pageBytes) * pageBytes + chance.pick([0, pageBytes - 200]);
    const good = OTHER.bytes.subarray(at, at + 200);
    disk.damage("/db/db", at, chance.overwritten(good));
    round.attempt(() => withFile(disk.open("/db/db", "read"), scanAll), StorageCorruptError);
    disk.damage("/db/db", at, good);
  }
});

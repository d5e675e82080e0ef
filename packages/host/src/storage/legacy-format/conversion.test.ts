/** These tests write format 1 files with LMDB itself. tests/stored-data has files that actual releases wrote. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { FORMAT, formatOf, RevisionStorage, StorageCorruptError, singleThreadPlatform, TABLES } from "@quorate/mvcc";
import { type DiskFile, withFile } from "@quorate/platform";
import { SeededRandom } from "@quorate/platform/simulated";
import { property, sweep } from "@quorate/platform/testing";
import { SimDisk, systemError } from "@quorate/wal/testing";
import { open } from "lmdb";
import { type ConversionProgress, convertDirectories } from "./conversion.ts";
import { FORMAT_1, needsConversion } from "./format-detection.ts";
import { LmdbFile } from "./lmdb-reader.ts";

interface OldDatabase {
  readonly bytes: Buffer;
  /** The contents as LMDB reads them, in the format of {@link contentsOf}. */
  readonly contents: readonly string[];
}

/**
 * Creates an LMDB database with several commits and deletions, so that it has stale free pages and multi-page values.
 */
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

/** Creates a simulated disk with durable format 1 directories. Null stands for a directory without `db`. */
function diskWith(seed: number, databases: Readonly<Record<string, Buffer | null>>): SimDisk {
  const disk = new SimDisk({ random: new SeededRandom(seed) });
  for (const [directory, bytes] of Object.entries(databases)) {
    disk.makeDirectory(directory);
    put(disk, `${directory}/version`, Buffer.from(`${FORMAT_1}\n`));
    if (bytes !== null) put(disk, `${directory}/db`, bytes);
    for (const name of ["db-lock", "db.new", "db.new-lock", "db.defragmented", "db.defragmented-lock", "space.new"]) {
      // Only an existing database is defragmented.
      if (bytes !== null || name !== "db.defragmented") put(disk, `${directory}/${name}`, Buffer.from("left over"));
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

/** Runs the conversion as startup does. */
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

/**
 * Allows `count` mutating calls and fails all later ones, as if the process had crashed. Returns false if the
 * conversion finished first.
 */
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

test("the new database matches what LMDB reads from the old one, whose trees have three levels", () => {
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

test("a defragmented copy whose original is missing is not deleted", () => {
  const disk = diskWith(1, { "/db": null });
  put(disk, "/db/db.defragmented", SMALL.bytes);
  const names = disk.readDirectory("/db");
  assert.throws(() => convert(disk), { kind: "StorageDamaged", message: /db\.defragmented.*may be its only copy/ });
  assert.deepEqual(disk.readDirectory("/db"), names);
});

test("the data is intact after a kill or power failure at any call, and another during the next attempt", () => {
  const random = new SeededRandom(4);
  for (let count = 0, isInterrupted = true; isInterrupted; count += sweep({ quick: 7, thorough: 1 })) {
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

test("the new version is durable before the old files go, even if a killed process has written it", () => {
  let disk = diskWith(1, { "/db": SMALL.bytes });
  for (let count = 0; formatOf(disk, "/db") !== FORMAT; count++) {
    disk = diskWith(1, { "/db": SMALL.bytes });
    isInterruptedAfter(disk, count);
    disk.kill();
  }
  const versions = new Set<unknown>();
  disk.onCall = (call, path) => {
    if (call === "remove" && path === "/db/db")
      for (const each of disk.crashImages()) versions.add(each.get("/db/version"));
    return null;
  };
  convert(disk);
  assert.deepEqual([...versions], [`${FORMAT}\n`]);
});

test("writes that the earlier release made after a failed attempt are converted, and the stale copy is discarded", () => {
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

test("without enough space for all directories, none is switched and the removal of the copies is durable", () => {
  const disk = diskWith(1, { "/db": SMALL.bytes, "/db.1": OTHER.bytes });
  assert.throws(() => convert(disk, 1000), { code: "ENOSPC" });
  disk.onCall = (call, path) =>
    call === "write" && path.startsWith("/db.1/") ? systemError("ENOSPC", call, path) : null;
  assert.throws(() => convert(disk), { code: "ENOSPC" });
  assertAsBefore(disk, "/db", SMALL.bytes);
  assertAsBefore(disk, "/db.1", OTHER.bytes);
  for (const directory of ["/db", "/db.1"]) assert.deepEqual(disk.readDirectory(directory), ["db", "version"]);
  assert.equal(disk.crashImages().length, 1);
});

test("new files that fail verification are not used, and the old file is not reported as corrupt", () => {
  const disk = diskWith(1, { "/db": SMALL.bytes });
  disk.onCall = (call, path) => {
    if (call === "read" && path.endsWith(".rev")) disk.damage(path, 0, Buffer.from("rotten"));
    return null;
  };
  assert.throws(() => convert(disk), { name: "Error", message: /the new files do not read back/ });
  assertAsBefore(disk, "/db", SMALL.bytes);
});

test("a file that is truncated or has lost a page is rejected as corrupt, unless the lost part was unused", () => {
  const pageBytes = SMALL.bytes.readUInt32LE(48);
  let refusals = 0;
  for (let at = 0; at < SMALL.bytes.length; at += pageBytes) {
    // Only page headers are overwritten: values have no checksum, and their continuation pages have no header.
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
    // A page has its header at the start, and its first nodes at the end.
    const at = chance.below(OTHER.bytes.length / pageBytes) * pageBytes + chance.pick([0, pageBytes - 200]);
    const good = OTHER.bytes.subarray(at, at + 200);
    disk.damage("/db/db", at, chance.overwritten(good));
    round.attempt(() => withFile(disk.open("/db/db", "read"), scanAll), StorageCorruptError);
    disk.damage("/db/db", at, good);
  }
});

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { sweep } from "@quorate/platform/testing";
import type { Entry } from "@quorate/raft";
import { index, term } from "@quorate/raft";
import { WalCorruptError } from "./errors.ts";
import type { SimDisk } from "./testing/index.ts";
import {
  createWal,
  DIRECTORY,
  described,
  entries,
  entry,
  finish,
  hardState,
  newDisk,
  openWal,
  SEGMENT_BYTES,
  save,
} from "./testing/wal-fixture.ts";
import type { Wal } from "./wal.ts";

const SECTOR = 512;
/** The distance between the bytes at which a write is torn or a segment is corrupted. */
const STRIDE = sweep({ quick: 7, thorough: 1 });

function segmentPath(sequence: number): string {
  return `${DIRECTORY}/${sequence.toString(16).padStart(16, "0")}.wal`;
}

/** A WAL whose last save can be torn in any way: the segment contents before and after that save. */
interface Scene {
  readonly disk: SimDisk;
  readonly acknowledged: readonly Entry[];
  readonly last: readonly Entry[];
  readonly path: string;
  readonly before: Uint8Array;
  readonly after: Uint8Array;
  /** The sectors that the last batch changed. */
  readonly batch: readonly number[];
}

type Kind = "zero-filled segment" | "recycled segment" | "new segment" | "new recycled segment";

/** Fills and releases segments until the WAL writes into recycled files. */
function makeScene(kind: Kind, lastBytes: number): Scene {
  const disk = newDisk(31);
  const wal = createWal(disk);
  let last = 0;
  let first = 1;
  const add = (sizeBytes = 300): void => {
    last++;
    save(disk, wal, [entry(last, 1, sizeBytes)], hardState(1, last));
  };
  if (kind.includes("recycled")) {
    for (let round = 0; round < 4; round++) {
      for (let i = 0; i < 30; i++) add();
      const mark = { index: index(last), term: term(1), confState: new Uint8Array(3) };
      finish(disk, (done) => wal.saveSnapshotMark(mark, null, done));
      wal.release(index(last));
      first = last + 1;
    }
  }
  for (let i = 0; i < 3; i++) add();
  if (kind.startsWith("new")) {
    // Fill the segment until the last save no longer fits, so that it begins a new one.
    const needed = Math.ceil(lastBytes / 500) + 1;
    while (usedSectors(newestStarted(snapshot(disk))) + needed <= SEGMENT_BYTES / SECTOR) add();
  }
  const beforeAll = snapshot(disk);
  const list = [entry(last + 1, 1, lastBytes)];
  save(disk, wal, list);
  const afterAll = snapshot(disk);
  wal.close();
  disk.runPending();
  for (const [path, after] of afterAll) {
    const before = beforeAll.get(path);
    if (before === undefined || before.length !== after.length) continue;
    const batch: number[] = [];
    for (let sector = 0; sector * SECTOR < after.length; sector++) {
      // Only sectors of the batch have a new stamp; padding has none.
      const stamp = Buffer.from(after.subarray(sector * SECTOR + 500, sector * SECTOR + 512));
      const old = Buffer.from(before.subarray(sector * SECTOR + 500, sector * SECTOR + 512));
      if (!stamp.equals(old) && !stamp.equals(Buffer.alloc(12))) batch.push(sector);
    }
    if (batch.length === 0) continue;
    return { disk, acknowledged: entries(first, last, 1, 300), last: list, path, before, after, batch };
  }
  throw new Error("the last save changed no segment");
}

function snapshot(disk: SimDisk): Map<string, Uint8Array> {
  const files = new Map<string, Uint8Array>();
  for (const name of disk.readDirectory(DIRECTORY))
    files.set(`${DIRECTORY}/${name}`, disk.contents(`${DIRECTORY}/${name}`));
  return files;
}

/** Returns the newest segment whose first sector is stamped with its own sequence number. */
function newestStarted(files: Map<string, Uint8Array>): Uint8Array {
  let newest: Uint8Array = new Uint8Array(0);
  for (const [path, bytes] of files) {
    const sequence = Number.parseInt(path.slice(-20, -4), 16);
    if (bytes.length >= SECTOR && Buffer.from(bytes).readUInt32LE(500) === sequence) newest = bytes;
  }
  return newest;
}

function usedSectors(segment: Uint8Array): number {
  const bytes = Buffer.from(segment);
  const sequence = bytes.readUInt32LE(500);
  let used = 0;
  while (used * SECTOR < bytes.length && bytes.readUInt32LE(used * SECTOR + 500) === sequence) used++;
  return used;
}

/** Writes `bytes` to the file, durably. */
function location(scene: Scene, bytes: Uint8Array): void {
  scene.disk.damage(scene.path, 0, bytes);
}

/** Opens the WAL and asserts that it has all earlier acknowledged saves, and with `isWhole` the last save too. */
function expectRecovered(scene: Scene, isWhole: boolean): Wal {
  const { wal, replay } = openWal(scene.disk);
  const expected = isWhole ? [...scene.acknowledged, ...scene.last] : scene.acknowledged;
  assert.deepEqual(described(replay.entries), described(expected));
  return wal;
}

const KINDS: readonly Kind[] = ["zero-filled segment", "recycled segment", "new segment", "new recycled segment"];

// covers: WA-01 (etcd#5250, etcd#15069)
for (const kind of KINDS) {
  test(`any subset of the sectors of the last save may be missing: ${kind}`, () => {
    // Avoid a large entry, which is written in several chunks.
    const scene = makeScene(kind, 1900);
    const count = scene.batch.length;
    assert.ok(count >= 4 && count <= 5, `${count}`);
    for (let subset = 0; subset < 2 ** count; subset++) {
      const image = Buffer.from(scene.before);
      for (let i = 0; i < count; i++) {
        const at = scene.batch[i]! * SECTOR;
        if ((subset >> i) & 1) image.set(scene.after.subarray(at, at + SECTOR), at);
      }
      location(scene, image);
      const isWhole = subset === 2 ** count - 1;
      const wal = expectRecovered(scene, isWhole);
      if (isWhole) {
        wal.close();
        continue;
      }
      // A second torn write at the same offset must not be confused with the first.
      const other = entry(scene.acknowledged.at(-1)!.index + 1, 2, 1900);
      wal.save([other], null, () => {});
      scene.disk.kill();
      const second = Buffer.from(scene.disk.contents(scene.path));
      const repaired = Buffer.from(image);
      for (const sector of scene.batch) {
        const at = sector * SECTOR;
        const isFirstAttempt = ((subset >> scene.batch.indexOf(sector)) & 1) === 1;
        if (isFirstAttempt) repaired.fill(0, at, at + SECTOR);
      }
      const half = scene.batch[subset % count]! * SECTOR;
      second.set(repaired.subarray(half, half + SECTOR), half);
      location(scene, second);
      expectRecovered(scene, false).close();
    }
    assert.ok(scene.disk.readDirectory(DIRECTORY).some((name) => name.endsWith(".broken")));
    assert.ok(scene.disk.readDirectory(DIRECTORY).filter((name) => name.endsWith(".broken")).length <= 8);
  });
}

// covers: WA-01, WA-02
test("a write torn at any byte, with any sector zeroed, loses no acknowledged data or fails with a named error", () => {
  for (const kind of ["zero-filled segment", "new recycled segment"] as const) {
    const scene = makeScene(kind, 900);
    const from = scene.batch[0]! * SECTOR;
    const until = (scene.batch.at(-1)! + 1) * SECTOR;
    let recovered = 0;
    let refused = 0;
    for (let cut = from; cut <= until; cut += 1) {
      if (cut % STRIDE !== 0 && cut % SECTOR !== 0) continue;
      const zeroedSector = cut % (scene.batch.length + 1);
      const image = Buffer.from(scene.before);
      image.set(scene.after.subarray(from, cut), from);
      const isZeroed = zeroedSector < scene.batch.length;
      if (isZeroed) {
        const at = scene.batch[zeroedSector]! * SECTOR;
        image.fill(0, at, at + SECTOR);
      }
      location(scene, image);
      try {
        expectRecovered(scene, cut === until && !isZeroed).close();
        recovered++;
      } catch (error) {
        assert.ok(error instanceof WalCorruptError, String(error));
        refused++;
      }
    }
    // Only a tear inside a stamp leaves a sector that is neither old nor new.
    assert.ok(refused <= scene.batch.length * 12 && recovered > refused, `${recovered} recovered, ${refused} refused`);
  }
});

// covers: WA-02, WA-14
test("any single corrupt byte is either harmless or reported with file and offset", () => {
  const disk = newDisk(32);
  const wal = createWal(disk);
  save(disk, wal, entries(1, 3, 1, 200), hardState(1, 2));
  const mark = { index: index(2), term: term(1), confState: Buffer.from("conf state") };
  finish(disk, (done) => wal.saveSnapshotMark(mark, null, done));
  for (let at = 4; at <= 8; at++) save(disk, wal, [entry(at)], hardState(1, at));
  wal.close();
  disk.runPending();
  const path = segmentPath(1);
  const good = disk.contents(path);
  const expected = described(entries(3, 3, 1, 200)).concat(described(entries(4, 8)));
  const used = usedSectors(good) * SECTOR;
  assert.ok(used > 3000);
  const lastBatch = used - SECTOR;
  let refused = 0;
  const attempt = (at: number, flip: number): void => {
    disk.damage(path, at, Uint8Array.of(good[at]! ^ flip));
    try {
      const opened = openWal(disk);
      assert.deepEqual(described(opened.replay.entries), expected, `offset ${at}`);
      assert.deepEqual(opened.replay.hardState, hardState(1, 8));
      assert.deepEqual(opened.replay.snapshotMark, mark);
      opened.wal.close();
    } catch (error) {
      refused++;
      const kind = (error as { kind?: string }).kind;
      assert.ok(kind === "WalCorrupt" || kind === "WalVersion", `offset ${at}: ${error}`);
      assert.match(String(error), /0000000000000001\.wal/);
    }
    disk.damage(path, at, good.subarray(at, at + 1));
  };
  for (let at = 0; at < good.length; at += at < used ? STRIDE : 11 * STRIDE) {
    attempt(at, at % 9 === 8 ? 0xff : 1 << (at % 9));
  }
  // Flip each bit of the last batch's header, since only the header's own hash protects the length.
  for (let at = lastBatch; at < lastBatch + 12; at++) for (let bit = 0; bit < 8; bit++) attempt(at, 1 << bit);
  // The harmless bytes are the padding after a batch's last record, and blocks that were never written.
  assert.ok(refused * STRIDE > 1500, `${refused} refused`);
});

// covers: WA-02
test("a zeroed or stale sector anywhere before the last save is corruption, and nothing is changed on disk", () => {
  for (const kind of ["zero-filled segment", "new segment", "recycled segment"] as const) {
    const scene = makeScene(kind, 2000);
    for (const [path, good] of snapshot(scene.disk)) {
      const sequence = Number.parseInt(path.slice(-20, -4), 16);
      if (good.length < SECTOR || Buffer.from(good).readUInt32LE(500) !== sequence) continue;
      const used = usedSectors(good);
      for (let sector = 0; sector < used; sector++) {
        if (path === scene.path && sector >= scene.batch[0]!) continue;
        scene.disk.damage(path, sector * SECTOR, new Uint8Array(SECTOR));
        const before = snapshot(scene.disk);
        assert.throws(() => openWal(scene.disk), { kind: "WalCorrupt" }, `${kind} ${path} sector ${sector}`);
        assert.deepEqual(snapshot(scene.disk), before);
        scene.disk.damage(path, 0, good);
      }
    }
    expectRecovered(scene, true).close();
  }
});

// covers: WA-02
test("a zeroed sector in the last entry is corruption if it is a large one, whose first page is written last", () => {
  // Test the entry after other entries, at the start of a regular segment, and in a dedicated segment.
  for (const [before, sizeBytes] of [
    [1, SEGMENT_BYTES / 4],
    [30, SEGMENT_BYTES / 2],
    [1, 2 * SEGMENT_BYTES],
  ] as const) {
    const disk = newDisk(37);
    const wal = createWal(disk);
    for (let at = 1; at <= before; at++) save(disk, wal, [entry(at, 1, 300)]);
    save(disk, wal, [entry(before + 1, 1, sizeBytes)]);
    wal.close();
    disk.runPending();
    const name = `${before} before ${sizeBytes} bytes`;
    const path = segmentPath(sizeBytes === SEGMENT_BYTES / 4 ? 1 : 2);
    const good = Buffer.from(disk.contents(path));
    const used = usedSectors(good);
    const start = good.readUInt32LE((used - 1) * SECTOR + 504);
    assert.equal(start === 0, sizeBytes > SEGMENT_BYTES / 4, name);
    for (let sector = (Math.floor(start / 8) + 1) * 8; sector < used; sector++) {
      disk.damage(path, sector * SECTOR, new Uint8Array(SECTOR));
      const damaged = snapshot(disk);
      assert.throws(() => openWal(disk), { kind: "WalCorrupt", offset: sector * SECTOR }, `${name}, sector ${sector}`);
      assert.deepEqual(snapshot(disk), damaged);
      disk.damage(path, 0, good);
    }
    openWal(disk).wal.close();
  }
});

test("a missing segment is corruption", () => {
  const disk = newDisk(33);
  const wal = createWal(disk);
  for (let at = 1; at <= 120; at++) save(disk, wal, [entry(at, 1, 300)]);
  wal.close();
  disk.runPending();
  disk.rename(segmentPath(2), "/data/wal/kept");
  assert.throws(() => openWal(disk), { kind: "WalCorrupt", message: /0000000000000002\.wal before it is missing/ });
  disk.rename("/data/wal/kept", segmentPath(2));
  disk.rename(segmentPath(1), "/data/wal/kept");
  assert.throws(() => openWal(disk), { kind: "WalSnapshotMissing" });
  disk.rename("/data/wal/kept", segmentPath(1));
  openWal(disk).wal.close();
});

test("a last segment that was truncated or shifted is reported as corrupt, not as unwritten", () => {
  const disk = newDisk(34);
  const wal = createWal(disk);
  for (let at = 1; at <= 4; at++) save(disk, wal, [entry(at, 1, 4000)]);
  for (let at = 5; at <= 7; at++) save(disk, wal, [entry(at)]);
  wal.close();
  disk.runPending();
  const good = disk.contents(segmentPath(2));
  const lastTwo = (usedSectors(good) - 2) * SECTOR;
  const shifted = Buffer.concat([good.subarray(0, lastTwo), Buffer.alloc(21), good.subarray(lastTwo)]);
  for (const bytes of [good.subarray(0, 42), good.slice(0, SECTOR).fill(0, 500), shifted]) {
    disk.replace(segmentPath(2), bytes);
    const reason = `no segment has ${bytes.length} bytes`;
    assert.throws(() => openWal(disk), { kind: "WalCorrupt", file: segmentPath(2), reason });
  }
});

test("a truncated segment and a renamed segment are corruption", () => {
  const disk = newDisk(34);
  const wal = createWal(disk);
  save(disk, wal, entries(1, 3));
  wal.close();
  disk.runPending();
  const file = disk.open(segmentPath(1), "write");
  file.truncate(SEGMENT_BYTES - SECTOR);
  assert.throws(() => openWal(disk), { kind: "WalCorrupt", message: /has 31 sectors and was made with 32/ });
  file.truncate(0);
  assert.throws(() => openWal(disk), { kind: "WalCorrupt" });
  file.close();

  const other = newDisk(35);
  const moved = createWal(other);
  save(other, moved, entries(1, 3));
  moved.close();
  other.runPending();
  other.rename(segmentPath(1), segmentPath(9));
  assert.throws(() => openWal(other), { kind: "WalCorrupt" });
});

test("a segment of another WAL is corruption", () => {
  const disk = newDisk(36);
  const wal = createWal(disk);
  for (let at = 1; at <= 100; at++) save(disk, wal, [entry(at, 1, 300)]);
  wal.close();
  disk.runPending();
  // An identical WAL, except for its identity.
  const bytes = Buffer.from(disk.contents(segmentPath(1)));
  bytes.writeUInt8(bytes.readUInt8(36) ^ 1, 36);
  disk.damage(segmentPath(1), 0, bytes);
  assert.throws(() => openWal(disk), { kind: "WalCorrupt" });
});

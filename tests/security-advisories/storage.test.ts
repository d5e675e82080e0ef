/**
 * Regression tests for etcd's security advisories about files: whatever a file contains, the worst outcome is that it
 * is rejected.
 */
import assert from "node:assert/strict";
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it } from "node:test";
import { BboltDamagedError, BboltReader } from "@quorate/bbolt";
import { FileBuilder, oneBucket } from "../../packages/bbolt/src/testing/file-fixtures.ts";
import type { SimDisk } from "../../packages/wal/src/testing/sim-disk.ts";
import {
  createWal,
  DIRECTORY,
  described,
  entries,
  entry,
  hardState,
  newDisk,
  openWal,
  save,
} from "../../packages/wal/src/testing/wal-fixture.ts";
import { ServerProcess } from "../harness/processes.ts";

/** The errors with which a WAL may be rejected. Any other error is a bug. */
const WAL_REFUSALS: ReadonlySet<unknown> = new Set(["WalCorrupt", "WalVersion", "WalMissing", "WalSnapshotMissing"]);
const SECTOR_BYTES = 512;
const ONES = Buffer.alloc(4, 0xff);
/** A corrupt length field could request gigabytes. Opening a valid WAL allocates far less than this. */
const OPEN_MAX_BYTES = 8 * 1024 * 1024;

function segmentsOf(disk: SimDisk): string[] {
  return disk
    .readDirectory(DIRECTORY)
    .filter((each) => each.endsWith(".wal"))
    .sort();
}

describe("advisories: files", () => {
  // covers: SA-04
  it("CVE-2020-15106: four 0xff bytes anywhere in the WAL are rejected or tolerated, without a large allocation", () => {
    const written = entries(1, 6, 1, 300);
    const whole = described(written);
    const makeLog = (): SimDisk => {
      const disk = newDisk(4);
      const wal = createWal(disk);
      save(disk, wal, written, hardState(1, 6));
      wal.close();
      disk.runPending();
      return disk;
    };
    const [name] = segmentsOf(makeLog());
    let refused = 0;
    let mostBytes = 0;
    for (let at = 0; at < 6 * SECTOR_BYTES; at += 4) {
      const disk = makeLog();
      disk.damage(`${DIRECTORY}/${name}`, at, ONES);
      const before = process.memoryUsage().arrayBuffers;
      try {
        const kept = described(openWal(disk).replay.entries);
        assert.deepEqual(kept, whole.slice(0, kept.length), `byte ${at}: nothing else may be read`);
      } catch (error) {
        assert.ok(WAL_REFUSALS.has((error as { kind?: unknown }).kind), `byte ${at}: ${String(error)}`);
        refused++;
      }
      mostBytes = Math.max(mostBytes, process.memoryUsage().arrayBuffers - before);
    }
    assert.ok(refused > 0);
    assert.ok(mostBytes < OPEN_MAX_BYTES, `${mostBytes} bytes`);
  });

  // covers: SA-05
  it("CVE-2020-15112: a WAL with missing entries is rejected instead of being indexed out of range", () => {
    const disk = newDisk(5);
    const wal = createWal(disk);
    for (let i = 1; i <= 200; i++) save(disk, wal, [entry(i, 1, 400)], hardState(1, i));
    wal.close();
    disk.runPending();
    const segments = segmentsOf(disk);
    assert.ok(segments.length >= 4, segments.join(" "));
    disk.remove(`${DIRECTORY}/${segments[1]}`);
    assert.throws(
      () => openWal(disk),
      (error: { kind?: unknown }) => WAL_REFUSALS.has(error.kind),
    );
  });

  // covers: SA-06
  it("CVE-2020-15113: startup creates owner-only files, and warns about a world-accessible data directory", async () => {
    const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
    mkdirSync(join(directory, "data"));
    chmodSync(join(directory, "data"), 0o777);
    const server = await ServerProcess.quorate({ directory });
    try {
      for (const name of readdirSync(join(directory, "data"), { recursive: true }).map(String)) {
        assert.equal(statSync(join(directory, "data", name)).mode & 0o077, 0, name);
      }
      assert.match(server.log, /exist, but the permission is .* to prevent possible unprivileged access to the data/);
    } finally {
      await server.dispose();
      rmSync(directory, { recursive: true, force: true });
    }
  });

  // covers: SA-18
  it("CVE-2022-34038: what is written is read back, whatever its size and wherever in a sector it begins", () => {
    const sizes = [0, 1, 2, 7, 255, 256, 479, 480, 481, 499, 500, 501, 511, 512, 513, 1023, 1024, 1025, 4000, 4096];
    for (let before = 0; before <= SECTOR_BYTES; before += 32) {
      const disk = newDisk(before);
      const wal = createWal(disk, 256 * 1024);
      const list = [before, ...sizes].map((sizeBytes, i) => entry(i + 1, 1, sizeBytes));
      save(disk, wal, list.slice(0, 1), hardState(1, 0));
      // One batch each, and then all the others in one.
      for (const each of list.slice(1, 12)) save(disk, wal, [each]);
      save(disk, wal, list.slice(12));
      wal.close();
      disk.runPending();
      assert.deepEqual(described(openWal(disk, { segmentBytes: 256 * 1024 }).replay.entries), described(list));
    }
  });

  // covers: SA-26
  it("CVE-2026-33817: a page without elements, or with more than it can hold, is refused", () => {
    const empty = new FileBuilder();
    const branches: (() => ConstructorParameters<typeof BboltReader>[0])[] = [
      () => oneBucket(empty, empty.branch([])),
      () => {
        const forge = new FileBuilder();
        return oneBucket(forge, forge.branch([["k", forge.leaf([["k", "v"]])]], { count: 0 }));
      },
      () => {
        const forge = new FileBuilder();
        return oneBucket(forge, forge.branch([["k", forge.leaf([["k", "v"]])]], { count: 65_535 }));
      },
      () => {
        const forge = new FileBuilder();
        return oneBucket(forge, forge.leaf([["k", "v"]], { count: 65_535 }));
      },
    ];
    for (const [i, file] of branches.entries()) {
      const read = (): unknown => new BboltReader(file()).get(Buffer.from("b"), Buffer.from("k"));
      assert.throws(read, (error) => error instanceof BboltDamagedError, `${i}`);
    }
  });
});

/** Tests that a restore creates a complete data directory, or leaves nothing behind. */

import assert from "node:assert/strict";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { gzipSync } from "node:zlib";
import { PutRequest, SnapshotRequest, SnapshotResponse } from "@quorate/api/messages";
import { silentLog } from "@quorate/platform";
import { sweep } from "@quorate/platform/testing";
import type { MemberResources } from "../../../member/src/startup/open-member.ts";
import { SimulatedMember } from "../../../member/src/testing/simulated-member.ts";
import { openDataDirectory } from "../data-directory/open-data-directory.ts";
import { RecoveryTarget } from "../recovery/recovery-target.ts";
import { type RestoreOptions, restoreSnapshot } from "./restore-snapshot.ts";
import { keysHashOf, snapshotStatus } from "./snapshot-file.ts";
import { visitSnapshotRecords } from "./snapshot-records.ts";
import { configOfDirectory, machinePlatform } from "./staging-directory.ts";

const root = mkdtempSync(join(tmpdir(), "quorate-restore-"));
after(() => rmSync(root, { recursive: true, force: true }));
const path = join(root, "snapshot.db");
const target = join(root, "target");

const SEGMENT_BYTES = 64 * 1024;

let staging: Promise<Buffer> | undefined;

/** Returns the snapshot that all tests share. */
function snapshotBytes(): Promise<Buffer> {
  staging ??= makeSnapshot();
  return staging;
}

async function makeSnapshot(): Promise<Buffer> {
  const simulated = await SimulatedMember.serving();
  for (let i = 0; i < 60; i++) {
    simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from(`k${i}`), value: Buffer.alloc(300, i) });
    simulated.settle();
  }
  const call = simulated.send("/etcdserverpb.Maintenance/Snapshot", SnapshotRequest, {});
  simulated.settle();
  return Buffer.concat(call.messages.map((each) => SnapshotResponse.decode(each, 0, each.length).blob));
}

function options(more: Partial<RestoreOptions> = {}): RestoreOptions {
  return {
    snapshotPath: path,
    name: "default",
    dataDirectory: target,
    walDirectory: null,
    initialCluster: "default=http://localhost:2380",
    initialClusterToken: "etcd-cluster",
    initialAdvertisePeerUrls: "http://localhost:2380",
    skipsHashCheck: false,
    bumpRevision: 0,
    segmentBytes: SEGMENT_BYTES,
    ...more,
  };
}

function kindOf(error: unknown): string {
  return String((error as { kind?: unknown }).kind);
}

/**
 * Attempts a restore, and resolves with the error kind, or with null on success. Checks that only the snapshot and
 * possibly the target remain in the root.
 */
async function attempt(bytes: Uint8Array, more: Partial<RestoreOptions> = {}): Promise<string | null> {
  writeFileSync(path, bytes);
  let kind: string | null = null;
  try {
    await restoreSnapshot(options(more), silentLog);
  } catch (error) {
    kind = kindOf(error);
  }
  const expected = kind === null ? ["snapshot.db", "target"] : ["snapshot.db"];
  assert.deepEqual(readdirSync(root).sort(), expected);
  rmSync(target, { recursive: true, force: true });
  return kind;
}

// covers: SN-07, SN-09
test("a file that is truncated anywhere, or altered at any byte, is rejected and leaves nothing behind", async () => {
  const whole = await snapshotBytes();
  const { length } = whole;
  const seeds = [0, 1, 31, 32, 33, 511, 512, 543, 544, 4095, 4096, 4097, 4128, length - 33, length - 32, length - 1];
  for (let at = 100; at < length; at += sweep({ quick: 9973, thorough: 997 })) seeds.push(at);
  for (const at of seeds) {
    const altered = Buffer.from(whole);
    altered[at]! ^= 0x10;
    assert.equal(await attempt(altered), "Digest", `byte ${at}`);
  }
  for (const at of seeds) assert.equal(await attempt(whole.subarray(0, at)), "Digest", `cut at ${at}`);
  assert.equal(await attempt(Buffer.concat([whole, Buffer.alloc(512)])), "Digest", "longer than it was");
  assert.equal(await attempt(whole), null);
});

test("without the digest, structural corruption is still rejected, and whatever is restored is intact", async () => {
  const whole = await snapshotBytes();
  const database = whole.subarray(0, -32);
  let refusals = 0;
  const all = [4, 24, 64, 4120, 8192, 8200, 8204, 8208, 8230, 12_290, 12_300, 16_384, 16_396, database.length - 4090];
  const offsets = sweep({ quick: [4, 8200, 8230], thorough: all });
  for (const at of offsets) {
    const altered = Buffer.from(database);
    // Alter both meta pages, because one valid page is enough to open the file.
    altered[at]! ^= 0xff;
    if (at < 4096) altered[4096 + at]! ^= 0xff;
    const kind = await attempt(altered, { skipsHashCheck: true });
    if (kind === null) continue;
    assert.ok(["SnapshotDamaged", "Snapshot"].includes(kind), kind);
    refusals++;
  }
  assert.ok(refusals > offsets.length / 2, `${refusals} refusals`);
  assert.equal(await attempt(database.subarray(0, -4096), { skipsHashCheck: true }), "SnapshotDamaged");
  assert.equal(await attempt(database), "Digest", "it must be said that there is none");
  assert.equal(await attempt(database, { skipsHashCheck: true }), null);
});

// covers: SN-12
test("a non-empty target and an inconsistent configuration are rejected before anything is created", async () => {
  const whole = await snapshotBytes();
  writeFileSync(path, whole);
  mkdirSync(join(target, "member/wal"), { recursive: true });
  const refused = async (more: Partial<RestoreOptions>, reason: RegExp): Promise<void> => {
    await assert.rejects(restoreSnapshot(options(more), silentLog), reason);
    assert.ok(!existsSync(`${target}.unfinished`));
  };
  await refused({}, /data-dir ".*target" not empty or could not be read/);
  rmSync(target, { recursive: true });
  await refused({ walDirectory: root }, /wal-dir ".*" exists/);
  await refused({ name: "other" }, /couldn't find local name "other" in the initial cluster configuration/);
  await refused(
    { initialAdvertisePeerUrls: "http://localhost:1" },
    /--initial-cluster has default=http:\/\/localhost:2380/,
  );
  await refused({ initialCluster: "default=nonsense" }, /URL scheme must be http, https, unix, or unixs: nonsense/);
  await refused({ snapshotPath: `${root}/none` }, /open .*none: no such file or directory/);
  await refused({ bumpRevision: Number.MAX_SAFE_INTEGER }, /takes revision 61 beyond 2\^53/);
  assert.deepEqual(readdirSync(root), ["snapshot.db"]);
});

test("the remains of a killed attempt are replaced, and an empty directory is used", async () => {
  writeFileSync(path, await snapshotBytes());
  const { hash } = await keysHashOf({ path, revision: 0, timeoutMs: 1000, log: silentLog });
  for (const isThere of [false, true]) {
    const tempDirectory = isThere ? `${target}/.unfinished` : `${target}.unfinished`;
    mkdirSync(`${tempDirectory}/data/member/db`, { recursive: true });
    writeFileSync(`${tempDirectory}/data/member/db/db`, "half");
    // A mount point cannot be replaced by another directory.
    const paths = isThere ? statSync(target).ino : null;
    await restoreSnapshot(options(), silentLog);
    assert.deepEqual(readdirSync(root).sort(), ["snapshot.db", "target"]);
    assert.deepEqual(readdirSync(target), ["member"]);
    assert.deepEqual(readdirSync(`${target}/member`).sort(), ["db", "identity", "wal"]);
    if (paths !== null) assert.equal(statSync(target).ino, paths);
    assert.equal((await keysHashOf({ path: target, revision: 0, timeoutMs: 1000, log: silentLog })).hash, hash);
    rmSync(target, { recursive: true });
  }
});

/** Opens the directory as startup would, and closes it again. */
async function opened(check: (parts: MemberResources) => void, walDirectory?: string): Promise<void> {
  const neverAsked = (): never => assert.fail("the log says who we are");
  const config = configOfDirectory(target, walDirectory);
  const platform = { ...machinePlatform(silentLog), segmentBytes: SEGMENT_BYTES };
  const { parts, locks } = await openDataDirectory(config, platform, neverAsked);
  try {
    check(parts);
  } finally {
    await new Promise<void>((resolve) => parts.wal.close(resolve));
    await new Promise<void>((done) => parts.state.backend.storage.close(() => done()));
    for (const lock of locks) lock.release();
  }
}

test("a restored member opens with the snapshot's state, and refuses to open if its database is missing", async () => {
  writeFileSync(path, await snapshotBytes());
  const initialCluster = "default=http://localhost:2380,other=http://localhost:2381";
  await restoreSnapshot(options({ initialCluster }), silentLog);
  await opened(({ state, logStorage, markerIndex: markedIndex }) => {
    assert.deepEqual([state.backend.flushedIndex, state.store.revision], [2, 61]);
    assert.deepEqual([markedIndex, logStorage.firstIndex(), logStorage.lastIndex()], [2, 3, 2]);
    const { hardState, confState } = logStorage.initialState();
    assert.deepEqual(hardState, { term: 1, vote: 0n, commit: 2 });
    assert.deepEqual(
      [...confState.voters].sort(),
      state.membership
        .members()
        .map(({ id }) => id)
        .sort(),
    );
  });
  rmSync(`${target}/member/db`, { recursive: true });
  await assert.rejects(
    opened(() => {}),
    /continues from index 3, but the newest usable snapshot is at index 0/,
  );
  rmSync(target, { recursive: true });
});

test("status reports corruption as an error, and a wrong digest alone as a warning", async () => {
  const whole = await snapshotBytes();
  writeFileSync(path, whole);
  const { revision, totalKeys, sizeBytes, storageVersion } = await snapshotStatus(path, silentLog);
  assert.deepEqual([revision, totalKeys, sizeBytes, storageVersion], [61, 60, whole.length - 32, "3.7.0"]);
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (message: string) => warnings.push(message) };
  const altered = Buffer.from(whole);
  altered[altered.indexOf(Buffer.alloc(100, 7))]! ^= 1;
  writeFileSync(path, altered);
  assert.equal((await snapshotStatus(path, log)).revision, 61);
  assert.deepEqual(warnings, ["the file is not what was saved; it cannot be restored"]);
  writeFileSync(path, whole.subarray(0, -8192));
  await assert.rejects(snapshotStatus(path, silentLog), /snapshot file integrity check failed\. 1 errors found\.\n/);
});

async function readForRecovery(): Promise<Buffer> {
  const recovery = await RecoveryTarget.open({ settings: new Map([["data-dir", join(root, "scratch")]]), tls: null });
  try {
    return readFileSync((await recovery.read(path)).snapshotPath);
  } finally {
    recovery.close();
  }
}

test("every reader accepts a gzipped snapshot, whatever its name, and leaves no decompressed copy", async () => {
  const whole = await snapshotBytes();
  const readAll = async (): Promise<unknown[]> => {
    assert.ok((await readForRecovery()).equals(whole));
    return [
      await snapshotStatus(path, silentLog),
      await keysHashOf({ path, revision: 0, timeoutMs: 0, log: silentLog }),
      await visitSnapshotRecords(path, () => {}),
    ];
  };
  writeFileSync(path, whole);
  const expected = await readAll();
  // Parallel compressors write several concatenated gzip streams.
  assert.equal(await attempt(Buffer.concat([gzipSync(whole.subarray(0, 100)), gzipSync(whole.subarray(100))])), null);
  assert.deepEqual(await readAll(), expected);
  await restoreSnapshot(options(), silentLog);
  assert.deepEqual(readdirSync(target), ["member"]);
  rmSync(target, { recursive: true });
});

test("a gzip file that is truncated, corrupt or contains an archive is rejected with that reason, as are other archives", async () => {
  const packed = gzipSync(await snapshotBytes());
  const tar = Buffer.from(`${"s.db".padEnd(257, "\0")}ustar`.padEnd(2048, "\0"));
  const refusals: readonly (readonly [Buffer, RegExp])[] = [
    [packed.subarray(0, -20), /is a truncated gzip file/],
    [Buffer.from(packed).fill(0, packed.length - 8), /is a corrupt gzip file/],
    [gzipSync(tar), /compressed with gzip, and what it holds is a tar archive/],
    [gzipSync(packed), /what it holds is compressed with gzip/],
    [tar, /snapshot\.db is a tar archive, not a plain snapshot: extract it with "tar -xf"/],
  ];
  for (const [bytes, message] of refusals) {
    assert.equal(await attempt(bytes, { skipsHashCheck: true }), "Refused");
    await assert.rejects(snapshotStatus(path, silentLog), message);
    await assert.rejects(readForRecovery(), message);
    rmSync(target, { recursive: true, force: true });
  }
});

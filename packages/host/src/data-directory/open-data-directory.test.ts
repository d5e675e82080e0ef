/** Tests the data directory on the real disk: the order of fsyncs, and which directories are rejected. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { BboltWriter } from "@quorate/bbolt";
import { type DiskFile, type Log, silentLog } from "@quorate/platform";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import { without } from "../../../../tests/harness/programs.ts";
import type { Bootstrap } from "../../../member/src/startup/bootstrap.ts";
import { createWal, type Platform } from "../../../member/src/startup/open-member.ts";
import { identityOf } from "../../../member/src/testing/simulated-machine.ts";
import { type Config, configOf } from "../config/config.ts";
import { isLockName } from "../system/directory-lock.ts";
import { NodeDisk } from "../system/disk.ts";
import { type OpenedMember, openDataDirectory } from "./open-data-directory.ts";

const root = mkdtempSync(join(tmpdir(), "data-directory-"));
after(() => rmSync(root, { recursive: true }));

/** Records the directory fsyncs and file creations, in order. */
class RecordingDisk extends NodeDisk {
  readonly calls: string[] = [];

  override syncDirectory(path: string): void {
    super.syncDirectory(path);
    this.calls.push(`sync ${path}`);
  }

  override open(path: string, mode: "read" | "write" | "create"): DiskFile {
    if (mode === "create") this.calls.push(`make ${path}`);
    return super.open(path, mode);
  }
}

function platformOf(disk: NodeDisk): Platform {
  const time = new ManualPlatform();
  const log = silentLog;
  const random = new SeededRandom(1);
  return { disk, clock: time, timers: time, random, log, raftLog: log, segmentBytes: 64 * 1024 };
}

function configFor(directory: string, settings: Readonly<Record<string, string>> = {}): Config {
  return configOf(new Map(Object.entries({ name: "m", "data-dir": directory, ...settings })), true);
}

/** Lists all files recursively, except for the lock file, which every start recreates. */
function contentsOf(directory: string): string[] {
  const names = readdirSync(directory, { recursive: true }).map(String);
  return names.filter((name) => !isLockName(name)).sort();
}

function configuredIdentity({ name, initialCluster, initialClusterToken }: Config): Bootstrap {
  const urls = Object.fromEntries(initialCluster.map((each) => [each.name, each.peerUrls.join()]));
  return identityOf(name, urls, initialClusterToken);
}

function openFor(config: Config, platform: Platform): Promise<OpenedMember> {
  return openDataDirectory(config, platform, () => Promise.resolve(configuredIdentity(config)));
}

async function close({ parts, locks }: OpenedMember): Promise<void> {
  await new Promise<void>((resolve) => parts.wal.close(resolve));
  await new Promise<void>((resolve, reject) => {
    parts.state.backend.storage.close((error) => (error === null ? resolve() : reject(error)));
  });
  for (const lock of locks) lock.release();
}

// covers: WA-06, WA-07
test("every directory's parent is fsynced before the WAL is created in it", async () => {
  const disk = new RecordingDisk();
  const directory = join(root, "new", "deep", "data");
  await close(await openFor(configFor(directory), platformOf(disk)));
  const log = disk.calls.findIndex((each) => each.startsWith(`make ${directory}/member/wal/`));
  assert.ok(log > 0);
  for (const parent of [root, join(root, "new"), join(root, "new", "deep"), directory, join(directory, "member")]) {
    const at = disk.calls.indexOf(`sync ${parent}`);
    assert.ok(at >= 0 && at < log, parent);
  }
  // A crash may have occurred between the mkdir and the fsync, so the next start fsyncs again.
  disk.calls.length = 0;
  await close(await openFor(configFor(directory), platformOf(disk)));
  assert.ok(disk.calls.includes(`sync ${directory}`) && disk.calls.includes(`sync ${join(root, "new", "deep")}`));
});

// covers: SA-06
test("only the owner may enter new directories and read new files", async () => {
  const directory = join(root, "private");
  const log = join(root, "private-log");
  await close(await openFor(configFor(directory, { "wal-dir": log }), platformOf(new NodeDisk())));
  for (const made of [directory, log]) {
    for (const name of ["", ...readdirSync(made, { recursive: true }).map(String)]) {
      const status = statSync(join(made, name));
      assert.equal(status.mode & 0o777, status.isDirectory() ? 0o700 : 0o600, join(made, name));
    }
  }
});

test("an existing directory keeps its permissions, and etcd's warning about them is logged", async () => {
  const warnings: unknown[] = [];
  const log: Log = { ...silentLog, warn: (message, fields) => warnings.push([message, fields]) };
  const directory = join(root, "open");
  mkdirSync(directory);
  chmodSync(directory, 0o2775);
  await close(await openFor(configFor(directory), { ...platformOf(new NodeDisk()), log }));
  assert.equal(statSync(directory).mode & 0o7777, 0o2775);
  const error = `directory "${directory}" exist, but the permission is "dgrwxrwxr-x". The recommended permission is "-rwx------" to prevent possible unprivileged access to the data`;
  assert.deepEqual(warnings, [["check file permission", { error }]]);
});

const isRoot = process.getuid?.() === 0;

test("another user's directory is accepted if our group may write to it", {
  skip: !isRoot && "needs root",
}, async () => {
  const [user, group] = [2001, 2000];
  chmodSync(root, 0o755);
  const config = configFor(join(root, "volume"), { "wal-dir": join(root, "log-volume") });
  for (const directory of [config.dataDirectory, config.walDirectory]) {
    mkdirSync(directory);
    chownSync(directory, 0, group);
    chmodSync(directory, 0o2775);
  }
  process.setegid!(group);
  process.seteuid!(user);
  try {
    for (const _ of ["new", "again"]) await close(await openFor(config, platformOf(new NodeDisk())));
  } finally {
    process.seteuid!(0);
    process.setegid!(0);
  }
  assert.equal(statSync(join(config.dataDirectory, "member")).uid, user);
  assert.deepEqual([statSync(config.walDirectory).uid, statSync(config.walDirectory).mode & 0o7777], [0, 0o2775]);
});

test("a database without its WAL is rejected, and nothing is modified", async () => {
  const directory = join(root, "no-log");
  await close(await openFor(configFor(directory), platformOf(new NodeDisk())));
  rmSync(join(directory, "member/wal"), { recursive: true });
  const before = contentsOf(join(directory, "member"));
  await assert.rejects(openFor(configFor(directory), platformOf(new NodeDisk())), {
    kind: "DataDirectory",
    message: /has a database but .* has no WAL/,
  });
  assert.deepEqual(contentsOf(join(directory, "member")), before);
});

test("a truncated database fails the start with an error that names the file", async () => {
  const directory = join(root, "cut-short");
  await close(await openFor(configFor(directory), platformOf(new NodeDisk())));
  const database = join(directory, "member/db/manifest");
  truncateSync(database, statSync(database).size >> 1);
  await assert.rejects(openFor(configFor(directory), platformOf(new NodeDisk())), {
    kind: "StorageDamaged",
    message: /member\/db\/manifest is damaged at offset \d+: /,
  });
});

test("an etcd data directory is rejected before anything is created in it", async () => {
  for (const file of ["member/snap/db", "member/wal/0000000000000000-0000000000000000.wal"]) {
    const directory = join(root, `etcd-${file.length}`);
    mkdirSync(join(directory, file, ".."), { recursive: true });
    writeFileSync(join(directory, file), "");
    const before = contentsOf(directory);
    await assert.rejects(openFor(configFor(directory), platformOf(new NodeDisk())), { kind: "DataDirectory" });
    assert.deepEqual(contentsOf(directory), before);
  }
});

/** Writes a database in etcd's format, with these rows in the bucket "key". */
function writeEtcdDatabase(path: string, rows: readonly string[]): void {
  const file = new NodeDisk().open(path, "create");
  const writer = new BboltWriter({ sink: file });
  for (const bucket of ["key", "meta"]) {
    writer.beginBucket(Buffer.from(bucket));
    for (const row of bucket === "key" ? rows : []) writer.put(Buffer.from(row), 0, row.length, Buffer.from(row), 0, 1);
    writer.endBucket();
  }
  writer.finish();
  file.close();
}

test("a member starts despite the empty database that etcd left, and modifies no file that is not its own", async () => {
  const config = configFor(join(root, "visited"));
  await close(await openFor(config, platformOf(new NodeDisk())));
  const snap = join(config.dataDirectory, "member/snap");
  writeEtcdDatabase(join(snap, "db"), []);
  writeFileSync(join(snap, "outgoing-1.db"), "left by a crash of ours");
  const before = readFileSync(join(snap, "db"));
  const warnings: unknown[] = [];
  const log: Log = { ...silentLog, warn: (_, fields) => warnings.push(fields) };
  await close(await openFor(config, { ...platformOf(new NodeDisk()), log }));
  assert.deepEqual(warnings, [{ path: join(snap, "db") }]);
  assert.deepEqual(readdirSync(snap), ["db"]);
  assert.deepEqual(readFileSync(join(snap, "db")), before);
});

test("an etcd that is running on the directory must be stopped first, even if it has stored nothing", {
  skip: without("flock"),
}, async () => {
  const config = configFor(join(root, "beside"));
  await close(await openFor(config, platformOf(new NodeDisk())));
  const path = join(config.dataDirectory, "member/snap/db");
  writeEtcdDatabase(path, []);
  const holder = spawn("flock", [path, "sh", "-c", "echo held; read line"], { stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(holder, "exit");
  await once(holder.stdout, "data");
  await assert.rejects(openFor(config, platformOf(new NodeDisk())), { message: /is locked: an etcd is running on it/ });
  holder.stdin.end("\n");
  await ended;
  await close(await openFor(config, platformOf(new NodeDisk())));
});

test("a directory with both Quorate's and etcd's data is rejected, and the error explains what to do", async () => {
  const config = configFor(join(root, "both"));
  await close(await openFor(config, platformOf(new NodeDisk())));
  const snap = join(config.dataDirectory, "member/snap");
  const path = join(snap, "db");
  const [term, index] = ["0000000000000002", "0000000000000009"];
  const leave = [
    () => writeEtcdDatabase(path, ["a"]),
    () => writeFileSync(path, "damaged, and perhaps precious"),
    () => {
      // etcd exited before it replaced its empty database with the one received from its leader.
      writeEtcdDatabase(path, []);
      writeEtcdDatabase(join(snap, `${index}.snap.db`), ["a"]);
      writeFileSync(join(snap, `${term}-${index}.snap`), "");
    },
  ];
  for (const each of leave) {
    each();
    const before = bytesOf(config.dataDirectory);
    await assert.rejects(openFor(config, platformOf(new NodeDisk())), {
      kind: "DataDirectory",
      message: /has the data of two members, .* move etcd's, all of .*member\/snap, to a safe place/,
    });
    assert.deepEqual(bytesOf(config.dataDirectory), before);
    rmSync(snap, { recursive: true });
    mkdirSync(snap);
  }
  await close(await openFor(config, platformOf(new NodeDisk())));
});

// covers: WA-07
test("after a start that left an empty WAL, the member keeps the WAL's identity or is rejected", async () => {
  const config = configFor(join(root, "begun-early"));
  const platform = platformOf(new NodeDisk());
  const identity = configuredIdentity(config);
  mkdirSync(config.walDirectory, { recursive: true });
  createWal(identity, config.walDirectory, platform);
  const opened = (found: Bootstrap): Promise<OpenedMember> =>
    openDataDirectory(config, platform, (stored) => {
      const { kind, memberId, clusterId } = identity;
      assert.deepEqual(stored, { kind, memberId, clusterId });
      return Promise.resolve(found);
    });
  // Bootstrap entries for a different membership would conflict with the peers' Raft logs.
  await assert.rejects(opened({ ...identity, clusterId: 5n }), {
    message: /start it with the flags of its first start/,
  });
  const { parts, locks } = await opened(identity);
  assert.equal(parts.id, identity.memberId);
  await close({ parts, locks });
});

test("a member with entries keeps its identity, regardless of the flags of a later start", async () => {
  const other = { "initial-cluster-token": "another" };
  const directory = join(root, "begun");
  const { parts, locks } = await openFor(configFor(directory), platformOf(new NodeDisk()));
  await close({ parts, locks });
  const again = await openFor(configFor(directory, other), platformOf(new NodeDisk()));
  assert.equal(again.parts.id, parts.id);
  await close(again);
});

test("a directory in use is rejected, and a failed start releases its lock", async () => {
  const directory = join(root, "used");
  const first = await openFor(configFor(directory), platformOf(new NodeDisk()));
  await assert.rejects(openFor(configFor(directory), platformOf(new NodeDisk())));
  await close(first);
  await close(await openFor(configFor(directory), platformOf(new NodeDisk())));
  assert.equal(existsSync(join(directory, "member/db")), true);
});

test("a WAL in another member's directory is rejected while that member runs", async () => {
  const config = configFor(join(root, "owner"));
  const first = await openFor(config, platformOf(new NodeDisk()));
  const thief = configFor(join(root, "thief"), { "wal-dir": config.walDirectory });
  await assert.rejects(openFor(thief, platformOf(new NodeDisk())), { kind: "DirectoryLock" });
  await close(first);
  await close(await openFor(config, platformOf(new NodeDisk())));
});

test("a symlinked WAL is locked at its target, even if the directory was copied with the link", async () => {
  const config = configFor(join(root, "linked"));
  const log = join(root, "fast-disk");
  mkdirSync(log);
  mkdirSync(join(config.dataDirectory, "member"), { recursive: true });
  symlinkSync(log, config.walDirectory);
  const first = await openFor(config, platformOf(new NodeDisk()));
  const copy = configFor(join(root, "copied"));
  mkdirSync(join(copy.dataDirectory, "member"), { recursive: true });
  symlinkSync(log, copy.walDirectory);
  await assert.rejects(openFor(copy, platformOf(new NodeDisk())), { kind: "DirectoryLock" });
  await close(first);
  await close(await openFor(config, platformOf(new NodeDisk())));
});

test("a WAL outside of the data directory is locked too, so two members cannot share it", async () => {
  const log = { "wal-dir": join(root, "shared-log") };
  const first = await openFor(configFor(join(root, "one"), log), platformOf(new NodeDisk()));
  await assert.rejects(openFor(configFor(join(root, "two"), log), platformOf(new NodeDisk())));
  await close(first);
  await close(await openFor(configFor(join(root, "one"), log), platformOf(new NodeDisk())));
});

/**
 * Returns the hashes of all files below a directory, except for lock files, which every start recreates. Hashes are
 * compared because assert would take too long to describe a difference between megabytes.
 */
function bytesOf(directory: string): Map<string, string> {
  const names = contentsOf(directory).filter((name) => !isLockName(name.split("/").at(-1)!));
  const files = names.filter((name) => statSync(join(directory, name)).isFile());
  return new Map(files.map((name) => [name, hashOf(readFileSync(join(directory, name)))]));
}

/**
 * Hashes the bytes without trailing zeros, because the WAL preallocates its next segment in the background, even after
 * it is closed.
 */
function hashOf(bytes: Uint8Array): string {
  const end = bytes.findLastIndex((byte) => byte !== 0) + 1;
  return createHash("sha256").update(bytes.subarray(0, end)).digest("hex");
}

test("another member's WAL is rejected without changes, and both members still start with their own", async () => {
  const configs = ["first", "second"].map((name) => ({
    own: { "initial-cluster-token": name, "wal-dir": join(root, `log-of-${name}`) },
    directory: join(root, `exchanged-${name}`),
  }));
  const [first, second] = configs as [(typeof configs)[0], (typeof configs)[0]];
  for (const { directory, own } of configs)
    await close(await openFor(configFor(directory, own), platformOf(new NodeDisk())));
  const seeds = [first.directory, second.directory, first.own["wal-dir"], second.own["wal-dir"]];
  const before = seeds.map(bytesOf);
  const exchanged = configFor(first.directory, { ...first.own, "wal-dir": second.own["wal-dir"] });
  await assert.rejects(openFor(exchanged, platformOf(new NodeDisk())), {
    kind: "DataDirectory",
    message: /log-of-second is the WAL of member [0-9a-f]+, but .*exchanged-first\/member has the database of member/,
  });
  assert.deepEqual(seeds.map(bytesOf), before);
  for (const { directory, own } of configs)
    await close(await openFor(configFor(directory, own), platformOf(new NodeDisk())));
});

test("a directory of an earlier release, which has no owner file, opens and gets one", async () => {
  const config = configFor(join(root, "unowned"));
  const first = await openFor(config, platformOf(new NodeDisk()));
  await close(first);
  const owner = join(config.dataDirectory, "member/owner");
  rmSync(owner);
  await close(await openFor(config, platformOf(new NodeDisk())));
  assert.equal(BigInt(`0x${readFileSync(owner, "latin1").trim()}`), first.parts.id);
});

test("a new member may start where another member's database and WAL were removed", async () => {
  const directory = join(root, "emptied");
  const first = await openFor(configFor(directory), platformOf(new NodeDisk()));
  await close(first);
  for (const name of ["db", "wal"]) rmSync(join(directory, "member", name), { recursive: true });
  const again = await openFor(configFor(directory, { "initial-cluster-token": "other" }), platformOf(new NodeDisk()));
  assert.notEqual(again.parts.id, first.parts.id);
  await close(again);
});

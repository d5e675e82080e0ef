/** The operator of a single member recovers the data of a corrupt directory, using the commands that Quorate prints. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import {
  CompactionRequest,
  CompactionResponse,
  HashRequest,
  HashResponse,
  RangeRequest,
  RangeResponse,
  TxnRequest,
  TxnResponse,
} from "@quorate/api/messages";
import { DICTIONARY_BYTES_MAX } from "../packages/mvcc/src/storage/compression.ts";
import { type ClusterMember, withCluster, withoutMounts } from "./harness/cluster.ts";
import { CHEAP_PASSWORDS, type CommandResult, runQuorate, until } from "./harness/processes.ts";

const KEY_COUNT = 2000;
const keyAt = (i: number): string => `key/${String(i).padStart(5, "0")}`;
const valueAt = (i: number): string =>
  `${"the same for all ".repeat(3)}${createHash("sha256").update(`${i}`).digest("hex")}`;
const dataOf = (member: ClusterMember): string => join(member.directory, "data");
const ctl = (member: ClusterMember, ...args: string[]): Promise<CommandResult> =>
  runQuorate(["ctl", `--endpoints=${member.clientUrl}`, ...args]);
const utl = (member: ClusterMember, ...args: string[]): Promise<CommandResult> =>
  runQuorate(["utl", ...args, "--data-dir", dataOf(member)]);
const rescue = (member: ClusterMember, ...args: string[]): Promise<CommandResult> =>
  runQuorate(["cluster", "rescue", "--data-dir", dataOf(member), ...args]);

async function putAll({ calls }: ClusterMember, pairs: readonly (readonly [string, string | Buffer])[]): Promise<void> {
  for (let at = 0; at < pairs.length; at += 100) {
    const success = pairs
      .slice(at, at + 100)
      .map(([key, value]) => ({ requestPut: { key: Buffer.from(key), value: Buffer.from(value) } }));
    await calls.unary("etcdserverpb.KV/Txn", TxnRequest, TxnResponse, { success });
  }
}

/** Resolves when the keys are in the database's files. */
async function fill(member: ClusterMember): Promise<void> {
  await putAll(
    member,
    Array.from({ length: KEY_COUNT }, (_, i) => [keyAt(i), valueAt(i)]),
  );
  await compact(member, 1);
}

function compact({ calls }: ClusterMember, revision: number): Promise<unknown> {
  return calls.unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, { revision, physical: true });
}

/** Resolves when the member's database has every acknowledged change. Hash flushes what the read has waited for. */
async function flush({ calls }: ClusterMember): Promise<void> {
  await calls.get("any");
  await calls.unary("etcdserverpb.Maintenance/Hash", HashRequest, HashResponse, {});
}

async function keyCountOf({ calls }: ClusterMember): Promise<number> {
  const all = { key: Buffer.from("key/"), rangeEnd: Buffer.from("key0") };
  return (await calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, all)).kvs.length;
}

/** Changes the first block of the oldest revision file, or a file of this name. Returns its path. */
function corrupt(member: ClusterMember, change: (bytes: Buffer) => void, name: string = ".rev"): string {
  // A database that came from the leader has a number in its name.
  const database = readdirSync(join(dataOf(member), "member")).findLast((each) => /^db\b/.test(each))!;
  const directory = join(dataOf(member), "member", database);
  const path = join(
    directory,
    readdirSync(directory)
      .sort()
      .find((each) => each.endsWith(name))!,
  );
  const bytes = readFileSync(path);
  change(bytes);
  writeFileSync(path, bytes);
  return path;
}

const flipBit = (bytes: Buffer): number =>
  bytes.writeUInt8(bytes[DICTIONARY_BYTES_MAX + 300]! ^ 4, DICTIONARY_BYTES_MAX + 300);
const zeroBytes = (bytes: Buffer): Buffer => bytes.fill(0, DICTIONARY_BYTES_MAX + 300, DICTIONARY_BYTES_MAX + 320);

/** Returns the `quorate` arguments of the command suggested at the end of a message. */
function advised(text: string): string[] {
  const command = /quorate (cluster rescue --data-dir [^"\n]+)/.exec(text)?.[1];
  assert.ok(command !== undefined, text);
  return command.split(" ");
}

function fingerprintOf(directory: string): string[] {
  const files = readdirSync(directory, { recursive: true, encoding: "utf8" }).map((name) => join(directory, name));
  return files.map((path) => `${path} ${statSync(path).mtimeMs}`).sort();
}

/** Restores the member from a backup, so that its WAL does not contain the keys. */
async function restoreFromBackup(member: ClusterMember): Promise<void> {
  const backup = join(member.directory, "backup.db");
  assert.equal((await ctl(member, "snapshot", "save", backup)).code, 0);
  const restored = await runQuorate(["cluster", "restore", backup, "--data-dir", dataOf(member), "--yes"]);
  assert.equal(restored.code, 0, restored.stderr);
  await member.untilHealthy();
}

/** Restarts the member with scheduled backups, and waits for the first. Returns their directory. */
async function startBackups(member: ClusterMember): Promise<string> {
  const backups = join(member.directory, "backups");
  await member.end("SIGTERM");
  await member.start([`--backup-to=${backups}`]);
  await until("there is a backup", () => member.log.includes('"made a backup"'));
  return backups;
}

test("after one flipped bit and kill -9, every tool suggests the rescue, which loses nothing and keeps the corrupt files", () =>
  withCluster({ size: 1 }, async ({ members: [member] }) => {
    assert.ok(member !== undefined);
    await fill(member);
    await member.calls.put("\x1b[2Jlast", "written");
    assert.match((await utl(member, "verify", "--timeout=1ms")).stderr, /its member runs/);
    await member.end("SIGKILL");
    assert.match((await utl(member, "verify")).stdout, /^intact: \d+ records/);
    const path = corrupt(member, flipBit);
    const corruptBytes = readFileSync(path);

    const before = fingerprintOf(dataOf(member));
    const [verified, keys, records, manifest, wal] = await Promise.all([
      utl(member, "verify"),
      utl(member, "dump"),
      utl(member, "dump", "records", "-w", "json"),
      utl(member, "dump", "manifest"),
      utl(member, "dump", "wal"),
    ]);
    assert.deepEqual(fingerprintOf(dataOf(member)), before);
    assert.match(verified.stdout, /^corrupt: .*\.rev at offset \d+: one bit of a block is flipped/);
    assert.match(keys.stdout, /^key="\\x1b\[2Jlast" value="written" create_revision=\d+ /);
    assert.equal(keys.stdout.trim().split("\n").length, KEY_COUNT + 1);
    assert.equal(Buffer.from(JSON.parse(records.stdout.split("\n")[0]!).value, "base64").toString(), valueAt(0));
    assert.match(manifest.stdout, /applied_index=\d+ files=\["0+1\.rev"\]/);
    assert.match(wal.stdout, /type="Put" .* put_keys=\["\\x1b\[2Jlast"\]/);
    const command = advised(verified.stderr);
    const exported = await runQuorate([
      "utl",
      "export-etcd",
      dataOf(member),
      "--data-dir",
      join(member.directory, "etcd"),
    ]);
    for (const end of [verified, keys, exported, await utl(member, "defrag")]) {
      assert.deepEqual([end.code, advised(end.stderr)], [1, command]);
    }
    for (const flags of [[], ["--force-new-cluster"]]) {
      await member.start(flags);
      assert.equal((await member.ended()).code, 1);
      assert.deepEqual(advised(member.log.slice(member.log.lastIndexOf("cannot start"))), command);
    }

    assert.match((await runQuorate(command)).stderr, /no terminal to ask at/);
    // The second run simulates a retry after the first one crashed.
    for (const _ of [1, 2])
      assert.match(
        (await runQuorate([...command, "--yes"])).stdout,
        /No key, lease or user is lost.*The data is ready/s,
      );
    await member.start();
    await member.untilHealthy();
    assert.deepEqual([await keyCountOf(member), await member.calls.get("\x1b[2Jlast")], [KEY_COUNT, "written"]);
    const [aside] = readdirSync(join(dataOf(member), "aside"));
    assert.deepEqual(readFileSync(path.replace("/member/", `/aside/${aside}/member/`)), corruptBytes);
  }));

test("a rescue reports what is missing from both the database and the WAL, and recovers it from the member's backups", () =>
  withCluster({ size: 1 }, async ({ members: [member] }) => {
    assert.ok(member !== undefined);
    await fill(member);
    await restoreFromBackup(member);
    const backups = await startBackups(member);
    await member.calls.put("after the backup", "1");
    await member.end("SIGKILL");
    corrupt(member, zeroBytes);

    cpSync(backups, `${backups}.away`, { recursive: true });
    rmSync(backups, { recursive: true });
    const { stdout } = await rescue(member, "--dry-run");
    assert.match(
      stdout,
      /The salvage is incomplete:\n {2}\d+ changes in revision 2 are lost, and the names of their keys cannot be known/,
    );
    assert.match(stdout, /suggest these keys.*\n +"key\/00000"/);
    assert.doesNotMatch(stdout, /no acknowledged write is missing/);
    cpSync(`${backups}.away`, backups, { recursive: true });
    assert.match(
      (await rescue(member, "--yes")).stdout,
      /salvaged from .*backups\/quorate-.*\.db\. No key, lease or user is lost/,
    );
    await member.start();
    await member.untilHealthy();
    assert.deepEqual([await keyCountOf(member), await member.calls.get("after the backup")], [KEY_COUNT, "1"]);
  }));

test("a store that has lost its manifest, and with it its users, opens only to the new password of root", () =>
  withCluster({ size: 1, flags: [CHEAP_PASSWORDS] }, async ({ members: [member] }) => {
    assert.ok(member !== undefined);
    await fill(member);
    for (const words of ["user add root:old", "auth enable"])
      assert.equal((await ctl(member, ...words.split(" "))).code, 0);
    const backup = join(member.directory, "backup.db");
    await ctl(member, "--user=root:old", "snapshot", "save", backup);
    await runQuorate(["cluster", "restore", backup, "--data-dir", dataOf(member), "--yes"]);
    await member.end("SIGKILL");
    rmSync(join(dataOf(member), "member/db/manifest"));
    const { stdout, stderr } = await rescue(member, "--yes");
    const password = /password of root, which is shown only now: +(\S+)/.exec(stdout)?.[1];
    assert.ok(password !== undefined, stdout + stderr);
    await member.start();
    await member.untilHealthy();
    assert.ok((await ctl(member, `--user=root:${password}`, "get", keyAt(7))).stdout.includes(valueAt(7)));
    await assert.rejects(member.calls.get(keyAt(7)), /user name is empty/);
    const disable = /ctl (--user root auth disable)/.exec(stdout)![1]!;
    assert.equal((await ctl(member, ...disable.split(" "), `--password=${password}`)).code, 0);
    assert.equal(await keyCountOf(member), KEY_COUNT);
  }));

test("a member is healthy again once the keys named in its log output are overwritten and compacted, even after kill -9", () =>
  withCluster({ size: 1 }, async ({ members: [member] }) => {
    assert.ok(member !== undefined);
    await fill(member);
    await member.end("SIGTERM");
    corrupt(member, zeroBytes);
    await member.start();
    await member.untilHealthy();
    const gauge = async (): Promise<string | undefined> =>
      /^quorate_database_damaged (\d)$/m.exec(await (await fetch(`${member.clientUrl}/metrics`)).text())?.[1];
    const compactAll = async (): Promise<unknown> => compact(member, (await member.status()).header!.revision);
    await assert.rejects(compactAll(), /damaged at revision 2/);
    assert.equal(await gauge(), "1");
    assert.match((await rescue(member, "--yes")).stderr, /stop the member and run this command again/);
    const line = await until("the keys are named", () =>
      member.log.split("\n").find((each) => each.includes("needs corrupt records")),
    );
    const keys: string[] = JSON.parse(line)
      .keys.split(" ")
      .map((key: string) => JSON.parse(key));
    await putAll(
      member,
      keys.map((key) => [key, "new"]),
    );
    await compactAll();
    await until("the gauge is 0", async () => (await gauge()) === "0");
    assert.doesNotMatch((await runQuorate(["cluster", "status", `--endpoints=${member.clientUrl}`])).stdout, /corrupt/);
    await member.end("SIGKILL");
    assert.equal((await utl(member, "verify")).code, 0);
    await member.start();
    await member.untilHealthy();
    assert.deepEqual(
      [await keyCountOf(member), await member.calls.get(keys[0]!), await gauge()],
      [KEY_COUNT, "new", "0"],
    );
  }));

test("among several members' directories, an intact one is preferred to an incomplete salvage", () =>
  withCluster({ size: 2 }, async (cluster) => {
    const [first, second] = cluster.members as [ClusterMember, ClusterMember];
    await fill(first);
    await until("the second has all keys", async () => (await keyCountOf(second)) === KEY_COUNT);
    await Promise.all(cluster.members.map((member) => member.end("SIGKILL")));
    corrupt(first, (bytes) => bytes.fill(0), "manifest");
    rmSync(join(dataOf(first), "member/wal/0000000000000001.wal"));
    const { stdout, stderr } = await rescue(first, dataOf(second), "--dry-run");
    assert.match(stdout, new RegExp(`begin a new cluster of \\S+ with ${dataOf(second)}`), stdout + stderr);
  }));

test("a salvage that lacks a few keys is preferred to the intact directory of a member that lags", () =>
  withCluster({ size: 3 }, async (cluster) => {
    const [first, second, lagging] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    await lagging.end("SIGTERM");
    await first.untilHealthy();
    await fill(first);
    await Promise.all([first, second].map((member) => member.end("SIGKILL")));
    corrupt(first, zeroBytes);
    const segment = join(dataOf(first), "member/wal/0000000000000001.wal");
    const bytes = readFileSync(segment);
    const at = bytes.indexOf("key/0000");
    writeFileSync(segment, bytes.fill(0, at, at + 8));

    const logStart = lagging.log.length;
    await lagging.start();
    await until("the lagging member campaigns", () => lagging.log.includes("became pre-candidate", logStart));
    await until("the rescue asks for the lagging member's directory", async () =>
      (await rescue(first, "--dry-run")).stderr.includes("an intact but older copy: stop it"),
    );
    await lagging.end("SIGTERM");
    const { stdout, stderr } = await rescue(first, dataOf(lagging), "--yes");
    assert.match(stdout, /The salvage is incomplete/, stdout + stderr);
    await first.start();
    await first.untilHealthy();
    assert.equal(await first.calls.get(keyAt(KEY_COUNT - 1)), valueAt(KEY_COUNT - 1));
  }));

test("corrupt directories that have lost different blocks complete each other", () =>
  withCluster({ size: 2 }, async (cluster) => {
    const [first, second] = cluster.members as [ClusterMember, ClusterMember];
    await fill(first);
    await restoreFromBackup(first);
    await until("the second has all keys", async () => (await keyCountOf(second).catch(() => 0)) === KEY_COUNT);
    // The second's snapshot may hold the restore's compaction unfinished. Only a finished one shows that no deletion
    // is hidden, and only if the first's database has reached its revision.
    await compact(second, await second.calls.put("last"));
    await flush(first);
    await Promise.all(cluster.members.map((member) => member.end("SIGKILL")));
    corrupt(first, zeroBytes);
    corrupt(second, (bytes) => bytes.fill(0, bytes.length - 20_000, bytes.length - 19_980));
    const { stdout, stderr } = await rescue(first, dataOf(second), "--dry-run");
    assert.equal(stdout.match(/what is intact in \/.*No key, lease or user is lost/g)?.length, 2, stdout + stderr);
    // As in the copy of a member that has --wal-dir.
    rmSync(join(dataOf(second), "member/wal"), { recursive: true });
    assert.match((await rescue(first, dataOf(second), "--yes")).stdout, /No key, lease or user is lost/);
    await first.start();
    await first.untilHealthy();
    assert.equal(await keyCountOf(first), KEY_COUNT);
  }));

test("a directory that cannot be verified is named, and no older copy is taken instead", () =>
  withCluster({ size: 1 }, async ({ members: [member] }) => {
    assert.ok(member !== undefined);
    const backup = join(member.directory, "backup.db");
    assert.equal((await ctl(member, "snapshot", "save", backup)).code, 0);
    await member.end("SIGKILL");
    // Permissions would not stop root.
    const manifest = join(dataOf(member), "member/db/manifest");
    rmSync(manifest);
    mkdirSync(manifest);
    const { code, stderr } = await rescue(member, backup, "--yes");
    assert.match(stderr, /data cannot be verified: EISDIR.*run this command again/);
    assert.deepEqual([code, existsSync(join(dataOf(member), "member.rescued"))], [1, false]);
  }));

test(
  "a rescue asks for disk space and changes nothing, whichever step finds the volume full",
  { skip: withoutMounts() },
  () =>
    withCluster({ size: 1 }, async ({ members: [member] }) => {
      assert.ok(member !== undefined);
      await fill(member);
      // The salvage needs the backup, so that it is incomplete if the step that reads the backup is skipped.
      await restoreFromBackup(member);
      const backups = await startBackups(member);
      await member.end("SIGKILL");
      const away = `${member.directory}-backups`;
      renameSync(backups, away);
      member.limitDisk(100);
      cpSync(away, backups, { recursive: true });
      rmSync(away, { recursive: true });
      member.fillDisk();
      const ballast = join(member.directory, "ballast");
      const ballastBytes = statSync(ballast).size;
      const assertRefused = async (...copies: string[]): Promise<void> => {
        const files = (): string[] => fingerprintOf(dataOf(member)).filter((line) => !/\/member( |\/lock)/.test(line));
        const before = files();
        const { code, stdout, stderr } = await rescue(member, ...copies, "--yes");
        assert.doesNotMatch(stdout, /incomplete|left out|cannot be used|has failed/);
        assert.match(stderr, /the volume of the data directory is full.*free some space/);
        assert.deepEqual([code, files()], [1, before]);
      };
      await assertRefused(join(backups, readdirSync(backups).find((name) => name.endsWith(".db"))!));
      corrupt(member, zeroBytes);
      // Too little for the salvage, for its snapshot, for the salvage with the backup, and for the new member's WAL.
      for (const freeBytes of [0, 500_000, 950_000, 2_600_000]) {
        truncateSync(ballast, ballastBytes - freeBytes);
        await assertRefused();
      }
      member.freeDisk();
      assert.match((await rescue(member, "--yes")).stdout, /No key, lease or user is lost.*The data is ready/s);
    }),
);

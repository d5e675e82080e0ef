/** Injects the faults of network file systems. tests/witness-stores.test.ts has the claims about every store. */
import assert from "node:assert/strict";
import { chmodSync, chownSync, promises, readdirSync, renameSync, statSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { afterEach, mock, type TestContext, test } from "node:test";
import { FIRST, KEY, NEXT, RIVAL, witnessDirectory } from "../testing/witness-records.ts";
import { DirectoryRegisters } from "./directory-registers.ts";

const NFS = 0x6969n;
const SMB2 = 0xfe534d42n;
const { rename, unlink } = promises;

afterEach(() => {
  mock.restoreAll();
  syncBuiltinESMExports();
});

/** Replaces the next `times` calls of a file system function, or all. */
function inject(
  name: "statfs" | "readdir" | "rename" | "unlink" | "writeFile",
  fake: (...paths: [string, string]) => unknown,
  times = Number.POSITIVE_INFINITY,
): void {
  const real = promises[name];
  let count = 0;
  mock.method(promises, name, async (...args: unknown[]) => Reflect.apply(count++ < times ? fake : real, null, args));
  syncBuiltinESMExports();
}

/** Returns a directory that holds FIRST, and appears to be on a share. */
function share(t: TestContext, type = NFS) {
  const path = witnessDirectory(t);
  const add = (name: string): void => writeFileSync(join(path, name), "");
  add(FIRST);
  inject("statfs", () => ({ type }));
  return { path, add, registers: new DirectoryRegisters(path) };
}

test("a missing directory and a file are errors instead of missing records", async (t) => {
  const absent = join(witnessDirectory(t), "absent", "site");
  for (const [path, cause] of [
    [absent, /does not exist/],
    [import.meta.filename, /is not a directory/],
  ] as const) {
    const registers = new DirectoryRegisters(path);
    await assert.rejects(registers.create(KEY, FIRST), cause);
    await assert.rejects(registers.read(KEY), cause);
    await assert.rejects(registers.compareAndSwap(KEY, FIRST, NEXT), cause);
    await assert.rejects(registers.delete(KEY), cause);
  }
});

test("a read finds out that the share has become read-only", async (t) => {
  const { registers } = share(t);
  inject("writeFile", () => Promise.reject(Object.assign(new Error(), { code: "EROFS" })));
  await assert.rejects(registers.read(KEY), /read-only/);
});

test("an SMB share is rejected", (t) => assert.rejects(share(t, SMB2).registers.read(KEY), /SMB share/));

test("a cached listing is rejected", async (t) => {
  const { registers } = share(t);
  inject("readdir", () => [FIRST]);
  await assert.rejects(registers.read(KEY), /outdated/);
});

test("listings that overlap a rename make the record neither missing nor corrupt", async (t) => {
  const { path, registers } = share(t);
  const torn = [[], [], [FIRST, NEXT], []];
  inject("readdir", () => [...readdirSync(path).filter((name) => name !== FIRST), ...torn.pop()!], torn.length);
  assert.equal(await registers.read(KEY), FIRST);
});

test("a retransmitted rename has an unknown outcome", async (t) => {
  const { registers } = share(t);
  inject("rename", (from, to) => rename(from, to).then(() => rename(from, to)));
  await assert.rejects(registers.compareAndSwap(KEY, FIRST, NEXT), /may have taken effect/);
});

test("a swap that is overtaken before its rename changes nothing", async (t) => {
  const { path, registers } = share(t);
  inject("rename", (from, to) => rename(from, join(path, RIVAL)).then(() => rename(from, to)));
  assert.equal(await registers.compareAndSwap(KEY, FIRST, NEXT), false);
  assert.deepEqual(readdirSync(path), [RIVAL]);
});

test("a swap is not confirmed if it renamed a file that a backup brought back", async (t) => {
  const { add, registers } = share(t);
  inject("rename", (from, to) => rename(from, to).then(() => add(RIVAL)));
  await assert.rejects(registers.compareAndSwap(KEY, FIRST, NEXT), /more than one file/);
});

test("neither of two files is usable, even while they are deleted", async (t) => {
  const { path, add, registers } = share(t);
  add(RIVAL);
  assert.equal(await registers.read(KEY), "");
  assert.equal(await registers.compareAndSwap(KEY, FIRST, NEXT), false);
  inject("unlink", async (file) => {
    await unlink(file);
    if (file.includes(KEY)) assert.doesNotMatch(String(await registers.read(KEY)), /\.v1\./);
  });
  assert.equal(await registers.delete(KEY), true);
  assert.deepEqual(readdirSync(path), []);
});

test("a share may change the case of names", async (t) => {
  const { path, registers } = share(t);
  renameSync(join(path, FIRST), join(path, FIRST.toUpperCase()));
  assert.equal(await registers.read(KEY), FIRST);
  assert.equal(await registers.compareAndSwap(KEY, FIRST, NEXT), true);
});

test("the probe of a killed process is deleted after a while, and other files stay", async (t) => {
  const { path, add, registers } = share(t);
  add(".quorate-probe-0123456789abcdef");
  add("notes");
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  await registers.read(KEY);
  assert.equal(readdirSync(path).length, 3);
  nowMs += 61_000;
  await registers.read(KEY);
  assert.deepEqual(readdirSync(path).sort(), ["notes", FIRST]);
});

test("a new directory is as open as its parent and no more, whatever the umask", async (t) => {
  const umask = process.umask(0o077);
  t.after(() => process.umask(umask));
  for (const [parentMode, mode] of [
    [0o700, 0o700],
    [0o770, 0o770],
    [0o2770, 0o770],
    [0o777, 0o777],
    [0o1777, 0o700],
  ] as const) {
    const parent = witnessDirectory(t);
    if (process.getuid!() === 0) chownSync(parent, 0, 4711);
    chmodSync(parent, parentMode);
    await new DirectoryRegisters(join(parent, "site")).create(KEY, FIRST);
    const made = statSync(join(parent, "site"));
    assert.equal(made.mode & 0o7777, mode);
    if (mode !== 0o700) assert.equal(made.gid, statSync(parent).gid);
  }
});

import assert from "node:assert/strict";
import fs, { copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, mock, test } from "node:test";
import { Backend, LmdbStorage, type Storage } from "@quorate/mvcc";
import { silentLog } from "@quorate/world";
import type { Config } from "../config/config.ts";
import { LmdbDatabases, withKeepableQuota } from "./lmdb-databases.ts";

const root = mkdtempSync(join(tmpdir(), "lmdb-databases-"));
after(() => rmSync(root, { recursive: true }));

type Done = (error: Error | null) => void;

function ended(begin: (done: Done) => unknown): Promise<void> {
  return new Promise((resolve, reject) => {
    begin((error) => (error === null ? resolve() : reject(error)));
  });
}

let made: Promise<string> | undefined;

/** Puts a snapshot file of a database that has applied the entry 9 at `path`. */
async function writeSnapshot(path: string): Promise<void> {
  made ??= makeSnapshot(join(root, "made.db"));
  copyFileSync(await made, path);
}

async function makeSnapshot(path: string): Promise<string> {
  const storage = new LmdbStorage({ directory: mkdtempSync(join(root, "source-")) });
  const backend = new Backend({ storage });
  backend.applied(9, 1);
  await ended((done) => backend.flush(done));
  await ended((done) => storage.writeSnapshot(path, done));
  await ended((done) => storage.close(done));
  return path;
}

function received(databases: LmdbDatabases, path: string): Promise<Storage> {
  return new Promise((resolve, reject) => {
    databases.receive(path, 9, (error, storage) => (storage === null ? reject(error) : resolve(storage)));
  });
}

function make(name: string): LmdbDatabases {
  mkdirSync(join(root, name), { recursive: true });
  return new LmdbDatabases(join(root, name), join(root, name, "snap"), silentLog);
}

/** The process is killed when it has removed so many names, in whatever order the directory gives them. */
function killedAfter(removals: number, discard: () => void): void {
  const remove = fs.rmSync;
  let left = removals;
  const removeOne = (path: string): void => {
    if (left-- <= 0) throw new Error("killed");
    remove(path, { force: true });
  };
  const removed = mock.method(fs, "rmSync", (path: string, options?: { recursive?: boolean }) => {
    if (options?.recursive !== true) return removeOne(path);
    for (const name of fs.readdirSync(path).sort().reverse()) removeOne(join(path, name));
    fs.rmdirSync(path);
  });
  syncBuiltinESMExports();
  try {
    discard();
  } finally {
    removed.mock.restore();
    syncBuiltinESMExports();
  }
}

test("a snapshot file without a name is read by several at once", async () => {
  const databases = make("shared");
  const path = databases.outgoingPath();
  await writeSnapshot(path);
  const bytes = readFileSync(path);
  const file = databases.openOutgoing(path);
  assert.equal(existsSync(path), false);
  const read = (position: number): Promise<Buffer> =>
    new Promise((resolve, reject) => {
      const into = Buffer.alloc(4096);
      file.read(into, position, (error) => (error === null ? resolve(into) : reject(error)));
    });
  const pages = await Promise.all([read(8192), read(0), read(4096)]);
  assert.deepEqual(Buffer.concat([pages[1], pages[2], pages[0]]), bytes.subarray(0, 12_288));
  file.close();
});

// covers: SN-02
test("a snapshot that comes again while what was made of it is being discarded is refused, and taken later", async () => {
  const databases = make("again");
  const [first] = databases.open() as [Storage];
  const path = databases.outgoingPath();
  await writeSnapshot(path);
  const unused = await received(databases, path);
  await writeSnapshot(`${path}.again`);
  databases.discard(unused);
  await assert.rejects(received(databases, `${path}.again`), /still in use/);
  assert.equal(existsSync(`${path}.again`), false);
  await writeSnapshot(`${path}.third`);
  const used = await received(databases, `${path}.third`);
  assert.equal(new Backend({ storage: used }).flushedIndex, 9);
  for (const storage of [first, used]) await ended((done) => storage.close(done));
});

// covers: SN-04 (etcd#14246)
test("a database whose removal was cut off at any point does not keep the member from starting", async () => {
  for (let removals = 0; removals < 4; removals++) {
    const name = `cut-off-${removals}`;
    const databases = make(name);
    const [first] = databases.open() as [Storage];
    const path = databases.outgoingPath();
    await writeSnapshot(path);
    const unused = await received(databases, path);
    await ended((done) => first.close(done));
    // As discard closes it, and then is cut off.
    let close: Done = () => {};
    Object.defineProperty(unused, "close", { value: (done: Done) => (close = done) });
    databases.discard(unused);
    await ended((done) => LmdbStorage.prototype.close.call(unused, done));
    killedAfter(removals, () => {
      try {
        close(null);
      } catch (error) {
        assert.equal((error as Error).message, "killed");
      }
    });
    const found = make(name).open();
    assert.deepEqual(
      found.map((storage) => new Backend({ storage }).flushedIndex),
      removals === 0 ? [0, 9] : [0],
    );
    for (const storage of found) await ended((done) => storage.close(done));
  }
});

const GIB = 1024 ** 3;

test("a quota that the address space has no room for is lowered, with a warning", () => {
  for (const [askedBytes, largestBytes, keptBytes] of [
    [2 * GIB, 2 ** 46, 2 * GIB],
    [-1, 2 ** 46, -1],
    [-1, Number.POSITIVE_INFINITY, -1],
    [2 * GIB, 2 * GIB, GIB / 2],
    [8 * GIB, 8 * GIB, 2 * GIB],
    [GIB, 8 * GIB, GIB],
    [-1, 8 * GIB, 2 * GIB],
  ] as const) {
    let warnings = 0;
    const log = { ...silentLog, warn: () => void warnings++ };
    const config = withKeepableQuota({ quotaBytes: askedBytes } as Config, log, largestBytes);
    assert.deepEqual([config.quotaBytes, warnings], [keptBytes, keptBytes === askedBytes ? 0 : 1]);
  }
});

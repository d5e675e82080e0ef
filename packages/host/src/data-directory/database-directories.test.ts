import assert from "node:assert/strict";
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { Backend, RevisionStorage, type Storage } from "@quorate/mvcc";
import { silentLog } from "@quorate/platform";
import { storageMachine } from "../storage/storage-threads.ts";
import { DatabaseDirectories } from "./database-directories.ts";

const root = mkdtempSync(join(tmpdir(), "database-directories-"));
after(() => rmSync(root, { recursive: true }));

type Done = (error: Error | null) => void;

function ended(begin: (done: Done) => unknown): Promise<void> {
  return new Promise((resolve, reject) => {
    begin((error) => (error === null ? resolve() : reject(error)));
  });
}

let made: Promise<string> | undefined;

/** Writes a snapshot file with applied index 9 to `path`. */
async function writeSnapshot(path: string): Promise<void> {
  made ??= makeSnapshot(join(root, "made.db"));
  copyFileSync(await made, path);
}

async function makeSnapshot(path: string): Promise<string> {
  const storage = new RevisionStorage({ platform: storageMachine(), directory: mkdtempSync(join(root, "source-")) });
  const backend = new Backend({ storage });
  backend.applied(9, 1);
  await ended((done) => backend.flush(done));
  await ended((done) => storage.writeSnapshot(path, done));
  await ended((done) => storage.close(done));
  return path;
}

function received(databases: DatabaseDirectories, path: string): Promise<Storage> {
  return new Promise((resolve, reject) => {
    databases.receive(path, 9, (error, storage) => (storage === null ? reject(error) : resolve(storage)));
  });
}

function make(name: string): DatabaseDirectories {
  mkdirSync(join(root, name), { recursive: true });
  return new DatabaseDirectories(join(root, name), join(root, name, "snap"), silentLog);
}

test("an unlinked snapshot file supports concurrent reads", async () => {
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
test("a snapshot that arrives again while its earlier database is being discarded is rejected, and accepted later", async () => {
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
test("a partly built or partly removed database does not prevent the member from starting", async () => {
  const databases = make("cut-off");
  const [first] = databases.open() as [Storage];
  const path = databases.outgoingPath();
  await writeSnapshot(path);
  for (const storage of [first, await received(databases, path)]) await ended((done) => storage.close(done));
  const unfinished = join(root, "cut-off", "db.0000000000000009");
  rmSync(join(unfinished, "manifest"));
  for (const name of ["manifest.new", "0000000000000001.rev"]) writeFileSync(join(unfinished, name), "");
  const restarted = make("cut-off");
  const found = restarted.open();
  assert.deepEqual(
    found.map((storage) => new Backend({ storage }).flushedIndex),
    [0],
  );
  await ended((done) => found[0]!.close(done));
  assert.equal(existsSync(unfinished), true, "only the WAL shows that it is not needed");
  restarted.removeIncomplete();
  assert.equal(existsSync(unfinished), false);
});

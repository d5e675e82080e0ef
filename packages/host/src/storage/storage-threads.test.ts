import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { chmodSync, chownSync, existsSync, mkdtempSync, readdirSync, readlinkSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { RevisionStorage } from "@quorate/mvcc";
import { batchOf, close, collect, commit, defragment, dropsOf } from "@quorate/mvcc/testing";
import { storageMachine } from "./storage-threads.ts";

const root = mkdtempSync(join(tmpdir(), "quorate-storage-"));
after(() => rmSync(root, { recursive: true }));

const machine = storageMachine();
const ON_LINUX = { skip: process.platform !== "linux" && "needs Linux" };

function open(directory: string): RevisionStorage {
  return new RevisionStorage({ platform: machine, directory });
}

function newDirectory(): string {
  return mkdtempSync(join(root, "test-"));
}

function threadCount(): number {
  return (process.report.getReport() as { workers: unknown[] }).workers.length;
}

test("the writer thread runs from the first commit until the storage is idle", async () => {
  const storage = open(newDirectory());
  assert.equal(threadCount(), 0);
  await commit(storage, batchOf([["2/0", "a"]]));
  assert.equal(threadCount(), 1);
  storage.releaseIdleResources();
  await commit(storage, batchOf([]));
  assert.equal(threadCount(), 0);
  await close(storage);
});

test("files that a tool creates get the permissions and the owner of the database", async () => {
  const directory = newDirectory();
  const storage = open(directory);
  const owner = process.getuid?.() === 0 ? 4321 : statSync(directory).uid;
  chmodSync(join(directory, "version"), 0o660);
  chownSync(join(directory, "version"), owner, -1);
  await commit(storage, {
    ...batchOf([
      ["2/0", "a"],
      ["3/0", "b"],
    ]),
    drops: dropsOf("2/0"),
  });
  await defragment(storage);
  await close(storage);
  const rights = readdirSync(directory)
    .map((name) => statSync(join(directory, name)))
    .map(({ mode, uid }) => [mode & 0o777, uid]);
  assert.deepEqual(rights, Array(3).fill([0o660, owner]));
});

test("no deleted file stays open, and none at all after closing", ON_LINUX, async () => {
  const directory = newDirectory();
  const storage = open(directory);
  const openFiles = (): string[] =>
    readdirSync("/proc/self/fd")
      .flatMap((name) => (existsSync(`/proc/self/fdinfo/${name}`) ? readlinkSync(`/proc/self/fd/${name}`) : []))
      .filter((path) => path.startsWith(directory));
  await commit(storage, {
    ...batchOf([
      ["2/0", "a"],
      ["3/0", "b"],
    ]),
    drops: dropsOf("2/0"),
  });
  assert.deepEqual(collect(storage), ["3/0 b"]);
  await defragment(storage);
  assert.deepEqual(
    openFiles().filter((path) => path.endsWith("(deleted)")),
    [],
  );
  await close(storage);
  assert.deepEqual(openFiles(), []);
});

/** Node strips types with WebAssembly, which would reserve most of the free address space. The compiled program has no types. */
const SMALL_TYPE_STRIPPER = "--wasm-max-mem-pages=1024";

/** Runs a program from testing/ under a shell `ulimit`. */
function runLimited(limit: string, name: string, directory: string): string {
  const program = join(import.meta.dirname, "testing", name);
  const { status, stdout, stderr } = spawnSync(
    "sh",
    ["-c", `ulimit ${limit}; exec "$0" "$@"`, process.execPath, SMALL_TYPE_STRIPPER, program, directory],
    { encoding: "utf8" },
  );
  assert.deepEqual({ status, stderr }, { status: 0, stderr: "" });
  return stdout;
}

test("all storage functions work within 3 GB of address space", ON_LINUX, () => {
  assert.equal(runLimited("-v 3145728", "low-memory-process.ts", newDirectory()), "1 1");
});

test(
  "a full disk fails the commit; reads continue, and nothing is lost once space is available",
  ON_LINUX,
  async () => {
    // covers: WA-10 WA-08
    const directory = newDirectory();
    const { code, committed, readable } = JSON.parse(runLimited("-f 2048", "disk-full-process.ts", directory));
    assert.deepEqual([code, readable, committed > 0], ["EFBIG", committed, true]);
    const storage = open(directory);
    assert.equal(collect(storage).length, committed);
    await commit(storage, batchOf([[`${committed + 2}/0`, "more"]]));
    assert.equal(collect(storage).length, committed + 1);
    await close(storage);
  },
);

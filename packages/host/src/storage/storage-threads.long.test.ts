/** Each of these tests starts threads or processes. packages/mvcc runs the same suites without threads. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { Backend, RevisionStorage } from "@quorate/mvcc";
import { close, collect, snapshotSuite, startSnapshotRead, storageSuite } from "@quorate/mvcc/testing";
import { storageMachine } from "./storage-threads.ts";
import { expectedLease, expectedRecords, LEASE_KEY } from "./testing/crash-test-process.ts";

const root = mkdtempSync(join(tmpdir(), "quorate-storage-"));
after(() => rmSync(root, { recursive: true }));

const machine = storageMachine();

function open(directory: string): RevisionStorage {
  return new RevisionStorage({ platform: machine, directory });
}

function newDirectory(): string {
  return mkdtempSync(join(root, "test-"));
}

storageSuite("RevisionStorage in threads", () => {
  const directory = newDirectory();
  return { open: () => open(directory), dispose: () => {} };
});

snapshotSuite("RevisionStorage in threads", () => {
  const directory = newDirectory();
  mkdirSync(join(directory, "made"));
  let count = 0;
  return {
    open: () => open(join(directory, "storage")),
    dispose: () => {},
    path: (name) => join(directory, `${name}.snapshot`),
    readFile: (path) => (existsSync(path) ? readFileSync(path) : null),
    writeFile: (path, bytes) => writeFileSync(path, bytes),
    readSnapshot: (path) =>
      startSnapshotRead((done) =>
        RevisionStorage.readSnapshot(
          { platform: machine, path, directory: join(directory, "made", `${count++}`) },
          done,
        ),
      ),
    createdDatabases: () => readdirSync(join(directory, "made")),
  };
});

test("a process killed at any moment leaves only complete entries, including all that it reported as durable", async () => {
  // covers: AP-01 AP-04 X-10
  const directory = newDirectory();
  for (const count of [1, 5, 20, 40]) {
    const reported = await runAndKill(directory, count);
    const storage = open(directory);
    const { flushedIndex } = new Backend({ storage });
    assert.ok(flushedIndex >= reported, `${flushedIndex} of ${reported} entries`);
    assert.deepEqual(collect(storage), expectedRecords(flushedIndex));
    assert.equal(storage.get("lease", LEASE_KEY)?.toString(), expectedLease(flushedIndex));
    await close(storage);
  }
});

/** Starts the child and kills it after it has reported `count` durable indexes; returns the last one. */
function runAndKill(directory: string, count: number): Promise<number> {
  const program = join(import.meta.dirname, "testing/crash-test-process.ts");
  const child = spawn(process.execPath, [program, directory], { stdio: ["ignore", "pipe", "inherit"] });
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    output += text;
    if (output.split("\n").length > count) child.kill("SIGKILL");
  });
  return new Promise((resolve) => child.on("close", () => resolve(Number(output.trim().split("\n").at(-1)))));
}

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { descriptionLocker } from "./file-lock.ts";

const LOCKER = join(import.meta.dirname, "testing/file-locker.ts");
const root = mkdtempSync(join(tmpdir(), "quorate-file-lock-"));
after(() => rmSync(root, { recursive: true }));

function emptyFile(name: string): string {
  const path = join(root, name);
  writeFileSync(path, "");
  return path;
}

/** Starts a process that tries to lock the file, and resolves with the process and its output. */
async function locker(way: "sqlite" | "description", path: string): Promise<[ChildProcess, string]> {
  const child = spawn(process.execPath, [LOCKER, way, path], { stdio: ["pipe", "pipe", "inherit"] });
  const [answer] = await once(child.stdout, "data");
  return [child, String(answer)];
}

async function kill(child: ChildProcess): Promise<void> {
  child.kill("SIGKILL");
  await once(child, "exit");
}

test("SQLite and the system call exclude each other from a file, until the holder is killed", async () => {
  const path = emptyFile("both");
  for (const [first, second] of [
    ["sqlite", "description"],
    ["description", "sqlite"],
  ] as const) {
    const [holder, held] = await locker(first, path);
    const [other, refused] = await locker(second, path);
    await kill(other);
    // The rejected process has closed the file, which must not release the holder's lock.
    const [third, refusedAgain] = await locker(second, path);
    await kill(third);
    await kill(holder);
    assert.deepEqual([held, refused, refusedAgain], ["held", "taken", "taken"], `${first} before ${second}`);
  }
});

test("by the system call a file is locked once per process, whatever else opens and closes it", async () => {
  const path = emptyFile("one-process");
  const lockFile = descriptionLocker();
  const release = lockFile(path);
  assert.ok(release !== null);
  closeSync(openSync(path, "r"));
  assert.equal(lockFile(path), null);
  release();
  const releaseAgain = lockFile(path);
  assert.ok(releaseAgain !== null);
  releaseAgain();
});

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import { DirectoryLock, isLockName } from "./directory-lock.ts";
import { FileLock } from "./file-lock.ts";

const HOLDER = path.join(import.meta.dirname, "testing/lock-holder.ts");
const root = fs.mkdtempSync(path.join(os.tmpdir(), "quorate-lock-"));
after(() => fs.rmSync(root, { recursive: true }));
let count = 0;

function newDirectory(): string {
  const directory = `${root}/${++count}`;
  fs.mkdirSync(directory);
  return directory;
}

interface Starter {
  readonly child: ChildProcess;
  /** Resolves with the next line that the process prints. */
  line(): Promise<string>;
}

function start(directory: string, nodeFlags: readonly string[] = [], ...more: string[]): Starter {
  const child = spawn(process.execPath, [...nodeFlags, HOLDER, directory, ...more], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  const lines: string[] = [];
  const waiting: ((line: string) => void)[] = [];
  let rest = "";
  child.stdout.setEncoding("utf8").on("data", (part: string) => {
    rest += part;
    for (let end = rest.indexOf("\n"); end >= 0; end = rest.indexOf("\n")) {
      const line = rest.slice(0, end);
      rest = rest.slice(end + 1);
      const take = waiting.shift();
      if (take === undefined) lines.push(line);
      else take(line);
    }
  });
  return {
    child,
    line: () => {
      const line = lines.shift();
      return line === undefined ? new Promise((resolve) => waiting.push(resolve)) : Promise.resolve(line);
    },
  };
}

async function kill(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  child.kill("SIGKILL");
  await once(child, "exit");
}

test("a directory is locked once; after release it can be locked again", async () => {
  const directory = newDirectory();
  const lock = await DirectoryLock.acquire(directory);
  await assert.rejects(DirectoryLock.acquire(directory), {
    kind: "DirectoryLock",
    message: `cannot lock directory ${directory}: it is in use by process ${process.pid}`,
  });
  lock.release();
  const again = await DirectoryLock.acquire(directory);
  lock.release();
  await assert.rejects(DirectoryLock.acquire(directory), { kind: "DirectoryLock" });
  assert.equal(fs.existsSync(`${directory}/lock.999999999999999`), true, "a second release lets nobody in");
  again.release();
  assert.deepEqual(fs.readdirSync(directory), [".in-use", "lock"]);
});

test("a Node without SQLite locks a directory, and excludes a Node that has it", async () => {
  const directory = newDirectory();
  const holder = start(directory, ["--no-experimental-sqlite"]);
  try {
    await holder.line();
    holder.child.stdin!.write("go\n");
    assert.equal(await holder.line(), "held");
    await assert.rejects(DirectoryLock.acquire(directory), /in use by process/);
  } finally {
    await kill(holder.child);
  }
});

test("a holder that has copied its directory, which drops SQLite's lock, still excludes others", {
  skip: process.platform !== "linux" && "it needs /proc",
}, async () => {
  const directory = newDirectory();
  const holder = start(directory, [], newDirectory());
  try {
    await holder.line();
    holder.child.stdin!.write("go\n");
    assert.equal(await holder.line(), "held");
    await assert.rejects(DirectoryLock.acquire(directory), new RegExp(`in use by process ${holder.child.pid}$`));
  } finally {
    await kill(holder.child);
  }
  (await DirectoryLock.acquire(directory)).release();
});

test("a PID file that a killed process has left does not keep out the thread that has its ID now", {
  skip: process.platform !== "linux" && "it needs /proc",
}, async () => {
  const directory = newDirectory();
  for (const id of fs.readdirSync("/proc/self/task")) {
    fs.writeFileSync(`${directory}/lock.999999999999999`, `process ${id} on ${os.hostname()} uses this directory.\n`);
    (await DirectoryLock.acquire(directory)).release();
    assert.deepEqual(fs.readdirSync(directory), [".in-use", "lock"]);
  }
});

test("a directory with a long path can be locked", async () => {
  const directory = `${newDirectory()}/${"deep".repeat(40)}`;
  fs.mkdirSync(directory);
  const lock = await DirectoryLock.acquire(directory);
  await assert.rejects(DirectoryLock.acquire(directory), /in use/);
  lock.release();
});

test("locking and releasing leaves no open file behind", async () => {
  const directory = newDirectory();
  if (!fs.existsSync("/proc/self/fd")) return;
  const opened = (): number => fs.readdirSync("/proc/self/fd").length;
  const before = opened();
  for (let i = 0; i < 5; i++) {
    const lock = await DirectoryLock.acquire(directory);
    await assert.rejects(DirectoryLock.acquire(directory));
    lock.release();
  }
  assert.ok(opened() <= before, `${opened()} instead of ${before}`);
});

test("a missing directory cannot be locked, and stray files with the lock's names do not hold it", async () => {
  await assert.rejects(DirectoryLock.acquire(`${root}/absent`), { kind: "DirectoryLock" });
  const directory = newDirectory();
  fs.writeFileSync(`${directory}/lock.4`, "not a socket");
  fs.writeFileSync(`${directory}/lock.own.1.2`, "left over");
  const lock = await DirectoryLock.acquire(directory);
  lock.release();
  assert.deepEqual(fs.readdirSync(directory), [".in-use", "lock"]);
});

test("of several processes that start concurrently exactly one gets the lock, even after a holder was killed", async () => {
  const directory = newDirectory();
  for (let round = 0; round < 3; round++) {
    const starters = [1, 2, 3, 4].map(() => start(directory));
    try {
      for (const starter of starters) assert.equal(await starter.line(), "ready");
      for (const starter of starters) starter.child.stdin!.write("go\n");
      const answers = await Promise.all(starters.map((starter) => starter.line()));
      assert.equal(answers.filter((answer) => answer === "held").length, 1, answers.join(" | "));
      const holder = starters[answers.indexOf("held")]!;
      // Without /proc, the holder is known only once it has written the PID file.
      const named = fs.existsSync("/proc/locks") ? holder.child.pid : "";
      for (const answer of answers) {
        if (answer !== "held") assert.match(answer, new RegExp(`in use by process ${named}`));
      }
      await assert.rejects(DirectoryLock.acquire(directory), new RegExp(`in use by process ${holder.child.pid}`));
      // A suspended process keeps the lock.
      holder.child.kill("SIGSTOP");
      await assert.rejects(DirectoryLock.acquire(directory), /in use by process/);
      holder.child.kill("SIGCONT");
    } finally {
      for (const starter of starters) await kill(starter.child);
    }
  }
  const lock = await DirectoryLock.acquire(directory);
  lock.release();
});

test("the lock's files are plain files for the owner alone, which any tool can copy", async () => {
  const directory = newDirectory();
  const lock = await DirectoryLock.acquire(directory);
  for (const name of fs.readdirSync(directory)) {
    const status = fs.lstatSync(`${directory}/${name}`);
    assert.ok(isLockName(name) && status.isFile() && (status.mode & 0o777) === 0o600, name);
  }
  lock.release();
});

test("a lock stays held after its object has been garbage-collected", async () => {
  const directory = newDirectory();
  const source = `import { DirectoryLock } from ${JSON.stringify(path.join(import.meta.dirname, "directory-lock.ts"))};
    await DirectoryLock.acquire(process.argv[1]);
    await new Promise(setImmediate);
    gc();
    await new Promise(setImmediate);
    await DirectoryLock.acquire(process.argv[1]).catch((error) => console.log(error.kind));`;
  const child = spawn(process.execPath, ["--expose-gc", "--input-type=module", "-e", source, directory], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const [answer] = await once(child.stdout, "data");
  assert.equal(String(answer), "DirectoryLock\n");
});

test("a directory that was removed and recreated can be locked by another holder", async () => {
  const directory = newDirectory();
  const first = await DirectoryLock.acquire(directory);
  fs.rmSync(directory, { recursive: true });
  fs.mkdirSync(directory);
  const second = await DirectoryLock.acquire(directory);
  const names = fs.readdirSync(directory);
  first.release();
  assert.deepEqual(fs.readdirSync(directory), names);
  await assert.rejects(DirectoryLock.acquire(directory), /in use/);
  second.release();
});

test("after root has locked a user's directory, the user can lock it", {
  skip: process.getuid?.() !== 0,
}, async () => {
  const directory = newDirectory();
  fs.chownSync(directory, 2001, 2000);
  (await DirectoryLock.acquire(directory)).release();
  assert.equal(fs.statSync(`${directory}/lock`).uid, 2001);
});

test("a user who may write to a directory can lock it after another user", async () => {
  const directory = newDirectory();
  for (const [rights, expected] of [
    [0o750, 0o600],
    [0o2770, 0o660],
  ] as const) {
    fs.chmodSync(directory, rights);
    (await DirectoryLock.acquire(directory)).release();
    assert.equal(fs.statSync(`${directory}/lock`).mode & 0o777, expected);
    fs.rmSync(`${directory}/lock`);
  }
});

test("a foreign file with the lock's name is rejected and left untouched", async () => {
  const directory = newDirectory();
  fs.writeFileSync(`${directory}/lock`, "theirs");
  await assert.rejects(DirectoryLock.acquire(directory), /lock is no lock of ours: it is not an empty file/);
  assert.equal(fs.readFileSync(`${directory}/lock`, "utf8"), "theirs");
});

test("links that others have left under the lock's names are not followed", async () => {
  const directory = newDirectory();
  const victim = `${newDirectory()}/victim`;
  fs.writeFileSync(victim, "precious");
  for (const name of ["lock.999999999999999", "lock.1000000000000000"]) fs.symlinkSync(victim, `${directory}/${name}`);
  const lock = await DirectoryLock.acquire(directory);
  lock.release();
  assert.equal(fs.readFileSync(victim, "utf8"), "precious");
});

test("a paused process keeps its directory when its lock file is deleted or replaced", async () => {
  const directory = newDirectory();
  const holder = start(directory);
  try {
    await holder.line();
    holder.child.stdin!.write("go\n");
    assert.equal(await holder.line(), "held");
    holder.child.kill("SIGSTOP");
    for (const name of fs.readdirSync(directory)) if (name.includes("lock")) fs.rmSync(`${directory}/${name}`);
    await assert.rejects(DirectoryLock.acquire(directory), /in use by process/);
    assert.equal(await DirectoryLock.isHeld(directory), true);
    fs.writeFileSync(`${directory}/lock`, "");
    await assert.rejects(DirectoryLock.acquire(directory), /in use by process/);
  } finally {
    await kill(holder.child);
  }
});

test("renewing restores deleted files, so that releases which know only `lock` are excluded again", async () => {
  const directory = newDirectory();
  const lock = await DirectoryLock.acquire(directory);
  const names = fs.readdirSync(directory);
  assert.deepEqual(await lock.renew(), []);
  for (const name of names) fs.rmSync(`${directory}/${name}`);
  assert.deepEqual(await lock.renew(), [`${directory}/.in-use`, `${directory}/lock`]);
  assert.deepEqual(fs.readdirSync(directory), names);
  assert.equal(await FileLock.tryAcquire(`${directory}/lock`), null);
  lock.release();
  (await DirectoryLock.acquire(directory)).release();
});

test("a holder learns that an earlier release has taken its deleted lock file, and that release excludes others", async () => {
  const directory = newDirectory();
  const lock = await DirectoryLock.acquire(directory);
  fs.rmSync(`${directory}/lock`);
  const earlier = await FileLock.tryAcquire(`${directory}/lock`);
  await assert.rejects(lock.renew(), /lock was deleted, and process \d+ took it/);
  lock.release();
  await assert.rejects(DirectoryLock.acquire(directory), /in use by process/);
  earlier!.release();
  (await DirectoryLock.acquire(directory)).release();
});

test("a visible process keeps its directory when all its lock files are deleted", {
  skip: !fs.existsSync("/proc/locks") && "needs /proc",
}, async () => {
  const directory = newDirectory();
  const holder = start(directory);
  try {
    await holder.line();
    holder.child.stdin!.write("go\n");
    assert.equal(await holder.line(), "held");
    for (const name of fs.readdirSync(directory)) fs.rmSync(`${directory}/${name}`);
    await assert.rejects(DirectoryLock.acquire(directory), new RegExp(`in use by process ${holder.child.pid}`));
    assert.deepEqual(fs.readdirSync(directory), [], "a second attempt is rejected too");
  } finally {
    await kill(holder.child);
  }
  (await DirectoryLock.acquire(directory)).release();
});

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { constants, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

function programThatExitsAfter(statements: string): string {
  return `
    import { open, writeSync } from "node:fs";
    import { exitProcess } from ${JSON.stringify(import.meta.resolve("./process-exit.ts"))};
    process.on("exit", (code) => writeSync(1, "listener of " + code));
    ${statements}
    exitProcess(3);
  `;
}

function exitAfter(statements: string, nodeOptions: readonly string[] = []) {
  const args = [...nodeOptions, "--input-type=module", "-e", programThatExitsAfter(statements)];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8", timeout: 60_000 });
  return { status, stdout, stderr };
}

const withoutProc = process.platform !== "linux" && "it needs /proc";
const withoutScript = () => spawnSync("script", ["--version"]).status !== 0 && "script is not installed";
const EXITED = { status: 3, stdout: "listener of 3", stderr: "" };

test("the process exits after its listeners, although a thread of Node's pool hangs", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
  t.after(() => rmSync(directory, { recursive: true }));

  // Opening a FIFO blocks until it has a writer.
  const fifo = join(directory, "fifo");
  execFileSync("mkfifo", [fifo]);

  assert.deepEqual(exitAfter(`open(${JSON.stringify(fifo)}, "r", () => {});`), EXITED);
});

test("the next command of a script finds their shared pipes in blocking mode", { skip: withoutProc }, () => {
  const program = programThatExitsAfter("process.stdin; process.stdout; process.stderr;");
  const script = '"$0" --input-type=module -e "$1"; cat /proc/self/fdinfo/[012]';
  const printed = execFileSync("sh", ["-c", script, process.execPath, program], { encoding: "utf8", stdio: "pipe" });

  const flags = [...printed.matchAll(/^flags:\s+(\d+)/gm)].map(([, octal]) => Number.parseInt(octal!, 8));
  const nonBlocking = flags.map((each) => each & constants.O_NONBLOCK);
  assert.deepEqual(nonBlocking, [0, 0, 0]);
});

test("the next command finds their terminal out of raw mode", { skip: withoutProc || withoutScript() }, () => {
  const env = { ...process.env, SHELL: "/bin/sh", PROGRAM: programThatExitsAfter("process.stdin.setRawMode(true);") };
  const commands = `"${process.execPath}" --input-type=module -e "$PROGRAM"; stty -a`;
  const printed = execFileSync("script", ["-qc", commands, "/dev/null"], { encoding: "utf8", env });

  assert.match(printed, /^listener of 3.* icanon .* echo /s);
});

test("the process also exits on a Node without node:ffi", () => {
  assert.deepEqual(exitAfter("", ["--no-experimental-ffi"]), EXITED);
});

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { constants, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

function exitAfter(statements: string, nodeOptions: readonly string[] = []) {
  const program = `
    import { open, writeSync } from "node:fs";
    import { exitProcess } from ${JSON.stringify(import.meta.resolve("./process-exit.ts"))};
    process.on("exit", (code) => writeSync(1, "listener of " + code));
    ${statements}
    exitProcess(3);
  `;
  const args = [...nodeOptions, "--input-type=module", "-e", program];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8", timeout: 60_000 });
  return { status, stdout, stderr };
}

const withoutProc = process.platform !== "linux" && "it needs /proc";
const EXITED = { status: 3, stdout: "listener of 3", stderr: "" };

test("the process exits after its listeners, although a thread of Node's pool hangs", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
  t.after(() => rmSync(directory, { recursive: true }));

  // Opening a FIFO blocks until it has a writer.
  const fifo = join(directory, "fifo");
  execFileSync("mkfifo", [fifo]);

  assert.deepEqual(exitAfter(`open(${JSON.stringify(fifo)}, "r", () => {});`), EXITED);
});

test("the next command of a script finds their shared pipe in blocking mode", { skip: withoutProc }, () => {
  const program = `
    import { exitProcess } from ${JSON.stringify(import.meta.resolve("./process-exit.ts"))};
    process.stdout.write("");
    exitProcess(0);
  `;
  const script = '{ "$0" --input-type=module -e "$1"; cat /proc/self/fdinfo/1; } | cat';
  const printed = execFileSync("sh", ["-c", script, process.execPath, program], { encoding: "utf8" });

  const flags = Number.parseInt(/^flags:\s+(\d+)/m.exec(printed)![1]!, 8);
  assert.equal(flags & constants.O_NONBLOCK, 0);
});

test("the process also exits on a Node without node:ffi", () => {
  assert.deepEqual(exitAfter("", ["--no-experimental-ffi"]), EXITED);
});

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { CommandError, EXIT } from "../../command/errors.ts";
import { runToCompletion } from "./child-process.ts";

test("a program that cannot be started is reported with etcdctl's message", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-program-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const plain = join(directory, "plain");
  writeFileSync(plain, "");
  const { PATH } = process.env;
  const failures: readonly [command: readonly string[], variables: NodeJS.ProcessEnv, message: string][] = [
    [["nowhere"], { PATH: directory }, 'exec: "nowhere": executable file not found in $PATH'],
    [["plain"], { PATH: directory }, 'exec: "plain": executable file not found in $PATH'],
    [[plain], { PATH }, `fork/exec ${plain}: permission denied`],
    [[`${plain}-`], { PATH }, `fork/exec ${plain}-: no such file or directory`],
    // Linux limits each variable to 128 KiB, and macOS all of them to 1 MiB.
    [["sh", "-c", ":"], { PATH, VALUE: "x".repeat(2_000_000) }, "fork/exec sh: argument list too long"],
    [[""], { PATH }, "exec: no command"],
  ];
  for (const [command, variables, message] of failures) {
    await assert.rejects(runToCompletion(command, variables), (error) => {
      assert.ok(error instanceof CommandError);
      assert.deepEqual([error.code, error.message], [EXIT.error, message]);
      return true;
    });
  }
});

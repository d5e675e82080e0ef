import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";

test("on macOS, a signal to a command that has just exited is no error, although the system says EPERM", () => {
  const script = `
    Object.defineProperty(process, "platform", { value: "darwin" });
    process.kill = () => { throw Object.assign(new Error("kill EPERM"), { code: "EPERM" }); };
    const { ChildProgram } = await import(${JSON.stringify(join(import.meta.dirname, "exec-child.ts"))});
    const child = new ChildProgram(["sh", "-c", "exit 7"], 60_000);
    const ended = child.run({});
    child.terminate();
    process.exit(await ended);`;
  const { status, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", script], { encoding: "utf8" });
  assert.equal(status, 7, stderr);
});

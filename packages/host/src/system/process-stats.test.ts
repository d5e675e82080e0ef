import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { closeSync, openSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { descriptorLimit, descriptorsUsed } from "./process-stats.ts";

/** Returns what {@link descriptorLimit} says in a process that may open 123 files, after the code `first`. */
function limitAfter(first: string): string {
  const module = join(import.meta.dirname, "process-stats.ts");
  const script = `${first}; import(${JSON.stringify(module)}).then((found) => console.log(found.descriptorLimit()))`;
  const args = ["-c", 'ulimit -n 123; exec "$@"', "sh", process.execPath, "-e", script];
  return spawnSync("sh", args, { encoding: "utf8" }).stdout;
}

test("the limit is the one the process was started with", () => {
  assert.equal(limitAfter(""), "123\n");
  assert.ok(descriptorLimit() > 0);
});

test("without /proc, the limit is found without Node's diagnostic report, which looks up every socket's name", () => {
  const withoutProc = `
    const read = fs.readFileSync;
    fs.readFileSync = (path, ...rest) => read(String(path).startsWith("/proc/") ? "" : path, ...rest);
    require("node:module").syncBuiltinESMExports();
    process.report.getReport = null`;
  assert.equal(limitAfter(withoutProc), "123\n");
});

test("every open file counts as used", { skip: process.platform !== "linux" && "needs /proc" }, () => {
  const before = descriptorsUsed();
  const opened = [1, 2, 3].map(() => openSync(import.meta.filename, "r"));
  assert.equal(descriptorsUsed(), before + 3);
  for (const descriptor of opened) closeSync(descriptor);
});

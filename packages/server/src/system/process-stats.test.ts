import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { closeSync, openSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { descriptorLimit, descriptorsUsed } from "./process-stats.ts";

test("the limit is the one the process was started with", () => {
  const module = join(import.meta.dirname, "process-stats.ts");
  const script = `import(${JSON.stringify(module)}).then((found) => console.log(found.descriptorLimit()))`;
  const { stdout } = spawnSync("sh", ["-c", 'ulimit -n 123; exec "$@"', "sh", process.execPath, "-e", script], {
    encoding: "utf8",
  });
  assert.equal(stdout, "123\n");
  assert.ok(descriptorLimit() > 0);
});

test("every open file counts as used", { skip: process.platform !== "linux" }, () => {
  const before = descriptorsUsed();
  const opened = [1, 2, 3].map(() => openSync(import.meta.filename, "r"));
  assert.equal(descriptorsUsed(), before + 3);
  for (const descriptor of opened) closeSync(descriptor);
});

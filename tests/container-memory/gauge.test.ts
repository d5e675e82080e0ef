/** The memory gauge reads real cgroups. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, rmdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { MemoryCgroup, withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { NODE } from "../harness/processes.ts";

const MIB = 1024 * 1024;
const GAUGE = join(import.meta.dirname, "../../packages/host/src/system/memory-gauge.ts");

test("the gauge finds a parent's limit, counts what is allocated, and follows a resize", {
  skip: withoutMemoryCgroups(),
}, (t) => {
  const parent = new MemoryCgroup(512);
  const own = join(parent.directory, "own");
  mkdirSync(own);
  t.after(async () => {
    rmdirSync(own);
    await parent.remove();
  });

  const script = `
    const { readMemory } = await import(${JSON.stringify(GAUGE)});
    const readings = [await readMemory()];
    globalThis.kept = Buffer.alloc(100 * ${MIB}, 1);
    readings.push(await readMemory());
    fs.writeFileSync(${JSON.stringify(join(parent.directory, "memory.limit_in_bytes"))}, "384M");
    readings.push(await readMemory());
    console.log(JSON.stringify(readings));`;
  const inOwnCgroup = ["-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', own];
  const [first, filled, resized] = JSON.parse(String(execFileSync("sh", [...inOwnCgroup, NODE, "-e", script])));

  assert.deepEqual([first.limitBytes, first.limitedBy, resized.limitBytes], [512 * MIB, "container", 384 * MIB]);
  assert.ok(Math.abs(first.freeBytes - filled.freeBytes - 100 * MIB) < 16 * MIB, JSON.stringify([first, filled]));
  assert.ok(Math.abs(filled.freeBytes - resized.freeBytes - 128 * MIB) < 16 * MIB, JSON.stringify([filled, resized]));
});

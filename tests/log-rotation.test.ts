/** The log file is rotated when it is full, in Quorate as in etcd. */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { ServerProcess, until } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

const MEGABYTE = 1024 * 1024;
const members: readonly [string, typeof ServerProcess.quorate, string | false][] = [
  ["Quorate", (options) => ServerProcess.quorate(options), false],
  ["etcd", (options) => ServerProcess.etcd(options), without("etcd 3.5")],
];

for (const [program, start, skip] of members) {
  test(`${program} rotates a full log file, and writes its final lines to the new one`, { skip }, async () => {
    const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
    const path = join(directory, "etcd.log");
    const full = "x".repeat(MEGABYTE);
    writeFileSync(path, full);
    const flags = [`--log-outputs=${path}`, "--enable-log-rotation", '--log-rotation-config-json={"maxsize": 1}'];
    const server = await start({ flags });
    try {
      // etcd serves clients a moment before it handles signals, and notifies its supervisor after both.
      const isHandlingSignals = (): boolean => readFileSync(path, "utf8").includes("notifying init daemon");
      if (program === "etcd") await until("etcd handles signals", isHandlingSignals);
      await server.kill("SIGTERM");
      const [old, ...others] = readdirSync(directory).sort();
      assert.match(old!, /^etcd-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}\.log$/);
      assert.equal(readFileSync(join(directory, old!), "utf8"), full);
      assert.deepEqual(others, ["etcd.log"]);
      const log = readFileSync(path, "utf8");
      for (const words of ['"msg":"Running: "', '"msg":"closed etcd server"']) assert.ok(log.includes(words), log);
    } finally {
      await server.dispose();
      rmSync(directory, { recursive: true });
    }
  });
}

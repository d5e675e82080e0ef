/** V8 silently rejects cached code that was made under other flags. A start then takes twice the CPU time. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { MAIN, NODE, ServerProcess, until } from "./harness/processes.ts";

/** Runs the command, prints whether V8 rejected the cached code, and exits. A preloaded module would change V8's flags. */
const REPORTER = `
  const vm = process.getBuiltinModule("node:vm");
  vm.Script = class extends vm.Script {
    constructor(text, options) {
      super(text, options);
      if (!/server-\\w+\\.cjs$/.test(options?.filename)) return;
      process.getBuiltinModule("node:fs").writeSync(1, "rejected: " + this.cachedDataRejected);
      process.exit();
    }
  };
  await import(process.argv[1]);`;

/** The name of a cache file. An unfinished file has another dot, before the process ID. */
const SAVED_CACHE = /^server-\w+\.cjs-v[\d.]+-[^.]+$/;

const skip = MAIN.endsWith(".ts") && "only the built command has this cache";

test("V8 accepts the code that a member has cached for the next start", { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "compile-cache-"));
  const environment = { NODE_COMPILE_CACHE: directory };
  const server = await ServerProcess.quorate({ environment });
  t.after(async () => {
    await server.dispose();
    rmSync(directory, { recursive: true, force: true });
  });
  await until("the cache is saved", () => readdirSync(directory).some((name) => SAVED_CACHE.test(name)));
  const args = ["--input-type=module", "--eval", REPORTER, MAIN, "serve", "--version"];
  const output = execFileSync(NODE, args, { env: { ...process.env, ...environment }, encoding: "utf8" });
  assert.equal(output, "rejected: false");
});

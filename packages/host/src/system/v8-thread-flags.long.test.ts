import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

/** Like a module loader's thread, it compiles all the time. It is ready when it has begun to. */
const THREAD = `
  const body = "let s = 0;" + "for (let i = 0; i < 20; i++) s += o.a * i + o.b;".repeat(30) + "return s";
  for (let batch = 0; ; batch++) {
    const functions = Array.from({ length: 40 }, (_, n) => new Function("o", body + "+" + batch + n));
    for (let round = 0; round < 40; round++) for (const each of functions) each({ a: 1, b: 2 });
    process.getBuiltinModule("node:worker_threads").parentPort.postMessage(batch);
  }
`;
const PRELOAD = `
  import { Worker } from "node:worker_threads";
  globalThis.thread = new Worker(${JSON.stringify(THREAD)}, { eval: true, execArgv: [] });
`;
const BESIDE_THREAD = `
  const { disableV8HelperThreads } = await import(${JSON.stringify(import.meta.resolve("./v8-thread-flags.ts"))});
  thread.on("message", (batch) => {
    if (batch === 0) disableV8HelperThreads();
    if (batch < 5) return;
    process.getBuiltinModule("node:fs").writeSync(1, "alive\\n");
    process.kill(process.pid, "SIGKILL");
  });
`;

test("the process survives changing V8's flags beside a thread that a preloaded module has started", () => {
  const preload = `--import=data:text/javascript,${encodeURIComponent(PRELOAD)}`;
  for (let run = 0; run < 3; run++) {
    const { stdout, stderr } = spawnSync(process.execPath, [preload, "--input-type=module", "-e", BESIDE_THREAD], {
      encoding: "utf8",
    });
    assert.equal(stdout, "alive\n", stderr);
  }
});

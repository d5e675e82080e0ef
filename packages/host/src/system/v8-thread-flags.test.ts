import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

/** A script that makes many functions hot, so that V8's background threads are compiling when the flags change. */
const BUSY = `
  const { disableV8HelperThreads } = await import(${JSON.stringify(import.meta.resolve("./v8-thread-flags.ts"))});
  const body = "let s = 0;" + "for (let i = 0; i < 20; i++) s += o.a * i + o.b;".repeat(30) + "return s";
  const functions = Array.from({ length: 40 }, (_, n) => new Function("o", body + "+" + n));
  for (let round = 0; round < Number(process.argv[1]); round++) for (const each of functions) each({ a: 1, b: 2 });
  disableV8HelperThreads();
  for (let round = 0; round < 100; round++) for (const each of functions) each({ a: 1, b: 2 });
  console.log("alive");
`;

test("the process survives changing V8's flags during background compilation", () => {
  for (const rounds of ["10", "20", "40"]) {
    const { stdout, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", BUSY, rounds], {
      encoding: "utf8",
    });
    assert.equal(stdout, "alive\n", stderr);
  }
});

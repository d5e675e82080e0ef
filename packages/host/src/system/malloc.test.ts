import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { nullOnError } from "@quorate/platform";
import { Malloc } from "./malloc.ts";

/** Frees 100 MB below a block that stays, so that only a trim can return them. It exits once that has happened. */
const PROGRAM = `
  const { libc } = await import(${JSON.stringify(import.meta.resolve("./libc.ts"))});
  const { Malloc } = await import(${JSON.stringify(import.meta.resolve("./malloc.ts"))});
  const { malloc, memset, free } = libc({
    malloc: { arguments: ["uint64"], return: "pointer" },
    memset: { arguments: ["pointer", "int32", "uint64"], return: "pointer" },
    free: { arguments: ["pointer"] },
  });
  const blocks = Array.from({ length: 2001 }, () => memset(malloc(50_000n), 1, 50_000n));
  for (const block of blocks.slice(0, -1)) free(block);

  const before = process.memoryUsage.rss();
  console.log(before > 100e6 ? "kept" : "returned by free");
  new Malloc().trim();
  while (process.memoryUsage.rss() > before - 80e6) await new Promise(setImmediate);
  console.log("trimmed");
`;

const skip = nullOnError(() => new Malloc()) === null && "it needs glibc";

test("a trim in the background returns freed memory, without a warning about FFI", { skip }, () => {
  const { stdout, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", PROGRAM], { encoding: "utf8" });
  assert.deepEqual([stdout, stderr], ["kept\ntrimmed\n", ""]);
});

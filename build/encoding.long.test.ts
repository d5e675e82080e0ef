/** Tests that non-ASCII text means the same in the compiled package as in the sources. */
import assert from "node:assert/strict";
import { isUtf8 } from "node:buffer";
import { execFileSync, spawnSync } from "node:child_process";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { before, describe, it } from "node:test";
import { gunzipSync } from "node:zlib";
import { NODE } from "../tests/harness/processes.ts";

const DIST = join(import.meta.dirname, "../dist");
/** How build.js begins a file that packages/cli/src/compile-cache.ts reads. Node and browsers read the others, as UTF-8. */
const SCRIPT_START = "(function (Buffer) {";

describe("the compiled package", () => {
  const files = new Map<string, Buffer>();

  before(() => {
    execFileSync(process.execPath, [join(import.meta.dirname, "build.js")]);
    for (const name of readdirSync(DIST, { recursive: true, encoding: "utf8" })) {
      if (!statSync(join(DIST, name)).isFile()) continue;
      const bytes = readFileSync(join(DIST, name));
      files.set(name, name.endsWith(".gz") ? gunzipSync(bytes) : bytes);
    }
  });

  it("has only valid UTF-8 files", () => {
    assert.ok(files.has("quorate.js"));
    assert.deepEqual(
      [...files].filter(([, bytes]) => !isUtf8(bytes)).map(([name]) => name),
      [],
    );
  });

  it("has only ASCII in its large scripts, because one Greek letter makes V8 keep the whole text in two bytes per character", () => {
    const scripts = [...files.values()].map(String).filter((text) => text.startsWith(SCRIPT_START));
    assert.ok(scripts.length >= 2);
    const found = scripts.flatMap((text) =>
      [...text.matchAll(/\P{ASCII}+/gu)].map(({ index }) => text.slice(index - 30, index + 30)),
    );
    assert.deepEqual(
      found,
      [],
      "esbuild does not escape regular expressions and tagged templates: write \\uXXXX there",
    );
  });

  for (const duration of ["1µs", "1μs"]) {
    it(`accepts ${duration} (U+${duration.codePointAt(1)!.toString(16)}) as a duration, in the member and in ctl`, () => {
      const run = (...args: string[]) => spawnSync(NODE, [join(DIST, "quorate.js"), ...args], { encoding: "utf8" });
      const member = run("serve", "--print-config", `--warning-unary-request-duration=${duration}`);
      assert.match(member.stdout, /^warning-unary-request-duration: 1000 /m, member.stderr);
      const ctl = run("ctl", "version", `--command-timeout=${duration}`);
      assert.deepEqual([ctl.status, ctl.stderr], [0, ""]);
    });
  }
});

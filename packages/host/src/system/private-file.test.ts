import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { writePrivateFile } from "./private-file.ts";

test("a partly written file does not replace the old one", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-private-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, "key");
  writePrivateFile(path, "old");
  const code =
    'import(process.argv[1]).then(({ writePrivateFile }) => writePrivateFile(process.argv[2], "x".repeat(5000)))';
  // Under this limit the kernel writes the first block without an error, like a disk that fills up.
  const limited = ["-c", 'ulimit -f 1; exec "$@"', "sh", process.execPath, "-e", code];
  const { stderr } = spawnSync("/bin/sh", [...limited, import.meta.resolve("./private-file.ts"), path], {
    encoding: "utf8",
  });
  assert.equal(readFileSync(path, "utf8"), "old");
  assert.match(stderr, /EFBIG/);
});

import assert from "node:assert/strict";
import { appendFileSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync, truncateSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { pageAligned } from "@quorate/member/audit";
import { DirectAppender } from "./direct-appender.ts";

/** Returns an appender for a new file, or skips the test and returns null if the system has no direct I/O. */
async function appenderOf(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), "quorate-direct-"));
  const path = join(directory, "audit.log");
  const file = await open(path, "a");
  const appender = new DirectAppender(file);
  t.after(async () => {
    await appender.close();
    await file.close();
    rmSync(directory, { recursive: true });
  });
  if ((await appender.append(batchOf("first\n"))) !== null) return { path, appender };
  t.skip("the temporary directory has no direct I/O");
  return null;
}

function batchOf(text: string): Buffer {
  return pageAligned(text.length).fill(text);
}

function linesOf(path: string): string[] {
  return readFileSync(path, "latin1")
    .split("\n")
    .map((line) => line.trimEnd());
}

test("batches of any size arrive once and as whole lines, between the lines of another writer", async (t) => {
  const fixture = await appenderOf(t);
  if (fixture === null) return;
  const { path, appender } = fixture;
  const expected = ["first"];
  for (const isShared of [false, true]) {
    for (const sizeBytes of [512 * 1024, 2, 4095, 4096, 4097, 512 * 1024 - 1]) {
      if (isShared) {
        appendFileSync(path, "other\n");
        expected.push("other");
      }
      const line = "x".repeat(sizeBytes - 1);
      assert.deepEqual(await appender.append(batchOf(`${line}\n`)), { lineBytes: sizeBytes, cutPaddingBytes: 0 });
      expected.push(line);
    }
  }
  assert.deepEqual(linesOf(path), [...expected, ""]);
});

test("a file that ends between two sectors of a page is padded to the end of a page", async (t) => {
  const fixture = await appenderOf(t);
  if (fixture === null) return;
  const { path, appender } = fixture;
  appendFileSync(path, `${"x".repeat(511)}\n`);
  await appender.append(batchOf("second\n"));
  assert.equal(statSync(path).size, 2 * 4096);
});

test("batches follow a file that was truncated and renamed", async (t) => {
  const fixture = await appenderOf(t);
  if (fixture === null) return;
  const { path, appender } = fixture;
  truncateSync(path);
  renameSync(path, `${path}.1`);
  await appender.append(batchOf("second\n"));
  assert.deepEqual(linesOf(`${path}.1`), ["second", ""]);
});

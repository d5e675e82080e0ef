import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { byKeyAndRevision, ExternalSorter, type Row } from "./external-sort.ts";

const ROWS: readonly Row[] = Array.from({ length: 700 }, (_, i) => ({
  key: Buffer.of((i * 37) % 256, 0, 0xff).subarray(0, 1 + (i % 3)),
  // Some values are larger than a block of the temporary file.
  value: Buffer.alloc(i % 100 === 0 ? 70_000 : (i * 13) % 900, i),
  modRevision: 2 ** 40 + ((i * 101) % 700),
  createRevision: i,
  lease: BigInt(i - 5) << 50n,
  tag: i % 2 === 0 ? "even" : "odd",
  source: i % 256,
}));

function useTemporaryFolder(t: TestContext, below = ""): string {
  const { TMPDIR } = process.env;
  const directory = mkdtempSync(join(tmpdir(), "quorate-"));
  process.env.TMPDIR = join(directory, below);
  t.after(() => {
    if (TMPDIR === undefined) delete process.env.TMPDIR;
    else process.env.TMPDIR = TMPDIR;
    rmSync(directory, { recursive: true });
  });
  return directory;
}

test("rows come back intact and sorted: from memory, from a few runs, and from a multi-pass merge", (t) => {
  const directory = useTemporaryFolder(t);
  for (const memoryBytes of [1e9, 200_000, 2000]) {
    const rows = new ExternalSorter(byKeyAndRevision, memoryBytes);
    for (const row of ROWS) rows.add(row, row.tag, row.source);
    assert.deepEqual([...rows], ROWS.toSorted(byKeyAndRevision));
    assert.equal([...rows].length, ROWS.length);
    assert.deepEqual(readdirSync(directory), [], "the file has no name");
    rows.close();
  }
});

test("the error for an unwritable temporary directory names the directory", (t) => {
  useTemporaryFolder(t, "missing");
  assert.throws(
    () => new ExternalSorter(byKeyAndRevision, 1).add(ROWS[0]!, ""),
    /temporary file in .*missing: no such file/,
  );
});

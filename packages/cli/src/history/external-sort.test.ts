import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readdirSync, readlinkSync, rmSync, statSync } from "node:fs";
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
  source: i,
  stamp:
    i % 5 === 0
      ? undefined
      : { revision: 2 ** 40 + ((i * 101) % 700), timeMs: 1e12 + i, user: `u${i % 3}`, address: "::1", request: "put" },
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
    const rows = new ExternalSorter(byKeyAndRevision, { memoryBytes });
    for (const row of ROWS) rows.add(row, row.tag, row.source, row.stamp);
    assert.deepEqual([...rows], ROWS.toSorted(byKeyAndRevision));
    assert.equal([...rows].length, ROWS.length);
    assert.deepEqual(readdirSync(directory), [], "the file has no name");
    rows.close();
  }
});

test("thinning keeps the last of each key's consecutive rows with one tag, in a file that stays small", (t) => {
  const directory = useTemporaryFolder(t);
  const rows = new ExternalSorter(byKeyAndRevision, { memoryBytes: 20_000, isThinned: true });
  for (let modRevision = 0; modRevision < 3000; modRevision++) {
    const version = { ...ROWS[0]!, key: Buffer.of(modRevision % 10), value: Buffer.alloc(1000), modRevision };
    rows.add(version, modRevision === 1503 ? "deletion" : "version");
  }
  assert.deepEqual(
    [...rows].map(({ modRevision }) => modRevision),
    [2990, 2991, 2992, 1493, 1503, 2993, 2994, 2995, 2996, 2997, 2998, 2999],
  );
  // Only Linux shows the files that have no name.
  const descriptors = existsSync("/proc/self/fd") ? readdirSync("/proc/self/fd") : null;
  const files = descriptors
    ?.map((name) => `/proc/self/fd/${name}`)
    .filter((path) => existsSync(path) && readlinkSync(path).startsWith(directory));
  if (files !== undefined) assert.ok(files.length === 1 && statSync(files[0]!).size < 400_000);
  rows.close();
});

test("the error for an unwritable temporary directory names the directory", (t) => {
  useTemporaryFolder(t, "missing");
  assert.throws(
    () => new ExternalSorter(byKeyAndRevision, { memoryBytes: 1 }).add(ROWS[0]!, ""),
    /temporary file in .*missing: no such file/,
  );
});

test("rows that were added in order stay sorted when a smaller one follows", (t) => {
  const sorter = new ExternalSorter((a, b) => a.modRevision - b.modRevision, { memoryBytes: 1000 });
  t.after(() => sorter.close());
  const add = (modRevision: number) =>
    sorter.add({ key: Buffer.of(1), value: Buffer.of(2), modRevision, createRevision: 1, lease: 0n }, "");
  const revisions = () => Array.from(sorter, ({ modRevision }) => modRevision);

  const ascending = Array.from({ length: 1500 }, (_, i) => i + 1);
  ascending.forEach(add);
  assert.deepEqual(revisions(), ascending);

  [2000, 0].forEach(add);
  assert.deepEqual(revisions(), [0, ...ascending, 2000]);
});

for (const [count, place] of [
  [20_000, "missing"],
  [60_000, ""],
] as const) {
  test(`${count} short rows are sorted stably, ${place === "" ? "with" : "without"} a temporary directory`, (t) => {
    useTemporaryFolder(t, place);
    const sorter = new ExternalSorter((a, b) => a.modRevision - b.modRevision);
    t.after(() => sorter.close());

    const numbers = Array.from({ length: count }, (_, i) => i);
    for (const i of numbers) {
      sorter.add({ key: Buffer.of(1), value: Buffer.of(2), modRevision: i % 97, createRevision: i, lease: 0n }, "");
    }

    const sorted = Array.from(sorter, ({ createRevision }) => createRevision);
    assert.deepEqual(
      sorted,
      numbers.toSorted((a, b) => (a % 97) - (b % 97)),
    );
  });
}

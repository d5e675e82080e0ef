import assert from "node:assert/strict";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { type TestContext, test } from "node:test";
import { compare } from "../destination.ts";
import { checkFreeSpace, DirectoryDestination } from "./directory-destination.ts";

const nameOf = (revision: number, clusterId = "c1"): string =>
  `quorate-20260101T000000Z-rev${revision}-${clusterId}.db`;

async function prepared(t: TestContext): Promise<{ folder: DirectoryDestination; file: string }> {
  const root = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(root, { recursive: true }));
  const directory = new DirectoryDestination(join(root, "made/backups"));
  await directory.prepare("c1", Date.now());
  writeFileSync(join(root, "file"), "contents", { mode: 0o644 });
  return { folder: directory, file: join(root, "file") };
}

test("a stored backup can be listed and fetched, and only its owner may read it", async (t) => {
  const { folder: directory, file } = await prepared(t);
  await directory.put(file, nameOf(1));
  assert.deepEqual(readdirSync(directory.text), [nameOf(1)]);
  assert.equal((await directory.list())[0]?.sizeBytes, 8);
  await directory.fetch(nameOf(1), `${file}.fetched`);
  assert.equal(readFileSync(`${file}.fetched`, "utf8"), "contents");
  for (const path of [directory.text, join(directory.text, nameOf(1)), `${file}.fetched`])
    assert.equal(statSync(path).mode & 0o077, 0, path);
});

test("other files, directories and links are not listed as backups, whatever their names", async (t) => {
  const { folder: directory, file } = await prepared(t);
  writeFileSync(join(directory.text, "notes.txt"), "");
  mkdirSync(join(directory.text, nameOf(1)));
  symlinkSync(file, join(directory.text, nameOf(2)));
  assert.deepEqual(await directory.list(), []);
});

test("a failed put leaves no file", async (t) => {
  const { folder: directory, file } = await prepared(t);
  mkdirSync(join(directory.text, nameOf(1)));
  await assert.rejects(directory.put(file, nameOf(1)));
  assert.deepEqual(readdirSync(directory.text), [nameOf(1)]);
});

test("partial files are removed if they belong to this cluster and are abandoned", async (t) => {
  const { folder: directory } = await prepared(t);
  const [abandoned, ...others] = [nameOf(1), nameOf(2, "c2"), "mine.db", nameOf(3)].map(
    (name) => `${name}.0123abcd.partial`,
  );
  for (const name of [abandoned!, ...others]) {
    writeFileSync(join(directory.text, name), "");
    utimesSync(join(directory.text, name), 1000, name === others.at(-1) ? 2000 : 1000);
  }
  await directory.prepare("c1", 2_001_000);
  assert.deepEqual(readdirSync(directory.text).sort(), others.sort());
});

test("a mismatch on read-back is detected", async () => {
  const bytes = (text: string): Readable => Readable.from([Buffer.from(text)]);
  await assert.rejects(
    compare(bytes("sent"), async () => bytes("sen")),
    /different bytes/,
  );
});

test("a backup that would fill the member's disk is rejected", () => {
  assert.throws(
    () => checkFreeSpace(tmpdir(), "it", 2 ** 60),
    /no space left on the member's disk: it needs \d+ MiB and leaves 256 MiB free/,
  );
});

import assert from "node:assert/strict";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { gunzipSync } from "node:zlib";
import { silentLog } from "@quorate/platform";
import type { LogRotation } from "../config/logging.ts";
import { openOutputs } from "./outputs.ts";

const ROTATION: LogRotation = {
  maxBytes: 100,
  maxAgeDays: 0,
  maxBackups: 0,
  isLocalTime: false,
  isCompressed: false,
};
const START = Date.UTC(2026, 11, 23, 13, 57, 4, 466);
const CLOCK = { wallMs: () => START };

function directoryFor(context: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** Returns a function that writes 40-byte lines, each filled with its number, to a log file in a new directory. */
async function logIn(
  directory: string,
  rotation: Partial<LogRotation> = {},
  errors: string[] = [],
  clock = CLOCK,
): Promise<(line: number) => void> {
  const path = join(directory, "logs/etcd.log");
  const write = await openOutputs({ outputs: [path], rotation: { ...ROTATION, ...rotation } }, clock, {
    error: (message) => void errors.push(message),
  });
  return (line) => write(lineOf(line), "info", "server");
}

function lineOf(line: number): string {
  return `${String(line).repeat(39)}\n`;
}

function contentsOf(directory: string): Record<string, string> {
  const logs = join(directory, "logs");
  return Object.fromEntries(readdirSync(logs).map((name) => [name, readFileSync(join(logs, name), "utf8")]));
}

test("a log file is rotated before it grows too large, and no line is lost or truncated", async (context) => {
  const directory = directoryFor(context);
  const write = await logIn(directory);
  for (const line of [1, 2, 3, 4, 5]) write(line);
  assert.deepEqual(contentsOf(directory), {
    "etcd-2026-12-23T13-57-04.466.log": lineOf(1) + lineOf(2),
    "etcd-2026-12-23T13-57-04.467.log": lineOf(3) + lineOf(4),
    "etcd.log": lineOf(5),
  });
  assert.equal(statSync(join(directory, "logs/etcd.log")).mode & 0o777, 0o600);
});

test("a restart appends to the existing log file", async (context) => {
  const directory = directoryFor(context);
  (await logIn(directory))(1);
  const write = await logIn(directory);
  for (const line of [2, 3]) write(line);
  assert.deepEqual(Object.values(contentsOf(directory)), [lineOf(1) + lineOf(2), lineOf(3)]);
});

test("logging continues after another program truncates or moves the file", async (context) => {
  const directory = directoryFor(context);
  const path = join(directory, "logs/etcd.log");
  const write = await logIn(directory);
  for (const line of [1, 2]) write(line);
  truncateSync(path);
  for (const line of [3, 4]) write(line);
  assert.deepEqual(contentsOf(directory), { "etcd.log": lineOf(3) + lineOf(4) });
  renameSync(path, `${path}.1`);
  write(5);
  assert.deepEqual(contentsOf(directory), { "etcd.log": lineOf(5), "etcd.log.1": lineOf(3) + lineOf(4) });
});

test("old log files are compressed and deleted as asked, also those of an earlier start", async (context) => {
  const directory = directoryFor(context);
  (await logIn(directory))(1);
  writeFileSync(join(directory, "logs/etcd-2020-01-01T00-00-00.000.log"), "old");
  const write = await logIn(directory, { maxBackups: 1, isCompressed: true });
  for (const line of [2, 3]) write(line);
  const expected = ["etcd-2026-12-23T13-57-04.466.log.gz", "etcd.log"];
  while (readdirSync(join(directory, "logs")).join() !== expected.join()) await new Promise(setImmediate);
  const compressed = readFileSync(join(directory, "logs", expected[0]!));
  assert.equal(gunzipSync(compressed).toString(), lineOf(1) + lineOf(2));
});

test("a line after another program's rotation goes to the new file, unless the path was just checked", async (context) => {
  for (const rotation of [null, ROTATION]) {
    const directory = directoryFor(context);
    const path = join(directory, "logs/etcd.log");
    mkdirSync(join(directory, "logs"));
    let nowMs = 0;
    const write = await openOutputs({ outputs: [path], rotation }, { wallMs: () => nowMs }, silentLog);
    write("one\n", "info", "server");
    renameSync(path, `${path}.1`);
    write("soon\n", "info", "server");
    nowMs += 200;
    write("two\n", "info", "server");
    renameSync(path, `${path}.2`);
    writeFileSync(path, "");
    nowMs -= 60_000;
    write("three\n", "info", "server");
    assert.deepEqual(contentsOf(directory), {
      "etcd.log": "three\n",
      "etcd.log.1": "one\nsoon\n",
      "etcd.log.2": "two\n",
    });
  }
});

test("while the path cannot be opened again, lines go to the old file, and one error says so", async (context) => {
  const directory = directoryFor(context);
  const errors: string[] = [];
  let nowMs = 0;
  const write = await logIn(directory, {}, errors, { wallMs: () => (nowMs += 200) });
  renameSync(join(directory, "logs"), join(directory, "moved"));
  for (const line of [1, 2]) write(line);
  assert.equal(readFileSync(join(directory, "moved/etcd.log"), "utf8"), lineOf(1) + lineOf(2));
  assert.deepEqual(errors, ["cannot open the log file again; lines go to the old one"]);
  write(3);
  assert.equal(errors[1], "cannot rotate the log file");
  mkdirSync(join(directory, "logs"));
  write(4);
  assert.deepEqual(contentsOf(directory), { "etcd.log": lineOf(4) });
});

test("a rotated file that cannot be deleted or compressed is reported, and holds up no other", async (context) => {
  const directory = directoryFor(context);
  const nameOf = (year: number): string => `etcd-${year}-01-01T00-00-00.000.log`;
  for (const year of [2021, 2023]) mkdirSync(join(directory, "logs", nameOf(year)), { recursive: true });
  for (const year of [2020, 2022]) writeFileSync(join(directory, "logs", nameOf(year)), "old");
  const errors: string[] = [];
  await logIn(directory, { maxBackups: 2, isCompressed: true }, errors);
  while (errors.length === 0) await new Promise(setImmediate);
  assert.deepEqual(errors, ["cannot delete or compress rotated log files"]);
  assert.deepEqual(readdirSync(join(directory, "logs")), [
    nameOf(2021),
    `${nameOf(2022)}.gz`,
    nameOf(2023),
    "etcd.log",
  ]);
});

test("without a journal, startup fails with etcd's error", async (context) => {
  const path = join(directoryFor(context), "journal");
  await assert.rejects(openOutputs({ outputs: ["systemd/journal"], rotation: null }, CLOCK, silentLog, path), {
    message: `can't find journal (dial unixgram ${path}: connect: no such file or directory)`,
  });
});

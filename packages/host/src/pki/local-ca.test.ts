import assert from "node:assert/strict";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { directoryWithCa, directoryWithData, unreadableDirectory } from "./local-ca.ts";

const directory = mkdtempSync(join(tmpdir(), "this-machine-"));
after(() => rmSync(directory, { recursive: true }));

const skip = process.getuid?.() === 0 ? false : "only root can be another user";

test("another user is told that the data is unreadable, and not that there is no CA", { skip }, () => {
  mkdirSync(join(directory, "authority"));
  writeFileSync(join(directory, "authority/authority.pem"), "");
  assert.equal(directoryWithCa(directory, "/"), directory);
  assert.equal(unreadableDirectory(directory, "/"), null);
  process.seteuid!(65_534);
  try {
    assert.equal(unreadableDirectory(directory, "/"), directory);
  } finally {
    process.seteuid!(0);
  }
});

test("a working directory that the user may not list counts as an empty one", { skip }, (t) => {
  const empty = mkdtempSync(join(tmpdir(), "this-machine-"));
  t.after(() => rmSync(empty, { recursive: true }));
  chmodSync(empty, 0o755);
  const foundFrom = (workingDirectory: string): unknown[] => [
    directoryWithCa(undefined, workingDirectory),
    unreadableDirectory(undefined, workingDirectory),
  ];
  process.seteuid!(65_534);
  try {
    assert.deepEqual(foundFrom(directory), foundFrom(empty));
  } finally {
    process.seteuid!(0);
  }
});

test("no data directory is chosen while another one cannot be examined, but unrelated entries do not matter", () => {
  const here = join(directory, "several");
  mkdirSync(join(here, "a.etcd/member"), { recursive: true });
  symlinkSync("unrelated", join(here, "unrelated"));
  assert.doesNotThrow(() => directoryWithData(here));

  symlinkSync("b.etcd", join(here, "b.etcd"));
  assert.throws(() => directoryWithData(here), /ELOOP.*b\.etcd/);
  assert.doesNotThrow(() => directoryWithCa(undefined, here));
});

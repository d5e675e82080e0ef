import assert from "node:assert/strict";
import { homedir } from "node:os";
import { resolve } from "node:path";
import { test } from "node:test";
import { auditOf } from "./audit.ts";
import { parseArguments } from "./read-config.ts";
import { SettingValues } from "./settings.ts";

const of = (...flags: string[]) => auditOf(new SettingValues(parseArguments(flags)));

test("the audit log is off by default, and takes a path as people type it", () => {
  assert.equal(of(), null);
  const paths = { "audit.log": resolve("audit.log"), ' "/a/b.log"\r': "/a/b.log", "~/a.log": `${homedir()}/a.log` };
  for (const [typed, path] of Object.entries({ ...paths, stdout: "stdout", "-": "stdout", "/dev/stdout": "stdout" })) {
    assert.deepEqual(of(`--audit-log=${typed}`), { path, reads: "none", isRequired: false });
  }
  assert.deepEqual(of("--audit-log=a", "--audit-log-read-prefixes=/a/, /b/")!.reads, [
    Buffer.from("/a/"),
    Buffer.from("/b/"),
  ]);
});

test("flags that would log less than the operator expects are rejected", () => {
  for (const typed of ["stderr", "true", "off", "s3://bucket/a", "/var/log/", "--name"]) {
    assert.throws(() => of(`--audit-log=${typed}`), /--audit-log takes the path of a file, or stdout/, typed);
  }
  assert.throws(() => of("--audit-log-required"), /--audit-log-required needs --audit-log/);
  assert.throws(() => of("--audit-log=a", "--audit-log-read-prefixes=a,"), /an empty prefix/);
  assert.throws(() => of("--audit-log=a", "--audit-log-read-prefixes=a", "--audit-log-reads"), /give one of them/);
});

import assert from "node:assert/strict";
import { resolve } from "node:path";
import { test } from "node:test";
import { backupName, backupOf, parseDestination } from "./backup-names.ts";

const NAME = "quorate-20261224T180000Z-rev4711-cdf818194e3a8c32.db";

test("a backup's name contains the time, the revision and the cluster ID", () => {
  const told = { timeMs: Date.UTC(2026, 11, 24, 18), revision: 4711, clusterId: "cdf818194e3a8c32" };
  assert.equal(backupName({ ...told, timeMs: told.timeMs + 999 }), NAME);
  assert.deepEqual(backupOf(NAME, 7), { name: NAME, ...told, series: "", sizeBytes: 7 });
});

test("a name that only resembles a backup's is not parsed", () => {
  const alike = [`${NAME}.bak`, `old/${NAME}`, `${NAME}\n`, "backup.db", ""];
  const changed = [
    NAME.replace("1224", "0231"),
    NAME.replace("rev4", "rev04"),
    NAME.replace("4711", "9007199254740993"),
  ];
  for (const name of [...alike, ...changed]) assert.equal(backupOf(name), null, name);
});

test("all spellings of a destination have the same canonical form", () => {
  assert.deepEqual(parseDestination("backups/"), { kind: "folder", text: resolve("backups") });
  assert.deepEqual(parseDestination("s3://vault//a/b/"), {
    kind: "bucket",
    text: "s3://vault/a/b",
    bucket: "vault",
    prefix: "a/b/",
  });
  assert.deepEqual(parseDestination("s3://vault"), { kind: "bucket", text: "s3://vault", bucket: "vault", prefix: "" });
});

test("a mistyped URL is not treated as a directory, and its password is not echoed", () => {
  const typed = [
    "",
    "s3:/vault",
    "S3://vault",
    "gs://vault",
    "https://me:hunter2@host/vault",
    "s3://me:hunter2@vault",
    "s3://",
    "s3://vault/../a",
  ];
  for (const text of typed) {
    assert.throws(
      () => parseDestination(text),
      ({ message }: Error) => !message.includes("hunter2"),
      text,
    );
  }
});

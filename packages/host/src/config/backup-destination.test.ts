// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are variables as a shell writes them
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir, userInfo } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import { parseDestination, readDestination, readSource } from "./backup-destination.ts";

const ENVIRONMENT = { HOME: "/home/me", POD: "m1", EMPTY: "", REMOTE: "nas:/srv" };
const read = (typed: string): string => readDestination(typed, ENVIRONMENT);

const SPELLINGS: Readonly<Record<string, readonly string[]>> = {
  "/home/me/b": ["~/b", "$HOME/b", "${HOME}/b/", " ~/b\r\n", '"~/b"', "' /home/me/b '", "\ufeff/home/me/b\u00a0"],
  "/srv/a b": ["/srv/a b", "file:///srv/a%20b", "FILE://localhost/srv/a b", "file:/srv/a b/", "\u201c/srv/a b\u201d"],
  "s3://vault/m1": [" s3://vault/m1", "S3://vault/m1/", '"s3://vault/m1"', "s3://vault/$POD", "\u200bs3://vault/m1"],
  "/srv/$HOME": ["file:///srv/$HOME"],
  "/mnt/c$/me@nas:1/100%/it's~": ["/mnt/c$/me@nas:1/100%/it's~"],
  [resolve("me@nas:/srv")]: ["./me@nas:/srv"],
  [resolve("backups")]: ["backups", "./backups"],
};

test("unambiguous variables and ~ are expanded", () => {
  for (const [meant, texts] of Object.entries(SPELLINGS))
    for (const text of texts) assert.equal(read(text), meant, text);
  const { username, homedir } = userInfo();
  assert.equal(read(`~${username}/b`), join(homedir, "b"));
});

test("text that only looks like a path is rejected with the reason, and without its password", () => {
  const rejected: readonly (readonly [RegExp, ...string[]])[] = [
    [/home directory/, "~somebody-else/b", "~+"],
    [/variable (UNSET|EMPTY|constructor) is empty or not set/, "$UNSET/b", "/b/${EMPTY}", "$constructor"],
    [/nothing has expanded/, "%APPDATA%\\b", "/b/$(POD)", "/b/${POD:-x}", "%h/b", "/b/`date`", "{{ .Values.to }}"],
    [
      /another machine/,
      "backup@nas:/srv",
      "nas:/srv",
      "remote:b",
      "[::1]:/b",
      "me@nas/b",
      "$REMOTE",
      "//no-such-nas/b",
      "gs:/b",
    ],
    [/a bucket is written/, "s3:/vault", "s3:vault", "s3//vault", "arn:aws:s3:::vault", "vault.s3.amazonaws.com/a"],
    [/only URLs/, "gs://vault", "s3a://vault", "sftp://me:hunter2@nas/b", " https://s3.example.com/vault"],
    [/AWS_SECRET_ACCESS_KEY|a variable in it/, "s3://me:hunter2@vault", "s3://me:$hunter2@vault"],
    [/three slashes/, "file://nas/b", "file:b", "file:///b#1", "file:///100%"],
    [/Windows/, "C:\\backups", "\\\\nas\\b"],
    [/only one/, "/a,/b", "/a s3://vault"],
    [/flag|no path/, "--backup-every=1h", "none", "undefined"],
    [/comment|quote|control/, "/b # daily", '"/b', "/a\n/b"],
    [/empty/, "", " ", '""'],
  ];
  for (const [cause, ...texts] of rejected) {
    for (const text of texts) {
      assert.throws(
        () => read(text),
        ({ message }: Error) => cause.test(message) && !message.includes("hunter2"),
        text,
      );
    }
  }
  assert.throws(() => readDestination("~/b", { HOME: "/" }), /home directory/);
});

test("read-only commands also find a directory that an earlier release created under the unexpanded name", (t) => {
  const root = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(root, { recursive: true }));
  for (const name of ["$POD", "$UNSET"]) {
    mkdirSync(join(root, name));
    assert.equal(readSource(join(root, name), ENVIRONMENT), join(root, name));
  }
  mkdirSync(join(root, "m1"));
  assert.equal(readSource(join(root, "$POD"), ENVIRONMENT), join(root, "m1"));
});

property("any text is rejected, or becomes a destination that the worker reads as the same", (round) => {
  const texts = Object.values(SPELLINGS).flat();
  for (const chance of round.cases(500)) {
    const typed = chance.mutated(Buffer.from(texts[chance.below(texts.length)]!)).toString();
    const destination = round.attempt(() => read(typed), /^Error: /);
    if (destination !== undefined) assert.equal(parseDestination(destination).text, destination);
  }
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

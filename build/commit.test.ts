import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { without } from "../tests/harness/programs.ts";

const FILES = [".gitattributes", "build/commit.js", "build/compiled-from.js", "package.json", "package-lock.json"];
const load = (root: string, name: string) => import(pathToFileURL(join(root, "build", name)).href);

test("the build names the commit of a checkout or an archive, and reruns for a new commit", {
  skip: without("git", "tar"),
}, async (t) => {
  const root = mkdtempSync(join(tmpdir(), "quorate-commit-"));
  t.after(() => rmSync(root, { recursive: true }));
  const git = (...args: string[]): Buffer =>
    execFileSync("git", ["-c", "user.name=test", "-c", "user.email=test@example.com", ...args], { cwd: root });
  const commitAll = (): string => {
    git("add", ...FILES, "packages");
    git("commit", "-q", "--allow-empty", "--no-gpg-sign", "-m", "a commit");
    return git("rev-parse", "HEAD").toString().slice(0, 12);
  };
  for (const name of FILES) cpSync(join(import.meta.dirname, "..", name), join(root, name));
  for (const name of ["dist", "packages", "archive"]) mkdirSync(join(root, name));
  const { describeCommit } = await load(root, "commit.js");
  const { isCompiled, remember, SOURCES, sourcesNow } = await load(root, "compiled-from.js");
  assert.equal(describeCommit(SOURCES), null);

  git("init", "-q");
  const first = commitAll();
  writeFileSync(join(root, "notes.txt"), "not a source");
  assert.equal(describeCommit(SOURCES), first);
  writeFileSync(join(root, "packages/new.ts"), "");
  assert.equal(describeCommit(SOURCES), `${first}-dirty`);
  remember(sourcesNow(), { isWhole: true });
  assert.equal(isCompiled({ isWhole: true }), true);
  const second = commitAll();
  assert.equal(describeCommit(SOURCES), second);
  assert.equal(isCompiled({ isWhole: true }), false);

  // Both copies lie inside a repository, whose commit is not theirs.
  execFileSync("tar", ["-x", "-C", join(root, "archive")], { input: git("archive", first) });
  assert.equal((await load(join(root, "archive"), "commit.js")).describeCommit(SOURCES), first);
  cpSync(join(root, "build"), join(root, "copy/build"), { recursive: true });
  assert.equal((await load(join(root, "copy"), "commit.js")).describeCommit(SOURCES), null);
});

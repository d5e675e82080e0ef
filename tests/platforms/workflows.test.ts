/** GitHub's workflows cannot run here. They are linted, and the step that publishes runs against a stand-in for `gh`. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { parse } from "yaml";
import { ROOT, withoutTools } from "./harness.ts";

/** Keeps a release in the files `is-draft` and `assets/`. FAULT fails a query or an upload, or loses a file silently. */
const GH = `#!/bin/sh -e
case $2 in
  view) [ "$FAULT" != unanswered ]; cat is-draft 2>/dev/null || { echo "release not found" >&2; exit 1; } ;;
  create) case " $* " in *" --draft "*) echo true ;; *) echo false ;; esac >is-draft ;;
  upload) [ "$FAULT" != fails ]; mkdir -p assets; cp release/* assets; [ "$FAULT" != loses ] || rm assets/a ;;
  download) rm -rf "$5"; cp -r assets "$5" ;;
  edit) case " $* " in *" --draft=false "*) echo false >is-draft ;; esac ;;
esac
`;

test("actionlint and shellcheck accept the workflows and the scripts", {
  skip: withoutTools("actionlint", "shellcheck"),
}, () => {
  for (const [program, ...args] of [["actionlint"], ["shellcheck", "packaging/install.sh"]]) {
    const { status, stdout, stderr } = spawnSync(program!, args, { cwd: ROOT, encoding: "utf8" });
    assert.equal(status, 0, stdout + stderr);
  }
});

test("a release stays a draft until every file is uploaded, and is not changed afterwards", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-workflow-"));
  t.after(() => rmSync(directory, { recursive: true }));
  mkdirSync(join(directory, "release"));
  for (const name of ["a", "RELEASE-NOTES.md"]) writeFileSync(join(directory, "release", name), name);
  writeFileSync(join(directory, "gh"), GH, { mode: 0o755 });
  const { jobs } = parse(readFileSync(join(ROOT, ".github/workflows/release.yml"), "utf8"));
  const publish = (FAULT: string): [hasSucceeded: boolean, isDraft: boolean] => {
    const env = { PATH: `${directory}:${process.env.PATH}`, GITHUB_REF_NAME: "v1.2.3", FAULT };
    const { status } = spawnSync("bash", ["-ec", jobs.publish.steps.at(-1).run], { cwd: directory, env });
    return [status === 0, JSON.parse(readFileSync(join(directory, "is-draft"), "utf8"))];
  };
  assert.deepEqual(publish("fails"), [false, true]);
  assert.deepEqual(publish("loses"), [false, true]);
  assert.deepEqual(publish(""), [true, false]);
  writeFileSync(join(directory, "release/a"), "rebuilt");
  assert.deepEqual(publish(""), [false, false]);
  assert.deepEqual(publish("unanswered"), [false, false]);
  assert.equal(readFileSync(join(directory, "assets/a"), "utf8"), "a");
});

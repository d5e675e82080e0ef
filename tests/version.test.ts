/** There is one version: that of package.json. Commands, the server and the changelog say the same. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { MAIN, runQuorate, ServerProcess } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

const ROOT = join(import.meta.dirname, "..");
const { version } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));

test("the newest heading of the changelog is this version's", () => {
  const [, newest] = /^## (\S+)/m.exec(readFileSync(join(ROOT, "CHANGELOG.md"), "utf8")) ?? [];
  assert.equal(
    newest,
    version,
    "CHANGELOG.md and package.json differ: give the changelog a heading for the new version",
  );
});

test("the commands and a running member name this version", async () => {
  for (const [args, line] of [
    [["version"], `quorate ${version}`],
    [["--version"], `quorate ${version}`],
    [["serve", "--version"], `Quorate Version: ${version}`],
  ] as const) {
    assert.ok((await runQuorate(args)).stdout.split("\n").includes(line), args.join(" "));
  }
  const server = await ServerProcess.quorate();
  try {
    const answer = await fetch(`http://${server.endpoint}/version`);
    assert.equal(((await answer.json()) as { readonly quorate: string }).quorate, version);
  } finally {
    await server.dispose();
  }
});

test("the built commands name the commit", {
  skip:
    without("git") ||
    (!existsSync(join(ROOT, ".git")) && "this is no checkout") ||
    (MAIN.endsWith(".ts") && "the sources are run, not the build"),
}, async () => {
  const commit = execFileSync("git", ["rev-parse", "HEAD"], { cwd: ROOT, encoding: "utf8" }).slice(0, 12);
  assert.match((await runQuorate(["version"])).stdout, new RegExp(`^commit ${commit}(-dirty)?$`, "m"));
  assert.match((await runQuorate(["serve", "--version"])).stdout, new RegExp(`^Git SHA: ${commit}(-dirty)?$`, "m"));
});

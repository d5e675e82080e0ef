/** Runs postpack.js through the real npm, in a small package. tests/package.test.ts packs the real one. */
import assert from "node:assert/strict";
import { type SpawnSyncReturns, spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

const scratch = mkdtempSync(join(tmpdir(), "quorate-postpack-"));
after(() => rmSync(scratch, { recursive: true }));

const TARBALL = "sample-1.0.0.tgz";
const postpack = `node "${join(import.meta.dirname, "postpack.js")}"`;
const MANIFEST = { name: "sample", version: "1.0.0", description: "naïve", scripts: { prepare: "true", postpack } };
/** Files on both sides of package.json. The long name needs an extended tar header. */
const FILES = { [`${"a".repeat(120)}.js`]: "a".repeat(512), "empty.js": "", "z.md": "z" };
const source = directoryWith({ ...FILES, "package.json": JSON.stringify(MANIFEST) });

test("the tarball loses only the script prepare, and installs without a warning about scripts", () => {
  const project = directoryWith({ "package.json": "{}" });
  mkdirSync(join(project, "out"));
  const packing = npm(project, "pack", source, "--pack-destination=out");
  const tarball = join(project, "out", TARBALL);
  assert.ok(packing.stderr.includes(`sha512-${hash("sha512", readFileSync(tarball), "base64")}\n`), packing.stderr);

  assert.doesNotMatch(npm(project, "install", "--offline", "--no-audit", tarball).stderr, /scripts/);
  const installed = (name: string): string => readFileSync(join(project, "node_modules/sample", name), "utf8");
  assert.deepEqual(JSON.parse(installed("package.json")), { ...MANIFEST, scripts: { postpack } });
  for (const [name, text] of Object.entries(FILES)) assert.equal(installed(name), text);
});

test("npm pack --silent prints only the tarball's name", () => {
  const { stdout, stderr } = npm(directoryWith({}), "pack", source, "--silent");
  assert.deepEqual([stdout, stderr], [`${TARBALL}\n`, ""]);
});

test("a dry run writes no tarball, and leaves an earlier one alone", () => {
  const directory = directoryWith({});
  npm(directory, "pack", source, "--dry-run");
  assert.deepEqual(readdirSync(directory), []);

  writeFileSync(join(directory, TARBALL), "earlier");
  npm(directory, "pack", source, "--dry-run");
  assert.equal(readFileSync(join(directory, TARBALL), "utf8"), "earlier");
});

function directoryWith(files: Readonly<Record<string, string>>): string {
  const directory = mkdtempSync(join(scratch, "directory-"));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
  return directory;
}

function npm(cwd: string, ...args: readonly string[]): SpawnSyncReturns<string> {
  // `npm test --silent` would pass its log level on.
  const env = { ...process.env, npm_config_loglevel: "notice" };
  const result = spawnSync("npm", args, { cwd, env, encoding: "utf8" });
  assert.equal(result.status, 0, result.stderr);
  return result;
}

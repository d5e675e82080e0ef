/**
 * Removes each sync of the packages that use the real disk, one at a time, and expects an assertion of `npm test` to
 * fail. The syncs are found by pattern (sync-sites.ts), so a new one fails here until a test guards it.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { globSync, readFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { isTestFile } from "../../checks/repository.ts";
import { syncSitesIn } from "./sync-sites.ts";

const PACKAGES = join(import.meta.dirname, "../../packages");
/** The other packages sync only through `Disk`, in code that the simulator and its mutants run. */
const SOURCES = "{platform,host,server,local-cluster,cli,library,client/src/machine}/**/*.ts";

/** The test file that guards a source file, and a pattern for the names of the tests that do. */
const GUARDS: Readonly<Record<string, readonly [file: string, names: string]>> = {
  "cli/src/commands/backup/export.ts": ["command-files", "exported moment"],
  "cli/src/certificates/client-credentials-file.ts": ["command-files", "client file"],
  "cli/src/connection/cluster-config.ts": ["command-files", "local cluster"],
  "cli/src/compile-cache.ts": ["command-files", "compile cache"],
  "cli/src/session/snapshot-download.ts": ["command-files", "saved snapshot"],
  "platform/src/small-files.ts": ["server-files", "a private file"],
  "host/src/backups/destination-files.ts": ["command-files", "exported moment"],
  "host/src/backups/destinations/directory/directory-destination.ts": ["server-files", "a backup"],
  "host/src/data-directory/open-data-directory.ts": ["data-directories", "a new data directory"],
  "host/src/data-directory/staging-and-quarantine.ts": ["data-directories", "copy of its CA"],
  "host/src/log/rotating-file.ts": ["server-files", "rotated log"],
  "host/src/offline-tools/export-etcd.ts": ["data-directories", "export to etcd"],
  "host/src/offline-tools/staging-directory.ts": ["data-directories", "a new data directory"],
  "host/src/pki/built-in-ca.ts": ["data-directories", "removed member"],
  "host/src/storage/legacy-format/conversion.ts": [
    "../../packages/host/src/storage/legacy-format/conversion",
    "intact after|is durable",
  ],
  "host/src/system/directory-sync.ts": ["server-files", "a private file"],
  "host/src/system/disk.ts": ["disk", "its change is durable"],
  "host/src/system/private-file.ts": ["server-files", "private file"],
  "host/src/witness/directory-registers.ts": ["server-files", "a witness"],
};

const sources = globSync(SOURCES, { cwd: PACKAGES, exclude: ["**/node_modules"] })
  .filter((path) => !isTestFile(path))
  .map((path) => ({ path, text: readFileSync(join(PACKAGES, path), "utf8") }))
  .map((source) => ({ ...source, sites: syncSitesIn(source.text) }))
  .filter(({ sites }) => sites.length > 0);

test("exactly the files with a sync have a guard", () => {
  assert.deepEqual(sources.map(({ path }) => path).sort(), Object.keys(GUARDS).sort());
});

/** Runs the tests that guard a source file, with `replacement` as its text if there is one. */
function runGuard(path: string, replacement?: string): { readonly status: number | null; readonly output: string } {
  const [file, names] = GUARDS[path]!;
  // With these variables, the child would report in a binary format, and run longer sweeps than `npm test` does.
  const { NODE_TEST_CONTEXT: _context, QUORATE_TEST_THOROUGH: _thorough, ...env } = process.env;
  if (replacement !== undefined) {
    env.QUORATE_REPLACED_MODULE = pathToFileURL(join(PACKAGES, path)).href;
    // The child finds all other modules in the compile cache, so this saves it from loading the TypeScript parser.
    env.QUORATE_REPLACEMENT = stripTypeScriptTypes(replacement);
  }
  const flags = [`--import=${import.meta.resolve("./replace-module.ts")}`, `--test-name-pattern=${names}`];
  const args = [...flags, join(import.meta.dirname, `${file}.test.ts`)];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { env, encoding: "utf8" });
  return { status, output: stdout + stderr };
}

for (const { path, text, sites } of sources.filter((source) => source.path in GUARDS)) {
  test(`the guard of ${path} passes with all its syncs`, () => {
    const { status, output } = runGuard(path);
    assert.equal(status, 0, output);
  });

  for (const { offset, without } of sites) {
    test(`a test fails without the sync at ${path}:${text.slice(0, offset).split("\n").length}`, () => {
      assert.match(runGuard(path, without).output, /AssertionError/);
    });
  }
}

/** An upgrade or a rollback right after a crash, at every crash point of a swap and of a conversion. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { type Files, isDirectory } from "../../packages/lifecycle/src/directory/file-operations.ts";
import * as current from "../../packages/lifecycle/src/index.ts";
import { explore } from "../../packages/lifecycle/src/testing/crash-points.ts";
import { conversion, LAYOUTS, type Release, swap } from "../../packages/lifecycle/src/testing/directory-scenarios.ts";
import { extract, linkModules, withoutReleases } from "./release-builder.ts";

/** The last release that renames member/ as a whole where it can. */
const RENAMING_RELEASE = "c7e63da5";
const skip = withoutReleases(RENAMING_RELEASE);
const directory = mkdtempSync(join(tmpdir(), "quorate-swaps-"));
after(() => rmSync(directory, { recursive: true }));

async function load(): Promise<Release> {
  extract(RENAMING_RELEASE, ["package.json", "packages"], directory);
  linkModules(directory);
  const release: Release = await import(join(directory, "packages/lifecycle/src/index.ts"));
  const adapted = (files: Files) => ({
    ...files,
    mounts: { kindOf: files.mountKindOf, isDirectory: (path: string) => isDirectory(files.disk, path) },
  });
  return {
    ...release,
    adopt: (paths, kind, files) => release.adopt(paths, kind, adapted(files)),
    quarantine: (paths, why, files) => release.quarantine(paths, why, adapted(files)),
  };
}

const earlier = skip ? current : await load();
const NAMES = Object.keys(LAYOUTS).slice(0, 4);

for (const [claim, first, later] of [
  ["this release finishes what the earlier one began", earlier, current],
  ["the earlier release finishes what this one began", current, earlier],
] as const) {
  test(claim, { skip }, () => {
    for (const name of NAMES) {
      for (const isStaged of [true, false]) explore(swap(name, isStaged, first, later), { depth: 1 });
      explore(conversion(name, "etcd", first, later), { depth: 1 });
    }
  });
}

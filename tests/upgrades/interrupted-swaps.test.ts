/** An upgrade or a rollback right after a crash, at every crash point of a swap and of a conversion. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import * as current from "../../packages/lifecycle/src/index.ts";
import { explore } from "../../packages/lifecycle/src/testing/crash-points.ts";
import { conversion, LAYOUTS, type Release, swap } from "../../packages/lifecycle/src/testing/directory-scenarios.ts";
import { extract, LAST_RELEASE, linkModules, withoutReleases } from "./release-builder.ts";

const skip = withoutReleases(LAST_RELEASE);
const directory = mkdtempSync(join(tmpdir(), "quorate-swaps-"));
after(() => rmSync(directory, { recursive: true }));

async function load(): Promise<Release> {
  extract(LAST_RELEASE, ["package.json", "packages"], directory);
  linkModules(directory);
  return import(join(directory, "packages/lifecycle/src/index.ts"));
}

const earlier = skip ? current : await load();
const NAMES = Object.keys(LAYOUTS).slice(0, 4);

for (const [claim, first, later] of [
  ["this release finishes what the last one began", earlier, current],
  ["the last release finishes what this one began", current, earlier],
] as const) {
  test(claim, { skip }, () => {
    for (const name of NAMES) {
      for (const isStaged of [true, false]) explore(swap(name, isStaged, first, later), { depth: 1 });
      explore(conversion(name, "etcd", first, later), { depth: 1 });
    }
  });
}

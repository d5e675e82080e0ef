/** Compares the SBOMs in dist/ with a bundle of the sources that is made independently of the build scripts. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { before, test } from "node:test";
import { build } from "esbuild";

const ROOT = join(import.meta.dirname, "..");

interface Component {
  readonly name: string;
  readonly version: string;
  readonly hashes?: readonly object[];
}

function read(path: string): string {
  return readFileSync(join(ROOT, path), "utf8");
}

function componentsIn(path: string): readonly Component[] {
  return JSON.parse(read(path)).components;
}

/** Returns NAME@VERSION of the npm packages whose code the entry points need, lazily imported ones included. */
async function packagesNeededBy(entryPoints: readonly string[]): Promise<string[]> {
  const { metafile } = await build({
    // One module imports all entry points, so that the code that they share is bundled only once.
    stdin: { contents: entryPoints.map((path) => `import("./${path}");`).join(""), resolveDir: ROOT },
    absWorkingDir: ROOT,
    outdir: "unwritten",
    write: false,
    metafile: true,
    bundle: true,
    format: "esm",
    platform: "node",
    mainFields: ["module", "main"],
    conditions: ["module"],
    // Native code cannot be bundled.
    logLevel: "error",
  });
  const inputs = Object.values(metafile.outputs).flatMap((output) => Object.entries(output.inputs));
  const paths = inputs.filter(([, { bytesInOutput }]) => bytesInOutput > 0).map(([path]) => path);
  const directories = paths.flatMap((path) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []);
  const manifests = [...new Set(directories)].map((directory) => JSON.parse(read(`${directory}/package.json`)));
  return manifests.map(({ name, version }) => `${name}@${version}`);
}

function unlisted(needed: readonly string[], sbom: string): string[] {
  const listed = componentsIn(sbom).map(({ name, version }) => `${name}@${version}`);
  return needed.filter((each) => !listed.includes(each));
}

before(() => void execFileSync(process.execPath, [join(ROOT, "build/build.js")]));

test("the package's SBOM lists every package that the command, the workers and the console need, with a hash", async () => {
  const entries = [
    "cli/src/main.ts",
    "library/src/{index,testing}.ts",
    "server/src/*/*-worker.ts",
    "console/src/main.tsx",
  ];
  const needed = await packagesNeededBy(
    globSync(
      entries.map((each) => `packages/${each}`),
      { cwd: ROOT },
    ),
  );
  for (const name of ["@aws-sdk/client-s3", "preact", "bcryptjs", "yaml"]) {
    assert.ok(
      needed.some((each) => each.startsWith(`${name}@`)),
      name,
    );
  }
  assert.deepEqual(unlisted(needed, "dist/sbom.cdx.json"), []);
  assert.deepEqual(
    componentsIn("dist/sbom.cdx.json").filter(({ hashes }) => hashes === undefined),
    [],
  );
});

test("the client's SBOM lists every package that the client needs", async () => {
  const entries = ["client/src/index.ts", "client/src/recipes/index.ts", "etcd3-api/src/index.ts"];
  const needed = await packagesNeededBy(entries.map((each) => `packages/${each}`));
  assert.deepEqual(unlisted(needed, "dist/client/sbom.cdx.json"), []);
  assert.equal(JSON.parse(read("dist/client/sbom.cdx.json")).metadata.component.name, "@quorate/client");
});

test("no build script bundles without recording the packages", () => {
  const scripts = globSync(["build/*.js", "packages/*/build.js"], { cwd: ROOT });
  const bundling = scripts.filter((path) => /^import (?!\{ transform \}).* from "esbuild"/m.test(read(path)));
  assert.deepEqual(bundling, ["build/bundler.js"]);
});

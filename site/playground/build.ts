/** Builds the playground: a page, and a worker with the product's code in which Node's modules are replaced. */
import { copyFile, mkdir, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import type { BuildOptions, Plugin } from "esbuild";
import { Bundler } from "../../build/bundler.js";
import { notices } from "../../build/notices.js";

const HERE = import.meta.dirname;
const ROOT = join(HERE, "../..");

const REPLACEMENTS: Readonly<Record<string, string>> = {
  "node:buffer": "./node/buffer.ts",
  "node:crypto": "./node/crypto.ts",
  "node:events": "events",
  "node:fs": "./node/fs.ts",
  "node:path": "pathe",
  "node:stream": "readable-stream",
  "node:timers/promises": "./node/timer-promises.ts",
  "node:zlib": "./node/zlib.ts",
  "process/": "./node/process.ts",
  "@quorate/client/machine": "./node/client-platform.ts",
};

/** Matches the static imports that node/absent.ts replaces. So does it every dynamic import of a command. */
const ABSENT = /^(node:os|@quorate\/host\/(backups|system\/unlinked-file)|(\.\.\/)+backup\/.*)$/;

/** Writes a self-contained page into `outDirectory`. Tests pass `plugins` to inject a bug. */
export async function buildPlayground(outDirectory: string, plugins: readonly Plugin[] = []): Promise<void> {
  const bundler = new Bundler();
  const options: BuildOptions = { absWorkingDir: ROOT, bundle: true, minify: true, format: "esm", target: "es2023" };
  await mkdir(outDirectory, { recursive: true });
  const { metafile } = await bundler.build({
    ...options,
    entryPoints: [join(HERE, "worker/main.ts")],
    outfile: resolve(outDirectory, "worker.js"),
    inject: [join(HERE, "node/globals.ts")],
    // Browsers offer shared memory only with headers that a static host may not send. The simulator has one thread.
    define: { SharedArrayBuffer: "ArrayBuffer", "Date.now": "simulatedWallMs" },
    plugins: [...plugins, nodeReplacements()],
  });
  const missing = Object.values(metafile.outputs).flatMap(({ imports }) => imports.map(({ path }) => path));
  if (missing.length > 0) throw new Error(`the playground has no replacement for ${[...new Set(missing)].join(", ")}`);
  await bundler.build({
    ...options,
    format: "iife",
    entryPoints: ["main.ts", "theme.ts", "style.css", "index.html"].map((name) => join(HERE, "page", name)),
    loader: { ".html": "copy" },
    outdir: resolve(outDirectory),
  });
  await copyFile(join(ROOT, "packages/console/src/icon.svg"), join(outDirectory, "icon.svg"));
  await writeFile(join(outDirectory, "THIRD-PARTY-NOTICES.txt"), notices(ROOT, bundler.packages));
}

function nodeReplacements(): Plugin {
  return {
    name: "node-replacements",
    setup(build) {
      build.onResolve({ filter: /./ }, ({ path, kind, importer }) => {
        const isOfHistory =
          /\/cli\/src\/(commands\/keys\/|history\/|desired-state\/|command\/confirmation|session\/loopback-port)/.test(
            importer,
          );
        const isAbsent = isOfHistory && (kind === "dynamic-import" || ABSENT.test(path));
        return isAbsent ? { path: join(HERE, "node/absent.ts") } : undefined;
      });
      build.onResolve({ filter: /^(node:|process\/$|@quorate\/client\/machine$)/ }, ({ path, kind }) => {
        const replacement = REPLACEMENTS[path];
        // A module without a replacement stays in the bundle's imports only if live code uses it.
        if (replacement === undefined) return { external: true, sideEffects: false };
        return build.resolve(replacement, { kind, resolveDir: HERE });
      });
      // This drops the files that an index re-exports and nothing uses, such as test suites and TLS.
      build.onResolve({ filter: /^\..*\.ts$/ }, ({ path, resolveDir }) => ({
        path: join(resolveDir, path),
        sideEffects: false,
      }));
    },
  };
}

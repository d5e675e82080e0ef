/** Compiles the console into the few static files that a member serves below /ui/. */
import { readFileSync } from "node:fs";
import { basename } from "node:path";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";

const SOURCE = fileURLToPath(new URL("src/", import.meta.url));
const AS_THEY_ARE = ["index.html", "icon.svg"];
/** The modules that the page loads with `import()`. Each is a separate file with the module's name, which most users never fetch. */
const ON_DEMAND = { kubernetes: `${SOURCE}keys/value/kubernetes.ts`, "export-file": `${SOURCE}keys/export-file.ts` };
const ON_DEMAND_APART = {
  name: "on-demand-apart",
  setup: ({ onResolve }) =>
    onResolve({ filter: /\.ts$/ }, ({ path, kind }) =>
      kind === "dynamic-import" ? { path: `./${basename(path, ".ts")}.js`, external: true } : undefined,
    ),
};

/**
 * Returns the built files as bytes, by name. Each is precompressed as NAME.gz, so that members spend no CPU time on
 * compression. Brotli would save an eighth, and only over TLS. `build` is the esbuild function of build/bundler.js.
 */
export async function consoleFiles(build) {
  const { outputFiles } = await build({
    entryPoints: { app: `${SOURCE}main.tsx`, ...ON_DEMAND },
    plugins: [ON_DEMAND_APART],
    outdir: SOURCE,
    write: false,
    bundle: true,
    minify: true,
    format: "esm",
    target: ["chrome123", "firefox120", "safari17.5"],
    jsx: "automatic",
    jsxImportSource: "preact",
    legalComments: "none",
    logLevel: "warning",
  });
  const copied = AS_THEY_ARE.map((name) => [name, readFileSync(`${SOURCE}${name}`)]);
  const files = [...copied, ...outputFiles.map(({ path, contents }) => [path.slice(SOURCE.length), contents])];
  return new Map(files.map(([name, contents]) => [`${name}.gz`, gzipSync(contents, { level: 9 })]));
}

/** Compiles the console into the few static files that a member serves below /ui/. */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";

const SOURCE = fileURLToPath(new URL("src/", import.meta.url));
const AS_THEY_ARE = ["index.html", "icon.svg"];
/** Makes the page import the decoder of Kubernetes' objects from a file of its own, which most users never fetch. */
const KUBERNETES_APART = {
  name: "kubernetes-apart",
  setup: ({ onResolve }) =>
    onResolve({ filter: /^\.\/kubernetes\.ts$/ }, () => ({ path: "./kubernetes.js", external: true })),
};

/**
 * Returns the built files as bytes, by name. Each is precompressed as NAME.gz, so that members spend no CPU time on
 * compression. Brotli would save an eighth, and only over TLS. `build` is the esbuild function of build/bundler.js.
 */
export async function consoleFiles(build) {
  const { outputFiles } = await build({
    entryPoints: { app: `${SOURCE}main.tsx`, kubernetes: `${SOURCE}keys/value/kubernetes.ts` },
    plugins: [KUBERNETES_APART],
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

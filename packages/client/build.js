/**
 * Builds the dependency-free npm package `@quorate/client`. `npm run build` writes it to dist/client/.
 *
 *   index.cjs, recipes.cjs, etcd3.cjs    the entry points, which share the files chunk-*.cjs
 *   index.js, recipes.js, etcd3.js       ES module wrappers that re-export the files above
 *
 * One program may load the client by both `import` and `require()`, for example in its tests. All code is CommonJS, so
 * that each class exists once and `instanceof` works. build/declarations.js generates the type declarations.
 */
import { readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { transform } from "esbuild";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const HERE = fileURLToPath(new URL(".", import.meta.url));

/** The entry points, by output name. They are bundled together, so that they share the error classes. */
const ENTRIES = { index: "./src/index.ts", recipes: "./src/recipes/index.ts", etcd3: "../etcd3-api/src/index.ts" };

/** Returns the contents of the package's files, by file name. `build` is the esbuild function of build/bundler.js. */
export async function clientFiles(build) {
  const names = Object.keys(ENTRIES);
  const { outputFiles, metafile } = await build({
    entryPoints: ENTRIES,
    outdir: HERE,
    outExtension: { ".js": ".cjs" },
    absWorkingDir: HERE,
    write: false,
    metafile: true,
    bundle: true,
    // esbuild supports code splitting only for ES modules, so each file is converted to CommonJS afterwards.
    splitting: true,
    format: "esm",
    platform: "node",
    target: "node26",
    legalComments: "none",
    logLevel: "warning",
  });
  const files = new Map();
  for (const { path, text } of outputFiles) {
    // Not minified: Node prints the source line of an uncaught error.
    const { code } = await transform(text, { format: "cjs", platform: "node", target: "node26" });
    // The type declarations have the docstrings.
    const bare = code.replace(/^ *\/\*\*.*?\*\/\n/gms, "");
    // A bundler that converts this to an ES module leaves `require` calls in place, where `require` is undefined.
    files.set(basename(path), bare.replace(/\brequire\(("node:\w+")\)/g, "process.getBuiltinModule($1)"));
  }
  for (const name of names) {
    const exported = metafile.outputs[`${name}.cjs`].exports.toSorted();
    files.set(`${name}.js`, `export { ${exported.join(", ")} } from "./${name}.cjs";\n`);
  }
  files.set("package.json", manifest(names));
  files.set("README.md", readFileSync(join(HERE, "README.md")));
  files.set("LICENSE", readFileSync(join(ROOT, "LICENSE")));
  return files;
}

function manifest(entries) {
  const { engines } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
  const { name, version, description, license } = JSON.parse(readFileSync(join(HERE, "package.json"), "utf8"));
  const exported = entries.map((entry) => [entry === "index" ? "." : `./${entry}`, conditions(`./${entry}`)]);
  const settings = {
    name,
    version,
    description,
    keywords: ["etcd", "etcd3", "quorate", "client", "lock", "election", "watch"],
    license,
    type: "module",
    engines,
    // For tools without `exports` support. TypeScript with `"moduleResolution": "node10"` finds the other entry points
    // by file name.
    main: "./index.cjs",
    types: "./index.d.ts",
    exports: { ...Object.fromEntries(exported), "./package.json": "./package.json" },
    sideEffects: false,
  };
  return `${JSON.stringify(settings, null, 2)}\n`;
}

/** Returns the conditional `exports` of an entry point. `path` has no file extension. */
function conditions(path) {
  return {
    import: { types: `${path}.d.ts`, default: `${path}.js` },
    require: { types: `${path}.d.cts`, default: `${path}.cjs` },
  };
}

/**
 * `npm run build`: compiles the command and the module `quorate` into dist/, as one file per entry point plus shared
 * chunks, and the client into dist/client/, which is also a package of its own. Production runs this output, because
 * stripping types at startup costs a process 20 MB and half a second of CPU time (decision 0004). Tools, and tests that
 * are run individually, run the sources directly.
 *
 * Nothing is compiled if nothing has changed (compiled-from.js). With `--to-run`, which `npm start` uses, the client
 * and the type declarations are skipped, and files of earlier builds are kept, because a member that runs from them
 * loads some lazily.
 */
import { createHash } from "node:crypto";
import { chmodSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { isBuiltin } from "node:module";
import { basename, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { clientFiles } from "@quorate/client/build";
import { consoleFiles } from "@quorate/console/build";
import { Bundler } from "./bundler.js";
import { describeCommit } from "./commit.js";
import { isCompiled, remember, SOURCES, sourcesNow } from "./compiled-from.js";
import { declarations } from "./declarations.js";
import { inlineConstants } from "./inline-constants.js";
import { notices, packageNotices } from "./notices.js";
import { packageSbom, SBOM_FILE } from "./sbom.js";

const ROOT = fileURLToPath(new URL("../", import.meta.url));
const DIST = join(ROOT, "dist");

const MANIFEST = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
const LOCK = JSON.parse(readFileSync(join(ROOT, "package-lock.json"), "utf8"));
const { build, packages: bundled } = new Bundler();

const { dependencies } = MANIFEST;
const EXTERNAL = Object.keys(dependencies);
const USUAL_OPTIONS = {
  outdir: DIST,
  write: false,
  bundle: true,
  platform: "node",
  target: "node26",
  // Identifiers are not minified, so that stack traces stay readable.
  minifySyntax: true,
  minifyWhitespace: true,
  legalComments: "none",
  external: EXTERNAL,
  logLevel: "warning",
};

/**
 * Bundles `quorate ctl` or the server into a file of its own. With shared chunks, each would load parts of the other.
 * The bundles are scripts, not ES modules, because V8 can cache a script's compiled code, including the functions that
 * were called (src/compile-cache.ts).
 */
async function buildApart(name, entry, plugins, define) {
  const { outputFiles } = await build({
    ...USUAL_OPTIONS,
    plugins: [...plugins, inlineConstants],
    entryPoints: { [name]: join(ROOT, entry) },
    // The compile cache is valid for one source text and is looked up by file name, so the name includes a hash.
    entryNames: "[name]-[hash]",
    outExtension: { ".js": ".cjs" },
    format: "cjs",
    // The global `Buffer` is a getter, which would be called at each use (bench/put.ts).
    banner: { js: "(function (Buffer) { return (function (require, module, here) {" },
    footer: { js: "}); })(Buffer)" },
    define: {
      ...define,
      "import.meta.dirname": "here.dirname",
      "import.meta.filename": "here.filename",
      "import.meta.url": "here.url",
    },
  });
  const [{ path, text }] = outputFiles;
  // A script cannot use dynamic import() directly, so it calls one that is passed in.
  const contents = Buffer.from(text.replaceAll(/\bimport\(/g, "here.import("));
  return { path, contents };
}

/**
 * Bundles the modules `entries` and the library code that they use into one file, which is loaded only when it is
 * needed: the AWS SDK for a bucket, and age for an encrypted backup. The returned `plugin` makes the other bundles
 * import that file.
 */
async function buildLazy(name, ...entries) {
  const { outputFiles } = await build({
    ...USUAL_OPTIONS,
    absWorkingDir: ROOT,
    stdin: { contents: entries.map((entry) => `export * from "./${entry}";`).join(""), resolveDir: ROOT },
    entryNames: `${name}-[hash]`,
    format: "esm",
    // Tree shaking works only on the SDK's ES modules.
    mainFields: ["module", "main"],
    conditions: ["module"],
    // Users never see this bundle's stack traces, and identifiers are a third of its size.
    minifyIdentifiers: true,
  });
  const [file] = outputFiles;
  const imported = () => ({ path: `./${basename(file.path)}`, external: true });
  const filter = new RegExp(`^[.]/(.+/)?(${entries.map((entry) => basename(entry, ".ts")).join("|")})[.]ts$`);
  const plugin = { name, setup: ({ onResolve }) => onResolve({ filter }, imported) };
  return { file, plugin };
}

/** The scripts that a running member starts. */
const WORKERS = {
  "storage-worker": join(ROOT, "packages/host/src/storage/storage-worker.ts"),
  "backup-worker": join(ROOT, "packages/server/src/backups/backup-worker.ts"),
  "witness-worker": join(ROOT, "packages/host/src/witness/witness-worker.ts"),
  "password-worker": join(ROOT, "packages/server/src/auth/password-worker.ts"),
};

/**
 * Builds an archive of the workers and all their imports, for a member whose installation has been removed, and the
 * hash by which a member finds the workers of its own build (host/src/system/worker-scripts.ts).
 */
async function buildWorkerArchive(s3, age) {
  const { outputFiles } = await build({
    ...USUAL_OPTIONS,
    entryPoints: WORKERS,
    splitting: true,
    format: "esm",
    external: EXTERNAL.filter((name) => name !== "bcryptjs"),
    minifyIdentifiers: true,
    plugins: [s3.plugin, age.plugin],
    define: { WORKERS_HASH: '""' },
  });
  const texts = Object.fromEntries([...outputFiles, s3.file, age.file].map(({ path, text }) => [basename(path), text]));
  const json = JSON.stringify({ ...texts, "package.json": '{"type":"module"}' });
  const hash = createHash("sha256").update(json).digest("hex").slice(0, 12);
  return { hash, archive: { path: join(DIST, `workers-${hash}.json.gz`), contents: gzipSync(json) } };
}

/** Returns the name in dist/ of a compiled file. That of a worker has the hash by which a member finds it. */
function installedName(name, hash) {
  const stem = basename(name, ".js");
  return Object.hasOwn(WORKERS, stem) ? `${stem}-${hash}.js` : name;
}

/** The stubs that replace the separately bundled programs in the other bundles. */
const APART = {
  name: "apart",
  setup({ onResolve }) {
    const ctl = () => ({ path: join(ROOT, "packages/cli/src/ctl-bundle-loader.ts") });
    const server = () => ({ path: join(ROOT, "packages/cli/src/server-bundle-loader.ts") });
    onResolve({ filter: /^\.\/package-files\.ts$/ }, () => ({ path: "./package-files.js", external: true }));
    onResolve({ filter: /\/ctl\/ctl\.ts$/ }, ctl);
    onResolve({ filter: /^@quorate\/server$|^\.\/embedded-member\.ts$/ }, server);
  },
};

/** Lets a CommonJS library (dotenv) load Node's modules from within an ES module, which has no `require`. */
const REQUIRED_BUILTINS = {
  name: "required-builtins",
  setup({ onResolve, onLoad }) {
    const namespace = "required-builtin";
    onResolve({ filter: /^[a-z_]+$/ }, ({ path, kind }) => {
      const isRequiredBuiltin = kind === "require-call" && isBuiltin(path);
      return isRequiredBuiltin ? { path, namespace } : undefined;
    });
    onLoad({ filter: /./, namespace }, ({ path }) => ({
      contents: `module.exports = process.getBuiltinModule("${path}");`,
    }));
  },
};

/**
 * Returns the module that replaces server/src/process/package-files.ts. Nothing calls its second function: it makes a file
 * tracer deploy the dependencies, which the server's bundle imports in a way that no tracer follows.
 */
function packageFilesModule(names) {
  const files = names.map((name) => `  "${name}": new URL("./${name}", import.meta.url),\n`);
  const imports = Object.keys(dependencies).map((name) => `import("${name}")`);
  return `export const packageFiles = () => ({\n${files.join("")}});\nexport const dependencies = () => [${imports.join(", ")}];\n`;
}

/** Returns the names in dist/ of the output files `paths` and of all that they import. */
function withImports(paths, { outputs }) {
  const found = new Set(paths.map((path) => basename(path)));
  const importsOf = new Map(Object.entries(outputs).map(([path, { imports }]) => [basename(path), imports]));
  for (const name of found)
    for (const { path, external } of importsOf.get(name) ?? []) if (!external) found.add(basename(path));
  return [...found];
}

/**
 * The launcher at the top of the command: shell code that starts Node and passes on state that would otherwise be lost
 * (head.sh). Node parses it as a comment.
 */
const HEAD = `#!/bin/sh
":" /*
${readFileSync(join(ROOT, "build/head.sh"), "utf8")}exec node "$0" "$@"
*/
`;

/** The compiled files, as text or bytes by their path inside dist/. */
async function compiled() {
  const s3 = await buildLazy(
    "s3",
    "packages/host/src/backups/destinations/s3/s3-destination.ts",
    "packages/host/src/witness/s3-registers.ts",
  );
  const age = await buildLazy("age", "packages/host/src/offline-tools/age-library.ts");
  const { hash, archive } = await buildWorkerArchive(s3, age);
  const define = { WORKERS_HASH: JSON.stringify(hash), BUILT_COMMIT: JSON.stringify(describeCommit(SOURCES)) };
  const ctl = await buildApart("ctl", "packages/cli/src/commands/ctl/ctl.ts", [s3.plugin, age.plugin], define);
  const server = await buildApart("server", "packages/server/src/index.ts", [s3.plugin, age.plugin], define);
  const nameOf = ({ path }) => JSON.stringify(basename(path));
  const { outputFiles, metafile } = await build({
    ...USUAL_OPTIONS,
    entryPoints: {
      quorate: join(ROOT, "packages/cli/src/main.ts"),
      index: join(ROOT, "packages/library/src/index.ts"),
      testing: join(ROOT, "packages/library/src/testing.ts"),
      "test-cluster-keeper": join(ROOT, "packages/local-cluster/src/test-cluster-supervisor.ts"),
      "conversion-worker": join(ROOT, "packages/host/src/offline-tools/conversion-worker.ts"),
      "member-worker": join(ROOT, "packages/server/src/process/member-worker.ts"),
      ...WORKERS,
    },
    splitting: true,
    format: "esm",
    plugins: [APART, REQUIRED_BUILTINS, s3.plugin, age.plugin],
    define: { ...define, CTL_FILE: nameOf(ctl), SERVER_FILE: nameOf(server) },
  });
  // A CommonJS build for Jest, whose tests call require() and cannot load an ES module that way.
  const { outputFiles: forRequire } = await build({
    ...USUAL_OPTIONS,
    entryPoints: { testing: join(ROOT, "packages/library/src/testing.ts") },
    outExtension: { ".js": ".cjs" },
    format: "cjs",
    define: { "import.meta.filename": "__filename" },
  });
  const compiledFiles = [...outputFiles, ctl, server, s3.file, age.file, archive, ...forRequire].map((file) => [
    installedName(relative(DIST, file.path), hash),
    file.contents,
  ]);
  const command = compiledFiles.find(([name]) => name === "quorate.js");
  command[1] = Buffer.concat([Buffer.from(HEAD), command[1]]);
  const page = [...(await consoleFiles(build))].map(([name, contents]) => [join("console", name), contents]);
  const scripts = ["member-worker", "conversion-worker", ...Object.keys(WORKERS)].map((name) => `${name}.js`);
  const others = [server, s3.file, age.file, archive].map(({ path }) => path);
  const code = withImports([...scripts, ...others], metafile).map((name) => installedName(name, hash));
  const ofMember = [...code, ...page.map(([name]) => name)];
  return new Map([...compiledFiles, ...page, ["package-files.js", packageFilesModule(ofMember)]]);
}

async function client() {
  const bundler = new Bundler();
  const files = await clientFiles(bundler.build);
  files.set(SBOM_FILE, packageSbom(JSON.parse(files.get("package.json")), bundler.packages, LOCK));
  files.set("THIRD-PARTY-NOTICES", packageNotices(ROOT, bundler.packages));
  // The package `quorate` contains the client.
  for (const directory of bundler.packages) bundled.add(directory);
  return [...files].map(([name, contents]) => [join("client", name), contents]);
}

/** Writes the changed files to dist/, each atomically, because members may be starting from that directory. */
function place(files) {
  mkdirSync(DIST, { recursive: true });
  for (const [name, contents] of files) {
    const path = join(DIST, name);
    if (isThere(path, contents)) continue;
    mkdirSync(join(path, ".."), { recursive: true });
    const unfinished = `${path}.${process.pid}`;
    writeFileSync(unfinished, contents);
    if (name === "quorate.js") chmodSync(unfinished, 0o755);
    renameSync(unfinished, path);
  }
}

function removeOthers(files) {
  for (const entry of readdirSync(DIST, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name);
    if (entry.isFile() && !files.has(relative(DIST, path))) rmSync(path, { force: true });
  }
}

function isThere(path, contents) {
  try {
    return readFileSync(path).equals(Buffer.from(contents));
  } catch {
    return false;
  }
}

const isWhole = !process.argv.includes("--to-run");
if (isCompiled({ isWhole })) process.exit();
const sources = sourcesNow();
const types = isWhole ? declarations() : new Map();
const files = new Map([...(await compiled()), ...(isWhole ? await client() : []), ...types]);
files.set("THIRD-PARTY-NOTICES", notices(ROOT, bundled));
files.set(SBOM_FILE, packageSbom(MANIFEST, bundled, LOCK));
try {
  place(files);
  if (isWhole) removeOthers(files);
  remember(sources, { isWhole: types.size > 0 });
} catch (error) {
  if (error.syscall === undefined) throw error;
  process.stderr.write(
    `cannot write what is compiled: ${error.message}; this user has to be able to write to ${DIST}\n`,
  );
  process.exitCode = 1;
}

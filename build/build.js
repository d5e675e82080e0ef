/**
 * `npm run build`: compiles the command and the module `quorate` into dist/, one file per entry and shared chunks, and the
 * client into dist/client/, which is a package of its own as well. What runs in earnest is this, because stripping types at
 * start costs a process 20 MB and half a second of a busy core (docs/decisions/0004). Tools, and tests that are run alone, run
 * the sources as they are.
 *
 * Nothing is compiled if nothing has changed (compiled-from.js). With `--to-run`, as `npm start` builds, there are no client and no
 * type declarations, and files of earlier builds stay: a member that runs from them loads some only when it needs them.
 *
 * This file is JavaScript because every supported Node has to run it: `npm install` of a git URL and `npm start` build.
 */
import { createHash } from "node:crypto";
import { chmodSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { basename, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { clientFiles } from "@quorate/client/build";
import { consoleFiles } from "@quorate/console/build";
import { build } from "esbuild";
import { isCompiled, remember, sourcesNow } from "./compiled-from.js";
import { declarations } from "./declarations.js";
import { notices, packagesIn } from "./notices.js";

const ROOT = fileURLToPath(new URL("../", import.meta.url));
const DIST = join(ROOT, "dist");

const { dependencies, optionalDependencies } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
const EXTERNAL = Object.keys({ ...dependencies, ...optionalDependencies });
const USUAL_OPTIONS = {
  outdir: DIST,
  write: false,
  bundle: true,
  platform: "node",
  target: "node20",
  // Names stay, so that a stack trace says where it happened.
  minifySyntax: true,
  minifyWhitespace: true,
  legalComments: "none",
  external: EXTERNAL,
  logLevel: "warning",
};

/**
 * `quorate ctl` and the server have a file of their own each. In files that they shared, each would load parts of the other as well.
 * They are no ES modules: V8's code of a script can be kept, with the functions that were called (src/compile-cache.ts).
 */
async function buildApart(name, entry, plugins, define) {
  const { outputFiles } = await build({
    ...USUAL_OPTIONS,
    plugins,
    entryPoints: { [name]: join(ROOT, entry) },
    // Kept code belongs to one text, and is found by the file's name.
    entryNames: "[name]-[hash]",
    outExtension: { ".js": ".cjs" },
    format: "cjs",
    banner: { js: "(function (require, module, here) {" },
    footer: { js: "})" },
    define: {
      ...define,
      "import.meta.dirname": "here.dirname",
      "import.meta.filename": "here.filename",
      "import.meta.url": "here.url",
    },
  });
  const [{ path, text }] = outputFiles;
  // A script cannot import by itself.
  const contents = Buffer.from(text.replaceAll(/\bimport\(/g, "here.import("));
  return { path, contents };
}

/**
 * The code for S3 with the parts of the AWS SDK that it uses, in one file that nothing loads until a bucket is opened. `plugin` makes the
 * other files import it.
 */
async function buildS3() {
  const { outputFiles, metafile } = await build({
    ...USUAL_OPTIONS,
    absWorkingDir: ROOT,
    entryPoints: { s3: join(ROOT, "packages/server/src/backups/s3-destination.ts") },
    entryNames: "[name]-[hash]",
    format: "esm",
    // Unused code can be left out of the SDK's ES modules only.
    mainFields: ["module", "main"],
    conditions: ["module"],
    // Users see none of its stack traces, and the names are a third of its size.
    minifyIdentifiers: true,
    metafile: true,
  });
  const [file] = outputFiles;
  const imported = () => ({ path: `./${basename(file.path)}`, external: true });
  const plugin = { name: "s3", setup: ({ onResolve }) => onResolve({ filter: /^\.\/s3-destination\.ts$/ }, imported) };
  return { file, plugin, packages: packagesIn(metafile) };
}

/** The scripts that a running member starts. */
const WORKERS = {
  "storage-worker": join(ROOT, "packages/server/src/storage/storage-worker.ts"),
  "backup-worker": join(ROOT, "packages/server/src/backups/backup-worker.ts"),
  "password-worker": join(ROOT, "packages/server/src/auth/password-worker.ts"),
};

/**
 * The workers with all that they import, for a member whose installation is gone, and the hash by which a member finds the workers of
 * its own build (server/src/system/worker-scripts.ts).
 */
async function buildWorkerArchive(s3) {
  const { outputFiles } = await build({
    ...USUAL_OPTIONS,
    entryPoints: WORKERS,
    splitting: true,
    format: "esm",
    external: EXTERNAL.filter((name) => name !== "bcryptjs"),
    minifyIdentifiers: true,
    plugins: [s3.plugin],
    define: { WORKERS_HASH: '""' },
  });
  const texts = Object.fromEntries([...outputFiles, s3.file].map(({ path, text }) => [basename(path), text]));
  const json = JSON.stringify({ ...texts, "package.json": '{"type":"module"}' });
  const hash = createHash("sha256").update(json).digest("hex").slice(0, 12);
  return { hash, archive: { path: join(DIST, `workers-${hash}.json.gz`), contents: gzipSync(json) } };
}

/** The workers under the names that this build starts. The plain names stay for a member of an earlier release that is still running. */
function hashedWorkers(outputFiles, hash) {
  return Object.keys(WORKERS).map((name) => ({
    path: join(DIST, `${name}-${hash}.js`),
    contents: outputFiles.find(({ path }) => path === join(DIST, `${name}.js`)).contents,
  }));
}

/** In the other files these stand for what is apart. */
const APART = {
  name: "apart",
  setup({ onResolve }) {
    const ctl = () => ({ path: join(ROOT, "packages/cli/src/ctl-bundle-loader.ts") });
    const server = () => ({ path: join(ROOT, "packages/cli/src/server-bundle-loader.ts") });
    onResolve({ filter: /^\.\/ctl\/ctl\.ts$/ }, ctl);
    onResolve({ filter: /^@quorate\/server$|^\.\/embedded-member\.ts$/ }, server);
  },
};

/**
 * The first lines of the command: for a shell, which starts Node and tells it what would get lost (head.sh). For Node
 * they are a comment.
 */
const HEAD = `#!/bin/sh
":" /*
${readFileSync(join(ROOT, "build/head.sh"), "utf8")}exec node "$0" "$@"
*/
`;

/** The compiled files, as text or bytes by their path inside dist/. */
async function compiled() {
  const s3 = await buildS3();
  const { hash, archive } = await buildWorkerArchive(s3);
  const define = { WORKERS_HASH: JSON.stringify(hash) };
  const ctl = await buildApart("ctl", "packages/cli/src/ctl/ctl.ts", [s3.plugin], define);
  const server = await buildApart("server", "packages/server/src/index.ts", [s3.plugin], define);
  const nameOf = ({ path }) => JSON.stringify(basename(path));
  const { outputFiles } = await build({
    ...USUAL_OPTIONS,
    entryPoints: {
      quorate: join(ROOT, "packages/cli/src/main.ts"),
      index: join(ROOT, "packages/library/src/index.ts"),
      testing: join(ROOT, "packages/library/src/testing.ts"),
      "test-cluster-keeper": join(ROOT, "packages/local-cluster/src/test-cluster-supervisor.ts"),
      "conversion-worker": join(ROOT, "packages/server/src/offline-tools/conversion-worker.ts"),
      "member-worker": join(ROOT, "packages/server/src/process/member-worker.ts"),
      ...WORKERS,
    },
    splitting: true,
    format: "esm",
    plugins: [APART, s3.plugin],
    define: { ...define, CTL_FILE: nameOf(ctl), SERVER_FILE: nameOf(server) },
  });
  // For Jest, which has tests call require() and cannot load an ES module that way.
  const { outputFiles: forRequire } = await build({
    ...USUAL_OPTIONS,
    entryPoints: { testing: join(ROOT, "packages/library/src/testing.ts") },
    outExtension: { ".js": ".cjs" },
    format: "cjs",
    define: { "import.meta.filename": "__filename" },
  });
  const compiledFiles = [
    ...outputFiles,
    ...hashedWorkers(outputFiles, hash),
    ctl,
    server,
    s3.file,
    archive,
    ...forRequire,
  ].map((file) => [relative(DIST, file.path), file.contents]);
  const command = compiledFiles.find(([name]) => name === "quorate.js");
  command[1] = Buffer.concat([Buffer.from(HEAD), command[1]]);
  const page = [...(await consoleFiles())].map(([name, contents]) => [join("console", name), contents]);
  const licences = notices(ROOT, [
    ...s3.packages,
    "node_modules/bcryptjs",
    "node_modules/preact",
    "node_modules/uplot",
  ]);
  return new Map([...compiledFiles, ...page, ["THIRD-PARTY-NOTICES", licences]]);
}

async function client() {
  return [...(await clientFiles())].map(([name, contents]) => [join("client", name), contents]);
}

/** Replaces what differs, each file in one step: members may be starting from here at this moment. */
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
    const path = join(entry.parentPath ?? entry.path, entry.name);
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

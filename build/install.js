/**
 * Installs missing dependencies for this repository's scripts. `node build/install.js` installs everything that
 * developers use; with `--omit=dev` (as in `npm start`) only what is needed to compile and run a member; and with
 * `--types` also TypeScript, which generates the package's type declarations. Only `--site` adds the site's
 * dependencies. No registry is contacted if nothing has changed. This file is JavaScript because nothing may be
 * installed yet.
 */
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const ROOT = fileURLToPath(new URL("../", import.meta.url));
// A script must not change package-lock.json, whichever npm runs it. The last three flags override flags that the
// parent npm passes to its children: `npm install --global .`, `npm pack --dry-run --json`.
const NPM_FLAGS = [
  "--no-save",
  "--no-audit",
  "--no-fund",
  "--loglevel=error",
  "--no-global",
  "--no-dry-run",
  "--no-json",
];
/**
 * The environment variable that prevents recursion: the npm started here runs lifecycle scripts that call this file
 * again.
 */
const IS_UNDER_WAY = "QUORATE_INSTALLING";
const PURPOSES = { all: "development", types: "the package", none: "a member" };
const TYPESCRIPT = "node_modules/typescript";

/**
 * Installs missing dependencies. `tools` selects the development dependencies: "all", "types" or "none". Exits the
 * process if npm fails.
 */
export function install({ tools }) {
  if (process.env[IS_UNDER_WAY] !== undefined) return;
  const { packages } = JSON.parse(readFileSync(join(ROOT, "package-lock.json"), "utf8"));
  const isNeeded = ([path, { dev }]) => dev !== true || tools === "all" || (tools === "types" && path === TYPESCRIPT);
  if (
    Object.entries(packages)
      .filter(isNeeded)
      .every((entry) => isInstalled(ROOT, entry))
  )
    return;
  // Keep the development tools if they are installed. TypeScript alone does not indicate that.
  const isForDevelopers = tools === "all" || existsSync(join(ROOT, "node_modules/@biomejs/biome"));
  process.stderr.write(`Installing what ${PURPOSES[tools]} needs, once ...\n`);
  const args = ["install", ...NPM_FLAGS, ...(isForDevelopers ? [] : ["--omit=dev"])];
  // As a production dependency, TypeScript is not omitted with the other tools, which are ten times as large.
  if (!isForDevelopers && tools === "types") args.push("--save-prod", `typescript@${packages[TYPESCRIPT].version}`);
  runNpm(ROOT, args);
}

/** The site has a lock file of its own, so that no other script installs its dependencies. */
function installForSite() {
  const site = join(ROOT, "site");
  const { packages } = JSON.parse(readFileSync(join(site, "package-lock.json"), "utf8"));
  if (Object.entries(packages).every((entry) => isInstalled(site, entry))) return;
  process.stderr.write("Installing what the site needs, once ...\n");
  runNpm(site, ["ci", "--prefix", site, "--include=dev", ...NPM_FLAGS]);
}

function runNpm(directory, args) {
  const { npm_execpath: npm } = process.env;
  // Yarn and pnpm set the variable to their own program, which takes other flags and does not read package-lock.json.
  const [program, first] = npm?.endsWith("npm-cli.js") ? [process.execPath, [npm]] : ["npm", []];
  // Keep npm off standard output, which belongs to the calling script, such as `npm pack --json`.
  const { status, error } = spawnSync(program, [...first, ...args], {
    cwd: directory,
    env: { ...process.env, [IS_UNDER_WAY]: "1" },
    stdio: ["ignore", 2, 2],
  });
  if (status === 0) return;
  process.stderr.write(
    `npm install failed${error === undefined ? "" : ` (${error.message})`}; its reason stands above\n`,
  );
  process.exit(1);
}

/**
 * Returns true if a lock file entry is installed. An optional package may be missing, because most are for other
 * platforms.
 */
function isInstalled(directory, [path, { devOptional, link, optional, version }]) {
  if (optional === true || devOptional === true || !path.includes("node_modules/")) return true;
  if (link === true) return existsSync(join(directory, path));
  try {
    return JSON.parse(readFileSync(join(directory, path, "package.json"), "utf8")).version === version;
  } catch {
    return false;
  }
}

// Node resolves links in a module's own path, and leaves the argument as it was written.
if (realpathSync(process.argv[1]) === fileURLToPath(import.meta.url)) {
  const { argv } = process;
  install({ tools: argv.includes("--types") ? "types" : argv.includes("--omit=dev") ? "none" : "all" });
  if (argv.includes("--site")) installForSite();
}

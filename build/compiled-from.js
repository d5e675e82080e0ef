/**
 * Tracks whether dist/ is up to date with the sources, so that `npm start`, `npm run quorate -- ...` and `npm pack`
 * compile only after a change. The file dist/compiled-from has the commit, and a fingerprint of the size and modification
 * time of every source and output file.
 */
import { createHash } from "node:crypto";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { commit } from "./commit.js";

const ROOT = fileURLToPath(new URL("../", import.meta.url));
const NOTE = "compiled-from";
const SOURCE_FILES = ["package.json", "package-lock.json"];
const SOURCE_DIRECTORIES = ["build", "packages"];
/** What the build reads, relative to the repository's root. */
export const SOURCES = [...SOURCE_FILES, ...SOURCE_DIRECTORIES];

/**
 * Returns the current state of the sources. Call it before reading them, so that a change during the build triggers the
 * next build.
 */
export function sourcesNow() {
  return SOURCE_FILES.map((name) => state(join(ROOT, name))).concat(SOURCE_DIRECTORIES.flatMap(filesIn));
}

/**
 * Records that dist/ was compiled from `sources`. `isWhole` is true if the build included everything that is published.
 * A user without write permission there compiles every time.
 */
export function remember(sources, { isWhole }) {
  try {
    writeFileSync(join(ROOT, "dist", NOTE), `${isWhole ? "all" : "what runs"} ${commit()} ${digest(sources)}`);
  } catch (error) {
    if (error.syscall === undefined) throw error;
  }
}

/**
 * Returns true if dist/ is up to date. With `isWhole` it must have everything that is published, not only what is
 * needed to run.
 */
export function isCompiled({ isWhole }) {
  try {
    const [, kind, built, compiled] = /^(.*) (\w+) (\w+)$/.exec(readFileSync(join(ROOT, "dist", NOTE), "utf8")) ?? [];
    // git does not tell another user the commit, and that user may be unable to write to dist/.
    const isSameCommit = (commit() ?? built) === built;
    return (kind === "all" || !isWhole) && isSameCommit && compiled === digest(sourcesNow());
  } catch (error) {
    if (error.syscall === undefined) throw error;
    return false;
  }
}

function digest(sources) {
  return createHash("sha256")
    .update([...sources, ...filesIn("dist")].join("\n"))
    .digest("hex");
}

function filesIn(directory) {
  return readdirSync(join(ROOT, directory), { recursive: true })
    .filter((name) => name !== NOTE)
    .sort()
    .map((name) => `${state(join(ROOT, directory, name))} ${name}`);
}

function state(path) {
  const stats = statSync(path);
  return stats.isFile() ? `${stats.size} ${stats.mtimeMs}` : "";
}

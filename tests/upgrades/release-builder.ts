/**
 * Builds a release from git history with this checkout's dependencies, so that tests can run it alongside the
 * current code. Builds are cached in node_modules/.cache.
 */
import { execFileSync } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { unless, without } from "../harness/programs.ts";

const ROOT = join(import.meta.dirname, "../..");
const MODULES = join(ROOT, "node_modules");
const CACHE = join(MODULES, ".cache/quorate-releases");
/** The tag or commit of the last release. Update the file `last-release` with each release. */
export const LAST_RELEASE: string = readFileSync(join(import.meta.dirname, "last-release"), "utf8").trim();

/** For the option `skip`: false if the releases with these tags or commits can be built here, else why not. */
export function withoutReleases(...names: readonly string[]): string | false {
  const reason = "the last release is not in this checkout's history (git fetch --unshallow gets it)";
  return without("git", "tar") || unless(() => names.map(commitOf), reason);
}

/** The main file of the release with this tag or commit. */
export function release(name: string): string {
  const commit = commitOf(name);
  const built = join(CACHE, commit);
  if (!existsSync(built)) build(commit, built);
  return join(built, "dist/quorate.js");
}

/** Writes these files and folders of the release with this tag or commit below `directory`, under the same paths. */
export function extract(name: string, paths: readonly string[], directory: string): void {
  execFileSync("tar", ["-x", "-C", directory], { input: git("archive", name, ...paths) });
}

function commitOf(name: string): string {
  return git("rev-parse", "--verify", "--quiet", `${name}^{commit}`).toString().trim();
}

function git(...args: readonly string[]): Buffer {
  return execFileSync("git", args, { cwd: ROOT, stdio: ["ignore", "pipe", "ignore"], maxBuffer: 2 ** 30 });
}

function build(commit: string, into: string): void {
  // Not below node_modules, where Node runs no TypeScript.
  const directory = mkdtempSync(join(tmpdir(), "quorate-release-"));
  try {
    extract(commit, [], directory);
    linkModules(directory);
    execFileSync(process.execPath, ["build/build.js", "--to-run"], {
      cwd: directory,
      stdio: ["ignore", "ignore", "inherit"],
    });
    // A concurrent run may be building the same release. The slower run's rename fails, which is harmless.
    mkdirSync(CACHE, { recursive: true });
    const ready = mkdtempSync(join(CACHE, "new-"));
    execFileSync("cp", ["-r", join(directory, "dist"), join(ready, "dist")]);
    try {
      renameSync(ready, into);
    } catch (error) {
      rmSync(ready, { recursive: true, force: true });
      if (!existsSync(into)) throw error;
    }
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Links third-party dependencies from this checkout, and workspace packages from the release itself. */
export function linkModules(directory: string): void {
  const modules = join(directory, "node_modules");
  mkdirSync(join(modules, "@quorate"), { recursive: true });
  for (const name of readdirSync(MODULES)) {
    if (name !== "@quorate" && !name.startsWith(".")) symlinkSync(join(MODULES, name), join(modules, name));
  }
  for (const name of readdirSync(join(directory, "packages"))) {
    symlinkSync(join(directory, "packages", name), join(modules, "@quorate", name));
  }
}

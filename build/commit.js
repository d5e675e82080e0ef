/** Finds the commit that is being built, which `quorate version` names. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const ROOT = fileURLToPath(new URL("../", import.meta.url));
/** `git archive` puts the commit here (.gitattributes), because its output has no repository. */
const ARCHIVED = "$Format:%H$";
const DIGITS = 12;

/** Returns the abbreviated hash of the commit, or null for sources that come from neither a checkout nor an archive. */
export function commit() {
  const hash = ARCHIVED.startsWith("$") ? git("rev-parse", "HEAD") : ARCHIVED;
  return hash?.slice(0, DIGITS) ?? null;
}

/** Returns the commit, with "-dirty" appended if any of `paths` has uncommitted changes, or null as `commit` does. */
export function describeCommit(paths) {
  const hash = commit();
  return hash !== null && git("status", "--porcelain", "--", ...paths) ? `${hash}-dirty` : hash;
}

/** Returns git's output, or null if it fails. A repository that merely contains this directory is another project's. */
function git(...args) {
  if (!existsSync(join(ROOT, ".git"))) return null;
  const { status, stdout } = spawnSync("git", ["--no-optional-locks", ...args], { cwd: ROOT, encoding: "utf8" });
  return status === 0 ? stdout.trim() : null;
}

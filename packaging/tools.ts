/** Finds the programs that build a release and that try it: on PATH, or where tests/platforms/install-tools.sh puts them. */
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { delimiter, join } from "node:path";

/** Holds what is slow to download or to build, by version. .ci/run uses the same directory. */
export const CACHE: string = join(process.env.XDG_CACHE_HOME || join(homedir(), ".cache"), "quorate-ci");

export const HOW_TO_INSTALL = "tests/platforms/install-tools.sh installs it";

/** Puts the pinned tools first on this process's PATH, because another version may write other bytes. */
export function usePinnedTools(): void {
  process.env.PATH = [join(CACHE, "bin"), process.env.PATH].join(delimiter);
}

/** Returns the first of these programs that is not on PATH, or undefined. */
export function firstMissing(programs: readonly string[]): string | undefined {
  const directories = (process.env.PATH ?? "").split(delimiter);
  return programs.find((name) => !directories.some((directory) => existsSync(join(directory, name))));
}

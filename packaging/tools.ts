/** Finds the programs of the release and of the tests: where `npm run programs` puts them, or on PATH. */
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { delimiter, join } from "node:path";

/** Holds what is slow to download or to build, by version. */
export const CACHE: string = join(process.env.XDG_CACHE_HOME || join(homedir(), ".cache"), "quorate-ci");

export const HOW_TO_INSTALL = "`npm run programs -- platforms` installs it";

/** Puts the pinned tools first on this process's PATH, because another version may write other bytes. */
export function usePinnedTools(): void {
  const pinned = join(CACHE, "bin");
  const directories = (process.env.PATH ?? "").split(delimiter);
  if (!directories.includes(pinned)) process.env.PATH = [pinned, ...directories].join(delimiter);
}

/** Returns the first of these programs that is not on PATH, or undefined. */
export function firstMissing(programs: readonly string[]): string | undefined {
  const directories = (process.env.PATH ?? "").split(delimiter);
  return programs.find((name) => !directories.some((directory) => existsSync(join(directory, name))));
}

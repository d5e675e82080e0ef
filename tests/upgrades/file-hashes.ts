/** Shows that a release which refuses a data directory leaves it unchanged. */
import { hash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

/** Returns the names and hashes of all files except the locks, which every start recreates. */
export function filesIn(directory: string): string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && !/^lock|-lock$|^\.in-use$/.test(entry.name))
    .map(({ parentPath, name }) => `${parentPath}/${name} ${hash("sha1", readFileSync(join(parentPath, name)))}`)
    .sort();
}

/** A journal file with one line of JSON per result, from which an interrupted sample resumes. */
import { appendFileSync, existsSync, readFileSync, truncateSync } from "node:fs";

/** Returns the results so far. Truncates an incomplete last line that an interruption left in the file. */
export function readJournal<T>(path: string): T[] {
  if (!existsSync(path)) return [];
  const bytes = readFileSync(path);
  const length = bytes.lastIndexOf("\n") + 1;
  truncateSync(path, length);
  return bytes
    .toString("utf8", 0, length)
    .split("\n")
    .slice(0, -1)
    .map((line) => JSON.parse(line));
}

export function appendToJournal(path: string, result: unknown): void {
  appendFileSync(path, `${JSON.stringify(result)}\n`);
}

/** Reads audit log files in tests. */
import { existsSync, readFileSync } from "node:fs";
import { until } from "../harness/processes.ts";

export type Line = Readonly<Record<string, unknown>>;

/** Parses the complete lines in `text`, and throws if one is not JSON. */
export function linesIn(text: string): Line[] {
  return text
    .split("\n")
    .slice(0, -1)
    .map((line) => JSON.parse(line) as Line);
}

export function linesOf(path: string): Line[] {
  return existsSync(path) ? linesIn(readFileSync(path, "utf8")) : [];
}

/** Waits until the file has a line with this `key`, and returns all its lines. */
export async function linesUpTo(path: string, key: string): Promise<Line[]> {
  await until(
    `${path} has the key ${key}`,
    () => existsSync(path) && readFileSync(path, "utf8").includes(`"key":"${key}"`),
  );
  return linesOf(path);
}

/**
 * The public interfaces that other programs rely on, recorded as lines in the `*.txt` files of this directory. A
 * release may add lines. Removing or changing a line breaks programs written for an earlier release.
 */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { FINDINGS } from "../../packages/health/src/finding-table.ts";
import { commands } from "./commands.ts";
import { flags } from "./flags.ts";
import { metrics } from "./metrics.ts";
import { routes } from "./routes.ts";
import { types } from "./types.ts";

/** The lists by name, each made from the code as it is. */
export const LISTS: Readonly<Record<string, () => Promise<string[]> | string[]>> = {
  types,
  flags,
  commands,
  routes,
  metrics,
  findings: () =>
    Object.entries(FINDINGS).flatMap(([id, [severities]]) => severities.map((each) => `${id} can be ${each}`)),
};

export interface Difference {
  /** Lines that are not recorded yet. */
  readonly added: readonly string[];
  /** Recorded lines that the code does not produce any more. */
  readonly gone: readonly string[];
}

/** Compares a list with its record. */
export async function differenceOf(name: string): Promise<Difference> {
  const present = new Set(await LISTS[name]!());
  const recorded = new Set(read(name));
  return {
    added: [...present].filter((line) => !recorded.has(line)),
    gone: [...recorded].filter((line) => !present.has(line)),
  };
}

/** Changes the record of a list. */
export function record(name: string, { added, gone }: Difference): void {
  const kept = read(name).filter((line) => !gone.includes(line));
  writeFileSync(
    pathOf(name),
    [...kept, ...added]
      .sort()
      .map((line) => `${line}\n`)
      .join(""),
  );
}

function read(name: string): string[] {
  const path = pathOf(name);
  return existsSync(path) ? readFileSync(path, "utf8").split("\n").slice(0, -1) : [];
}

function pathOf(name: string): string {
  return join(import.meta.dirname, `${name}.txt`);
}

/**
 * Which test files `npm test` runs. It has five minutes on two cores: all tests beside the code, and tests with real processes of each main
 * feature. `npm run test:all` adds the others, so a new file in tests/ is among those until it is listed here.
 */
import { globSync } from "node:fs";

export const BESIDE_THE_CODE = "packages/*/src/**/*.test.ts";
const OF_TOOLS_AND_EXAMPLES = "{build,checks,examples,packages/sim/mutants}/**/*.test.ts";
const WITH_REAL_PROCESSES = "tests/**/*.test.ts";

/** Files in tests/, by the feature that they stand for. */
export const MAIN_FEATURES: Readonly<Record<string, readonly string[]>> = {
  "etcd's API": ["etcdctl", "etcd3"],
  "keys as URLs": ["key-urls"],
  "durability after kill -9": ["kill"],
  "snapshots and backups": ["snapshots", "backups"],
  "users and TLS": ["auth", "tls"],
  "joining a cluster": ["join"],
  "disaster recovery": ["large-revisions"],
  observers: ["observers-with-flags"],
  "the client and its locks": ["client/data", "locks"],
  "history and space": ["history", "space"],
  embedding: ["embedding"],
  compatibility: ["promises", "stored-data"],
  "this list": ["selection"],
};

/** "main": what `npm test` runs. "rest": what it leaves out. */
export type Selection = "main" | "rest" | "all";

/** Paths from the working directory, which is the repository's root. */
export function testFiles(selection: Selection): string[] {
  const listed = Object.values(MAIN_FEATURES).flatMap((names) => names.map((name) => `tests/${name}.test.ts`));
  const main = globSync([BESIDE_THE_CODE, OF_TOOLS_AND_EXAMPLES, ...listed]);
  const rest = globSync(WITH_REAL_PROCESSES).filter((path) => !listed.includes(path));
  return { main, rest, all: [...main, ...rest] }[selection];
}

/**
 * Selects the test files that `npm test` runs: the unit tests, and end-to-end tests of each main feature. They should
 * take five minutes on two cores. `npm run test:all` adds the rest, which includes any file in tests/ that is not
 * listed here. Those in tests/platforms/ are left to `npm run test:platforms`, and the site's to
 * `npm run test:site`.
 */
import { globSync } from "node:fs";

export const UNIT_TESTS = "packages/*/src/**/*.test.ts";
const OF_TOOLS_AND_EXAMPLES = "{bench,build,checks,docs/scripts,examples,packages/sim/mutants}/**/*.test.ts";
const WITH_REAL_PROCESSES = "tests/**/*.test.ts";
/** The tests that run the files of a release on their platforms. */
export const ON_PLATFORMS = "tests/platforms/**/*.test.ts";
/** Slow unit test files that start many processes. */
const LONG_UNIT_TESTS = [
  "examples/load-balancer/balancer.test.ts",
  "packages/cli/src/main.test.ts",
  "packages/server/src/system/{directory-lock,log-kill}.test.ts",
  "packages/sim/mutants/commands.test.ts",
];

/** Files in tests/, by the feature that they stand for. */
export const MAIN_FEATURES: Readonly<Record<string, readonly string[]>> = {
  "etcd's API, with leases, watches and users": ["etcdctl", "etcd3"],
  "keys as URLs": ["key-urls"],
  "durability after kill -9": ["kill"],
  "snapshots and restores": ["large-revisions"],
  "a cluster of three, with TLS": ["join"],
  "two members and a witness": ["witness-command"],
  observers: ["etcdctl-at-observer"],
  "the client": ["client/data"],
  locks: ["locks"],
  "the quota and compaction": ["space-quota"],
  embedding: ["embedding"],
  compatibility: ["promises"],
  "this list": ["selection"],
};

/** The paths of the files in {@link MAIN_FEATURES}, from the repository's root. */
export const MAIN_FEATURE_FILES: readonly string[] = Object.values(MAIN_FEATURES).flatMap((names) =>
  names.map((name) => `tests/${name}.test.ts`),
);

/** "main": what `npm test` runs. "rest": what `npm run test:all` adds. "all": both. */
export type Selection = "main" | "rest" | "all" | "platforms" | "site";

/** Paths from the working directory, which is the repository's root. */
export function testFiles(selection: Selection): string[] {
  const long = globSync(LONG_UNIT_TESTS);
  const main = globSync([UNIT_TESTS, OF_TOOLS_AND_EXAMPLES, ...MAIN_FEATURE_FILES]).filter(
    (path) => !long.includes(path),
  );
  const platforms = globSync(ON_PLATFORMS);
  const elsewhere = [...MAIN_FEATURE_FILES, ...platforms];
  const rest = [...globSync(WITH_REAL_PROCESSES).filter((path) => !elsewhere.includes(path)), ...long];
  const site = globSync("site/**/*.test.ts", { exclude: ["site/node_modules"] });
  return { main, rest, all: [...main, ...rest], platforms, site }[selection];
}

/** The tests whose members run the JIT warm-up, as they do by default. */
export const WITH_WARM_UP: readonly string[] = ["packages/**", "tests/platforms/**", "tests/{etcd3,embedding}.test.ts"];

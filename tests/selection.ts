/** Says which test files each command runs. On two cores, `npm test` takes about 4 minutes, and .ci/run 13. */
import { globSync } from "node:fs";
import { matchesGlob } from "node:path";

const UNIT_TESTS = "packages/*/src/**/*.test.ts";
const OF_TOOLS_AND_EXAMPLES = "{bench,build,checks,docs/scripts,examples,packages/sim/mutants}/**/*.test.ts";
const WITH_REAL_PROCESSES = "tests/**/*.test.ts";
/** Tests beside the code that are too slow for `npm test`. */
export const LONG_TESTS = "**/*.long.test.ts";
/** The tests that run the files of a release on their platforms. */
export const ON_PLATFORMS = "tests/platforms/**/*.test.ts";
/** The tests that run a release on Kubernetes nodes with a real kubelet. */
export const ON_KUBERNETES_NODES = "tests/kubernetes-nodes/**/*.test.ts";

/** The files in tests/ that `npm test` runs, by the feature that they stand for. */
const MAIN_FEATURES: Readonly<Record<string, readonly string[]>> = {
  "etcd's API, with leases, watches and users": ["etcdctl", "etcd3"],
  "keys as URLs": ["key-urls"],
  "durability after kill -9": ["kill"],
  "syncs before acknowledgements": ["disk", "member", "server-files", "command-files", "data-directories"].map(
    (name) => `durability/${name}`,
  ),
  "snapshots and restores": ["save-and-restore"],
  "a cluster of three, with TLS": ["join"],
  "two members and a witness": ["witness-command"],
  observers: ["observer"],
  "the client": ["client/data"],
  locks: ["locks"],
  "the quota and compaction": ["space-quota"],
  embedding: ["embedding"],
  compatibility: ["promises"],
  "this list": ["selection"],
};

/** The files in tests/ that .ci/run adds, by their subject. */
const CHIEF_LONG_TESTS: Readonly<Record<string, readonly string[]>> = {
  "power cuts": ["power-cuts/members", "power-cuts/recovery", "power-cuts/storage"],
  "system calls": ["durability/kernel", "durability/backup-worker", "durability/sync-removal.long"],
  faults: ["faults/processes", "faults/network"],
  upgrades: ["upgrades/upgrade", "stored-data", "upgrades/format-conversion", "upgrades/interrupted-swaps"],
  recovery: ["operations/partitioned-rescue", "operations/restore-on-new-machine"],
  Kubernetes: ["kubernetes/failover", "kubernetes/chart"],
  "the manual": ["manual/chief"],
  "the first minutes": ["on-a-terminal", "client/options"],
  "access and limits": [
    "auth",
    "tls",
    "peer-port",
    "limits",
    "teams",
    "cross-origin",
    "secrets-in-variables",
    "insecure-settings",
  ],
  "etcd's vulnerabilities": ["security-advisories/auth", "security-advisories/storage"],
  "the other front ends": ["http", "key-lists", "json-errors-vs-etcd", "grpc-extensions", "tcp-gateway"],
  "the client under faults": [
    "locks",
    "watch",
    "failover",
    "restored-store",
    "plain-data",
    "recipe-errors",
    "team-prefix",
    "closing",
  ].map((name) => `client/${name}`),
  "the process": ["launcher", "systemd-notify", "systemd-journal", "embedded-lifecycle", "test-cluster", "version"],
  "the fuzzer": ["fuzz/run"],
  "what the commands print": ["keys", "plans", "cluster"].map((name) => `transcripts/${name}`),
};

/** The slowest unit tests, which .ci/run runs instead of `npm test`. The names are paths from packages/. */
const CHIEF_UNIT_TESTS: Readonly<Record<string, readonly string[]>> = {
  "S3's protocol": ["host/src/backups/destinations/s3/s3-destination", "host/src/witness/s3-registers"],
  "other implementations": ["server/src/tls/go-compatibility", "rpc/src/interop/grpc-js", "etcd-wal/src/etcd"],
  "corrupt files": ["host/src/offline-tools/restore-snapshot", "member/src/salvage/salvage.property"],
  "large sizes": ["member/src/responses/large-response", "mvcc/src/store/snapshot", "rpc/src/server/attacks"],
};

/** The paths of the files in the lists above. */
export const MAIN_FILES: readonly string[] = pathsOf("tests", MAIN_FEATURES);
export const CHIEF_FILES: readonly string[] = [
  ...pathsOf("tests", CHIEF_LONG_TESTS),
  ...pathsOf("packages", CHIEF_UNIT_TESTS),
];

/**
 * - "main": what `npm test` runs.
 * - "chief": what .ci/run adds.
 * - "rest": what `npm run test:all` adds to both, which includes any file in tests/ that is not listed here.
 * - "site": the site's tests, which need its dependencies. .ci/run and `npm run test:all` run them too.
 * - "platforms": what `npm run test:platforms` runs.
 * - "kubernetes": what `npm run test:kubernetes` runs.
 */
export type Tier = "main" | "chief" | "rest" | "site" | "platforms" | "kubernetes";
/** What `npm run test:all` runs. The other tiers build a release first. */
export const CHECKOUT_TIERS: readonly Tier[] = ["main", "chief", "rest", "site"];
export const TIERS: readonly Tier[] = [...CHECKOUT_TIERS, "platforms", "kubernetes"];

/** Returns paths from the working directory, which is the repository's root. */
export function testFiles(...tiers: readonly Tier[]): string[] {
  const patterns = [UNIT_TESTS, OF_TOOLS_AND_EXAMPLES, WITH_REAL_PROCESSES, "site/**/*.test.ts"];
  return globSync(patterns, { exclude: ["site/node_modules"] }).filter((path) => tiers.includes(tierOf(path)));
}

function tierOf(path: string): Tier {
  if (path.startsWith("site/")) return "site";
  if (matchesGlob(path, ON_PLATFORMS)) return "platforms";
  if (matchesGlob(path, ON_KUBERNETES_NODES)) return "kubernetes";
  if (CHIEF_FILES.includes(path)) return "chief";
  if (!path.startsWith("tests/")) return matchesGlob(path, LONG_TESTS) ? "rest" : "main";
  return MAIN_FILES.includes(path) ? "main" : "rest";
}

function pathsOf(directory: string, list: typeof MAIN_FEATURES): string[] {
  return Object.values(list).flatMap((names) => names.map((name) => `${directory}/${name}.test.ts`));
}

/**
 * Enforces an order on the directories of the larger packages, so that they have no import cycles: a file imports only
 * from its own directory and from those earlier in {@link LAYERS}. Type imports and dynamic imports count too.
 *
 * Tests and their helpers may import anything, and so may the entry points directly in src/.
 */
import { posix } from "node:path";
import { importsOf } from "./imports.ts";
import { type Finding, findingAt, isTestFile, type Repository } from "./repository.ts";

/** The directories in the src/ of each package, lowest layer first. */
export const LAYERS: Readonly<Record<string, readonly string[]>> = {
  host: [
    "system",
    "config",
    "log",
    "storage",
    "data-directory",
    "tls",
    "http",
    "peers",
    "pki",
    "offline-tools",
    "backups",
    "witness",
    "recovery",
  ],
  server: [
    "tracing",
    "profiling",
    "auth",
    "tls",
    "http",
    "metrics",
    "peers",
    "audit",
    "diagnosis",
    "web",
    "pki",
    "kubernetes",
    "bootstrap",
    "join",
    "observer",
    "backups",
    "witness",
    "recovery",
    "process",
  ],
  cli: [
    "memory",
    "command",
    "time",
    "session",
    "connection",
    "key-files",
    "object-decoding",
    "backup",
    "history",
    "desired-state",
    "kubernetes",
    "status",
    "access",
    "membership",
    "local-cluster",
    "certificates",
    "recovery",
    "console",
    "tcp-gateway",
    "ls",
    "space",
    "top",
    "commands",
  ],
};

export function* layers(repository: Repository): Generator<Finding> {
  for (const [packageName, order] of Object.entries(LAYERS)) yield* layersOfPackage(repository, packageName, order);
}

function* layersOfPackage(repository: Repository, packageName: string, order: readonly string[]): Generator<Finding> {
  const root = `packages/${packageName}/src`;
  for (const path of repository.endingIn(".ts")) {
    const directory = directoryBelow(root, path);
    if (directory === null || isTestFile(path)) continue;

    const level = order.indexOf(directory);
    if (level < 0) {
      yield { path, line: 1, advice: `add the directory ${directory} to the order in checks/layers.ts` };
      continue;
    }

    for (const { from, index } of importsOf(repository, path)) {
      const target = posix.join(posix.dirname(path), from);
      const isEntryPoint = posix.dirname(target) === root || `${from}/`.startsWith(`@quorate/${packageName}/`);
      const isAbove = from.startsWith(".") && order.indexOf(directoryBelow(root, target) ?? "") > level;
      if (!isEntryPoint && !isAbove) continue;

      const advice = `${directory} must not import ${from}: move what both need down, or pass it in (order in checks/layers.ts)`;
      yield findingAt(path, repository.text(path) ?? "", index, advice);
    }
  }
}

/** The directory directly below `root` that holds `path`; null if none does. */
function directoryBelow(root: string, path: string): string | null {
  if (!path.startsWith(`${root}/`)) return null;
  const [directory, ...rest] = path.slice(root.length + 1).split("/");
  return rest.length === 0 ? null : directory!;
}

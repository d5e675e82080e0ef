/**
 * Enforces a layer order on the directories of packages/server/src, so that they have no import cycles: a file imports
 * only from its own directory and from those earlier in {@link SERVER_LAYERS}. Type imports and dynamic imports count
 * too.
 *
 * Tests and their helpers may import anything, and so may the entry points directly in src/.
 */
import { posix } from "node:path";
import { importsOf } from "./imports.ts";
import { type Finding, findingAt, isTestFile, type Repository } from "./repository.ts";

const ROOT = "packages/server/src";

/** The directories of the server, lowest layer first. */
export const SERVER_LAYERS: readonly string[] = [
  "system",
  "config",
  "log",
  "tracing",
  "profiling",
  "storage",
  "data-directory",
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
  "offline-tools",
  "backups",
  "witness",
  "recovery",
  "tcp-gateway",
  "process",
];

export function* layers(repository: Repository): Generator<Finding> {
  for (const path of repository.endingIn(".ts")) {
    const directory = directoryOf(path);
    if (directory === null || isTestFile(path)) continue;
    const level = SERVER_LAYERS.indexOf(directory);
    if (level < 0) {
      yield { path, line: 1, advice: `add the directory ${directory} to the order in checks/layers.ts` };
      continue;
    }
    for (const { from, index } of importsOf(repository, path)) {
      const target = posix.join(posix.dirname(path), from);
      const isEntryPoint = posix.dirname(target) === ROOT || /^@quorate\/server(\/|$)/.test(from);
      const isAbove = from.startsWith(".") && SERVER_LAYERS.indexOf(directoryOf(target) ?? "") > level;
      if (!isEntryPoint && !isAbove) continue;
      const advice = `${directory} must not import ${from}: move what both need down, or pass it in (order in checks/layers.ts)`;
      yield findingAt(path, repository.text(path) ?? "", index, advice);
    }
  }
}

/** The directory directly below {@link ROOT} that holds `path`; null if none does. */
function directoryOf(path: string): string | null {
  if (!path.startsWith(`${ROOT}/`)) return null;
  const [directory, ...rest] = path.slice(ROOT.length + 1).split("/");
  return rest.length === 0 ? null : directory!;
}

/**
 * Keeps anyone from fetching `quorate` or `@quorate/*` from a registry, where those names are not ours. No command may
 * give them to a package manager, except as an alias of another package, and no package.json may depend on them, except
 * on a workspace. `npx --no` is no way out, because it still asks the registry for the package's manifest.
 */
import { type Finding, findingAt, type Repository } from "./repository.ts";

const NAME = String.raw`(?:quorate|@quorate/[\w-]+)`;
/** One of the names, alone or with a version or tag. An alias, a file or a URL after the "@" is something else. */
const SPEC = String.raw`${NAME}(?:@(?!URL)[\w^~*<>=.-]+)?(?![\w@/:.-])`;
/** What separates words, in a shell or in an array of arguments. */
const GAP = String.raw`[ "',[\]]+`;
const WORD = String.raw`[\w@/.:=*^~$+{}-]+`;
const INSTALLS = "(?:i|install|add|update|up|upgrade|link|pack|view|info|outdated)";

const PATTERNS: readonly RegExp[] = [
  // The first word after the flags names the package that is run.
  String.raw`\b(?:npx|pnpx|pnx|bunx|(?:npm|pnpm|yarn|bun)${GAP}(?:exec|x|dlx))${GAP}(?:-[\w-]*${GAP})*(?:--package=)?${SPEC}`,
  String.raw`\b(?:npm|pnpm|yarn|bun)${GAP}(?:(?:global|-[\w-]+)${GAP})*${INSTALLS}${GAP}(?:${WORD}${GAP})*?${SPEC}`,
  String.raw`\b(?:npm:|(?:npmjs\.(?:com|org)|unpkg\.com|esm\.sh|jsdelivr\.net)/(?:package/|npm/)?)${NAME}(?![\w-])`,
].map((source) => new RegExp(source, "g"));
/** A dependency by version or tag. */
const DEPENDENCY = new RegExp(String.raw`"(${NAME})": *"([\w^~*<>=. |-]*)"`, "g");

export function* npmNames(repository: Repository): Generator<Finding> {
  const workspaces = new Map<string, string>();
  for (const path of repository.paths.filter(isWorkspaceManifest)) {
    const { name, version } = JSON.parse(repository.text(path)!);
    workspaces.set(name, version);
  }
  for (const path of repository.paths.filter((each) => !each.startsWith("checks/npm-names."))) {
    const text = repository.text(path)!;
    for (const { index } of PATTERNS.flatMap((pattern) => [...text.matchAll(pattern)])) {
      yield findingAt(path, text, index, "this fetches an npm name that is not ours: give a file, a URL or an alias");
    }
    if (!/\.(json|md)$/.test(path)) continue;
    for (const { index, 1: name, 2: version } of text.matchAll(DEPENDENCY)) {
      // npm links a workspace only if its version fits, and otherwise asks the registry.
      const isInWorkspace = isWorkspaceManifest(path) || /^package(-lock)?\.json$/.test(path);
      if (isInWorkspace && workspaces.get(name!) === version) continue;
      yield findingAt(path, text, index, `npm would fetch ${name}, which is no workspace of this version`);
    }
  }
}

function isWorkspaceManifest(path: string): boolean {
  return /^packages\/[^/]+\/package\.json$/.test(path);
}

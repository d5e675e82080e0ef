/**
 * docs/reference/data-directory.md lists every name in a data directory. The source has no list of them, so this test
 * looks for the ways in which it spells a path. In the names that it finds, `*` stands for a variable part.
 */
import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const ROOT = join(import.meta.dirname, "..");
const SERVER_SOURCES = ["packages/{host,lifecycle,member,mvcc,platform,server,wal}/src/**/*.ts"];
/** The modules whose one-word string constants are file names. */
const FILE_SOURCES = [
  "packages/lifecycle/src/{directory,pki}/*.ts",
  "packages/member/src/startup/*.ts",
  "packages/mvcc/src/storage/*.ts",
  "packages/server/src/{data-directory,offline-tools,recovery}/*.ts",
  "packages/host/src/system/directory-lock.ts",
  "packages/wal/src/*.ts",
];
/** Names that the source spells in the same ways, but that are not in a data directory. */
const ELSEWHERE: ReadonlySet<string> = new Set([
  "*.*.partial", // In a backup destination.
  "*.deleting", // In a witness's directory.
  "*.gz", // A rotated log.
  "*.js", // A worker's script.
  "_config", // Keys of the discovery service, like the next three.
  "members",
  "members*",
  "size",
  "memory.stat", // In a cgroup.
  "limits", // In /proc, like the next one.
  "status",
  ...["systemd", "system", "quorate.service"], // The unit's path.
  "quorate-dump-", // In the system's temporary directory.
  "token", // Kubernetes mounts this file for a service account.
]);

function textOf(path: string): string {
  return readFileSync(join(ROOT, path), "utf8");
}

function sourceOf(patterns: string[]): string {
  const paths = globSync(patterns, { cwd: ROOT }).filter((path) => !/\.test\.ts$|\btesting\b/.test(path));
  return paths.map(textOf).join("\n");
}

/** Returns the first group of each match. Fails if there is none, because the pattern is then outdated. */
function found(pattern: RegExp, text: string): string[] {
  const groups = [...text.matchAll(pattern)].map((match) => match[1]!);
  assert.ok(groups.length > 0, `nothing matches ${pattern}`);
  return groups;
}

/** Returns the parts of `paths` that the page does not name. A part that begins with a dot may be a suffix. */
function missingFromPage(paths: readonly string[]): string[] {
  const spans = found(/`([^`]+)`/g, textOf("docs/reference/data-directory.md"));
  const listed = spans.flatMap((span) => span.replaceAll(/<[\w-]+>/g, "").split("/"));
  const names = new Set(paths.flatMap((path) => path.split(/[/\\]/)));
  return [...names].filter((name) => {
    if (!/[a-z]/.test(name) || ELSEWHERE.has(name)) return false;
    const pattern = new RegExp(`^${name.replace(/^\./, "*.").replaceAll(".", "\\.").replaceAll("*", ".*")}$`);
    return !listed.some((each) => pattern.test(each));
  });
}

test("the data directory's page has every name that the source defines", () => {
  const server = sourceOf(SERVER_SOURCES);
  const files = sourceOf(FILE_SOURCES);
  const templates = found(/`(\$\{[^}`\n]*\}[/.](?:[\w./-]|\$\{[^}`\n]*\})+)`/g, server);
  const constants = found(/^(?:export )?const (?:[A-Z_]+ = (?=")|\w*FILES\b)([^;]*);/gm, files);
  const paths = [
    ...templates.map((template) => template.replaceAll(/\$\{[^}]*\}/g, "*")),
    ...found(/\b(?:join|resolve)\([\w.#]*(?:[dD]irectory|scratch), "([\w./-]+)"/g, server),
    ...found(/"([\w.-]+)"/g, constants.join("\n")),
    ...found(/this\.write\("([\w.-]+)"/g, sourceOf(["packages/{host,lifecycle,server}/src/pki/*.ts"])),
  ];
  assert.deepEqual(missingFromPage(paths), []);
});

test("the data directory's page has every name in the recorded directories", () => {
  const files = globSync("*/data/**/{*,.*}.br", { cwd: join(ROOT, "tests/stored-data") });
  const paths = found(/[/\\]data[/\\](.*)\.br$/gm, files.join("\n"));
  assert.deepEqual(missingFromPage(paths.map((path) => path.replaceAll(/[0-9a-f]{16}/g, "*"))), []);
});

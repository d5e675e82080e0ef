/**
 * Checks that everything which docs and comments refer to exists: files (`kv.ts`, `raft/src/codec.ts`), directories
 * (`member/src/consensus`), decisions ("decision 0004"), and in Markdown also relative links and their heading anchors.
 *
 * A path may omit its leading directories and `src/`. Only .ts, .md and .json file names are checked, because other
 * files in the text are mostly etcd's or the reader's.
 *
 * A table whose first column is headed "directory of `server/src`" must have exactly one row for each directory there.
 */
import { posix } from "node:path";
import { type Finding, findingAt, type Repository } from "./repository.ts";

/** Files that docs and comments may name although they are not in the repository. */
const ELSEWHERE: ReadonlySet<string> = new Set([
  "cluster.json", // `quorate cluster up` writes it.
  "control.json", // `quorate cluster up` writes it while it runs.
  "unmerged.json", // A member writes it into its data directory.
  "dismissed.json", // A member writes it into its data directory.
  "rejoin.json", // A member writes it into its data directory.
  "backup-to.json", // A member writes it into its data directory.
  "member/roster.json", // A member writes it into its data directory.
  "roster.json",
  "observer.json", // An observer writes it into its data directory.
  "app.json", // An example file in the manual.
  "sbom.cdx.json", // The build writes it.
]);

// Neither pattern matches inside a longer word, a glob (`*.ts`), a URL (`https://…/x.md`) or a link, which is checked
// separately. A directory name in quotation marks is treated as data.
const FILE = /(?<![\w*/.<>{}$…:-]|\]\()(?:[\w@.-]+\/)*[\w-][\w.-]*\.(?:ts|md|json)\b/g;
const DIRECTORY = /(?<![\w*/.<>{}$…:@"-]|\]\()([\w-]+)(?:\/[\w-]+)+(?![\w-]|[/.][\w*<{-]|\/?[*<{]|\]\()/g;
/** Paths in a data directory, such as `member/wal` and `member/db`, which look like paths in the package `member`. */
const DATA =
  /^member\/(?:aside|conversion|damaged|db|diverged|forgetful|identity|index|lock|mended|mending|merged|owner|snap|superseded|swap|wal)\b/;
const DECISION = /\bdecisions?[ /](\d{4})\b/g;
/** Matches a whole Markdown table that lists the subdirectories of a directory. */
const DIRECTORY_TABLE = /^\| directory of `([^`]+)` \|.*\n(?:\|.*\n)*/gm;
const LINK = /\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]+))?\)/g;

export function* names(repository: Repository): Generator<Finding> {
  const pathIndex = new PathIndex(repository.paths);
  for (const path of repository.paths) {
    const isPage = path.endsWith(".md");
    if (!isPage && !path.endsWith(".ts")) continue;
    const text = isPage ? (repository.text(path) ?? "") : repository.source(path).comments;
    const resolve = (relative: string): string => posix.join(posix.dirname(path), relative);

    for (const { index, 0: name } of text.matchAll(FILE)) {
      const exists = /^\.\.?\//.test(name)
        ? pathIndex.has(resolve(name))
        : pathIndex.isNamed(name) || ELSEWHERE.has(name);
      if (!exists) yield findingAt(path, text, index, `there is no file ${name}: correct the name`);
    }
    for (const { index, 0: name, 1: first = "" } of text.matchAll(DIRECTORY)) {
      if (
        !pathIndex.isTopLevelName(first) ||
        DATA.test(name) ||
        pathIndex.isNamed(name) ||
        pathIndex.isNamed(`${name}/`)
      )
        continue;
      yield findingAt(path, text, index, `there is no directory or file ${name}: correct the name`);
    }
    for (const { index, 1: number } of text.matchAll(DECISION)) {
      if (repository.paths.some((file) => file.startsWith(`docs/internals/decisions/${number}-`))) continue;
      yield findingAt(path, text, index, `docs/internals/decisions has no decision ${number}: correct the number`);
    }
    if (!isPage) continue;
    for (const { index, 0: table, 1: directory = "" } of text.matchAll(DIRECTORY_TABLE)) {
      const listed = (table.match(/^\| `.*? \|/gm) ?? []).flatMap((cell) => cell.match(/(?<=`)[\w-]+(?=`)/g) ?? []);
      const there = pathIndex.directoriesIn(directory);
      for (const name of listed) {
        if (there.has(name)) continue;
        const row = index + table.indexOf(`\`${name}\``);
        yield findingAt(path, text, row, `there is no directory ${name} in ${directory}: correct the name`);
      }
      for (const name of there) {
        if (!listed.includes(name))
          yield findingAt(path, text, index, `add a row for the directory ${name} of ${directory}`);
      }
    }
  }
  yield* links(repository);
}

/** Checks only the links and their anchors. The site's build runs this too. */
export function* links(repository: Repository): Generator<Finding> {
  const pathIndex = new PathIndex(repository.paths);
  for (const path of repository.endingIn(".md")) {
    const text = repository.text(path) ?? "";
    for (const { index, 1: link = "", 2: heading } of text.matchAll(LINK)) {
      const target = link === "" ? path : posix.join(posix.dirname(path), link);
      if (!pathIndex.has(target)) {
        yield findingAt(path, text, index, `there is no ${target}: correct the link`);
      } else if (heading !== undefined && target.endsWith(".md") && !anchorsOf(repository.text(target)).has(heading)) {
        yield findingAt(path, text, index, `${target} has no heading #${heading}: correct the link`);
      }
    }
  }
}

/**
 * An index of the repository's files and directories, by full path and by the shortened paths that docs and comments
 * use.
 */
class PathIndex {
  readonly #paths: Set<string> = new Set();
  readonly #names: Set<string> = new Set();
  readonly #topLevelNames: Set<string> = new Set();

  constructor(files: readonly string[]) {
    for (const file of files) {
      const directories = file.split("/").slice(0, -1);
      this.#add(file);
      for (let depth = directories.length; depth > 0; depth--) {
        const directory = directories.slice(0, depth).join("/");
        this.#paths.add(directory);
        this.#add(`${directory}/`);
      }
      for (const packageName of directories.slice(0, directories[0] === "packages" ? 2 : 1))
        this.#topLevelNames.add(packageName);
    }
  }

  /** Returns true if a file or directory has exactly this path. */
  has(path: string): boolean {
    return this.#paths.has(path);
  }

  /** Returns true if the path of some file or directory ends in `name`. A directory's name ends in a slash. */
  isNamed(name: string): boolean {
    return this.#names.has(name) || this.#names.has(withoutSrc(name));
  }

  /** Returns the names of the subdirectories of `directory`, whose path may omit `packages/`. */
  directoriesIn(directory: string): ReadonlySet<string> {
    const start = this.has(directory) ? `${directory}/` : `packages/${directory}/`;
    const inside = [...this.#paths].filter((path) => path.startsWith(start)).map((path) => path.slice(start.length));
    return new Set(inside.filter((path) => path.includes("/")).map((path) => path.slice(0, path.indexOf("/"))));
  }

  /** Returns true if `name` is a top-level directory of the repository, or a package. */
  isTopLevelName(name: string): boolean {
    return this.#topLevelNames.has(name);
  }

  #add(path: string): void {
    if (this.#paths.has(path)) return;
    this.#paths.add(path);
    for (const written of [path, withoutSrc(path)]) {
      const parts = written.split(/(?<=\/)/);
      for (const start of parts.keys()) this.#names.add(parts.slice(start).join(""));
    }
  }
}

function withoutSrc(path: string): string {
  return path.replace("/src/", "/");
}

/** The anchors that GitHub gives a page's headings. */
function anchorsOf(page = ""): Set<string> {
  const headings = page.match(/(?<=^#+ ).*$/gm) ?? [];
  return new Set(
    headings.map((heading) =>
      heading
        .toLowerCase()
        .replace(/[^\p{L}\p{N}\s_-]/gu, "")
        .replace(/\s/g, "-"),
    ),
  );
}

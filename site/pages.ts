/**
 * Collects the site's pages by following links from the manual's index. A page keeps its path in the repository, so the
 * paths that commands print also lead to it on the site.
 */
import { posix } from "node:path";
import type { Repository } from "../checks/repository.ts";
import { rewrite, titleOf } from "./markdown.ts";

/** The Markdown of each page, by its path in the site. */
export type Pages = ReadonlyMap<string, string>;

export interface Collected {
  readonly pages: Pages;
  /** The images and source files that pages link to: their paths in the repository, by their paths in the site. */
  readonly files: ReadonlyMap<string, string>;
}

const FRONT_PAGE = "site/front-page.md";
const RENAMED: Readonly<Record<string, string>> = { [FRONT_PAGE]: "index.md", "README.md": "overview.md" };
const IMAGE = /\.(svg|png)$/;

/**
 * `sourceUrl` is the address below which the repository's files can be browsed. If it is null, the site gets plain-text
 * copies of the source files that pages link to. Throws if no chain of links leads to a page of the manual.
 */
export function collectPages(repository: Repository, sourceUrl: string | null): Collected {
  const pages = new Map<string, string>();
  const files = new Map<string, string>();
  // The loop below also visits what is added meanwhile.
  const reached = new Set(["docs/README.md", "README.md", FRONT_PAGE]);

  const publish = (target: string): string => {
    if (repository.text(target) === undefined || target.endsWith(".md")) {
      const page = target.endsWith(".md") ? target : posix.join(target, "README.md");
      reached.add(page);
      return sitePathOf(page);
    }
    if (sourceUrl !== null && !IMAGE.test(target)) return `${sourceUrl}/${target}`;
    // Web servers take ".ts" for video, and hide names that start with a dot.
    const copy = IMAGE.test(target) ? target : `source/${target}.txt`.replaceAll("/.", "/_");
    files.set(copy, target);
    return copy;
  };

  for (const path of reached) {
    const relink = (url: string): string =>
      url.replace(/^[^#]*/, (link) => {
        const address = publish(posix.join(posix.dirname(path), link));
        return URL.canParse(address) ? address : posix.relative(posix.dirname(sitePathOf(path)), address);
      });
    pages.set(sitePathOf(path), rewrite(repository.text(path) ?? listingFor(repository, path), relink));
  }

  const unreachable = repository.endingIn(".md").filter((path) => path.startsWith("docs/") && !reached.has(path));
  if (unreachable.length > 0) throw new Error(`no link leads to ${unreachable.join(", ")}: add one to docs/README.md`);
  return { pages, files };
}

function sitePathOf(path: string): string {
  return RENAMED[path] ?? path.replace(/\/README\.md$/, "/index.md");
}

/** Returns a list of a directory's files, in place of the README that the directory lacks. */
function listingFor(repository: Repository, readme: string): string {
  const directory = posix.dirname(readme);
  const paths = repository.paths.filter((path) => path.startsWith(`${directory}/`));
  if (!readme.endsWith("/README.md") || paths.length === 0) throw new Error(`there is no ${readme}: correct the link`);
  const items = paths.sort().map((path) => {
    const name = posix.relative(directory, path);
    return `- [${path.endsWith(".md") ? titleOf(repository.text(path)!) : name}](${name})\n`;
  });
  return `# ${posix.basename(directory).replace(/^./, (first) => first.toUpperCase())}\n\n${items.join("")}`;
}

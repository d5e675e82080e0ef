/**
 * Derives the sidebar and llms.txt from the manual's index. Each heading is a section. The first link in a table's row
 * is an entry, with the row's other links below it. Outside of tables, each link is an entry.
 */
import { posix } from "node:path";
import type { Link, Nodes } from "mdast";
import type { DefaultTheme } from "vitepress";
import { isRelative, nodesOf, parse, textOf, titleOf } from "./markdown.ts";
import type { Pages } from "./pages.ts";

export interface Section {
  readonly title: string;
  readonly entries: Entry[];
}

interface Entry {
  readonly title: string;
  readonly path: string;
  readonly summary?: string;
  readonly below: readonly Entry[];
}

export function sectionsOf(pages: Pages): Section[] {
  const pathOf = (link: Link): string => posix.join("docs", link.url.split("#")[0]!);
  const linksIn = (node: Nodes): Link[] =>
    nodesOf(node)
      .filter((each) => each.type === "link")
      .filter((link) => isRelative(link.url) && pages.has(pathOf(link)));
  const entryOf = (path: string, related: readonly string[] = []): Entry => {
    const isInside = (other: string): boolean =>
      path.endsWith("/index.md") && other.startsWith(`${posix.dirname(path)}/`);
    const below = [...new Set([...related, ...[...pages.keys()].filter(isInside).sort()])];
    return {
      title: titleOf(pages.get(path)!),
      path,
      below: below.filter((other) => other !== path).map((other) => entryOf(other)),
    };
  };

  const sections: Section[] = [];
  for (const block of parse(pages.get("docs/index.md")!).children) {
    const entries = sections.at(-1)?.entries;
    if (block.type === "heading" && block.depth === 2) {
      sections.push({ title: textOf(block), entries: [] });
    } else if (block.type === "table") {
      for (const row of block.children) {
        const [first, ...others] = linksIn(row);
        if (first === undefined) continue;
        const entry = entryOf(pathOf(first), others.map(pathOf));
        entries?.push({ ...entry, title: textOf(first), summary: textOf(row.children[1]) });
      }
    } else {
      entries?.push(...linksIn(block).map((link) => entryOf(pathOf(link))));
    }
  }
  return sections;
}

export function sidebarOf(sections: readonly Section[]): DefaultTheme.SidebarItem[] {
  const itemOf = ({ title, path, below }: Entry): DefaultTheme.SidebarItem => ({
    text: title,
    link: `/${path.replace(/(?<=\/)index\.md$|\.md$/, "")}`,
    ...(below.length > 0 && { collapsed: true, items: below.map(itemOf) }),
  });
  // VitePress expands the section of the current page.
  return sections.map(({ title, entries }) => ({ text: title, collapsed: true, items: entries.map(itemOf) }));
}

/** Returns an index of all pages in the format of llmstxt.org. It links to their Markdown. */
export function llmsText(sections: readonly Section[], pages: Pages, description: string, base: string): string {
  const flat = (entry: Entry): Entry[] => [entry, ...entry.below.flatMap(flat)];
  const listed = new Set(sections.flatMap(({ entries }) => entries.flatMap(flat)).map(({ path }) => path));
  const others = [...pages]
    .filter(([path]) => !listed.has(path) && path !== "index.md")
    .map(([path, markdown]) => ({ title: titleOf(markdown), path, below: [] }));
  const lineOf = ({ title, path, summary }: Entry): string =>
    `- [${title}](${base}${path})${summary ? `: ${summary}` : ""}\n`;
  const lists = [...sections, { title: "Optional", entries: others }].map(
    ({ title, entries }) => `## ${title}\n\n${entries.flatMap(flat).map(lineOf).join("")}`,
  );
  return ["# Quorate\n", `> ${description}\n`, ...lists].join("\n");
}

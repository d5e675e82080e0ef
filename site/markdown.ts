/** Reads and edits GitHub's Markdown. An edit leaves the rest of the text as it was written, and never touches code. */
import type { Nodes, Root } from "mdast";
import { toString as textOf } from "mdast-util-to-string";
import { remark } from "remark";
import remarkGfm from "remark-gfm";

export { textOf };

const parser = remark().use(remarkGfm);

export function parse(markdown: string): Root {
  return parser.parse(markdown);
}

/** Returns `node` and its descendants, in the order in which they end. */
export function nodesOf(node: Nodes): Nodes[] {
  return [...("children" in node ? node.children.flatMap(nodesOf) : []), node];
}

/** Removes the HTML comments, which hold the setup of tests, and passes each relative URL through `relink`. */
export function rewrite(markdown: string, relink: (url: string) => string): string {
  let written = "";
  let offset = 0;
  const replace = (start: number, end: number, text: string): void => {
    written += markdown.slice(offset, start) + text;
    offset = end;
  };
  for (const node of nodesOf(parse(markdown))) {
    if (node.type === "html") {
      const [start, end] = [node.position!.start.offset!, node.position!.end.offset!];
      replace(start, end, markdown.slice(start, end).replaceAll(/<!--.*?-->/gs, ""));
    } else if ("url" in node && isRelative(node.url)) {
      const start = markdown.slice(0, node.position!.end.offset).lastIndexOf(node.url);
      if (start < node.position!.start.offset!) throw new Error(`write the link ${node.url} without escapes`);
      replace(start, start + node.url.length, relink(node.url));
    }
  }
  return written + markdown.slice(offset);
}

/** Returns true if `url` names another file of the repository. */
export function isRelative(url: string): boolean {
  return !/^(\w+:|#|\/)/.test(url);
}

export function titleOf(markdown: string): string {
  return textOf(parse(/^# .*/m.exec(markdown)?.[0] ?? ""));
}

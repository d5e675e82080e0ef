/** Checks the links of the built site as a browser resolves them, including those of the navigation and the API. */
import { globSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { Parser } from "htmlparser2";

/** Stands for the site's host while URLs are resolved. */
const ORIGIN = "https://site.invalid";

interface Document {
  readonly ids: Set<string>;
  readonly references: { readonly url: string; readonly isLoaded: boolean }[];
}

/** Returns a line for each link to a missing file or anchor, and for each resource on another host. */
export function brokenLinksIn(directory: string, base: string): string[] {
  const files = new Set(globSync("**", { cwd: directory }).filter((path) => statSync(join(directory, path)).isFile()));
  const documents = new Map<string, Document>();
  for (const path of files) {
    if (path.endsWith(".html")) documents.set(path, documentOf(readFileSync(join(directory, path), "utf8")));
  }
  const problems: string[] = [];
  for (const [path, { references }] of documents) {
    for (const { url, isLoaded } of references) {
      const { origin, protocol, pathname, hash } = new URL(url, ORIGIN + base + path);
      const target = decodeURIComponent(pathname.replace(/\/$/, "/index.html").slice(base.length));
      if (origin !== ORIGIN) {
        if (isLoaded && protocol !== "data:") problems.push(`${path}: ${url} is loaded from another host`);
      } else if (!pathname.startsWith(base) || !files.has(target)) {
        problems.push(`${path}: there is no ${url}`);
      } else if (hash !== "" && documents.get(target)?.ids.has(decodeURIComponent(hash.slice(1))) === false) {
        problems.push(`${path}: ${target} has no anchor ${hash}`);
      }
    }
  }
  return problems;
}

function documentOf(html: string): Document {
  const document: Document = { ids: new Set(), references: [] };
  new Parser({
    onopentag(name, { id, href, src }) {
      if (id !== undefined) document.ids.add(id);
      const url = href ?? src;
      if (url !== undefined) document.references.push({ url, isLoaded: name !== "a" });
    },
  }).end(html);
  return document;
}

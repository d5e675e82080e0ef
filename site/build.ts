/**
 * `npm run site`: builds the site into dist/ beside this file. With `-- --base /PREFIX/`, it is for that path prefix.
 *
 *   the repository's Markdown ── pages.ts ──────────┐
 *   the client's types ───────── api-reference.ts ──┴─▶ .staged/ ── VitePress ──▶ dist/ ◀── the playground, llms.txt
 */
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, posix } from "node:path";
import { parseArgs } from "node:util";
import { build } from "vitepress";
import { links } from "../checks/path-references.ts";
import { Repository } from "../checks/repository.ts";
import { PUBLICATION } from "../packaging/publication.ts";
import type { Settings } from "./.vitepress/config.ts";
import { API_SECTION, writeApiReference } from "./api-reference.ts";
import { brokenLinksIn } from "./built-links.ts";
import { llmsText, sectionsOf, sidebarOf } from "./navigation.ts";
import { type Collected, collectPages } from "./pages.ts";
import { buildPlayground } from "./playground/build.ts";

const ROOT = join(import.meta.dirname, "..");
const STAGED = join(import.meta.dirname, ".staged");
export const OUTPUT = join(import.meta.dirname, "dist");
/** Only the front page's settings name it, and no link. */
const HERO_IMAGE = "docs/images/playground.png";
const DESCRIPTION = "A strongly consistent, distributed key-value store that implements etcd's API.";

/** `base` starts and ends with a slash. Throws if a link is broken or a page is unreachable. */
export async function buildSite(repository: Repository, base: string): Promise<void> {
  failOn([...links(repository)].map(({ path, line, advice }) => `${path}:${line}: ${advice}`));
  const { pages: manual, files } = collectPages(repository, sourceUrl());
  const sections = [...sectionsOf(manual), API_SECTION];

  for (const directory of [STAGED, OUTPUT]) rmSync(directory, { recursive: true, force: true });
  write(STAGED, { pages: manual, files });
  const pages = new Map([...manual, ...(await writeApiReference(STAGED))]);
  const sidebar = { "/": sidebarOf(sections), "/api/": sidebarOf([API_SECTION])[0]!.items! };
  const settings: Settings = { base, description: DESCRIPTION, sidebar, repository: PUBLICATION.repository };
  writeFileSync(join(STAGED, "settings.json"), JSON.stringify(settings));
  await build(import.meta.dirname);

  write(OUTPUT, { pages, files });
  cpSync(join(ROOT, "packages/console/src/icon.svg"), join(OUTPUT, "icon.svg"));
  cpSync(join(ROOT, HERO_IMAGE), join(OUTPUT, HERO_IMAGE));
  writeFileSync(join(OUTPUT, "llms.txt"), llmsText(sections, pages, DESCRIPTION, base));
  await buildPlayground(join(OUTPUT, "playground"));
  failOn(brokenLinksIn(OUTPUT, base));
}

/** Returns `--base` with a slash at each end. VitePress writes it into URLs as it is, so it must need no escaping. */
export function baseOf(prefix: string): string {
  if (/[^\w./~-]|(^|\/)\.\.?(\/|$)/.test(prefix)) {
    throw new Error(
      `--base is "${prefix}": give a path from the host's root in ASCII letters, digits and -._~, such as /quorate/`,
    );
  }
  return posix.join("/", prefix, "/");
}

function sourceUrl(): string | null {
  if (PUBLICATION.repository === null) return null;
  const commit = execFileSync("git", ["rev-parse", "HEAD"], { cwd: ROOT, encoding: "utf8" }).trim();
  return `${PUBLICATION.repository}/blob/${commit}`;
}

function write(directory: string, { pages, files }: Collected): void {
  for (const [path, markdown] of pages) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), markdown);
  }
  for (const [path, source] of files) cpSync(join(ROOT, source), join(directory, path));
}

function failOn(problems: readonly string[]): void {
  if (problems.length > 0) throw new Error(`the site has broken links:\n${problems.join("\n")}`);
}

if (import.meta.main) {
  const { values } = parseArgs({ options: { base: { type: "string", default: "/" } } });
  await buildSite(Repository.read(ROOT), baseOf(values.base));
  console.log(`The site is in ${OUTPUT}. To view it: npm --prefix site run preview`);
}

import assert from "node:assert/strict";
import { test } from "node:test";
import { Repository } from "../checks/repository.ts";
import { sectionsOf, sidebarOf } from "./navigation.ts";
import { type Collected, collectPages } from "./pages.ts";

function collect(index: string, others: Record<string, string> = {}, sourceUrl: string | null = null): Collected {
  const texts = { "README.md": "", "site/front-page.md": "", "docs/README.md": index, ...others };
  return collectPages(new Repository(new Map(Object.entries(texts))), sourceUrl);
}

test("hidden comments are removed, and code that looks like a comment or a link is kept", () => {
  const code = "`<!-- a -->`\n\n```html\n<!-- b --> [c](d.md)\n```\n";
  const { pages } = collect(`<!--\n\`\`\`console\n$ setup\n\n\`\`\`\n-->\none <!-- two -->three ${code}`);
  assert.equal(pages.get("docs/index.md"), `\none three ${code}`);
});

test("a link to a source file leads to the repository, or to a copy while its address is unknown", () => {
  const [index, others] = ["[../.ci/run](../.ci/run)", { ".ci/run": "" }];
  const copied = collect(index, others);
  assert.equal(copied.pages.get("docs/index.md"), "[../.ci/run](../source/_ci/run.txt)");
  assert.deepEqual([...copied.files], [["source/_ci/run.txt", ".ci/run"]]);
  const linked = collect(index, others, "https://example.org/a/b/blob/1");
  assert.equal(linked.pages.get("docs/index.md"), "[../.ci/run](https://example.org/a/b/blob/1/.ci/run)");
  assert.equal(linked.files.size, 0);
});

test("pages that only link to each other are unreachable", () => {
  const others = { "docs/a.md": "[b](b.md)", "docs/b.md": "[a](a.md)" };
  assert.throws(() => collect("", others), /no link leads to docs\/a.md, docs\/b.md/);
  assert.ok(collect("[a](a.md)", others).pages.has("docs/b.md"));
});

test("the sidebar follows the headings, rows and links of the index, and lists a directory's pages", () => {
  const index =
    "## One\n\n| page | covers |\n| - | - |\n| [First](a.md) | [b](b.md#b) |\n\n## Two\n\nSee [these](more).";
  const { pages } = collect(index, { "docs/a.md": "# A", "docs/b.md": "# B", "docs/more/c.md": "# `C`" });
  const group = (text: string, item: object): object => ({ text, collapsed: true, items: [item] });
  assert.deepEqual(sidebarOf(sectionsOf(pages)), [
    group("One", { ...group("First", { text: "B", link: "/docs/b" }), link: "/docs/a" }),
    group("Two", { ...group("More", { text: "C", link: "/docs/more/c" }), link: "/docs/more/" }),
  ]);
});

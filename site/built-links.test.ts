import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { brokenLinksIn } from "./built-links.ts";

test("missing files and anchors, links outside the prefix and resources on other hosts are reported", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-site-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const urls = ["/p/#a", "index.html", "https://example.org/", "gone.html", "./#b", "/q/index.html"];
  const links = urls.map((url) => `<a href="${url}"></a>`).join("");
  writeFileSync(join(directory, "index.html"), `<h1 id="a"></h1>${links}<img src="//example.org/a.png">`);
  assert.deepEqual(brokenLinksIn(directory, "/p/"), [
    "index.html: there is no gone.html",
    "index.html: index.html has no anchor #b",
    "index.html: there is no /q/index.html",
    "index.html: //example.org/a.png is loaded from another host",
  ]);
});

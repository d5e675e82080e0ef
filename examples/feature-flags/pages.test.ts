import assert from "node:assert/strict";
import { test } from "node:test";
import { offersHtml, pageHtml } from "./pages.ts";

test("a visitor's name is HTML-escaped", () => {
  const page = pageHtml(`<script>alert("&amp;")</script>`, true, offersHtml(true));
  assert.match(page, /shop, &#60;script&#62;alert\(&#34;&#38;amp;&#34;\)&#60;\/script&#62;</);
});

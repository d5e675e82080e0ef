/** Tests in Chromium what web pages from other origins can do to a member. */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { test } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { type Page, withPage } from "./console/browser.ts";
import { ServerProcess } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

/**
 * Runs in a page: writes a key by its URL or, failing that, like a form that ignores the response. Then reads the key.
 */
async function storeAndRead(base: string, name: string): Promise<string> {
  const url = `${base}/kv/${name}`;
  const failed = (): string => "no answer";
  const stored = await fetch(url, { method: "PUT", headers: { "if-none-match": "*" }, body: "x" }).then(
    ({ status, headers }) => `${status}${headers.has("etag") ? " with its ETag" : ""}`,
    failed,
  );
  if (stored === failed()) {
    const body = JSON.stringify({ key: btoa(name), value: "eA==" });
    await fetch(`${base}/v3/kv/put`, { method: "POST", mode: "no-cors", body }).catch(failed);
  }
  return `${stored}, ${await fetch(url).then((answer) => answer.text(), failed)}`;
}

// covers: SA-02
test("only pages of the member and those that --cors names can store and read", {
  skip: without("chromium"),
}, async (t) => {
  const port = await freePort();
  const pages = createServer((_request, response) => response.setHeader("content-type", "text/html").end("a page"));
  await new Promise<void>((resolve) => pages.listen(port, "127.0.0.1", resolve));
  t.after(() => {
    pages.close();
    pages.closeAllConnections();
  });
  const member = await ServerProcess.quorate({ flags: [`--cors=http://127.0.0.1:${port}`] });
  t.after(() => member.dispose());
  const base = `http://${member.endpoint}`;
  await fetch(`${base}/kv/page.html`, { method: "PUT", body: "<!doctype html><p>a value</p>" });

  // The browser treats this host name as a separate server, whose pages are same-origin with it.
  const hostName = "rebound.example";
  const [tunnelled, rebound] = ["app.localhost", hostName].map((name) => `http://${name}:${member.ports.client}`);

  const use = async (page: Page): Promise<void> => {
    page.expectError(/CORS|Failed to load|Content Security Policy|favicon/);
    for (const [name, url, asked, seen, isStored] of [
      ["own", `${base}/version`, base, "201 with its ETag, x", true],
      ["tunnelled", `${tunnelled}/version`, tunnelled, "201 with its ETag, x", true],
      ["rebound", `${rebound}/version`, rebound, "421, This port serves this machine alone, and ", false],
      ["named", `http://127.0.0.1:${port}/`, base, "201 with its ETag, x", true],
      // The same server by a name that makes it another origin.
      ["foreign", `http://localhost:${port}/`, base, "no answer, no answer", false],
      ["value", `${base}/kv/page.html`, base, "no answer, no answer", false],
    ] as const) {
      await page.open(url);
      const call = `(${storeAndRead})(${JSON.stringify(asked)}, ${JSON.stringify(name)})`;
      assert.equal((await page.run<string>(call)).slice(0, seen.length), seen, name);
      assert.equal((await fetch(`${base}/kv/${name}`)).ok, isStored, name);
    }
  };
  await withPage(use, { hostName });
});

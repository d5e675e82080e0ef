/** Tests the console's layout and navigation in a real browser. */
import assert from "node:assert/strict";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { after, before, describe, it, type TestContext } from "node:test";
import { ServerProcess } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { withPage } from "./browser.ts";

/** Starts a reverse proxy that serves a member only under /store/. Resolves with the URL of that path. */
async function belowStore(context: TestContext, memberPort: number): Promise<string> {
  const proxy = createServer((incoming, outgoing) => {
    const { method, url = "", headers } = incoming;
    const path = /^\/store(\/.*)$/.exec(url)?.[1];
    if (path === undefined) {
      outgoing.writeHead(404).end();
      return;
    }
    const passed = request({ port: memberPort, host: "127.0.0.1", method, path, headers }, (answer) => {
      outgoing.writeHead(answer.statusCode!, answer.headers);
      answer.pipe(outgoing);
    });
    passed.on("error", () => outgoing.destroy());
    outgoing.on("close", () => passed.destroy());
    incoming.pipe(passed);
  });
  await new Promise<void>((resolve) => proxy.listen(0, "127.0.0.1", resolve));
  context.after(() => {
    proxy.close();
    proxy.closeAllConnections();
  });
  return `http://localhost:${(proxy.address() as AddressInfo).port}/store/`;
}

describe("the console", { skip: without("chromium") }, () => {
  let member: ServerProcess;
  before(async () => {
    member = await ServerProcess.quorate();
  });
  after(() => member.dispose());

  it("opens at the member's address, and its menu navigates between pages", () =>
    withPage(async (page) => {
      await page.open(`http://${member.endpoint}/`);
      assert.equal(await page.run("location.pathname"), "/ui/");
      await page.click("Leases and locks", "link");
      await page.until(
        "the title follows",
        async () => (await page.run("document.title")) === "Leases and locks · Quorate",
      );
      await page.click("No login needed", "link");
      await page.untilText("Authentication is off");
    }));

  it("works behind a proxy's path prefix, including live updates", async (context) => {
    const url = await belowStore(context, member.ports.client);
    const put = (value: string): Promise<Response> => fetch(`${url}kv/proxied`, { method: "PUT", body: value });
    assert.ok((await put("first value")).ok);
    await withPage(async (page) => {
      await page.open(url);
      assert.equal(await page.run("location.pathname"), "/store/ui/");
      await page.untilText("The cluster is healthy");
      await page.click("Keys", "link");
      await page.untilText(`curl -T FILE ${url}kv/NAME`);
      await page.click("proxied", "link");
      await page.untilText("first value");
      await put("second value");
      await page.untilText("second value");
    });
  });
});

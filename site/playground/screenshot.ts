/** Takes the front page's picture of the playground in Chromium, after a failover. It needs the site's dependencies. */
import { join } from "node:path";
import { withPage } from "../../tests/console/browser.ts";
import { servePlayground } from "./testing/served-playground.ts";

const { url } = await servePlayground();
await withPage(
  async (page) => {
    await page.send("Emulation.setScrollbarsHidden", { hidden: true });
    await page.open(url);
    await page.untilText("Everything is well");
    await page.click("Write a key →", "button");
    await page.untilText("so the write was acknowledged");
    await page.click("Kill the leader →", "button");
    await page.untilText("and accepts writes without");
    await page.screenshot(join(import.meta.dirname, "../../docs/images/playground.png"));
  },
  { width: 1100, height: 800 },
);

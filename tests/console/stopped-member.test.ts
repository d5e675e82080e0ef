/** Tests in a real browser that nothing is shown as current while the member accepts connections but does not answer. */
import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { ServerProcess } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { withPage } from "./browser.ts";
import { JsonApi } from "./json-api.ts";

describe("the console of a member that gets SIGSTOP", { skip: without("chromium") }, () => {
  let member: ServerProcess;
  before(async () => {
    member = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"] });
  });
  after(() => member.dispose());

  async function whileStopped(look: () => Promise<void>): Promise<void> {
    process.kill(member.pid!, "SIGSTOP");
    try {
      await look();
    } finally {
      process.kill(member.pid!, "SIGCONT");
    }
  }

  it("stops calling the cluster healthy, also on a return from another page", () =>
    withPage(async (page) => {
      await page.open(`http://${member.endpoint}/ui/`);
      await page.untilText("The cluster is healthy");
      await whileStopped(async () => {
        await page.untilText("Lost the connection to this member");
        await page.click("Load", "link");
        await page.untilText("Requests per second");
        await page.click("Cluster", "link");
        await page.untilText("the last known state");
        assert.doesNotMatch(await page.text(), /healthy/);
      });
      await page.untilText("The cluster is healthy");
    }));

  it("shows no old figure as the load", () =>
    withPage(async (page) => {
      await page.open(`http://${member.endpoint}/ui/#/load`);
      await page.untilText(/In use\s+\d+ MB/);
      await whileStopped(async () => {
        await page.untilText("The member has not answered for a while");
        await page.untilText(/Reads\s+unknown.*In use\s+unknown/s);
      });
      await page.untilText(/In use\s+\d+ MB/);
    }));

  it("says that a key may be out of date", async () => {
    await new JsonApi(member.endpoint).put("key", "a value");
    await withPage(async (page) => {
      await page.open(`http://${member.endpoint}/ui/#/keys/key`);
      await page.untilText("a value");
      await whileStopped(() => page.untilText("this may be out of date"));
      await page.untilNoText("out of date");
    });
  });
});

/** The page "Leases and locks" in a real browser. */
import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { ServerProcess } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { withPage } from "./browser.ts";
import { type Json, JsonApi } from "./json-api.ts";

describe("the page about leases and locks", { skip: without("chromium") }, () => {
  let member: ServerProcess;
  let api: JsonApi;
  let url: string;
  before(async () => {
    member = await ServerProcess.quorate();
    api = new JsonApi(member.endpoint);
    url = `http://${member.endpoint}/ui/#/leases`;
  });
  after(() => member.dispose());

  /**
   * Simulates a program with a session: a key that identifies it, and one key per requested lock. Returns the lease ID.
   */
  async function program(name: string, locks: Readonly<Record<string, string>>): Promise<string> {
    const { ID } = await api.call<{ ID: string }>("/v3/lease/grant", { TTL: "600" });
    const id = BigInt(ID).toString(16);
    await api.put(`/programs/${name}`, "", ID);
    for (const [lock, value] of Object.entries(locks)) await api.put(`${lock}/${id}`, value, ID);
    return id.padStart(16, "0");
  }

  it("says that nobody holds a lock", () =>
    withPage(async (page) => {
      await page.open(url);
      await page.untilText("Nobody holds a lock or leads an election.");
      await page.untilText("There are no leases.");
    }));

  it("shows a lock's holder and waiters, and can revoke the lock from its holder", () =>
    withPage(async (page) => {
      const first = await program("first", { "/locks/deploy": "" });
      const second = await program("second", { "/locks/deploy": "" });
      await page.open(url);
      await page.untilText("Held by");
      await page.click("/locks/deploy", "link");
      await page.untilText(
        /Has the lock\s+Lease [0-9a-f]+, expires in [\s\S]*\/programs\/first[\s\S]*Waiting\s+1[\s\S]*\/programs\/second/,
      );
      await page.click("Force-release the lock …", "button");
      // The confirmation lists the keys that are deleted with the lease.
      await page.untilText("These 2 keys are deleted for everybody:");
      await page.untilText(`/locks/deploy/${first.replace(/^0+/, "")} /programs/first`);
      await page.click("Revoke the lease", "button");
      await page.untilText(`Lease ${first} is revoked`);
      await page.untilText(/Has the lock\s+Lease [\s\S]*\/programs\/second/);
      await page.untilNoText("Waiting");
      const { leases } = await api.call<{ leases: Json[] }>("/v3/lease/leases");
      assert.deepEqual(
        leases.map(({ ID }) =>
          BigInt(ID as string)
            .toString(16)
            .padStart(16, "0"),
        ),
        [second],
      );
    }));

  it("shows who leads an election", () =>
    withPage(async (page) => {
      await program("candidate", { "jobs/\u202eleader": "<b>worker-1</b>" });
      await page.open(url);
      await page.untilText("<b>worker-1</b>");
      await page.type("Name of a lock or an election", "jobs/\\xe2\\x80\\xaeleader");
      await page.press("Enter");
      await page.untilText(/Election jobs\/\\xe2\\x80\\xaeleader[\s\S]*Leads\s+<b>worker-1<\/b>/);
    }));

  it("warns that ordinary keys under a lock's prefix block all waiters", () =>
    withPage(async (page) => {
      await program("exec", { reports: "db-1, process 7, since 2026-12-24T02:00:00.000Z" });
      await api.put("reports/leader", "17");
      await program("late", { reports: "" });
      await page.open(`${url}/lock/reports`);
      await page.untilText(/Lock reports[\s\S]*reports\/leader has no lease\. Later contenders wait/);
    }));

  it("links from a lease to its keys, and says when the lease is gone", () =>
    withPage(async (page) => {
      const id = await program("short", {});
      await page.open(url);
      await page.type("Lease ID", id);
      await page.press("Enter");
      await page.untilText(`Lease ${id}`);
      await page.untilText("1, deleted when it expires");
      assert.equal(await page.run("document.querySelector('.key-links a').hash"), "#/keys//programs/short");
      await api.call("/v3/lease/revoke", { ID: BigInt(`0x${id}`).toString() });
      await page.untilText("There is no such lease.");
    }));
});

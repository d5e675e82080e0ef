/** Tests in a real browser that an edit is reviewed whole, is never lost, and has its outcome told truly. */
import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { ServerProcess } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { type Page, withPage } from "./browser.ts";
import { interceptOnce, LOSE_REQUEST, LOSE_RESPONSE } from "./interception.ts";
import { JsonApi } from "./json-api.ts";

describe("an edit in the console", { skip: without("chromium") }, () => {
  let member: ServerProcess;
  let api: JsonApi;
  before(async () => {
    member = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"] });
    api = new JsonApi(member.endpoint);
  });
  after(() => member.dispose());

  function openKeys(page: Page, key: string = ""): Promise<void> {
    return page.open(`http://${member.endpoint}/ui/#/keys/${key}`);
  }

  async function review(page: Page, key: string, value: string): Promise<void> {
    await openKeys(page, key);
    await page.click("Edit", "button");
    await page.type("Value", value);
    await page.click("Review changes", "button");
    await page.untilText("What you change");
  }

  async function newKey(page: Page, name: string): Promise<void> {
    await page.click("New key", "button");
    await page.type("Name", name);
    await page.click("Write its value", "button");
  }

  async function isLeased(key: string): Promise<boolean> {
    const { kvs } = await api.call<{ kvs: { lease?: string }[] }>("/v3/kv/range", { key: btoa(key) });
    return kvs[0]!.lease !== undefined;
  }

  it("shows both changes in a line of 3,000 characters", async () => {
    const filler = "lorem ipsum ".repeat(250);
    await api.put("long/line", `first=a ${filler} second=b`);
    await withPage(async (page) => {
      await review(page, "long/line", `first=c ${filler} second=d`);
      const marked = await page.run(`[...document.querySelectorAll(".added mark")].map((each) => each.innerText)`);
      assert.deepEqual(marked, ["c", "d"]);
    });
  });

  it("shows changed bytes that are far apart", async () => {
    const bytes = new Uint8Array(5000);
    await api.put("long/bytes", bytes);
    await withPage(async (page) => {
      await review(page, "long/bytes", Buffer.from(bytes.with(0, 0xaa).with(4999, 0xbb)).toString("hex"));
      assert.match(await page.text(), /aa 00.*00 bb/s);
    });
  });

  it("says that a lease has ended during the review, and offers a new one", async () => {
    const lease = await api.grantLease();
    await api.put("leased/a", "old", lease);
    await withPage(async (page) => {
      await review(page, "leased/a", "new");
      await api.call("/v3/lease/revoke", { ID: lease });
      await page.click("Review changes", "button");
      await page.untilText("The key had a lease. Yours has none, and never expires.");

      await page.type("Time to live", "1h");
      await page.untilNoText("never expires");
      await page.click("Create it again", "button");
      await page.untilText("if nobody renews it");
      assert.deepEqual(await api.list("leased/"), ["leased/a=new"]);
    });
  });

  it("keeps its time to live if somebody else creates the key first", () =>
    withPage(async (page) => {
      await openKeys(page);
      await newKey(page, "second/a");
      await page.type("Value", "mine");
      await page.type("Time to live", "1h");
      await api.put("second/a", "theirs");
      await page.click("Review changes", "button");
      await page.click("Overwrite with mine", "button");
      await page.untilText("History");
      assert.equal(await isLeased("second/a"), true);
    }));

  it("is opened again by a second New key of its name", () =>
    withPage(async (page) => {
      await openKeys(page);
      await newKey(page, "twice/a");
      await page.type("Value", "typed once");
      await newKey(page, "twice/a");
      await page.click("Create", "button");
      await page.untilText("History");
      assert.deepEqual(await api.list("twice/"), ["twice/a=typed once"]);
    }));

  it("is named, and makes the browser ask before a reload, while another key is open", async () => {
    for (const name of ["a", "b"]) await api.put(`left/${name}`, `value of ${name}`);
    await withPage(async (page) => {
      await review(page, "left/a", "unsaved");
      await openKeys(page, "left/b");
      await page.untilText("value of b");
      assert.equal(await page.asksBeforeLeaving(), true);

      await page.untilText("Not saved yet: left/a");
      await page.click("left/a", "link");
      await page.click("Discard", "button");
      assert.equal(await page.asksBeforeLeaving(), false);
    });
  });

  // A browser repeats a request by itself if a reused connection breaks.
  for (const [what, statements] of Object.entries({ lost: LOSE_RESPONSE, repeated: "await send()" })) {
    it(`is found to be saved after a ${what} request`, async () => {
      await api.put(`${what}/a`, "old");
      await withPage(async (page) => {
        await review(page, `${what}/a`, "new");
        await page.run(`void new MutationObserver(() => {
          globalThis.hasBlamed ||= document.body.innerText.includes("Somebody else");
        }).observe(document.body, { childList: true, subtree: true })`);
        await interceptOnce(page, "/v3/kv/txn", 1, statements);
        await page.click("Save", "button");
        await page.untilText("History");
        assert.equal(await page.run("globalThis.hasBlamed"), false);
        assert.deepEqual(await api.list(`${what}/`), [`${what}/a=new`]);
      });
    });
  }

  it("stays, with its outcome unknown, while the store does not show it", async () => {
    await api.put("unsent/a", "old");
    await withPage(async (page) => {
      await review(page, "unsent/a", "new");
      await interceptOnce(page, "/v3/kv/txn", 1, LOSE_REQUEST);
      await page.click("Save", "button");
      await page.untilText("it is unknown whether the change was made");
      await page.click("Save", "button");
      await page.untilText("History");
      assert.deepEqual(await api.list("unsent/"), ["unsent/a=new"]);
    });
  });

  it("is saved while more windows are open than the browser has connections", async () => {
    await api.put("windows/a", "old");
    await withPage(async (page) => {
      await review(page, "windows/a", "new");
      await page.run(
        `void (globalThis.others = Array.from({ length: 6 }, () => open(location.href, "_blank", "popup")))`,
      );
      const allShow = (text: string): Promise<boolean> =>
        page.run(`others.every(({ document }) => document.querySelector(".key-view")?.innerText.includes("${text}"))`);
      await page.until("all windows show the key", () => allShow("old"));

      await page.click("Save", "button");
      await page.untilText("History");
      await page.until("all windows show the change", () => allShow("just changed"));
    });
  });
});

/** Tests the undo after a deletion in a real browser, with concurrent writes and failing requests. */
import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { storedSecret } from "@quorate/kubernetes/decoding/testing/stored-objects";
import { ServerProcess } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { type Page, withPage } from "./browser.ts";
import { interceptOnce, LOSE_REQUEST, LOSE_RESPONSE } from "./interception.ts";
import { JsonApi } from "./json-api.ts";
import { runSuggestedCommand } from "./suggested-command.ts";

describe("the console's undo", { skip: without("chromium", "bash") }, () => {
  let member: ServerProcess;
  let api: JsonApi;
  before(async () => {
    member = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"] });
    api = new JsonApi(member.endpoint);
  });
  after(() => member.dispose());

  function openKeys(page: Page, key: string = ""): Promise<void> {
    return page.open(`http://${member.endpoint}/ui/#/keys/${encodeURIComponent(key)}`);
  }

  async function confirmDeletion(page: Page, prefix: string): Promise<void> {
    await openKeys(page);
    await page.click(prefix, "treeitem");
    await page.click(`Delete all keys below ${prefix}`, "button");
    await page.type(`Type ${prefix} to confirm`, prefix);
    await page.click("Delete", "button");
  }

  async function deleteBelow(page: Page, prefix: string): Promise<void> {
    await confirmDeletion(page, prefix);
    await page.untilText(`under ${prefix}.`);
  }

  async function deleteKey(page: Page, key: string): Promise<void> {
    await openKeys(page, key);
    await page.untilText(`${key} Edit Delete`);
    // The tree has buttons of the same name.
    await page.run("document.querySelector('.key-view .danger').click()");
    await page.click("Delete the key", "button");
    await page.untilText(`Deleted the key ${key}.`);
  }

  it("puts back one key, and none that another deletion has removed", async () => {
    await api.put("single/a", "1");
    await api.put("single/ab", "2");
    await withPage(async (page) => {
      await deleteKey(page, "single/ab");
      await deleteKey(page, "single/a");
      await page.click("Undo", "button");
      await page.untilText("Put back the key single/a.");
      assert.deepEqual(await api.list("single/"), ["single/a=1"]);

      await page.click("Undo", "button");
      await page.untilText("Put back the key single/ab.");
      assert.deepEqual(await api.list("single/"), ["single/a=1", "single/ab=2"]);
    });
  });

  it("puts back what a prefix had, in the order of creation", async () => {
    await api.put("whole/earlier", "deleted before");
    await api.call("/v3/kv/deleterange", { key: btoa("whole/earlier") });
    for (const name of ["c", "", "a/<b>", "b"]) await api.put(`whole/${name}`, name);
    const expected = await api.list("whole/");
    await withPage(async (page) => {
      await deleteBelow(page, "whole/");
      assert.deepEqual(await api.list("whole/"), []);
      await page.click("Undo", "button");
      await page.untilText("Put back 4 keys under whole/.");
      assert.deepEqual(await api.list("whole/"), expected);
    });
  });

  it("names the keys that it leaves alone: those changed since, and those with a lease", async () => {
    for (const name of ["raced", "plain", "rewritten", "redeleted"]) await api.put(`mixed/${name}`, "old");
    await api.put("mixed/lock", "", await api.grantLease());
    await withPage(async (page) => {
      await deleteBelow(page, "mixed/");
      await api.put("mixed/rewritten", "new");
      await api.put("mixed/redeleted", "new");
      await api.call("/v3/kv/deleterange", { key: btoa("mixed/redeleted") });
      await interceptOnce(page, "/v3/kv/txn", 1, `await fetch("../kv/mixed/raced", { method: "PUT", body: "new" })`);

      await page.click("Undo", "button");
      await page.untilText("Put back 1 of 5 keys under mixed/.");
      await page.untilText("somebody has changed them since: mixed/raced mixed/rewritten mixed/redeleted");
      await page.untilText("they had a lease, as locks do: mixed/lock");
      assert.deepEqual(await api.list("mixed/"), ["mixed/rewritten=new", "mixed/raced=new", "mixed/plain=old"]);
    });
  });

  it("does not call a leased key deleted if its owner has written it again", async () => {
    const lease = await api.grantLease();
    await api.put("service/a", "up", lease);
    await withPage(async (page) => {
      await deleteBelow(page, "service/");
      await api.put("service/a", "up", lease);
      await page.click("Undo", "button");
      await page.untilText("somebody has changed them since: service/a");
      assert.doesNotMatch(await page.text(), /Left deleted/);
    });
  });

  describe("with a key that somebody has written and deleted since", () => {
    async function deleteTwice(page: Page, prefix: string): Promise<void> {
      for (const name of ["plain", "redeleted"]) await api.put(prefix + name, "old");
      await deleteBelow(page, prefix);
      await api.put(`${prefix}redeleted`, "new");
      await api.call("/v3/kv/deleterange", { key: btoa(`${prefix}redeleted`) });
    }

    /** Returns statements for `interceptOnce` that compact the whole history. */
    async function compaction(): Promise<string> {
      await api.put("unrelated", "");
      const body = JSON.stringify({ revision: await api.revision(), physical: true });
      return `await fetch("../v3/kv/compaction", { method: "POST", body: ${JSON.stringify(body)} })`;
    }

    it("writes nothing if a compaction hides that", async () => {
      await withPage(async (page) => {
        page.expectError(/status of 404/);
        await deleteTwice(page, "hidden/");
        await interceptOnce(page, "hidden/redeleted?history", 1, await compaction());
        await page.click("Undo", "button");
        await page.untilText("It is unknown whether somebody has changed the key hidden/redeleted since");
        assert.deepEqual(await api.list("hidden/"), []);
      });
    });

    it("leaves it deleted, and finishes, if a compaction comes during the writes", async () => {
      await withPage(async (page) => {
        await deleteTwice(page, "during/");
        await interceptOnce(page, "/v3/kv/txn", 1, await compaction());
        await page.click("Undo", "button");
        await page.untilText("Put back 1 of 2 keys under during/.");
        assert.deepEqual(await api.list("during/"), ["during/plain=old"]);
      });
    });

    it("does not ask the member's own data, which may be stale, if the cluster is unavailable", async () => {
      await withPage(async (page) => {
        await deleteTwice(page, "stale/");
        const noLeader = `return Response.json({ code: 14, message: "etcdserver: no leader" }, { status: 503 })`;
        await interceptOnce(page, "stale/redeleted?history", 1, noLeader);
        await page.click("Undo", "button");
        await page.untilText("Try again");
        assert.deepEqual(await api.list("stale/"), []);

        await page.click("Try again", "button");
        await page.untilText("Put back 1 of 2 keys under stale/.");
      });
    });
  });

  it("says how far it got and what is unknown, and resumes there", async () => {
    for (const name of ["a", "b", "c"]) await api.put(`cut/${name}`, name);
    await withPage(async (page) => {
      await deleteBelow(page, "cut/");
      await interceptOnce(page, "/v3/kv/txn", 2, LOSE_RESPONSE);
      await page.click("Undo", "button");
      await page.untilText("Put back 1 of 3 keys under cut/.");
      await page.untilText("It is unknown whether this key is back. Trying again is safe: cut/b");

      await interceptOnce(page, "/v3/kv/txn", 1, LOSE_REQUEST);
      await page.click("Try again", "button");
      await page.untilText("Put back 2 of 3 keys under cut/.");
      await page.untilText("Trying again is safe: cut/c");

      await page.click("Try again", "button");
      await page.untilText("Put back 3 keys under cut/.");
      assert.doesNotMatch(await page.text(), /unknown|changed them/);
      assert.deepEqual(await api.list("cut/"), ["cut/a=a", "cut/b=b", "cut/c=c"]);
    });
  });

  it("resumes after the user has followed its error's link", async () => {
    for (const name of ["a", "b"]) await api.put(`away/${name}`, name);
    await withPage(async (page) => {
      await deleteBelow(page, "away/");
      await interceptOnce(page, "/v3/kv/txn", 2, LOSE_REQUEST);
      await page.click("Undo", "button");
      await page.click("View the cluster status", "link");
      await page.untilText("The cluster is healthy");
      assert.equal(await page.asksBeforeLeaving(), true);

      await page.click("Keys", "link");
      await page.click("Try again", "button");
      await page.untilText("Put back 2 keys under away/.");
      assert.deepEqual(await api.list("away/"), ["away/a=a", "away/b=b"]);
      assert.equal(await page.asksBeforeLeaving(), false);
    });
  });

  it("keeps offering every deletion until it is dismissed", async () => {
    const keys = ["a", "b", "c", "d"].map((name) => `several/${name}`);
    for (const key of keys) await api.put(key, "");
    await withPage(async (page) => {
      for (const key of keys) await deleteKey(page, key);
      await page.click("Show earlier deletions (1)", "button");
      await page.untilText("Deleted the key several/a. Undo");
    });
  });

  it("is offered for a key whose deletion got no response", async () => {
    await api.put("unanswered/a", "1");
    await withPage(async (page) => {
      await openKeys(page);
      await interceptOnce(page, "/v3/kv/txn", 1, LOSE_RESPONSE);
      await deleteKey(page, "unanswered/a");
      await page.click("Undo", "button");
      await page.untilText("Put back the key unanswered/a.");
    });
  });

  it("undoes a deletion of 200 keys", async () => {
    await api.putMany("limit/", 200);
    await withPage(async (page) => {
      await deleteBelow(page, "limit/");
      await page.click("Undo", "button");
      await page.untilText("Put back 200 keys under limit/.");
      assert.equal((await api.list("limit/")).length, 200);
    });
  });

  it("shows a working command for a deletion in several batches", async () => {
    await api.putMany("many/", 1001);
    const revision = await api.revision();
    await withPage(async (page) => {
      await deleteBelow(page, "many/");
      await page.untilText(`quorate undelete many/ --revision ${revision + 1}-${revision + 2}`);
      assert.doesNotMatch(await page.text(), /Undo/);
      await runSuggestedCommand(page, "--yes");
      assert.equal((await api.list("many/")).length, 1001);
    });
  });

  it("reports the part of a deletion that was done when the user stopped it", async () => {
    await api.putMany("stopped/", 1001);
    await withPage(async (page) => {
      await openKeys(page);
      const cancel = `document.querySelector("dialog [aria-label=Close]").click();
        while (document.querySelector("dialog") !== null) await new Promise(requestAnimationFrame);`;
      await interceptOnce(page, "/v3/kv/deleterange", 1, cancel);
      await deleteBelow(page, "stopped/");
      await page.untilText("Deleted 1,000 keys under stopped/.");
      await page.untilText(`quorate undelete stopped/ --revision ${await api.revision()} `);
      assert.equal((await api.list("stopped/")).length, 1);
    });
  });

  it("shows a working command if the outcome of the deletion is unknown", async () => {
    await api.put("doubt/a", "1");
    await withPage(async (page) => {
      await openKeys(page);
      await interceptOnce(page, "/v3/kv/deleterange", 1, LOSE_RESPONSE);
      await deleteBelow(page, "doubt/");
      await page.click("Cancel", "button");
      await page.untilText("A request got no response, and may have deleted keys");
      await runSuggestedCommand(page, "--yes");
      assert.deepEqual(await api.list("doubt/"), ["doubt/a=1"]);
    });
  });

  it("leaves Kubernetes' objects to quorate undelete, but not other programs' keys", async () => {
    await api.put("/registry/config", '{"apiVersion":2}');
    await withPage(async (page) => {
      await deleteKey(page, "/registry/config");
      await page.click("Undo", "button");
      await page.untilText("Put back the key /registry/config.");

      await api.put("/registry/secrets/shop/db", storedSecret("hunter2"));
      await deleteBelow(page, "/");
      await page.click("Undo", "button");
      await page.untilText("The key /registry/secrets/shop/db holds a Kubernetes object");
      assert.deepEqual(await api.list("/"), []);
      await runSuggestedCommand(page, "--yes");
      assert.equal((await api.list("/")).length, 2);
    });
  });

  it("says that a compaction has removed the values", async () => {
    await api.put("compacted/a", "1");
    await withPage(async (page) => {
      page.expectError(/status of 400/);
      await deleteBelow(page, "compacted/");
      const revision = await api.revision();
      await api.call("/v3/kv/compaction", { revision });
      await page.click("Undo", "button");
      await page.untilText("A compaction has removed the deleted values");
      await page.untilText(`quorate undelete compacted/ --revision ${revision}`);
      assert.deepEqual(await api.list("compacted/"), []);
    });
  });

  it("says that the user may no longer write, and that nothing is in doubt", async () => {
    await api.put("mine/a", "1");
    const token = await api.enableAuthentication("mine/");
    await withPage(async (page) => {
      page.expectError(/status of 40[013]/);
      await openKeys(page, "mine/a");
      await page.type("User", "ann");
      await page.type("Password", "secret");
      await page.press("Enter");
      await deleteKey(page, "mine/a");

      const perm = { permType: "READ", key: btoa("mine/"), range_end: btoa("mine0") };
      await api.call("/v3/auth/role/grant", { name: "ann", perm }, token);
      await page.click("Undo", "button");
      await page.untilText("Did not put back the key mine/a.");
      await page.untilText("User ann may not put back the key mine/a.");
      await page.untilText("--user=ann");
      assert.deepEqual(await api.list("mine/", token), []);
    });
  });
});

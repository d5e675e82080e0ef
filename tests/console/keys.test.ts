/** Tests the console's "Keys" page in a real browser, while other clients change the same keys. */
import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { storedSecret, withAesCbc } from "@quorate/kubernetes/decoding/testing/stored-objects";
import { ServerProcess } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { type Page, withPage } from "./browser.ts";
import { interceptOnce } from "./interception.ts";

describe("the console's page of keys", { skip: without("chromium") }, () => {
  let member: ServerProcess;
  before(async () => {
    member = await ServerProcess.quorate();
  });
  after(() => member.dispose());

  async function put(path: string, value: string | Uint8Array): Promise<void> {
    const { ok } = await fetch(`http://${member.endpoint}/kv/${path}`, { method: "PUT", body: value });
    assert.ok(ok, path);
  }

  async function stored(path: string): Promise<string> {
    return (await fetch(`http://${member.endpoint}/kv/${path}`)).text();
  }

  async function call<Answer>(path: string, request: object): Promise<Answer> {
    const response = await fetch(`http://${member.endpoint}/v3/${path}`, {
      method: "POST",
      body: JSON.stringify(request),
    });
    assert.ok(response.ok, path);
    return (await response.json()) as Answer;
  }

  function openKeys(page: Page, key: string = ""): Promise<void> {
    return page.open(`http://${member.endpoint}/ui/#/keys/${encodeURIComponent(key)}`);
  }

  it("navigates the tree to a key with any name, and shows its value as text", async () => {
    await put("tree", "a key that is also a folder");
    await put("tree/a%2F%2Fb", "two slashes");
    await put("tree/%FF%00", '{"id":12345678901234567890}');
    await put("tree/%3Cimg%20src=x%20onerror=alert(1)%3E", "<b>bold</b>");
    await withPage(async (page) => {
      await openKeys(page);
      await page.click("tree/", "treeitem");
      await page.click("a/", "treeitem");
      await page.click("b", "link");
      await page.untilText("two slashes");
      await page.click("\\xff\\x00", "link");
      await page.untilText('"id": 12345678901234567890');
      await page.click("<img src=x", "link");
      await page.untilText("<b>bold</b>");
    });
  });

  it("finds keys by a part of their names, by keyboard alone", async () => {
    await put("find/one", "1");
    await put("find/other", "2");
    await put("deep/in/find/o", "3");
    await withPage(async (page) => {
      await openKeys(page);
      await page.untilText("find/");
      await page.press("/");
      await page.type(null, "find");
      // In this field "/" is an ordinary character, not a shortcut.
      await page.press("/");
      await page.type(null, "o");
      await page.untilText("deep/in/find/o");
      await page.press("ArrowDown");
      await page.press("ArrowDown");
      await page.press("Enter");
      await page.until("the second one is open", async () =>
        (await page.run<string>("location.hash")).endsWith("find/other"),
      );
    });
  });

  it("shows every change of an object before it is saved or restored, even one of its managed fields", async () => {
    const metadataBy = (manager: string) => ({ name: "a", managedFields: [{ manager }] });
    const objectBy = (manager: string) =>
      JSON.stringify({ apiVersion: "v1", kind: "A", metadata: metadataBy(manager) });
    await put("managed/object", objectBy("first"));
    await withPage(async (page) => {
      await openKeys(page, "managed/object");
      await page.click("Edit", "button");
      await page.type("Value", objectBy("second"));
      await page.click("Review changes", "button");
      await page.untilText(/What you change.*first.*second/s);
      await page.click("Save", "button");

      await page.click("History", "tab");
      await page.click("Restore", "button");
      await page.untilText(/What you change.*manager: second.*manager: first/s);
      await page.click("Discard", "button");
    });
  });

  it("saves a change after a review, and loses nothing on a concurrent change", async () => {
    await put("edit/text", "one\ntwo\n");
    await withPage(async (page) => {
      await openKeys(page, "edit/text");
      await page.click("Edit", "button");
      await page.type("Value", "one\ntwo\nmine\n");
      await put("edit/text", "one\ntheirs\n");
      await page.untilText("Somebody else has changed this key");
      await page.click("Review changes", "button");
      await page.untilText("What the other change did");
      assert.equal(await stored("edit/text"), "one\ntheirs\n");
      await page.click("Overwrite with mine", "button");
      await page.untilText("History");
      assert.equal(await stored("edit/text"), "one\ntwo\nmine\n");
    });
  });

  it("keeps the keyboard's focus where the next step is", async () => {
    await put("edit/keyboard", "old");
    await withPage(async (page) => {
      await openKeys(page, "edit/keyboard");
      await page.click("Edit", "button");
      await page.until("the value has the focus", () => page.run("document.activeElement.matches('textarea')"));
      await page.type(null, "new ");
      await page.press("Control+Enter");
      await page.until("Save has the focus", () => page.run("document.activeElement.innerText === 'Save'"));
      await page.press("Enter");
      await page.until("Edit has the focus", () => page.run("document.activeElement.innerText === 'Edit'"));
      assert.match(await stored("edit/keyboard"), /new/);
    });
  });

  it("gives the focus to a dialog as soon as the dialog is rendered", () =>
    withPage(async (page) => {
      await openKeys(page);
      await page.untilText("New key");
      const hasFocus = await page.run(`new Promise((resolve) => {
        new MutationObserver(() => {
          const dialog = document.querySelector("dialog");
          if (dialog !== null) resolve(dialog.open && dialog.contains(document.activeElement));
        }).observe(document.body, { childList: true, subtree: true });
        [...document.querySelectorAll("button")].find((button) => button.innerText === "New key").click();
      })`);
      assert.equal(hasFocus, true);
    }));

  it("creates a key that expires", () =>
    withPage(async (page) => {
      await openKeys(page);
      await page.click("New key", "button");
      await page.type("Name", "new/short lived");
      await page.click("Write its value", "button");
      await page.type("Value", "x");
      await page.type("Time to live", "1h");
      await page.click("Create", "button");
      await page.untilText("if nobody renews it");
      assert.equal(await stored("new/short%20lived"), "x");
    }));

  it("shows a key's versions side by side, and restores one after a review", async () => {
    await put("old/key", "first");
    await put("old/key", "second");
    await withPage(async (page) => {
      await openKeys(page, "old/key");
      await page.click("History", "tab");
      await page.untilText("first");
      await page.click("Restore", "button");
      await page.untilText(/What you change.*Restored from revision.*second.*first/s);
      assert.equal(await stored("old/key"), "second");
      await page.click("Discard", "button");
      await page.click("Restore", "button");
      await page.click("Restore revision", "button");
      await page.untilText("History");
      assert.equal(await stored("old/key"), "first");
    });
  });

  it("restores over a concurrent change only after another review", async () => {
    await put("old/raced", "first");
    await put("old/raced", "second");
    await withPage(async (page) => {
      await openKeys(page, "old/raced");
      await page.click("History", "tab");
      await page.click("Restore", "button");
      await page.untilText("Restored from revision");
      await interceptOnce(page, "/v3/kv/txn", 1, `await fetch("../kv/old/raced", { method: "PUT", body: "theirs" })`);
      await page.click("Restore revision", "button");
      await page.untilText("Somebody else has changed this key");
      await page.click("Review changes", "button");
      await page.untilText(/What the other change did.*second.*theirs/s);
      assert.equal(await stored("old/raced"), "theirs");
      await page.click("Overwrite with mine", "button");
      await page.untilText("History");
      assert.equal(await stored("old/raced"), "first");
    });
  });

  it("restores the exact bytes of any version", async () => {
    const values = ["", "a\r\nb\r\n", "a\r\nb\n", "\ufeffmarked", Uint8Array.of(0xff, 0), "long\n".repeat(60_000)];
    await withPage(async (page) => {
      for (const [index, value] of values.entries()) {
        await put(`exact/${index}`, value);
        await put(`exact/${index}`, "newer");
        await openKeys(page, `exact/${index}`);
        await page.untilText(`exact/${index}`);
        await page.click("History", "tab");
        await page.click("Restore", "button");
        await page.click("Restore revision", "button");
        await page.untilText("History");
        const response = await fetch(`http://${member.endpoint}/kv/exact/${index}`);
        assert.deepEqual(Buffer.from(await response.arrayBuffer()), Buffer.from(value));
      }
    });
  });

  it("warns before it restores a leased key as a permanent one", async () => {
    const { ID } = await call<{ ID: string }>("lease/grant", { TTL: 3600 });
    await call("kv/put", { key: btoa("old/leased"), value: btoa("alive"), lease: ID });
    await call("lease/revoke", { ID });
    await withPage(async (page) => {
      await openKeys(page, "old/leased");
      await page.click("Restore", "button");
      await page.untilText("That version had a lease. The restored key has none, and never expires.");
    });
  });

  it("shows Kubernetes' objects and who changed which field, and a Secret's data only when asked", async () => {
    await put("k8s/plain", '{"a":1}');
    await put("k8s/secret", storedSecret("hunter2"));
    await put("k8s/secret", storedSecret("hunter3", "rotator"));
    await put("k8s/encrypted", withAesCbc("key1", Buffer.alloc(32), storedSecret("hunter2")));
    await withPage(async (page) => {
      const assertHidden = async (): Promise<void> =>
        assert.doesNotMatch(await page.run<string>("document.body.innerHTML"), /hunter|aHVudGVy|>Bytes</);
      await openKeys(page, "k8s/plain");
      await page.untilText('"a": 1');
      assert.doesNotMatch(
        await page.run<string>("performance.getEntries().map(({ name }) => name).join()"),
        /kubernetes/,
      );
      await page.click("secret", "link");
      await page.untilText("Secret db in namespace shop (v1)");
      await page.untilText("password: (hidden)");
      assert.doesNotMatch(await page.text(), /managedFields/);
      await page.click("With managed fields", "button");
      await page.untilText("manager: rotator");
      await assertHidden();
      await page.click("Show the data", "button");
      await page.untilText(`password: ${btoa("hunter3")}`);
      await page.click("History", "tab");
      await page.untilText(/data.password\s+"\(hidden\)"\s+"\(hidden, changed\)"\s+rotator/);
      await assertHidden();
      await page.click("Show the data", "button");
      await page.untilText(btoa("hunter2"));
      await page.click("Restore", "button");
      await page.untilText(/What you change.*hidden, changed/s);
      await assertHidden();
      await page.click("Discard", "button");
      await page.click("encrypted", "link");
      await page.untilText('the API server encrypted it with the key "key1" of the provider aescbc');
    });
  });

  describe("a restore that needs Kubernetes' decoder", () => {
    const DECODER = "*/kubernetes.js";

    /** Stores two versions of a Secret, and opens the review for restoring the first. */
    async function openReview(page: Page, key: string): Promise<void> {
      await put(key, storedSecret("hunter2"));
      await put(key, storedSecret("hunter3"));
      await openKeys(page, key);
      await page.click("History", "tab");
      await page.click("Restore", "button");
      await page.untilText("What you change");
    }

    async function assertCannotRestore(page: Page): Promise<void> {
      assert.equal(await page.run("document.querySelector('.edit-key .primary').disabled"), true);

      // The shortcut submits the form without its button.
      await interceptOnce(page, "/v3/kv/txn", 1, "globalThis.hasWritten = true");
      await page.run("document.querySelector('.edit-key .quiet.push').focus()");
      await page.run(`document.activeElement.dispatchEvent(
        new KeyboardEvent("keydown", { key: "Enter", ctrlKey: true, bubbles: true }))`);
      assert.equal(await page.run("globalThis.hasWritten === true"), false);
    }

    it("waits until the review shows the change", async () => {
      await withPage(async (page) => {
        await page.send("Fetch.enable", { patterns: [{ urlPattern: DECODER }] });
        await openReview(page, "decoder/slow");
        await assertCannotRestore(page);

        await page.send("Fetch.disable");
        await page.untilText(/What you change.*hidden, changed/s);
        await page.click("Restore revision", "button");
        await page.until("the value is back", async () => (await stored("decoder/slow")).includes("hunter2"));
      });
    });

    it("is refused if the decoder cannot be loaded", async () => {
      await withPage(async (page) => {
        page.expectError(/kubernetes\.js/);
        await page.send("Network.enable");
        await page.send("Network.setBlockedURLs", { urls: [DECODER] });
        await openReview(page, "decoder/missing");
        await page.untilText(/What you change\s+The decoder for Kubernetes' objects could not be loaded/i);
        await assertCannotRestore(page);
      });
    });
  });

  it("says when and from where a deleted key was changed, in the browser's time zone, and brings it back", async () => {
    await put("lost/key", "precious");
    await call("kv/deleterange", { key: btoa("lost/key") });
    const { time } = JSON.parse(await stored("lost/key?history&limit=1")) as { time: string };
    const inIndia = new Date(Date.parse(time) + 5.5 * 3_600_000).toISOString().slice(0, 19).replace("T", " ");
    await withPage(async (page) => {
      await page.send("Emulation.setTimezoneOverride", { timezoneId: "Asia/Kolkata" });
      await openKeys(page);
      await page.type("Find keys", "lost/key");
      await page.click("its history", "treeitem");
      await page.untilText(inIndia);
      await page.untilText("not logged in delete from 127.0.0.1");
      await page.click("Restore", "button");
      await page.untilText(/No such key.*precious/s);
      await page.click("Restore revision", "button");
      await page.until("the value is back", async () => (await stored("lost/key")) === "precious");
    });
  });

  it("shows the tree, values and search at a past revision, read-only, and links back to the present", async () => {
    await put("then/stays", "old value");
    await put("then/deep/vanished", "was here");
    await put("then/stays", "new value");
    await call("kv/deleterange", { key: btoa("then/deep/vanished") });
    await withPage(async (page) => {
      await openKeys(page, "then/stays");
      await page.click("History", "tab");
      const { revision } = JSON.parse(await stored("then/stays?history&limit=1")) as { revision: number };
      await page.click(`All keys as they were at revision ${revision}`, "link");
      await page.click(`Revision ${revision - 1}`, "link");
      await page.untilText(`revision ${revision - 1}. Read-only`);
      await page.untilText("old value");
      assert.equal(await page.run("location.hash"), `#/keys@${revision - 1}/then/stays`);
      await page.type("Find keys", "vanish");
      await page.click("then/deep/vanished", "link");
      await page.untilText("was here");
      await page.untilText("Since then deleted");
      await page.click("History", "tab");
      await page.untilText("all keys just before");
      await page.type("Find keys", "");
      await page.untilText("tree/");
      const buttons = await page.run<string>(
        "[...document.querySelectorAll('button')].map((b) => b.textContent).join()",
      );
      assert.doesNotMatch(buttons, /New|Edit|Delete|Restore|Create/);
      await page.click("Back to now", "link");
      await page.untilText("There is no key of this name");
      await page.untilNoText("Read-only");
    });
  });

  it("jumps to a point in time, or says where the retained history starts", async () => {
    await put("timed", "early");
    const { time } = JSON.parse(await stored("timed?history")) as { time: string };
    await withPage(async (page) => {
      await page.send("Emulation.setTimezoneOverride", { timezoneId: "Asia/Kolkata" });
      await openKeys(page, "timed");
      await page.click("Go back in time", "button");
      await page.untilText("History is kept since");
      await page.run(`(field => {
        field.value = "2001-02-03T09:35:06";
        field.dispatchEvent(new Event("input"));
      })(document.querySelector("dialog input"))`);
      await page.click("Show them", "button");
      await page.untilText("No change is known to be older than 2001-02-03 09:35:06. History is kept since");
      assert.equal(await page.run("location.hash"), "#/keys@2001-02-03T04:05:06Z/timed");
      const openAt = (moment: string) => page.open(`http://${member.endpoint}/ui/#/keys@${moment}/timed`);
      await openAt("2999-01-01T00:00:00Z");
      await page.untilText("is yet to come");
      await put("timed", "late");
      const justAfter = new Date(Date.parse(time) + 1).toISOString();
      await openAt(justAfter);
      await page.untilText("Read-only");
      await page.untilText("early");
      await page.click("Back to now", "link");
      await page.untilText("Text, 4 B");
      const { revision } = JSON.parse(await stored("timed?history&limit=1")) as { revision: number };
      await call("kv/compaction", { revision });
      await openAt(justAfter);
      await page.untilText(new RegExp(`a compaction has removed it. History is kept since .*revision ${revision}`));
      await page.click("Show the oldest keys", "link");
      await page.untilText(`revision ${revision}. Read-only`);
    });
  });

  it("highlights concurrent changes by other clients", async () => {
    await put("live/a", "1");
    await put("live/b", "1");
    await withPage(async (page) => {
      await openKeys(page, "live/a");
      await page.untilText("Text, 1 B");
      await page.until("the tree shows b", async () => /^b$/m.test(await page.text()));
      await put("live/a", "22");
      await put("live/c", "1");
      await page.untilText("Text, 2 B");
      await page.untilText(/^c\s+new$/m);
    });
  });

  it("deletes all keys below a prefix once the user has typed it", async () => {
    for (const name of ["a", "b", "c"]) await put(`gone/${name}`, "x");
    await put("gone", "stays");
    await withPage(async (page) => {
      await openKeys(page);
      await page.click("gone/", "treeitem");
      await page.click("Delete all keys below gone/", "button");
      await page.untilText("gone/b");
      assert.equal(await page.run("document.querySelector('dialog .danger').disabled"), true);
      await page.type("Type gone/ to confirm", "gone/");
      await page.click("Delete 3 keys", "button");
      await page.untilNoText("Type gone/");
      const { count } = await call<{ count: string }>("kv/range", { key: btoa("gone"), range_end: btoa("gonf") });
      assert.equal(count, "1");
    });
  });

  it("takes a collapsed prefix out of the tree when its last key is deleted", async () => {
    await put("collapsed/a", "x");
    await put("collapsed-sibling", "x");
    await withPage(async (page) => {
      await openKeys(page);
      await page.untilText("collapsed/");
      // The page has read the visible rows again once it shows this key.
      await put("collapsed-later", "x");
      await page.untilText(/^collapsed-later$/m);
      await page.untilNoText(/^new$/m);
      await call("kv/deleterange", { key: btoa("collapsed/a") });
      await page.untilNoText("collapsed/");
    });
  });

  it("says what a user may not read, and links to what the user may read", async () => {
    await put("mine/a", "1");
    await put("theirs/a", "1");
    await call("auth/role/add", { name: "mine" });
    const perm = { permType: "READ", key: btoa("mine/"), range_end: btoa("mine0") };
    await call("auth/role/grant", { name: "mine", perm });
    for (const [name, role] of [
      ["root", "root"],
      ["ann", "mine"],
    ]) {
      await call("auth/user/add", { name, password: "secret" });
      await call("auth/user/grant", { user: name, role });
    }
    await call("auth/enable", {});
    await withPage(async (page) => {
      page.expectError(/status of 40[013]/);
      await openKeys(page);
      await page.type("User", "ann");
      await page.type("Password", "secret");
      await page.press("Enter");
      await page.untilText("User ann may not list all keys");
      await page.click("mine/…", "button");
      await page.click("mine/a", "link");
      await page.untilText("Text, 1 B");
      await page.click("History", "tab");
      await page.untilText("hidden from you");
      await page.click("All keys as they were", "link");
      await page.untilText("Since then unchanged");
      await openKeys(page, "theirs/a");
      await page.untilText("User ann may not read the key theirs/a");
    });
  });
});

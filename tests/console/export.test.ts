/** Tests the console's export in a real browser, against `quorate export` and `quorate import`. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { CTL_TIMEOUTS, runQuorate, ServerProcess } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { type Page, withPage } from "./browser.ts";
import { interceptOnce } from "./interception.ts";
import { JsonApi } from "./json-api.ts";
import { runSuggestedCommand } from "./suggested-command.ts";

describe("the console's export", { skip: without("chromium", "bash") }, () => {
  let member: ServerProcess;
  let api: JsonApi;
  /** Where the current page saves its downloads. */
  let directory: string;
  before(async () => {
    member = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"] });
    api = new JsonApi(member.endpoint);
  });
  after(() => member.dispose());

  async function quorate(name: string, ...args: readonly string[]): Promise<string> {
    const { code, stdout, stderr } = await runQuorate([
      name,
      `--endpoints=${member.endpoint}`,
      ...CTL_TIMEOUTS,
      ...args,
    ]);
    assert.equal(code, 0, stderr);
    return stdout;
  }

  async function openKeys(page: Page, route: string = "keys"): Promise<void> {
    directory = mkdtempSync(join(member.directory, "downloads-"));
    await page.saveDownloadsIn(directory);
    await page.open(`http://${member.endpoint}/ui/#/${route}`);
  }

  function withKeysPage(use: (page: Page) => Promise<void>, route?: string): Promise<void> {
    return withPage(async (page) => {
      await openKeys(page, route);
      await use(page);
    });
  }

  async function openDialog(page: Page, prefix: string): Promise<void> {
    await page.click("Export", "button");
    await page.type("Prefix", prefix);
  }

  async function chooseFormat(page: Page, format: string): Promise<void> {
    await page.run(`(field => {
      field.value = "${format}";
      field.dispatchEvent(new Event("change"));
    })(document.querySelector("dialog select"))`);
  }

  async function download(page: Page, name: string): Promise<string> {
    await page.click("Download", "button");
    await page.until(`${name} is saved`, async () => existsSync(join(directory, name)));
    return readFileSync(join(directory, name), "utf8");
  }

  it("downloads what quorate export prints, without leased keys, and quorate import reads it", async () => {
    await api.put("app/", "the prefix itself");
    await api.put("app/empty", "");
    await api.put("app/motd", "two\nlines ☃\n");
    await api.put("app/version", "1.10");
    await api.put(Buffer.from("app/\xff", "latin1"), Uint8Array.of(0xff, 0));
    await api.put("app/session", "alive", await api.grantLease());
    await api.put("apple", "outside");
    await withKeysPage(async (page) => {
      await page.click("app/", "treeitem");
      await page.click("Export all keys below app/", "button");
      await page.untilText("Export keys");
      assert.doesNotMatch(
        await page.run<string>("performance.getEntries().map(({ name }) => name).join()"),
        /export-file/,
      );

      const file = await download(page, "app.yaml");
      await page.untilText(
        `Exported 5 keys at revision ${await api.revision()} as app.yaml. Left out 1 key with a lease`,
      );
      assert.equal(file, await quorate("export", "app/"));
      assert.ok(file.endsWith("# end of quorate export\n"));

      await quorate("import", "copy/", join(directory, "app.yaml"), "--yes");
      assert.equal(await quorate("export", "copy/"), file.replace('"app/"', '"copy/"'));
    });
  });

  it("writes JSON and .env, and names a key that the format cannot hold", async () => {
    await api.put("flat/HOST", "db internal");
    await withKeysPage(async (page) => {
      for (const format of ["json", "env"]) {
        await openDialog(page, "flat/");
        await chooseFormat(page, format);
        assert.equal(await download(page, `flat.${format}`), await quorate("export", "flat/", "--format", format));
      }

      await api.put("flat/logo", Uint8Array.of(0xff));
      await openDialog(page, "flat/");
      await chooseFormat(page, "json");
      await page.click("Download", "button");
      await page.untilText("The key flat/logo cannot be exported as JSON: its value is not UTF-8 text. YAML holds any");
      await page.type("Prefix", "flta/");
      await page.click("Download", "button");
      await page.untilText("There are no keys under flta/");
      assert.deepEqual(readdirSync(directory).sort(), ["flat.env", "flat.json"]);
    });
  });

  it("exports the whole store", () =>
    withKeysPage(async (page) => {
      await page.click("Export", "button");
      assert.equal(await download(page, "keys.yaml"), await quorate("export", "--all-keys"));
    }));

  it("reads all pages at one revision", async () => {
    await api.putMany("paged/", 2500);
    const expected = await quorate("export", "paged/");
    await withKeysPage(async (page) => {
      await openDialog(page, "paged/");
      await interceptOnce(page, "/v3/kv/range", 2, `await fetch("../kv/paged/999", { method: "PUT", body: "later" })`);
      assert.equal(await download(page, "paged.yaml"), expected);
      assert.ok((await api.list("paged/")).includes("paged/999=later"));
    });
  });

  it("exports the past revision that the page shows", async () => {
    await api.put("past/key", "old");
    const revision = await api.revision();
    const expected = await quorate("export", "past/");
    await api.put("past/key", "new");
    await withKeysPage(async (page) => {
      await openDialog(page, "past/");
      assert.equal(await download(page, `past-revision-${revision}.yaml`), expected);
    }, `keys@${revision}`);
  });

  it("shows a working command for too many keys, whatever the prefix", async () => {
    const prefix = "-it's\tmany/";
    await api.putMany(prefix, 50_001);
    await withKeysPage(async (page) => {
      await openDialog(page, "-it's\\x09many/");
      await chooseFormat(page, "json");
      await page.click("Download", "button");
      await page.untilText("There is too much under");
      assert.equal(Object.keys(JSON.parse(await runSuggestedCommand(page))).length, 50_001);
      assert.deepEqual(readdirSync(directory), []);
    });
  });

  it("refuses too many bytes", async () => {
    for (let i = 0; i < 33; i++) await api.put(`heavy/${i}`, "x".repeat(1_000_000));
    await withKeysPage(async (page) => {
      await openDialog(page, "heavy/");
      await page.click("Download", "button");
      await page.untilText("quorate export heavy/ --endpoints=http");
      assert.deepEqual(readdirSync(directory), []);
    });
  });

  it("downloads nothing if the user may read only a part, or loses the permission halfway", async () => {
    await api.putMany("mine/", 100);
    const token = await api.enableAuthentication("mine/");
    await withPage(async (page) => {
      // The page's first request is already refused.
      page.expectError(/status of 40[013]/);
      await openKeys(page);
      await page.type("User", "ann");
      await page.type("Password", "secret");
      await page.press("Enter");
      await page.untilText("User ann may not list all keys");
      await openDialog(page, "m");
      await page.click("Download", "button");
      await page.untilText("User ann may not read all keys under m.");

      const revoke = { method: "POST", headers: { authorization: token }, body: '{"name":"ann","role":"ann"}' };
      await interceptOnce(page, "/v3/kv/range", 2, `await fetch("../v3/auth/user/revoke", ${JSON.stringify(revoke)})`);
      await page.click("Cancel", "button");
      await openDialog(page, "mine/");
      await page.click("Download", "button");
      await page.untilText("User ann may not read all keys under mine/.");
      assert.deepEqual(readdirSync(directory), []);
    });
  });
});

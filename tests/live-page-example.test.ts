/**
 * examples/feature-flags/live.html in Chromium: a page of another origin follows keys through an observer, while authentication is on.
 * The tests share one page, one after the other.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { connect, type Store } from "@quorate/client";
import { freePort } from "@quorate/local-cluster/free-ports";
import { Page } from "./console/browser.ts";
import { Cluster, type ClusterMember } from "./harness/cluster.ts";
import { without } from "./harness/programs.ts";
import { enableUsers } from "./harness/rpc.ts";

const PAGE = readFileSync(join(import.meta.dirname, "../examples/feature-flags/live.html"), "utf8");
const ADDRESS = "http://localhost:2379";
/** A script that runs before the page and records the events from its streams. */
const SPY = `
  globalThis.told = [];
  globalThis.EventSource = class extends EventSource {
    constructor(url) {
      super(url);
      told.push("stream");
      this.addEventListener("message", ({ data }) => told.push(JSON.parse(data).revision));
      for (const type of ["compacted", "ended"]) this.addEventListener(type, () => told.push(type));
    }
  };
`;

describe("a web page that follows flags through an observer", { skip: without("chromium") }, () => {
  let html = "";
  const site = createServer((_request, response) => response.setHeader("content-type", "text/html").end(html));
  let cluster: Cluster;
  let voter: ClusterMember;
  let observer: ClusterMember;
  let root: Store;
  let page: Page;

  before(async () => {
    const port = await freePort();
    await new Promise<void>((resolve) => site.listen(port, "127.0.0.1", resolve));
    const origin = `http://localhost:${port}`;
    cluster = await Cluster.make({ size: 1 });
    voter = cluster.members[0]!;
    await voter.start();
    await cluster.untilHealthy();
    observer = await cluster.observe([`--cors=${origin}`, "--anonymous-reader=pages"]);
    await ask("auth/role/add", { name: "flags" });
    await grant("READ");
    await ask("auth/user/add", { name: "pages", options: { no_password: true } });
    await ask("auth/user/add", { name: "mia", password: "secret" });
    for (const user of ["pages", "mia"]) await ask("auth/user/grant", { user, role: "flags" });
    const [user, password] = await enableUsers(voter.clientUrl);
    root = connect(voter.clientUrl, { user, password });
    const login = (await ask("auth/authenticate", { name: user, password })) as { token: string };
    headers = { authorization: login.token };
    await root.put("flags/dark", "off");
    await root.put("secrets/key", "hidden");
    // With authentication on and no peer mTLS, an observer needs root's password.
    await observer.end("SIGTERM");
    observer.environment = { ETCD_ROOT_PASSWORD: password };
    await observer.start();
    await observer.untilHealthy();

    assert.ok(PAGE.includes(ADDRESS));
    html = PAGE.replaceAll(ADDRESS, observer.clientUrl);
    page = await Page.start({});
    page.expectError(/Failed to load resource/);
    await page.send("Page.addScriptToEvaluateOnNewDocument", { source: SPY });
    await page.open(origin);
  });

  after(async () => {
    await page?.close();
    await root?.close();
    await cluster?.dispose();
    site.close();
    site.closeAllConnections();
    assert.deepEqual(page?.errors ?? [], []);
  });

  let headers: Record<string, string> = {};

  /** Calls the voter's JSON API, as root once that user exists. */
  async function ask(path: string, request: object): Promise<unknown> {
    const body = JSON.stringify(request);
    const answer = await fetch(`${voter.clientUrl}/v3/${path}`, { method: "POST", headers, body });
    assert.equal(answer.status, 200, path);
    return answer.json();
  }

  const FLAGS = { key: btoa("flags/"), range_end: btoa("flags0") };

  function grant(permType: string): Promise<unknown> {
    return ask("auth/role/grant", { name: "flags", perm: { permType, ...FLAGS } });
  }

  async function put(key: string, value: string): Promise<number> {
    return (await root.put(key, value)).revision;
  }

  /** Waits until the page is connected and shows exactly these flags. Returns the stream events since the last call. */
  async function untilShown(...flags: readonly string[]): Promise<unknown[]> {
    const wanted = `live\n\n${flags.join("\n")}`;
    await page.until(`it shows ${wanted}`, async () => (await page.text()) === wanted);
    return page.run("told.splice(0)");
  }

  /** The status and text of the answer to a request that the page makes. */
  function fetched(path: string, request: object = {}): Promise<string> {
    const call = `fetch(${JSON.stringify(observer.clientUrl + path)}, ${JSON.stringify(request)})`;
    return page.run(`${call}.then(async (answer) => answer.status + " " + (await answer.text()))`);
  }

  it("lists the flags, and shows each change as text", async () => {
    assert.deepEqual(await untilShown("flags/dark = off"), ["stream"]);
    const revisions = [await put("flags/dark", "on"), await put("flags/shop", "<b>new</b>")];
    await put("secrets/key", "still hidden");
    assert.deepEqual(await untilShown("flags/dark = on", "flags/shop = <b>new</b>"), revisions);
    await root.delete("flags/shop");
    assert.equal((await untilShown("flags/dark = on")).length, 1);
  });

  it("may read nothing else and write nothing, even if its user may write", async () => {
    await grant("READWRITE");
    for (const path of ["secrets/key", "secrets/key?history", "secrets/?wait", "?list", "?watch", "flags?list"]) {
      assert.match(await fetched(`/kv/${path}`), /^401 .* run as the user "pages", who may not read/, path);
    }
    for (const request of [{ method: "PUT", body: "x" }, { method: "DELETE" }]) {
      assert.match(await fetched("/kv/flags/dark", request), /^401 the request has no credentials/);
    }
    const range = { method: "POST", body: JSON.stringify(FLAGS) };
    assert.match(await fetched("/v3/kv/range", range), /^400 .*user name is empty/);
    await assert.rejects(observer.calls.get("flags/dark"), /user name is empty/);
    for (const authorization of [`Basic ${btoa("mia:wrong")}`, "Bearer unknown.1"]) {
      assert.match(await fetched("/kv/flags/dark", { headers: { authorization } }), /^401 (wrong|the token)/);
    }
    assert.equal((await fetch(`${voter.clientUrl}/kv/flags/dark`)).status, 401, "other members ask for a log-in");
  });

  it("misses and repeats nothing when the observer is killed, with or without its data", async () => {
    const asMia = { headers: { authorization: `Basic ${btoa("mia:secret")}` } };
    for (const isWiped of [false, true]) {
      assert.match(await fetched("/kv/flags/dark", asMia), /^200/);
      await observer.end("SIGKILL");
      await page.untilText("connecting");
      if (isWiped) observer.wipe();
      const revisions = [];
      for (let i = 1; i <= 300; i++) revisions.push(await put("flags/dark", `${i} ${isWiped}`));
      await observer.start();
      assert.deepEqual(await untilShown(`flags/dark = 300 ${isWiped}`), revisions);
      // The token that the observer cached for this password was lost when it was killed.
      assert.equal(await fetched(`/kv/flags/dark?wait&revision=${revisions[0]}`, asMia), `200 2 ${isWiped}`);
    }
  });

  it("lists the flags again if changes were compacted while it was disconnected", async () => {
    await observer.end("SIGKILL");
    await root.delete("flags/dark");
    await put("flags/shop", "old");
    await ask("kv/compaction", { revision: await put("flags/shop", "new") });
    await observer.start();
    assert.deepEqual(await untilShown("flags/shop = new"), ["compacted", "stream"]);
  });

  it("sees nothing once its user has lost the permission, and resumes when it is granted again", async () => {
    await ask("auth/user/revoke", { name: "pages", role: "flags" });
    await put("flags/shop", "unseen");
    await page.untilText('"pages", who may not read');
    assert.deepEqual(await page.run("told.splice(0)"), ["ended"]);
    await ask("auth/user/grant", { user: "pages", role: "flags" });
    assert.deepEqual(await untilShown("flags/shop = unseen"), ["stream"]);
  });
});

/** Tests how the console's static files are served. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { gunzipSync, gzipSync } from "node:zlib";
import { MemberAddRequest } from "@quorate/api/messages";
import { FakeExchange } from "@quorate/gateway/testing";
import { Access, BrowserHostCheck, Origins } from "@quorate/host/http/browser-access";
import { silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { selfReportOf } from "../../../member/src/services/maintenance/health-report.ts";
import type { MemberStatus } from "../../../member/src/services/maintenance/member-status.ts";
import { gatewayMethods } from "../../../member/src/services/methods.ts";
import { AuthClient } from "../../../member/src/testing/auth-client.ts";
import { peerUrlOf, SimulatedCluster } from "../../../member/src/testing/simulated-cluster.ts";
import { Endpoints } from "../http/monitoring-endpoints.ts";
import { ConsoleFiles } from "./console.ts";
import { loadFrontEnds } from "./front-ends.ts";
import { type FrontEnd, type FrontEnds, HttpRouter } from "./http-router.ts";

const PAGE = "<!doctype html>";
const directory: string = mkdtempSync(join(tmpdir(), "quorate-console-"));
after(() => rmSync(directory, { recursive: true }));
build(PAGE);

function build(page: string): void {
  writeFileSync(join(directory, "index.html.gz"), gzipSync(page));
}

async function ask(
  files: ConsoleFiles,
  path: string,
  headers: Record<string, string> = {},
  method = "GET",
): Promise<FakeExchange> {
  const exchange = new FakeExchange(method, path, { headers });
  files.handle(exchange, path);
  while (exchange.isOpen) await new Promise((resolve) => setImmediate(resolve));
  return exchange;
}

test("the page is served in the best accepted encoding, with a policy that allows only its own scripts", async () => {
  const files = new ConsoleFiles(new ManualPlatform(), directory);
  const plain = await ask(files, "/ui/");
  assert.deepEqual([plain.status, plain.text], [200, PAGE]);
  assert.equal(plain.headers["content-type"], "text/html; charset=utf-8");
  assert.match(plain.headers["content-security-policy"]!, /^default-src 'none'; script-src 'self';/);
  const best = await ask(files, "/ui/", { "accept-encoding": "gzip, deflate, br" });
  assert.deepEqual([best.headers["content-encoding"], `${gunzipSync(best.body)}`], ["gzip", PAGE]);
  const other = await ask(files, "/ui/index.html", { "accept-encoding": "br, gzip;q=0" });
  assert.deepEqual([other.headers["content-encoding"], other.text], [undefined, PAGE]);
});

test("a cached page gets 304 until an upgrade changes it", async () => {
  const platform = new ManualPlatform();
  const files = new ConsoleFiles(platform, directory);
  const { headers: first } = await ask(files, "/ui/");
  const known = { "if-none-match": first.etag! };
  assert.equal(first["cache-control"], "no-cache");
  assert.deepEqual([(await ask(files, "/ui/", known)).status, platform.timerCount], [304, 1]);
  build("<!doctype html>new");
  const upgraded = await ask(new ConsoleFiles(platform, directory), "/ui/", known);
  assert.deepEqual([upgraded.status, upgraded.text], [200, "<!doctype html>new"]);
  build(PAGE);
});

test("the root path redirects to the page; unknown files, other methods and a missing build get explanatory errors", async () => {
  const files = new ConsoleFiles(new ManualPlatform(), directory);
  const redirect = await ask(files, "/");
  assert.deepEqual([redirect.status, redirect.headers.location], [302, "ui/"]);
  for (const path of ["/ui/none.js", "/ui/../index.html", "/ui/index.html.gz"]) {
    assert.equal((await ask(files, path)).status, 404, path);
  }
  assert.equal((await ask(files, "/ui/", {}, "POST")).status, 405);
  assert.deepEqual((await ask(files, "/ui/", {}, "HEAD")).text, "");
  const unbuilt = await ask(new ConsoleFiles(new ManualPlatform(), join(directory, "none")), "/ui/");
  assert.deepEqual([unbuilt.status, unbuilt.text], [503, "the console has not been built yet: run `npm run build`\n"]);
});

/** Tests the console's login against simulated members. */
test("on a learner users can log in to the console and read local keys, while the API rejects them as etcd's does", async () => {
  const cluster = await SimulatedCluster.serving(1);
  const { leader, platform } = cluster;
  leader.send("/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, { peerURLs: [peerUrlOf("m2")], isLearner: true });
  cluster.settle();
  const learner = await cluster.join("m2");
  cluster.advance(2000);
  new AuthClient({ send: leader.send.bind(leader), settle: () => cluster.settle() }).enable();
  const { member } = learner;
  const frontEnds = await loadFrontEnds(
    { servesConsole: true, maxRequestBytes: 1000 },
    {
      methods: [...learner.methods],
      innerMethods: gatewayMethods(member),
      hooks: null,
      queueLimits: member.limits,
      maxMessageBytes: 1000,
      reports: {
        member,
        selfReport: () => selfReportOf(member),
        askReport: async () => ({ kind: "unreachable", message: "" }),
        testRead: async () => null,
      },
      platform: { clock: platform, timers: platform, random: { below: () => 7 } },
    },
  );
  const ask = async (
    frontEnd: FrontEnd,
    method: string,
    path: string,
    headers = {},
    body = "",
  ): Promise<FakeExchange> => {
    const exchange = new FakeExchange(method, path, { headers });
    frontEnd(exchange, path);
    if (body !== "") exchange.upload(body).uploaded();
    cluster.advance(2000);
    await new Promise((resolve) => setImmediate(resolve));
    return exchange;
  };
  const authorization = `Basic ${btoa("root:root")}`;
  assert.equal((await ask(frontEnds.keys, "GET", "/kv/a?serializable", { authorization })).status, 404);
  assert.equal((await ask(frontEnds.keys, "GET", "/kv/a", { authorization })).status, 503);
  assert.equal((await ask(frontEnds.keys, "GET", "/kv/?list&serializable", { authorization })).status, 200);
  const rootAs = (password: string): string => JSON.stringify({ name: "root", password });
  const refused = await ask(frontEnds.json, "POST", "/v3/auth/authenticate", {}, rootAs("root"));
  assert.match(refused.text, /not supported for learner/);
  const console = frontEnds.console!;
  assert.match((await ask(console, "POST", "/ui/log-in", {}, rootAs("wrong"))).text, /authentication failed/);
  const { token } = JSON.parse((await ask(console, "POST", "/ui/log-in", {}, rootAs("root"))).text) as {
    token: string;
  };
  assert.equal((await ask(console, "GET", "/ui/cluster.json")).status, 400);
  const report = await ask(console, "GET", "/ui/cluster.json", { authorization: token });
  assert.equal((JSON.parse(report.text) as { members: unknown[] }).members.length, 2);
});

/** Where a browser finds the console, and what is there when it is turned off. */
const HTML = { accept: "text/html,application/xhtml+xml,*/*;q=0.8" } as const;

/** Creates a fake front end that responds with its name. */
const frontEnd =
  (name: string): FrontEnd =>
  (exchange, path) =>
    exchange.respond(200, {}, `${name} ${path}`);

class Site {
  loadCount = 0;
  readonly #web: HttpRouter;

  constructor({ hasConsole }: { readonly hasConsole: boolean }) {
    const access = new Access({ cors: ["*"], hostWhitelist: ["*"] });
    const loadFrontEnds = async (): Promise<FrontEnds> => {
      this.loadCount++;
      return { json: frontEnd("json"), keys: frontEnd("keys"), console: hasConsole ? frontEnd("console") : null };
    };
    const endpoints = new Endpoints({} as MemberStatus, access);
    const parts = {
      endpoints,
      access,
      names: new BrowserHostCheck(null),
      origins: new Origins([]),
      isAuthEnabled: () => false,
      log: silentLog,
    };
    this.#web = new HttpRouter({ ...parts, loadFrontEnds });
  }

  async get(path: string, headers: Readonly<Record<string, string>> = {}): Promise<string> {
    const exchange = new FakeExchange("GET", path, { headers });
    this.#web.handle(exchange);
    await new Promise((resolve) => setImmediate(resolve));
    return `${exchange.status} ${exchange.text}`;
  }
}

test("a browser that opens the root path gets the console, and other clients get etcd's response", async () => {
  const site = new Site({ hasConsole: true });
  assert.equal(await site.get("/"), "404 404 page not found\n");
  assert.equal(site.loadCount, 0);
  assert.deepEqual(await Promise.all([site.get("/", HTML), site.get("/ui/app.js")]), [
    "200 console /",
    "200 console /ui/app.js",
  ]);
  assert.equal(site.loadCount, 1);
});

test("a disabled console responds like an unknown path", async () => {
  const site = new Site({ hasConsole: false });
  for (const path of ["/", "/ui/", "/ui/cluster.json"]) {
    assert.equal(await site.get(path, HTML), "404 404 page not found\n", path);
  }
});

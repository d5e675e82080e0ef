import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeExchange, type FakeRequest } from "@quorate/gateway/testing";
import { Access, BrowserHostCheck, Origins } from "@quorate/host/http/browser-access";
import type { Log } from "@quorate/platform";
import type { Endpoints } from "../http/monitoring-endpoints.ts";
import { type FrontEnds, HttpRouter } from "./http-router.ts";

/** An HTTP router with fake front ends that respond with their names. The test controls when they finish loading. */
class Scene {
  readonly web: HttpRouter;
  readonly logged: string[] = [];
  loads = 0;
  isAuthEnabled = false;
  #loaded: (() => void) | null = null;
  #failed: ((error: Error) => void) | null = null;

  constructor(hostWhitelist: readonly string[] = [], cors: readonly string[] = []) {
    const endpoints: Pick<Endpoints, "handle"> = {
      handle: (_request, _metricsOnly, respond) => respond({ status: 200, headers: {}, body: "endpoint" }),
    };
    const log: Pick<Log, "error"> = { error: (message) => void this.logged.push(message) };
    this.web = new HttpRouter({
      endpoints: endpoints as Endpoints,
      access: new Access({ cors: [], hostWhitelist }),
      names: new BrowserHostCheck(["db.org"]),
      origins: new Origins(cors),
      isAuthEnabled: () => this.isAuthEnabled,
      log: log as Log,
      loadFrontEnds: () => {
        this.loads++;
        return new Promise((resolve, reject) => {
          const frontEnds: FrontEnds = {
            json: (exchange) => exchange.respond(200, {}, "json"),
            keys: (exchange) =>
              exchange.readBody({ received: () => {}, ended: () => exchange.respond(200, {}, "keys") }),
            console: null,
          };
          this.#loaded = () => resolve(frontEnds);
          this.#failed = reject;
        });
      },
    });
  }

  ask(method: string, target: string, request?: FakeRequest): FakeExchange {
    const exchange = new FakeExchange(method, target, request);
    this.web.handle(exchange);
    return exchange;
  }

  async load(): Promise<void> {
    this.#loaded!();
    await new Promise(setImmediate);
  }

  async fail(): Promise<void> {
    this.#failed!(new Error("no such file"));
    await new Promise(setImmediate);
  }
}

test("requests wait for a single shared load of the front ends", async () => {
  const scene = new Scene();
  const put = scene.ask("PUT", "/kv/a");
  const range = scene.ask("POST", "/v3/kv/range");
  const left = scene.ask("PUT", "/kv/b");
  left.leave();
  assert.equal(scene.ask("GET", "/health").text, "endpoint", "it needs no face");
  assert.deepEqual([put.isBodyWanted, range.status], [false, 0]);
  await scene.load();
  put.upload("x").uploaded();
  assert.deepEqual([put.text, range.text, left.isBodyWanted], ["keys", "json", false]);
  assert.equal(scene.ask("POST", "/v3/kv/put").text, "json");
  assert.equal(scene.ask("POST", "//v3/kv/put").text, "json");
  assert.equal(scene.ask("GET", "/ui/").text, "endpoint", "the console is turned off");
  assert.equal(scene.loads, 1);
});

test("if the front ends fail to load, the request fails, and the next one retries", async () => {
  const scene = new Scene();
  const [first, second] = [scene.ask("GET", "/ui/"), scene.ask("GET", "/kv/a")];
  await scene.fail();
  assert.deepEqual([first.status, second.status], [500, 500]);
  assert.equal(scene.logged.length, 1);
  const third = scene.ask("POST", "/v3/kv/range");
  await scene.load();
  assert.deepEqual([third.text, scene.loads], ["json", 2]);
});

test("a forbidden request is rejected before anything is loaded", () => {
  const scene = new Scene(["node1"]);
  for (const target of ["/kv/a", "/v3/kv/range", "/ui/"]) assert.equal(scene.ask("GET", target).status, 421, target);
  const open = new Scene();
  const headers = { origin: "http://evil.org" };
  for (const target of ["/kv/a", "/v3/kv/range", "/ui/"]) {
    assert.equal(open.ask("POST", target, { headers }).status, 403, target);
  }
  assert.equal(open.ask("OPTIONS", "/kv/a").status, 200);
  assert.equal(scene.loads + open.loads, 0);
});

test("with auth enabled, the JSON API rejects client certificates with a common name, except from the console", async () => {
  const scene = new Scene();
  const request = { peerCommonName: "root" };
  assert.equal(scene.ask("POST", "/v3/kv/range", request).status, 0);
  await scene.load();
  scene.isAuthEnabled = true;
  for (const target of ["/v3/kv/range", "/v3beta/kv/range"]) {
    const { status, text } = scene.ask("POST", target, request);
    assert.equal(status, 400);
    assert.equal(
      text,
      "CommonName of client sending a request against gateway will be ignored and not used as expected\n",
    );
  }
  assert.equal(scene.ask("POST", "/v3/kv/range", { peerCommonName: "" }).text, "json");
  assert.equal(scene.ask("GET", "/kv/a", request).uploaded().text, "keys");
  const headers = { "sec-fetch-site": "same-origin" };
  assert.equal(scene.ask("POST", "/v3/auth/authenticate", { ...request, headers }).text, "json");
  assert.equal(scene.ask("POST", "/v3/kv/range").text, "json");
});

test("pages of other origins and rebound pages cannot read /debug/, but programs can, and anyone reads /metrics", () => {
  const ask = (scene: Scene, target: string, headers: Record<string, string>): FakeExchange => {
    const exchange = new FakeExchange("GET", target, { headers });
    Object.assign(exchange.request, { host: headers.host ?? "localhost" });
    scene.web.handle(exchange);
    return exchange;
  };
  const foreign = { origin: "http://other.org", "sec-fetch-site": "cross-site" };
  const rebound = { host: "other.org", "accept-language": "en" };
  const scene = new Scene();
  for (const request of [foreign, rebound]) {
    assert.equal(ask(scene, "/debug/vars", request).status, 403);
    assert.equal(ask(scene, "/metrics", request).text, "endpoint");
  }
  assert.equal(ask(scene, "/debug/vars", { host: "other.org" }).text, "endpoint");
  assert.equal(ask(new Scene([], ["*"]), "/debug/vars", foreign).text, "endpoint");
});

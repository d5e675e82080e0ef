/** Tests the proxy of `quorate console`, with its access control and failover, against fake members. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type IncomingMessage, request, type ServerResponse } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { UNFIT_EXPLANATION, UNFIT_REFUSAL } from "@quorate/api";
import { Failover } from "./failover.ts";
import { BODY_BYTES_MAX, CONNECTIONS_MAX, ProxyServer } from "./proxy-server.ts";

const NEVER_MS = 3_600_000;

class FakeMember {
  /** The requests received, other than health checks. */
  readonly requests: { readonly url: string; readonly headers: IncomingHttpHeaders; readonly body: string }[] = [];
  hasQuorum = true;
  /** If set, responds to every request, including health checks. */
  override: ((response: ServerResponse) => void) | null = null;
  respond: (response: ServerResponse) => void = (response) => void response.end(this.endpoint);
  port = 0;
  readonly #server = createServer(async (incoming, response) => {
    const { url = "", headers } = incoming;
    if (this.override !== null) this.override(response);
    else if (url === "/ui/") response.end();
    else if (url.startsWith("/health")) response.writeHead(this.hasQuorum ? 200 : 503).end();
    else {
      this.requests.push({ url, headers, body: await text(incoming) });
      this.respond(response);
    }
  });

  get endpoint(): string {
    return `127.0.0.1:${this.port}`;
  }

  async start(): Promise<void> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    this.port = (this.#server.address() as AddressInfo).port;
  }

  stop(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}

interface Sent {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Buffer;
}

/** Starts a proxy in front of two members. `first` is the selected one. */
async function scene(context: TestContext, checkIntervalMs = NEVER_MS) {
  const [first, second] = [new FakeMember(), new FakeMember()];
  await Promise.all([first.start(), second.start()]);
  const listed = [first];
  const reports: string[] = [];
  const cluster = new Failover({
    addresses: () => listed.map(({ port }) => ({ host: "127.0.0.1", port, isTls: false })),
    dialer: { connect: () => assert.fail("the members use no TLS") },
    report: (sentence) => reports.push(sentence),
    checkIntervalMs,
    checkTimeoutMs: NEVER_MS,
  });
  await cluster.select();
  listed.push(second);
  const proxy = new ProxyServer(cluster, () => reports.push("link used"));
  await proxy.listen(0);
  context.after(() => {
    for (const each of [proxy, cluster]) each.close();
    for (const each of [first, second]) each.stop();
  });
  const { port, pathname: usedLink } = new URL(proxy.link);
  const begin = async (path: string, { method = "GET", headers = {}, body }: Sent = {}): Promise<IncomingMessage> =>
    (await once(request({ host: "127.0.0.1", port, path, method, headers, agent: false }).end(body), "response"))[0];
  const send = async (path: string, sent?: Sent) => {
    const response = await begin(path, sent);
    return { status: response.statusCode, headers: response.headers, body: await text(response) };
  };
  const root = (await send(usedLink)).headers.location!.replace(/\/ui\/$/, "");
  const post = (path: string, body: string | Buffer = "{}") => send(`${root}${path}`, { method: "POST", body });
  return { first, second, proxy, port: Number(port), reports, usedLink, root, begin, send, post };
}

test("a link works once, and a prefetch does not use it up", async (context) => {
  const { proxy, send, usedLink, root, reports } = await scene(context);
  assert.match((await send(usedLink)).body, /^a link works only once/);
  const next = new URL(proxy.link).pathname;
  assert.equal((await send(next, { headers: { "sec-purpose": "prefetch;prerender" } })).status, 403);
  const { headers } = await send(next);
  assert.deepEqual([headers.location, headers["set-cookie"]], [`${root}/ui/`, undefined]);
  assert.deepEqual(reports, ["link used", "link used"]);
});

test("nothing reaches a member without the secret, under a foreign host name, or from another page", async (context) => {
  const { first, send, root, port } = await scene(context);
  const path = `${root}/kv/a`;
  const rejected: readonly [string, Record<string, string>, number][] = [
    ["/", {}, 403],
    ["/kv/a", {}, 403],
    [`${root.slice(0, -1)}x/kv/a`, {}, 403],
    [`${root}x/kv/a`, {}, 403],
    [`http://127.0.0.1:${port}${path}`, {}, 403],
    [`${root}/debug/vars`, {}, 404],
    [path, { host: `rebound.example:${port}` }, 421],
    [path, { host: "localhost.rebound.example" }, 421],
    [path, { origin: "http://127.0.0.1:1" }, 403],
    [path, { origin: "null" }, 403],
    [path, { "sec-fetch-site": "same-site" }, 403],
  ];
  for (const [target, headers, status] of rejected) {
    const response = await send(target, { method: "PUT", headers });
    assert.equal(response.status, status, `${target} ${JSON.stringify(headers)}`);
    assert.ok(!JSON.stringify(response).includes(root));
  }
  assert.deepEqual(first.requests, []);
});

test("the browser may use another port than the proxy's, as through an SSH tunnel", async (context) => {
  const { send, root } = await scene(context);
  const headers = { host: "localhost:8080", origin: "http://localhost:8080" };
  assert.equal((await send(`${root}/kv/a`, { method: "PUT", headers })).status, 200);
});

test("a member gets the path unchanged and the token, but no secret or cookie, and can set no cookie", async (context) => {
  const { first, send, root } = await scene(context);
  first.respond = (response) => response.writeHead(200, { "set-cookie": "a=b", etag: '"1"' }).end();
  const headers = { referer: `http://127.0.0.1${root}/ui/`, cookie: "other=program", authorization: "token" };
  const response = await send(`${root}/kv//a/../%2F?history`, { headers });
  const { url, headers: seen } = first.requests[0]!;
  assert.deepEqual([url, seen.authorization, seen.cookie], ["/kv//a/../%2F?history", "token", undefined]);
  assert.ok(!JSON.stringify(first.requests).includes(root));
  assert.deepEqual([response.headers["set-cookie"], response.headers.etag], [undefined, '"1"']);
  assert.equal(response.headers["referrer-policy"], "no-referrer");
  assert.match(`${response.headers["content-security-policy"]}`, /^sandbox;/);
});

test("a write goes to another member if the first one refuses the connection", async (context) => {
  const { first, second, post, reports } = await scene(context);
  first.stop();
  assert.equal((await post("/v3/kv/txn", "once")).body, second.endpoint);
  assert.deepEqual(
    second.requests.map(({ body }) => body),
    ["once"],
  );
  assert.equal(reports.at(-1), `connected to ${second.endpoint}`);
});

test("a write that an unfit member refuses goes to another, and without one the refusal is explained", async (context) => {
  const { first, second, post } = await scene(context);
  first.respond = (response) => response.writeHead(503).end(JSON.stringify({ code: 14, message: UNFIT_REFUSAL }));
  assert.equal((await post("/v3/kv/txn")).body, second.endpoint);

  second.respond = first.respond;
  first.stop();
  assert.equal((await post("/v3/kv/txn")).body, `${second.endpoint}: ${UNFIT_EXPLANATION}\n`);
});

test("any other response with status 503 is passed on whole, and its write is not repeated", async (context) => {
  const { first, second, post } = await scene(context);
  for (const sent of ["", "etcdserver: request timed out", "x".repeat(200_000)]) {
    first.respond = (response) => response.writeHead(503).end(sent);
    const { status, body } = await post("/v3/kv/txn");
    assert.deepEqual([status, body], [503, sent]);
  }
  assert.deepEqual(second.requests, []);
});

test("a write that a member may have received is not repeated, but a read is", async (context) => {
  const { first, second, post } = await scene(context);
  first.respond = (response) => response.destroy();
  const { status, body } = await post("/v3/kv/txn");
  assert.equal(status, 503);
  assert.match(body, /may or may not have taken effect\n$/);
  assert.deepEqual([first.requests.length, second.requests.length], [1, 0]);
  first.respond = () => first.stop();
  assert.equal((await post("/v3/kv/range")).body, second.endpoint);
});

test("a defragmentation never goes to another member than the one that the page showed", async (context) => {
  const { first, second, post } = await scene(context);
  first.stop();
  assert.equal((await post("/v3/maintenance/defragment")).status, 503);
  assert.deepEqual(second.requests, []);
});

test("a watch at a member that has lost its quorum is closed, and later requests go to another", async (context) => {
  const { first, second, begin, post, root } = await scene(context, 5);
  first.respond = (response) => response.write("created\n");
  const watch = await begin(`${root}/v3/watch`, { method: "POST" });
  assert.equal(`${(await once(watch, "data"))[0]}`, "created\n");
  first.hasQuorum = false;
  await once(watch, "error");
  assert.equal((await post("/v3/kv/range")).body, second.endpoint);
});

test("without any quorum, a member that responds still serves the console", async (context) => {
  const { first, second, post } = await scene(context);
  first.stop();
  second.hasQuorum = false;
  assert.equal((await post("/v3/kv/range")).body, second.endpoint);
});

test("a rejected certificate is explained in one line without escapes, until it is accepted again", async (context) => {
  const { first, second, post, reports } = await scene(context);
  const headers = { "content-type": "text/plain", connection: "close" };
  first.override = (response) => response.writeHead(403, headers).end("certificate refused: \x1b[2Jrevoked\n");
  second.override = first.override;
  const sentence = `no member serves the console (${first.endpoint}, ${second.endpoint}: it rejects the client certificate:  [2Jrevoked)`;
  for (let i = 0; i < 2; i++) assert.equal((await post("/v3/kv/txn")).body, `${sentence}\n`);
  first.override = null;
  assert.equal((await post("/v3/kv/txn")).status, 200);
  assert.deepEqual(reports, ["link used", sentence, `connected to ${first.endpoint}`]);
});

test("an endpoint that closes plaintext connections, or has no console, is explained", async (context) => {
  const { first, second, post } = await scene(context);
  first.override = (response) => response.destroy();
  second.override = (response) => response.writeHead(404).end();
  assert.match((await post("/v3/kv/range")).body, /requires TLS, use https:\/\/; \S+ it serves no console: it is etcd/);
});

test("a path can name one of the endpoints, and no other address", async (context) => {
  const { second, post } = await scene(context);
  const at = (endpoint: string) => post(`/at/${encodeURIComponent(endpoint)}/v3/kv/range`);
  assert.equal((await at(second.endpoint)).body, second.endpoint);
  const unlisted = new FakeMember();
  await unlisted.start();
  context.after(() => unlisted.stop());
  assert.match((await at(unlisted.endpoint)).body, /is not among the endpoints/);
  assert.deepEqual(unlisted.requests, []);
});

test("an oversized request is rejected, and idle connections cannot lock the browser out", async (context) => {
  const { first, post, port } = await scene(context);
  assert.equal((await post("/v3/kv/txn", Buffer.alloc(BODY_BYTES_MAX + 1))).status, 413);
  assert.deepEqual(first.requests, []);
  const idle = Array.from({ length: CONNECTIONS_MAX + 1 }, () => connect(port, "127.0.0.1").on("error", () => {}));
  await Promise.any(idle.map((socket) => once(socket, "close")));
  assert.equal((await post("/v3/kv/range")).status, 200);
  for (const socket of idle) socket.destroy();
});

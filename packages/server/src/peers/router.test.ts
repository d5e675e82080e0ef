/**
 * Tests every route in the table. tests/operations/observers.test.ts does the same against a real member, with an observer's
 * certificate.
 */

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type OutgoingHttpHeaders, type RequestListener } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { type TestContext, test } from "node:test";
import { text } from "@quorate/host/http/responses";
import { type Credential, ROUTES, type Route } from "@quorate/host/peers/routes";
import { silentLog } from "@quorate/platform";
import { ManualTime } from "@quorate/platform/testing";
import { peerHeaders, requestPeerPort } from "../testing/peer-requests.ts";
import {
  anonymousRouter,
  formerPeerRouter,
  type PeerCall,
  type PeerPort,
  peerRouter,
  type RouteHandlers,
} from "./router.ts";

const ROWS = Object.entries(ROUTES);
const CERTIFIED = ROWS.filter(([, { credential }]) => credential.endsWith("certificate"));
const OURS = peerHeaders(7n);
const timers = new ManualTime();

/** Each handler responds with its name. */
function handlersFor(rows: typeof ROWS): RouteHandlers {
  return Object.fromEntries(rows.map(([name]) => [name, ({ respond }: PeerCall) => respond(text(200, name))]));
}

function memberPort(parts: Partial<PeerPort> = {}): RequestListener {
  const local = { memberId: 1n, clusterId: 7n, serverVersion: "3.7.1", minClusterVersion: "3.0.0", peerUrls: [] };
  const port = { local, timers, log: silentLog, accepts: () => true, rejected: () => {} };
  return peerRouter({ ...port, handlers: handlersFor(CERTIFIED), roleOf: () => "voter", ...parts });
}

/** Resolves with a function that requests a route, and resolves with the name of the handler that ran, or else with the status. */
async function callerOf(t: TestContext, listener: RequestListener) {
  const server = createServer(listener).listen(0, "127.0.0.1");
  t.after(() => void server.close());
  await once(server, "listening");
  return async ({ methods, path }: Pick<Route, "methods" | "path">, headers: OutgoingHttpHeaders = OURS) => {
    const { port } = server.address() as AddressInfo;
    const { status, body } = await requestPeerPort(port, { method: methods[0] ?? "GET", path, headers });
    return status === 200 ? body : status;
  };
}

test("each route rejects a certificate with a weaker role than it requires, even with a query string", async (t) => {
  const held: Record<"observer" | "member" | "voter", Credential[]> = {
    observer: ["peer certificate"],
    member: ["peer certificate", "member certificate"],
    voter: ["peer certificate", "member certificate", "voter certificate"],
  };
  for (const role of ["observer", "member", "voter"] as const) {
    const call = await callerOf(t, memberPort({ roleOf: () => role }));
    for (const [name, route] of CERTIFIED) {
      const expected = held[role].includes(route.credential) ? name : 403;
      assert.equal(await call(route), expected, `${role} at ${name}`);
      assert.equal(await call({ ...route, path: `${route.path}?x` }), expected, `${role} at ${name}`);
    }
  }
});

test("the administration routes accept only the member's own key, not even a voter's certificate", async (t) => {
  const rows = ROWS.filter(([, { credential }]) => credential === "own key");
  const stranger = await callerOf(t, memberPort({ handlers: handlersFor(rows) }));
  const owner = await callerOf(t, memberPort({ handlers: handlersFor(rows), hasOwnKey: () => true }));
  for (const [name, route] of rows) assert.deepEqual([await stranger(route), await owner(route)], [403, name]);
});

test("a member that cannot read its key neither admits the caller nor calls it a stranger", async (t) => {
  const rows = ROWS.filter(([, { credential }]) => credential === "own key");
  const hasOwnKey = (): never => {
    throw Object.assign(new Error("EACCES"), { code: "EACCES", syscall: "open" });
  };
  const call = await callerOf(t, memberPort({ handlers: handlersFor(rows), hasOwnKey }));
  for (const [, route] of rows) assert.equal(await call(route), 503);
});

test("a caller without a certificate reaches the join service and the summary, and with the join secret also the discovery handshake", async (t) => {
  for (const knowsSecret of [false, true]) {
    const handlers = handlersFor(ROWS);
    const call = await callerOf(t, anonymousRouter({ handlers, timers, provesJoinSecret: () => knowsSecret }));
    for (const [name, route] of ROWS) {
      assert.equal(
        await call(route),
        name === "join" || name === "summary" || (name === "greet" && knowsSecret) ? name : 403,
        name,
      );
      assert.equal(await call({ ...route, methods: ["PUT"] }), 403, name);
    }
  }
});

test("each route rejects other methods, browser requests, and mismatched cluster IDs and versions", async (t) => {
  const call = await callerOf(t, memberPort());
  for (const [name, route] of CERTIFIED) {
    const { match, methods } = route;
    assert.equal(await call({ ...route, methods: ["PUT"] }), methods.length === 0 ? name : 405, name);
    assert.equal(await call(route, { ...OURS, origin: "http://a" }), 403, name);
    assert.equal(await call(route, { ...OURS, "accept-language": "en" }), 403, name);
    assert.equal(await call(route, peerHeaders(8n)), match === "nothing" ? name : 412, name);
    assert.equal(await call(route, {}), match === "nothing" || match === "cluster ID, if sent" ? name : 412, name);
    const tooOld = { ...OURS, "x-server-version": "2.3.0" };
    assert.equal(await call(route, tooOld), match === "cluster ID and version" ? 412 : name, name);
  }
});

test("a fenced caller reaches no handler", async (t) => {
  const call = await callerOf(t, memberPort({ fence: () => text(410, "") }));
  for (const [name, route] of ROWS) assert.equal(await call(route), 410, name);
});

test("docs/reference/access-control.md lists each route with its credential", () => {
  const page = new URL("../../../../docs/reference/access-control.md", import.meta.url);
  const lines = readFileSync(page, "utf8").split("\n");
  for (const [name, { path, credential }] of ROWS) {
    const shown = name.startsWith("files") ? "/raft/snapshot/FORMAT" : path;
    assert.ok(
      lines.some((stream) => stream.startsWith(`| ${credential} |`) && stream.includes(`\`${shown}\``)),
      name,
    );
  }
});

test("a caller with a revoked certificate gets one request per connection, even if it pipelines more", async (t) => {
  let count = 0;
  const fence = () => text(410, `${++count}`);
  const server = createServer(formerPeerRouter({ timers, fence, identity: () => {} })).listen(0, "127.0.0.1");
  t.after(() => void server.close());
  await once(server, "listening");
  const socket = connect((server.address() as AddressInfo).port, "127.0.0.1");
  socket.write("GET /members HTTP/1.1\r\nHost: m1\r\n\r\n".repeat(500));
  assert.match((await socket.toArray()).join(""), /^HTTP\/1.1 410 /);
  assert.equal(count, 1);
});

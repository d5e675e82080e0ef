import assert from "node:assert/strict";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { Access } from "@quorate/host/http/browser-access";
import type { HttpResponse } from "@quorate/host/http/responses";
import { type RequestOverrides, requestOf } from "../../../host/src/testing/http-request.ts";
import type { MemberStatus } from "../../../member/src/services/maintenance/member-status.ts";
import { Endpoints } from "./monitoring-endpoints.ts";

const healthy: MemberStatus = {
  versions: { etcd: "3.7.1", own: "0.1.0" },
  clusterVersion: () => "3.7.0",
  storageVersion: () => "3.7.0",
  hasLeader: (done) => done(true),
  isLearner: () => false,
  alarms: () => [],
  probeRead: (_isSerializable, done) => done(null),
  metricsText: () => "# metrics\n",
  checked: () => {},
};

function ask(
  target: string,
  condition: Partial<MemberStatus> = {},
  request: RequestOverrides = {},
  access = { cors: ["*"], hostWhitelist: ["*"] },
): HttpResponse & { readonly body: string } {
  let answer: HttpResponse | null = null;
  new Endpoints({ ...healthy, ...condition }, new Access(access)).handle(
    requestOf({ target, ...request }),
    false,
    (response) => {
      assert.equal(answer, null, "answered twice");
      answer = response;
    },
  );
  assert.ok(answer);
  const { status, headers, body } = answer as HttpResponse;
  assert.ok(typeof body === "string");
  return { status, headers, body };
}

/** Sends a request whose response arrives in a later event-loop turn. */
function askLater(
  target: string,
  acceptEncoding: string,
  condition: Partial<MemberStatus> = {},
): Promise<HttpResponse> {
  const endpoints = new Endpoints({ ...healthy, ...condition }, new Access({ cors: ["*"], hostWhitelist: ["*"] }));
  const request = requestOf({ target, headers: { "accept-encoding": acceptEncoding } });
  return new Promise((resolve) => endpoints.handle(request, false, resolve));
}

test("/version reports etcd's versions and Quorate's", () => {
  assert.equal(
    ask("/version").body,
    '{"etcdserver":"3.7.1","etcdcluster":"3.7.0","storage":"3.7.0","quorate":"0.1.0"}',
  );
  assert.match(ask("/version", { clusterVersion: () => null }).body, /"etcdcluster":"not_decided"/);
});

test("/health checks alarms, then the leader, then a read", () => {
  assert.deepEqual([ask("/health").status, ask("/health").body], [200, '{"health":"true","reason":""}']);
  const nospace = { alarms: () => ["NOSPACE"] as const };
  assert.equal(ask("/health", nospace).status, 503);
  assert.equal(ask("/health", nospace).body, '{"health":"false","reason":"ALARM NOSPACE"}\n');
  assert.equal(ask("/health?exclude=NOSPACE", nospace).status, 200);
  assert.match(ask("/health", { hasLeader: (done) => done(false) }).body, /RAFT NO LEADER/);
  assert.equal(ask("/health?serializable=true", { hasLeader: (done) => done(false) }).status, 200);
  const stuck = {
    probeRead: (_: boolean, done: (problem: string | null) => void) => done("etcdserver: request timed out"),
  };
  assert.match(ask("/health", stuck).body, /RANGE ERROR:etcdserver: request timed out/);
});

// covers: LI-03 (etcd#17039)
test("/livez and /readyz list failures always and successes on request", () => {
  assert.equal(ask("/livez").body, "ok\n");
  assert.equal(ask("/livez?verbose").body, "[+]serializable_read ok\nok\n");
  const cut = {
    probeRead: (isSerializable: boolean, done: (problem: string | null) => void) =>
      done(isSerializable ? null : "etcdserver: no leader"),
  };
  assert.equal(ask("/livez", cut).status, 200);
  const response = ask("/readyz", cut);
  assert.equal(response.status, 503);
  assert.equal(
    response.body,
    "[+]data_corruption ok\n[+]serializable_read ok\n[-]linearizable_read failed: etcdserver: no leader\n[+]non_learner ok\n\n",
  );
  assert.equal(ask("/readyz?exclude=linearizable_read", cut).status, 200);
  assert.equal(ask("/readyz/linearizable_read", cut).status, 503);
  assert.equal(ask("/readyz/nonsense", cut).status, 404);
  assert.match(ask("/readyz", { alarms: () => ["CORRUPT"] }).body, /data_corruption failed: alarm activated: CORRUPT/);
});

test("unknown paths are 404 and other methods 405", () => {
  assert.deepEqual([ask("/nope").status, ask("/nope").body], [404, "404 page not found\n"]);
  const posted = ask("/version", {}, { method: "POST" });
  assert.deepEqual([posted.status, posted.headers.allow], [405, "GET"]);
  assert.equal(ask("/anything", {}, { method: "OPTIONS" }).status, 200);
});

test("a path with a slash too many is redirected, and never to another host", () => {
  const { status, headers } = ask("//health?serializable=true");
  assert.deepEqual([status, headers.location], [307, "/health?serializable=true"]);
  assert.equal(ask("//example.org/health").status, 404);
});

test("every endpoint supports HEAD", () => {
  for (const target of ["/version", "/health", "/livez", "/readyz", "/metrics"]) {
    assert.deepEqual(ask(target, {}, { method: "HEAD" }), ask(target), target);
  }
});

test("a long response is compressed for clients that accept gzip, and a short one is not", async () => {
  const metrics = "# a comment\n".repeat(1000);
  const condition = { metricsText: () => metrics };
  for (const wanted of ["gzip", "deflate, GZIP;q=0.5", "*"]) {
    const { headers, body } = await askLater("/metrics", wanted, condition);
    assert.deepEqual([headers["content-encoding"], headers.vary], ["gzip", "accept-encoding"]);
    assert.equal(gunzipSync(body).toString(), metrics);
  }
  for (const wanted of ["", "identity", "gzip;q=0", "gzip;q=0, *"]) {
    const { headers, body } = await askLater("/metrics", wanted, condition);
    assert.deepEqual([headers["content-encoding"], headers.vary, body], [undefined, "accept-encoding", metrics]);
  }
  const { headers } = await askLater("/version", "gzip");
  assert.deepEqual([headers["content-encoding"], headers.vary], [undefined, undefined]);
});

test("during compression, requests for the same body share the result, and others are sent uncompressed", async () => {
  let metrics = "a".repeat(10_000);
  const endpoints = new Endpoints(
    { ...healthy, metricsText: () => metrics },
    new Access({ cors: [], hostWhitelist: [] }),
  );
  const request = requestOf({ target: "/metrics", headers: { "accept-encoding": "gzip" } });
  const bodies: (string | Uint8Array)[] = [];
  await new Promise<void>((resolve) => {
    const respond = ({ body }: HttpResponse): void => {
      bodies.push(body);
      if (bodies.length === 3) resolve();
    };
    endpoints.handle(request, true, respond);
    endpoints.handle(request, true, respond);
    metrics = "b".repeat(10_000);
    endpoints.handle(request, true, respond);
  });
  assert.equal(bodies[0], metrics);
  assert.ok(bodies[1] === bodies[2] && Buffer.isBuffer(bodies[1]));
});

// covers: SA-02
test("on plaintext HTTP an unlisted Host is rejected, while TLS requests are exempt", () => {
  const access = { cors: ["*"], hostWhitelist: ["good.example"] };
  assert.equal(ask("/version", {}, { host: "evil.example" }, access).status, 421);
  assert.equal(ask("/version", {}, { host: "good.example:2379" }, access).status, 200);
  assert.equal(ask("/version", {}, { host: "evil.example", isTls: true }, access).status, 200);
});

test("CORS headers are given to allowed origins only", () => {
  const access = { cors: ["http://a"], hostWhitelist: ["*"] };
  assert.equal(
    ask("/version", {}, { headers: { origin: "http://a" } }, access).headers["access-control-allow-origin"],
    "http://a",
  );
  assert.equal(
    ask("/version", {}, { headers: { origin: "http://b" } }, access).headers["access-control-allow-origin"],
    undefined,
  );
  assert.equal(ask("/version", {}, { headers: { origin: "http://b" } }).headers["access-control-allow-origin"], "*");
});

test("/readyz fails while the certificate registry is lost, and /livez does not", () => {
  const endpoints = new Endpoints(healthy, new Access({ cors: [], hostWhitelist: [] }), null, null, () => true);
  const responses: HttpResponse[] = [];
  for (const target of ["/readyz", "/livez"])
    endpoints.handle(requestOf({ target }), true, (each) => responses.push(each));
  assert.deepEqual(
    responses.map(({ status }) => status),
    [503, 200],
  );
  assert.match(String(responses[0]!.body), /^\[-\]certificate_registry failed/m);
});

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { HeaderFields } from "@quorate/rpc";
import { type RequestOverrides, requestOf } from "../testing/http-request.ts";
import { BrowserHostCheck, HostsFile, Origins } from "./browser-access.ts";

/** What Chromium sends with a GET to http: under a name that is not this machine's, however a page tries to hide it. */
const page = { "accept-language": "", "accept-encoding": "gzip, deflate" };
const given = new BrowserHostCheck(["db.org"]);

test("a browser may use IP addresses, localhost names and configured names", () => {
  const own = [
    "localhost:2379",
    "127.0.0.2",
    "[::1]:8080",
    "10.0.0.5:80",
    "app.localhost:3000",
    "LocalHost.:1",
    "DB.org",
  ];
  for (const host of own) assert.equal(given.rejectionFor(requestOf({ host, headers: page })), null, host);
});

test("a browser that uses any other name is rejected with a hint about the flag", () => {
  const foreign = [
    "evil.org:2379",
    "localhost.evil.org",
    "notlocalhost",
    "a.db.org",
    "1.2.3.4.evil.org",
    "$(touch x).org",
  ];
  for (const host of foreign) {
    const { status, body } = given.rejectionFor(requestOf({ host, headers: page }))!;
    assert.equal(status, 421, host);
    assert.match(`${body}`, / --cors=http:\/\/NAME:PORT\n$/);
  }
  assert.equal(
    given.rejectionFor(requestOf({ host: "evil.org", headers: { origin: "http://evil.org" } }))!.status,
    421,
  );
});

test("a page cannot pose as Node's fetch", () => {
  const chromium = { "accept-language": "*", "user-agent": "Mozilla/5.0 (X11; Linux x86_64)" };
  assert.equal(given.rejectionFor(requestOf({ host: "evil.org", headers: chromium }))?.status, 421);

  const firefox = requestOf({ host: "evil.org", headers: { "accept-language": "*", "user-agent": "node" } });
  assert.equal(given.rejectionFor({ ...firefox, isLowerCase: () => false })?.status, 421);
});

test("a browser may use the names currently in /etc/hosts", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-hosts-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, "hosts");
  const names = new BrowserHostCheck([], new HostsFile(path));
  const mayAsk = (host: string): boolean => names.rejectionFor(requestOf({ host, headers: page })) === null;
  assert.ok(!mayAsk("etcd.local"));
  writeFileSync(path, "127.0.0.1 localhost\n::1\tLaptop  etcd.local # of.tests\n#127.0.0.1 old\n");
  assert.deepEqual(["etcd.local:2379", "laptop", "of.tests", "old", ""].filter(mayAsk), ["etcd.local:2379", "laptop"]);
  writeFileSync(path, "127.0.0.1 new\n");
  utimesSync(path, 1, 1);
  assert.deepEqual(["etcd.local", "new"].filter(mayAsk), ["new"]);
});

test("non-browser clients may use any name, and so may browsers with TLS or when all names are allowed", () => {
  for (const headers of [
    {},
    // What the fetch of Node and of Deno sends.
    { "accept-language": "*", "sec-fetch-mode": "cors", "accept-encoding": "gzip, deflate" },
    { "accept-language": "*", "user-agent": "node", "accept-encoding": "gzip, deflate" },
    { "accept-language": "*", "accept-encoding": "gzip,br" },
    // What Python's websocket-client sends.
    { origin: "http://db", "sec-websocket-key": "a" },
    // What browsers send over https: for a PUT and for a WebSocket, after a proxy has terminated TLS.
    { origin: "https://db", "accept-language": "en", "sec-fetch-site": "same-origin", "sec-fetch-mode": "cors" },
    { origin: "https://db", "accept-language": "en", "accept-encoding": "gzip, deflate, br, zstd" },
  ]) {
    assert.equal(given.rejectionFor(requestOf({ host: "db", headers })), null);
  }
  assert.equal(given.rejectionFor(requestOf({ host: "db", headers: page, isTls: true })), null);
  assert.equal(new BrowserHostCheck(null).rejectionFor(requestOf({ host: "db", headers: page })), null);
});

/** Returns the Origin and Sec-Fetch-Site headers of a page's request. "" omits a header. */
function from(origin: string, site = "", more: Readonly<Record<string, string>> = {}): HeaderFields {
  return { ...(origin === "" ? {} : { origin }), ...(site === "" ? {} : { "sec-fetch-site": site }), ...more };
}

const opened = { "sec-fetch-mode": "navigate", "sec-fetch-dest": "document" };
const framed = { "sec-fetch-mode": "navigate", "sec-fetch-dest": "iframe" };

const CASES: readonly [claim: string, asked: RequestOverrides, passes: boolean][] = [
  ["a program", { headers: {} }, true],
  ["a program that stores", { method: "PUT", headers: {} }, true],
  ["our own page", { method: "PUT", headers: from("http://10.0.0.5:2379") }, true],
  ["our own page, in an odd spelling", { host: "Node1:80", headers: from("http://node1") }, true],
  ["our own page over TLS", { host: "node1", isTls: true, headers: from("https://node1") }, true],
  ["our own page at an IPv6 address", { host: "[::1]:2379", headers: from("http://[::1]:2379") }, true],
  ["our own page behind a proxy", { host: "127.0.0.1:2379", headers: from("https://db.org", "same-origin") }, true],
  ["the same in an old browser", { host: "db.org", headers: from("https://db.org") }, true],
  ["our own page without a referrer", { method: "POST", headers: from("null", "same-origin") }, true],
  ["another port of the same host", { headers: from("http://10.0.0.5:3000") }, false],
  ["another host", { method: "PUT", headers: from("http://evil.org") }, false],
  ["a host that begins like ours", { host: "node1", headers: from("http://node1.evil.org") }, false],
  ["a page without TLS of a host with it", { host: "node1", isTls: true, headers: from("http://node1") }, false],
  ["a page without an origin, such as a value", { headers: from("null") }, false],
  ["a foreign page that looks like ours", { headers: from("http://10.0.0.5:2379", "cross-site") }, false],
  ["an image in a foreign page", { headers: from("", "same-site") }, false],
  ["an address that was typed", { headers: from("", "none", opened) }, true],
  ["a link in a foreign page", { headers: from("", "cross-site", opened) }, true],
  ["a frame in a foreign page", { headers: from("", "cross-site", framed) }, false],
  ["a form in a foreign page", { method: "POST", headers: from("null", "cross-site", opened) }, false],
  ["the same without an origin", { method: "POST", headers: from("", "cross-site", opened) }, false],
];

for (const [claim, asked, passes] of CASES) {
  test(`${claim} ${passes ? "passes" : "is refused"}`, () => {
    assert.deepEqual(new Origins([]).admit(requestOf(asked), true), passes ? {} : null);
  });
}

test("only an origin listed in --cors may read the response", () => {
  const origins = new Origins(["https://App.org:443", "http://[::1]:80"]);
  for (const origin of ["https://app.org", "http://[::1]"]) {
    const cors = origins.admit(requestOf({ headers: from(origin, "cross-site") }), true);
    assert.deepEqual([cors!["access-control-allow-origin"], cors!.vary], [origin, "origin"]);
  }
  assert.equal(origins.admit(requestOf({ headers: from("http://app.org") }), true), null);
  assert.deepEqual(origins.admit(requestOf({ headers: {} }), true), { vary: "origin" });
});

test("--cors=* allows every origin to call etcd's API, with etcd's headers", () => {
  const asked = requestOf({ method: "POST", headers: from("null", "cross-site") });
  assert.deepEqual(new Origins(["*"]).admit(asked, false), {
    "access-control-allow-methods": "POST, GET, OPTIONS, PUT, DELETE",
    "access-control-allow-origin": "*",
    "access-control-allow-headers": "accept, content-type, authorization",
  });
});

test("a cross-origin page may send a staleness bound and read the response's age", () => {
  const origins = new Origins(["*"]);
  const asking = { "access-control-request-headers": "Quorate-Max-Age" };
  const before = origins.admit(
    requestOf({ method: "OPTIONS", headers: from("http://a", "cross-site", asking) }),
    false,
  );
  assert.match(before!["access-control-allow-headers"]!, /quorate-max-age, quorate-min-revision/);
  const bounded = requestOf({ method: "POST", headers: from("http://a", "cross-site", { "quorate-max-age": "2s" }) });
  for (const isKeys of [false, true])
    assert.match(origins.admit(bounded, isKeys)!["access-control-expose-headers"]!, /quorate-age/);
});

test("a CORS preflight allows the /kv/ headers and private network access", () => {
  const more = { "access-control-request-private-network": "true" };
  const cors = new Origins(["*"]).admit(
    requestOf({ method: "OPTIONS", headers: from("http://a", "cross-site", more) }),
    true,
  );
  assert.match(cors!["access-control-allow-headers"]!, /\bif-match, if-none-match, .*last-event-id, range/);
  assert.match(cors!["access-control-expose-headers"]!, /\betag\b.*\blink\b/, "lists name their next page there");
  assert.equal(cors!["access-control-allow-private-network"], "true");
});

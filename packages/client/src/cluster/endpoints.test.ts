import assert from "node:assert/strict";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import { InvalidEndpoint, readEndpoints } from "./endpoints.ts";

function urls(addresses: string | readonly string[]): string[] {
  return readEndpoints(addresses).map(({ url }) => url);
}

test("endpoints are parsed in the forms that people write", () => {
  const written: [string | string[], string[]][] = [
    ["localhost", ["http://localhost:2379"]],
    ["HTTP://LocalHost:2379/", ["http://localhost:2379"]],
    ["https://a,b,c:2380", ["https://a:2380", "https://b:2380", "https://c:2380"]],
    ["https://a:1, https://b:2 ,\n https://c", ["https://a:1", "https://b:2", "https://c:2379"]],
    [
      ["10.0.0.1", "10.0.0.2:4001"],
      ["http://10.0.0.1:4001", "http://10.0.0.2:4001"],
    ],
    ['export ETCDCTL_ENDPOINTS="https://a:2379,https://b:2379"', ["https://a:2379", "https://b:2379"]],
    ["http://[::1]:2379", ["http://[::1]:2379"]],
    ["::1", ["http://[::1]:2379"]],
    ["[fe80::1%eth0]", ["http://[fe80::1%eth0]:2379"]],
    ["unix:///run/etcd.sock", ["unix:///run/etcd.sock"]],
    ["unix:/run/etcd.sock", ["unix:///run/etcd.sock"]],
    [
      ["http://a", "unix:///run/etcd.sock"],
      ["http://a:2379", "unix:///run/etcd.sock"],
    ],
    ["http://a:2379,http://A:2379/", ["http://a:2379"]],
  ];
  for (const [addresses, expected] of written) assert.deepEqual(urls(addresses), expected, String(addresses));
});

test("an invalid endpoint is rejected with the reason", () => {
  const wrong: [string | string[], RegExp][] = [
    ["", /none was given/],
    [[], /none was given/],
    ["ftp://a", /begin with http:\/\/ or https:\/\//],
    ["http://user:secret@a:2379", /^"http:\/\/…@a:2379" .* belong into the options/],
    ["http://a:2379/v3", /has a path/],
    ["http://a:99999", /no port 99999/],
    ["http://a:http", /not HOST or HOST:PORT/],
    ["http://:2379", /not HOST or HOST:PORT/],
    ["unix://", /path of the socket is missing/],
    ["2379", /^"2379" .* a host is missing; write "http:\/\/localhost:2379"/],
  ];
  for (const [addresses, message] of wrong) {
    assert.throws(() => readEndpoints(addresses), { name: "InvalidEndpoint", message }, String(addresses));
  }
});

test("an endpoint that is not a string is rejected with an example", () => {
  // Calls it without type checks, as JavaScript programs can.
  const read = (addresses: unknown) => Reflect.apply(readEndpoints, null, [addresses]);
  assert.throws(() => read(undefined), /none was given/);
  assert.throws(() => read(2380), /"2380" is not a valid endpoint: .* "http:\/\/localhost:2380"/);
  assert.throws(() => read({ url: "http://a" }), /"an object" is not a valid endpoint: it has to be a string/);
  assert.equal(read(new URL("http://a:2379"))[0].url, "http://a:2379");
});

test("the default scheme applies until an endpoint has a scheme", () => {
  const endpoints = readEndpoints("a,http://b,c", "https");
  assert.deepEqual(
    endpoints.map(({ url }) => url),
    ["https://a:2379", "http://b:2379", "http://c:2379"],
  );
});

property("every spelling of an endpoint list parses to the same endpoints", (round) => {
  for (const random of round.cases(300)) {
    const scheme = random.pick(["http", "https"]);
    const port = 1 + random.below(65_535);
    const hosts = Array.from({ length: 1 + random.below(5) }, (_, i) =>
      random.pick([`host-${i}.example.org`, `10.0.0.${i}`, `[2001:db8::${i + 1}]`]),
    );
    const text = hosts
      .map((host, i) => {
        const shownScheme = i === 0 || random.oneIn(2) ? `${scheme}://` : "";
        const shownPort = i === hosts.length - 1 || random.oneIn(2) ? `:${port}` : "";
        const address = `${shownScheme}${host}${shownPort}${random.pick(["", "/"])}`;
        return random.oneIn(3) ? address.toUpperCase() : address;
      })
      .join(random.pick([",", ", ", " ", "\n", ";", "\r\n"]));
    assert.deepEqual(
      urls(text),
      hosts.map((host) => `${scheme}://${host}:${port}`),
      text,
    );
  }
});

property("any string parses to endpoints that round-trip, or is rejected as invalid", (round) => {
  const pieces = [
    "http",
    "s",
    "://",
    "unix:",
    "a",
    "b.c",
    ":",
    "2379",
    "/",
    "[",
    "]",
    "::1",
    ",",
    " ",
    "@",
    "%",
    "-",
    "é",
    "?",
  ];
  for (const random of round.cases(3000)) {
    const text = Array.from({ length: 1 + random.below(8) }, () => random.pick(pieces)).join("");
    try {
      for (const endpoint of readEndpoints(text)) assert.deepEqual(readEndpoints(endpoint.url), [endpoint], text);
    } catch (error) {
      if (!(error instanceof InvalidEndpoint)) throw error;
    }
  }
});

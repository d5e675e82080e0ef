import assert from "node:assert/strict";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { configOf } from "@quorate/host/config/config";
import type { ServiceUrl } from "../../../membership/src/urls.ts";
import { embeddedConfig } from "./embedded-member.ts";
import { EarlyRequests, withBoundPorts } from "./listeners.ts";

/** The port that the system "chooses" on 127.0.0.N is 40000 + N. */
function portOf({ port, host }: ServiceUrl): number {
  return port || 40_000 + Number(host.at(-1));
}

test("the bound port replaces port 0 in every URL of this member", () => {
  const config = configOf(
    new Map([
      ["name", "a"],
      ["listen-client-urls", "http://127.0.0.1:0,http://127.0.0.2:0,http://127.0.0.3:2379"],
      ["advertise-client-urls", "http://127.0.0.2:0,http://example.com:0,http://example.com:2379"],
      ["listen-peer-urls", "http://127.0.0.9:0"],
      ["initial-advertise-peer-urls", "http://127.0.0.9:0"],
      ["initial-cluster", "a=http://127.0.0.9:0,b=http://127.0.0.4:2380"],
    ]),
    false,
  );
  const bound = withBoundPorts(config, portOf);
  assert.deepEqual(
    bound.listenClientUrls.map(({ text }) => text),
    ["http://127.0.0.1:40001", "http://127.0.0.2:40002", "http://127.0.0.3:2379"],
  );
  assert.deepEqual(bound.advertiseClientUrls, [
    "http://127.0.0.2:40002",
    "http://example.com:40001",
    "http://example.com:2379",
  ]);
  assert.deepEqual(bound.advertisePeerUrls, ["http://127.0.0.9:40009"]);
  assert.deepEqual(bound.initialCluster, [
    { name: "a", peerUrls: ["http://127.0.0.9:40009"] },
    { name: "b", peerUrls: ["http://127.0.0.4:2380"] },
  ]);
});

test("an embedded member advertises its listen URLs, which default to free ports", () => {
  const alone = withBoundPorts(embeddedConfig(new Map()), portOf);
  assert.deepEqual(alone.advertiseClientUrls, ["http://127.0.0.1:40001"]);
  assert.deepEqual(alone.initialCluster, [{ name: "default", peerUrls: ["http://127.0.0.1:40001"] }]);
  const fixed = embeddedConfig(new Map([["listen-client-urls", "http://127.0.0.1:2379,unix:///run/a"]]));
  assert.deepEqual(fixed.advertiseClientUrls, ["http://127.0.0.1:2379", "unix:///run/a"]);
  const [everywhere] = embeddedConfig(new Map([["listen-client-urls", "http://0.0.0.0:2379"]])).advertiseClientUrls;
  assert.match(everywhere!, /^http:\/\/(?!0\.0\.0\.0)[\d.]+:2379$/);
});

test("a starting member rejects a member list request immediately, and queues other requests", async () => {
  const early = new EarlyRequests();
  const server = createServer((request, response) => early.handle(request, response));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  try {
    const asked = once<void>((resolve) => server.on("request", ({ url }) => url === "/version" && resolve()));
    const version = fetch(`${url}/version`);
    await asked;
    assert.equal((await fetch(`${url}/members`)).status, 503);
    early.passTo((_request: IncomingMessage, response: ServerResponse) => response.end("3.7.1"));
    assert.equal(await (await version).text(), "3.7.1");
  } finally {
    server.closeAllConnections();
    server.close();
  }
});

function once<T>(start: (resolve: (value: T) => void) => void): Promise<T> {
  return new Promise(start);
}

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { type AddressInfo, createServer as createPlainServer, isIP, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { createServer } from "node:tls";
import { ClientTls } from "@quorate/host/tls/client-tls";
import type { NameService, ServiceRecord } from "@quorate/lifecycle/bootstrap/discovery-deps";
import { silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { without } from "../../../../tests/harness/programs.ts";
import { CertificateMaker } from "../../../host/src/testing/certificates.ts";
import { checkEndpoints, type Discovery, discoverEndpoints } from "./endpoints.ts";

function namesWith(records: Readonly<Record<string, readonly ServiceRecord[]>>): NameService {
  return {
    services: async (name) => records[name] ?? Promise.reject(new Error(`no ${name}`)),
    addresses: async (host) =>
      isIP(host) > 0 ? [host] : host === "localhost" ? ["127.0.0.1", "::1"] : Promise.reject(new Error("unknown")),
  };
}

function discover(names: NameService, more: Partial<Discovery> = {}): ReturnType<typeof discoverEndpoints> {
  const usual = { domain: "a.test", serviceName: "", isInsecure: false, tls: null };
  return discoverEndpoints({ ...usual, names, timers: new ManualPlatform(), log: silentLog, ...more });
}

test("SRV records name the endpoints, and those without TLS only with --insecure-discovery", async () => {
  const names = namesWith({
    "_etcd-client-ssl._tcp.a.test": [{ target: "m1.a.test.", port: 1, priority: 2, weight: 3 }],
    "_etcd-client._tcp.a.test": [{ target: "m2.a.test", port: 2 }],
    "_etcd-client-blue._tcp.a.test": [{ target: "m3.a.test", port: 3 }],
  });
  const secure = { host: "m1.a.test", port: 1, priority: 2, weight: 3 };
  assert.deepEqual(await discover(names), [secure]);
  assert.deepEqual(await discover(names, { isInsecure: true }), [secure, { host: "m2.a.test", port: 2 }]);
  assert.deepEqual(await discover(names, { isInsecure: true, serviceName: "blue" }), [{ host: "m3.a.test", port: 3 }]);
  assert.deepEqual(await discover(names, { serviceName: "blue" }), []);
  await assert.rejects(discover(names, { domain: "b.test" }), /dns lookup errors: no _etcd-client-ssl._tcp.b.test and/);
});

test("with a CA, a discovered endpoint needs its certificate for the domain or for itself", {
  skip: without("openssl"),
}, async (t) => {
  const maker = new CertificateMaker(mkdtempSync(join(tmpdir(), "quorate-gateway-")));
  t.after(() => rmSync(maker.directory, { recursive: true }));
  for (const name of ["ca", "other"]) maker.ca(name);
  const serverOf = (name: string, names: string, authority = "ca"): Server => {
    maker.certificate(name, { names, ca: authority });
    const pair = { cert: readFileSync(maker.path(name)), key: readFileSync(maker.path(name, "key")) };
    return createServer(pair, (socket) => socket.on("error", () => {}));
  };
  const servers = [
    serverOf("domain", "DNS:a.test"),
    serverOf("itself", "IP:127.0.0.1"),
    serverOf("misnamed", "DNS:b.test"),
    serverOf("foreign", "DNS:a.test", "other"),
    createPlainServer((socket) => socket.on("error", () => {}).end("HTTP/1.1 400 Bad Request\r\n\r\n")),
  ];
  for (const server of servers) {
    t.after(() => server.close());
    await once(server.listen(0, "127.0.0.1"), "listening");
  }
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  const names = namesWith({ "_etcd-client-ssl._tcp.a.test": ports.map((port) => ({ target: "127.0.0.1", port })) });
  const trust = { certFile: null, keyFile: null, caFile: maker.path("ca"), checksServer: true, wallMs: Date.now };
  const found = await discover(names, { tls: new ClientTls(trust) });
  assert.deepEqual(
    found.map(({ port }) => port),
    ports.slice(0, 2),
  );
});

test("an endpoint that is the gateway itself, or does not resolve, is rejected", async () => {
  const check = (listenHost: string | undefined, host: string, port = 7): Promise<void> =>
    checkEndpoints([{ host, port }], { host: listenHost, port: 7, ownAddresses: ["10.0.0.1", "::1"] }, namesWith({}));
  const loops = [
    ["127.0.0.1", "localhost"],
    ["127.0.0.1", "0.0.0.0"],
    ["127.0.0.1", "::ffff:127.0.0.1"],
    ["0.0.0.0", "127.0.0.2"],
    ["0.0.0.0", "10.0.0.1"],
    [undefined, "::1"],
  ] as const;
  for (const [listenHost, host] of loops) await assert.rejects(check(listenHost, host), /should not resolve to/, host);
  await check("127.0.0.1", "127.0.0.1", 8);
  await check("127.0.0.1", "10.0.0.1");
  await check("0.0.0.0", "10.0.0.2");
  await assert.rejects(check("127.0.0.1", "gone.test"), /failed to resolve endpoint host: gone.test/);
});

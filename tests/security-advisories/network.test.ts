/**
 * Regression tests for etcd's security advisories about connections: from web pages, to configured addresses, and over
 * TLS.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { copyFileSync, readFileSync, renameSync } from "node:fs";
import { request } from "node:http";
import { type ClientHttp2Session, connect as connectHttp2 } from "node:http2";
import { createServer as createHttpsServer, request as httpsRequest, type Server } from "node:https";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { after, before, describe, it, type TestContext } from "node:test";
import { connect as connectTls } from "node:tls";
import {
  AuthEnableRequest,
  AuthEnableResponse,
  AuthRoleAddRequest,
  AuthRoleAddResponse,
  AuthUserAddRequest,
  AuthUserAddResponse,
  AuthUserGrantRoleRequest,
  AuthUserGrantRoleResponse,
} from "@quorate/api/messages";
import { freePort } from "@quorate/local-cluster/free-ports";
import { freePorts, runQuorate, ServerProcess, sleep, until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { Calls } from "../harness/rpc.ts";
import { Certificates } from "./certificates.ts";

/** Returns the status of one HTTP request. `host` is the Host header that a browser would send. */
function ask(
  port: number,
  path: string,
  options: { readonly method?: string; readonly headers?: Record<string, string>; readonly body?: string } = {},
): Promise<{ readonly status: number; readonly body: string }> {
  return new Promise((resolve, reject) => {
    const { method = "POST", headers = {}, body = "" } = options;
    const asked = request({ port, host: "127.0.0.1", path, method, headers: { connection: "close", ...headers } });
    asked.on("error", reject);
    asked.on("response", (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (chunk: string) => {
        text += chunk;
      });
      response.on("end", () => resolve({ status: response.statusCode!, body: text }));
    });
    asked.end(body);
  });
}

async function storedAt(server: ServerProcess, key: string): Promise<string | undefined> {
  const calls = new Calls(server.ports.client);
  return calls.get(key).finally(() => calls.close());
}

describe("advisories: requests from web pages", () => {
  const servers: ServerProcess[] = [];
  after(async () => {
    for (const server of servers) await server.dispose();
  });

  async function start(flags: readonly string[] = []): Promise<ServerProcess> {
    const server = await ServerProcess.quorate({ flags });
    servers.push(server);
    return server;
  }

  // covers: SA-01
  it("CVE-2018-1098: a page of another site writes nothing through a visitor's browser", async () => {
    const server = await start();
    const { ports } = server;
    const body = JSON.stringify({ key: Buffer.from("csrf").toString("base64"), value: "dg==" });
    for (const port of [ports.client, ports.peer]) {
      for (const path of ["/v3/kv/put", "/v3/kv/txn", "/v3beta/kv/put", "/v2/keys/csrf"]) {
        for (const type of ["application/x-www-form-urlencoded", "text/plain", "multipart/form-data; boundary=b"]) {
          const headers = { "content-type": type, origin: "http://evil.example" };
          const { status } = await ask(port, path, { headers, body });
          assert.ok(status >= 400, `${path} as ${type} is answered with ${status}`);
        }
      }
    }
    assert.equal(await storedAt(server, "csrf"), undefined);
  });

  // covers: SA-02
  it("CVE-2018-1099: a request whose Host is not on the allowlist is rejected on every path", async () => {
    // The harness itself sends requests to 127.0.0.1.
    const { ports } = await start(["--host-whitelist=good.example,127.0.0.1"]);
    for (const path of ["/health", "/version", "/metrics", "/livez", "/readyz", "/v3/kv/range", "/nothing"]) {
      for (const host of ["evil.example", "evil.example:2379", "good.example.evil.example"]) {
        const { status, body } = await ask(ports.client, path, { method: "GET", headers: { host } });
        assert.ok(status === 421 || status === 403 || status === 400, `${path} of ${host}: ${status} ${body}`);
      }
    }
    assert.equal(
      (await ask(ports.client, "/health", { method: "GET", headers: { host: "good.example" } })).status,
      200,
    );
  });
});

describe("advisories: configuration validation", () => {
  // covers: SA-07
  it("CVE-2020-15114: a gateway that would forward connections to itself does not start", async () => {
    const { client: port } = await freePorts();
    const end = await runQuorate([
      "gateway",
      "start",
      `--listen-addr=127.0.0.1:${port}`,
      `--endpoints=localhost:${port}`,
    ]);
    assert.equal(end.code, 1);
    assert.match(end.stderr, /should not resolve to the gateway listen addr/);
  });

  // covers: SA-13
  it("GHSA-9gp7-6833-wv89: an invalid cluster size from the discovery service fails the startup", async () => {
    const registry = await ServerProcess.quorate();
    const calls = new Calls(registry.ports.client);
    try {
      for (const size of ["-1", "99999999999999999999", "3; DROP"]) {
        await calls.put(`/_etcd/registry/token${size}/_config/size`, size);
        const end = await runQuorate([
          "serve",
          `--data-dir=${registry.directory}/other`,
          `--discovery-token=token${size}`,
          `--discovery-endpoints=http://${registry.endpoint}`,
          `--listen-client-urls=http://127.0.0.1:${await freePort()}`,
          `--advertise-client-urls=http://127.0.0.1:1`,
          `--listen-peer-urls=http://127.0.0.1:${await freePort()}`,
          `--initial-advertise-peer-urls=http://127.0.0.1:2`,
        ]);
        assert.equal(end.code, 1, `${size}: ${end.stderr}`);
        assert.match(end.stderr, /size/, size);
      }
    } finally {
      calls.close();
      await registry.dispose();
    }
  });

  // covers: SA-14
  it("GHSA-pm3m-32r3-7mfh: a negative or non-numeric retention fails the startup", async () => {
    for (const [mode, retention] of [
      ["periodic", "-1h"],
      ["periodic", "many"],
      ["revision", "-1"],
    ] as const) {
      const flags = [`--auto-compaction-mode=${mode}`, `--auto-compaction-retention=${retention}`];
      const end = await runQuorate(["serve", ...flags]);
      assert.equal(end.code, 1, `${mode} ${retention}: ${end.stderr}`);
      assert.match(end.stderr, /retention must be|CompactionRetention/);
    }
  });

  // covers: SA-16
  it("GHSA-5x4g-q5rc-36jp: weak cipher suites and protocols cannot be configured", async () => {
    for (const flag of [
      "--cipher-suites=TLS_RSA_WITH_RC4_128_SHA",
      "--tls-min-version=TLS1.1",
      "--tls-max-version=TLS1.1",
    ]) {
      const end = await runQuorate(["serve", flag]);
      assert.equal(end.code, 1, `${flag}: ${end.stderr}`);
      assert.match(end.stderr, /cipher|tls/i, flag);
    }
  });
});

describe("advisories: TLS", { skip: without("openssl") }, () => {
  const made = new Certificates();
  const servers: { close(): void }[] = [];

  before(() => {
    made.authority("ca");
    made.authority("other");
    made.issue("member", 0x11, "ca");
    made.issue("revoked", 0x12, "ca");
    made.issue("root", 0x13, "ca");
    made.issue("impostor", 0x14, "other");
    made.revoke("ca", ["12"]);
  });
  after(() => {
    for (const server of servers) server.close();
    made.dispose();
  });

  const pem = (file: string): Buffer => readFileSync(made.path(file));

  /** A mock peer: an HTTPS server that counts its requests. */
  async function member(name: string): Promise<{ url: string; server: Server; asked(): number }> {
    let count = 0;
    const server = createHttpsServer({ cert: pem(`${name}.crt`), key: pem(`${name}.key`) }, (_request, response) => {
      count++;
      response.writeHead(404, { connection: "close" }).end();
    });
    servers.push(server);
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    return { url: `https://127.0.0.1:${(server.address() as AddressInfo).port}`, server, asked: () => count };
  }

  /** Starts a member whose peers are at these URLs. It keeps dialing them until the test finishes. */
  async function dialling(t: TestContext, ...urls: readonly string[]): Promise<ServerProcess> {
    const own = `https://127.0.0.1:${await freePort()}`;
    const others = urls.map((url, i) => `other${i}=${url}`);
    const dialler = await ServerProcess.quorate({
      flags: [
        `--listen-peer-urls=${own}`,
        `--initial-advertise-peer-urls=${own}`,
        `--initial-cluster=default=${own},${others.join(",")}`,
        `--peer-cert-file=${made.path("member.crt")}`,
        `--peer-key-file=${made.path("member.key")}`,
        `--peer-trusted-ca-file=${made.path("ca.crt")}`,
      ],
      waitUntilReady: false,
    });
    t.after(() => dialler.dispose());
    return dialler;
  }

  // covers: SA-09
  it("CVE-2020-15136: every peer gets the same TLS verification, and one that fails it receives no request", async (t) => {
    const good = await member("member");
    const bad = await member("impostor");
    const alsoGood = await member("root");
    await dialling(t, good.url, bad.url, alsoGood.url);
    await until("the good ones are asked", () => good.asked() > 3 && alsoGood.asked() > 3);
    assert.equal(bad.asked(), 0);
  });

  // covers: SA-10
  it("GHSA-j86v-2vjr-fg8f: a peer that accepts connections but cannot finish a handshake does not count as reachable", async (t) => {
    let connections = 0;
    const silent = createServer((socket) => {
      connections++;
      socket.on("error", () => {}).resume();
    });
    servers.push(silent);
    await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
    const dialler = await dialling(t, `https://127.0.0.1:${(silent.address() as AddressInfo).port}`);
    await until("it is dialled", () => connections > 0);
    await sleep(500);
    assert.doesNotMatch(dialler.log, /peer became active|established TCP streaming connection|became leader/);
  });

  // covers: SA-11
  it("GHSA-h8g9-6gvh-5mrc: each connection is verified separately, so a peer whose certificate has changed is rejected", async (t) => {
    const { url, server, asked } = await member("member");
    await dialling(t, url);
    await until("it is asked", () => asked() > 3);
    let refused = 0;
    server.on("tlsClientError", () => refused++);
    server.setSecureContext({ cert: pem("impostor.crt"), key: pem("impostor.key") });
    server.closeAllConnections();
    // Requests that arrived earlier may still get a response.
    await until("it refuses", () => refused > 2);
    const before = asked();
    await until("it has tried again and again", () => refused > 5);
    assert.equal(asked(), before);
    server.setSecureContext({ cert: pem("member.crt"), key: pem("member.key") });
    await until("it is asked again", () => asked() > before);
  });

  // The time within which a new connection must reveal its protocol.
  // covers: SA-24
  it("CVE-2026-73500: connections that never finish a handshake time out, and other clients are served meanwhile", async () => {
    const { server, port } = await tlsServer([]);
    try {
      let closed = 0;
      const sockets: Socket[] = [];
      // No bytes, a partial TLS record header, and an incomplete TLS record.
      const beginnings = [Buffer.alloc(0), Buffer.from([0x16]), Buffer.from([0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3])];
      for (let i = 0; i < 600; i++) {
        const socket = connect({ port, host: "127.0.0.1" });
        socket.on("error", () => {});
        socket.on("close", () => closed++);
        socket.write(beginnings[i % beginnings.length]!);
        sockets.push(socket);
      }
      await sleep(100);
      assert.equal((await call(port, "root")).status, "0");
      assert.equal(closed, 0);
      await until("all of them are cut", () => closed === sockets.length);
      assert.equal((await call(port, "root")).status, "0");
    } finally {
      await server.dispose();
    }
  });

  /** A gRPC call over TLS; resolves with its status, or "refused" if there is no connection to make it on. */
  function call(
    port: number,
    certificate: string,
    headers: Record<string, string> = {},
  ): Promise<{ status: string; message: string }> {
    return new Promise((resolve) => {
      const options = { ca: pem("ca.crt"), cert: pem(`${certificate}.crt`), key: pem(`${certificate}.key`) };
      const session: ClientHttp2Session = connectHttp2(`https://127.0.0.1:${port}`, options);
      const end = (status: string, message: string): void => {
        resolve({ status, message });
        session.destroy();
      };
      session.on("error", () => end("refused", ""));
      session.on("close", () => end("refused", ""));
      const asked = session.request({
        ":method": "POST",
        ":path": "/etcdserverpb.KV/Range",
        "content-type": "application/grpc",
        te: "trailers",
        ...headers,
      });
      asked.on("error", () => {});
      const tell = (got: Record<string, unknown>): void => {
        if (got["grpc-status"] !== undefined) end(String(got["grpc-status"]), String(got["grpc-message"] ?? ""));
      };
      asked.on("response", tell);
      asked.on("trailers", tell);
      asked.resume();
      asked.end(Buffer.from([0, 0, 0, 0, 3, 0x0a, 1, 0x6b]));
    });
  }

  /** Reads a key through the JSON API with the certificate `name`, and resolves with the response's body. */
  async function postRange(port: number, name: string, headers: Record<string, string>): Promise<string> {
    const [ca, cert, key] = ["ca.crt", `${name}.crt`, `${name}.key`].map((file) => readFileSync(made.path(file)));
    const options = { method: "POST", headers, ca, cert, key, agent: false };
    const sent = httpsRequest(`https://127.0.0.1:${port}/v3/kv/range`, options).end('{"key":"aw=="}');
    const [response] = await once(sent, "response");
    return (await response.toArray()).join("");
  }

  /** With `before`, a stopped server, the new one takes over its directory and ports. */
  function tlsServer(
    flags: readonly string[],
    before?: ServerProcess,
  ): Promise<{ server: ServerProcess; port: number }> {
    return freePort().then(async (port) => {
      const server = await ServerProcess.quorate({
        flags: [
          `--listen-client-urls=https://127.0.0.1:${port}`,
          `--advertise-client-urls=https://127.0.0.1:${port}`,
          `--cert-file=${made.path("member.crt")}`,
          `--key-file=${made.path("member.key")}`,
          `--trusted-ca-file=${made.path("ca.crt")}`,
          "--client-cert-auth",
          ...flags,
        ],
        ...(before === undefined ? {} : { directory: before.directory, ports: before.ports }),
        waitUntilReady: false,
      });
      const isOver = (): boolean => server.hasExited || server.log.includes("ready to serve client requests");
      await until("the member serves or has ended", isOver);
      return { server, port };
    });
  }

  // covers: SA-03
  it("CVE-2018-16886, etcd#23150: a call through a gateway never has the user of a certificate, with or without Accept", async () => {
    const plain = await ServerProcess.quorate();
    const calls = new Calls(plain.ports.client);
    const user = { name: "root", password: "root-password" };
    await calls.unary("etcdserverpb.Auth/UserAdd", AuthUserAddRequest, AuthUserAddResponse, user);
    await calls.unary("etcdserverpb.Auth/RoleAdd", AuthRoleAddRequest, AuthRoleAddResponse, { name: "root" });
    const granted = { user: "root", role: "root" };
    await calls.unary("etcdserverpb.Auth/UserGrantRole", AuthUserGrantRoleRequest, AuthUserGrantRoleResponse, granted);
    await calls.unary("etcdserverpb.Auth/AuthEnable", AuthEnableRequest, AuthEnableResponse, {});
    calls.close();
    await plain.kill("SIGTERM");
    const { server, port } = await tlsServer([], plain);
    try {
      const nobody = { status: "3", message: "etcdserver: user name is empty" };
      assert.deepEqual(await call(port, "root", { "grpcgateway-accept": "application/json" }), nobody);
      assert.equal((await call(port, "root")).status, "0", "a client's own certificate says who it is");
      assert.notEqual((await call(port, "member")).status, "0", "a name that is no user's");

      // etcd's gateway marked its calls only if the request had an Accept header. node:https sends none by itself.
      for (const headers of [{}, { accept: "*/*" }]) {
        assert.match(await postRange(port, "root", headers), /CommonName of client .* will be ignored/);
        // This header gets past that rejection, as the console's requests do.
        assert.match(
          await postRange(port, "root", { ...headers, "sec-fetch-site": "same-origin" }),
          /user name is empty/,
        );
      }
    } finally {
      await server.dispose();
      await plain.dispose();
    }
  });

  it("a certificate that is added to the revocation list loses its open connections, and no other does", async (t) => {
    const list = made.path("growing-crl.pem");
    copyFileSync(made.path("crl.pem"), list);
    const { server, port } = await tlsServer([`--client-crl-file=${list}`]);
    t.after(() => server.dispose());
    const open = async (name: string): Promise<ClientHttp2Session> => {
      const session = connectHttp2(`https://127.0.0.1:${port}`, {
        ca: pem("ca.crt"),
        cert: pem(`${name}.crt`),
        key: pem(`${name}.key`),
      });
      t.after(() => session.destroy());
      await once(
        session.on("error", () => {}),
        "remoteSettings",
      );
      return session;
    };
    const [leaving, staying] = [await open("root"), await open("member")];

    made.revoke("ca", ["12", "13"]);
    renameSync(made.path("crl.pem"), list);
    made.revoke("ca", ["12"]);

    await until("the connection is closed", () => leaving.destroyed);
    assert.equal(await new Promise((resolve) => staying.ping(resolve)), null);
  });

  // covers: SA-23
  it("GHSA-3wh4-j44w-pg92: a revoked certificate is refused on every port, also where HTTP has its own", async () => {
    for (const hasHttpPort of [false, true]) {
      const http = hasHttpPort ? [`--listen-client-http-urls=https://127.0.0.1:${await freePort()}`] : [];
      const { server, port } = await tlsServer([`--client-crl-file=${made.path("crl.pem")}`, ...http]);
      try {
        assert.equal((await call(port, "root")).status, "0", server.log);
        assert.equal((await call(port, "revoked")).status, "refused");
        assert.equal((await call(port, "impostor")).status, "refused");
        for (const url of http) {
          const httpPort = Number(url.slice(url.lastIndexOf(":") + 1));
          const revoked = connectTls({
            port: httpPort,
            host: "127.0.0.1",
            ca: pem("ca.crt"),
            cert: pem("revoked.crt"),
            key: pem("revoked.key"),
          });
          let answer = "";
          revoked.on("error", () => {});
          revoked.setEncoding("utf8").on("data", (chunk: string) => {
            answer += chunk;
          });
          revoked.write("GET /health HTTP/1.1\r\nHost: a\r\n\r\n");
          await new Promise((resolve) => revoked.once("close", resolve));
          assert.match(answer, /^HTTP\/1\.1 403 .*\r\n\r\ncertificate refused: .* revoked\n$/s);
        }
      } finally {
        await server.dispose();
      }
    }
  });
});

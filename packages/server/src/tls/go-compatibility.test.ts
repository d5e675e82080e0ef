import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { TLSSocket } from "node:tls";
import type { BuiltCertificate } from "@quorate/certificates/testing";
import { acceptedAs, chainPem, rows, trustedPem } from "@quorate/certificates/testing/table";
import { MachineClock } from "@quorate/host/system/clock";
import { Credentials } from "@quorate/host/tls/credentials";
import { dialMember } from "@quorate/host/tls/dial";
import { silentLog } from "@quorate/platform";
import { ManualTime } from "@quorate/platform/testing";
import { tlsConfigFrom } from "../../../host/src/testing/certificates.ts";
import { contextOf, requestWithCertificate } from "../testing/tls-test-client.ts";
import { TlsAcceptor } from "./acceptor.ts";

// tests/certificates-vs-etcd.test.ts runs the same certificates against a real etcd.
describe("certificates are accepted exactly where etcd accepts them", () => {
  const directory = mkdtempSync(join(tmpdir(), "go-rules-"));
  const [, , own] = rows[0]!;
  const files = { "cert-file": chainPem(own), "key-file": own[0]!.keyPem, "trusted-ca-file": trustedPem };
  const clock = new MachineClock();
  const timers = new ManualTime();
  const credentials = (port: "client" | "peer"): Credentials => {
    const flags = Object.entries(files).map(([name, text]) => {
      writeFileSync(join(directory, name), text);
      return `--${port === "peer" ? "peer-" : ""}${name}=${join(directory, name)}`;
    });
    return new Credentials(tlsConfigFrom(port, ...flags), clock, silentLog);
  };
  after(() => rmSync(directory, { recursive: true, force: true }));

  const portOf = async (server: Server): Promise<number> => {
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    return (server.address() as AddressInfo).port;
  };

  for (const endpoint of ["client", "peer"] as const) {
    test(`presented by a client of the ${endpoint} port`, async () => {
      const options = { endpoint, protocols: ["http/1.1"], handshakeMs: 60_000, clock, timers, log: silentLog };
      const acceptor = new TlsAcceptor(credentials(endpoint), options);
      const server = createServer((socket) => {
        socket.on("error", () => {});
        acceptor.accept(socket, (secure) => secure.end("welcome"));
      });
      const port = await portOf(server);
      const good: string[] = [];
      for (const [what, , presented] of rows)
        if ((await requestWithCertificate(port, presented)) !== null) good.push(what);
      server.close();
      // Peers must connect from an address that their certificate lists.
      const expected = acceptedAs("client").filter((what) => endpoint === "client" || what !== "another address");
      assert.deepEqual(good, expected);
    });
  }

  test("presented by a dialed member, which receives no data if it is rejected", async () => {
    const dialling = credentials("peer");
    const hears = async (presented: readonly BuiltCertificate[]): Promise<boolean> => {
      let isHeard = false;
      const server = createServer((plain) => {
        const socket = new TLSSocket(plain, { isServer: true, secureContext: contextOf(presented) });
        socket.on("error", () => {});
        socket.on("data", () => {
          isHeard = true;
          socket.end();
        });
      });
      const isOver = new Promise((resolve) => {
        server.on("connection", (socket) => socket.on("close", resolve));
      });
      const socket = dialMember(dialling, "127.0.0.1", connect(await portOf(server), "127.0.0.1"));
      socket.on("error", () => {});
      socket.end("hello");
      await isOver;
      server.close();
      return isHeard;
    };
    const good: string[] = [];
    for (const [what, , presented] of rows) if (await hears(presented)) good.push(what);
    assert.deepEqual(good, acceptedAs("server"));
  });
});

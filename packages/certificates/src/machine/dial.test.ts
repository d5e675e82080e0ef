import assert from "node:assert/strict";
import { once } from "node:events";
import { get } from "node:http";
import { type AddressInfo, connect, type LookupFunction } from "node:net";
import { describe, test } from "node:test";
import { createServer, type TLSSocket } from "node:tls";
import { CaPool } from "../ca-pool.ts";
import { readCertificate } from "../certificate.ts";
import { certificatesIn } from "../pem.ts";
import { alternativeNames, type BuiltCertificate, buildCertificate } from "../testing/certificate-builder.ts";
import { clientContext, connectAsClient, transportTo } from "./dial.ts";
import { inspectCertificates } from "./inspect-certificates.ts";

const LOCAL = [alternativeNames("IP:7f000001")];
const good = buildCertificate({ name: "good", extensions: LOCAL });
const impostor = buildCertificate({ name: "good", extensions: LOCAL });
const context = clientContext({});
const trust = {
  authorities: () => new CaPool(certificatesIn(good.pem).map(readCertificate)),
  checksServer: true,
  wallMs: Date.now,
};

/** How programs speak to a server before they know whether they are connected. HTTP/2 is in packages/client/src/machine/tls.test.ts. */
const SPEAKERS: Readonly<Record<string, (secure: TLSSocket) => void>> = {
  "whoever writes and ends at once": (secure) => {
    secure.write("secret ");
    secure.end("secret");
  },
  "HTTP/1.1": (secure) => {
    const request = get({ host: "a.test", headers: { token: "secret" }, createConnection: () => secure });
    request.on("error", () => {});
  },
};

/** Returns what a server with this certificate receives on each connection, and whether the session was resumed. */
async function heard(
  presented: BuiltCertificate,
  version: "TLSv1.2" | "TLSv1.3",
  speak: (secure: TLSSocket) => void,
): Promise<string[]> {
  const own = { cert: presented.pem, key: presented.keyPem, ALPNProtocols: ["h2", "http/1.1"] };
  const server = createServer({ ...own, minVersion: version, maxVersion: version });
  const all: string[] = [];
  server.on("tlsClientError", () => {});
  server.on("secureConnection", (socket) => {
    if (socket.isSessionReused()) all.push("resumed");
    socket.on("error", () => {});
    socket.on("data", (bytes) => {
      all.push(bytes.toString("latin1"));
      socket.destroy();
    });
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  // A session of the first connection could be resumed by the second, which dials a name.
  for (let i = 0; i < 2; i++) {
    const isOver = new Promise((resolve) => server.once("connection", (socket) => socket.once("close", resolve)));
    const socket = transportTo({ port, host: i === 0 ? "127.0.0.1" : "localhost" });
    const secure = connectAsClient({ socket, context, host: "127.0.0.1" }, trust);
    secure.on("error", () => {});
    speak(secure);
    await isOver;
  }
  server.close();
  return all;
}

describe("a rejected server receives no data, even from a client that writes immediately", () => {
  for (const version of ["TLSv1.2", "TLSv1.3"] as const) {
    for (const [name, speak] of Object.entries(SPEAKERS)) {
      test(`${version}, ${name}`, async () => {
        assert.deepEqual(await heard(impostor, version, speak), []);
        const said = await heard(good, version, speak);
        assert.equal(said.length, 2, "a good one hears both connections, and neither resumes a session");
      });
    }
  }
});

test("TLS reaches the second address of a name when the first refuses, and verifies the certificate", async (t) => {
  const server = createServer({ cert: good.pem, key: good.keyPem, ALPNProtocols: ["h2"] }, (socket) => socket.end());
  t.after(() => server.close());
  await once(server.on("tlsClientError", () => {}).listen(0, "127.0.0.1"), "listening");
  const addresses = [
    { address: "::1", family: 6 },
    { address: "127.0.0.1", family: 4 },
  ];
  const lookup: LookupFunction = (_host, _options, found) => setImmediate(found, null, addresses);
  const to = { host: "a.test", port: (server.address() as AddressInfo).port, lookup };
  const dial = (host: string): TLSSocket =>
    connectAsClient({ socket: transportTo(to), context, host, protocols: ["h2"] }, trust);

  const secure = dial("127.0.0.1");
  await once(secure, "secureConnect");
  assert.equal(secure.alpnProtocol, "h2");
  secure.destroy();
  assert.equal((await once(dial("a.test"), "error"))[0].code, "ERR_TLS_CERT_ALTNAME_INVALID");
  assert.equal((await inspectCertificates(connect(to), "a.test")).length, 1);
});

test("TLS to a name passes on the option that turns Nagle's algorithm off", (t) => {
  const tlsConnect = t.mock.method(process.getBuiltinModule("node:tls"), "connect");
  const socket = transportTo({ host: "a.test", port: 1, noDelay: true, lookup: () => {} });
  connectAsClient({ socket, context, host: "a.test" }, trust).destroy();
  assert.partialDeepStrictEqual(tlsConnect.mock.calls[0]!.arguments, [{ noDelay: true }]);
});

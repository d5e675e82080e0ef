import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { createServer } from "node:tls";
import { alternativeNames, basicConstraints, buildCertificate } from "@quorate/certificates/testing";
import { ClientTls, type ClientTlsOptions } from "./client-tls.ts";

const directory = mkdtempSync(join(tmpdir(), "client-tls-"));
const file = (name: string, text: string): string => {
  writeFileSync(join(directory, name), text);
  return join(directory, name);
};
const root = buildCertificate({ name: "root", extensions: [basicConstraints(true)] });
const issuing = buildCertificate({ name: "issuing", by: root, extensions: [basicConstraints(true)] });
const other = buildCertificate({ name: "other", extensions: [basicConstraints(true)] });
const leaf = buildCertificate({ name: "leaf", by: issuing, extensions: [alternativeNames("IP:7f000001")] });
const server = createServer({ cert: leaf.pem, key: leaf.keyPem, ALPNProtocols: ["h2"] }, (socket) => {
  socket.on("error", () => {});
  socket.end("hello");
});
const { SSL_CERT_FILE, SSL_CERT_DIR } = process.env;

before(() => new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve)));
after(() => {
  server.close();
  Object.assign(process.env, { SSL_CERT_FILE: SSL_CERT_FILE ?? "", SSL_CERT_DIR: SSL_CERT_DIR ?? "" });
  rmSync(directory, { recursive: true, force: true });
});

/**
 * Connects with these options. Resolves with the server's response, or with the reason why the client rejected the
 * server.
 */
function heard(options: Partial<ClientTlsOptions>, host = "127.0.0.1"): Promise<string> {
  const none = { certFile: null, keyFile: null, caFile: null, checksServer: true, wallMs: Date.now };
  const { port } = server.address() as AddressInfo;
  const socket = new ClientTls({ ...none, ...options }).connect({ host, port });
  return new Promise((resolve) => {
    socket.on("data", (bytes) => resolve(bytes.toString()));
    socket.on("error", (error) => resolve(error.message));
  });
}

test("a server is trusted if the given CA has signed it, regardless of who signed that CA", async () => {
  assert.equal(await heard({ caFile: file("issuing.pem", issuing.pem) }), "hello");
  assert.match(await heard({ caFile: file("other.pem", other.pem) }), /x509: certificate signed by unknown authority$/);
  assert.match(await heard({ caFile: file("issuing.pem", issuing.pem) }, "localhost"), /not valid for any names/);
  assert.equal(await heard({ checksServer: false }), "hello");
});

test("without a CA file, the system's trust store is used", async () => {
  Object.assign(process.env, { SSL_CERT_FILE: file("system.pem", issuing.pem), SSL_CERT_DIR: directory });
  assert.equal(await heard({}), "hello");
  rmSync(directory, { recursive: true });
  assert.match(await heard({}), /signed by unknown authority$/);
});

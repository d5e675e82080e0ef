import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer as createPlainServer, type Server } from "node:net";
import { type TestContext, test } from "node:test";
import { createServer } from "node:tls";
import { basicConstraints, buildCertificate } from "../testing/certificate-builder.ts";
import { inspectCertificates } from "./inspect-certificates.ts";

const authority = buildCertificate({ name: "authority", extensions: [basicConstraints(true)] });
const ended = buildCertificate({ name: "ended", by: authority, notAfter: new Date("2021-01-01") });

async function subjectsAt(server: Server, t: TestContext): Promise<string[]> {
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const socket = connect((server.address() as AddressInfo).port, "127.0.0.1");
  return (await inspectCertificates(socket, "127.0.0.1")).map(({ subject }) => subject);
}

for (const maxVersion of ["TLSv1.2", "TLSv1.3"] as const) {
  for (const requestCert of [false, true]) {
    test(`an expired certificate can be inspected in ${maxVersion}${requestCert ? " of a server that requires a client certificate" : ""}`, async (t) => {
      const own = { cert: ended.pem + authority.pem, key: ended.keyPem };
      const server = createServer({ ...own, maxVersion, requestCert, rejectUnauthorized: true });
      assert.deepEqual(await subjectsAt(server, t), ["CN=ended", "CN=authority"]);
    });
  }
}

test("a server without TLS is an error", async (t) => {
  const server = createPlainServer((socket) => socket.on("error", () => {}).end("HTTP/1.1 400 Bad Request\r\n\r\n"));
  await assert.rejects(subjectsAt(server, t));
});

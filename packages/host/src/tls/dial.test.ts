import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { createServer } from "node:tls";
import {
  alternativeNames,
  type BuiltCertificate,
  basicConstraints,
  buildCertificate,
  extendedKeyUsage,
  extension,
} from "@quorate/certificates/testing";
import { silentLog } from "@quorate/platform";
import { MachineClock } from "../system/clock.ts";
import { tlsConfigFrom } from "../testing/certificates.ts";
import type { CertificateGate } from "./certificate-gate.ts";
import { Credentials } from "./credentials.ts";
import { dialMember } from "./dial.ts";

const directory = mkdtempSync(join(tmpdir(), "dial-"));
after(() => rmSync(directory, { recursive: true }));

const LOCAL = alternativeNames("IP:7f000001");
const ca = buildCertificate({ name: "ca", extensions: [basicConstraints(true)] });
const member = { name: "member", by: ca, extensions: [LOCAL] };
const stranger = { name: "member", extensions: [LOCAL] };

/** A registry in which every certificate is revoked. */
const gate: CertificateGate = {
  formerCas: () => [],
  issuerIn: () => "ca",
  checkDialed: () => "revoked",
  checkAccepted: () => assert.fail(),
};

/** Resolves with the error of dialing a server that presents this certificate, or with "accepted". */
async function outcomeOf({ pem, keyPem }: BuiltCertificate, acceptsRevoked: boolean): Promise<string> {
  const own = buildCertificate(member);
  const files = { "cert-file": own.pem, "key-file": own.keyPem, "trusted-ca-file": ca.pem };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
  const flags = Object.keys(files).map((name) => `--peer-${name}=${join(directory, name)}`);
  const config = tlsConfigFrom("peer", ...flags, "--peer-cert-allowed-cn=member");
  const server = createServer({ cert: pem, key: keyPem }, (socket) => socket.on("error", () => {}).end());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const raw = connect((server.address() as AddressInfo).port, "127.0.0.1");
  const credentials = new Credentials(config, new MachineClock(), silentLog, gate);
  return once(dialMember(credentials, "127.0.0.1", raw, [], acceptsRevoked).resume(), "close")
    .then(
      () => "accepted",
      (error: Error) => error.message,
    )
    .finally(() => server.close());
}

test("a revoked certificate passes only where it is asked for", async () => {
  assert.equal(await outcomeOf(buildCertificate(member), false), "revoked");
  assert.equal(await outcomeOf(buildCertificate(member), true), "accepted");
});

const UNKNOWN = extension("1.2.3.4", Buffer.from([5, 0]), true);
const notAfter = new Date("2021-01-01");

// Verification stops at the first fault, so an unusual one must not hide the others.
for (const [what, parts, error] of [
  ["untrusted", stranger, /unknown authority/],
  ["expired", { ...member, notAfter }, /expired/],
  ["for another host", { ...member, extensions: [alternativeNames("IP:0a000001")] }, /valid for 10/],
  ["for another name", { ...member, name: "other" }, /authentication failed/],
  ["for clients", { ...member, extensions: [LOCAL, extendedKeyUsage("clientAuth")] }, /key usage/],
  ["untrusted, with an unknown critical extension", { ...stranger, extensions: [LOCAL, UNKNOWN] }, /critical/],
  ["expired, with an unknown critical extension", { ...member, notAfter, extensions: [LOCAL, UNKNOWN] }, /critical/],
] as const) {
  test(`where revoked certificates pass, one that is ${what} does not`, async () => {
    assert.match(await outcomeOf(buildCertificate(parts), true), error);
  });
}

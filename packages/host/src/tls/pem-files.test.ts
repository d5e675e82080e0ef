import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { buildCertificate, rsaKey } from "@quorate/certificates/testing";
import { without } from "../../../../tests/harness/programs.ts";
import { CertificateMaker } from "../testing/certificates.ts";
import { type KeyPair, MalformedRevocationList, readPair, revokedSerials } from "./pem-files.ts";

describe("a certificate and its key", () => {
  const directory = mkdtempSync(join(tmpdir(), "tls-files-"));
  const [certFile, keyFile] = [join(directory, "cert"), join(directory, "key")];
  after(() => rmSync(directory, { recursive: true, force: true }));

  const read = (cert: string, key: string): KeyPair => {
    writeFileSync(certFile, cert);
    writeFileSync(keyFile, key);
    return readPair({ certFile, keyFile });
  };
  const ec = buildCertificate({ name: "ec" });
  const rsa = buildCertificate({ name: "rsa", key: rsaKey(2048) });
  const sec1 = ec.key.export({ type: "sec1", format: "pem" }) as string;
  const pkcs1 = rsa.key.export({ type: "pkcs1", format: "pem" }) as string;
  const parameters = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";

  test("are accepted in every form that etcd accepts, in one file or two, in either order", () => {
    for (const [what, { name, pem }, cert, key] of [
      ["PKCS 8", ec, ec.pem, ec.keyPem],
      ["SEC 1, as openssl writes it", ec, ec.pem, parameters + sec1],
      ["PKCS 8 of RSA", rsa, rsa.pem, rsa.keyPem],
      ["PKCS 1", rsa, rsa.pem, pkcs1],
      ["one file, certificate first", ec, ec.pem + ec.keyPem, ec.pem + ec.keyPem],
      ["one file, key first", ec, sec1 + ec.pem, sec1 + ec.pem],
      ["text around", ec, `Certificate: of mine\n${ec.pem}the end\n`, `# key\n${ec.keyPem}the end\n`],
      ["Windows' line ends", ec, ec.pem.replaceAll("\n", "\r\n"), ec.keyPem.replaceAll("\n", "\r\n")],
    ] as const) {
      const pair = read(cert, key);
      assert.deepEqual([pair.cert, pair.warning], [pem, null], `${what}: ${name}`);
    }
    const chain = read(rsa.keyPem + rsa.pem + ec.pem, rsa.keyPem + rsa.pem + ec.pem);
    assert.equal(chain.cert, rsa.pem + ec.pem);
  });

  test("that are unusable are rejected with a reason", () => {
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const encrypted = { cipher: "aes-256-cbc", passphrase: "secret", format: "pem" } as const;
    const weak = buildCertificate({ name: "weak", key: rsaKey(1000) });
    for (const [cert, key, reason] of [
      [ec.pem, privateKey.export({ type: "pkcs8", format: "pem" }) as string, /does not match the certificate/],
      [ec.pem, rsa.keyPem, /does not match the certificate/],
      [ec.pem, rsa.keyPem + ec.keyPem, /does not match the certificate/],
      [ec.pem, ec.key.export({ type: "pkcs8", ...encrypted }) as string, /the key is encrypted/],
      [rsa.pem, rsa.key.export({ type: "pkcs1", ...encrypted }) as string, /the key is encrypted/],
      [weak.pem, weak.keyPem, /1000-bit RSA keys are insecure/],
      [ec.keyPem, ec.pem, /cannot use TLS certificate .*it has a key/],
    ] as const) {
      assert.throws(() => read(cert, key), reason);
    }
  });

  test("of 1024 bits are used with a warning", () => {
    const old = buildCertificate({ name: "old", key: rsaKey(1024) });
    assert.match(read(old.pem, old.keyPem).warning!, /^TLS key .*key has 1024 bits, which can be broken/);
  });
});

describe("a revocation list", { skip: without("openssl") }, () => {
  const made = new CertificateMaker(mkdtempSync(join(tmpdir(), "crl-")));
  after(() => rmSync(made.directory, { recursive: true, force: true }));

  test("is read as DER and as PEM, and a malformed one is rejected with the file's name", () => {
    made.ca("ca");
    made.revocationList(["0102", "00FFEEDDCCBBAA99887766554433221100"]);
    const expected = new Set([0x102n, 0xffeeddccbbaa99887766554433221100n]);
    assert.deepEqual(revokedSerials(readFileSync(made.path("crl", "pem"))), expected);
    const der = readFileSync(made.path("crl", "der"));
    assert.deepEqual(revokedSerials(der), expected);
    made.revocationList([]);
    assert.deepEqual(revokedSerials(readFileSync(made.path("crl", "pem"))), new Set());
    for (let length = 0; length < der.length; length++) {
      assert.throws(() => revokedSerials(der.subarray(0, length)), MalformedRevocationList);
    }
    assert.throws(() => revokedSerials(Buffer.from("no list")), MalformedRevocationList);
  });
});

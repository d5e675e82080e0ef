import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { CaPool } from "../ca-pool.ts";
import { readCertificate } from "../certificate.ts";
import { certificatesIn } from "../pem.ts";
import { buildCertificate } from "../testing/certificate-builder.ts";
import { bundledCas, systemCas } from "./system-cas.ts";
import { SystemTrust } from "./system-trust.ts";

const directory = mkdtempSync(join(tmpdir(), "system-authorities-"));
after(() => rmSync(directory, { recursive: true, force: true }));

test("system CAs are loaded from the locations in the environment variables, without duplicates or corrupt certificates", () => {
  const all = ["one", "two", "three", "four"].map((name) => buildCertificate({ name }).pem);
  const [one, two, three, four] = all;
  const path = (name: string): string => join(directory, name);
  for (const each of ["a", "b"]) mkdirSync(path(each));
  writeFileSync(path("bundle.pem"), `# one\n${one}# two\n${two}${three!.slice(0, 200)}\n`);
  writeFileSync(path("a/one.pem"), one!);
  writeFileSync(path("a/no certificate"), "hello");
  writeFileSync(path("b/three.pem"), three!);
  writeFileSync(path("b/distrusted.trust.crt"), four!.replaceAll("CERTIFICATE", "TRUSTED CERTIFICATE"));
  writeFileSync(path("extra.pem"), four!);
  const names = (environment: Record<string, string>): string[] => {
    const authorities = CaPool.readable(systemCas(environment));
    const found = certificatesIn(all.join("")).flatMap((each) => authorities.named(readCertificate(each).subject));
    return found.map(({ x509 }) => x509.subject.slice("CN=".length));
  };
  const file = { SSL_CERT_FILE: path("bundle.pem") };
  assert.deepEqual(names({ ...file, SSL_CERT_DIR: `${path("a")}:${path("b")}` }), ["one", "two", "three"]);
  assert.deepEqual(names({ ...file, SSL_CERT_DIR: path("a"), NODE_EXTRA_CA_CERTS: path("extra.pem") }), [
    "one",
    "two",
    "four",
  ]);
  assert.deepEqual(names({ SSL_CERT_FILE: path("nowhere"), SSL_CERT_DIR: path("nowhere") }), []);
});

test("on a system without CAs, servers are verified with Node's bundled CAs plus NODE_EXTRA_CA_CERTS", () => {
  const own = buildCertificate({ name: "company" }).pem;
  const file = join(directory, "company.pem");
  writeFileSync(file, own);
  const nowhere = { files: [], directories: [] };
  const [company, bundled] = [own, bundledCas()[0]!].map((each) => readCertificate(certificatesIn(each)[0]!));
  const trusted = (environment: Record<string, string>): boolean[] => {
    const { dialling, accepting } = new SystemTrust(environment, nowhere);
    return [company!, bundled!].flatMap((each) => [dialling.has(each), accepting.has(each)]);
  };
  assert.deepEqual(trusted({}), [false, false, true, false]);
  assert.deepEqual(trusted({ NODE_EXTRA_CA_CERTS: file }), [true, true, true, false]);
  assert.deepEqual(trusted({ SSL_CERT_FILE: file }), [true, true, false, false]);
  assert.deepEqual(new SystemTrust({}, { files: [file], directories: [] }).dialling.has(bundled!), false);
});

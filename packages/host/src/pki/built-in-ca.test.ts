import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { createPublicKey, generateKeyPairSync, X509Certificate } from "node:crypto";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { CaPool, certificatesIn, readCertificate, verifyPeer } from "@quorate/certificates";
import { pathOf, without } from "../../../../tests/harness/programs.ts";
import { temporaryCertificate } from "../../../server/src/bootstrap/pre-join-listeners.ts";
import { rewriteAsLegacy } from "../testing/legacy-certificates.ts";
import { issuedAtMsOf } from "../tls/certificate-issuer.ts";
import { BuiltInCa } from "./built-in-ca.ts";

const directories: string[] = [];
after(() => {
  for (const directory of directories) rmSync(directory, { recursive: true });
});

const DAY_MS = 24 * 60 * 60 * 1000;
const START_MS = Date.UTC(2026, 5, 1);
const HOST = "10.0.0.1";
const at = (wallMs: number) => ({ wallMs: () => wallMs, monotonicMs: () => 0 });

function begun(wallMs = START_MS): BuiltInCa {
  const directory = mkdtempSync(join(tmpdir(), "authority-"));
  directories.push(directory);
  const ca = new BuiltInCa(directory);
  ca.create(at(wallMs));
  assert.equal(ca.renew(HOST, at(wallMs)), "renewed");
  return ca;
}

function verdictOf(ca: BuiltInCa, pem: string, purpose: "server" | "client", host: string, wallMs: number) {
  const authorities = new CaPool([readCertificate(new X509Certificate(ca.certificatePem))]);
  const verdict = verifyPeer(certificatesIn(pem), { authorities, purpose, wallMs }, purpose === "server" ? host : null);
  return "refusal" in verdict ? verdict.refusal.text : "good";
}

test("a member certificate is valid for server and client use, and only for the member's address", () => {
  const ca = begun();
  const pem = ca.certify(createPublicKey(ca.memberKey()), HOST, at(START_MS));
  for (const wallMs of [START_MS - DAY_MS / 2, START_MS, START_MS + 364 * DAY_MS]) {
    assert.equal(verdictOf(ca, pem, "server", HOST, wallMs), "good");
    assert.equal(verdictOf(ca, pem, "client", HOST, wallMs), "good");
  }
  assert.match(verdictOf(ca, pem, "server", "10.0.0.2", START_MS), /valid for .*10\.0\.0\.1/);
  assert.match(verdictOf(begun(), pem, "server", HOST, START_MS), /unknown authority/);
  assert.match(verdictOf(ca, pem, "server", HOST, START_MS + 366 * DAY_MS), /expired/);
});

test("a client certificate is valid only for client use, and never has the member name", () => {
  const ca = begun();
  const pem = ca.identify("app", 30 * DAY_MS, at(START_MS));
  assert.equal(certificatesIn(pem)[0]!.subject, "O=quorate\nCN=app");
  assert.equal(verdictOf(ca, pem, "client", "", START_MS), "good");
  assert.notEqual(verdictOf(ca, pem, "server", HOST, START_MS), "good");
  assert.match(verdictOf(ca, pem, "client", "", START_MS + 31 * DAY_MS), /expired/);
  assert.throws(() => ca.identify("quorate-member", DAY_MS, at(START_MS)), /name of all members/);
});

test("a member certificate is renewed after half of its lifetime or for a new address, with the same key", () => {
  const ca = begun();
  const key = createPublicKey(ca.memberKey()).export({ type: "spki", format: "pem" });
  assert.equal(ca.renew(HOST, at(START_MS + 180 * DAY_MS)), "still valid");
  assert.equal(ca.renew("10.0.0.9", at(START_MS + 180 * DAY_MS)), "renewed");
  assert.equal(ca.renew("10.0.0.9", at(START_MS + 370 * DAY_MS)), "renewed");
  assert.equal(createPublicKey(ca.memberKey()).export({ type: "spki", format: "pem" }), key);
});

test("a removed member keeps no key, and gets a certificate for a new one if a rescue brings the CA key back", () => {
  const [ca, voter] = [begun(), begun()];
  voter.adopt(ca.state());
  const { publicKey } = ca.ownCertificate!;
  ca.deleteAllKeys();
  assert.deepEqual(readdirSync(ca.directory), ["authority.pem", "member.pem", "removed.pem"]);
  ca.memberKey();
  assert.equal(ca.renew(HOST, at(START_MS)), "no key");
  assert.equal(ca.hasDeletedKeys, true);
  ca.adopt(voter.state());
  assert.equal(ca.renew(HOST, at(START_MS)), "renewed");
  assert.equal(ca.hasDeletedKeys, false);
  assert.ok(ca.ownCertificate!.checkPrivateKey(ca.memberKey()) && !ca.ownCertificate!.publicKey.equals(publicKey));
});

test("an interrupted deletion of the member's key is completed, and a key for a rejoin is kept", () => {
  const ca = begun();
  const keyPath = join(ca.directory, "member.key");
  const key = readFileSync(keyPath);
  ca.deleteAllKeys();
  writeFileSync(keyPath, key);
  ca.finishKeyDeletion();
  assert.deepEqual(readdirSync(ca.directory), ["authority.pem", "member.pem", "removed.pem"]);
  const next = ca.memberKey();
  ca.finishKeyDeletion();
  assert.ok(ca.memberKey().equals(next));
});

test("only the owner can read the CA files", () => {
  const { directory } = begun();
  assert.deepEqual(readdirSync(directory), ["authority.key", "authority.pem", "member.key", "member.pem"]);
  for (const name of readdirSync(directory)) assert.equal(statSync(join(directory, name)).mode & 0o777, 0o600, name);
});

test("a new voter accepts only the matching CA key, and then derives the same join token secret as its peers", () => {
  const [first, second] = [begun(), begun()];
  const key = createPublicKey(second.memberKey());
  second.accept(first.certify(key, HOST, at(START_MS)), first.certificatePem, "q1-code");
  assert.equal(second.invitation, "q1-code");
  assert.equal(second.renew(HOST, at(START_MS + 300 * DAY_MS)), "no key");
  const strange = generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey;
  assert.throws(() => second.becomeVoter(strange.export({ type: "pkcs8", format: "pem" }) as string), /not the CA key/);
  second.becomeVoter(first.keyPem);
  assert.deepEqual(second.joinTokenSecret, first.joinTokenSecret);
  assert.equal(second.invitation, null);
});

const WRONG_CLOCKS = {
  "three days ahead": START_MS + 3 * DAY_MS,
  "a year ahead": START_MS + 365 * DAY_MS,
  "in 1970": 0,
};
const memberPem = ({ directory }: BuiltInCa): string => readFileSync(join(directory, "member.pem"), "latin1");

for (const [wrong, wrongMs] of Object.entries(WRONG_CLOCKS)) {
  for (const release of ["this release", "an earlier release"]) {
    test(`a CA that ${release} made with the clock ${wrong} works once the clock is right, with the same key`, () => {
      const ca = begun(wrongMs);
      if (release !== "this release") rewriteAsLegacy(ca);
      const [fingerprint, secret] = [ca.fingerprint, ca.joinTokenSecret];
      ca.renew(HOST, at(START_MS));
      assert.equal(verdictOf(ca, memberPem(ca), "server", HOST, START_MS), "good");
      assert.ok(memberPem(ca).endsWith(ca.certificatePem));
      assert.deepEqual([ca.fingerprint, ca.joinTokenSecret], [fingerprint, secret]);
      assert.equal(ca.renew(HOST, at(START_MS)), "still valid");
    });
  }

  test(`a renewal with the clock ${wrong} leaves a certificate that machines with the right time accept`, () => {
    const ca = begun();
    assert.equal(ca.renew(HOST, at(wrongMs), true), "renewed");
    assert.equal(verdictOf(ca, memberPem(ca), "client", HOST, START_MS), "good");
  });
}

test("a client file created with the clock ahead is valid immediately, even before the member has reissued an earlier CA certificate", () => {
  const aheadMs = START_MS + 3 * DAY_MS;
  const builtInCa = begun(aheadMs);
  rewriteAsLegacy(builtInCa);
  assert.match(verdictOf(builtInCa, memberPem(builtInCa), "server", HOST, START_MS), /not yet valid/);
  const [own, ca] = certificatesIn(builtInCa.identify("app", DAY_MS, at(aheadMs)));
  const authorities = new CaPool([readCertificate(ca!)]);
  assert.ok("chain" in verifyPeer([own!], { authorities, purpose: "client", wallMs: START_MS }, null));
  assert.equal(issuedAtMsOf(own!), aheadMs);
});

test("adopting the CA from another voter's copy keeps this member's certificate, even if both reissued the CA certificate separately", () => {
  const [first, second] = [begun(), begun()];
  rewriteAsLegacy(first);
  second.adopt(first.state());
  for (const each of [first, second]) each.renew(HOST, at(START_MS));
  assert.notEqual(first.certificatePem, second.certificatePem);
  assert.equal(verdictOf(first, memberPem(second), "client", HOST, START_MS), "good");
  second.adopt(first.state());
  assert.ok(second.hasMemberCertificate);
});

test("every kind of certificate passes OpenSSL's strict checks", { skip: without("openssl") }, () => {
  const now = at(Date.now());
  const builtInCa = begun(Date.now());
  rewriteAsLegacy(builtInCa);
  const [earlierCa, earlierMember] = [builtInCa.certificatePem, memberPem(builtInCa)];
  const verified = (ca: string, pem: string, purpose: string): string => {
    const [caFile, file] = [join(builtInCa.directory, "ca"), join(builtInCa.directory, "checked")];
    writeFileSync(caFile, ca);
    writeFileSync(file, pem);
    const flags = ["-x509_strict", "-purpose", purpose, "-CAfile", caFile, "-untrusted", file];
    const { status, stdout, stderr } = spawnSync(pathOf("openssl"), ["verify", ...flags, file], { encoding: "utf8" });
    return status === 0 ? "good" : stdout + stderr;
  };
  assert.match(verified(earlierCa, earlierMember, "sslserver"), /Missing Authority Key Identifier/);
  assert.equal(builtInCa.renew(HOST, now), "renewed");
  const observer = builtInCa.certifyObserver(createPublicKey(builtInCa.memberKey()), [HOST], now);
  // Clients of an upgraded cluster still hold the earlier CA certificate.
  for (const ca of [earlierCa, builtInCa.certificatePem]) {
    assert.equal(verified(ca, ca, "any"), "good");
    assert.equal(verified(ca, builtInCa.identify("app", DAY_MS, now), "sslclient"), "good");
    for (const pem of [memberPem(builtInCa), observer]) {
      for (const purpose of ["sslserver", "sslclient"]) assert.equal(verified(ca, pem, purpose), "good");
    }
  }
  const { cert } = temporaryCertificate();
  assert.equal(verified(cert, cert, "sslserver"), "good");
});

test("checking a caller for the member's own key fails for a corrupt or deleted key, and generates no key", () => {
  const ca = begun();
  const own = ca.ownCertificate!;
  assert.equal(ca.certifiesOwnKey(own), true);
  assert.equal(ca.certifiesOwnKey(begun().ownCertificate!), false);
  writeFileSync(join(ca.directory, "member.key"), "");
  assert.equal(ca.certifiesOwnKey(own), false);
  ca.deleteAllKeys();
  assert.equal(ca.certifiesOwnKey(own), false);
  assert.ok(!readdirSync(ca.directory).includes("member.key"));
});

test("a member key that cannot be seen is neither replaced nor taken for another member's", () => {
  const ca = begun();
  rmSync(join(ca.directory, "member.key"));
  symlinkSync("member.key", join(ca.directory, "member.key"));
  assert.throws(() => ca.memberKey(), { code: "ELOOP" });
  assert.throws(() => ca.certifiesOwnKey(ca.ownCertificate!), { code: "ELOOP" });
});

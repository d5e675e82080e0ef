import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createPrivateKey, X509Certificate } from "node:crypto";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { CaPool, certificatesIn, verifyPeer } from "@quorate/certificates";
import type { CaTrust } from "@quorate/lifecycle/pki/ca-trust";
import { pathOf, without } from "../../../../tests/harness/programs.ts";
import { MachineClock } from "../system/clock.ts";
import { BuiltInCa } from "./built-in-ca.ts";
import { CA_CRYPTO, crossSigned, newCa } from "./ca-certificates.ts";

const HOST = "10.0.0.1";
const clock = new MachineClock();
const root = mkdtempSync(join(tmpdir(), "quorate-ca-files-"));
after(() => rmSync(root, { recursive: true }));

/** Fails instead of making the file change number `changesLeft`, counted from 0. */
class CrashingCa extends BuiltInCa {
  changesLeft = Number.POSITIVE_INFINITY;

  protected override write(name: string, text: string): void {
    if (this.changesLeft-- === 0) throw new Error("crash");
    super.write(name, text);
  }

  protected override remove(name: string): void {
    if (this.changesLeft-- === 0) throw new Error("crash");
    super.remove(name);
  }
}

/** Returns a voter's files, and the trust of each phase of a rotation. */
function beforeRotation() {
  const ca = new CrashingCa(mkdtempSync(join(root, "ca-")));
  ca.create(clock);
  ca.renew(HOST, clock);
  const old = { fingerprint: ca.fingerprint.toString("hex"), certificate: ca.certificatePem };
  const next = newCa(clock);
  const chain = [crossSigned(next, ca.signer(), clock), old.certificate];
  const trust: CaTrust = { issuer: old, next, trusted: [next], former: [], chain: [] };
  const reissue: CaTrust = { issuer: next, next: null, trusted: [old], former: [], chain };
  return { ca, old, next, trust, reissue, dropped: { ...reissue, trusted: [], former: [old] } };
}

function isVerifiedBy(ca: BuiltInCa, trusted: string): boolean {
  const chain = certificatesIn(readFileSync(`${ca.directory}/member.pem`, "latin1"));
  const authorities = CaPool.readable([trusted]);
  return "chain" in verifyPeer(chain, { authorities, purpose: "server", wallMs: clock.wallMs() }, HOST);
}

test("a directory that was never rotated has the files of earlier releases, with one CA certificate", () => {
  const { ca } = beforeRotation();
  assert.deepEqual(readdirSync(ca.directory), ["authority.key", "authority.pem", "member.key", "member.pem"]);
  assert.equal(readFileSync(`${ca.directory}/authority.pem`, "latin1"), ca.certificatePem);
});

test("after a crash at any write of a rotation, the key fits the CA, old clients verify the member, and a retry completes it", () => {
  for (let crashAt = 0, hasCrashed = true; hasCrashed; crashAt++) {
    const { ca, old, next, trust, reissue, dropped } = beforeRotation();
    const oldKey = ca.keyPem;
    const steps = [
      () => ca.keyOf(next.fingerprint) ?? ca.saveKey(next.fingerprint, next.key),
      ...[trust, reissue, dropped].flatMap((each) => [() => ca.install(each), () => ca.renew(HOST, clock)]),
    ];
    ca.changesLeft = crashAt;
    for (const step of steps) {
      try {
        step();
      } catch (error) {
        assert.equal((error as Error).message, "crash");
        assert.ok(new X509Certificate(ca.certificatePem).checkPrivateKey(createPrivateKey(ca.keyPem)));
        assert.ok(isVerifiedBy(ca, old.certificate));
        assert.notEqual(ca.ownSigner(), null);
        step();
      }
    }
    hasCrashed = ca.changesLeft < 0;
    assert.deepEqual(ca.trustedFingerprints, [next.fingerprint]);
    assert.ok(isVerifiedBy(ca, old.certificate) && isVerifiedBy(ca, next.certificate));
    for (const name of readdirSync(ca.directory))
      assert.notEqual(readFileSync(`${ca.directory}/${name}`, "latin1"), oldKey);
  }
});

test("a voter without the new key deletes the old one, and accepts only the new CA's key", () => {
  const { ca, next, reissue } = beforeRotation();
  ca.install(reissue);
  assert.equal(ca.renew(HOST, clock), "no key");
  assert.throws(() => ca.saveKey(next.fingerprint, newCa(clock).key), /is not the CA key/);
  ca.saveKey(next.fingerprint, next.key);
  ca.install(reissue);
  assert.deepEqual([ca.renew(HOST, clock), ca.renew(HOST, clock)], ["renewed", "still valid"]);
});

test("a new client trusts only the new CA, and a copy of the CA knows the former one", () => {
  const { ca, old, next, dropped } = beforeRotation();
  ca.saveKey(next.fingerprint, next.key);
  ca.install(dropped);
  assert.deepEqual(
    certificatesIn(ca.identify("app", 1000, clock))
      .slice(1)
      .map(String),
    [next.certificate],
  );
  const copy = new BuiltInCa(mkdtempSync(join(root, "copy-")));
  copy.adopt(ca.state());
  copy.renew(HOST, clock);
  assert.deepEqual(copy.cas, ca.cas);
  assert.ok(isVerifiedBy(copy, old.certificate));
});

test("the signatures of a rotation verify only with the right keys and a single certificate", () => {
  const { old, next, reissue } = beforeRotation();
  const { isCa, hasSigned, hasCrossSigned } = CA_CRYPTO;
  const [cross, signature] = [reissue.chain[0]!, CA_CRYPTO.sign("plan", next.key)];
  assert.ok(isCa(old) && isCa(next) && hasSigned(next, "plan", signature) && hasCrossSigned(old, next, cross));
  assert.ok(!isCa({ ...next, certificate: old.certificate }) && !isCa({ ...next, certificate: "" }));
  assert.ok(!isCa({ ...next, certificate: next.certificate + old.certificate }));
  assert.ok(!hasSigned(old, "plan", signature) && !hasSigned(next, "other", signature));
  assert.ok(!hasCrossSigned(next, next, cross) && !hasCrossSigned(old, old, cross));
});

test("OpenSSL's strict checks accept a reissued certificate with either CA", { skip: without("openssl") }, () => {
  const { ca, old, next, reissue } = beforeRotation();
  ca.saveKey(next.fingerprint, next.key);
  ca.install(reissue);
  ca.renew(HOST, clock);
  const [member, trusted] = [`${ca.directory}/member.pem`, join(root, "trusted.pem")];
  for (const { certificate } of [old, next]) {
    writeFileSync(trusted, certificate);
    execFileSync(pathOf("openssl"), ["verify", "-x509_strict", "-CAfile", trusted, "-untrusted", member, member]);
  }
});

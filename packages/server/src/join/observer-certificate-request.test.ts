import assert from "node:assert/strict";
import { createPublicKey, generateKeyPairSync, X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { BuiltInCa, isObserverCertificate, isValidForHost } from "@quorate/host/pki/built-in-ca";
import type { ObserverRequest } from "@quorate/lifecycle/join/join-service";
import { decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { admitObserver } from "@quorate/lifecycle/join/observer-admission";
import { silentLog } from "@quorate/platform";
import { ManualTime } from "@quorate/platform/testing";
import { joinRequestIn } from "./join-listener.ts";
import { ObserverCertificate } from "./observer-certificate.ts";
import { signatureOf, verifyRenewal } from "./observer-certificate-request.ts";

const NOW_MS = Date.UTC(2026, 5, 1);
const clock = { wallMs: () => NOW_MS, monotonicMs: () => 0 };
const [ca, foreign] = [newAuthority(), newAuthority()];
const key = ca.memberKey();
const publicKey = createPublicKey(key).export({ type: "spki", format: "pem" }) as string;
const hosts = ["10.0.0.9", "readers.internal"];
const VOTERS = ["https://10.0.0.1:2380"];

function newAuthority(): BuiltInCa {
  const made = new BuiltInCa(mkdtempSync(join(tmpdir(), "admission-")));
  after(() => rmSync(made.directory, { recursive: true }));
  made.create(clock);
  return made;
}

function hostWith(memberIds: readonly bigint[], removedIds: readonly bigint[]) {
  return { members: () => memberIds.map((id) => ({ id })), isRemoved: (id: bigint) => removedIds.includes(id) };
}

/** Returns "admitted", or the reason for the rejection. */
function verdictOn(proof: ObserverRequest["proof"], nowMs = NOW_MS, host = hostWith([], [])): string {
  const answer = admitObserver(
    { wants: "observer", hosts, nowMs, proof },
    { authority: ca, verifyRenewal, host, clock, log: silentLog },
  );
  if (answer.kind === "refused") return answer.why;
  const certificate = new X509Certificate(answer.certificate);
  assert.ok(
    isObserverCertificate(certificate) &&
      certificate.checkPrivateKey(key) &&
      hosts.every((each) => isValidForHost(certificate, each)),
  );
  return "admitted";
}

test("a join token of either kind admits observers until it expires", () => {
  for (const invite of ["invite", "inviteObservers"] as const) {
    const token = ca[invite](VOTERS, NOW_MS);
    assert.equal(verdictOn({ code: token, publicKey }), "admitted");
    assert.match(verdictOn({ code: token, publicKey }, NOW_MS + 3_600_000), /clock is 60 minutes off/);
    assert.match(verdictOn({ code: token, publicKey: "none" }), /key or certificate cannot be used/);
    assert.match(verdictOn({ code: ca[invite](VOTERS, NOW_MS - 1000), publicKey }), /join token expired at/);
    assert.match(verdictOn({ code: foreign[invite](VOTERS, NOW_MS), publicKey }), /not by a member of this cluster/);
  }
});

test("a join token that a member has already used admits no observer", () => {
  const token = ca.invite(VOTERS, NOW_MS);
  const used = [decodeJoinToken(token).memberId];
  for (const host of [hostWith(used, []), hostWith([], used)])
    assert.match(verdictOn({ code: token, publicKey }, NOW_MS, host), /was used by a member/);
});

test("an observer that crashed between storing a new CA and its new certificate requests one again", () => {
  const own = newAuthority();
  own.accept(foreign.certifyObserver(createPublicKey(own.memberKey()), hosts, clock), foreign.certificatePem, null);
  const config = {
    directory: own.directory,
    host: hosts[0]!,
    names: [],
    givenNames: [],
    joinToken: null,
    impliedFlags: [],
    newPeerUrls: [],
    autoBootstrap: null,
  };
  const certificate = new ObserverCertificate(config, { clock, timers: new ManualTime(), log: silentLog });
  assert.ok(certificate.isBy(foreign.inviteObservers(VOTERS, NOW_MS)));
  writeFileSync(join(own.directory, "authority.pem"), ca.certificatePem);
  assert.ok(!certificate.isBy(ca.inviteObservers(VOTERS, NOW_MS)));
});

test("a certificate is renewed, even if expired or for new hosts, only for the observer that holds its key", () => {
  const longAgo = { ...clock, wallMs: () => Date.UTC(2020, 0, 1) };
  const certificate = ca.certifyObserver(createPublicKey(key), ["10.0.0.8"], longAgo);
  const signature = signatureOf(hosts, key);
  assert.equal(verdictOn({ certificate, signature }), "admitted");
  for (const proof of [
    { certificate, signature: signatureOf(hosts, generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey) },
    { certificate, signature: signatureOf(["10.0.0.8"], key) },
    { certificate: foreign.certifyObserver(createPublicKey(key), hosts, clock), signature },
    { certificate: ca.certify(createPublicKey(key), "10.0.0.9", clock), signature },
  ]) {
    assert.match(verdictOn(proof), /not that of an observer of this cluster/);
  }
});

test("a request with missing or invalid fields is rejected", () => {
  const whole = { wants: "observer", hosts, nowMs: 0, proof: { code: "", publicKey } };
  assert.notEqual(joinRequestIn(JSON.stringify(whole)), null);
  for (const odd of [
    { hosts: "a" },
    { hosts: ["*.internal"] },
    { hosts: [1] },
    { nowMs: "0" },
    { proof: null },
    { proof: { code: "" } },
  ]) {
    assert.equal(joinRequestIn(JSON.stringify({ ...whole, ...odd })), null);
  }
});

test("a voter with a slow clock never issues an observer a certificate that expires before its current one", () => {
  const certificate = ca.certifyObserver(createPublicKey(key), hosts, clock);
  const proof = { certificate, signature: signatureOf(hosts, key) };
  const voter = {
    authority: ca,
    verifyRenewal,
    host: hostWith([], []),
    clock: { ...clock, wallMs: () => 0 },
    log: silentLog,
  };
  const answer = admitObserver({ wants: "observer", hosts, nowMs: NOW_MS, proof }, voter);
  assert.ok(answer.kind === "observer");
  assert.equal(new X509Certificate(answer.certificate).validTo, new X509Certificate(certificate).validTo);
});

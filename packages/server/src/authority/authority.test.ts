import assert from "node:assert/strict";
import { createPublicKey, generateKeyPairSync, X509Certificate } from "node:crypto";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { Authorities, certificatesIn, judge, readCertificate } from "@quorate/certificates";
import { Authority } from "./authority.ts";

const directories: string[] = [];
after(() => {
  for (const directory of directories) rmSync(directory, { recursive: true });
});

const DAY_MS = 24 * 60 * 60 * 1000;
const START_MS = Date.UTC(2026, 5, 1);
const HOST = "10.0.0.1";
const at = (wallMs: number) => ({ wallMs: () => wallMs, monotonicMs: () => 0 });

function begun(): Authority {
  const directory = mkdtempSync(join(tmpdir(), "authority-"));
  directories.push(directory);
  const authority = new Authority(directory);
  authority.create(at(START_MS));
  assert.equal(authority.renew(HOST, at(START_MS)), "renewed");
  return authority;
}

function verdictOf(authority: Authority, pem: string, purpose: "server" | "client", host: string, wallMs: number) {
  const authorities = new Authorities([readCertificate(new X509Certificate(authority.certificatePem))]);
  const verdict = judge(certificatesIn(pem), { authorities, purpose, wallMs }, purpose === "server" ? host : null);
  return "refusal" in verdict ? verdict.refusal.text : "good";
}

test("a member's certificate is good for its address, in both directions, and for no other", () => {
  const authority = begun();
  const pem = authority.certify(createPublicKey(authority.memberKey()), HOST, at(START_MS));
  for (const wallMs of [START_MS - DAY_MS / 2, START_MS, START_MS + 364 * DAY_MS]) {
    assert.equal(verdictOf(authority, pem, "server", HOST, wallMs), "good");
    assert.equal(verdictOf(authority, pem, "client", HOST, wallMs), "good");
  }
  assert.match(verdictOf(authority, pem, "server", "10.0.0.2", START_MS), /valid for .*10\.0\.0\.1/);
  assert.match(verdictOf(begun(), pem, "server", HOST, START_MS), /unknown authority/);
  assert.match(verdictOf(authority, pem, "server", HOST, START_MS + 366 * DAY_MS), /expired/);
});

test("a client's certificate is good for nothing else, and never has a member's name", () => {
  const authority = begun();
  const pem = authority.identify("app", 30 * DAY_MS, at(START_MS));
  assert.equal(certificatesIn(pem)[0]!.subject, "O=quorate\nCN=app");
  assert.equal(verdictOf(authority, pem, "client", "", START_MS), "good");
  assert.notEqual(verdictOf(authority, pem, "server", HOST, START_MS), "good");
  assert.match(verdictOf(authority, pem, "client", "", START_MS + 31 * DAY_MS), /expired/);
  assert.throws(() => authority.identify("quorate-member", DAY_MS, at(START_MS)), /name of all members/);
});

test("it is renewed when half of its time has passed, or for another address, with the same key", () => {
  const authority = begun();
  const key = createPublicKey(authority.memberKey()).export({ type: "spki", format: "pem" });
  assert.equal(authority.renew(HOST, at(START_MS + 180 * DAY_MS)), "still good");
  assert.equal(authority.renew("10.0.0.9", at(START_MS + 180 * DAY_MS)), "renewed");
  assert.equal(authority.renew("10.0.0.9", at(START_MS + 370 * DAY_MS)), "renewed");
  assert.equal(createPublicKey(authority.memberKey()).export({ type: "spki", format: "pem" }), key);
});

test("nobody else can read the files", () => {
  const { directory } = begun();
  assert.deepEqual(readdirSync(directory), ["authority.key", "authority.pem", "member.key", "member.pem"]);
  for (const name of readdirSync(directory)) assert.equal(statSync(join(directory, name)).mode & 0o777, 0o600, name);
});

test("a new voter takes only the authority's own key, and then makes the same proofs as the others", () => {
  const [first, second] = [begun(), begun()];
  const key = createPublicKey(second.memberKey());
  second.accept(first.certify(key, HOST, at(START_MS)), first.certificatePem, "q1-code");
  assert.equal(second.invitation, "q1-code");
  assert.equal(second.renew(HOST, at(START_MS + 300 * DAY_MS)), "no key");
  const strange = generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey;
  assert.throws(
    () => second.becomeVoter(strange.export({ type: "pkcs8", format: "pem" }) as string),
    /not the authority's/,
  );
  second.becomeVoter(first.keyPem);
  assert.deepEqual(second.invitationSecret, first.invitationSecret);
  assert.equal(second.invitation, null);
});

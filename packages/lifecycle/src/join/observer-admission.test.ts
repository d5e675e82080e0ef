import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import type { ObserverRequest } from "./join-service.ts";
import { encodeJoinToken, FOR_OBSERVERS } from "./join-token.ts";
import { admitObserver, type ObserverAdmission } from "./observer-admission.ts";

const NOW_MS = 1_000_000_000;
const SECRET = Buffer.from("secret");
const key = generateKeyPairSync("ed25519").publicKey;
const publicKey = key.export({ type: "spki", format: "pem" }) as string;
const admission: ObserverAdmission = {
  authority: {
    joinTokenSecret: SECRET,
    certificatePem: "CA",
    certifyObserver: (_key, _hosts, _clock, previous) => `replaces ${previous?.notAfterMs ?? "none"}`,
  },
  verifyRenewal: ({ signature }) =>
    signature === "valid" ? { key, previous: { notBeforeMs: 0, notAfterMs: 5 } } : null,
  host: { members: () => [{ id: 1n }], isRemoved: (id) => id === 2n },
  clock: { wallMs: () => NOW_MS, monotonicMs: () => 0 },
  log: silentLog,
};

/** The certificate, or why there is none. */
function answerTo(proof: ObserverRequest["proof"], more: Partial<ObserverRequest> = {}, by = admission): string {
  const answer = admitObserver({ wants: "observer", hosts: ["a"], nowMs: NOW_MS, proof, ...more }, by);
  return answer.kind === "observer" ? answer.certificate : answer.why;
}

function token(memberId: bigint, untilMs = NOW_MS, secret = SECRET): ObserverRequest["proof"] {
  const contents = { memberId, replaces: 0n, untilMs, authority: Buffer.alloc(16), peers: ["a:1"] };
  return { code: encodeJoinToken(contents, secret), publicKey };
}

test("a join token admits an observer unless it is forged, expired or used, or the observer's clock is off", () => {
  for (const id of [FOR_OBSERVERS, 3n]) assert.equal(answerTo(token(id)), "replaces none");
  for (const id of [1n, 2n]) assert.match(answerTo(token(id)), /used by a member/);
  assert.match(answerTo(token(3n, NOW_MS - 1000)), /join token expired at/);
  assert.match(answerTo(token(3n, NOW_MS, Buffer.from("other"))), /not by a member of this cluster/);
  assert.match(answerTo(token(3n), { nowMs: 0 }), /clock is 12 days off/);
  assert.match(answerTo(token(3n), { hosts: Array(101).fill("a") }), /at most 100 names/);
});

test("an expired certificate is renewed whatever the observer's clock says, but only with a valid signature", () => {
  assert.equal(answerTo({ certificate: "", signature: "valid" }, { nowMs: 0 }), "replaces 5");
  assert.match(answerTo({ certificate: "", signature: "forged" }), /not that of an observer/);
});

test("a revoked join token, certificate or key gets no certificate", () => {
  const rejecting = (check: "checkToken" | "checkCertificate" | "admitIssued"): ObserverAdmission => {
    const none = (): null => null;
    const passing = {
      unsyncedReason: none,
      checkToken: none,
      checkCertificate: none,
      admitIssued: none,
    };
    return { ...admission, registry: { ...passing, revocationIdsOf: () => [], [check]: () => "revoked" } };
  };
  assert.equal(answerTo(token(3n), {}, rejecting("checkToken")), "revoked");
  assert.equal(answerTo(token(3n), {}, rejecting("admitIssued")), "revoked");
  assert.equal(answerTo({ certificate: "", signature: "valid" }, {}, rejecting("checkCertificate")), "revoked");
});

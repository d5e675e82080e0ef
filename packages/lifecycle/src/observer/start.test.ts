import assert from "node:assert/strict";
import { test } from "node:test";
import { isObserverDirectory, type ObserverCertificateFacts, planObserverCertificate } from "./start.ts";

const EMPTY: ObserverCertificateFacts = {
  holder: null,
  hasWal: false,
  isMarked: false,
  token: "none",
  hasSecret: false,
};
const RUNNING: ObserverCertificateFacts = { ...EMPTY, holder: "observer", hasWal: true, isMarked: true };

test("neither a token nor a secret turns a voter's directory into an observer's", () => {
  for (const more of [{}, { token: "other" }, { hasSecret: true }] as const) {
    assert.equal(planObserverCertificate({ ...RUNNING, holder: "member", ...more }), "rejectVoterData");
    assert.equal(planObserverCertificate({ ...EMPTY, hasWal: true, ...more }), "rejectVoterData");
  }
});

test("an observer without a certificate needs a token or a secret", () => {
  assert.equal(planObserverCertificate(EMPTY), "rejectWithoutToken");
  assert.equal(planObserverCertificate({ ...EMPTY, token: "other" }), "redeemToken");
  assert.equal(planObserverCertificate({ ...EMPTY, token: "other", hasSecret: true }), "redeemToken");
  assert.equal(planObserverCertificate({ ...RUNNING, holder: null, hasSecret: true }), "askBySecret");
});

test("an observer keeps its data and certificate unless its token is from another CA, or it has a secret and no data", () => {
  for (const more of [{}, { token: "own" }, { hasSecret: true }, { hasWal: false }] as const) {
    assert.equal(planObserverCertificate({ ...RUNNING, ...more }), "renewIfDue");
  }
  assert.equal(planObserverCertificate({ ...RUNNING, token: "other" }), "resyncByToken");
  assert.equal(planObserverCertificate({ ...RUNNING, hasWal: false, hasSecret: true }), "askBySecret");
});

test("a promoted learner's directory is not an observer's, whatever its marker file says", () => {
  assert.equal(isObserverDirectory({ isObserver: false, isLearner: false, isMarked: true }), false);
  assert.equal(isObserverDirectory({ isObserver: false, isLearner: true, isMarked: false }), true);
  assert.equal(isObserverDirectory({ isObserver: true, isLearner: undefined, isMarked: false }), true);
  for (const isMarked of [true, false]) {
    assert.equal(isObserverDirectory({ isObserver: false, isLearner: undefined, isMarked }), isMarked);
  }
});

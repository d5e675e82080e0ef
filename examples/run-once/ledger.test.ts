import assert from "node:assert/strict";
import { test } from "node:test";
import { Ledger, TokenTooOldError } from "./ledger.ts";

const ADA = { payee: "Ada", amount: 1 };
const KEN = { payee: "Ken", amount: 2 };

test("a leader can pay repeatedly, until a later leader fences it off", () => {
  const ledger = new Ledger(":memory:");
  ledger.pay("may", 7, ADA);
  ledger.pay("may", 7, KEN);
  ledger.lead("may", 8);
  assert.throws(() => ledger.pay("may", 7, ADA), TokenTooOldError);
  assert.throws(() => ledger.lead("may", 7), TokenTooOldError);
  assert.deepEqual(
    ledger.payments("may").map(({ payee }) => payee),
    ["Ada", "Ken"],
  );
});

test("leaders of other jobs fence nobody off", () => {
  const ledger = new Ledger(":memory:");
  ledger.lead("june", 8);
  ledger.pay("may", 7, ADA);
  assert.equal(ledger.payments("may").length, 1);
});

test("a payment that fails leaves the fence as it was", () => {
  const ledger = new Ledger(":memory:");
  assert.throws(() => ledger.pay("may", 8, { payee: "Ada", amount: 0.5 }));
  ledger.pay("may", 7, ADA);
  assert.equal(ledger.payments("may").length, 1);
});

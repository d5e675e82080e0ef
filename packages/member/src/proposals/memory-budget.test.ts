import assert from "node:assert/strict";
import { test } from "node:test";
import { MEMORY_MARGIN_BYTES } from "@quorate/platform";
import { MemoryBudget, type MemoryMeasurement } from "./memory-budget.ts";

const MIB = 1024 * 1024;

function budgetWith(totalBytes = Number.POSITIVE_INFINITY) {
  const pending: ((measurement: MemoryMeasurement | null) => void)[] = [];
  const budget = new MemoryBudget({ totalBytes, leaseBytes: totalBytes, measure: (done) => pending.push(done) });

  /** Checks once, answers a measurement with `spare` beyond the margin, and returns the budget. All are in MiB. */
  const check = ({ used, expected, spare }: { used: number; expected: number; spare: number }): number => {
    budget.check(used * MIB);
    pending.shift()?.({ expectedBytes: expected * MIB, freeBytes: spare * MIB + MEMORY_MARGIN_BYTES });
    return budget.bytes / MIB;
  };
  return { budget, pending, check };
}

test("a state may outgrow the estimate for as long as memory is free", () => {
  const { check } = budgetWith();
  assert.equal(check({ used: 170, expected: 160, spare: 30 }), 200);
  assert.equal(check({ used: 190, expected: 160, spare: -1 }), 189);
});

test("memory that something else fills does not push the budget below the estimate", () => {
  assert.equal(budgetWith().check({ used: 60, expected: 160, spare: -20 }), 160);
});

test("free memory does not lift the limit of the address space", () => {
  assert.equal(budgetWith(100 * MIB).check({ used: 60, expected: 900, spare: 800 }), 100);
});

test("a full member notices a raised limit at the next check, and any other a lowered limit within 120", () => {
  const { check } = budgetWith();
  assert.equal(check({ used: 160, expected: 160, spare: 0 }), 160);
  assert.equal(check({ used: 160, expected: 900, spare: 700 }), 900);

  const budgets = Array.from({ length: 120 }, () => check({ used: 160, expected: 160, spare: 0 }));
  assert.equal(budgets.indexOf(160), 119);
});

test("a small state is measured only after the start, and measurements do not pile up", () => {
  const { budget, pending } = budgetWith(100 * MIB);
  budget.check(MIB);
  assert.equal(pending.length, 0);
  for (let i = 0; i < 9; i++) budget.check(MIB);
  assert.equal(pending.length, 1);

  budget.check(90 * MIB);
  budget.check(90 * MIB);
  assert.equal(pending.length, 1);
});

test("a failed measurement leaves the budget as it was", () => {
  const { budget, pending, check } = budgetWith();
  check({ used: 160, expected: 160, spare: 0 });

  budget.check(160 * MIB);
  pending.shift()!(null);
  assert.equal(budget.bytes, 160 * MIB);
  assert.equal(check({ used: 160, expected: 160, spare: 5 }), 165);
});

import assert from "node:assert/strict";
import test from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { DEFAULT_LIMITS } from "../limits.ts";
import { BudgetShare, ConnectionSet, type ManagedConnection, MemoryBudget } from "./connection-set.ts";

test("after a process pause, pending input is read before any peer times out", () => {
  const platform = new ManualPlatform();
  const set = new ConnectionSet<ManagedConnection>(platform, platform, DEFAULT_LIMITS);
  const swept: number[] = [];
  const connection = { flush() {}, sweep: (nowMs: number) => swept.push(nowMs), streamCount: 0, endStreams() {} };
  set.add(connection);
  platform.pass(2000);
  assert.deepEqual(swept, [2000, 3000]);
  const standing = platform.monotonicMs.bind(platform);
  platform.monotonicMs = () => standing() + 30_000;
  platform.pass(1000);
  assert.deepEqual(swept, [2000, 3000]);
  platform.pass(1000);
  assert.deepEqual(swept, [2000, 3000, 35_000]);
  set.remove(connection);
});

function sharesOf(budget: MemoryBudget, names: string): { shares: BudgetShare[]; givenUp: string[] } {
  const onEvicted: string[] = [];
  return { shares: [...names].map((name) => new BudgetShare(budget, () => onEvicted.push(name))), givenUp: onEvicted };
}

test("the largest consumer gets at most half of a budget, leaving memory for others", () => {
  const { shares, givenUp: onEvicted } = sharesOf(new MemoryBudget(1000), "ab");
  const [a, b] = shares as [BudgetShare, BudgetShare];
  a.change(500);
  assert.equal(a.ensureCapacity(1), false);
  assert.equal(b.ensureCapacity(250), true);
  assert.deepEqual(onEvicted, []);
});

test("a small share evicts the largest consumer when the budget is exhausted", () => {
  const budget = new MemoryBudget(1000);
  const { shares, givenUp: onEvicted } = sharesOf(budget, "abcd");
  const [a, b, c, d] = shares as [BudgetShare, BudgetShare, BudgetShare, BudgetShare];
  a.change(300);
  b.change(500);
  c.change(400);
  assert.equal(d.mayHold(10), false);
  assert.equal(d.ensureCapacity(600), false, "more than any of them holds");
  assert.equal(c.ensureCapacity(200), false);
  assert.deepEqual(onEvicted, []);
  assert.equal(d.ensureCapacity(350), true);
  assert.deepEqual(onEvicted, ["b", "c"]);
  assert.equal(budget.freeBytes, 700);
  b.change(-500);
  assert.equal(budget.freeBytes, 700, "what was given up counts no more");
  assert.equal(b.ensureCapacity(1), false);
});

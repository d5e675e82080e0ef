import assert from "node:assert/strict";
import test from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { DEFAULT_LIMITS } from "../limits.ts";
import { BudgetShare, ConnectionSet, type KeptConnection, MemoryBudget } from "./connection-set.ts";

test("after a pause of the process, what came meanwhile is read before any peer is found to be silent", () => {
  const world = new ManualPlatform();
  const set = new ConnectionSet<KeptConnection>(world, world, DEFAULT_LIMITS);
  const swept: number[] = [];
  const connection = { flush() {}, sweep: (nowMs: number) => swept.push(nowMs), streamCount: 0, endStreams() {} };
  set.add(connection);
  world.pass(2000);
  assert.deepEqual(swept, [2000, 3000]);
  const standing = world.monotonicMs.bind(world);
  world.monotonicMs = () => standing() + 30_000;
  world.pass(1000);
  assert.deepEqual(swept, [2000, 3000]);
  world.pass(1000);
  assert.deepEqual(swept, [2000, 3000, 35_000]);
  set.remove(connection);
});

function sharesOf(budget: MemoryBudget, names: string): { shares: BudgetShare[]; givenUp: string[] } {
  const givenUp: string[] = [];
  return { shares: [...names].map((name) => new BudgetShare(budget, () => givenUp.push(name))), givenUp };
}

test("the greediest gets half of a budget at most, and others find room beside it", () => {
  const { shares, givenUp } = sharesOf(new MemoryBudget(1000), "ab");
  const [a, b] = shares as [BudgetShare, BudgetShare];
  a.change(500);
  assert.equal(a.findsRoom(1), false);
  assert.equal(b.findsRoom(250), true);
  assert.deepEqual(givenUp, []);
});

test("a share that holds little and finds no room gets that of the greediest", () => {
  const budget = new MemoryBudget(1000);
  const { shares, givenUp } = sharesOf(budget, "abcd");
  const [a, b, c, d] = shares as [BudgetShare, BudgetShare, BudgetShare, BudgetShare];
  a.change(300);
  b.change(500);
  c.change(400);
  assert.equal(d.mayHold(10), false);
  assert.equal(d.findsRoom(600), false, "more than any of them holds");
  assert.equal(c.findsRoom(200), false);
  assert.deepEqual(givenUp, []);
  assert.equal(d.findsRoom(350), true);
  assert.deepEqual(givenUp, ["b", "c"]);
  assert.equal(budget.freeBytes, 700);
  b.change(-500);
  assert.equal(budget.freeBytes, 700, "what was given up counts no more");
  assert.equal(b.findsRoom(1), false);
});

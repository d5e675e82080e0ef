import assert from "node:assert/strict";
import { test } from "node:test";
import { itemsOfHeaviestHolder, UsageTally } from "./fair-share.ts";

/** "alice1 x" is an item of the user alice on connection 1. */
const userOf = (item: string): string => /^[a-z]+/.exec(item)![0];
const connectionOf = (item: string): string => item.split(" ")[0]!;

test("the heaviest holder is the heaviest connection of the heaviest user", () => {
  const items = ["alice1 a", "bob1 a", "alice2 a", "bob1 b", "alice2 b", "carol1 a"];
  assert.deepEqual(itemsOfHeaviestHolder(items, [userOf, connectionOf]), ["alice2 a", "alice2 b"]);
  assert.deepEqual(itemsOfHeaviestHolder(items, [userOf]), ["alice1 a", "alice2 a", "alice2 b"]);
  assert.deepEqual(itemsOfHeaviestHolder([], [userOf]), []);
});

test("on a tie, the items of all tied holders are returned", () => {
  assert.deepEqual(
    itemsOfHeaviestHolder(["alice1 a", "bob1 a", "alice1 b", "carol1 a", "bob1 b"], [userOf, connectionOf]),
    ["alice1 a", "bob1 a", "alice1 b", "bob1 b"],
  );
});

test("items may have different weights", () => {
  const sizes = new Map([
    ["alice1 a", 1],
    ["alice1 b", 1],
    ["bob1 a", 3],
  ]);
  assert.deepEqual(
    itemsOfHeaviestHolder(sizes.keys(), [userOf], (item) => sizes.get(item)!),
    ["bob1 a"],
  );
});

test("a tally returns the heaviest holder, and the earliest on a tie", () => {
  const tally = new UsageTally();
  assert.equal(tally.heaviestHolder(), undefined);
  for (const [holder, by] of [
    ["a", 1],
    ["b", 2],
    ["c", 2],
    ["a", 1],
  ] as const)
    tally.change(holder, by);
  assert.equal(tally.heaviestHolder(), "a");
  tally.change("a", -2);
  tally.change("c", 1);
  assert.equal(tally.heaviestHolder(), "c");
});

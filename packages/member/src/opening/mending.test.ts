import assert from "node:assert/strict";
import { test } from "node:test";
import { mayStopToMend } from "./mending.ts";

const WHOLE = { kind: "offered" } as const;
const DAMAGED = { kind: "failed", message: "this member's database is damaged at revision 4" } as const;
const ETCD = { kind: "failed", message: "404 page not found" } as const;
const THREE = [1n, 2n, 3n];
type Offer = Parameters<typeof mayStopToMend>[2][number]["offer"];

function stops(memberId: bigint, voters: readonly bigint[], offers: Record<number, Offer>): boolean {
  return mayStopToMend(
    memberId,
    voters,
    Object.entries(offers).map(([id, offer]) => ({ id: BigInt(id), offer })),
  );
}

test("a member stops for mending only if a database is offered and the majority can do without it", () => {
  assert.equal(stops(1n, THREE, { 2: WHOLE, 3: WHOLE }), true);
  assert.equal(stops(3n, THREE, { 1: ETCD, 2: WHOLE }), true);
  assert.equal(stops(1n, THREE, { 2: ETCD, 3: ETCD }), false);
  assert.equal(stops(1n, THREE, { 2: WHOLE }), false);
  assert.equal(stops(1n, THREE, { 2: WHOLE, 4: WHOLE }), false, "a learner does not count");
});

test("of two damaged members among three, one stops at a time", () => {
  assert.equal(stops(1n, THREE, { 2: DAMAGED, 3: WHOLE }), true);
  assert.equal(stops(2n, THREE, { 1: DAMAGED, 3: WHOLE }), false);
});

test("a learner, and one of two voters, wait for no majority", () => {
  assert.equal(stops(4n, THREE, { 1: WHOLE }), true);
  assert.equal(stops(1n, [1n, 2n], { 2: WHOLE }), true);
});

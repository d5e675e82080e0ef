import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterIdOf } from "@quorate/membership";
import { type FounderFacts, trackFounder } from "./founder-watch.ts";

function facts(urls: Readonly<Record<number, string>>, clusterId = clusterIdOf([1n])): FounderFacts {
  const members = Object.entries(urls).map(([id, url]) => ({ id: BigInt(id), peerUrls: [url] }));
  return { ownId: 2n, clusterId, members: members as never, wallMs: 1000 };
}

test("a member follows its founder's address, and notes once when the founder has left", () => {
  const first = trackFounder(undefined, facts({ 1: "old", 2: "own" }));
  assert.equal(trackFounder(first, facts({ 1: "old", 2: "own" })), first);

  const moved = trackFounder(first, facts({ 1: "new", 2: "own" }));
  const left = trackFounder(moved, facts({ 2: "own" }));
  assert.deepEqual(left, { peerUrl: "new", leftAtMs: 1000 });
  assert.equal(trackFounder(left, { ...facts({ 2: "own" }), wallMs: 2000 }), left);
});

test("a cluster that began with several members has no founder, and the founder does not track itself", () => {
  assert.equal(trackFounder(undefined, facts({ 1: "other", 2: "own" }, clusterIdOf([1n, 2n]))), undefined);
  assert.equal(trackFounder(undefined, facts({ 1: "other", 2: "own" }, clusterIdOf([2n]))), undefined);
});

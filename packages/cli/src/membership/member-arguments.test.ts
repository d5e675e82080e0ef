import assert from "node:assert/strict";
import { test } from "node:test";
import { removeChange, replaceChange, resizeChange } from "./member-arguments.ts";

const url = (n: number) => `https://10.0.0.${n}:2380`;
const memberState = (n: number, more = {}) => {
  const healthy = { isLearner: false, isLeader: n === 1, isReachable: true, isCaughtUp: true };
  return { id: `${n}f`, name: "_abcd"[n]!, peerUrls: [url(n)], ...healthy, ...more };
};
const DOWN = { isReachable: false, isCaughtUp: false };
const UNSTARTED = { ...DOWN, name: "", isLearner: true };

test("a member is identified by name, ID, address or URL, and a new machine gets the existing members' URL scheme", () => {
  const memberStates = [memberState(1), memberState(2, DOWN), memberState(3)];
  for (const word of ["b", "2f", "002F", "10.0.0.2", " 10.0.0.2:2380", url(2)]) {
    assert.deepEqual(replaceChange(memberStates, word, "10.0.0.4", []), { toAdd: [url(4)], toRemove: ["2f"] }, word);
  }
  assert.deepEqual(replaceChange(memberStates, "b", "2001:db8::4", []).toAdd, ["https://[2001:db8::4]:2380"]);
  for (const word of ["10.0.0", "10.0.0.4:2379", "a b:x"])
    assert.throws(() => replaceChange(memberStates, "b", word, []), /neither a member/);
  assert.throws(() => replaceChange(memberStates, "x", "10.0.0.4", []), /no member "x", but a, b, c/);
});

test("a member cannot be replaced by an existing voter", () => {
  assert.throws(
    () => replaceChange([memberState(1), memberState(2, DOWN), memberState(3)], "b", "c", []),
    /c is already a voter/,
  );
});

test("a repeated replace continues with the replacement member, and never replaces that one", () => {
  const again = { toAdd: [url(2)], toRemove: [] };
  assert.deepEqual(replaceChange([memberState(1), memberState(2, DOWN), memberState(3)], "b", undefined, []), {
    ...again,
    toRemove: ["2f"],
  });
  assert.deepEqual(
    replaceChange([memberState(1), memberState(2, UNSTARTED), memberState(3)], "b", undefined, []),
    again,
  );
  assert.deepEqual(
    replaceChange([memberState(1), memberState(2, UNSTARTED), memberState(3)], "10.0.0.2", undefined, []),
    again,
  );
  assert.deepEqual(replaceChange([memberState(1), memberState(2), memberState(3)], "b", undefined, []), again);
  assert.deepEqual(replaceChange([memberState(1), memberState(3), memberState(4)], "b", "10.0.0.4", []), {
    toAdd: [url(4)],
    toRemove: [],
  });
});

test("a reachable member is replaced at the same address only if its data is corrupt", () => {
  assert.deepEqual(replaceChange([memberState(1), memberState(2), memberState(3)], "b", undefined, ["2f"]).toRemove, [
    "2f",
  ]);
});

test("resize removes the members that are not named, however the list is written", () => {
  const memberStates = [memberState(1), memberState(2), memberState(3)];
  const change = { toAdd: [url(1), url(3), url(5)], toRemove: ["2f"] };
  assert.deepEqual(resizeChange(memberStates, ["a", "10.0.0.3", "10.0.0.5"]), change);
  assert.deepEqual(resizeChange(memberStates, ["a,", "10.0.0.3, 10.0.0.5"]), change);
  assert.throws(() => resizeChange(memberStates, ["a", "10.0.0.1"]), /10\.0\.0\.1 is named twice/);
  const local = [1, 2].map((n) => memberState(n, { peerUrls: [`http://127.0.0.1:${n}2380`] }));
  assert.throws(() => resizeChange(local, ["127.0.0.1"]), /fits several members/);
});

test("a removal names exactly one member, by its name, ID, address or peer URL", () => {
  const members = [memberState(1), memberState(2), memberState(3, { peerUrls: ["https://10.0.0.1:2390"] })];
  for (const word of ["b", "2f", "10.0.0.2", url(2)])
    assert.deepEqual(removeChange(members, word), { toAdd: [], toRemove: ["2f"] }, word);
  for (const word of ["x", "", "10.0.0.4"])
    assert.throws(() => removeChange(members, word), /has no member ".*"; its members are a, b, c$/);
  assert.throws(() => removeChange(members, "10.0.0.1"), /1f or 3f/);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { chooseDirectory, type Sibling } from "./default-directory.ts";

function sibling(address: Sibling["address"], more: Partial<Sibling> = {}): Sibling {
  return { path: "old.etcd", memberId: 7n, isRunning: false, address, ...more };
}

test("the only stopped member is chosen if the machine no longer has its address", () => {
  const old = sibling("gone");
  assert.deepEqual(chooseDirectory([old, sibling("none")], "flags", null), { kind: "sibling", sibling: old });
  assert.equal(chooseDirectory([old], "secret", null).kind, "sibling");
});

test("a member that has moved is found again among others", () => {
  const moved = sibling("same");
  for (const admission of ["flags", "token", "secret"] as const)
    assert.deepEqual(chooseDirectory([sibling("gone"), moved], admission, 9n), { kind: "sibling", sibling: moved });
});

test("no cluster is bootstrapped next to a stopped member that the operator may mean", () => {
  const running = sibling("other", { isRunning: true });
  for (const siblings of [[sibling("other")], [sibling("gone"), sibling("gone")], [sibling("gone"), running]])
    assert.equal(chooseDirectory(siblings, "flags", null).kind, "ambiguous");
  assert.equal(chooseDirectory([sibling("other")], "secret", null).kind, "ambiguous");
  assert.equal(chooseDirectory([sibling("same"), sibling("same")], "token", 7n).kind, "ambiguous");
});

test("a join token starts the member that has used it, and otherwise a new member", () => {
  assert.equal(chooseDirectory([sibling("gone")], "token", 7n).kind, "sibling");
  assert.equal(chooseDirectory([sibling("gone")], "token", 9n).kind, "default");
  assert.equal(chooseDirectory([sibling("gone", { memberId: null })], "token", null).kind, "default");
});

test("running members, and members with etcd's flags, are reported but never chosen", () => {
  const beside = [sibling("gone", { isRunning: true }), sibling("none")];
  assert.deepEqual(chooseDirectory(beside, "flags", null), { kind: "default", beside });
  assert.equal(chooseDirectory([...beside, sibling("gone")], "secret", null).kind, "default");
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { type AuthContents, authDifferences, authVersionOf } from "./auth-differences.ts";

/** `users`: the password and the roles of each. `roles`: the keys that each may read. */
function auth(revision: number, users: Record<string, string[]>, roles: Record<string, string[]>): AuthContents {
  return {
    revision,
    isEnabled: false,
    users: () => Object.keys(users),
    roles: () => Object.keys(roles),
    rolesOf: (name) => users[name]?.slice(1) ?? null,
    passwordHashOf: (name) => (name in users ? Buffer.from(users[name]![0]!) : null),
    permissionsOfRole: (name) =>
      roles[name]?.map((key) => ({ permType: 0, key: Buffer.from(key), rangeEnd: Buffer.alloc(0) })) ?? null,
  };
}

test("every difference of users and roles is named, also at the same auth revision", () => {
  const copy = auth(9, { same: ["1"], added: ["1"], rotated: ["2"], granted: ["1", "r"] }, { r: ["a", "b"], new: [] });
  const cluster = auth(9, { same: ["1"], deleted: ["1"], rotated: ["1"], granted: ["1"] }, { r: ["a"], old: [] });
  assert.deepEqual(
    authDifferences(copy, cluster).map((each) => Object.values(each).join(" ")),
    [
      "user added copy",
      "user rotated password",
      "user granted roles",
      "user deleted cluster",
      "role r permissions",
      "role new copy",
      "role old cluster",
    ],
  );
  assert.deepEqual(authDifferences(copy, copy), []);
});

test("a copy that has changed nothing since the fork has no differences, and enabling authentication is a change", () => {
  const [copy, cluster] = [auth(3, { root: ["1"] }, {}), auth(4, { root: ["2"] }, {})];
  assert.deepEqual(authDifferences(copy, cluster, authVersionOf(copy)), []);
  assert.deepEqual(authDifferences(auth(0, {}, {}), cluster), []);
  assert.deepEqual(authDifferences({ ...copy, isEnabled: true }, copy, authVersionOf(copy)), [
    { kind: "authentication", isEnabledInCopy: true },
  ]);
});

/** Runs access plans against a member's real auth store, and fills one with random users and roles. */
import assert from "node:assert/strict";
import { encodeRoleSetting, LIMIT_NAMES, SUSPENDED_ROLE } from "@quorate/api";
import { AuthStore } from "@quorate/auth";
import { runToCompletion, unlimitedBudget } from "@quorate/platform";
import type { FuzzRandom } from "@quorate/platform/testing";
import { FakeTables } from "../../../auth/src/testing/fake-tables.ts";
import type { Permission, Step, StoredAccess } from "../access/index.ts";

/** What random stores are made of. Keys have one character for each byte. */
export interface Vocabulary {
  readonly roles: readonly string[];
  readonly users: readonly string[];
  readonly keys: readonly string[];
}

/** Returns a store with root, and with authentication on. */
export function newAuthStore(tables: FakeTables = new FakeTables()): AuthStore {
  const store = new AuthStore(tables);
  store.begin();
  store.addUser("root", new Uint8Array(0), undefined);
  store.grantRole("root", "root");
  store.enable();
  return store;
}

/** The store has duplicates, permissions of unknown types, several values of a limit, and suspended users. */
export function randomAuthStore(
  random: FuzzRandom,
  { roles, users, keys }: Vocabulary,
  tables?: FakeTables,
): AuthStore {
  const store = newAuthStore(tables);
  for (const role of [...roles, "root"]) {
    if (random.oneIn(4)) continue;

    store.addRole(role);
    for (let count = random.below(random.oneIn(20) ? 20 : 6); count > 0; count--) {
      store.grantPermission(role, randomPermission(random, keys));
    }
  }

  store.addRole(SUSPENDED_ROLE);
  for (const user of [...users, "root"]) {
    if (random.oneIn(5)) continue;

    store.addUser(user, new Uint8Array(0), undefined);
    for (let count = random.below(4); count > 0; count--) store.grantRole(user, random.pick(roles));
    if (random.oneIn(8)) store.grantRole(user, random.pick(["root", SUSPENDED_ROLE]));
  }
  return store;
}

function randomPermission(random: FuzzRandom, keys: readonly string[]): Permission {
  if (random.oneIn(12)) return encodeRoleSetting({ kind: "observe" });
  if (random.oneIn(3)) {
    const name = random.pick([...LIMIT_NAMES, "storage"] as const);
    return encodeRoleSetting({ kind: "limit", name, max: random.pick([0, 1000, 1024, 1_500_001]) });
  }

  const key = random.pick(keys);
  const afterPrefix = key.slice(0, -1) + String.fromCharCode(key.charCodeAt(key.length - 1) + 1);
  const end = random.pick(["", "\0", `${key}\0`, afterPrefix, afterPrefix, random.pick(keys), random.pick(keys)]);
  return {
    permType: random.oneIn(30) ? 7 : random.below(3),
    key: Buffer.from(key, "latin1"),
    rangeEnd: Buffer.from(end, "latin1"),
  };
}

export function listAccess(store: AuthStore): StoredAccess {
  return {
    roles: new Map([...store.roles()].map((name) => [name, store.permissionsOfRole(name)!])),
    users: new Map([...store.users()].map((name) => [name, store.rolesOf(name)!])),
  };
}

/** Fails if the store refuses the step. */
export function applyStep(store: AuthStore, step: Step): void {
  assert.equal(tryStep(store, step), null, JSON.stringify(step));
}

function tryStep(store: AuthStore, step: Step): string | null {
  switch (step.kind) {
    case "add-role":
      return store.addRole(step.role);
    case "delete-role":
      return runToCompletion(store.deleteRole(step.role, unlimitedBudget()), unlimitedBudget());
    case "add-user":
      return store.addUser(step.user, new Uint8Array(0), undefined);
    case "delete-user":
      return store.deleteUser(step.user);
    case "grant-role":
      return store.grantRole(step.user, step.role);
    case "revoke-role":
      return store.revokeRole(step.user, step.role);
    case "grant-permission":
      return store.grantPermission(step.role, step.permission);
    case "revoke-permission":
      return store.revokePermission(step.role, step.permission.key, step.permission.rangeEnd);
  }
}

/**
 * Compares the store's rows with those of a model that re-sorts and re-encodes everything on each change. Members,
 * including etcd members, compare their tables by hash, so a spliced row must equal a fully re-encoded row.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PermissionType } from "@quorate/api";
import { Role, User } from "@quorate/api/messages";
import { runToCompletion, unlimitedBudget } from "@quorate/platform";
import { sweep } from "@quorate/platform/testing";
import * as fc from "fast-check";
import { AuthStore } from "./auth-store.ts";
import { encodeRevision } from "./auth-tables.ts";
import { sortAfterGrant } from "./permission-order.ts";
import type { Permission } from "./role.ts";
import { FakeTables } from "./testing/fake-tables.ts";

const passwordHash = Buffer.from("hash");
const withPassword = { noPassword: false };
/** The last two have another order in UTF-16 than by their bytes. */
const someNames = ["r", "rr", "\uff5e", "\u{1f600}"];

class Model {
  revision = 1;
  readonly roles: Map<string, Permission[]> = new Map();
  readonly users: Map<string, string[]> = new Map();

  grant(name: string, permission: Permission): void {
    const permissions = this.roles.get(name);
    if (permissions === undefined) return;
    const at = permissions.findIndex(({ key }) => isSame(key, permission.key));
    if (at >= 0 && isSame(permissions[at]!.rangeEnd, permission.rangeEnd)) {
      permissions[at] = permission;
    } else {
      permissions.push(permission);
      sortAfterGrant(permissions);
    }
    this.revision++;
  }

  revoke(name: string, { key, rangeEnd }: Permission): void {
    const before = this.roles.get(name) ?? [];
    const left = before.filter((each) => !isSame(each.key, key) || !isSame(each.rangeEnd, rangeEnd));
    if (left.length === before.length) return;
    this.roles.set(name, left);
    this.revision++;
  }

  addRole(name: string): void {
    if (this.roles.has(name)) return;
    this.roles.set(name, []);
    this.revision++;
  }

  deleteRole(name: string): void {
    if (!this.roles.delete(name)) return;
    for (const [user, roles] of this.users) {
      const left = roles.filter((role) => role !== name);
      this.users.set(user, left);
    }
    this.revision++;
  }

  grantRole(user: string, role: string): void {
    const roles = this.users.get(user)!;
    if (!this.roles.has(role) || roles.includes(role)) return;
    roles.push(role);
    roles.sort((a, b) => Buffer.from(a).compare(Buffer.from(b)));
    this.revision++;
  }

  revokeRole(user: string, role: string): void {
    const roles = this.users.get(user)!;
    if (!roles.includes(role)) return;
    roles.splice(roles.indexOf(role), 1);
    this.revision++;
  }

  get rows(): Record<string, string> {
    const tables = new FakeTables();
    tables.put("auth", Buffer.from("authRevision"), encodeRevision(this.revision));
    for (const [text, keyPermission] of this.roles) {
      const name = Buffer.from(text);
      tables.put("authRoles", name, Role.encode({ name, keyPermission }));
    }
    for (const [text, roles] of this.users) {
      const name = Buffer.from(text);
      tables.put("authUsers", name, User.encode({ name, password: passwordHash, roles, options: withPassword }));
    }
    return tables.hex;
  }
}

function isSame(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a, b) === 0;
}

type Step = (store: AuthStore, model: Model) => void;

const someName = fc.constantFrom(...someNames);
// Few keys with many ends, so that a key gets many permissions. The longer ones take two bytes for their length.
const somePermission: fc.Arbitrary<Permission> = fc
  .record({
    permType: fc.constantFrom(PermissionType.READ, PermissionType.WRITE, PermissionType.READWRITE),
    key: fc.constantFrom("a", "b", "c".repeat(130), "d"),
    rangeEnd: fc.oneof(
      fc.constantFrom("", "\0"),
      fc.nat(40).map((end) => `e${end}`),
    ),
  })
  .map(({ permType, key, rangeEnd }) => ({ permType, key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) }));

/** Mostly permissions of one role, so that it gets enough of them for each of etcd's ways to sort. */
const someStep: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 60,
    arbitrary: somePermission.map(
      (permission): Step =>
        (store, model) => {
          store.grantPermission("r", permission);
          model.grant("r", permission);
        },
    ),
  },
  {
    weight: 20,
    arbitrary: somePermission.map(
      (permission): Step =>
        (store, model) => {
          store.revokePermission("r", permission.key, permission.rangeEnd);
          model.revoke("r", permission);
        },
    ),
  },
  {
    weight: 4,
    arbitrary: someName.map(
      (name): Step =>
        (store, model) => {
          store.addRole(name);
          model.addRole(name);
        },
    ),
  },
  {
    weight: 1,
    arbitrary: someName.map(
      (name): Step =>
        (store, model) => {
          const pace = unlimitedBudget();
          runToCompletion(store.deleteRole(name, pace), pace);
          model.deleteRole(name);
        },
    ),
  },
  {
    weight: 6,
    arbitrary: fc.tuple(fc.constantFrom("u", "v"), someName).map(
      ([user, role]): Step =>
        (store, model) => {
          store.grantRole(user, role);
          model.grantRole(user, role);
        },
    ),
  },
  {
    weight: 2,
    arbitrary: fc.tuple(fc.constantFrom("u", "v"), someName).map(
      ([user, role]): Step =>
        (store, model) => {
          store.revokeRole(user, role);
          model.revokeRole(user, role);
        },
    ),
  },
);

test("after any changes the rows equal a full re-encoding, even if the store was reopened in between", async () => {
  const steps = fc.array(someStep, { minLength: 1, maxLength: 160, size: "max" });
  const property = fc.property(steps, steps, (before, after) => {
    const tables = new FakeTables();
    const model = new Model();
    let store = new AuthStore(tables);
    store.begin();
    for (const user of ["u", "v"]) {
      store.addUser(user, passwordHash, withPassword);
      model.users.set(user, []);
      model.revision++;
    }
    store.addRole("r");
    model.addRole("r");
    for (const step of before) step(store, model);
    assert.deepEqual(tables.hex, model.rows);
    store = new AuthStore(tables);
    for (const step of after) step(store, model);
    assert.deepEqual(tables.hex, model.rows);
  });
  await fc.assert(property, sweep({ quick: { numRuns: 50, seed: 1 }, thorough: { numRuns: 100 } }));
});

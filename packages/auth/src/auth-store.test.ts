import assert from "node:assert/strict";
import { test } from "node:test";
import { type ErrorKind, PermissionType } from "@quorate/api";
import { runToCompletion, unlimitedBudget, WorkBudget } from "@quorate/platform";
import { Access, AuthStore } from "./auth-store.ts";
import type { Permission } from "./role.ts";
import { FakeTables } from "./testing/fake-tables.ts";

const passwordHash = Buffer.from("$2a$10$hash");
const noBytes = Buffer.alloc(0);

function permission(key: string, rangeEnd = "", permType: number = PermissionType.READWRITE): Permission {
  return { permType, key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) };
}

interface Bench {
  readonly tables: FakeTables;
  readonly store: AuthStore;
}

function opened(tables: FakeTables): AuthStore {
  const store = new AuthStore(tables);
  store.begin();
  return store;
}

function deleteRole(store: AuthStore, name: string): ErrorKind | null {
  const pace = unlimitedBudget();
  return runToCompletion(store.deleteRole(name, pace), pace);
}

/** A store with the user root, and with auth enabled. */
function enabled(): Bench {
  const tables = new FakeTables();
  const store = opened(tables);
  assert.equal(store.addUser("root", passwordHash, { noPassword: false }), null);
  assert.equal(store.grantRole("root", "root"), null);
  assert.equal(store.enable(), null);
  return { tables, store };
}

function read(
  store: AuthStore,
  user: string | null,
  key: string,
  rangeEnd = "",
  revision: number | null = null,
): unknown {
  const buffer = Buffer.from(key + rangeEnd);
  const caller = user === null ? null : { user, revision };
  return store.authorize(caller, Access.Read, buffer, 0, key.length, key.length, buffer.length);
}

test("rows are etcd's, byte for byte", () => {
  const { tables, store } = enabled();
  store.addUser("nobody", null, { noPassword: true });
  store.addRole("r");
  store.grantPermission("r", permission("k", "l", PermissionType.WRITE));
  store.grantPermission("r", permission("a", "", PermissionType.READ));
  store.grantRole("nobody", "r");
  assert.deepEqual(tables.hex, {
    "auth/authEnabled": "01",
    "auth/authRevision": "0000000000000008",
    // Permission READ is the zero of its enum and left out.
    "authRoles/r": `0a0172${"1203120161"}${"1208080112016b1a016c"}`,
    "authUsers/nobody": `0a06${hex("nobody")}1a01${hex("r")}22020801`,
    "authUsers/root": `0a04${hex("root")}120b${hex("$2a$10$hash")}1a04${hex("root")}2200`,
  });
});

function hex(text: string): string {
  return Buffer.from(text).toString("hex");
}

// covers: AP-11 (etcd#14358, etcd#14648)
test("a store loaded from another store's rows has the same state", () => {
  const { tables, store } = enabled();
  store.addUser("u", passwordHash, undefined);
  store.addRole("r");
  store.grantPermission("r", permission("a", "c"));
  store.grantRole("u", "r");
  const again = opened(tables);
  assert.equal(again.isEnabled, true);
  assert.equal(again.revision, store.revision);
  assert.deepEqual([...again.users()], ["root", "u"]);
  assert.deepEqual(again.rolesOf("u"), ["r"]);
  assert.deepEqual(again.passwordOf("u"), { hash: passwordHash, revision: store.revision });
  assert.equal(read(again, "u", "b"), null);
  assert.equal(read(again, "u", "c"), "PermissionDenied");
});

test("the auth revision starts at 1 and increases with every change, but not with enabling, no-ops or rejections", () => {
  const tables = new FakeTables();
  const store = opened(tables);
  assert.equal(store.revision, 1);
  assert.deepEqual(tables.hex, { "auth/authRevision": "0000000000000001" });
  const steps: [number, () => unknown][] = [
    [2, () => store.addUser("root", passwordHash, undefined)],
    [2, () => store.addUser("root", passwordHash, undefined)],
    [2, () => store.enable()],
    [3, () => store.grantRole("root", "root")],
    [3, () => store.grantRole("root", "root")],
    [3, () => store.enable()],
    [3, () => store.enable()],
    [4, () => store.changePassword("root", passwordHash)],
    [5, () => store.addRole("r")],
    [6, () => store.grantPermission("r", permission("a"))],
    [7, () => store.grantPermission("r", permission("a"))],
    [8, () => store.revokePermission("r", Buffer.from("a"), noBytes)],
    [8, () => store.revokePermission("r", Buffer.from("a"), noBytes)],
    [9, () => store.grantRole("root", "r")],
    [10, () => store.revokeRole("root", "r")],
    [11, () => deleteRole(store, "r")],
    [12, () => store.addUser("u", passwordHash, undefined)],
    [13, () => store.deleteUser("u")],
    [14, () => store.disable()],
    [14, () => store.disable()],
  ];
  for (const [i, [revision, step]] of steps.entries()) {
    step();
    assert.equal(store.revision, revision, `after step ${i}`);
    assert.equal(opened(tables).revision, revision, `stored after step ${i}`);
  }
});

// covers: AU-06 (etcd#10907, etcd#15619)
test("changes are rejected as in etcd, with the same error when two apply", () => {
  const { store } = enabled();
  store.addUser("u", passwordHash, undefined);
  store.addUser("cn", null, { noPassword: true });
  store.addRole("r");
  store.grantPermission("r", permission("a", "c"));
  const refusals: [unknown, string | null][] = [
    [store.addUser("", null, undefined), "UserEmpty"],
    [store.addUser("u", null, undefined), "UserAlreadyExists"],
    [store.addUser("v", null, undefined), "NoPasswordUser"],
    [store.deleteUser("root"), "InvalidAuthManagement"],
    [store.deleteUser("nobody"), "UserNotFound"],
    [store.changePassword("nobody", null), "UserNotFound"],
    [store.changePassword("u", null), "NoPasswordUser"],
    [store.changePassword("cn", null), null],
    [store.grantRole("nobody", "none"), "UserNotFound"],
    [store.grantRole("u", "none"), "RoleNotFound"],
    [store.revokeRole("root", "root"), "InvalidAuthManagement"],
    [store.revokeRole("nobody", "r"), "UserNotFound"],
    [store.revokeRole("u", "none"), "RoleNotGranted"],
    [store.addRole(""), "RoleEmpty"],
    [store.addRole("r"), "RoleAlreadyExists"],
    [deleteRole(store, "root"), "InvalidAuthManagement"],
    [deleteRole(store, "none"), "RoleNotFound"],
    [store.grantPermission("none", undefined), "PermissionNotGiven"],
    [store.grantPermission("none", permission("")), "InvalidAuthManagement"],
    [store.grantPermission("none", permission("", "\0")), "InvalidAuthManagement"],
    [store.grantPermission("r", permission("b", "a")), "InvalidAuthManagement"],
    [store.grantPermission("r", permission("b", "b")), "InvalidAuthManagement"],
    [store.grantPermission("none", permission("b", "\0")), "RoleNotFound"],
    [store.revokePermission("none", noBytes, noBytes), "RoleNotFound"],
    [store.revokePermission("r", Buffer.from("a"), noBytes), "PermissionNotGranted"],
  ];
  for (const [i, [actual, expected]] of refusals.entries()) assert.equal(actual, expected, `refusal ${i}`);
});

test("a user with an empty hash can not log in", () => {
  const { store } = enabled();
  assert.equal(store.addUser("u", noBytes, undefined), null);
  assert.equal(store.passwordOf("u"), "AuthFailed");
  assert.equal(store.changePassword("u", passwordHash), null);
  assert.notEqual(store.passwordOf("u"), "AuthFailed");
  assert.equal(store.changePassword("u", noBytes), null);
  assert.equal(store.passwordOf("u"), "AuthFailed");
});

test("a name of any length is accepted from the Raft log, as etcd accepts it", () => {
  const { store, tables } = enabled();
  const long = "n".repeat(5000);
  assert.equal(store.addUser(long, passwordHash, undefined), null);
  assert.equal(store.addRole(long), null);
  assert.equal(store.grantRole(long, long), null);
  const again = opened(tables);
  assert.deepEqual(again.rolesOf(long), [long]);
  assert.equal(deleteRole(again, long), null);
  assert.equal(again.deleteUser(long), null);
  assert.equal(opened(tables).rolesOf(long), null);
});

test("auth cannot be enabled without root, nor while root is no administrator", () => {
  const store = opened(new FakeTables());
  assert.equal(store.enable(), "RootUserNotExist");
  store.addUser("root", passwordHash, undefined);
  assert.equal(store.enable(), "RootRoleNotExist");
  store.grantRole("root", "root");
  assert.equal(store.enable(), null);
  assert.equal(store.disable(), true);
  assert.equal(store.deleteUser("root"), null, "while auth is off root is a user like others");
});

test("with auth off everything is allowed; with auth on, the user, the auth revision and the permissions are checked in that order", () => {
  const { store } = enabled();
  store.addUser("u", passwordHash, undefined);
  const { revision } = store;
  assert.equal(read(store, null, "a"), "UserEmpty");
  assert.equal(read(store, "u", "a", "", 0), "UserEmpty");
  // covers: AU-01
  assert.equal(read(store, "root", "a", "", revision - 1), "AuthOldRevision");
  assert.equal(read(store, "nobody", "a"), "PermissionDenied");
  assert.equal(read(store, "u", "a", "", revision), "PermissionDenied");
  assert.equal(read(store, "root", "a", "\0", revision), null);
  store.disable();
  assert.equal(read(store, null, "a"), null);
  assert.equal(store.authorizeAdmin(null), null);
});

test("the role root makes an administrator, and need not exist to be held", () => {
  const { store } = enabled();
  store.addUser("u", passwordHash, undefined);
  assert.equal(store.authorizeAdmin(null), "UserEmpty");
  assert.equal(store.authorizeAdmin({ user: "", revision: 1 }), "UserEmpty");
  assert.equal(store.authorizeAdmin({ user: "nobody", revision: null }), "UserNotFound");
  assert.equal(store.authorizeAdmin({ user: "u", revision: null }), "PermissionDenied");
  assert.equal(store.authorizeAdmin({ user: "root", revision: 1 }), null, "of whatever revision");
  store.grantRole("u", "root");
  assert.equal(store.authorizeAdmin({ user: "u", revision: null }), null);
  assert.deepEqual([...store.roles()], []);
});

test("a user may see itself, and the roles it holds", () => {
  const { store } = enabled();
  store.addUser("u", passwordHash, undefined);
  store.addRole("r");
  store.addRole("s");
  store.grantRole("u", "r");
  const u = { user: "u", revision: null };
  assert.equal(store.authorizeUserGet(u, "u"), null);
  assert.equal(store.authorizeUserGet(u, "root"), "PermissionDenied");
  assert.equal(store.authorizeUserGet(null, "root"), "UserEmpty");
  assert.equal(store.authorizeRoleGet(u, "r"), null);
  assert.equal(store.authorizeRoleGet(u, "s"), "PermissionDenied");
  assert.equal(store.authorizeRoleGet(null, "r"), "UserEmpty");
  assert.equal(store.authorizeRoleGet({ user: "root", revision: null }, "s"), null);
});

test("a deleted role is revoked from all users, and a new role with its name is unrelated", () => {
  const { store } = enabled();
  store.addUser("u", passwordHash, undefined);
  store.addRole("r");
  store.grantPermission("r", permission("a"));
  store.grantRole("u", "r");
  assert.equal(read(store, "u", "a"), null);
  deleteRole(store, "r");
  assert.equal(read(store, "u", "a"), "PermissionDenied");
  store.addRole("r");
  store.grantPermission("r", permission("a"));
  assert.equal(read(store, "u", "a"), "PermissionDenied");
});

test("a grant on the same range updates the first permission with its key, and otherwise adds a duplicate", () => {
  const { store } = enabled();
  store.addRole("r");
  store.grantPermission("r", permission("b"));
  store.grantPermission("r", permission("a", "c", PermissionType.READ));
  store.grantPermission("r", permission("a", "b", PermissionType.READ));
  store.grantPermission("r", permission("a", "c", PermissionType.WRITE));
  // The permission is no longer the first with its key, so etcd does not find it.
  store.grantPermission("r", permission("a", "b", PermissionType.WRITE));
  const shown = store.permissionsOfRole("r")!.map((each) => `${each.key}-${each.rangeEnd} ${each.permType}`);
  assert.deepEqual(shown, ["a-c 1", "a-b 0", "a-b 1", "b- 2"]);
  assert.equal(store.revokePermission("r", Buffer.from("a"), Buffer.from("b")), null);
  assert.equal(store.permissionsOfRole("r")!.length, 2, "every one with that range goes");
});

test("the role root shows every key, whatever it was granted", () => {
  const { store } = enabled();
  assert.equal(store.permissionsOfRole("root"), null);
  store.addRole("root");
  store.grantPermission("root", permission("a"));
  const [shown] = store.permissionsOfRole("root")!;
  assert.deepEqual([shown!.key.length, ...shown!.rangeEnd, shown!.permType], [0, 0, PermissionType.READWRITE]);
});

test("names and roles are ordered by their bytes", () => {
  const { store } = enabled();
  // UTF-16 would order the last two the other way round.
  const names = ["a", "b", "z", "\uffee", "\u{1f600}"];
  for (const name of [...names].reverse()) {
    store.addUser(name, passwordHash, undefined);
    store.addRole(name);
    store.grantRole("a", name);
  }
  for (const name of names) store.grantRole("a", name);
  assert.deepEqual(store.rolesOf("a"), names);
  assert.deepEqual([...store.roles()], names);
  assert.deepEqual([...store.users()], ["a", "b", "root", "z", "\uffee", "\u{1f600}"]);
});

test("a password is only checked for a user who has one, and while auth is on", () => {
  const { store } = enabled();
  store.addUser("cn", null, { noPassword: true });
  assert.equal(store.passwordOf("nobody"), "AuthFailed");
  // covers: AU-08
  assert.equal(store.passwordOf("cn"), "NoPasswordUser");
  assert.equal(store.checkLogin("cn"), "AuthFailed");
  assert.equal(store.checkLogin("root"), null);
  store.disable();
  assert.equal(store.passwordOf("root"), "AuthNotEnabled");
  assert.equal(store.checkLogin("root"), "AuthNotEnabled");
});

test("deleting a role of many users revokes access immediately, and updates their records within the work budget", () => {
  const { store, tables } = enabled();
  store.addRole("r");
  store.grantPermission("r", permission("k"));
  for (let i = 0; i < 100; i++) {
    store.addUser(`u${i}`, passwordHash, undefined);
    store.grantRole(`u${i}`, "r");
  }
  const { revision } = store;
  const pace = new WorkBudget(10);
  const work = store.deleteRole("r", pace);
  let pauses = 0;
  for (; work.next().done !== true; pauses++) {
    assert.deepEqual([read(store, "u0", "k"), read(store, "u99", "k")], ["PermissionDenied", "PermissionDenied"]);
    assert.equal(store.revision, revision);
    pace.left = 10;
  }
  assert.ok(pauses >= 10, `${pauses} pauses`);
  assert.equal(store.revision, revision + 1);
  assert.deepEqual(opened(tables).rolesOf("u99"), []);
});

test("changes that do not concern a user leave its merged permissions as they are", () => {
  const { store } = enabled();
  for (const name of ["r", "other"]) store.addRole(name);
  for (let i = 0; i < 1000; i++) store.grantPermission("r", permission(`k${i}`));
  store.addUser("u", passwordHash, undefined);
  store.grantRole("u", "r");
  assert.equal(read(store, "u", "k1"), null);
  store.takeSteps();
  store.grantPermission("other", permission("x"));
  store.addUser("v", passwordHash, undefined);
  assert.equal(read(store, "u", "k1"), null);
  assert.ok(store.takeSteps() < 10, "nothing was merged");
  store.revokePermission("r", Buffer.from("k1"), noBytes);
  assert.equal(read(store, "u", "k1"), "PermissionDenied");
  assert.ok(store.takeSteps() >= 999, "all of the role's was");
});

test("whether a caller is an administrator is known without merging what its roles allow", () => {
  const { store } = enabled();
  store.addRole("r");
  for (const name of ["root", "u"]) {
    store.addUser(name, passwordHash, undefined);
    store.grantRole(name, "r");
  }
  for (let i = 0; i < 1000; i++) store.grantPermission("r", permission(`k${i}`));
  store.takeSteps();
  assert.equal(store.authorizeAdmin({ user: "root", revision: null }), null);
  assert.equal(store.authorizeAdmin({ user: "u", revision: null }), "PermissionDenied");
  assert.equal(read(store, "root", "x"), null);
  assert.equal(store.takeSteps(), 0);
  assert.equal(read(store, "u", "k1"), null);
  assert.equal(store.takeSteps(), 1000);
});

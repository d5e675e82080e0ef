import assert from "node:assert/strict";
import { test } from "node:test";
import { combineRoleSettings, LIMIT_NAMES, type Limits, readRoleSettings, SUSPENDED_ROLE } from "@quorate/api";
import { AuthStore, Access as Use } from "@quorate/auth";
import { type FuzzRandom, property } from "@quorate/platform/testing";
import { allowedBy } from "../../../auth/src/role.ts";
import { FakeTables } from "../../../auth/src/testing/fake-tables.ts";
import { applyStep, listAccess, newAuthStore, randomAuthStore } from "../testing/model-access.ts";
import { type Access, AccessRefusal, decodeAccess, EMPTY_ROLE, planAccess, prefixRange, type Role } from "./index.ts";

const VOCABULARY = { roles: ["p", "q", "r", "s"], users: ["ann", "bob", "cy"], keys: ["a", "aa", "b", "c"] };
/** A key of each stretch between the bounds that permissions can have. */
const PROBES = ["a", "aa", "ab", "b", "c", "d"].flatMap((key) => [Buffer.from(key), Buffer.from(`${key}\0`)]);
const USERS = [...VOCABULARY.users, "root"];
const PRUNING = { prunes: true, callers: [] };

/** What the store itself lets a user do, regardless of a suspension. */
interface Observed {
  readonly allowed: ReadonlySet<string>;
  readonly limits: Limits;
}

function observeUser(store: AuthStore, user: string): Observed {
  const held = store.rolesOf(user) ?? [];
  const isRoot = held.includes("root");
  const settings = combineRoleSettings(held.map((role) => readRoleSettings(store.permissionsOfRole(role) ?? [])));

  const allowed = new Set<string>();
  if (isRoot) allowed.add("administer");
  if (isRoot || settings.mayObserve) allowed.add("observe");
  for (const key of PROBES) {
    for (const [verb, use] of Object.entries(Use)) {
      if (store.authorize({ user, revision: null }, use, key, 0, key.length, 0, 0) === null)
        allowed.add(`${verb} ${key}`);
    }
  }
  return { allowed, limits: isRoot ? {} : settings.limits };
}

function observeStorage(store: AuthStore): number[] {
  const roles = [...listAccess(store).roles.values()].map((permissions) => ({
    max: readRoleSettings(permissions).limits.storage ?? Infinity,
    keys: allowedBy(permissions).write,
  }));
  return PROBES.map((key) =>
    Math.min(...roles.filter(({ keys }) => keys.covers(key, 0, key.length, 0, 0)).map(({ max }) => max)),
  );
}

interface Snapshot {
  readonly users: readonly Observed[];
  readonly storage: readonly number[];
}

function observe(store: AuthStore): Snapshot {
  return { users: USERS.map((user) => observeUser(store, user)), storage: observeStorage(store) };
}

function isWithin(inner: Observed, outer: Observed): boolean {
  const isAsLimited = (name: keyof Limits): boolean =>
    name === "storage" || (inner.limits[name] ?? Infinity) <= (outer.limits[name] ?? Infinity);
  return inner.allowed.isSubsetOf(outer.allowed) && LIMIT_NAMES.every(isAsLimited);
}

function checkBetween(first: Snapshot, now: Snapshot, last: Snapshot): void {
  for (const [i, user] of USERS.entries()) {
    const [before, present, after] = [first.users[i]!, now.users[i]!, last.users[i]!];
    assert.ok(isWithin(present, before) || isWithin(present, after), `${user} has gained something`);
    assert.ok(before.allowed.intersection(after.allowed).isSubsetOf(present.allowed), `${user} is denied`);
  }

  for (const [i, key] of PROBES.entries()) {
    assert.ok(now.storage[i]! <= Math.max(first.storage[i]!, last.storage[i]!), `${key} has lost its limit`);

    const mayWrite = ({ users }: Snapshot, at: number): boolean => users[at]!.allowed.has(`Write ${key}`);
    const hasNewWriter = USERS.some((_, at) => mayWrite(now, at) && !mayWrite(first, at));
    if (hasNewWriter) assert.ok(now.storage[i]! <= last.storage[i]!, `${key} has a writer before its limit`);
  }
}

/** Returns another random state, or the present one with some of its roles and users replaced. */
function randomFile(random: FuzzRandom, store: AuthStore): Access {
  const other = decodeAccess(listAccess(randomAuthStore(random, VOCABULARY)));
  if (random.oneIn(2)) return other;

  const present = decodeAccess(listAccess(store));
  const roles = new Map([...other.roles, ...[...present.roles].filter(() => !random.oneIn(3))]);
  const users = [...other.users, ...[...present.users].filter(() => !random.oneIn(3))];
  return {
    roles,
    users: new Map(users.map(([name, held]) => [name, held.filter((role) => role === "root" || roles.has(role))])),
  };
}

property("after every step, each user has what both states allow, and no more than one of them does", (round) => {
  for (const random of round.cases(150)) {
    const tables = new FakeTables();
    const store = randomAuthStore(random, VOCABULARY, tables);
    const wanted = randomFile(random, store);
    const options = { prunes: random.oneIn(2), callers: [] };
    const isSuspended = (user: string): boolean | undefined => store.rolesOf(user)?.includes(SUSPENDED_ROLE);
    const suspended = USERS.filter(isSuspended);

    // The first runs are interrupted, and each rerun starts from what they have left.
    for (const isInterrupted of [random.oneIn(2), random.oneIn(4), false]) {
      const plan = round.attempt(() => planAccess(wanted, listAccess(store), options), AccessRefusal);
      if (plan === undefined) break;

      const { roles, users, leftovers, steps } = plan;
      assert.equal(steps.length === 0, roles.length + users.length + leftovers.length === 0);
      const finished = loadCopy(tables);
      for (const step of steps) applyStep(finished, step);
      assert.deepEqual(planAccess(wanted, listAccess(finished), options).steps, []);

      const [first, last] = [observe(store), observe(finished)];
      for (const step of steps.slice(0, isInterrupted ? random.below(steps.length + 1) : steps.length)) {
        applyStep(store, step);
        checkBetween(first, observe(store), last);
        assert.ok(suspended.every((user) => isSuspended(user) !== false));
      }
    }
  }
});

function loadCopy({ rows }: FakeTables): AuthStore {
  const copy = new FakeTables();
  for (const [id, row] of rows) copy.rows.set(id, row);
  return new AuthStore(copy);
}

function writer(prefix: string, limits: Limits = {}): Role {
  return { ...EMPTY_ROLE, grants: [{ ...prefixRange(prefix), mayRead: true, mayWrite: true }], limits };
}

function access(roles: Record<string, Role>, users: Record<string, string[]>): Access {
  return { roles: new Map(Object.entries(roles)), users: new Map(Object.entries(users)) };
}

function storeWith(wanted: Access): AuthStore {
  const store = newAuthStore();
  for (const step of planAccess(wanted, listAccess(store), PRUNING).steps) applyStep(store, step);
  return store;
}

test("a new team and a changed limit take no temporary role", () => {
  const team = (limits: Limits): Access =>
    access({ pay: writer("pay/", limits), ci: EMPTY_ROLE }, { ann: ["ci", "pay"] });
  const first = planAccess(team({ storage: 5, requests: 5 }), listAccess(newAuthStore()), PRUNING);
  assert.equal(first.steps.filter(({ kind }) => kind === "add-role").length, 2);

  const second = planAccess(team({ storage: 9, requests: 1 }), listAccess(storeWith(first.result)), PRUNING);
  const kinds = second.steps.map(({ kind }) => kind);
  assert.deepEqual(kinds, ["grant-permission", "grant-permission", "revoke-permission", "revoke-permission"]);
});

test("keys keep their storage limit while it moves to another role", () => {
  const store = storeWith(access({ p: writer("a", { storage: 5 }) }, { ann: ["p"] }));
  const wanted = access({ p: writer("a"), q: writer("a", { storage: 5 }) }, { ann: ["p"] });
  for (const step of planAccess(wanted, listAccess(store), PRUNING).steps) {
    applyStep(store, step);
    assert.equal(observeStorage(store)[0], 5);
  }
});

test("only a new or changed limit counts as setting one", () => {
  const stored = listAccess(storeWith(access({ pay: writer("pay/", { storage: 5, leases: 5 }) }, {})));
  const sets = (limits: Limits): boolean =>
    planAccess(access({ pay: writer("pay/a/", limits) }, {}), stored, PRUNING).setsLimit;
  assert.deepEqual(
    [sets({}), sets({ storage: 5 }), sets({ storage: 6 }), sets({ watches: 0 })],
    [false, false, true, true],
  );
});

test("what the file does not name is deleted only by pruning, and root never", () => {
  const store = storeWith(access({ pay: writer("pay/") }, { ann: ["pay"], root: ["pay", "root"] }));
  const file = access({ ads: writer("ads/") }, {});

  const keeping = planAccess(file, listAccess(store), { prunes: false, callers: [] });
  assert.deepEqual(keeping.extra, { roles: ["pay"], users: ["ann"] });

  for (const step of planAccess(file, listAccess(store), PRUNING).steps) applyStep(store, step);
  assert.deepEqual(decodeAccess(listAccess(store)), access({ ads: writer("ads/") }, { root: ["root"] }));
});

test("a plan that would lock out root or its caller, or resume a user, is refused", () => {
  const store = storeWith(access({}, { ann: ["root"], bob: [] }));
  store.addRole(SUSPENDED_ROLE);
  store.grantRole("bob", SUSPENDED_ROLE);
  const planning = (users: Record<string, string[]>, caller: string) => () =>
    planAccess(access({}, users), listAccess(store), { prunes: true, callers: [caller] });

  assert.throws(planning({ root: [], ann: ["root"] }, "ann"), { kind: "demotes-root" });
  assert.throws(planning({ ann: [] }, "ann"), { kind: "demotes-caller", user: "ann" });
  assert.throws(planning({ bob: [] }, "ann"), { kind: "demotes-caller", user: "ann" });
  assert.throws(planning({ bob: ["root"] }, "root"), { kind: "resumes", user: "bob" });
  assert.doesNotThrow(planning({ ann: [] }, "root"));
});

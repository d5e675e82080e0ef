import assert from "node:assert/strict";
import { test } from "node:test";
import { PermissionType } from "@quorate/api";
import { Access, AuthStore } from "@quorate/auth";
import { Lessor } from "@quorate/lease";
import type { Ascending } from "@quorate/platform";
import { checkLease, checkPut } from "./key-permissions.ts";

const LEASE = 7n;
const KEYS = ["b", "c", "a"].map((text) => Buffer.from(text));

/**
 * Creates root, a user `some` who may write keys up to `c` and read none, and a lease that counts accesses to its keys.
 */
function setUp(): { guarded: { auth: AuthStore; lessor: Lessor }; looked: () => number } {
  const auth = new AuthStore({ put() {}, scan() {} });
  auth.begin();
  for (const name of ["root", "some"]) {
    auth.addUser(name, Buffer.from("hash"), undefined);
    auth.addRole(name);
    auth.grantRole(name, name);
  }
  const permission = { permType: PermissionType.WRITE, key: Buffer.from("a"), rangeEnd: Buffer.from("c") };
  assert.equal(auth.grantPermission("some", permission), null);
  assert.equal(auth.enable(), null);
  const clock = { monotonicMs: () => 0, wallMs: () => 0 };
  const lessor = new CountingLessor({ clock, table: { put() {} }, minTtlSeconds: 1 });
  lessor.grant(LEASE, 100);
  return { guarded: { auth, lessor }, looked: () => lessor.looked };
}

class CountingLessor extends Lessor {
  looked = 0;

  override keys(): Uint8Array[] {
    assert.fail("nobody needs a sorted copy to be asked about a lease");
  }

  override ascendingKeys(id: bigint): Ascending | null {
    const keys = super.ascendingKeys(id);
    if (keys === null) return null;
    return {
      atOrAfter: (text) => {
        this.looked++;
        return keys.atOrAfter(text);
      },
    };
  }
}

const caller = (user: string) => ({ user, revision: null });

test("a lease operation is rejected unless the user has the same access to each of its keys", () => {
  const { guarded: state } = setUp();
  assert.equal(checkLease(state, caller("some"), LEASE, Access.Write), null, "no key, nothing to refuse");
  state.lessor.attach(LEASE, KEYS[0]!);
  assert.equal(checkLease(state, caller("some"), LEASE, Access.Write), null);
  assert.equal(checkLease(state, caller("some"), LEASE, Access.Read), "PermissionDenied");
  for (const key of KEYS) state.lessor.attach(LEASE, key);
  assert.equal(checkLease(state, caller("some"), LEASE, Access.Write), "PermissionDenied");
  assert.equal(checkLease(state, null, LEASE, Access.Write), "UserEmpty");
  assert.equal(checkLease(state, { user: "some", revision: 1 }, LEASE, Access.Write), "AuthOldRevision");
  state.lessor.detach(LEASE, KEYS[1]!);
  assert.equal(checkLease(state, caller("some"), LEASE, Access.Write), null);
});

test("a lease's keys are not examined for an administrator, nor while auth is disabled", () => {
  const { guarded: state, looked } = setUp();
  for (const key of KEYS) state.lessor.attach(LEASE, key);
  const put = { buffer: KEYS[0]!, keyStart: 0, keyEnd: 1, lease: LEASE, prevKv: false };
  assert.equal(checkPut(state, caller("root"), put), null);
  assert.equal(checkLease(state, caller("root"), LEASE, Access.Read), null);
  assert.equal(looked(), 0);
  assert.equal(checkPut(state, caller("some"), put), "PermissionDenied");
  const before = looked();
  assert.ok(before > 0);
  state.auth.disable();
  assert.equal(checkPut(state, null, put), null);
  assert.equal(looked(), before);
});

test("a user with several disjoint ranges costs one check per range, however many keys the lease has", () => {
  const { guarded: state, looked } = setUp();
  const { auth, lessor } = state;
  for (const [key, rangeEnd] of [
    ["d", "e"],
    ["f", ""],
  ] as const) {
    const permission = { permType: PermissionType.WRITE, key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) };
    assert.equal(auth.grantPermission("some", permission), null);
  }
  for (let i = 0; i < 10_000; i++) lessor.attach(LEASE, Buffer.from(`${"abd"[i % 3]}${(i * 7) % 10_000}`));
  lessor.attach(LEASE, Buffer.from("f"));
  const mayWrite = (): boolean => checkLease(state, caller("some"), LEASE, Access.Write) === null;
  assert.equal(mayWrite(), true);
  assert.ok(looked() <= 5, `looked ${looked()} times`);
  assert.equal(checkLease(state, caller("some"), LEASE, Access.Read), "PermissionDenied");
  assert.equal(checkLease(state, { user: "some", revision: 1 }, LEASE, Access.Write), "AuthOldRevision");
  for (const outside of ["Z", "c", "e", "f\0", "g"].map((text) => Buffer.from(text))) {
    lessor.attach(LEASE, outside);
    assert.equal(mayWrite(), false);
    lessor.detach(LEASE, outside);
    assert.equal(mayWrite(), true);
  }
});

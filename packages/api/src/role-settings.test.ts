import assert from "node:assert/strict";
import { test } from "node:test";
import { PermissionType } from "./enums.ts";
import {
  decodeRoleSetting,
  encodeRoleSetting,
  LIMIT_NAMES,
  limitNamedIn,
  overLimitMessage,
  type RoleSetting,
  readRoleSettings,
} from "./role-settings.ts";

const reading = (key: string, rangeEnd = "") => ({
  permType: PermissionType.READ,
  key: Buffer.from(key),
  rangeEnd: Buffer.from(rangeEnd),
});

test("every setting is read back from its permission", () => {
  const limits = LIMIT_NAMES.flatMap((name) =>
    [0, 7, Number.MAX_SAFE_INTEGER].map((max): RoleSetting => ({ kind: "limit", name, max })),
  );
  for (const setting of [{ kind: "observe" } as const, ...limits]) {
    assert.deepEqual(decodeRoleSetting(encodeRoleSetting(setting)), setting);
  }
});

test("the stored names of the settings never change", () => {
  const settings = readRoleSettings([reading("quorate:limit:storage=500000000"), reading("quorate:observe")]);
  assert.deepEqual(settings, { mayObserve: true, limits: { storage: 500_000_000 } });
});

test("only the permission to read exactly a reserved key is a setting", () => {
  const others = [
    reading("\0", "\0"),
    reading("quorate:", "quorate;"),
    reading("quorate:observe", "quorate:observf"),
    { ...reading("quorate:observe"), permType: PermissionType.READWRITE },
    ...["=", "=-1", "=01", "=1e3", "=1\n", "=9007199254740992"].map((end) => reading(`quorate:limit:leases${end}`)),
    reading("quorate:limit:memory=1"),
  ];
  for (const permission of others) assert.equal(decodeRoleSetting(permission), null, permission.key.toString());
});

test("of several values for a limit, the lowest applies", () => {
  const { limits } = readRoleSettings([reading("quorate:limit:leases=10"), reading("quorate:limit:leases=9")]);
  assert.deepEqual(limits, { leases: 9 });
});

test("a refusal names its limit, its holder and the amount", () => {
  const message = overLimitMessage({ limit: "requests", kind: "user", name: "ann", max: 2000 });
  assert.equal(message, "etcdserver: over the requests limit of user ann (2000/s)");
  assert.deepEqual([limitNamedIn(message), limitNamedIn("etcdserver: too many requests")], ["requests", undefined]);
});

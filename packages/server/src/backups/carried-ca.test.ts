import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { backupCaIn } from "@quorate/host/recovery/ca-recovery";
import { MachineClock } from "@quorate/host/system/clock";
import { carriedCaOf, NO_CA } from "./carried-ca.ts";

function createdCa(t: TestContext): BuiltInCa {
  const ca = new BuiltInCa(mkdtempSync(join(tmpdir(), "quorate-")));
  t.after(() => rmSync(ca.directory, { recursive: true }));
  ca.create(new MachineClock());
  return ca;
}

test("a backup carries a CA that a restore accepts, or none if the member has none", (t) => {
  const ca = createdCa(t);
  assert.deepEqual(backupCaIn("b", carriedCaOf(ca).state!).cas, [ca.issuer()]);
  assert.deepEqual(carriedCaOf(new BuiltInCa(join(ca.directory, "missing"))), NO_CA);
});

test("a CA that a restore would reject is left out of the backup, with the cause", (t) => {
  const cases: readonly (readonly [string, string | null, RegExp])[] = [
    ["authority.key", null, /does not have the CA key/],
    ["authority.key", "", /authority.key cannot be used/],
    ["authority.key", createdCa(t).keyPem, /it is not the key of the CA/],
    ["authority.pem", "", /authority.pem cannot be used/],
    ["registry", "junk", /registry cannot be read/],
  ];
  for (const [name, text, cause] of cases) {
    const ca = createdCa(t);
    if (text === null) rmSync(join(ca.directory, name));
    else writeFileSync(join(ca.directory, name), text);
    const { state, problem } = carriedCaOf(ca);
    assert.equal(state, null);
    assert.match(problem!, cause);
  }
});

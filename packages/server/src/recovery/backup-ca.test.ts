import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { BuiltInCa } from "../pki/built-in-ca.ts";
import { MachineClock } from "../system/clock.ts";
import { BackupCa } from "./backup-ca.ts";

test("a backup can show a CA's fingerprint only if it has that CA's key", (t) => {
  const [real, planted] = [0, 1].map(() => {
    const ca = new BuiltInCa(mkdtempSync(join(tmpdir(), "quorate-")));
    t.after(() => rmSync(ca.directory, { recursive: true }));
    ca.create(new MachineClock());
    return ca;
  }) as [BuiltInCa, BuiltInCa];
  const withCertificates = (pem: string): BackupCa =>
    new BackupCa("b", { ...planted.exportState(), "authority.pem": pem });
  assert.deepEqual(new BackupCa("b", real.exportState()).fingerprint, real.fingerprint);
  assert.deepEqual(withCertificates(planted.certificatePem + real.certificatePem).fingerprint, planted.fingerprint);
  assert.throws(
    () => withCertificates(real.certificatePem + planted.certificatePem),
    /it is not the key of the CA; to restore only the data/,
  );
});

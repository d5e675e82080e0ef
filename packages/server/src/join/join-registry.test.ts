import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { BuiltInCa } from "../pki/built-in-ca.ts";
import { RegistryController } from "../pki/registry-controller.ts";
import { joinRegistryOf } from "./join-registry.ts";

test("an observer that is not on record keeps its former address when it renews for another", (t) => {
  const ca = new BuiltInCa(mkdtempSync(join(tmpdir(), "join-registry-")));
  t.after(() => rmSync(ca.directory, { recursive: true }));
  const clock = { wallMs: () => Date.UTC(2026, 5, 1), monotonicMs: () => 0 };
  ca.create(clock);
  const controller = new RegistryController(ca.directory, { clock, timers: new ManualPlatform(), log: silentLog });
  const registry = joinRegistryOf(controller, ca);
  const { publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const certificateFor = (host: string): string => ca.certifyObserver(publicKey, [host], clock, null, []);

  assert.equal(registry.checkCertificate(certificateFor("10.0.0.7")), null);
  assert.equal(registry.admitIssued(certificateFor("10.0.0.8"), null), null);

  const records = controller.service.current.issued.filter(({ kind }) => kind === "observer");
  assert.deepEqual(
    records.map(({ hosts, formerAddresses }) => [hosts?.[0], formerAddresses]),
    [["10.0.0.8", ["10.0.0.7"]]],
  );
});

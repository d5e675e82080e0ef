import assert from "node:assert/strict";
import { generateKeyPairSync, X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { presentedOf } from "@quorate/host/pki/certificate-facts";
import { admitObserver } from "@quorate/lifecycle/join/observer-admission";
import { silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { RegistryController } from "../pki/registry-controller.ts";
import { joinRegistryOf } from "./join-registry.ts";
import { signatureOf, verifyRenewal } from "./observer-certificate-request.ts";

const clock = { wallMs: () => Date.UTC(2026, 5, 1), monotonicMs: () => 0 };

/** Returns the CA and the empty registry of a new voter. */
function newVoter(t: TestContext) {
  const ca = new BuiltInCa(mkdtempSync(join(tmpdir(), "join-registry-")));
  t.after(() => rmSync(ca.directory, { recursive: true }));
  ca.create(clock);
  const controller = new RegistryController(ca.directory, { clock, timers: new ManualPlatform(), log: silentLog });
  return { ca, controller, registry: joinRegistryOf(controller, ca) };
}

test("an observer that is not on record keeps its former address when it renews for another", (t) => {
  const { ca, controller, registry } = newVoter(t);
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

test("a renewal keeps the revocation IDs that the voter lacks, however the address is spelled", (t) => {
  const { ca, registry } = newVoter(t);
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const hosts = ["2001:db8:0:0:0:0:0:7"];
  const certificate = ca.certifyObserver(publicKey, hosts, clock, null, ["0a1b"]);
  const proof = { certificate, signature: signatureOf(hosts, privateKey) };
  const host = { isRemoved: () => false, members: () => [] };

  const answer = admitObserver(
    { wants: "observer", hosts, proof, nowMs: clock.wallMs() },
    { authority: ca, verifyRenewal, registry, host, clock, log: silentLog },
  );

  assert.ok(answer.kind === "observer");
  assert.deepEqual(presentedOf(new X509Certificate(answer.certificate), "").issuedAfter, ["0a1b"]);
});

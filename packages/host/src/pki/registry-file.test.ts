import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { createPublicKey, X509Certificate } from "node:crypto";
import { chownSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { presentedToken } from "@quorate/lifecycle/join/join-token";
import { parseCaState } from "@quorate/lifecycle/pki/ca-files";
import { applyCa, planCa } from "@quorate/lifecycle/pki/recovered-ca";
import { encodeRegistry } from "@quorate/lifecycle/pki/registry-codec";
import { planRevocation } from "@quorate/lifecycle/pki/revocation";
import { verdictOf } from "@quorate/lifecycle/pki/verdict";
import { pathOf, without } from "../../../../tests/harness/programs.ts";
import { MachineClock } from "../system/clock.ts";
import { BuiltInCa, randomId } from "./built-in-ca.ts";
import { presentedOf } from "./certificate-facts.ts";

const root = mkdtempSync(join(tmpdir(), "registry-"));
after(() => rmSync(root, { recursive: true }));
const clock = new MachineClock();

function emptyCa(): BuiltInCa {
  return new BuiltInCa(mkdtempSync(join(root, "authority-")));
}

function newCa(): BuiltInCa {
  const ca = emptyCa();
  ca.create(clock);
  return ca;
}

function revoke({ registry }: BuiltInCa, name: string): void {
  const context = { by: "", nowMs: 0, cas: [], newId: () => randomId().toString(16) };
  registry.spool(planRevocation(registry.read(), [{ kind: "name", value: name }], context).registry);
}

function revokedIn({ registry }: BuiltInCa): string[] {
  return registry
    .read()
    .revocations.map(({ value }) => value)
    .sort();
}

function verdictOn(ca: BuiltInCa, pem: string): string | null {
  return verdictOf(ca.registry.read(), presentedOf(new X509Certificate(pem), ca.fingerprint.toString("hex")));
}

test("a client certificate is recorded, and is valid if its issuer knew of the revocation of its name", () => {
  const ca = newCa();
  const before = ca.identify("app", 60_000, clock);
  revoke(ca, "app");
  const afterwards = ca.identify("app", 60_000, clock);
  assert.deepEqual([verdictOn(ca, before) !== null, verdictOn(ca, afterwards)], [true, null]);
  assert.deepEqual(
    ca.registry.read().issued.map(({ name }) => name),
    ["app", "app"],
  );
});

test("OpenSSL's strict mode accepts a certificate that lists revocations", { skip: without("openssl") }, () => {
  const ca = newCa();
  revoke(ca, "app");
  const input = new X509Certificate(ca.identify("app", 60_000, clock)).toString();
  const words = ["verify", "-x509_strict", "-CAfile", join(ca.directory, "authority.pem")];
  assert.equal(spawnSync(pathOf("openssl")!, words, { input }).status, 0);
});

test("an observer's hosts are read in their order and canonical spelling", () => {
  const ca = newCa();
  const pem = ca.certifyObserver(createPublicKey(ca.memberKey()), ["FD00:0::0001", "lb"], clock, null, ["b", "a"]);
  const { kind, hosts, issuedAfter } = presentedOf(new X509Certificate(pem), "");
  assert.deepEqual([kind, hosts.slice(0, 2), issuedAfter], ["observer", ["fd00::1", "lb"], ["a", "b"]]);
});

test("every spelling of a join token has the same ID", () => {
  const token = newCa().invite(["https://10.0.0.1:2380"], 1000);
  const pasted = `quorate serve --join "${token.slice(0, 40)}\r\n${token.slice(40)}"`;
  assert.equal(presentedToken(pasted).serial, presentedToken(token).serial);
});

test("a corrupt or missing registry is a loss, unless there never was one", async () => {
  const ca = newCa();
  const file = ca.registry;
  assert.equal(file.load().loss, null);
  revoke(ca, "app");
  const spooled = (await file.readSpool())!;
  await file.save(encodeRegistry(spooled.registry));
  await spooled.remove();
  assert.deepEqual([await file.readSpool(), revokedIn(ca)], [null, ["app"]]);
  const path = join(ca.directory, "registry");
  for (const text of ["", encodeRegistry(spooled.registry).replace("app", "apq")]) {
    writeFileSync(path, text);
    assert.match(file.load().loss!, /cannot be read/);
  }
  rmSync(path);
  assert.throws(() => ca.identify("app", 1000, clock), /registry is missing: a running member fetches it/);
  rmSync(join(ca.directory, "has-registry"));
  assert.equal(file.load().loss, null);
});

test("a spool file that root leaves belongs to the directory's owner", { skip: process.getuid?.() !== 0 }, () => {
  const ca = newCa();
  chownSync(ca.directory, 1234, 1234);
  revoke(ca, "app");
  const name = readdirSync(ca.directory).find((each) => each.endsWith(".spool"))!;
  assert.equal(statSync(join(ca.directory, name)).uid, 1234);
});

test("a machine keeps its registry when it rejoins, and discards it when it moves to another cluster", () => {
  const [ca, other] = [newCa(), newCa()];
  revoke(ca, "root");
  const key = createPublicKey(ca.memberKey());
  ca.accept(ca.certify(key, "10.0.0.1", clock), ca.certificatePem, "token");
  assert.deepEqual(revokedIn(ca), ["root"]);
  ca.accept(other.certify(key, "10.0.0.1", clock), other.certificatePem, "token");
  assert.deepEqual(revokedIn(ca), []);
});

/** Restores a backup with this state on the machine of `own`, and returns where the key has come from. */
function restore(own: BuiltInCa, state: Record<string, string>): string {
  const backups = [parseCaState(state, own.crypto)];
  const plan = planCa({ own, backups, copies: [], old: null, fetched: new Map(), chains: [], isVoterAlong: false });
  applyCa(own, plan, clock);
  return typeof plan.source === "string" ? plan.source : "backup";
}

test("importing an exported state installs the CA, and forgets no revocation of either side", () => {
  const [ca, fresh, other] = [newCa(), emptyCa(), newCa()];
  ca.renew("10.0.0.1", clock);
  revoke(ca, "early");
  const state = ca.exportState();
  assert.deepEqual(Object.keys(state).sort(), ["authority.key", "authority.pem", "registry"]);
  assert.equal(restore(fresh, { ...state, "../member.key": "x" }), "backup");
  assert.deepEqual([fresh.keyPem, revokedIn(fresh)], [ca.keyPem, ["early"]]);
  revoke(ca, "late");
  assert.deepEqual([restore(ca, state), revokedIn(ca)], ["own", ["early", "late"]]);
  assert.deepEqual([restore(other, state), revokedIn(other)], ["own", []]);
  const untouched = emptyCa();
  for (const damage of [{ "authority.key": other.keyPem }, { "authority.pem": "x" }, { registry: "" }]) {
    assert.throws(() => restore(untouched, { ...state, ...damage }), /^Error: the CA's file \S+ cannot be used: /);
  }
  assert.deepEqual(readdirSync(untouched.directory), []);
});

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { type FuzzRandom, property } from "@quorate/platform/testing";
import { recordFor } from "./issuance-records.ts";
import { ISSUED_MAX, type Issued, Registry, type RevocationTarget } from "./registry.ts";
import { CorruptRegistry, decodeRegistry, encodeRegistry } from "./registry-codec.ts";
import { planRevocation, REVOCATIONS_MAX, RegistryRefusal } from "./revocation.ts";
import { type CaRotation, Phase } from "./rotation.ts";
import { observerIssuedAfter, type Presented, verdictOf } from "./verdict.ts";

const APP: Presented = {
  kind: "client",
  serial: "01",
  key: "a1",
  name: "app",
  hosts: [],
  ca: "ca",
  expiresAtMs: 1000,
  issuedAfter: [],
};
const OBSERVER: Presented = { ...APP, kind: "observer", serial: "02", key: "b1", name: "", hosts: ["10.0.0.9", "lb"] };

let idCount = 0;
function revoked(registry: Registry, target: RevocationTarget, nowMs = 0): Registry {
  return planRevocation(registry, [target], { by: "root", nowMs, cas: ["ca"], newId: () => `r${idCount++}` }).registry;
}

function isAdmitted(registry: Registry, presented: Presented): boolean {
  return verdictOf(registry, presented) === null;
}

test("revoking a name covers its unrecorded certificates, but not those issued with knowledge of it", () => {
  const first = revoked(Registry.EMPTY, { kind: "name", value: "app" });
  assert.equal(verdictOf(first, APP), 'the client certificate of "app" has been revoked');
  assert.ok(isAdmitted(first, { ...APP, name: "App" }));
  const reissued = { ...APP, issuedAfter: first.liveRevocationIds("name", "app") };
  assert.ok(isAdmitted(first, reissued));
  const second = revoked(first, { kind: "name", value: "app" });
  assert.ok(!isAdmitted(second, reissued));
  assert.equal(second.liveRevocationIds("name", "app").length, 1);
  const concurrent = revoked(Registry.EMPTY, { kind: "name", value: "app" });
  assert.ok(!isAdmitted(first.merge(concurrent), reissued));
});

test("an observer is revoked by its key whatever its hosts, and by its own address but not by a shared name", () => {
  const byKey = revoked(Registry.EMPTY, { kind: "key", value: "b1" });
  assert.ok(!isAdmitted(byKey, { ...OBSERVER, serial: "03", hosts: ["elsewhere"] }));
  assert.equal(revoked(byKey, { kind: "key", value: "b1" }), byKey);
  assert.ok(isAdmitted(revoked(Registry.EMPTY, { kind: "address", value: "lb" }), OBSERVER));
  const byAddress = revoked(Registry.EMPTY, { kind: "address", value: "10.0.0.9" });
  assert.ok(!isAdmitted(byAddress, OBSERVER));
  assert.ok(isAdmitted(byAddress, { ...OBSERVER, kind: "member" }));
});

test("an observer at a reused address stays valid if a voter that lacks the revocation renews it", () => {
  const address = OBSERVER.hosts[0]!;
  const first = revoked(Registry.EMPTY, { kind: "address", value: address });
  const admitted = { ...OBSERVER, issuedAfter: observerIssuedAfter(first, address, null) };
  const renewed = { ...OBSERVER, issuedAfter: observerIssuedAfter(Registry.EMPTY, address, admitted) };
  assert.ok(isAdmitted(first, renewed));
  assert.ok(!isAdmitted(revoked(first, { kind: "address", value: address }), renewed));
  // Renewing in a loop, for the same address or for others, does not lengthen the list.
  assert.deepEqual(observerIssuedAfter(first, address, renewed), admitted.issuedAfter);
  assert.deepEqual(observerIssuedAfter(first, "10.0.0.10", renewed), []);
});

test("dropping a CA sheds its clients' revocations, but admits no revoked observer that the rotation has pinned", () => {
  const origin = { fingerprint: "ca", certificate: "" };
  const pins = { members: [], observers: [OBSERVER.key] };
  const next: CaRotation = {
    plan: { generation: 1, certificate: "", origin, clusterId: "1", startedAtMs: 0, ...pins },
    signature: "",
    crossCertificates: { ca: "" },
    phase: Phase.Dropped,
    progress: {},
  };
  const dropped = Registry.EMPTY.with({ rotation: { rotations: { next }, keyHolders: {} } });
  assert.ok(isAdmitted(dropped, OBSERVER));
  assert.deepEqual(revoked(Registry.EMPTY, { kind: "name", value: "app" }).merge(dropped).revocations, []);
  const targets: RevocationTarget[] = [
    { kind: "key", value: OBSERVER.key },
    { kind: "address", value: OBSERVER.hosts[0]! },
  ];
  for (const target of targets)
    assert.ok(!isAdmitted(revoked(Registry.EMPTY, target).merge(dropped), OBSERVER), target.kind);
});

test("a full list evicts as few expired revocations as it can, or refuses, and a fast clock un-revokes nothing", () => {
  const revocations = Array.from({ length: REVOCATIONS_MAX }, (_, at) => {
    const about = { id: `s${at}`, revokedAtMs: 0, by: "", cas: ["ca"] };
    return { ...about, kind: "serial", value: `s${at}`, expiresAtMs: 1000 + at } as const;
  });
  const full = Registry.EMPTY.with({ revocations });
  assert.throws(() => revoked(full, { kind: "name", value: "x" }, 999), RegistryRefusal);
  const shed = revoked(full, { kind: "name", value: "x" }, 1e15);
  assert.equal(shed.revocations.length, REVOCATIONS_MAX);
  assert.match(verdictOf(shed, { ...APP, serial: "s0" })!, /has expired/);
  assert.ok(isAdmitted(shed, { ...APP, expiresAtMs: 1001 }));
  assert.ok(isAdmitted(shed, OBSERVER));
  assert.equal(shed.merge(full), shed);
});

test("an observer that renews in a loop keeps one record, with its first address, name and token", () => {
  let registry = Registry.EMPTY.with({
    issued: [recordFor(Registry.EMPTY, OBSERVER, { name: "edge", token: "t" }, 9)!],
  });
  for (let count = 0; count < 50; count++) {
    const renewed = { ...OBSERVER, serial: `1${count}`, hosts: [`host${count}`] };
    registry = registry.with({ issued: [recordFor(registry, renewed, {}, 0)!] });
  }
  assert.equal(registry.issued.length, 1);
  const { name, token, hosts, formerAddresses } = registry.issued[0]!;
  assert.deepEqual([name, token, hosts, formerAddresses![0]], ["edge", "t", ["host49"], "10.0.0.9"]);
  assert.equal(recordFor(registry, OBSERVER, { isDiscovered: true }, 99), null);
});

test("the records of each kind are limited, and a certificate that is only seen displaces no valid one", () => {
  const issued = Array.from({ length: ISSUED_MAX + 1 }, (_, at): Issued => {
    return { kind: "client", id: `${at}`, name: "", ca: "ca", expiresAtMs: 100 + at, recordedAtMs: 0 };
  });
  const full = Registry.EMPTY.with({ issued });
  assert.deepEqual([full.issued.length, full.find("client", "0")], [ISSUED_MAX, undefined]);
  assert.equal(recordFor(full, APP, { isDiscovered: true }, 0), null);
  assert.notEqual(recordFor(full, APP, { isDiscovered: true }, 101), null);
  assert.notEqual(recordFor(full, OBSERVER, { isDiscovered: true }, 0), null);
});

function sealed(json: string): string {
  return `quorate-registry 1 ${createHash("sha256").update(json).digest("hex")}\n${json}\n`;
}

test("the fields and kinds of later releases survive a merge, and so does a file that an editor has saved", () => {
  const revocation = { by: "é", cas: [], id: "1", kind: "later", more: 1, revokedAtMs: 0, value: "app" };
  const text = sealed(JSON.stringify({ issued: [], later: { a: 1 }, revocations: [revocation], shedUntilMs: 0 }));
  const registry = decodeRegistry(
    encodeRegistry(revoked(Registry.EMPTY, { kind: "key", value: "k" }).merge(decodeRegistry(text))),
  );
  assert.deepEqual([registry.unknown, registry.revocations[0]], [{ later: { a: 1 } }, revocation]);
  assert.ok(isAdmitted(registry, APP));
  assert.ok(decodeRegistry(`\ufeff${text.replaceAll("\n", " \r\n")}\r\n`).includes(decodeRegistry(text)));
});

function randomRegistry(random: FuzzRandom): Registry {
  const few = (): number => random.below(3);
  const issued = random.list(random.below(5), (): Issued => {
    const times = { expiresAtMs: few(), recordedAtMs: few(), isDiscovered: random.oneIn(2) };
    return { kind: random.pick(["client", "observer"] as const), id: `${few()}`, name: `${few()}`, ca: "ca", ...times };
  });
  const revocations = random.list(random.below(5), () => {
    const id = random.below(6);
    const about = { id: `${id}`, revokedAtMs: 0, by: "", cas: ["ca"] };
    return id < 3
      ? ({ ...about, kind: "serial", value: `${id}`, expiresAtMs: id + 1 } as const)
      : ({ ...about, kind: "name", value: "app", supersedes: id === 5 ? ["3"] : [] } as const);
  });
  const unknown = random.oneIn(2) ? {} : { later: few() };
  return Registry.EMPTY.with({ issued, revocations, shedUntilMs: few(), unknown });
}

property("merging is commutative, associative and idempotent, and never admits a rejected certificate", (round) => {
  for (const random of round.cases(300)) {
    const [a, b, c] = random.list(3, () => randomRegistry(random)) as [Registry, Registry, Registry];
    const merged = a.merge(b);
    assert.equal(encodeRegistry(merged), encodeRegistry(b.merge(a)));
    assert.equal(encodeRegistry(merged.merge(c)), encodeRegistry(a.merge(b.merge(c))));
    assert.equal(merged.merge(decodeRegistry(encodeRegistry(a))), merged);
    const id = random.below(3);
    const issuedAfter = random.pick([[], ["3"], ["4"], ["3", "4"]]);
    const presented = { ...APP, serial: `${id}`, expiresAtMs: id + 1, issuedAfter };
    if (!isAdmitted(a, presented)) assert.ok(!isAdmitted(merged, presented));
  }
});

property("a damaged registry is refused or equal to the original, and a malformed one is refused", (round) => {
  for (const random of round.cases(300)) {
    const text = encodeRegistry(randomRegistry(random));
    const read = (damaged: string): string | null => {
      try {
        return encodeRegistry(decodeRegistry(damaged));
      } catch (error) {
        if (error instanceof CorruptRegistry) return null;
        throw error;
      }
    };
    assert.equal(read(random.mutatedText(text)) ?? text, text);
    read(sealed(random.mutatedText(text.split("\n")[1]!)));
  }
});

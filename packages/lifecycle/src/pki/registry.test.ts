import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { type FuzzRandom, property } from "@quorate/platform/testing";
import { makeRoom, REVOKED_MAX, recordFor } from "./issuance-records.ts";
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

test("a full list evicts as few expired revocations as it can, takes every new one, and a fast clock un-revokes nothing", () => {
  const revocations = Array.from({ length: REVOCATIONS_MAX }, (_, at) => {
    const about = { id: `s${at}`, revokedAtMs: 0, by: "", cas: ["ca"] };
    return { ...about, kind: "serial", value: `s${at}`, expiresAtMs: 1000 + at } as const;
  });
  const full = Registry.EMPTY.with({ revocations });
  const beyond = revoked(full, { kind: "name", value: "app" }, 999);
  assert.deepEqual([beyond.revocations.length, isAdmitted(beyond, APP)], [REVOCATIONS_MAX + 1, false]);
  assert.equal(revoked(beyond, { kind: "key", value: "k" }, 1e15).shedUntilMs, 1000);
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

/** Returns records whose IDs and names count from `first`, and which expire at 100 plus that number. */
function records(kind: Issued["kind"], count: number, first = 0): Issued[] {
  return Array.from({ length: count }, (_, i): Issued => {
    const id = `${first + i}`;
    return { kind, id, key: id, name: id, ca: "ca", expiresAtMs: 100 + first + i, recordedAtMs: 0 };
  });
}

for (const [kind, max] of Object.entries(ISSUED_MAX) as [Issued["kind"], number][]) {
  test(`a full list of the kind ${kind} refuses to issue, loses no valid record in a merge, and has room after a revocation`, () => {
    const full = Registry.EMPTY.with({ issued: records(kind, max) });
    assert.throws(() => makeRoom(full, kind, 0), /which is the limit: .*quorate cluster revoke/);
    const concurrent = Registry.EMPTY.with({ issued: records(kind, 1, max) });
    assert.equal(full.merge(concurrent).issued.length, max + 1);
    const target = { kind: kind === "client" ? "name" : kind.endsWith("Token") ? "token" : "key", value: "7" } as const;
    const freed = revoked(full, target);
    assert.equal(makeRoom(freed, kind, 0), 0);
    const next = freed.merge(concurrent);
    assert.deepEqual([next.issued.length, next.find(kind, "7")], [max, undefined]);
    assert.equal(next.merge(full), next);
  });
}

test("a full list evicts one expired client for a new one, which stays rejected, but no observer that can renew", () => {
  const full = Registry.EMPTY.with({
    issued: [...records("client", ISSUED_MAX.client), ...records("observer", ISSUED_MAX.observer)],
  });
  const next = full.with({
    issued: records("client", 1, ISSUED_MAX.client),
    shedUntilMs: makeRoom(full, "client", 1e15),
  });
  assert.deepEqual([next.issued.length, next.find("client", "0")], [full.issued.length, undefined]);
  assert.deepEqual(
    [100, 101].map((expiresAtMs) => isAdmitted(next, { ...APP, expiresAtMs })),
    [false, true],
  );
  assert.throws(() => makeRoom(full, "observer", 1e15), RegistryRefusal);
});

test("a certificate that is only seen is recorded unless the list of its kind is full", () => {
  const full = Registry.EMPTY.with({ issued: records("client", ISSUED_MAX.client) });
  assert.equal(recordFor(full, APP, { isDiscovered: true }, 0), null);
  assert.notEqual(recordFor(full, APP, { isDiscovered: true }, 101), null);
  assert.notEqual(recordFor(full, OBSERVER, { isDiscovered: true }, 0), null);
});

test("no number of revocations prevents revoking a certificate; they stop made-up names, and then issuing", () => {
  const revocations = Array.from({ length: REVOKED_MAX }, (_, at) => {
    return { id: `n${at}`, revokedAtMs: 0, by: "", cas: ["ca"], kind: "name", value: `n${at}` } as const;
  });
  const full = Registry.EMPTY.with({ revocations, issued: [recordFor(Registry.EMPTY, APP, {}, 0)!] });
  assert.ok(!isAdmitted(revoked(full, { kind: "name", value: "app" }), APP));
  assert.ok(!isAdmitted(revoked(full, { kind: "serial", value: "99" }), { ...APP, serial: "99" }));
  assert.throws(
    () => revoked(full, { kind: "name", value: "made-up" }),
    /nothing was revoked: .* Give the certificate's file/,
  );
  assert.throws(() => makeRoom(full, "client", 0), /--drop-old-clients/);
  for (const kind of ["observer", "member", "joinToken"] as const) assert.equal(makeRoom(full, kind, 0), 0);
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
  assert.deepEqual([registry.unknown, registry.revocations[1]], [{ later: { a: 1 } }, revocation]);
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
    assert.equal(encodeRegistry(a.merge(merged.since(a))), encodeRegistry(merged));
    assert.equal(encodeRegistry(b.sharingWith(merged)), encodeRegistry(b));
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

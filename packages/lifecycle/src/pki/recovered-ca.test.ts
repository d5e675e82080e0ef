import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import { SimDisk } from "@quorate/wal/testing";
import type { CachedWitness } from "../directory/member-list-cache.ts";
import { fakeCa, fakeCrypto, fakeSigner } from "../testing/fake-ca.ts";
import { CaFiles } from "./ca-files.ts";
import { trustOf } from "./ca-trust.ts";
import { applyCa, type CaSources, planCa } from "./recovered-ca.ts";
import { Registry } from "./registry.ts";
import { encodeRegistry } from "./registry-codec.ts";
import { missedRotationOf, NO_ROTATION, Phase, successionOf } from "./rotation.ts";
import { signedTextOf } from "./rotation-admission.ts";
import { clientIssuedAfter, presentedOf, verdictOf } from "./verdict.ts";

const [A, B, OTHER] = ["ca00000a", "ca00000b", "ca00000f"];
const clock = new ManualPlatform();
const members = [1n, 2n, 3n].map((id) => ({ id, name: "", peerUrls: [], clientUrls: [], isLearner: false }));
let idCount = 0;

/** Returns a machine that has joined under `ca`, or an empty one. */
function machine(ca: string | null, hasKey = true): CaFiles {
  const disk = new SimDisk({ random: new SeededRandom(1) });
  disk.makeDirectory("/authority");
  const io = { disk, newId: () => `${++idCount}`, matchOwner: () => {}, writeInBackground: async () => {} };
  const files = new CaFiles("/authority", io, fakeCrypto(fakeSigner(() => OTHER)));
  if (ca !== null) files.accept("{}", fakeCa(ca).certificate, null);
  if (ca !== null && hasKey) files.becomeVoter(fakeCa(ca).key);
  return files;
}

/** Takes a voter through the rotation to `ca`, up to `phase`. `by` has signed the cross-certificate. */
function rotated(files: CaFiles, ca: string, by = files.issuer(), phase: number = Phase.Dropped): CaFiles {
  const { key, ...next } = fakeCa(ca);
  const origin = { fingerprint: "first", certificate: fakeCa("first").certificate };
  const pins = { clusterId: "c", members: [], observers: [], startedAtMs: 0 };
  const plan = { ...pins, generation: files.cas.length, certificate: next.certificate, origin };
  const crossCertificates = { [files.issuer()]: files.crypto.crossSign(next, fakeCa(by), fakeCa(by).key, clock) };
  const signature = files.crypto.sign(signedTextOf(plan), key);
  const rotations = { [ca]: { plan, signature, crossCertificates, phase, progress: {} } };
  files.registry.spool(Registry.EMPTY.with({ rotation: { ...NO_ROTATION, rotations } }));
  const { rotation } = files.registry.read();
  files.saveKey(ca, key);
  files.install(trustOf(rotation, successionOf(rotation, ca)!));
  return files;
}

/** Recovers on `own`. Returns where the key has come from: a word, or the issuing CA of a copy or backup. */
function recover(own: CaFiles, copies: CaFiles[], more: Partial<CaSources> = {}): string {
  const none = { backups: [], fetched: new Map(), chains: [], isVoterAlong: false, old: { memberId: 1n, members } };
  const plan = planCa({ ...none, own, copies: copies.map((files) => ({ files, memberId: 2n })), ...more });
  applyCa(own, plan, clock);
  return typeof plan.source === "string" ? plan.source : plan.source.cas[0]!;
}

/** Issues a client certificate. The result says whether `files` admits it at the time of the call. */
function client(files: CaFiles): () => boolean {
  const ca = files.issuer();
  const issuedAfter = clientIssuedAfter(files.registry.read(), "app", ca);
  const presented = presentedOf({
    kind: "client",
    id: "1",
    name: "app",
    ca,
    expiresAtMs: 1,
    recordedAtMs: 0,
    issuedAfter,
  });
  return () => verdictOf(files.registry.read(), presented) === null;
}

function show(files: CaFiles, chain: string[]): void {
  const rotation = missedRotationOf(files.registry.read().rotation, files.issuer(), chain);
  files.registry.spool(Registry.EMPTY.with({ rotation }));
}

test("a new machine takes the first CA key among the copies, and a learner only the key of its own CA", () => {
  const copies = [machine("first", false), machine(OTHER), machine("first")];
  assert.equal(recover(machine(null), copies, { isVoterAlong: true }), OTHER);
  assert.equal(recover(machine("first", false), copies, { isVoterAlong: true }), "first");
});

test("a CA is created only if neither a copy nor a voter has the old key", () => {
  assert.equal(recover(machine("first", false), [machine(OTHER)], { isVoterAlong: true }), "voter");
  assert.equal(recover(machine("first", false), [machine(OTHER)]), "create");
});

test("a backup's CA replaces a machine's only if that has signed it, and no later rotation is known", () => {
  const from = (backup: CaFiles, ...copies: CaFiles[]): string =>
    recover(machine("first"), copies, { backups: [backup.state()] });
  assert.equal(from(rotated(machine("first"), A)), A);
  assert.equal(from(rotated(machine("first"), A, OTHER)), "own");
  assert.equal(from(machine(OTHER)), "own");
  assert.equal(from(rotated(machine("first"), A), rotated(rotated(machine("first"), A), B)), B);
});

test("a rotation that a running member reports is kept, and a CA is created if nobody can supply its key", () => {
  const encoded = encodeRegistry(rotated(machine("first"), A).registry.read());
  const fetched = new Map([[2n, { kind: "registry", encoded, isLost: false } as const]]);
  const own = machine("first");
  const isAdmitted = client(own);
  assert.deepEqual([recover(own, [], { fetched, isVoterAlong: true }), isAdmitted()], ["voter", false]);
  assert.equal(recover(machine("first"), [], { fetched }), "create");
});

test("a newer CA that is shown during or after a recovery shuts out the clients from before it, and no others", () => {
  for (const isDuring of [true, false]) {
    const own = machine("first");
    const before = client(own);
    recover(own, [], { chains: isDuring ? [[A, "first"]] : [] });
    const after = client(own);
    assert.equal(before(), !isDuring);
    show(own, [A, "first"]);
    assert.deepEqual([before(), after()], [false, true]);
  }
});

test("a newer CA shuts out the clients from before a recovery also after the rotation that the recovery advises", () => {
  const own = machine("first");
  const before = client(own);
  recover(own, []);
  const after = client(own);
  rotated(own, B, "first", Phase.Retired);
  show(own, [B, "first"]);
  assert.ok(before());
  show(own, [A, "first"]);
  assert.deepEqual([before(), after()], [false, true]);
});

test("one of two voters may have missed a rotation only if there is a witness", () => {
  const admitted = [{}, { witness: {} as CachedWitness }].map((more) => {
    const own = machine("first");
    const before = client(own);
    recover(own, [], { old: { memberId: 1n, members: members.slice(0, 2), ...more } });
    show(own, [A, "first"]);
    return before();
  });
  assert.deepEqual(admitted, [true, false]);
});

test("a cluster that was not recovered keeps its clients when a rival shows a newer CA", () => {
  const own = machine("first");
  const isAdmitted = client(own);
  show(own, [A, "first"]);
  assert.ok(isAdmitted());
});

test("a voter that rejoins a cluster which has missed its rotation brings its revocations, but not the rotation", () => {
  const old = rotated(machine("first"), A);
  const revocation = { id: "1", kind: "key", value: "k", by: "", revokedAtMs: 0, cas: [] } as const;
  old.registry.spool(Registry.EMPTY.with({ revocations: [revocation] }));
  old.accept("{}", fakeCa("first").certificate, "token");
  const { rotation, revocations } = old.registry.read();
  assert.deepEqual([rotation, revocations], [null, [revocation]]);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import { FAKE_VERIFIER, fakeCa, fakeSigner } from "../testing/fake-ca.ts";
import { trustOf } from "./ca-trust.ts";
import { canonicalJson } from "./canonical-json.ts";
import {
  type CaRotation,
  isCaDropped,
  mergeRotations,
  missedRotationOf,
  missesRotation,
  NO_ROTATION,
  Phase,
  parseRotation,
  type Rotation,
  successionOf,
} from "./rotation.ts";
import { admitRotations, signedTextOf } from "./rotation-admission.ts";

const SIGNER = fakeSigner(() => "");

function rotation(ca: string, generation: number, by: string, phase: number): Record<string, CaRotation> {
  const { key, ...certified } = fakeCa(ca);
  const origin = { fingerprint: "first", certificate: fakeCa("first").certificate };
  const { certificate } = certified;
  const plan = { generation, certificate, origin, clusterId: "c", members: [], observers: [], startedAtMs: 0 };
  const crossCertificates = { [by]: SIGNER.crossSign(certified, fakeCa(by), fakeCa(by).key, new ManualPlatform()) };
  return { [ca]: { plan, signature: SIGNER.sign(signedTextOf(plan), key), crossCertificates, phase, progress: {} } };
}

function stateOf(...rotations: Record<string, CaRotation>[]): Rotation {
  return { ...NO_ROTATION, rotations: Object.assign({}, ...rotations) };
}

function pulled(own: Rotation | null, fetched: Rotation, ownCa = "first"): Rotation | null {
  return mergeRotations(own, admitRotations(own, fetched, ownCa, FAKE_VERIFIER));
}

function randomState(random: SeededRandom): Rotation {
  const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!;
  const ca = pick(["a", "b", "c"]);
  const known = rotation(ca, ca === "c" ? 2 : 1, pick(["first", "a"]), 1 + random.below(4))[ca]!;
  const later = { later: pick([1, 2, "text", null, true, [1], [2], { x: 1 }, { x: 2, y: [] }]) };
  const holder = { name: pick(["", "m1"]), key: pick(["", "k"]), hasDeleted: pick([true, false]) };
  return {
    rotations: { [ca]: { ...known, ...later, progress: { [pick(["1", "2"])]: 1 + random.below(3) } } },
    keyHolders: { [pick(["first", "a"])]: { [pick(["1", "2"])]: holder } },
  };
}

test("the merge is commutative, associative and idempotent, also for fields of later releases, and undoes no drop", () => {
  const random = new SeededRandom(1);
  for (let round = 0; round < 1000; round++) {
    const [a, b, c] = [randomState(random), randomState(random), randomState(random)];
    const merged = mergeRotations(a, b);
    assert.equal(canonicalJson(merged), canonicalJson(mergeRotations(b, a)));
    assert.equal(canonicalJson(mergeRotations(merged, c)), canonicalJson(mergeRotations(a, mergeRotations(b, c))));
    assert.equal(mergeRotations(merged, structuredClone(a)), merged);
    assert.notEqual(parseRotation(merged), null);
    assert.ok(!isCaDropped(a, "first") || isCaDropped(merged, "first"));
  }
});

test("a state with any field of the wrong type is rejected, or can be used without an error", () => {
  const random = new SeededRandom(2);
  for (let round = 0; round < 1000; round++) {
    const wrong = [null, 7, "text", [], [null], {}, true][random.below(7)];
    let left = random.below(25);
    const parsed = parseRotation(
      JSON.parse(JSON.stringify(randomState(random)), (_, each) => (left-- === 0 ? wrong : each)),
    );
    const state = parsed && pulled(null, parsed);
    const succession = successionOf(state, "first");
    if (succession !== null) trustOf(state, succession);
  }
});

test("what honest members have written is admitted unchanged, also by a member that knows only the newest CA", () => {
  const state = stateOf(
    rotation("a", 1, "first", Phase.Dropped),
    rotation("void", 1, "first", Phase.Trust),
    rotation("c", 2, "a", Phase.Retired),
  );
  for (const ownCa of ["first", "a", "c"]) {
    assert.deepEqual(pulled(null, state, ownCa), state);
    assert.deepEqual(admitRotations(state, state, ownCa, FAKE_VERIFIER), state);
  }
  assert.deepEqual(pulled(null, state, "unrelated"), NO_ROTATION);
});

test("after a rotation, the old key introduces no CA, whatever its rank and phase", () => {
  const own = stateOf(rotation("m", 1, "first", Phase.Retired));
  for (const ca of ["a", "z"]) {
    for (const generation of [0, 1, 2]) {
      const rival = stateOf(rotation(ca, generation, "first", Phase.Dropped), rotation("y", 3, ca, Phase.Dropped));
      const state = pulled(own, rival, "m");
      assert.equal(successionOf(state, "m")!.latest.fingerprint, "m");
      assert.equal(isCaDropped(state, "m"), false);
    }
  }
});

test("pins that the new CA has not signed, and cross-certificates that do not verify, are not admitted", () => {
  const genuine = rotation("a", 1, "first", Phase.Trust).a!;
  const altered = stateOf({ a: { ...genuine, plan: { ...genuine.plan, observers: ["added"] } } });
  assert.deepEqual(pulled(null, altered), NO_ROTATION);
  assert.deepEqual(pulled(stateOf({ a: genuine }), altered), stateOf({ a: genuine }));
  assert.deepEqual(pulled(null, stateOf({ a: { ...genuine, crossCertificates: { first: "text" } } })), NO_ROTATION);
});

test("a member presents at most eight cross-certificates, and then the CA that signed the last", () => {
  const all = Array.from({ length: 10 }, (_, at) =>
    rotation(`ca${at + 1}`, at + 1, at ? `ca${at}` : "first", Phase.Dropped),
  );
  const { chain, trusted, former } = trustOf(stateOf(...all), successionOf(stateOf(...all), "first")!);
  assert.deepEqual([chain.length, chain.at(-1), trusted.length, former.length], [9, "certificate of ca2", 0, 10]);
});

test("a missed rotation is reported until it is learned or its old CA is dropped, and never on a retired key's word", () => {
  const missed = missedRotationOf(null, "first", ["b", "a", "first"]);
  const isReportedWith = (ca: string, phase: number): boolean =>
    missesRotation(mergeRotations(missed, stateOf(rotation(ca, 1, "first", phase))));
  assert.deepEqual(
    [isReportedWith("own", Phase.Retired), isReportedWith("own", Phase.Dropped), isReportedWith("a", Phase.Trust)],
    [true, false, false],
  );
  const own = stateOf(rotation("own", 1, "first", Phase.Retired));
  for (const ca of ["own", "forged"]) assert.equal(missedRotationOf(own, "first", [ca, "first"]), null);
});

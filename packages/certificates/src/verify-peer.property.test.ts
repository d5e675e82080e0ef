import assert from "node:assert/strict";
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { property } from "../../platform/src/testing/index.ts";
import { CaPool, caPoolFromPem } from "./ca-pool.ts";
import { readCertificate } from "./certificate.ts";
import { element, elementAt, elementsOf, MalformedDer, objectId, objectIdIn, Tag } from "./der.ts";
import { pemText } from "./pem.ts";
import {
  alternativeNames,
  type BuiltCertificate,
  basicConstraints,
  buildCertificate,
  extendedKeyUsage,
  keyUsage,
  nameConstraints,
  subjectKeyId,
} from "./testing/certificate-builder.ts";
import { verifyPeer } from "./verify-peer.ts";

/** Ed25519 signatures are deterministic, so a seed always yields the same bytes. */
function keyOf(byte: number): KeyObject {
  const key = Buffer.concat([Buffer.from("302e020100300506032b657004220420", "hex"), Buffer.alloc(32, byte)]);
  return createPrivateKey({ key, format: "der", type: "pkcs8" });
}

const serial = Buffer.of(1);
const root = buildCertificate({ name: "root", key: keyOf(1), serial, extensions: [basicConstraints(true)] });
const authorities = new CaPool([readCertificate(new X509Certificate(root.pem))]);
const [MIDDLE_KEY, LEAF_KEY] = [keyOf(2), keyOf(3)];
const MIDDLE_EXTENSIONS = [
  basicConstraints(true, 1),
  subjectKeyId("middle"),
  nameConstraints({
    permitted: ["DNS:a.test", "IP:7f000000ff000000", "email:a.test", "URI:.a.test"],
    excluded: ["DNS:secret.a.test"],
  }),
];
const LEAF_EXTENSIONS = [
  keyUsage("digitalSignature"),
  extendedKeyUsage("serverAuth"),
  alternativeNames("DNS:*.b.a.test", "IP:7f000001", "email:b@a.test", "URI:spiffe://c.a.test/d"),
];

const middleWith = (extensions: readonly Buffer[]): BuiltCertificate =>
  buildCertificate({ name: "middle", by: root, key: MIDDLE_KEY, serial, extensions });
const middle = middleWith(MIDDLE_EXTENSIONS);
const leafWith = (extensions: readonly Buffer[]): BuiltCertificate =>
  buildCertificate({ name: "leaf", by: middle, key: LEAF_KEY, serial, extensions });
const leaf = leafWith(LEAF_EXTENSIONS);

/** Also false if OpenSSL cannot parse a certificate, which would then fail the handshake. */
function isTrusted(chain: readonly (Buffer | string)[], by: CaPool = authorities): boolean {
  let presented: X509Certificate[];
  try {
    presented = chain.map((each) => new X509Certificate(each));
  } catch {
    return false;
  }
  return (
    "chain" in verifyPeer(presented, { authorities: by, purpose: "server", wallMs: Date.UTC(2030, 0) }, "x.b.a.test")
  );
}

property("a changed certificate gets a verdict, and is trusted only if what was signed is the same", (round) => {
  const chain: Buffer[] = [leaf, middle].map(({ pem }) => new X509Certificate(pem).raw);
  const signedPartOf = (bytes: Buffer): Buffer => {
    const { raw } = new X509Certificate(bytes);
    const { start, end } = elementAt(raw, elementAt(raw, 0).start);
    return raw.subarray(start, end);
  };
  assert.ok(isTrusted(chain));
  for (const chance of round.cases(150)) {
    const at = chance.below(chain.length);
    const bytes = chance.overwritten(chain[at]!);
    if (isTrusted(chain.with(at, bytes))) assert.deepEqual(signedPartOf(bytes), signedPartOf(chain[at]!));
  }
});

property("whatever extensions an authority has signed, the chain gets a verdict", (round) => {
  for (const chance of round.cases(150)) {
    const changed = (extensions: readonly Buffer[]): Buffer[] => {
      const at = chance.pick([chance.below(extensions.length), extensions.length - 1]);
      return extensions.with(at, chance.overwritten(extensions[at]!));
    };
    const chain = chance.oneIn(2)
      ? [leafWith(changed(LEAF_EXTENSIONS)), middle]
      : [leaf, middleWith(changed(MIDDLE_EXTENSIONS))];
    round.attempt(() => isTrusted(chain.map(({ pem }) => pem)));
  }
});

property("a damaged PEM file is refused, or its authorities judge", (round) => {
  for (const chance of round.cases(100)) {
    const file = Buffer.from(chance.mutatedText(root.pem, ["-----", "TRUSTED ", "-----BEGIN CERTIFICATE-----\n"]));
    const read = round.attempt(() => caPoolFromPem(pemText(file)), /^Error: /);
    if (read !== undefined) round.attempt(() => isTrusted([leaf.pem, middle.pem], read));
  }
});

property("DER is read only in the one form in which it is written", (round) => {
  for (const chance of round.cases(500)) {
    const id = `1.${chance.below(40)}.${chance.below(2 ** chance.below(29))}`;
    assert.equal(objectIdIn(objectId(id), elementAt(objectId(id), 0)), id);
    const text = element(Tag.OctetString, chance.bytes(chance.pick([0, 3, 127, 128, 256])));
    const bytes = chance.mutated(element(Tag.Sequence, objectId(id), text));
    round.attempt(() => {
      const whole = elementAt(bytes, 0);
      const parts = elementsOf(bytes, whole).map(({ tag, start, end }) => element(tag, bytes.subarray(start, end)));
      assert.deepEqual(element(whole.tag, ...parts), bytes.subarray(0, whole.end));
    }, MalformedDer);
  }
});

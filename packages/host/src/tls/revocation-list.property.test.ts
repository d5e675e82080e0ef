import assert from "node:assert/strict";
import { element, objectId, Tag } from "@quorate/certificates/der";
import { property } from "@quorate/platform/testing";
import { MalformedRevocationList, revokedSerials } from "./pem-files.ts";

/** Encodes a revocation list in DER. The signature is empty, because the parser ignores it. */
function listOf(serials: readonly Buffer[]): Buffer {
  const time = element(Tag.UtcTime, Buffer.from("260101000000Z"));
  const algorithm = element(Tag.Sequence, objectId("1.3.101.112"));
  const revoked = serials.map((serial) => element(Tag.Sequence, element(Tag.Integer, serial), time));
  const [version, issuer] = [element(Tag.Integer, Buffer.of(1)), element(Tag.Sequence)];
  const body = element(Tag.Sequence, version, algorithm, issuer, time, time, element(Tag.Sequence, ...revoked));
  return element(Tag.Sequence, body, algorithm, element(Tag.BitString, Buffer.of(0)));
}

function pemOf(list: Buffer): Buffer {
  return Buffer.from(`-----BEGIN X509 CRL-----\n${list.toString("base64")}\n-----END X509 CRL-----\n`);
}

property("a revocation list gives its serial numbers, and a damaged one is refused or read", (round) => {
  for (const chance of round.cases(400)) {
    const serials = chance.list(chance.below(6), () => Buffer.concat([Buffer.of(1), chance.bytes(chance.below(20))]));
    const file = chance.oneIn(4) ? pemOf(listOf(serials)) : listOf(serials);
    assert.deepEqual(revokedSerials(file), new Set(serials.map((serial) => BigInt(`0x${serial.toString("hex")}`))));
    round.attempt(() => revokedSerials(chance.mutated(file)), MalformedRevocationList);
  }
});

/**
 * Rewrites the files of a built-in CA into the form that releases up to f942494b wrote, so that tests need not run such
 * a release.
 */
import { createPrivateKey, randomBytes, sign, X509Certificate } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { type Element, element, elementAt, elementsOf, objectId, Tag } from "@quorate/certificates/der";
import type { BuiltInCa } from "../pki/built-in-ca.ts";
import { issuedAtMsOf } from "../tls/certificate-issuer.ts";

const DAY_MS = 86_400_000;
const AUTHORITY_KEY_ID = objectId("2.5.29.35");

/** Rewrites the CA certificate and the member's certificate in the directory of `ca`, which must have the CA key. */
export function rewriteAsLegacy(ca: BuiltInCa): void {
  for (const name of ["authority.pem", "member.pem"]) {
    const path = `${ca.directory}/${name}`;
    writeFileSync(path, asLegacy(readFileSync(path, "latin1"), ca));
  }
}

/**
 * Returns the PEM text with each certificate re-signed in the legacy form: valid from a day before its issue, with a
 * random serial number, and without an authority key identifier.
 */
export function asLegacy(text: string, { keyPem }: BuiltInCa): string {
  return text.replace(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----\n/g, (pem) => {
    const certificate = new X509Certificate(pem);
    const issuedAtMs = issuedAtMsOf(certificate);
    if (issuedAtMs === null) return pem;
    const { raw } = certificate;
    const copy = ({ tag, start, end }: Element): Buffer => element(tag, raw.subarray(start, end));
    const [tbs, algorithm] = elementsOf(raw, elementAt(raw, 0));
    const parts = elementsOf(raw, tbs!);
    const notBefore = `${new Date(issuedAtMs - DAY_MS).toISOString().slice(2, 19).replace(/\D/g, "")}Z`;
    const extensions = elementsOf(raw, elementsOf(raw, parts[7]!)[0]!).map(copy);
    const body = parts.map(copy);
    body[1] = element(Tag.Integer, Buffer.from([0x40]), randomBytes(15));
    body[4] = element(Tag.Sequence, element(Tag.UtcTime, Buffer.from(notBefore)), copy(elementsOf(raw, parts[4]!)[1]!));
    const kept = extensions.filter((each) => each.indexOf(AUTHORITY_KEY_ID) !== 2);
    body[7] = element(Tag.Explicit3, element(Tag.Sequence, ...kept));
    const signed = element(Tag.Sequence, ...body);
    const signature = element(Tag.BitString, Buffer.from([0]), sign("sha256", signed, createPrivateKey(keyPem)));
    return new X509Certificate(element(Tag.Sequence, signed, copy(algorithm!), signature)).toString();
  });
}

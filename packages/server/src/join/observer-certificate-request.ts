/**
 * Signs and verifies requests to renew the certificate of an observer. lifecycle/src/join/observer-admission.ts handles
 * the requests.
 */
import { type KeyObject, sign, verify, X509Certificate } from "node:crypto";
import { certificatesIn } from "@quorate/certificates";
import { isObserverCertificate, validityOf } from "@quorate/host/pki/built-in-ca";
import type { Subject } from "@quorate/lifecycle/join/observer-admission";

/**
 * Verifies a request to renew the certificate of an observer. Returns null unless both hold: one of the CAs in `caPem`
 * issued the current certificate to an observer, and `hosts` is signed with that certificate's key. Throws if the
 * certificate is malformed.
 */
export function verifyRenewal(
  { certificate, signature }: { readonly certificate: string; readonly signature: string },
  hosts: readonly string[],
  caPem: string,
): Subject | null {
  const presented = new X509Certificate(certificate);
  const isKnown =
    certificatesIn(caPem).some(({ publicKey }) => presented.verify(publicKey)) &&
    isObserverCertificate(presented) &&
    verify("sha256", signedOf(hosts), presented.publicKey, Buffer.from(signature, "base64"));
  return isKnown ? { key: presented.publicKey, previous: validityOf(presented) } : null;
}

export function signatureOf(hosts: readonly string[], key: KeyObject): string {
  return sign("sha256", signedOf(hosts), key).toString("base64");
}

function signedOf(hosts: readonly string[]): Buffer {
  return Buffer.from(JSON.stringify(["quorate observer renewal", ...hosts]));
}

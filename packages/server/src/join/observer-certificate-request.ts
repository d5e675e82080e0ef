/**
 * Parses the certificate request of an observer (a read replica outside the Raft membership). Also signs and verifies
 * requests to renew such a certificate. lifecycle/src/join/observer-admission.ts handles the requests.
 */
import { type KeyObject, sign, verify, X509Certificate } from "node:crypto";
import { certificatesIn } from "@quorate/certificates";
import type { ObserverRequest } from "@quorate/lifecycle/join/join-service";
import type { Subject } from "@quorate/lifecycle/join/observer-admission";
import { hostIn } from "../config/join-flags.ts";
import { isObserverCertificate, validityOf } from "../pki/built-in-ca.ts";

/**
 * Verifies a request to renew the certificate of an observer (a read replica). Returns null unless both hold: one of the CAs in `caPem`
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

/**
 * Validates the JSON fields of a certificate request from an observer (a read replica). Returns null if they are
 * malformed.
 */
export function observerRequestOf({ hosts, nowMs, proof }: Record<string, unknown>): ObserverRequest | null {
  const isHost = (each: unknown): each is string => typeof each === "string" && hostIn(each) === each;
  if (!Array.isArray(hosts) || !hosts.every(isHost) || typeof nowMs !== "number") return null;
  const { code: token, publicKey, certificate, signature } = (proof ?? {}) as Record<string, unknown>;
  const asked = { wants: "observer", hosts, nowMs } as const;
  if (typeof token === "string" && typeof publicKey === "string")
    return { ...asked, proof: { code: token, publicKey } };
  if (typeof certificate !== "string" || typeof signature !== "string") return null;
  return { ...asked, proof: { certificate, signature } };
}

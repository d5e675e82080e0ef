/**
 * Certificates and join tokens without cryptography. A CA's key, signatures and cross-certificates are the text of
 * lifecycle/src/testing/fake-ca.ts, and an actor signs only with keys that it has read from a disk or received.
 */
import type { Presented } from "@quorate/lifecycle/pki/verdict";
import type { Prng } from "../engine/prng.ts";

export const FIRST_CA = "first";

/** A certificate or a join token. Plain JSON. */
export interface Certificate extends Omit<Presented, "ca"> {
  /** The CA whose key has signed it. */
  readonly signer: string;
  /** The cross-certificates that its holder presents with it; see CaTrust.chain. */
  readonly chain: readonly string[];
}

/** The fields of a certificate that its requester chooses. */
export type Subject = Pick<Certificate, "kind"> & Partial<Omit<Certificate, "signer" | "serial">>;

const CROSS_CERTIFICATE = /^(\S+) signed with key of (\S+)$/;
/** The default expiry, which no simulated clock reaches. */
const EXPIRES_AT_MS = 2e12;

export function signed(subject: Subject, signer: string, rng: Prng): Certificate {
  const defaults = { key: "", name: "", hosts: [], issuedAfter: [], chain: [], expiresAtMs: EXPIRES_AT_MS };
  return { ...defaults, ...subject, signer, serial: randomHex(rng, 8) };
}

/** Verifies a chain as TLS does. Returns its CAs from the signer to the first that is `trusted`, or none if it is invalid. */
export function chainOf({ signer, chain }: Certificate, trusted: readonly string[]): string[] {
  const cas = [signer];
  for (const each of chain) {
    const [, subject, issuer] = CROSS_CERTIFICATE.exec(each) ?? [];
    if (subject === cas.at(-1) && !trusted.includes(subject!)) cas.push(issuer!);
  }
  return trusted.includes(cas.at(-1)!) ? cas : [];
}

export function presentedAs(certificate: Certificate, ca: string = certificate.signer): Presented {
  return { ...certificate, ca };
}

export function describeCertificate({ kind, name, hosts, serial, signer }: Certificate): string {
  return `${kind} ${name || hosts[0] || ""} #${serial} of CA ${signer}`;
}

export function randomHex(rng: Prng, digitCount: number): string {
  return Array.from({ length: digitCount }, () => rng.below(16).toString(16)).join("");
}

/** Creates and verifies the keys and certificates of built-in CAs themselves, and the signatures of a CA rotation. */
import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  sign,
  verify,
  X509Certificate,
} from "node:crypto";
import { certificatesIn, pemText } from "@quorate/certificates";
import { fingerprintOf } from "@quorate/lifecycle/join/join-token";
import type { CaCrypto } from "@quorate/lifecycle/pki/ca-files";
import { NEVER_MS } from "@quorate/lifecycle/pki/renewal";
import type { Ca } from "@quorate/lifecycle/pki/rotation";
import { type Clock, nullOnError } from "@quorate/platform";
import { type Issuer, issue, KeyUsage, type Name } from "../tls/certificate-issuer.ts";

export const ORGANIZATION = "quorate";
/** Matches the subject of a built-in CA. */
export const OWN_CA_NAME: RegExp = /^O=quorate\nCN=quorate [0-9a-f]{8}$/;

/** Creates a CA with a new key, which is returned as PEM. */
export function newCa(clock: Clock): Ca & { readonly key: string } {
  const { publicKey, privateKey } = newKeys();
  const fingerprint = fingerprintOf(publicKey).toString("hex");
  const name: Name = { organization: ORGANIZATION, commonName: `${ORGANIZATION} ${fingerprint.slice(0, 8)}` };
  return { fingerprint, certificate: selfSigned({ name, key: privateKey }, clock), key: pemOf(privateKey) };
}

/** Creates a self-signed CA certificate that never expires, as PEM. */
export function selfSigned(ca: Issuer, clock: Clock): string {
  return caCertificate(ca.name, createPublicKey(ca.key), ca, clock);
}

/**
 * Creates a cross-certificate, as PEM: the name and key of `ca`, signed by `signer`. With it, a client that trusts only
 * `signer` can verify the certificates that `ca` issues.
 */
export function crossSigned(ca: Ca, signer: Issuer, clock: Clock): string {
  const certificate = new X509Certificate(ca.certificate);
  return caCertificate(nameIn(certificate), certificate.publicKey, signer, clock);
}

function caCertificate(subject: Name, publicKey: KeyObject, signer: Issuer, clock: Clock): string {
  const contents = {
    subject,
    publicKey,
    issuedAtMs: clock.wallMs(),
    notAfterMs: NEVER_MS,
    isCa: true,
    keyUsage: KeyUsage.CertSign | KeyUsage.CrlSign,
    purposes: [],
    hosts: [],
  };
  return issue(contents, signer);
}

export const CA_CRYPTO: CaCrypto = {
  create: newCa,
  sign: (text, key) => sign("sha256", Buffer.from(text), createPrivateKey(key)).toString("base64"),
  crossSign: (ca, signer, key, clock) => crossSigned(ca, issuerOf(signer.certificate, key), clock),
  casIn: (text) => {
    const all = certificatesIn(pemText(text));
    if (all.length === 0 || !all.every(({ ca }) => ca)) throw new Error("it is not a CA certificate");
    return all.map((each) => ({ fingerprint: keyFingerprintOf(each), certificate: each.toString() }));
  },
  fingerprintOfKey: (key) => fingerprintOf(createPublicKey(createPrivateKey(key))).toString("hex"),
  hasIssued: (ca, text) => new X509Certificate(text).verify(keyOf(ca)),
  isCa: (ca) =>
    holds(() => isSignedBy(ca, ca, ca.certificate) && fingerprintOf(keyOf(ca)).toString("hex") === ca.fingerprint),
  hasSigned: (ca, text, signature) =>
    holds(() => verify("sha256", Buffer.from(text), keyOf(ca), Buffer.from(signature, "base64"))),
  hasCrossSigned: (signer, ca, crossCertificate) => holds(() => isSignedBy(signer, ca, crossCertificate)),
};

/** True if `pem` is a CA certificate for the key of `ca`, and `signer` has signed it. Throws if anything is malformed. */
function isSignedBy(signer: Ca, ca: Ca, pem: string): boolean {
  const parsed = new X509Certificate(pem);
  // Any further text would be copied into the trusted CAs without a check.
  const isSingle = parsed.toString().trim() === pem.trim();
  return isSingle && parsed.ca && parsed.publicKey.equals(keyOf(ca)) && parsed.verify(keyOf(signer));
}

function holds(claim: () => boolean): boolean {
  return nullOnError(claim) === true;
}

function keyOf({ certificate }: Ca): KeyObject {
  return new X509Certificate(certificate).publicKey;
}

/** Returns the fingerprint of a certificate's public key, in hexadecimal. */
export function keyFingerprintOf({ publicKey }: X509Certificate): string {
  return fingerprintOf(publicKey).toString("hex");
}

export function newKeys(): { readonly publicKey: KeyObject; readonly privateKey: KeyObject } {
  return generateKeyPairSync("ec", { namedCurve: "P-256" });
}

export function pemOf(key: KeyObject): string {
  return key.export({ type: "pkcs8", format: "pem" }) as string;
}

/** Returns the name and key with which the CA of `certificate` signs. Both arguments are PEM. */
export function issuerOf(certificate: string, key: string): Issuer {
  return { name: nameIn(new X509Certificate(certificate)), key: createPrivateKey(key) };
}

/** Parses the name of a built-in CA from its certificate's subject, such as "O=quorate\nCN=quorate 1a2b3c4d". */
function nameIn({ subject }: X509Certificate): Name {
  const [, organization, commonName] = /^O=(.*)\nCN=(.*)$/.exec(subject)!;
  return { organization: organization!, commonName: commonName! };
}

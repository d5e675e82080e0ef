/** Reads and validates the configured TLS files. Any problem with a file is thrown as an {@link UnusableTlsFile}. */
import type { KeyObject, X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { CaPool, caPoolFromPem, certificatesIn, pemText, trustedByMember } from "@quorate/certificates";
import { elementAt, elementsOf, MalformedDer, Tag } from "@quorate/certificates/der";
import { SECURITY_LEVEL } from "@quorate/certificates/machine";
import type { KeyPairFiles } from "../config/tls.ts";

/** The maximum size of a TLS file. For comparison, a revocation list with a million certificates has 40 MB. */
const FILE_BYTES_MAX: number = 64 * 1024 * 1024;
const RSA_MIN_BITS = 1024;
const SAFE_RSA_BITS = 2048;

/** A TLS file is unreadable or has invalid contents. The message is one line and names the file. */
export class UnusableTlsFile extends Error {
  readonly kind = "UnusableTlsFile";
}

/** A certificate and its key, as PEM. */
export interface KeyPair {
  /** The leaf certificate, followed by the other certificates in its file. */
  readonly cert: string;
  readonly key: string;
  /** A warning to log if the key is weak but still accepted, or null. */
  readonly warning: string | null;
}

/** Reads a certificate and its key, which may be in one file, in either order. */
export function readPair({ certFile, keyFile }: KeyPairFiles): KeyPair {
  const certificates = parseCertificates(certFile, certificatesIn);
  const cert = certificates.map((each) => each.toString()).join("");
  const key = firstKeyIn(pemText(readTlsFile(keyFile)));
  orUnusable(`cannot use TLS key ${keyFile} with certificate ${certFile}`, () =>
    checkKeyMatches(certificates[0]!, key),
  );
  return { cert, key, warning: warningOf(certificates[0]!.publicKey, keyFile) };
}

/** The trusted CA certificates. */
export interface TrustedCas {
  readonly pem: string;
  readonly cas: CaPool;
}

/** Reads a member's CA file. Rejects the file if any certificate in it is corrupt or invalid by Go's rules. */
export function readTrusted(file: string): TrustedCas {
  return parseCertificates(file, (pem) => {
    const certificates = trustedByMember(pem);
    return { pem: certificates.map(({ x509 }) => x509.toString()).join(""), cas: new CaPool(certificates) };
  });
}

/** Reads a client's CA file, skipping any corrupt certificates in it. */
export function readTrustedByClient(file: string): TrustedCas {
  return parseCertificates(file, (pem) => ({ pem, cas: caPoolFromPem(pem) }));
}

function parseCertificates<T>(file: string, parse: (pem: string) => T): T {
  const pem = pemText(readTlsFile(file));
  return orUnusable(`cannot use TLS certificate ${file}`, () => parse(pem));
}

export function readRevoked(file: string): ReadonlySet<bigint> {
  const bytes = readTlsFile(file);
  return orUnusable(`cannot use certificate revocation list ${file}`, () => revokedSerials(bytes));
}

/** Returns the result of `use`, and rethrows any error as an {@link UnusableTlsFile} that begins with `what`. */
function orUnusable<T>(what: string, use: () => T): T {
  try {
    return use();
  } catch (cause) {
    throw new UnusableTlsFile(`${what}: ${causeOf(cause)}`, { cause });
  }
}

/** An error's reason, without the codes and library names that OpenSSL puts in front. */
export function causeOf(error: unknown): string {
  const { reason, message } = error as Error & { reason?: string };
  return reason ?? message.trim();
}

function readTlsFile(file: string): Buffer {
  return orUnusable(`cannot read TLS file ${file}`, () => {
    const { size } = statSync(file);
    if (size > FILE_BYTES_MAX) throw new Error(`${size} bytes are more than ${FILE_BYTES_MAX}`);
    return readFileSync(file);
  });
}

/** Throws if the key does not match the certificate, or if clients would reject the key. */
function checkKeyMatches(leaf: X509Certificate, key: string): void {
  if (/ENCRYPTED/.test(key)) throw new Error("the key is encrypted, and there is no way to give its passphrase");
  // Loaded lazily, because a member without TLS does not need these modules.
  const { createPrivateKey } = process.getBuiltinModule("node:crypto");
  const { createSecureContext } = process.getBuiltinModule("node:tls");
  const privateKey = createPrivateKey(key);
  // OpenSSL accepts a key of a different type than the certificate's, and would then present no certificate.
  if (!leaf.checkPrivateKey(privateKey)) throw new Error("private key does not match the certificate");
  const bits = privateKey.asymmetricKeyDetails?.modulusLength ?? RSA_MIN_BITS;
  if (bits < RSA_MIN_BITS) throw new Error(`${bits}-bit RSA keys are insecure, and nobody would talk to us`);
  createSecureContext({ cert: leaf.toString(), key, ciphers: `DEFAULT:${SECURITY_LEVEL}` });
}

/**
 * Returns the first private key in a PEM text. If there is none, returns the entire text, so that OpenSSL reports the
 * error.
 */
function firstKeyIn(pem: string): string {
  return /^-----BEGIN ([A-Z0-9 ]*PRIVATE KEY)-----.*?^-----END \1-----/ms.exec(pem)?.[0] ?? pem;
}

function warningOf({ asymmetricKeyType, asymmetricKeyDetails }: KeyObject, keyFile: string): string | null {
  const bits = asymmetricKeyDetails?.modulusLength;
  if (asymmetricKeyType !== "rsa" || bits === undefined || bits >= SAFE_RSA_BITS) return null;
  return `TLS key ${keyFile} has ${bits} bits, which can be broken; use RSA with at least ${SAFE_RSA_BITS}, or ECDSA`;
}

/** The certificate revocation list cannot be parsed. */
export class MalformedRevocationList extends Error {
  readonly kind = "MalformedRevocationList";
  constructor(options?: ErrorOptions) {
    super("x509: malformed crl", options);
    this.name = "MalformedRevocationList";
  }
}

/**
 * Reads the serial numbers from a certificate revocation list (RFC 5280, section 5.1). etcd uses nothing else from the
 * list. The list is parsed here because Node's only option is to pass it to OpenSSL, which then rejects every
 * certificate whose issuer has no list.
 *
 *   CertificateList  SEQUENCE { tbsCertList SEQUENCE { version?, signature, issuer, thisUpdate, nextUpdate?,
 *                    revokedCertificates? SEQUENCE OF SEQUENCE { serial INTEGER, ... }, ... }, ... }
 *
 * `file` holds DER, or PEM. Throws MalformedRevocationList.
 */
export function revokedSerials(file: Buffer): Set<bigint> {
  try {
    return serialsIn(withoutPem(file));
  } catch (error) {
    if (error instanceof MalformedDer) throw new MalformedRevocationList({ cause: error });
    throw error;
  }
}

function serialsIn(bytes: Buffer): Set<bigint> {
  const list = elementAt(bytes, 0);
  const body = elementsOf(bytes, elementAt(bytes, list.start, list.end));
  let at = 0;
  const skip = (...tags: number[]): void => {
    if (tags.includes(body[at]?.tag ?? -1)) at++;
  };
  skip(Tag.Integer);
  skip(Tag.Sequence);
  skip(Tag.Sequence);
  skip(Tag.UtcTime, Tag.GeneralizedTime);
  skip(Tag.UtcTime, Tag.GeneralizedTime);
  if (at < 3) throw new MalformedRevocationList();
  const revoked = body[at];
  const serials = new Set<bigint>();
  if (revoked?.tag !== Tag.Sequence) return serials;
  for (const entry of elementsOf(bytes, revoked)) {
    const serial = elementAt(bytes, entry.start, entry.end);
    if (serial.tag !== Tag.Integer || serial.start === serial.end) throw new MalformedRevocationList();
    serials.add(BigInt(`0x${bytes.toString("hex", serial.start, serial.end)}`));
  }
  return serials;
}

function withoutPem(file: Buffer): Buffer {
  const base64 = /-----BEGIN X509 CRL-----([^-]*)-----END X509 CRL-----/.exec(file.toString("latin1"))?.[1];
  return base64 === undefined ? file : Buffer.from(base64, "base64");
}

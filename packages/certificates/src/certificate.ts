/**
 * Parses certificates as Go does, which is stricter than OpenSSL in some respects and interprets some fields
 * differently. verify.ts uses these values to decide trust. Node's X509Certificate still provides the key and checks
 * signatures.
 *
 *   tbsCertificate  SEQUENCE { [0] version?, serial, signature, issuer, validity, subject, public key, ..., [3] extensions? }
 */
import type { KeyObject, X509Certificate } from "node:crypto";
import { type Element, elementAt, elementsOf, MalformedDer, malformed, Tag, UnreadableCertificate } from "./der.ts";
import { type Extensions, extensionsOf, integerOf, partsOf, textOf } from "./extensions.ts";
import { weaknessOf } from "./signature-algorithms.ts";

export interface Certificate extends Extensions {
  readonly x509: X509Certificate;
  /** The certificate's public key, or null if OpenSSL does not support the key's type. */
  readonly publicKey: KeyObject | null;
  /**
   * The encoded bytes of the subject name as a string, so that the name can be a Map key. Two names are equal if their
   * bytes are equal.
   */
  readonly subject: string;
  readonly issuer: string;
  readonly version: number;
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
  /** Why the signature algorithm is unacceptable (for example, too weak); null if it is acceptable. */
  readonly signatureWeakness: string | null;
}

/** Parses a certificate by Go's rules. Throws {@link UnreadableCertificate} if Go would fail to parse it. */
export function readCertificate(x509: X509Certificate): Certificate {
  try {
    return certificateOf(x509);
  } catch (error) {
    if (error instanceof UnreadableCertificate) throw error;
    // The bytes are untrusted input, so any error that they cause means a malformed certificate.
    throw new UnreadableCertificate("x509: malformed certificate", { cause: error });
  }
}

/** Extracts only the {@link Certificate.subject} from a certificate's DER bytes. Throws MalformedDer. */
export function subjectIn(bytes: Buffer): string {
  return textOf(bytes, bodyOf(bytes).subject);
}

interface Body {
  /** All DER elements of the tbsCertificate, including `version` if it is present. */
  readonly parts: readonly Element[];
  readonly version: Element | null;
  readonly serial: Element;
  readonly signature: Element;
  readonly issuer: Element;
  readonly subject: Element;
}

function bodyOf(bytes: Buffer): Body {
  const parts = partsOf(bytes, partsOf(bytes, elementAt(bytes, 0))[0]);
  const version = parts[0]?.tag === Tag.Explicit0 ? parts[0] : null;
  const [serial, signature, issuer, , subject] = version === null ? parts : parts.slice(1);
  if (serial === undefined || signature === undefined || issuer === undefined || subject === undefined) {
    throw new MalformedDer();
  }
  return { parts, version, serial, signature, issuer, subject };
}

function certificateOf(x509: X509Certificate): Certificate {
  const bytes = x509.raw;
  const { parts, version: field, serial, signature, issuer, subject } = bodyOf(bytes);
  const version = field === null ? 1 : integerOf(bytes, elementAt(bytes, field.start, field.end)) + 1;
  if (version > 3) malformed("invalid version");
  if ((bytes[serial.start] ?? 0x80) >= 0x80) malformed("negative serial number");
  const extensions = version === 3 ? parts.find((each) => each.tag === Tag.Explicit3) : undefined;
  return {
    x509,
    publicKey: nullOnError(() => x509.publicKey),
    subject: textOf(bytes, subject),
    issuer: textOf(bytes, issuer),
    version,
    notBeforeMs: timeOf(x509.validFrom),
    notAfterMs: timeOf(x509.validTo),
    signatureWeakness: weaknessOf(bytes, signature),
    ...extensionsOf(bytes, extensions === undefined ? [] : elementsOf(bytes, elementAt(bytes, extensions.start))),
  };
}

/** Returns null if `read` throws, so that one bad certificate or key does not invalidate the rest. */
export function nullOnError<T>(read: () => T): T | null {
  try {
    return read();
  } catch {
    return null;
  }
}

/** Parses a certificate's date into milliseconds since 1970. Returns NaN if the date cannot be parsed. */
function timeOf(text: string): number {
  // biome-ignore lint/style/noRestrictedGlobals: it reads a date, and asks for none.
  return Date.parse(text);
}

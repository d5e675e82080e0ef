/** A pool of trusted CA certificates, indexed by subject. */
import { type Certificate, nullOnError, readCertificate, subjectIn } from "./certificate.ts";
import { Purpose } from "./extensions.ts";
import { isTrustedFor } from "./openssl-trust.ts";
import { bytesIn, certificateBlocks, certificateOf, certificatesIn } from "./pem.ts";

export class CaPool {
  readonly #bySubject = new Map<string, Certificate[]>();
  /** PEM certificates that have not been parsed yet, by subject. */
  readonly #unread = new Map<string, string[]>();

  constructor(certificates: Iterable<Certificate>) {
    for (const each of certificates) this.#add(each);
  }

  /**
   * Creates a pool from PEM certificates, skipping those that Go cannot parse. A system has about 150 CAs, which take
   * 40 ms to parse, so each is parsed on first lookup.
   */
  static readable(certificates: Iterable<string>): CaPool {
    const all = new CaPool([]);
    for (const pem of certificates) {
      const subject = nullOnError(() => subjectIn(bytesIn(pem)));
      if (subject === null) continue;
      const same = all.#unread.get(subject);
      if (same === undefined) all.#unread.set(subject, [pem]);
      else same.push(pem);
    }
    return all;
  }

  get isEmpty(): boolean {
    return this.#bySubject.size === 0 && this.#unread.size === 0;
  }

  /** Returns the CAs with this subject, in the form of {@link Certificate.subject}. */
  named(subject: string): readonly Certificate[] {
    const unread = this.#unread.get(subject) ?? [];
    this.#unread.delete(subject);
    for (const pem of unread) {
      const certificate = nullOnError(() => readCertificate(certificateOf(pem)));
      if (certificate !== null) this.#add(certificate);
    }
    return this.#bySubject.get(subject) ?? [];
  }

  has({ subject, x509 }: Certificate): boolean {
    return this.named(subject).some((each) => each.x509.raw.equals(x509.raw));
  }

  #add(certificate: Certificate): void {
    const same = this.#bySubject.get(certificate.subject);
    if (same === undefined) this.#bySubject.set(certificate.subject, [certificate]);
    else if (!this.has(certificate)) same.push(certificate);
  }
}

/**
 * Parses a client's trusted CAs from PEM text (see `pemText`), skipping corrupt certificates. Throws a descriptive
 * Error if no usable certificate remains.
 */
export function caPoolFromPem(pem: string): CaPool {
  const blocks = certificateBlocks(pem).filter((each) => nullOnError(() => isTrustedFor([Purpose.Server], each)));
  const isReadable = (each: string): boolean => nullOnError(() => readCertificate(certificateOf(each))) !== null;
  if (!blocks.some(isReadable)) {
    certificatesIn(pem).forEach(readCertificate);
    throw new Error(DISTRUSTED);
  }
  return CaPool.readable(blocks);
}

/**
 * Parses a member's trusted certificates from PEM text (see `pemText`). Throws an Error if the text has no certificate,
 * or if any certificate is corrupt.
 */
export function trustedByMember(pem: string): Certificate[] {
  const certificates = certificatesIn(pem).map(readCertificate);
  const blocks = certificateBlocks(pem);
  const trusted = certificates.filter((_, i) => isTrustedFor([Purpose.Server, Purpose.Client], blocks[i]!));
  if (trusted.length === 0) throw new Error(DISTRUSTED);
  return trusted;
}

const DISTRUSTED = "its certificates are marked as not trusted for TLS";

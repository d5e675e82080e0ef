/**
 * Generates the certificate and key for --auto-tls and --peer-auto-tls under <data-dir>/fixtures, if they are missing
 * or the certificate has expired. (etcd keeps using an expired one, which verifying clients reject.)
 *
 * A certificate that is not yet valid is kept, with a warning: the local clock may be slow, and clients may have pinned
 * that certificate.
 */

import { readFileSync } from "node:fs";
import { dirname } from "node:path";
import type { TlsConfig } from "@quorate/host/config/tls";
import { exists } from "@quorate/host/system/file-lookup";
import { writePrivateFile } from "@quorate/host/system/private-file";
import { issue, KeyUsage, type Name, Purpose } from "@quorate/host/tls/certificate-issuer";
import { NEVER_MS } from "@quorate/lifecycle/pki/renewal";
import { type Clock, type Log, nullOnError } from "@quorate/platform";

interface AutoTlsDeps {
  /** Creates a directory that only its owner can read, unless it exists. The parent directory must exist. */
  makePrivate(directory: string): void;
  readonly clock: Clock;
  readonly log: Log;
}

const YEAR_MS: number = 365 * 24 * 60 * 60 * 1000;
const NOT_YET_VALID =
  "the self-signed certificate is not yet valid; if this machine's clock is right, delete the file and restart to get a new one";

/**
 * Generates the files if auto TLS is configured and they are needed. Throws a file system error if a file cannot be
 * written.
 */
export function ensureSelfSigned({ keyPair, selfSigned }: TlsConfig, { makePrivate, clock, log }: AutoTlsDeps): void {
  if (selfSigned === null || keyPair === null) return;
  const { certFile, keyFile } = keyPair;
  const nowMs = clock.wallMs();
  if (exists(certFile) && exists(keyFile)) {
    const { X509Certificate } = process.getBuiltinModule("node:crypto");
    const certificate = nullOnError(() => new X509Certificate(readFileSync(certFile)));
    // A file that is not a certificate is reported later, when it is loaded.
    if (certificate === null) return;
    const from = new Date(certificate.validFrom);
    if (from.getTime() > nowMs) log.warn(NOT_YET_VALID, { path: certFile, "valid-from": from.toISOString() });
    if (Date.parse(certificate.validTo) >= nowMs) return;
  }
  const fixtures = dirname(dirname(certFile));
  for (const directory of [dirname(fixtures), fixtures, dirname(certFile)]) makePrivate(directory);
  const notAfterMs = Math.min(nowMs + selfSigned.validityYears * YEAR_MS, NEVER_MS);
  log.warn("automatically generate certificates", {
    "certificate-validity-bound-not-after": new Date(notAfterMs).toISOString(),
  });
  const { certificatePem, keyPem } = makeSelfSigned({ hosts: selfSigned.hosts, issuedAtMs: nowMs, notAfterMs });
  writePrivateFile(certFile, certificatePem);
  log.info("created cert file", { path: certFile });
  writePrivateFile(keyFile, keyPem);
  log.info("created key file", { path: keyFile });
}

interface SelfSignedOptions {
  /** The DNS names and IP addresses that the certificate is valid for. */
  readonly hosts: readonly string[];
  readonly issuedAtMs: number;
  /** The expiry time, at most NEVER_MS. */
  readonly notAfterMs: number;
}

const NAME: Name = { organization: "etcd" };

/**
 * Creates a self-signed server certificate for the given hosts, as etcd does for --auto-tls. The key uses the curve
 * P-256, because browsers reject etcd's P-521.
 */
export function makeSelfSigned(options: SelfSignedOptions): { certificatePem: string; keyPem: string } {
  const { publicKey, privateKey } = process.getBuiltinModule("node:crypto").generateKeyPairSync("ec", {
    namedCurve: "P-256",
  });
  const contents = {
    ...options,
    subject: NAME,
    publicKey,
    isCa: true,
    keyUsage: KeyUsage.DigitalSignature | KeyUsage.KeyEncipherment | KeyUsage.CrlSign,
    purposes: [Purpose.Server],
  };
  return {
    certificatePem: issue(contents, { name: NAME, key: privateKey }),
    keyPem: privateKey.export({ type: "sec1", format: "pem" }) as string,
  };
}

/**
 * Loads the system's trusted CAs from the same locations as Go, for configurations that specify no CA. SSL_CERT_FILE
 * and SSL_CERT_DIR replace the default locations; NODE_EXTRA_CA_CERTS adds to them, as in any Node program. On macOS
 * and Windows the CAs come from the system store.
 */
import { type Dirent, readdirSync, readFileSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import { nullOnError } from "../certificate.ts";
import { isOpensslTrustedCertificate } from "../openssl-trust.ts";
import { certificateBlocks, pemText } from "../pem.ts";

/** The locations of the system's CA certificates. */
export interface CaLocations {
  /** CA bundle files. Only the first that exists is read. */
  readonly files: readonly string[];
  /** CA directories. All that exist are read. */
  readonly directories: readonly string[];
  /** Whether the system's store is read too, as on macOS and Windows. Default: false. */
  readonly hasStore?: boolean;
}

export const DEFAULT_CA_LOCATIONS: CaLocations = {
  /** The paths of the CA bundle on Debian and Alpine, Fedora, openSUSE, OpenELEC, RHEL, and old Alpine. */
  files: [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
  ],
  directories: ["/etc/ssl/certs", "/etc/pki/tls/certs"],
  hasStore: process.platform === "darwin" || process.platform === "win32",
};

export type Environment = Readonly<Record<string, string | undefined>>;

/** Returns the system's CA certificates as unvalidated PEM. Empty if the system trusts no CA. */
export function systemCas(
  environment: Environment,
  locations: CaLocations = DEFAULT_CA_LOCATIONS,
): ReadonlySet<string> {
  const { SSL_CERT_FILE: file, SSL_CERT_DIR: directories, NODE_EXTRA_CA_CERTS: extra } = environment;
  const found = new Set(locations.hasStore ? storeCertificates() : []);
  const add = (pem: string | null): void => {
    for (const block of pem === null ? [] : certificateBlocks(pem)) {
      if (!isOpensslTrustedCertificate(block)) found.add(block.slice(0, endOf(block)));
    }
  };
  for (const each of file ? [file] : locations.files) {
    const pem = textOf(each);
    add(pem);
    if (pem !== null) break;
  }
  for (const directory of directories ? directories.split(":") : locations.directories) {
    for (const name of namesIn(directory)) add(textOf(join(directory, name)));
  }
  if (extra) add(textOf(extra));
  return found;
}

/**
 * True if SSL_CERT_FILE or SSL_CERT_DIR specifies where the CAs are. In that case there is no fallback: if the
 * specified locations hold no CAs, nothing is trusted.
 */
export function isChosen({ SSL_CERT_FILE: file, SSL_CERT_DIR: directories }: Environment): boolean {
  return Boolean(file) || Boolean(directories);
}

/** Returns Node's bundled CAs, used to verify servers on a system that has no CAs. */
export function bundledCas(): readonly string[] {
  return process.getBuiltinModule("node:tls").rootCertificates;
}

function storeCertificates(): readonly string[] {
  return process.getBuiltinModule("node:tls").getCACertificates("system");
}

/**
 * Returns the offset after a PEM certificate's END line. Truncating the text at this offset makes copies of the same
 * certificate from different files compare equal.
 */
function endOf(block: string): number {
  const end = block.indexOf("-----END ");
  return end === -1 ? block.length : block.indexOf("-----", end + 9) + 5;
}

function textOf(file: string): string | null {
  return nullOnError(() => pemText(readFileSync(file)));
}

/** Lists a directory, skipping symlinks to its own files, such as OpenSSL's hash links. */
function namesIn(directory: string): string[] {
  try {
    const entries = readdirSync(directory, { withFileTypes: true });
    return entries.filter((entry) => !isLinkWithin(directory, entry)).map(({ name }) => name);
  } catch {
    return [];
  }
}

function isLinkWithin(directory: string, entry: Dirent): boolean {
  return entry.isSymbolicLink() && !readlinkSync(join(directory, entry.name)).includes("/");
}

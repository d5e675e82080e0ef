/**
 * Finds the authorities that this machine trusts, for a configuration that names none, in the places where Go looks.
 * SSL_CERT_FILE and SSL_CERT_DIR replace the usual places; NODE_EXTRA_CA_CERTS adds to them, as for every program on
 * Node. On macOS and Windows the authorities are not in files, and Node asks the system, if its version can.
 */
import { type Dirent, readdirSync, readFileSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import { isOpensslTrustedCertificate } from "../openssl-trust.ts";
import { certificateBlocks, pemText } from "../pem.ts";

/** Where machines keep their authorities. */
export interface CaLocations {
  /** Only the first that exists is read. */
  readonly files: readonly string[];
  /** All that exist are read. */
  readonly directories: readonly string[];
}

export const DEFAULT_CA_LOCATIONS: CaLocations = {
  /** The bundles of Debian and Alpine, Fedora, openSUSE, OpenELEC, RHEL, and old Alpine. */
  files: [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
  ],
  directories: ["/etc/ssl/certs", "/etc/pki/tls/certs"],
};

export type Environment = Readonly<Record<string, string | undefined>>;

/** Each in PEM, and perhaps damaged. There are none if the machine trusts no authority. */
export function systemCas(
  environment: Environment,
  locations: CaLocations = DEFAULT_CA_LOCATIONS,
): ReadonlySet<string> {
  const { SSL_CERT_FILE: file, SSL_CERT_DIR: directories, NODE_EXTRA_CA_CERTS: extra } = environment;
  const found = new Set(platformCertificates());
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

/** Somebody has said where this machine's authorities are. If there are none, nobody is trusted. */
export function isChosen({ SSL_CERT_FILE: file, SSL_CERT_DIR: directories }: Environment): boolean {
  return Boolean(file) || Boolean(directories);
}

/** The authorities that come with Node. On a machine without any, they let us check the servers that we dial. */
export function bundledCas(): readonly string[] {
  return process.getBuiltinModule("node:tls").rootCertificates;
}

function platformCertificates(): readonly string[] {
  if (process.platform !== "darwin" && process.platform !== "win32") return [];
  const tls: { getCACertificates?: (type: "system") => string[] } = process.getBuiltinModule("node:tls");
  return tls.getCACertificates?.("system") ?? [];
}

/**
 * The offset behind a certificate's END line: without what follows, the same certificate in
 * several files is the same text.
 */
function endOf(block: string): number {
  const end = block.indexOf("-----END ");
  return end === -1 ? block.length : block.indexOf("-----", end + 9) + 5;
}

function textOf(file: string): string | null {
  try {
    return pemText(readFileSync(file));
  } catch {
    return null;
  }
}

/** Without links to other files of the directory: where OpenSSL finds certificates by their hash, each has such links. */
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

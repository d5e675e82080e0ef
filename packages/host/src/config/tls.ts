/**
 * Converts the TLS flags of one port into a {@link TlsConfig}: the certificate to present and the checks on the remote
 * certificate, for both inbound and outbound connections. The client port and the peer port have the same rules under
 * different flags. No file is read here; tls/credentials.ts does that.
 */
import { isTls, type ServiceUrl } from "@quorate/membership";
import { isTrue } from "./settings.ts";

export interface TlsConfig {
  /** The server certificate and key, or null if the port does not accept TLS. */
  readonly keyPair: KeyPairFiles | null;
  /** The client certificate and key for outbound connections, or null if there is none. */
  readonly dialKeyPair: KeyPairFiles | null;
  /**
   * The settings for generating a self-signed key pair (--auto-tls) if the key pair's files are missing, or null
   * without auto-TLS. With auto-TLS, outbound connections do not verify the peer.
   */
  readonly selfSigned: SelfSigned | null;
  /** True if both --auto-tls and a certificate were given. The certificate is used. */
  readonly isAutoIgnored: boolean;
  /** The CA file for verifying remote certificates, or null to use the system's trust store. */
  readonly trustedCaFile: string | null;
  /** If true, inbound connections must present a valid client certificate (mTLS). */
  readonly requireClientCertificate: boolean;
  /** If true, the client certificate's common name is the user name. */
  readonly usesCommonNames: boolean;
  /** A certificate revocation list, in DER or PEM. Certificates whose serial number is on it are rejected. */
  readonly crlFile: string | null;
  /** If not empty, the remote certificate must have one of these common names, on inbound and outbound connections. */
  readonly allowedCommonNames: readonly string[];
  /** An additional common name that is allowed only on inbound connections. Default: none. */
  readonly callersCommonName?: string;
  /** If not empty, the remote certificate must be valid for one of these host names or addresses. */
  readonly allowedHostnames: readonly string[];
  /** If true and a client certificate lists addresses, the connection must come from one of them. */
  readonly checksRemoteAddress: boolean;
  /** The name for which a dialed member's certificate must be valid, or null to use the dialed host. */
  readonly serverName: string | null;
  readonly minVersion: TlsVersion;
  readonly maxVersion: TlsVersion;
  /** The cipher list, in OpenSSL's syntax. */
  readonly ciphers: string;
}

type TlsVersion = "TLSv1.2" | "TLSv1.3";

export interface KeyPairFiles {
  readonly certFile: string;
  readonly keyFile: string;
}

interface SelfSigned {
  /** The hosts of the listen URLs, for which the certificate is valid. */
  readonly hosts: readonly string[];
  /** The certificate's lifetime, in years of 365 days. */
  readonly validityYears: number;
}

export type TlsPort = "client" | "peer";

/** The TLS flag names of each port. Only a configuration file can set `allowedCommonName` for clients. */
function flagNamesOf(port: TlsPort) {
  const prefix = port === "peer" ? "peer-" : "";
  return {
    certFile: `${prefix}cert-file`,
    keyFile: `${prefix}key-file`,
    dialCertFile: `${prefix}client-cert-file`,
    dialKeyFile: `${prefix}client-key-file`,
    trustedCaFile: `${prefix}trusted-ca-file`,
    certAuth: `${prefix}client-cert-auth`,
    crlFile: `${port}-crl-file`,
    allowedCommonName: `${port}-cert-allowed-cn`,
    allowedHostname: `${port}-cert-allowed-hostname`,
    auto: `${prefix}auto-tls`,
  };
}

/**
 * Returns the TLS configuration of a port. `text` returns a flag's value by name, and `listenUrls` are the port's URLs.
 * Throws an Error for invalid flags, with etcd's message where etcd has one.
 */
export function tlsOf(port: TlsPort, text: (name: string) => string, listenUrls: readonly ServiceUrl[]): TlsConfig {
  const names = flagNamesOf(port);
  const shown = keyPairOf(text(names.certFile), text(names.keyFile));
  const dialled = dialKeyPairOf(text(names.dialCertFile), text(names.dialKeyFile));
  const allowedCommonNames = list(text(names.allowedCommonName));
  const allowedHostnames = list(text(names.allowedHostname));
  if (allowedCommonNames.length > 0 && allowedHostnames.length > 0) {
    throw new Error(
      "AllowedCNs and AllowedHostnames are mutually exclusive " +
        `(cns=${quoted(allowedCommonNames)}, hostnames=${quoted(allowedHostnames)})`,
    );
  }
  const asksForAuto = isTrue(text(names.auto));
  const isAuto = asksForAuto && shown === null;
  if (isAuto) rejectWithAutoTls(port, text);
  const keyPair = isAuto ? selfSignedFiles(port, text) : shown;
  const trustedCaFile = text(names.trustedCaFile) || null;
  const isCertAuth = isTrue(text(names.certAuth));
  return {
    keyPair,
    dialKeyPair: dialled ?? keyPair,
    selfSigned: isAuto ? selfSignedOf(text, listenUrls) : null,
    isAutoIgnored: asksForAuto && shown !== null,
    trustedCaFile,
    requireClientCertificate: trustedCaFile !== null || isCertAuth,
    usesCommonNames: isCertAuth,
    crlFile: text(names.crlFile) || null,
    allowedCommonNames,
    allowedHostnames,
    checksRemoteAddress: port === "peer" && !isTrue(text("peer-skip-client-san-verification")),
    // Members discovered by SRV records must have a certificate for that domain, unless a trusted CA file is
    // configured.
    serverName: port === "peer" && trustedCaFile === null ? text("discovery-srv") || null : null,
    ...versionsOf(text),
  };
}

/** Returns etcd's error message if a peer URL needs TLS but no certificate is configured, otherwise null. */
export function peerListenProblem(url: ServiceUrl, tls: TlsConfig): string | null {
  if (!isTls(url) || tls.keyPair !== null) return null;
  const address = url.path === "" ? `${url.host}:${url.port}` : url.path;
  return `cannot listen on TLS for ${address}: KeyFile and CertFile are not presented`;
}

function keyPairOf(certFile: string, keyFile: string): KeyPairFiles | null {
  if (certFile === "" && keyFile === "") return null;
  if (certFile === "" || keyFile === "") {
    throw new Error(`KeyFile and CertFile must both be present[key: ${keyFile}, cert: ${certFile}]`);
  }
  return { certFile, keyFile };
}

function dialKeyPairOf(certFile: string, keyFile: string): KeyPairFiles | null {
  if ((certFile === "") !== (keyFile === "")) {
    throw new Error(
      `ClientKeyFile and ClientCertFile must both be present or both absent: key: ${keyFile}, cert: ${certFile}]`,
    );
  }
  return certFile === "" ? null : { certFile, keyFile };
}

/**
 * Throws if a flag for certificate verification is combined with auto-TLS. etcd silently ignores such flags under
 * auto-TLS, but ignoring them would admit every client.
 */
function rejectWithAutoTls(port: TlsPort, text: (name: string) => string): void {
  const { auto, certFile, trustedCaFile, certAuth, crlFile, allowedCommonName, allowedHostname } = flagNamesOf(port);
  const isGiven = (name: string): boolean => (name === certAuth ? isTrue(text(name)) : text(name) !== "");
  for (const name of [trustedCaFile, certAuth, crlFile, allowedCommonName, allowedHostname]) {
    if (!isGiven(name)) continue;
    throw new Error(`--${name} cannot be combined with --${auto}: no CA signs such certificates; use --${certFile}`);
  }
}

function selfSignedFiles(port: TlsPort, text: (name: string) => string): KeyPairFiles {
  const dataDirectory = text("data-dir") === "" ? `${text("name")}.etcd` : text("data-dir");
  const directory = `${dataDirectory}/fixtures/${port}`;
  return { certFile: `${directory}/cert.pem`, keyFile: `${directory}/key.pem` };
}

function selfSignedOf(text: (name: string) => string, listenUrls: readonly ServiceUrl[]): SelfSigned {
  const validityYears = Number(text("self-signed-cert-validity"));
  if (validityYears === 0) throw new Error("selfSignedCertValidity is invalid,it should be greater than 0");
  return { hosts: [...new Set(listenUrls.map((url) => url.host).filter((host) => host !== ""))], validityYears };
}

/** Returns the TLS versions and cipher suites, which both ports share. */
function versionsOf(text: (name: string) => string): Pick<TlsConfig, "minVersion" | "maxVersion" | "ciphers"> {
  const version = (value: string, otherwise: TlsVersion): TlsVersion => {
    if (value === "") return otherwise;
    if (value === "TLS1.2") return "TLSv1.2";
    if (value === "TLS1.3") return "TLSv1.3";
    throw new Error(`unexpected TLS version ${JSON.stringify(value)} (must be one of: TLS1.2, TLS1.3)`);
  };
  const minVersion = version(text("tls-min-version"), "TLSv1.2");
  const maxVersion = version(text("tls-max-version"), "TLSv1.3");
  if (minVersion > maxVersion) throw new Error("min version (TLS1.3) is greater than max version (TLS1.2)");
  const suites = list(text("cipher-suites"));
  if (minVersion === "TLSv1.3" && suites.length > 0) {
    throw new Error("cipher suites cannot be configured when only TLS1.3 is enabled");
  }
  return { minVersion, maxVersion, ciphers: opensslCiphers(suites) };
}

function list(text: string): string[] {
  return text
    .split(",")
    .map((each) => each.trim())
    .filter((each) => each !== "");
}

function quoted(names: readonly string[]): string {
  return `[${names.map((each) => JSON.stringify(each)).join(" ")}]`;
}

const TLS_13 = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"];

const PERMITTED: ReadonlyMap<string, string> = new Map([
  ["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "ECDHE-ECDSA-AES128-GCM-SHA256"],
  ["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "ECDHE-RSA-AES128-GCM-SHA256"],
  ["TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "ECDHE-ECDSA-AES256-GCM-SHA384"],
  ["TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "ECDHE-RSA-AES256-GCM-SHA384"],
  ["TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"],
  ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-RSA-CHACHA20-POLY1305"],
  // Older, pre-standard names of the two ChaCha20 cipher suites.
  ["TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "ECDHE-ECDSA-CHACHA20-POLY1305"],
  ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "ECDHE-RSA-CHACHA20-POLY1305"],
]);

/** Cipher suites that etcd accepts but HTTP/2 forbids. */
const FORBIDDEN: ReadonlySet<string> = new Set([
  "TLS_RSA_WITH_RC4_128_SHA",
  "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
  "TLS_RSA_WITH_AES_128_CBC_SHA",
  "TLS_RSA_WITH_AES_256_CBC_SHA",
  "TLS_RSA_WITH_AES_128_CBC_SHA256",
  "TLS_RSA_WITH_AES_128_GCM_SHA256",
  "TLS_RSA_WITH_AES_256_GCM_SHA384",
  "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
  "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
  "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
  "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
  "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
  "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
  "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
  "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
  "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
]);

/** Returns the suites in `names` that are omitted because HTTP/2 forbids them. */
export function forbiddenSuites(names: readonly string[]): string[] {
  return names.filter((name) => FORBIDDEN.has(name));
}

/**
 * Translates --cipher-suites from Go's spelling of the IANA names to an OpenSSL cipher list. An empty list selects all
 * permitted suites.
 *
 * Only suites that HTTP/2 permits are offered (RFC 9113, section 9.2.2: ephemeral keys and AEAD), because a client may
 * close an HTTP/2 connection that negotiates another one. The other suites that etcd knows are omitted. If the list
 * contains only such suites, it is rejected with an error that names them. As in Go, the list applies only to TLS 1.2:
 * the three TLS 1.3 suites are always offered.
 *
 * @throws Error if the list is rejected. For an unknown name, the message is etcd's.
 */
function opensslCiphers(names: readonly string[]): string {
  const chosen = new Set<string>();
  const forbidden = forbiddenSuites(names);
  for (const name of names) {
    const cipher = PERMITTED.get(name);
    if (cipher !== undefined) chosen.add(cipher);
    else if (!TLS_13.includes(name) && !FORBIDDEN.has(name)) {
      throw new Error(`unexpected TLS cipher suite ${JSON.stringify(name)}`);
    }
  }
  if (names.length > 0 && forbidden.length === names.length) {
    throw new Error(
      `TLS cipher suite ${JSON.stringify(forbidden[0])} is not allowed: HTTP/2 forbids it (RFC 9113, appendix A)`,
    );
  }
  return [...TLS_13, ...(names.length === 0 ? new Set(PERMITTED.values()) : chosen)].join(":");
}

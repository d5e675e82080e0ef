/**
 * Turns the TLS flags of one port into one value: which certificate we show to those who connect and what we ask of theirs, and
 * the same for connections that we dial. The client port and the peer port follow the same rules, under different flags.
 * No file is read here; tls/credentials.ts does that.
 */
import { isTls, type ServiceUrl } from "@quorate/membership";
import { isTrue } from "./settings.ts";

export interface TlsConfig {
  /** The certificate shown to those who connect; null: nobody can connect by TLS. */
  readonly keyPair: KeyPairFiles | null;
  /** The certificate shown when we dial; null: none. */
  readonly dialKeyPair: KeyPairFiles | null;
  /** Set if we make the key pair ourselves (--auto-tls) where its files are missing. Members that we dial are not verified then. */
  readonly selfSigned: SelfSigned | null;
  /** Both --auto-tls and a certificate were given; the certificate is used. */
  readonly isAutoIgnored: boolean;
  /** The authority of the other side's certificates; null: those that the system trusts. */
  readonly trustedCaFile: string | null;
  /** Those who connect must show a valid certificate. */
  readonly requireClientCertificate: boolean;
  /** The common name of that certificate is the name of the user. */
  readonly usesCommonNames: boolean;
  /** A certificate revocation list, DER or PEM: certificates with a serial number on it are refused. */
  readonly crlFile: string | null;
  /** If not empty, the other side's certificate has one of these common names, whichever side dials. */
  readonly allowedCommonNames: readonly string[];
  /** A common name that is let in besides these, but only of those who connect. Default: none. */
  readonly callersCommonName?: string;
  /** If not empty, the other side's certificate is valid for one of these hosts or addresses. */
  readonly allowedHostnames: readonly string[];
  /** If the certificate of those who connect names addresses, they must come from one of them. */
  readonly checksRemoteAddress: boolean;
  /** The name that the certificate of a dialled member must be valid for; null: the host that was dialled. */
  readonly serverName: string | null;
  readonly minVersion: TlsVersion;
  readonly maxVersion: TlsVersion;
  /** In OpenSSL's syntax. */
  readonly ciphers: string;
}

type TlsVersion = "TLSv1.2" | "TLSv1.3";

export interface KeyPairFiles {
  readonly certFile: string;
  readonly keyFile: string;
}

interface SelfSigned {
  /** The hosts listened on, for which the certificate is valid. */
  readonly hosts: readonly string[];
  /** Years have 365 days. */
  readonly validityYears: number;
}

export type TlsPort = "client" | "peer";

/** The flags of each port. Only a configuration file can set `allowedCommonName` for clients. */
const NAMES = {
  client: {
    certFile: "cert-file",
    keyFile: "key-file",
    dialCertFile: "client-cert-file",
    dialKeyFile: "client-key-file",
    trustedCaFile: "trusted-ca-file",
    certAuth: "client-cert-auth",
    crlFile: "client-crl-file",
    allowedCommonName: "client-cert-allowed-cn",
    allowedHostname: "client-cert-allowed-hostname",
    auto: "auto-tls",
  },
  peer: {
    certFile: "peer-cert-file",
    keyFile: "peer-key-file",
    dialCertFile: "peer-client-cert-file",
    dialKeyFile: "peer-client-key-file",
    trustedCaFile: "peer-trusted-ca-file",
    certAuth: "peer-client-cert-auth",
    crlFile: "peer-crl-file",
    allowedCommonName: "peer-cert-allowed-cn",
    allowedHostname: "peer-cert-allowed-hostname",
    auto: "peer-auto-tls",
  },
} as const;

/** `text`: the value of a flag by its name. `listenUrls`: those of the port. Throws Error, with etcd's text where etcd has one. */
export function tlsOf(port: TlsPort, text: (name: string) => string, listenUrls: readonly ServiceUrl[]): TlsConfig {
  const names = NAMES[port];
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
  const trustedCaFile = orNull(text(names.trustedCaFile));
  const isCertAuth = isTrue(text(names.certAuth));
  return {
    keyPair,
    dialKeyPair: dialled ?? keyPair,
    selfSigned: isAuto ? selfSignedOf(text, listenUrls) : null,
    isAutoIgnored: asksForAuto && shown !== null,
    trustedCaFile,
    requireClientCertificate: trustedCaFile !== null || isCertAuth,
    usesCommonNames: isCertAuth,
    crlFile: orNull(text(names.crlFile)),
    allowedCommonNames,
    allowedHostnames,
    checksRemoteAddress: port === "peer" && !isTrue(text("peer-skip-client-san-verification")),
    // Members found through a domain's records must belong to that domain, unless the cluster has an authority of its own.
    serverName: port === "peer" && trustedCaFile === null ? orNull(text("discovery-srv")) : null,
    ...versionsOf(text),
  };
}

/** Why we cannot listen on a peer URL, in etcd's words; null if we can. */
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

/** Refuses flags that etcd ignores when it makes the certificate itself, which silently lets everybody in. */
function rejectWithAutoTls(port: TlsPort, text: (name: string) => string): void {
  const { auto, certFile, trustedCaFile, certAuth, crlFile, allowedCommonName, allowedHostname } = NAMES[port];
  const isGiven = (name: string): boolean => (name === certAuth ? isTrue(text(name)) : text(name) !== "");
  for (const name of [trustedCaFile, certAuth, crlFile, allowedCommonName, allowedHostname]) {
    if (!isGiven(name)) continue;
    throw new Error(
      `--${name} cannot be combined with --${auto}: no authority signs such certificates; use --${certFile}`,
    );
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

/** Versions and cipher suites, which both ports share. */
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

function orNull(text: string): string | null {
  return text === "" ? null : text;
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
  // Names of the same two suites from before they were standardised.
  ["TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "ECDHE-ECDSA-CHACHA20-POLY1305"],
  ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "ECDHE-RSA-CHACHA20-POLY1305"],
]);

/** Suites that etcd takes and HTTP/2 forbids. */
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

/** Those of `names` that are left out because HTTP/2 forbids them. */
export function forbiddenSuites(names: readonly string[]): string[] {
  return names.filter((name) => FORBIDDEN.has(name));
}

/**
 * Translates --cipher-suites from IANA's names, as Go spells them, to OpenSSL's.
 *
 * We only offer suites that HTTP/2 permits (RFC 9113, section 9.2.2: ephemeral keys and AEAD), because a client may end an
 * HTTP/2 connection that settles on another one. Other suites that etcd knows are left out, and refused by name if the list has
 * nothing else. As in Go, the list is about TLS 1.2: the three suites of TLS 1.3 are always offered.
 *
 * OpenSSL's list for `names`; an empty list means all permitted suites. Throws Error, with etcd's text for an unknown name.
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

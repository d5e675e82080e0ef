/**
 * Verifies the remote side of a TLS connection, on every port and in both directions. There is a single implementation
 * so that no listener can miss a rule: in etcd, one listener ignored the revocation list.
 *
 *   all        trusted by Go's rules (packages/certificates); not revoked; an allowed common name, or valid for an allowed host
 *              with the built-in CA: admitted by the certificate registry (certificate-gate.ts)
 *   incoming   also: a certificate is present; it matches the remote address, if that check is configured
 *   outgoing   also: valid for the dialed host
 */
import type { X509Certificate } from "node:crypto";
import type { TLSSocket } from "node:tls";
import {
  type AlternativeNames,
  addressText,
  type Certificate,
  isNamed,
  type Refusal,
  readCertificate,
  type VerifyOptions,
  verifyPeer,
} from "@quorate/certificates";
import { type Element, elementAt, elementsOf, MalformedDer, objectId, Tag } from "@quorate/certificates/der";
import { verifyPresented } from "@quorate/certificates/machine";
import { plainAddress } from "@quorate/platform";
import type { TlsConfig } from "../config/tls.ts";
import type { CertificateGate, GateWait } from "./certificate-gate.ts";
import type { Credentials, LoadedFiles } from "./credentials.ts";

/** Does forward and reverse DNS lookups, like node:dns/promises. */
export interface Resolver {
  reverse(address: string): Promise<string[]>;
  lookup(name: string, options: { all: true }): Promise<{ readonly address: string }[]>;
}

/**
 * Verifies the certificate of a server that was dialed as `host`. Returns the reason for rejecting the server, or null
 * to accept it. `presented` is the server's certificate chain, leaf first. `acceptsRevoked` skips only the revocation
 * list and the certificate registry.
 */
export function verifyDialedServer(
  credentials: Credentials,
  files: LoadedFiles,
  secure: TLSSocket,
  host: string,
  presented: readonly X509Certificate[],
  acceptsRevoked: boolean,
): Refusal | null {
  const { config, clock, gate } = credentials;
  // With --peer-auto-tls, all members use self-signed certificates, so there is no CA to verify against.
  if (config.selfSigned !== null) return null;
  const options: VerifyOptions = { authorities: files.dialCas(), purpose: "server", wallMs: clock.wallMs() };
  const verdict = verifyPeer(presented, options, host);
  if ("refusal" in verdict) return verdict.refusal;
  const leaf = presented[0]!;
  if (acceptsRevoked && isAllowed(config, leaf)) return null;
  const issuer = gate?.issuerIn(verdict.chain) ?? null;
  const text =
    (isAllowed(config, leaf) ? revocationOf(files, presented, verdict.chain) : NOT_ALLOWED) ??
    (issuer === null ? null : gate!.checkDialed(secure, leaf, issuer));
  if (text !== null) return { text, code: "CERT_REJECTED" };

  credentials.closeOnRevocation(secure, serialsOf(files, presented, verdict.chain));
  return null;
}

const NOT_ALLOWED = "client certificate authentication failed";
export const NO_CERTIFICATE = "tls: client didn't provide a certificate";

export interface Rejection {
  readonly error: string;
  /**
   * The certificate's subject alternative names, for logging. Null if the certificate is untrusted, because the names
   * are then meaningless.
   */
  readonly names: AlternativeNames | null;
  /** True if the certificate is trusted, but the certificate registry does not admit it. Default: false. */
  readonly isByRegistry?: boolean;
  /** True if that is the registry's verdict on an observer's certificate. Default: false. */
  readonly isObserver?: boolean;
  /** True if the registry cannot decide yet, so that another member may admit the certificate. Default: false. */
  readonly isTransient?: boolean;
  /** True if the certificate has an allowed name and a trusted issuer, but is revoked or expired. Default: false. */
  readonly isFormer?: boolean;
}

interface Accepted {
  readonly config: TlsConfig;
  readonly files: LoadedFiles;
  readonly wallMs: number;
  readonly resolver: Resolver;
  readonly gate: CertificateGate | null;
  readonly gateWait: GateWait;
  /** Gets the serial numbers of a verified client's certificates. Default: no callback. */
  readonly verified?: (serials: readonly bigint[]) => void;
}

/** Verifies an incoming client or peer after the handshake. `done` receives null, or the reason for the rejection. */
export function checkAccepted(
  secure: TLSSocket,
  { config, files, wallMs, resolver, gate, gateWait, verified }: Accepted,
  done: (rejection: Rejection | null) => void,
): void {
  // The handshake did not request a client certificate.
  if (!config.requireClientCertificate) return done(null);
  const { presented, resumed, chain, revocation } = verifyPresented(
    secure,
    (presented) => {
      // A resumed session has no chain to verify, so the result of its full handshake applies.
      const known = secure.isSessionReused() ? files.verified.get(presented[0]?.fingerprint256 ?? "") : undefined;
      const resumed = known !== undefined && wallMs <= known.untilMs ? known : null;
      const chain = resumed === null ? chainOfClient(presented, files, wallMs) : [];
      const revocation = typeof chain === "string" ? null : revocationOf(files, presented, chain);
      return { presented, resumed, chain, revocation };
    },
    (result) => typeof result.chain === "string" || result.revocation !== null,
  );
  const leaf = presented[0];
  if (leaf === undefined) return done({ error: NO_CERTIFICATE, names: null });
  if (typeof chain === "string") {
    const notAfterMs = Date.parse(leaf.validTo);
    const wasValid = notAfterMs < wallMs && typeof chainOfClient(presented, files, notAfterMs) !== "string";
    return done({ error: chain, names: null, isFormer: wasValid && isAllowed(config, leaf) });
  }
  const { names } = readCertificate(leaf);
  const issuer = resumed === null ? (gate?.issuerIn(chain) ?? null) : resumed.issuer;
  const finish = (error: string | null): void => {
    if (error !== null) return done({ error, names });
    if (issuer === null) return done(null);
    gate!.checkAccepted(secure, leaf, issuer, gateWait, (why) =>
      done(why && { ...why, names, isByRegistry: true, isFormer: isAllowed(config, leaf) }),
    );
  };
  const isAllowedName = isAllowed(config, leaf) || commonNameOf(leaf.raw) === config.callersCommonName;
  const rejection = isAllowedName ? revocation : NOT_ALLOWED;
  if (rejection !== null) return done({ error: rejection, names, isFormer: isAllowed(config, leaf) });
  const serials = resumed?.serials ?? serialsOf(files, presented, chain);
  if (resumed === null) {
    const untilMs = Math.min(...chain.map((each) => each.notAfterMs));
    files.verified.add(leaf.fingerprint256, { untilMs, issuer, serials });
  }
  verified?.(serials);

  const remote = secure.remoteAddress;
  if (names === null || !config.checksRemoteAddress || remote === undefined) return finish(null);
  checkRemoteAddress(names, remote, resolver, finish);
}

/** Returns the client's verified chain, or the reason why verification failed. */
function chainOfClient(
  presented: readonly X509Certificate[],
  files: LoadedFiles,
  wallMs: number,
): string | readonly Certificate[] {
  const verdict = verifyPeer(presented, { authorities: files.acceptCas(), purpose: "client", wallMs }, null);
  return "refusal" in verdict ? verdict.refusal.text : verdict.chain;
}

function checkRemoteAddress(
  names: AlternativeNames,
  remote: string,
  resolver: Resolver,
  done: (rejection: string | null) => void,
): void {
  const address = plainAddress(remote);
  if (names.addresses.length > 0) {
    if (isNamed(names, address)) return done(null);
    if (names.hosts.length === 0) {
      const valid = names.addresses.map(addressText).join(", ");
      return done(`x509: certificate is valid for ${valid}, not ${address}`);
    }
  }
  if (names.hosts.length === 0) return done(null);
  hasName(address, names.hosts, resolver).then(
    (isOne) => done(isOne ? null : `tls: "${remote}" does not match any of DNSNames ["${names.hosts.join('" "')}"]`),
    (error: Error) => done(error.message),
  );
}

/**
 * Returns an error message if a certificate of a trusted chain was revoked, or null. It checks the serial numbers of
 * the presented certificates that lead up from the leaf, and those of the CAs in the chain.
 */
function revocationOf(
  { revoked }: LoadedFiles,
  presented: readonly X509Certificate[],
  chain: readonly Certificate[],
): string | null {
  if (revoked === null) return null;
  for (const { serialNumber } of [...presented, ...chain.map((each) => each.x509)]) {
    if (revoked.has(BigInt(`0x${serialNumber}`))) {
      return `transport: certificate serial ${serialNumber.toLowerCase()} revoked`;
    }
  }
  return null;
}

/** Returns the serial numbers that {@link revocationOf} checks. */
function serialsOf(
  { revoked }: LoadedFiles,
  presented: readonly X509Certificate[],
  chain: readonly Certificate[],
): bigint[] {
  if (revoked === null) return [];
  return [...presented, ...chain.map((each) => each.x509)].map(({ serialNumber }) => BigInt(`0x${serialNumber}`));
}

function isAllowed({ allowedCommonNames, allowedHostnames }: TlsConfig, leaf: X509Certificate): boolean {
  if (allowedCommonNames.length > 0) return allowedCommonNames.includes(commonNameOf(leaf.raw));
  if (allowedHostnames.length === 0) return true;
  const { names } = readCertificate(leaf);
  return allowedHostnames.some((host) => isNamed(names, host));
}

/**
 * Resolves with true if the address matches one of the DNS names, either by a reverse lookup, which supports wildcards,
 * or by resolving each name.
 */
async function hasName(address: string, names: readonly string[], resolver: Resolver): Promise<boolean> {
  const wildcards = names.filter((each) => each.startsWith("*.")).map((each) => each.slice(1));
  const plain = names.filter((each) => !each.startsWith("*."));
  // A failed lookup matches no name, so it admits nobody.
  const reversed = await resolver.reverse(address).catch(() => []);
  for (const name of reversed.map((each) => each.replace(/\.$/, ""))) {
    if (plain.includes(name) || wildcards.some((each) => name.endsWith(each))) return true;
  }
  for (const name of plain) {
    const found = await resolver.lookup(name, { all: true }).catch(() => []);
    if (found.some((each) => each.address === address)) return true;
  }
  return false;
}

const COMMON_NAME = objectId("2.5.4.3");

/**
 * Reads the common name of a certificate's subject, which identifies a user. It is parsed from the DER bytes, because
 * OpenSSL's text form of a subject is ambiguous (escapes, several attributes on one line).
 *
 *   Certificate  SEQUENCE { tbsCertificate SEQUENCE { [0] version?, serial, signature, issuer, validity, subject, ... }, ... }
 *   Name         SEQUENCE OF SET OF SEQUENCE { type OBJECT IDENTIFIER, value }
 *
 * Returns the last common name, as Go does. Returns "" if there is none, or if `certificate` is not strict DER, which
 * OpenSSL does not require.
 */
export function commonNameOf(certificate: Buffer): string {
  try {
    return lastNameIn(certificate);
  } catch (error) {
    if (error instanceof MalformedDer) return "";
    throw error;
  }
}

function lastNameIn(certificate: Buffer): string {
  const outer = elementAt(certificate, 0);
  const body = elementsOf(certificate, elementAt(certificate, outer.start, outer.end));
  const subject = body[body[0]?.tag === Tag.Explicit0 ? 5 : 4];
  if (subject === undefined) return "";
  let name = "";
  for (const part of elementsOf(certificate, subject)) {
    for (const attribute of elementsOf(certificate, part)) {
      const [type, value] = elementsOf(certificate, attribute);
      if (type === undefined || value === undefined) continue;
      if (certificate.subarray(attribute.start, type.end).equals(COMMON_NAME)) name = textOf(certificate, value);
    }
  }
  return name;
}

function textOf(bytes: Buffer, { tag, start, end }: Element): string {
  switch (tag) {
    case Tag.BmpString:
      // A BMPString is big-endian UTF-16, and Node decodes only little-endian.
      return (end - start) % 2 !== 0 ? "" : Buffer.from(bytes.subarray(start, end)).swap16().toString("utf16le");
    case Tag.Utf8String:
    case Tag.PrintableString:
    case Tag.Ia5String:
      return bytes.toString("utf8", start, end);
    case Tag.TeletexString:
      // Go reads the obsolete TeletexString encoding as Latin-1.
      return bytes.toString("latin1", start, end);
    default:
      // Go supports no other string encodings for a common name. Return the empty name, which matches no user.
      return "";
  }
}

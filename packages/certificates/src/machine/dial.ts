/**
 * The client side of TLS handshakes, on sockets opened by the caller. OpenSSL proves during the handshake that the
 * server holds the key of its certificate. This module verifies the certificate once the handshake completes.
 *
 *   socket ── handshake ──▶ the server's certificates ── valid ───▶ buffered writes are sent
 *                                                     └─ invalid ─▶ the connection closes with no data sent
 *
 * Every connection is verified: sessions are never resumed, because a resumed session exposes only part of the chain.
 */
import type { X509Certificate } from "node:crypto";
import { connect, isIP, type NetConnectOpts, Socket, type TcpNetConnectOpts } from "node:net";
import type { SecureContext, SecureContextOptions, TLSSocket } from "node:tls";
import type { CaPool } from "../ca-pool.ts";
import type { Refusal } from "../verify.ts";
import { verifyPeer } from "../verify-peer.ts";
import { contextCas, verifyPresented } from "./presented-chain.ts";

/**
 * The OpenSSL security level that accepts RSA keys from 1024 bits, as Go does. With Node's default of 2048 bits, the
 * handshake would fail before our verification runs.
 */
export const SECURITY_LEVEL = "@SECLEVEL=1";

/**
 * The minimum size of a Diffie-Hellman group, in bits. It is set explicitly because our lowered OpenSSL
 * {@link SECURITY_LEVEL} would allow smaller groups, which are breakable and which Go does not support.
 */
const MIN_DH_BITS = 2048;

/** The socket under a TLS connection, or the options with which the TLS connection opens its own. */
export type Transport = Socket | TcpNetConnectOpts;

/**
 * Starts to connect to an IP address or a socket file. For a name, returns the options instead: Node replaces a socket's
 * handle when it tries the name's next address, and crashes with a segmentation fault if TLS has wrapped the old one.
 */
export function transportTo(to: NetConnectOpts): Transport {
  return "port" in to && isIP(to.host ?? "localhost") === 0 ? to : connect(to);
}

export interface DialTarget {
  /** A connected socket, or the result of {@link transportTo}. The TLS connection takes ownership of it. */
  readonly socket: Transport;
  readonly context: SecureContext;
  /** The host name or address that the certificate must be valid for. */
  readonly host: string;
  /** The protocols offered above TLS (ALPN). Default: none. */
  readonly protocols?: readonly string[];
}

/** The settings with which a client verifies servers. */
export interface ClientTrust {
  /** Returns the trusted CAs. Called only if a certificate must be verified. */
  authorities(): CaPool;
  /** True if the server's certificate is verified. If false, any server is accepted. */
  readonly checksServer: boolean;
  /** The time now, in milliseconds since 1970. */
  readonly wallMs: () => number;
}

/** The error for a server certificate that failed verification. */
export class RefusedCertificate extends Error {
  readonly kind = "RefusedCertificate";
  readonly code: Refusal["code"];

  constructor({ text, code }: Refusal) {
    super(text);
    this.name = "RefusedCertificate";
    this.code = code;
  }
}

/**
 * Creates a context for {@link connectAsClient}. `options` holds the client's certificate and key, and in `ca` the CAs
 * that complete its chain.
 */
export function clientContext(
  options: Pick<SecureContextOptions, "cert" | "key" | "passphrase"> & { readonly ca?: string | undefined },
): SecureContext {
  const { createSecureContext, DEFAULT_CIPHERS } = process.getBuiltinModule("node:tls");
  // Without `ca`, OpenSSL would load all of Node's bundled CAs, which are never used here.
  const given = { ...options, ca: options.ca === undefined ? [] : [contextCas(options.ca)] };
  try {
    return createSecureContext({ ...given, ciphers: `${DEFAULT_CIPHERS}:${SECURITY_LEVEL}` });
  } catch {
    // Retry without the security level, because BoringSSL (used by Bun and Electron) has no security levels. Invalid
    // options still throw on this second attempt.
    return createSecureContext(given);
  }
}

/**
 * Connects to a server and verifies its certificate. If verification fails, the socket emits a
 * {@link RefusedCertificate} error.
 */
export function connectAsClient(to: DialTarget, { authorities, checksServer, wallMs }: ClientTrust): TLSSocket {
  return connectVerified(to, (presented) => {
    if (!checksServer) return null;
    const verdict = verifyPeer(presented, { authorities: authorities(), purpose: "server", wallMs: wallMs() }, to.host);
    return "refusal" in verdict ? verdict.refusal : null;
  });
}

/**
 * Connects to a server and verifies its certificates with `refusalOf`, which returns null to accept them. After a
 * refusal it may be called again with more certificates.
 */
export function connectVerified(
  { socket, context, host, protocols = [] }: DialTarget,
  refusalOf: (presented: readonly X509Certificate[]) => Refusal | null,
): TLSSocket {
  const secure = process.getBuiltinModule("node:tls").connect({
    ...(socket instanceof Socket ? { socket } : socket),
    secureContext: context,
    ...(protocols.length === 0 ? {} : { ALPNProtocols: [...protocols] }),
    // SNI must not contain an IP address.
    ...(isIP(host) === 0 ? { servername: host } : {}),
    // Disable OpenSSL's verification and Node's host name check, because `refusalOf` replaces both.
    rejectUnauthorized: false,
    checkServerIdentity: () => undefined,
    minDHSize: MIN_DH_BITS,
  });
  // Buffer writes until verification, and discard them if it fails.
  secure.cork();
  // Verify the certificate in the first "secureConnect" listener, which runs synchronously at the end of the handshake.
  // That way no data is sent before verification, even if the caller has already called `end`.
  secure.once("secureConnect", () => {
    const refusal = verifyPresented(secure, refusalOf, (each) => each !== null);
    if (refusal === null) secure.uncork();
    else secure.destroy(new RefusedCertificate(refusal));
  });
  return secure;
}

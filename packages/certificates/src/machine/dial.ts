/**
 * The client's side of TLS handshakes, on sockets that others open. OpenSSL proves in the handshake that the server has the key of the
 * certificate that it shows. Whether this certificate is good is judged here, when the handshake is over.
 *
 *   socket ── handshake ──▶ the server's certificates ── good ─▶ what waits to be written goes out
 *                                                     └─ not ──▶ the connection ends, and the server has heard nothing
 *
 * Every connection is judged: sessions are never resumed, because a resumed one shows only a part of the certificates.
 */
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { isIP } from "node:net";
import type { DetailedPeerCertificate, SecureContext, SecureContextOptions, TLSSocket } from "node:tls";
import type { CaPool } from "../ca-pool.ts";
import type { Refusal } from "../verify.ts";
import { verifyPeer } from "../verify-peer.ts";

/**
 * OpenSSL's security level, which decides what keys it accepts: RSA from 1024 bits on, as Go does. Node's default is 2048, and a
 * handshake would fail before anybody is asked.
 */
export const SECURITY_LEVEL = "@SECLEVEL=1";

/** {@link SECURITY_LEVEL} would also let in smaller groups for Diffie-Hellman, whose keys can be broken. Go speaks none of them. */
const MIN_DH_BITS = 2048;
/** The older objects of a root are linked to themselves. No judgement looks at more certificates than this. */
const CHAIN_LENGTH_MAX = 100;

export interface DialTarget {
  /** It may still be connecting, and belongs to the connection from now on. */
  readonly socket: Socket;
  readonly context: SecureContext;
  /** The name or address that the certificate has to be for. */
  readonly host: string;
  /** The protocols offered above TLS (ALPN). Default: none. */
  readonly protocols?: readonly string[];
}

/** What a client judges servers by. */
export interface ClientTrust {
  /** Asked only if a certificate has to be judged. */
  authorities(): CaPool;
  /** False: any server is accepted. */
  readonly checksServer: boolean;
  /** The time now, in milliseconds since 1970. */
  readonly wallMs: () => number;
}

/** The server's certificate was refused. */
export class RefusedCertificate extends Error {
  readonly kind = "RefusedCertificate";
  readonly code: Refusal["code"];

  constructor({ text, code }: Refusal) {
    super(text);
    this.name = "RefusedCertificate";
    this.code = code;
  }
}

/** A context for {@link connectAsClient}. `options`: the client's certificate and key, with `ca` for authorities that complete its chain. */
export function clientContext(
  options: Pick<SecureContextOptions, "ca" | "cert" | "key" | "passphrase">,
): SecureContext {
  const { createSecureContext, DEFAULT_CIPHERS } = process.getBuiltinModule("node:tls");
  // Without `ca` OpenSSL would read all authorities that come with Node, and nobody asks it about them.
  const given = { ca: [], ...options };
  try {
    return createSecureContext({ ...given, ciphers: `${DEFAULT_CIPHERS}:${SECURITY_LEVEL}` });
  } catch {
    // BoringSSL, which Bun and Electron have instead, knows no levels. What is wrong with the options is wrong without one, too.
    return createSecureContext(given);
  }
}

/** A connection to a server that is judged by its certificate alone. If it is refused, the socket's error is a {@link RefusedCertificate}. */
export function connectAsClient(to: DialTarget, { authorities, checksServer, wallMs }: ClientTrust): TLSSocket {
  return connectVerified(to, (presented) => {
    if (!checksServer) return null;
    const verdict = verifyPeer(presented, { authorities: authorities(), purpose: "server", wallMs: wallMs() }, to.host);
    return "refusal" in verdict ? verdict.refusal : null;
  });
}

/** A connection to a server about whose certificates `refusalOf` decides: null lets it hear us. */
export function connectVerified(
  { socket, context, host, protocols = [] }: DialTarget,
  refusalOf: (presented: readonly X509Certificate[]) => Refusal | null,
): TLSSocket {
  const secure = process.getBuiltinModule("node:tls").connect({
    socket,
    secureContext: context,
    ...(protocols.length === 0 ? {} : { ALPNProtocols: [...protocols] }),
    // An address is no name to ask for.
    ...(isIP(host) === 0 ? { servername: host } : {}),
    // `refusalOf` decides, and not OpenSSL's verification or Node's check of the name.
    rejectUnauthorized: false,
    checkServerIdentity: () => undefined,
    minDHSize: MIN_DH_BITS,
  });
  // What is written before the judgement stays in the stream, and is dropped with it.
  secure.cork();
  // This listener is the first, and runs within the call that ends the handshake, so that even what `end` has flushed does not leave.
  secure.once("secureConnect", () => {
    const refusal = refusalOf(serverCertificates(secure));
    if (refusal === null) secure.uncork();
    else secure.destroy(new RefusedCertificate(refusal));
  });
  return secure;
}

/**
 * The certificates that the other side has sent, its own first. Call this only once per connection, before anything
 * else reads them: Node removes them from OpenSSL as it returns them (nodejs/node#65579).
 */
export function peerCertificates(secure: TLSSocket): X509Certificate[] {
  const presented: X509Certificate[] = [];
  for (let each = secure.getPeerX509Certificate(); each !== undefined; each = each.issuerCertificate) {
    if (presented.some((before) => before.raw.equals(each!.raw))) continue;
    presented.push(each);
  }
  return presented;
}

/** As {@link peerCertificates}, also on Deno, whose certificates know only the next one. Its older objects know all; Node has none left by now. */
function serverCertificates(secure: TLSSocket): readonly X509Certificate[] {
  const presented = peerCertificates(secure);
  const { X509Certificate } = process.getBuiltinModule("node:crypto");
  let each: DetailedPeerCertificate | undefined = secure.getPeerCertificate(true);
  for (let count = 0; each?.raw !== undefined && count < CHAIN_LENGTH_MAX; count++, each = each.issuerCertificate) {
    const { raw } = each;
    if (!presented.some((before) => before.raw.equals(raw))) presented.push(new X509Certificate(raw));
  }
  return presented;
}

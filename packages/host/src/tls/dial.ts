/** Opens TLS connections to other members. */
import type { TLSSocket } from "node:tls";
import { clientContext, connectVerified, type Transport } from "@quorate/certificates/machine";
import { verifyDialedServer } from "./certificate-verification.ts";
import type { Credentials } from "./credentials.ts";

/**
 * Opens a TLS connection to a member over `raw`, which comes from `transportTo`. If the member's certificate is
 * rejected, the socket fails with the reason before any application data is sent. `protocols` are offered by ALPN;
 * default: none. With `acceptsRevoked`, a certificate passes too if its only fault is that it was revoked.
 */
export function dialMember(
  credentials: Credentials,
  host: string,
  raw: Transport,
  protocols: readonly string[] = [],
  acceptsRevoked = false,
): TLSSocket {
  const files = credentials.current();
  const name = credentials.config.serverName ?? host;
  const secure: TLSSocket = connectVerified(
    { socket: raw, context: files.dialContext(), host: name, protocols },
    (presented) => verifyDialedServer(credentials, files, secure, name, presented, acceptsRevoked),
  );
  return secure;
}

export { transportTo } from "@quorate/certificates/machine";

/** Verifies the certificate chain that a server presents, leaf first. Returns null to accept it. */
export type ServerCheck = Parameters<typeof connectVerified>[1];

/** Like {@link dialMember}, but without a client certificate. */
export function dialAnonymously(
  check: ServerCheck,
  host: string,
  raw: Transport,
  protocols: readonly string[],
): TLSSocket {
  return connectVerified({ socket: raw, context: clientContext({}), host, protocols }, check);
}

/** Opens TLS connections to other members. */
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { clientContext, connectVerified } from "@quorate/certificates/machine";
import { verifyDialedServer } from "./certificate-verification.ts";
import type { Credentials } from "./credentials.ts";

/**
 * Opens a TLS connection to a member over `raw`, which may still be connecting. If the member's certificate is
 * rejected, the socket fails with the reason before any application data is sent. `protocols` are offered by ALPN;
 * default: none.
 */
export function dialMember(
  credentials: Credentials,
  host: string,
  raw: Socket,
  protocols: readonly string[] = [],
): TLSSocket {
  const files = credentials.current();
  const name = credentials.config.serverName ?? host;
  const secure: TLSSocket = connectVerified(
    { socket: raw, context: files.dialContext(), host: name, protocols },
    (presented) => verifyDialedServer(credentials, files, secure, name, presented),
  );
  return secure;
}

/** Verifies the certificate chain that a server presents, leaf first. Returns null to accept it. */
export type ServerCheck = Parameters<typeof connectVerified>[1];

/** Like {@link dialMember}, but without a client certificate. */
export function dialAnonymously(check: ServerCheck, host: string, raw: Socket): TLSSocket {
  return connectVerified({ socket: raw, context: clientContext({}), host }, check);
}

/** Makes TLS connections to other members. */
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { clientContext, connectVerified } from "@quorate/certificates/machine";
import { verifyDialedServer } from "./certificate-verification.ts";
import type { Credentials } from "./credentials.ts";

/**
 * Makes a TLS connection to a member over `raw`, which may still be connecting. If we refuse
 * it, the socket's error says why, and it has heard nothing from us. `protocols` are offered by ALPN; default: none.
 */
export function dialMember(
  credentials: Credentials,
  host: string,
  raw: Socket,
  protocols: readonly string[] = [],
): TLSSocket {
  const files = credentials.current();
  const name = credentials.config.serverName ?? host;
  return connectVerified({ socket: raw, context: files.dialContext(), host: name, protocols }, (presented) =>
    verifyDialedServer(credentials, files, name, presented),
  );
}

/** Judges the certificates that a server shows, its own first. Null accepts them. */
export type ServerCheck = Parameters<typeof connectVerified>[1];

/** As {@link dialMember}, for a machine that has no certificate to show. */
export function dialAnonymously(check: ServerCheck, host: string, raw: Socket): TLSSocket {
  return connectVerified({ socket: raw, context: clientContext({}), host }, check);
}

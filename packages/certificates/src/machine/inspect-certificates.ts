/** Looks at the certificates that a server shows, whether they are good or not. The server hears nothing but the handshake. */
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import type { DetailedPeerCertificate, TLSSocket } from "node:tls";
import { clientContext, connectVerified } from "./dial.ts";

/** The older objects of a root are linked to themselves. */
const CHAIN_LENGTH_MAX = 100;

/**
 * The server's own certificate, followed by those that it sends along. Nothing is judged, so they prove nothing. Closes `socket`, which
 * may still be connecting; its owner ends the wait by destroying it with an error. Rejects if no certificate was shown.
 */
export function inspectCertificates(socket: Socket, host: string): Promise<readonly X509Certificate[]> {
  return new Promise((resolve, reject) => {
    let early: readonly X509Certificate[] = [];
    const secure = connectVerified({ socket, context: clientContext({}), host }, (presented) => {
      resolve(presented);
      return { text: "only looked at", code: "CERT_REJECTED" };
    });
    // In TLS 1.2 a server that wants a client's certificate ends the handshake with an error, and then Node has forgotten what it has
    // shown. The keys are made between the two.
    secure.once("keylog", () => {
      early = certificatesSoFar(secure);
    });
    const end = (error: Error): void => (early.length > 0 ? resolve(early) : reject(error));
    socket.on("error", end);
    secure.on("error", end);
    secure.on("close", () => end(new Error("connection closed")));
  });
}

function certificatesSoFar(secure: TLSSocket): X509Certificate[] {
  const { X509Certificate } = process.getBuiltinModule("node:crypto");
  const presented: X509Certificate[] = [];
  let each: DetailedPeerCertificate | undefined = secure.getPeerCertificate(true);
  for (; each?.raw !== undefined && presented.length < CHAIN_LENGTH_MAX; each = each.issuerCertificate) {
    const { raw } = each;
    if (presented.some((before) => before.raw.equals(raw))) break;
    presented.push(new X509Certificate(raw));
  }
  return presented;
}

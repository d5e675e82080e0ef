/** Reads who is at the other end of a socket, for audit lines. */
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { peerCertificateOf } from "@quorate/certificates/machine";
import { remoteOf } from "@quorate/host/system/sockets";
import { commonNameOf } from "@quorate/host/tls/certificate-verification";
import type { Remote } from "@quorate/member/audit";

/** Returns the socket's remote address, and the certificate presented on it, whether or not that was accepted. */
export function remoteEndOf(socket: Duplex): Remote {
  return { address: addressOf(socket), certificate: certificateOf(socket) };
}

/**
 * The kernel forgets the address of a connection that its client has reset. The listener has read the address of the
 * TCP socket as it accepted it, so a TLS socket falls back to that one.
 */
function addressOf(socket: Duplex): string {
  const { remoteAddress, localAddress, _parent: parent } = socket as Partial<Socket> & { _parent?: Socket | null };
  if (remoteAddress !== undefined) return remoteOf({ socket });
  if (parent) return addressOf(parent);
  return localAddress === undefined ? remoteOf({ socket }) : "unknown";
}

function certificateOf(socket: Duplex): Remote["certificate"] {
  const leaf = peerCertificateOf(socket);
  return leaf === null ? null : { name: commonNameOf(leaf.raw), serial: leaf.serialNumber.toLowerCase() };
}

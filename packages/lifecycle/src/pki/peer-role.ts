/**
 * Determines from a peer's certificate, issued by the built-in CA, which role the peer has on the peer port. The role
 * matters because only a voter may fetch the CA's private key.
 */
import { type Member, parseUrl } from "@quorate/membership";

/** A certificate that the TLS handshake has verified. */
export interface PeerCertificate {
  /** True if the certificate has the common name that is reserved for observers. */
  readonly isObserver: boolean;
  /** Returns true if the certificate is valid for this IP address or DNS name. */
  isFor(host: string): boolean;
}

/**
 * Returns the role that a peer's certificate proves. An observer (read replica) is recognized only by the certificate's
 * common name, because it may have the same address as a voter. A member certificate alone does not prove that the peer
 * is a voter. A machine receives that certificate before it is added, and its join may have been rejected since.
 */
export function peerRoleOf(
  shown: PeerCertificate,
  voters: readonly Pick<Member, "peerUrls">[],
): "observer" | "member" | "voter" {
  if (shown.isObserver) return "observer";
  return voters.some(({ peerUrls }) => peerUrls.some((url) => shown.isFor(parseUrl(url).host))) ? "voter" : "member";
}

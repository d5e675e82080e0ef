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
 * Returns the role that a peer's certificate proves:
 *
 * - "observer": the certificate has the common name reserved for observers. The address is not used for this, because
 *   an observer may run at the same address as a voter.
 * - "voter": a member certificate that is valid for the host of a current voter.
 * - "member": any other member certificate. Its holder need not be in the cluster, because a joining machine receives
 *   its certificate before it is added, and the join may have been rejected since.
 */
export function peerRoleOf(
  shown: PeerCertificate,
  voters: readonly Pick<Member, "peerUrls">[],
): "observer" | "member" | "voter" {
  if (shown.isObserver) return "observer";
  return voters.some(({ peerUrls }) => peerUrls.some((url) => shown.isFor(parseUrl(url).host))) ? "voter" : "member";
}

/** Decides what a certificate of the cluster's own CA proves on the peer port. Only a voter gets the CA key. */
import { type Member, parseUrl } from "@quorate/membership";

/** A certificate that the TLS handshake has verified. */
export interface PeerCertificate {
  /** It has the common name of observers. */
  readonly isObserver: boolean;
  /** Whether it is valid for this IP address or DNS name. */
  isFor(host: string): boolean;
}

/**
 * An observer may have a voter's address, so only the name in its certificate tells it apart. A member certificate does not make a
 * voter: a machine has one before it is added, and may have been rejected since.
 */
export function peerRoleOf(
  shown: PeerCertificate,
  voters: readonly Pick<Member, "peerUrls">[],
): "observer" | "member" | "voter" {
  if (shown.isObserver) return "observer";
  return voters.some(({ peerUrls }) => peerUrls.some((url) => shown.isFor(parseUrl(url).host))) ? "voter" : "member";
}

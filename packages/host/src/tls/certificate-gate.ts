/**
 * The last step of certificate verification in a cluster with the built-in CA, which asks the certificate registry. It is
 * an interface so that other clusters load none of that code; pki/registry-gate.ts implements it.
 */
import type { X509Certificate } from "node:crypto";
import type { TLSSocket } from "node:tls";
import type { Certificate } from "@quorate/certificates";
import type { GateRejection, GateWait } from "@quorate/lifecycle/pki/admission";

export type { GateWait };

/** The event that an admitted socket emits, with the reason, before it is closed because its certificate is rejected. */
export const REJECTED_LATER = "certificateRejected";

export interface CertificateGate {
  /**
   * Returns the PEM certificates of the CAs that a rotation has dropped from `trustedCaFile`. Chains are still verified
   * against them, because the gate admits pinned members and observers that have not been reissued yet.
   */
  formerCas(trustedCaFile: string): readonly string[];
  /**
   * Returns the fingerprint of the key of a verified chain's trust anchor. Returns null if that is not a built-in CA, in
   * which case the gate does not apply.
   */
  issuerIn(chain: readonly Certificate[]): string | null;
  /** Returns why a dialed server is rejected, or null. An admitted connection is closed if it is rejected later. */
  checkDialed(secure: TLSSocket, leaf: X509Certificate, issuer: string): string | null;
  /** Like `checkDialed`, for an incoming connection. `done` is not called if the connection closes while it waits. */
  checkAccepted(
    secure: TLSSocket,
    leaf: X509Certificate,
    issuer: string,
    wait: GateWait,
    done: (rejection: GateRejection | null) => void,
  ): void;
}

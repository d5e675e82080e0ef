/**
 * Decides when a certificate of the built-in CA is reissued, and when the new certificate expires. The machine's clock
 * may be ahead or behind, so these rules hold for any clock (docs/reference/certificates.md):
 *
 * - every certificate is valid from {@link ALWAYS_MS}, so a machine whose clock is ahead never issues a certificate
 *   that other machines reject as not yet valid. The server's built-in-ca.test.ts checks that;
 * - a renewal never moves the expiry to an earlier time, so a machine whose clock is behind never replaces a valid
 *   certificate with an expired one.
 */

import { assert } from "@quorate/platform";

/** The start of every certificate's validity: the beginning of 1970, so that it does not depend on the issuing machine's clock. */
export const ALWAYS_MS = 0;
/**
 * The last second of the year 9999, which in a certificate means that it does not expire (RFC 5280, section 4.1.2.5).
 */
export const NEVER_MS = 253_402_300_799_000;

/** The lifetime of a member's or an observer's certificate. */
export const LIFETIME_MS: number = 365 * 24 * 60 * 60 * 1000;

/** A certificate's validity period, in milliseconds since 1970. */
export interface Validity {
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

export type RenewalReason =
  "missing" | "new address or name" | "CA rotation" | "issued by an earlier release" | "half of its lifetime";

/**
 * Returns true if an earlier Quorate release issued this CA or leaf certificate. Those releases made a certificate
 * valid from one day before it was issued, which is too late if the issuer's clock was ahead. Their leaf certificates
 * also lack the authority key identifier that strict verifiers require.
 */
export function isOfEarlierRelease({ notBeforeMs }: Pick<Validity, "notBeforeMs">): boolean {
  return notBeforeMs !== ALWAYS_MS;
}

/**
 * Returns why a member or observer needs a new certificate; null if it does not. `current` is its certificate, if it
 * has one.
 */
export function renewalReason(
  current: (Validity & { readonly namesAllHosts: boolean; readonly isOfOldCa?: boolean }) | null,
  nowMs: number,
): RenewalReason | null {
  if (current === null) return "missing";
  if (!current.namesAllHosts) return "new address or name";
  if (current.isOfOldCa === true) return "CA rotation";
  if (isOfEarlierRelease(current)) return "issued by an earlier release";
  return current.notAfterMs - nowMs > LIFETIME_MS / 2 ? null : "half of its lifetime";
}

/** Returns the expiry time of a member's or observer's certificate that is issued at `nowMs` to replace `previous`. */
export function nextExpiryMs(previous: Validity | null, nowMs: number): number {
  const previousMs = Math.min(previous?.notAfterMs ?? ALWAYS_MS, NEVER_MS);
  const expiryMs = Math.min(Math.max(nowMs + LIFETIME_MS, previousMs), NEVER_MS);
  assert(!(expiryMs < previousMs), "a renewal does not move the expiry to an earlier time");
  return expiryMs;
}

export interface RenewalFacts {
  /** The validity of the CA certificate; null if this member lacks the CA key. */
  readonly ca: Validity | null;
  /** An operator has asked for a new certificate. */
  readonly isRequested: boolean;
  /**
   * Reads the member's certificate, and returns why it needs renewal ({@link renewalReason}); null if it does not. Not
   * called if an operator has requested the renewal, so that the request works even if the certificate is too corrupt
   * to read.
   */
  readonly reason: () => RenewalReason | null;
}

/**
 * Decides which certificates a member reissues for itself. A reissued CA certificate keeps its name and key, so the
 * certificates that the CA has signed stay valid.
 */
export function planRenewal({ ca, isRequested, reason }: RenewalFacts): "none" | "noKey" | "leaf" | "caAndLeaf" {
  if (ca !== null && isOfEarlierRelease(ca)) return "caAndLeaf";
  if (!isRequested && reason() === null) return "none";
  return ca === null ? "noKey" : "leaf";
}

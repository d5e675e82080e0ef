/**
 * Decides when a certificate of the cluster's own CA is reissued, and when the new one expires. The machine's clock may be wrong in either
 * direction, so these rules hold whatever it says (docs/security.md):
 *
 *  - every certificate is valid from {@link ALWAYS_MS}, so a clock that is ahead issues none that others refuse;
 *  - a renewal never moves the expiry to an earlier time, so a clock that is behind replaces no good certificate by an expired one.
 */
import { ALWAYS_MS, NEVER_MS } from "../tls/issue.ts";

/** The lifetime of a member's or an observer's certificate. */
export const LIFETIME_MS: number = 365 * 24 * 60 * 60 * 1000;

/** In milliseconds since 1970. */
export interface Validity {
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

export type RenewalReason = "missing" | "new address or name" | "issued by an earlier release" | "half of its lifetime";

/**
 * Whether an earlier release has issued this certificate, a CA's or a leaf. It starts a day before the time of the issuing machine's clock,
 * which may have been ahead, and a leaf lacks the authority key identifier, which strict verifiers require.
 */
export function isOfEarlierRelease({ notBeforeMs }: Pick<Validity, "notBeforeMs">): boolean {
  return notBeforeMs !== ALWAYS_MS;
}

/** Why a member or an observer needs a new certificate; null if it needs none. `current`: the one that it has, if any. */
export function renewalReason(
  current: (Validity & { readonly namesAllHosts: boolean }) | null,
  nowMs: number,
): RenewalReason | null {
  if (current === null) return "missing";
  if (!current.namesAllHosts) return "new address or name";
  if (isOfEarlierRelease(current)) return "issued by an earlier release";
  return current.notAfterMs - nowMs > LIFETIME_MS / 2 ? null : "half of its lifetime";
}

/** When the certificate expires that a member or an observer gets at `nowMs` in place of `previous`. */
export function nextExpiryMs(previous: Validity | null, nowMs: number): number {
  return Math.min(Math.max(nowMs + LIFETIME_MS, previous?.notAfterMs ?? ALWAYS_MS), NEVER_MS);
}

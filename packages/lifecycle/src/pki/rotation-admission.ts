/**
 * Checks the rotation state of a fetched registry before it is merged.
 *
 * A member that was down during a rotation still trusts the old CA, and may still list a removed voter. So an attacker with
 * that voter's disk can hand it a forged rotation, and the other members then fetch the forgery from it.
 *
 * Invariant: a rotation's plan, with its pins, is accepted only if the new CA's key has signed it, and is never replaced.
 *
 * Guarantees, which rotation.test.ts checks: once a rotation is known to have reached {@link Phase.Retired}, no older
 * key can introduce a CA that replaces it.
 */
import { assert } from "@quorate/platform";
import { canonicalJson } from "./canonical-json.ts";
import {
  type Ca,
  type CaRotation,
  compareCas,
  NO_ROTATION,
  Phase,
  type Rotation,
  type RotationPlan,
  rotationsOf,
  successionOf,
} from "./rotation.ts";

/** The maximum number of rotations in a cluster's life. */
export const ROTATIONS_MAX = 200;

/** Verifies signatures. No method throws: malformed input is not valid. */
export interface RotationVerifier {
  /** True if `ca.certificate` is a CA certificate for the key with `ca.fingerprint`. */
  isCa(ca: Ca): boolean;
  /** True if the key of `ca` has made `signature` over `text`. */
  hasSigned(ca: Ca, text: string, signature: string): boolean;
  /** True if `crossCertificate` is a certificate for the key of `ca`, and the key of `signer` has signed it. */
  hasCrossSigned(signer: Ca, ca: Ca, crossCertificate: string): boolean;
}

/** Returns the text that the new CA's key signs. */
export function signedTextOf(plan: RotationPlan): string {
  return `quorate CA rotation ${canonicalJson(plan)}`;
}

/**
 * Returns the part of `fetched` that may be merged into `own`. `ownCa` is the fingerprint of the CA that issued this
 * machine's certificate. A state that only honest members have written passes unchanged.
 */
export function admitRotations(
  own: Rotation | null,
  fetched: Rotation | null,
  ownCa: string,
  verifier: RotationVerifier,
): Rotation | null {
  if (fetched === null) return null;
  const known = (own ?? NO_ROTATION).rotations;
  const admitted = new Map(Object.entries(known));
  const offered = rotationsOf(fetched, known[ownCa]?.plan.origin.fingerprint ?? ownCa);
  for (const { fingerprint, certificate: _certificate, ...rotation } of offered) {
    const before = admitted.get(fingerprint);
    if (before === undefined && (admitted.size >= ROTATIONS_MAX || !isSigned(fingerprint, rotation, verifier)))
      continue;
    const { plan, signature } = before ?? rotation;
    const ca = { fingerprint, certificate: plan.certificate };
    const isValid = ([by, pem]: [string, string]): boolean => {
      if (before?.crossCertificates[by] === pem) return true;
      if (by === plan.origin.fingerprint) return verifier.hasCrossSigned(plan.origin, ca, pem);
      const signer = admitted.get(by)?.plan;
      if (signer === undefined || compareCas({ fingerprint: by, plan: signer }, { fingerprint, plan }) >= 0)
        return false;
      return verifier.hasCrossSigned({ fingerprint: by, certificate: signer.certificate }, ca, pem);
    };
    const crossCertificates = Object.fromEntries(Object.entries(rotation.crossCertificates).filter(isValid));
    if (before !== undefined || Object.keys(crossCertificates).length > 0)
      admitted.set(fingerprint, { ...rotation, plan, signature, crossCertificates });
  }
  for (const [ca, { plan }] of Object.entries(known))
    assert(admitted.get(ca)?.plan === plan, "a fetched rotation replaces no signed plan");
  const settled = successionOf(own, ownCa)?.settled.fingerprint;
  const descendsFrom = (ca: string, ancestor: string): boolean => {
    const ancestors = new Set([ca]);
    for (const each of ancestors) {
      const signers = { ...known[each]?.crossCertificates, ...admitted.get(each)?.crossCertificates };
      for (const signer of Object.keys(signers)) ancestors.add(signer);
    }
    return ancestors.has(ancestor);
  };
  const rotations = [...admitted].map(([ca, rotation]) => {
    const isRival = settled !== undefined && !descendsFrom(ca, settled) && !descendsFrom(settled, ca);
    return [ca, isRival ? { ...rotation, phase: Math.min(rotation.phase, Phase.Reissue) } : rotation] as const;
  });
  return { ...fetched, rotations: Object.fromEntries(rotations) };
}

function isSigned(fingerprint: string, { plan, signature }: CaRotation, verifier: RotationVerifier): boolean {
  const ca = { fingerprint, certificate: plan.certificate };
  return verifier.isCa(ca) && verifier.isCa(plan.origin) && verifier.hasSigned(ca, signedTextOf(plan), signature);
}

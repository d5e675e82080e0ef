/** Derives from the state of CA rotation (rotation.ts) which CAs a machine trusts, and which chain it presents. */
import { assert } from "@quorate/platform";
import { type Ca, type CaSuccession, isCaDropped, type NewCa, type Rotation, successionOf } from "./rotation.ts";

/**
 * The maximum number of cross-certificates that a member presents. Java accepts a chain of at most ten certificates. A
 * client file or a stopped member can thus be this many rotations behind.
 */
export const CROSS_CERTIFICATES_MAX = 8;

export interface CaTrust {
  /** The CA that issues certificates. */
  readonly issuer: Ca;
  /** The new CA, while it does not issue yet; otherwise null. */
  readonly next: Ca | null;
  /** The CAs besides the issuer whose clients are accepted. */
  readonly trusted: readonly Ca[];
  /** The dropped CAs. Only pinned members and observers are accepted with their certificates. */
  readonly former: readonly Ca[];
  /**
   * The certificates that follow a member's own, as PEM: the issuer's cross-certificate, that of its signer, and so on,
   * and last the certificate of the oldest of these CAs. Empty while the cluster's first CA issues.
   */
  readonly chain: readonly string[];
}

export function trustOf(state: Rotation | null, { latest, earlier, issuer }: CaSuccession): CaTrust {
  const next = issuer === latest ? null : latest;
  const older = earlier.filter((ca) => ca !== issuer);
  const isDropped = ({ fingerprint }: Ca): boolean => isCaDropped(state, fingerprint);
  const trusted = [...(next === null ? [] : [next]), ...older.filter((ca) => !isDropped(ca))];
  return { issuer, next, trusted, former: older.filter(isDropped), chain: chainOf(issuer, older) };
}

/** Returns the certificates of the dropped CAs of the cluster to which the CA `ca` belongs. */
export function formerCasOf(state: Rotation | null, ca: string): string[] {
  const succession = successionOf(state, ca);
  return succession === null ? [] : trustOf(state, succession).former.map(({ certificate }) => certificate);
}

/** The chain is linear and skips no CA that it can include, because OpenSSL does not try alternative paths. */
function chainOf(issuer: Ca | NewCa, older: readonly (Ca | NewCa)[]): string[] {
  const chain: string[] = [];
  let ca = issuer;
  for (const signer of older) {
    const crossCertificate = "crossCertificates" in ca ? ca.crossCertificates[signer.fingerprint] : undefined;
    if (crossCertificate === undefined || chain.length === CROSS_CERTIFICATES_MAX) continue;
    chain.push(crossCertificate);
    ca = signer;
  }
  assert(chain.length > 0 || !("plan" in issuer), "the CA of a rotation is cross-signed by an earlier one");
  return chain.length === 0 ? [] : [...chain, ca.certificate];
}

/**
 * Decides which CA a cluster uses after disaster recovery, if the machine on which the recovery runs lacks the old CA's
 * private key. The old CA is kept whenever possible, so that the certificates of clients and of the other members stay
 * valid.
 *
 * A recovery cannot know of a rotation that only unreachable members have stored. The cluster learns of it from the
 * certificate chain of the first such member that returns, and reports it until it has dropped the outdated CA itself.
 */
import { isCaDropped, mergeRotations, NO_ROTATION, type Rotation, successionOf } from "./rotation.ts";
import { admitRotations, type RotationVerifier } from "./rotation-admission.ts";

/** The CA's files in one data directory. */
export interface CaFiles {
  /** True if the CA certificate exists. */
  readonly exists: boolean;
  readonly hasKey: boolean;
  /**
   * The fingerprint of the CA's public key. Callers may read this property only if the directory has the certificate or
   * the key.
   */
  readonly fingerprint: Buffer;
  /** The fingerprints of this CA and of those that CA rotation has replaced or is introducing. Default: only this CA's. */
  readonly allFingerprints?: readonly Buffer[];
}

/** True if `fingerprint` is that of a current or former CA of the cluster to which the files belong. */
export function isOwnCa(files: CaFiles, fingerprint: Buffer): boolean {
  return (files.allFingerprints ?? [files.fingerprint]).some((each) => each.equals(fingerprint));
}

export type CaSource<Files> =
  /** Copy the certificate and the key from these files. */
  | { readonly kind: "copy"; readonly from: Files }
  /**
   * Keep the old CA, although this machine lacks its private key for now. Another machine, which was a voter before the
   * recovery and is part of the recovered cluster, has the key and will send it once the cluster runs.
   */
  | { readonly kind: "voter" }
  /** Create a CA, which no client trusts yet. */
  | { readonly kind: "create" };

/**
 * Chooses where a cluster gets its CA's private key after disaster recovery. `own` is this machine's CA files, which
 * lack the key. `copies` are the CA files of the other data directories that the recovery has read, best first.
 * `isVoterAlong` is true if a voter of the old cluster will be part of the recovered cluster, and so can supply the key
 * later.
 */
export function caSourceFor<Files extends CaFiles>(
  own: CaFiles,
  copies: readonly Files[],
  isVoterAlong: boolean,
): CaSource<Files> {
  const from = copies.find((each) => each.hasKey && (!own.exists || isOwnCa(each, own.fingerprint)));
  if (from !== undefined) return { kind: "copy", from };
  return { kind: isVoterAlong ? "voter" : "create" };
}

/**
 * True if a backup proves that a rotation has replaced the CA `ownCa` with the backup's, and no later one is `known`.
 * Anyone can write a backup, so only the cross-certificates count. Fingerprints are hexadecimal.
 */
export function isNewestCa(
  backup: { readonly ca: string; readonly rotation: Rotation | null },
  ownCa: string,
  known: Rotation | null,
  verifier: RotationVerifier,
): boolean {
  const merged = mergeRotations(known, admitRotations(known, backup.rotation, ownCa, verifier));
  return backup.ca !== ownCa && successionOf(merged, ownCa)?.issuer.fingerprint === backup.ca;
}

/**
 * Returns what to merge into `state` if a verified chain shows a rotation that it lacks; otherwise null. `chain` has the
 * fingerprints of the chain's CAs, the leaf's issuer first. Only a CA that our newest has signed counts, so a retired
 * key cannot cause the report.
 */
export function missedRotationOf(state: Rotation | null, ownCa: string, chain: readonly string[]): Rotation | null {
  const latest = successionOf(state, ownCa)?.latest.fingerprint ?? ownCa;
  const successor = chain[chain.indexOf(latest) - 1];
  if (successor === undefined || missesRotation(state)) return null;
  return { ...NO_ROTATION, successors: { [successor]: latest } };
}

/** True if the cluster accepts the clients of a CA that was replaced by a rotation which it has missed. */
export function missesRotation(state: Rotation | null): boolean {
  const successors = Object.entries(state?.successors ?? {});
  return successors.some(([successor, ca]) => !(successor in state!.rotations) && !isCaDropped(state, ca));
}

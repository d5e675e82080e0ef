/**
 * Decides which CA the first member of a rescued or restored cluster uses, if its machine lacks the CA key. The old CA is kept wherever
 * that is possible, so that the certificates of clients and of the other members stay valid.
 */

/** The CA's files in one data directory. */
export interface CaFiles {
  /** The CA certificate is there. */
  readonly exists: boolean;
  readonly hasKey: boolean;
  /** Identifies the CA's public key. Is read only if the directory has the certificate or the key. */
  readonly fingerprint: Buffer;
}

export type CaSource<Files> =
  /** Copy the certificate and the key from these files. */
  | { readonly kind: "copy"; readonly from: Files }
  /** A voter that is taken along sends the key once the new cluster runs. */
  | { readonly kind: "voter" }
  /** Create a CA, which no client trusts yet. */
  | { readonly kind: "create" };

/** `own`: this machine's, without the key. `copies`: those of the copies that were read, the best first. */
export function caSourceFor<Files extends CaFiles>(
  own: CaFiles,
  copies: readonly Files[],
  isVoterAlong: boolean,
): CaSource<Files> {
  const from = copies.find((each) => each.hasKey && (!own.exists || own.fingerprint.equals(each.fingerprint)));
  if (from !== undefined) return { kind: "copy", from };
  return { kind: isVoterAlong ? "voter" : "create" };
}

/** Reads the built-in CA for an encrypted backup to carry. recovery/ca-recovery.ts takes it out again. */

import type { ExportedCa } from "@quorate/host/offline-tools/encrypted-snapshot";
import type { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { parseCaState } from "@quorate/lifecycle/pki/ca-files";
import { throwIfBroken } from "@quorate/platform";

export interface CarriedCa {
  /** Null if the backup carries no CA. */
  readonly state: ExportedCa | null;
  /** Why the backup lacks the CA, as a clause. Null if it has the CA, or the member does not use the built-in CA. */
  readonly problem: string | null;
}

export const NO_CA: CarriedCa = { state: null, problem: null };

/**
 * Exports the CA, and validates it as a restore does. An unusable CA is left out instead of failing the backup, because
 * the data needs a backup all the same.
 */
export function carriedCaOf(ca: BuiltInCa): CarriedCa {
  try {
    if (!ca.hasKey) return ca.exists ? { state: null, problem: "it does not have the CA key" } : NO_CA;

    const state = ca.exportState();
    parseCaState(state, ca.crypto);
    return { state, problem: null };
  } catch (error) {
    throwIfBroken(error);
    return { state: null, problem: (error as Error).message };
  }
}

/**
 * The built-in CA that an encrypted backup carries, as a source for the CA of a recovered cluster.
 *
 * Anyone who knows a recipient can encrypt a backup, and the CA certificate is public. So only a backup that has the
 * key of a machine's issuing CA, or of a successor that this CA has signed, may change that machine's CA files. A machine
 * without a CA takes any backup's, and the operator checks its fingerprint.
 */
import { X509Certificate } from "node:crypto";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { fingerprintOf } from "@quorate/lifecycle/join/join-token";
import { type CaFiles, isNewestCa } from "@quorate/lifecycle/pki/recovered-ca";
import { mergeRotations, type Rotation } from "@quorate/lifecycle/pki/rotation";
import { throwIfBroken } from "@quorate/platform";
import { type ExportedCa, WITHOUT_CA_ADVICE } from "../offline-tools/encrypted-snapshot.ts";
import type { BuiltInCa } from "../pki/built-in-ca.ts";
import { ROTATION_VERIFIER } from "../pki/ca-certificates.ts";
import { parseCaState } from "../pki/ca-state.ts";

export class BackupCa implements CaFiles {
  readonly exists = true;
  readonly hasKey = true;
  /** The fingerprint of the issuing CA, whose key the backup has. */
  readonly fingerprint: Buffer;
  readonly state: ExportedCa;
  readonly #rotation: Rotation | null;

  /** Throws RefusedError if `state`, from the backup `path`, is malformed or lacks the key of its issuing CA. */
  constructor(path: string, state: ExportedCa) {
    try {
      this.#rotation = parseCaState(state).registry.rotation;
    } catch (error) {
      throwIfBroken(error);
      throw new RefusedError(`cannot restore ${path}: ${(error as Error).message}; ${WITHOUT_CA_ADVICE}`, {
        cause: error,
      });
    }
    this.fingerprint = fingerprintOf(new X509Certificate(state["authority.pem"]!).publicKey);
    this.state = state;
  }

  /** True if this CA has replaced that of `own` by a rotation, and none of the `others` knows of a later one. */
  succeeds(own: BuiltInCa, others: readonly BuiltInCa[]): boolean {
    const [ownCa] = own.lineage().cas;
    const known = [own, ...others].map((each) => each.lineage().registry.rotation).reduce(mergeRotations);
    const backup = { ca: this.fingerprint.toString("hex"), rotation: this.#rotation };
    return ownCa !== undefined && isNewestCa(backup, ownCa, known, ROTATION_VERIFIER);
  }

  /** Describes what a recovery does with this CA, as a step of the plan. */
  stepText(outcome: "taken" | "merged" | "rotated" | "other" | "unused"): string {
    const fingerprint = this.fingerprint.toString("hex");
    return {
      taken: `take the CA with the fingerprint ${fingerprint} and its revocations from the backup: client files keep working, also those that were revoked after the backup`,
      merged: `keep the CA with the fingerprint ${fingerprint}, and the revocations of both this machine and the backup`,
      rotated: `keep this machine's CA and revocations; a CA rotation separates them from the backup's CA (fingerprint ${fingerprint})`,
      other: `ignore the backup's CA (fingerprint ${fingerprint}) and its revocations, because this machine has another CA; a restore into an empty --data-dir takes them`,
      unused: `ignore the backup's CA (fingerprint ${fingerprint}), because this member has no built-in CA; a restore with --address takes it`,
    }[outcome];
  }
}

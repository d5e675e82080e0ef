/**
 * The built-in CA that an encrypted backup carries, as a source for the CA of a recovered cluster.
 *
 * Anyone who knows a recipient can encrypt a backup, and the CA certificate is public. So only a backup that has the
 * key of a machine's issuing CA may change that machine's CA files. A machine without a CA takes any backup's, and the
 * operator checks its fingerprint.
 */
import { X509Certificate } from "node:crypto";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { fingerprintOf } from "@quorate/lifecycle/join/join-token";
import type { CaFiles } from "@quorate/lifecycle/pki/recovered-ca";
import { throwIfBroken } from "@quorate/platform";
import { type ExportedCa, WITHOUT_CA_ADVICE } from "../offline-tools/encrypted-snapshot.ts";
import { parseCaState } from "../pki/ca-state.ts";

export class BackupCa implements CaFiles {
  readonly exists = true;
  readonly hasKey = true;
  /** The fingerprint of the issuing CA, whose key the backup has. */
  readonly fingerprint: Buffer;
  readonly state: ExportedCa;

  /** Throws RefusedError if `state`, from the backup `path`, is malformed or lacks the key of its issuing CA. */
  constructor(path: string, state: ExportedCa) {
    try {
      parseCaState(state);
    } catch (error) {
      throwIfBroken(error);
      throw new RefusedError(`cannot restore ${path}: ${(error as Error).message}; ${WITHOUT_CA_ADVICE}`, {
        cause: error,
      });
    }
    this.fingerprint = fingerprintOf(new X509Certificate(state["authority.pem"]!).publicKey);
    this.state = state;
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

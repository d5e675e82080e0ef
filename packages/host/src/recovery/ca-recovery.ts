/** Gathers the sources from which a recovery chooses the state of the built-in CA (lifecycle/src/pki/recovered-ca.ts). */
import type { RecoveryPlan } from "@quorate/lifecycle/disaster-recovery/recovery-plan";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { type CaState, parseCaState } from "@quorate/lifecycle/pki/ca-files";
import { backupStepText, type CaPlan, type CaSources, planCa } from "@quorate/lifecycle/pki/recovered-ca";
import { idText } from "@quorate/membership";
import { throwIfBroken } from "@quorate/platform";
import { type ExportedCa, WITHOUT_CA_ADVICE } from "../offline-tools/encrypted-snapshot.ts";
import type { Copy } from "../offline-tools/recovery-source.ts";
import type { HttpClient } from "../peers/http-client.ts";
import { BuiltInCa } from "../pki/built-in-ca.ts";
import { CA_CRYPTO } from "../pki/ca-certificates.ts";
import { fetchRegistry } from "../pki/registry-fetch.ts";

export interface CaRecovery {
  /** Null if the local member does not use the built-in CA. */
  readonly ca: CaPlan | null;
  /** True if the local member has a CA, and gets no new one. */
  readonly keepsCa: boolean;
  /** The step that says what becomes of the CA in an encrypted backup; null if no copy carries one. */
  readonly backupStep: string | null;
}

const RESPONSE_TIMEOUT_MS = 2000;

/** Changes nothing. `own` is null without the built-in CA. Rejects with RefusedError if a backup's CA is incomplete. */
export async function planCaRecovery(
  own: BuiltInCa | null,
  { copy, others, old, along }: Pick<RecoveryPlan<Copy>, "copy" | "others" | "old" | "along">,
  chains: CaSources["chains"],
  http: HttpClient,
): Promise<CaRecovery> {
  const read = [copy, ...others];
  const backups = read.flatMap(({ path, ca }) => (ca === undefined ? [] : backupCaIn(path, ca)));
  const copies = read.map(({ path, roster }) => ({
    files: new BuiltInCa(`${path}/authority`),
    memberId: roster?.memberId,
  }));
  const members = own === null ? [] : (old?.members ?? []);
  const pulls = members.map(async ({ id, peerUrls }) => {
    const ids = { clusterId: idText(old!.clusterId), selfId: idText(old!.memberId) };
    const request = { ...ids, digest: "", waits: false, timeoutMs: RESPONSE_TIMEOUT_MS };
    return [id, await fetchRegistry(http, { id: idText(id), peerUrls }, request)] as const;
  });
  const fetched = new Map(await Promise.all(pulls));
  const isVoterAlong = members.some(({ id, isLearner }) => !isLearner && along.some((each) => each.id === id));
  const ca = own && planCa({ own, copies, backups, old, fetched, chains, isVoterAlong });
  return {
    ca,
    keepsCa: own?.exists === true && ca?.source !== "create",
    backupStep: backups.length === 0 ? null : backupStepText(ca, backups),
  };
}

/** Throws RefusedError if `state`, from the backup `path`, is malformed or lacks the key of its issuing CA. */
export function backupCaIn(path: string, state: ExportedCa): CaState {
  try {
    return parseCaState(state, CA_CRYPTO);
  } catch (cause) {
    throwIfBroken(cause);
    throw new RefusedError(`cannot restore ${path}: ${(cause as Error).message}; ${WITHOUT_CA_ADVICE}`, { cause });
  }
}

/**
 * The steps of a recovery (decision 0011) for --force-new-cluster, before member/src/startup/force-new-cluster.ts changes
 * the WAL: say what would be lost, begin a new history, and fence the witness. There is no copy to choose and no ID or
 * revision to plan, because the flag keeps etcd's meaning.
 */

import type { Config } from "@quorate/host/config/config";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { OldWitnessAccess } from "@quorate/host/recovery/old-witness";
import { unseenQuorum, witnessLossOf } from "@quorate/lifecycle/disaster-recovery/witness-loss";
import { recordForcedStart } from "@quorate/lifecycle/identity/member-identity";
import { mayMissChanges, recoveryMark } from "@quorate/lifecycle/pki/recovered-ca";
import type { PullState } from "@quorate/lifecycle/pki/registry-quorum";
import type { ForceNewClusterPlan, Platform } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { Log } from "@quorate/platform";

const KEEP_ADVICE = 'keep their data directories for "quorate cluster merge"';

export async function beginForcedHistory(plan: ForceNewClusterPlan, config: Config, platform: Platform): Promise<void> {
  const { clusterId, memberId, own, others, witness, lastEntry, state } = plan;
  const { dataDirectory, advertisePeerUrls } = config;
  const { log } = platform;
  recordForcedStart(plan, advertisePeerUrls, dataDirectory, platform);
  const members = own === undefined ? others : [own, ...others];
  const data = { members, removedIds: state.membership.removedIds(), seenIds: [memberId], lastEntry };
  if (unseenQuorum(data).length > 0)
    log.warn("--force-new-cluster loses any writes that only the removed voters had stored", { advice: KEEP_ADVICE });
  if (config.builtInCa !== null && warnOfMissedRevocations(plan, log)) {
    const ca = new BuiltInCa(config.builtInCa.directory);
    ca.registry.spool(recoveryMark(ca, ca.issuer()));
  }
  if (witness === null) return;
  const access = new OldWitnessAccess({ ...witness, clusterId, witnessId: witness.id }, dataDirectory, platform);
  const loss = witnessLossOf(await access.read(), data);
  if (loss !== null) {
    log.warn("--force-new-cluster loses any writes that other members acknowledged with the witness", {
      ...(loss.kind === "behind" ? { "remote-peer-id": idText(loss.leaderId) } : { problem: loss.problem }),
      advice: KEEP_ADVICE,
    });
  }
  const keptUrls = own?.peerUrls.filter((url) => advertisePeerUrls.includes(url)) ?? [];
  const reason = (await access.drillSign(keptUrls)) ?? (await access.delete());
  const record = access.recordPath;
  if (reason === null) log.info("deleted the record of the old cluster's witness", { record });
  else {
    log.warn("the witness's record was not deleted, so a removed member could use it to run a second cluster", {
      record,
      reason,
      advice: "delete the record, unless this is a drill or a clone and the old cluster stays in use",
    });
  }
  log.warn("the forced cluster has no witness", {
    advice: 'when it has two voting members again, add one with "quorate cluster witness LOCATION"',
  });
}

/** Warns and returns true if the removed voters could have acknowledged a revocation or CA rotation without this member. */
export function warnOfMissedRevocations(
  { own, others, witness }: Pick<ForceNewClusterPlan, "own" | "others" | "witness">,
  log: Pick<Log, "warn">,
): boolean {
  const removed = others.filter(({ isLearner }) => !isLearner).map((): PullState => "unreachable");
  if (!mayMissChanges(own?.isLearner === false ? ["intact", ...removed] : removed, witness !== null)) return false;
  log.warn("--force-new-cluster loses any revocation that only the removed voters had stored", {
    advice:
      'check the list of "quorate cluster certificates", and revoke again what it lacks; a CA rotation that only they had stored is lost too',
  });
  return true;
}
